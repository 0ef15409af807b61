//! Flux, the query language of InfluxDB 2, without IO. A script runs on one thread.
//!
//! | module | holds |
//! |---|---|
//! | `scanner`, `parser`, `syntax` | text to a tree with positions |
//! | `value`, `operators`, `convert`, `time`, `windows` | values, and what can be computed of them |
//! | `script`, `context`, `interpret`, `arguments`, `meter` | the run of a script, and its limits |
//! | `packages`, `tables` | functions of values and of tables; docs/show/flux.md lists them |
//! | `plan`, `execute`, `table`, `column`, `csv` | streams of tables, and their text |
//! | `source`, `reads` | the part of a plan that storage answers |

mod arguments;
mod column;
mod context;
mod convert;
mod csv;
mod error;
mod execute;
mod interpret;
mod meter;
mod operators;
mod packages;
mod parser;
mod plan;
mod reads;
mod scanner;
mod script;
mod source;
mod syntax;
mod table;
mod tables;
mod time;
mod value;
mod windows;

pub use csv::write::Dialect;
pub use error::{Error, ErrorKind, Result};
pub use meter::Meter;
pub use parser::{NESTING_MAX, TEXT_BYTES_MAX};
pub use script::{External, STACK_BYTES, Script};
pub use source::{Bucket, Measurement, Point, Shape, Source, Visit};
pub use time::{Duration, parse_time};

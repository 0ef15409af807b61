//! InfluxQL, the query language of InfluxDB 1.x, without IO. Error texts are those of InfluxDB.
//!
//! | module | holds |
//! |---|---|
//! | `statement`, `expression`, `display` | the syntax tree and its text |
//! | `scanner`, `parser`, `parameters` | text to statements |
//! | `time` | durations, timestamps and zones as Go reads and writes them |
//! | `value`, `operators`, `math` | results, and what operators and mathematical functions make of values |
//! | `constants`, `condition` | constant folding; a condition split into its time range and the rest |
//! | `select` | the plan of a SELECT, what it reads, and its evaluation |

mod condition;
mod constants;
mod display;
mod error;
mod expression;
mod math;
mod operators;
mod parameters;
mod parser;
mod scanner;
mod select;
mod statement;
mod time;
mod value;

pub use condition::{Condition, TimeRange, split_condition};
pub use display::{quote_identifier, quote_string};
pub use error::{Error, Result};
pub use expression::{Call, DataType, Expr, Operator, Variable, Wildcard};
pub use go_regex::Pattern;
pub use parameters::Parameters;
pub use parser::{NESTING_MAX, TEXT_BYTES_MAX, parse};
pub use select::collect::{Batch, Collector};
pub use select::evaluate::Answer;
pub use select::filter::{Computed, Filter, TagTest};
pub use select::fold::Fold;
pub use select::forecast::{Fitting, Forecast, squared_error};
pub use select::indicators::{adaptive_average, momentum};
pub use select::meter::Meter;
pub use select::plan::Plan;
pub use select::read::{FoldedField, Read, Shortcut, Table};
pub use select::windows::Grid;
pub use statement::{
    ContinuousQuery, Counted, Field, Fill, KeyFilter, Measurement, Order, PolicyOptions, Privilege,
    Select, Show, Source, Statement, Subscription,
};
pub use time::{Zone, format_duration, format_go_duration, format_time, parse_duration};
pub use value::{Series, Value};

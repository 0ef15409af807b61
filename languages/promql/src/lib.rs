//! PromQL, the query language of Prometheus 3, without IO.
//!
//! [`Query::new`] parses a text and lists the [`Selection`]s that it reads. [`Query::evaluate`] asks a [`Source`] for each of
//! them; the source pushes series into [`Folder`]s, one for each thread. Every expression is evaluated for all steps at once.
//!
//! | module        | holds                                                                  |
//! |---------------|------------------------------------------------------------------------|
//! | `query`       | a parsed query, its selections and its answer                          |
//! | `parse`       | text to a checked tree                                                 |
//! | `syntax`      | the tree                                                               |
//! | `functions`   | the names and signatures of functions                                  |
//! | `format`      | the tree as text                                                       |
//! | `label_names` | the labels that a result can have, before anything is read             |
//! | `evaluate`    | walks the tree; functions of instant vectors, operators, histograms    |
//! | `fold`        | samples to values at steps, aggregated as series arrive                |
//! | `over_time`   | the functions of range vectors                                         |
//! | `groups`      | the aggregations that need only one pass                               |
//! | `native`      | operators on native histograms, and their sums                         |
//! | `notes`       | warnings and infos about native histograms                             |
//! | `series`, `labels`, `matcher`, `steps`, `numbers`, `budget`, `error` | what all share  |
//!
//! Add a function: also touch `functions`, `label_names` if it changes labels, and docs/show/promql.md.

mod budget;
mod error;
mod evaluate;
mod fold;
mod format;
mod functions;
mod groups;
mod label_names;
mod labels;
mod matcher;
mod native;
mod notes;
mod numbers;
mod over_time;
mod parse;
mod query;
mod series;
mod steps;
mod syntax;

pub use budget::Budget;
pub use error::{Error, Result};
pub use fold::{Fold, Folder};
pub use histogram::Histogram;
pub use labels::{Labels, NAME};
pub use matcher::{Matcher, Test};
pub use over_time::Summary;
pub use parse::durations::parse_duration;
pub use query::{Answer, Options, Query, Selection, Source, Value, format, parse_selector};
pub use series::{Piece, RawSeries, STALE, Sample, Series};
pub use steps::Steps;
pub use syntax::ValueType;

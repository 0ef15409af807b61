//! Full-text search: the functions and operators of `tsvector` and `tsquery`.
//!
//! | module          | holds                                               |
//! |-----------------|-----------------------------------------------------|
//! | `functions`     | the table of signatures                             |
//! | `tokens`        | the parser that splits a document                   |
//! | `configuration` | vectors and queries by the rules of a language      |
//! | `english`       | the stop words and the stems of English             |
//! | `matching`      | whether a query matches                             |
//! | `rank`          | `ts_rank` and `ts_rank_cd`                          |
//! | `headline`      | `ts_headline`                                       |
//! | `trigrams`      | `pg_trgm`, which finds similar strings              |
//!
//! The crate `values` has the two types and their text.

mod configuration;
mod english;
mod functions;
mod headline;
mod matching;
mod rank;
mod tokens;
mod trigrams;

use expressions::overloads::Function;

pub use functions::check_configuration;

/// Returns all signatures, the preferred ones first.
pub fn functions() -> impl Iterator<Item = &'static Function> {
    functions::ALL.iter().chain(trigrams::ALL)
}

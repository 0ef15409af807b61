//! Computes with the free form of `numeric`. Each result has the scale that PostgreSQL 15 gives it.
//!
//! | module       | holds                                                   |
//! |--------------|---------------------------------------------------------|
//! | `arithmetic` | the operators, rounding and divisors                    |
//! | `powers`     | roots, powers and logarithms                            |
//! | `floats`     | operators of floats that fail on overflow               |
//! | `scaled`     | integers times a constant of the fixed form             |
//! | `scalars`    | those as functions of a plan, with casts and keys       |
//! | `lists`      | series, and arrays whose equal elements differ in scale |
//! | `moments`    | `sum`, `avg`, variances and standard deviations         |
//! | `quotients`  | a rule: `sum` and `avg` divide integers themselves      |
//! | `texts`      | stored texts as machine words                           |
//! | `words`      | a rule: nested calls pass machine words                 |
//!
//! The rule of `epoch_windows` keeps numerics out of the keys of time windows.
//! `values::numeric` has the values, and the analyzer decides where they are used.

mod arithmetic;
mod epoch_windows;
mod floats;
mod lists;
mod moments;
mod powers;
mod quotients;
mod scalars;
mod scaled;
pub mod texts;
mod words;

pub use epoch_windows::group_by_window_number;
pub use floats::FloatOperation;
pub(crate) use moments::AGGREGATE_PREFIX;
pub use moments::{aggregate_name, aggregates};
pub use quotients::{divide_in_aggregates, integer_operand};
pub use scalars::{Kernel, WORDS_SUFFIX, function, scalars};
pub use words::pass_words;

//! SELECT in three steps: a `Plan` says what to read, a `Collector` takes the rows of each read, and
//! an `Answer` evaluates the plan one series of the result at a time.
//!
//! Every subquery is also grouped by the tags of the queries around it, so a series of the result
//! depends only on the rows of its own measurement and tags.
//!
//! | step | modules |
//! |---|---|
//! | planning | `check`, `functions`, `expand`, `plan`, `calls`, `read`, `filter`, `formula`, `windows` |
//! | reading | `collect`, `fold`, `meter` |
//! | evaluation | `evaluate`, `points`, `reduce`, `fill`, `transform`, `indicators`, `forecast` |

mod calls;
mod check;
pub(crate) mod collect;
pub(crate) mod evaluate;
mod expand;
mod fill;
pub(crate) mod filter;
pub(crate) mod fold;
pub(crate) mod forecast;
mod formula;
mod functions;
pub(crate) mod indicators;
pub(crate) mod meter;
pub(crate) mod plan;
mod points;
pub(crate) mod read;
mod reduce;
mod transform;
pub(crate) mod windows;

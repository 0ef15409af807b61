//! The functions and operators of the types whose values hold other values, and are stored as strings.
//!
//! | module   | holds    |
//! |----------|----------|
//! | `ranges` | ranges   |
//! | `hstore` | `hstore` |
//! | `ltree`  | `ltree`  |
//!
//! The analyzer chooses among the signatures. A new function is a row in one of these modules, and
//! a line in the manual. [`join_bounds`] is the optimizer rule for joins on ranges.

mod hstore;
pub mod join_bounds;
mod ltree;
mod ranges;

use expressions::overloads::Function;

/// Returns all signatures, the preferred ones first.
pub fn functions() -> impl Iterator<Item = &'static Function> {
    [ltree::ALL, ranges::ALL, hstore::ALL].into_iter().flatten()
}

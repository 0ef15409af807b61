//! The functions and operators of the types whose values hold other values, and are stored as strings.
//!
//! | module        | holds          |
//! |---------------|----------------|
//! | `ranges`      | ranges         |
//! | `multiranges` | sets of ranges |
//! | `hstore`      | `hstore`       |
//! | `ltree`       | `ltree`        |
//! | `bits`        | bit strings    |
//!
//! The analyzer chooses among the signatures. A new function is a row in one of these modules, and
//! a line in the manual. [`join_bounds`] lets joins on ranges search.

mod bits;
mod hstore;
pub mod join_bounds;
mod ltree;
mod multiranges;
mod ranges;

use expressions::overloads::Function;

/// Returns all signatures, the preferred ones first.
pub fn functions() -> impl Iterator<Item = &'static Function> {
    [ltree::ALL, ranges::ALL, multiranges::ALL, hstore::ALL, bits::ALL].into_iter().flatten()
}

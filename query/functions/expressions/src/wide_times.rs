//! Computes with dates and wide timestamps as PostgreSQL 15 does: in any year, and with infinities.
//!
//! | module     | holds                                            |
//! |------------|--------------------------------------------------|
//! | `calendar` | sums, differences, `age` and `date_bin`          |
//! | `units`    | `extract` and `date_trunc`                       |
//! | `scalars`  | those as functions of a plan                     |
//! | `casts`    | the rule that takes their casts away from Arrow  |
//!
//! `values::moment` has the values, and the analyzer decides where they are used.

pub(crate) mod calendar;
mod casts;
mod scalars;
mod units;

pub use casts::replace_wide_casts;
pub use scalars::{Kernel, scalars};
pub(crate) use scalars::{epoch_operand, find_zone};
pub use units::Unit;

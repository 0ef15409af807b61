//! The properties of functions. Rules read these, and never compare a function's name.
//!
//! [`aggregate`] tells what an aggregate keeps of its rows and how its results merge, and [`scalar`]
//! whether a function may fail and which role it has in plans. Volatility is part of a function's
//! `Signature`, and [`crate::time_operations`] tells what a function does with a time.
//!
//! Invariant: a function of which nothing is stated gets no shortcut, so its results are right.

mod aggregates;
mod declared;
mod scalars;

use datafusion::logical_expr::WindowFunctionDefinition;

pub use aggregates::{
    AggregateProperties, Measure, Merge, PartialState, RowOrder, aggregate, merges_results_of,
    stored_name,
};
pub use declared::declare;
pub use scalars::{
    Failure, ROUTINE_PREFIX, Role, SEQUENCE_READERS, ScalarProperties, Settings, arguments_of,
    has_role, routine_name, scalar, scalar_named,
};

/// How a window function numbers the rows of a partition from 1, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Numbering {
    /// Each row has its position.
    Position,
    /// Each row has the position of the first of its peers.
    FirstPeer,
}

/// Returns how a window function numbers rows, if it does that.
pub fn numbering(function: &WindowFunctionDefinition) -> Option<Numbering> {
    match function.name() {
        "row_number" => Some(Numbering::Position),
        "rank" => Some(Numbering::FirstPeer),
        _ => None,
    }
}

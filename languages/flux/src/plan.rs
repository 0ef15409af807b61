//! The plan of a stream. Calling a function of tables only adds a node; `execute` runs the nodes.

use std::rc::Rc;

use crate::context::Context;
use crate::error::Result;
use crate::syntax::Position;
use crate::table::Tables;
use crate::value::{Closure, Text};
use crate::windows::{Bounds, Windows};

pub(crate) type Stream = Rc<Plan>;

/// Makes the tables of a node from those of its inputs.
pub(crate) type Operation = Box<dyn Fn(&Rc<Context>, Vec<Tables>) -> Result<Tables>>;

pub(crate) struct Plan {
    pub(crate) step: Step,
    pub(crate) inputs: Vec<Stream>,
    pub(crate) operation: Operation,
    /// The function that made the node, and where it was called.
    pub(crate) function: &'static str,
    pub(crate) position: Position,
    /// What the calls of `range` up to here leave.
    pub(crate) bounds: Option<Bounds>,
    /// Whether group keys are known to differ in more than `_start`, `_stop`, `_time` and `_value`.
    pub(crate) has_series_keys: bool,
    pub(crate) depth: usize,
}

impl Plan {
    pub(crate) fn writes(&self) -> bool {
        matches!(self.function, "to" | "wideTo")
    }
}

/// What a node does, as far as others need to know. A call with other arguments than a variant
/// can tell, such as another time column, is `Other`.
pub(crate) enum Step {
    From(BucketName),
    Range(Bounds),
    /// The parameter of the predicate is `r`.
    Filter {
        predicate: Rc<Closure>,
        keeps_empty: bool,
    },
    /// `group` in the mode `by`.
    Group(Vec<Text>),
    Keep(Vec<Text>),
    Drop(Vec<Text>),
    Window {
        windows: Windows,
    },
    /// An aggregate or a selector of `_value`.
    Aggregate(Aggregate),
    /// `aggregateWindow` of `_value`. `_time` becomes the start or the stop of the window.
    AggregateWindow {
        windows: Windows,
        aggregate: Aggregate,
    },
    Limit {
        count: usize,
        offset: usize,
    },
    Tail {
        count: usize,
        offset: usize,
    },
    /// `pivot` of `_value` by `_time` and `_field`.
    PivotFields,
    Distinct(Text),
    Keys,
    Yield(Text),
    Other,
}

#[derive(Clone, Debug)]
pub(crate) enum BucketName {
    Name(Text),
    Id(Text),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Aggregate {
    Count,
    Sum,
    Mean,
    Min,
    Max,
    First,
    Last,
}

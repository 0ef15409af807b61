//! Any function over a `RANGE` of days or months in a zone whose clocks change.
//!
//! DataFusion takes a bound in an hour that clocks skip or repeat for the edge of the partition.
//! So such frames are found here, and the function's own accumulator or evaluator gets their rows.

mod filters;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::concat;
use datafusion::arrow::datatypes::Schema;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    Accumulator, PartitionEvaluator, WindowFrameBound, WindowFrameUnits,
};
use datafusion::physical_expr::window::{StandardWindowFunctionExpr, WindowExpr};
use datafusion::physical_plan::InputOrderMode;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use values::error::Error;

pub use self::filters::move_filters;
use crate::boundaries::Boundary;
use crate::frames::FrameBounds;
use crate::kernel::{Kernel, aggregate_function, window_function};
use crate::{Plan, SortedWindowExec};

/// Gives each call of a window its own operator, if one of them has such a frame, or one that [`misses_null_peers`].
pub(crate) fn one_by_one(node: &Plan) -> Result<Option<Plan>> {
    let (calls, input, keys) = if let Some(whole) = node.downcast_ref::<WindowAggExec>() {
        (whole.window_expr(), whole.input(), whole.partition_keys())
    } else if let Some(bounded) = node.downcast_ref::<BoundedWindowAggExec>()
        && bounded.input_order_mode == InputOrderMode::Sorted
    {
        (bounded.window_expr(), bounded.input(), bounded.partition_keys())
    } else {
        return Ok(None);
    };
    let is_own = |call: &Arc<dyn WindowExpr>| CalendarFrames::of(call, &input.schema()).is_some();
    let misses_peers =
        |call: &Arc<dyn WindowExpr>| misses_null_peers(call.as_ref(), &input.schema());
    let may_miss_peers = node.is::<BoundedWindowAggExec>() && calls.iter().any(misses_peers);
    if !may_miss_peers && !calls.iter().any(is_own) {
        return Ok(None);
    }
    let (mut plan, has_keys) = (Arc::clone(input), !keys.is_empty());
    for call in calls {
        let alone = vec![Arc::clone(call)];
        if is_own(call) || call.uses_bounded_memory() {
            let (calls, input) = (alone.clone(), Arc::clone(&plan));
            let bounded: Plan = Arc::new(BoundedWindowAggExec::try_new(
                calls,
                input,
                InputOrderMode::Sorted,
                has_keys,
            )?);
            if let Some(own) = SortedWindowExec::of(&bounded) {
                plan = Arc::new(own);
                continue;
            }
            if !misses_peers(call) {
                plan = bounded;
                continue;
            }
        }
        plan = Arc::new(WindowAggExec::try_new(alone, plan, has_keys)?);
    }
    Ok(Some(plan))
}

/// Returns whether DataFusion's streaming operator may answer before it has all rows of a frame.
///
/// It takes a `RANGE` that ends before the row for complete. But the frame of a NULL has all NULLs, also later ones.
fn misses_null_peers(call: &dyn WindowExpr, input: &Schema) -> bool {
    let frame = call.get_window_frame();
    frame.units == WindowFrameUnits::Range
        && matches!(frame.end_bound, WindowFrameBound::Preceding(_))
        && call.order_by().iter().any(|key| key.expr.nullable(input).unwrap_or(true))
}

/// The state of a function within one partition.
enum Function {
    /// With its value for no rows.
    Aggregate(Box<dyn Accumulator>, ScalarValue),
    /// `first_value` and its like.
    Value(Box<dyn PartitionEvaluator>),
}

impl Function {
    fn of(call: &dyn WindowExpr, slides: bool) -> Result<Self> {
        if let Some(function) = window_function(call) {
            return function.create_evaluator().map(Self::Value);
        }
        let function = aggregate_function(call).ok_or_else(|| Error::internal("no aggregate"))?;
        let state = match slides {
            true => function.create_sliding_accumulator()?,
            false => function.create_accumulator()?,
        };
        Ok(Self::Aggregate(state, function.default_value(function.field().data_type())?))
    }

    /// Returns whether it must be given all rows of its partition, and no others.
    fn needs_partition(&self) -> bool {
        matches!(self, Self::Value(evaluator) if !evaluator.supports_bounded_execution())
    }

    /// Returns the value of a frame, which neither starts nor ends before the last one.
    fn value(
        &mut self,
        arguments: &[ArrayRef],
        last: &Range<usize>,
        frame: &Range<usize>,
    ) -> Result<ScalarValue> {
        let (state, empty) = match self {
            Self::Value(evaluator) => return evaluator.evaluate(arguments, frame),
            Self::Aggregate(state, empty) => (state, empty),
        };
        if last.end < frame.end {
            state.update_batch(&sliced(arguments, last.end..frame.end))?;
        }
        if last.start < frame.start {
            state.retract_batch(&sliced(arguments, last.start..frame.start))?;
        }
        if frame.is_empty() { Ok(empty.clone()) } else { state.evaluate() }
    }
}

fn sliced(columns: &[ArrayRef], rows: Range<usize>) -> Vec<ArrayRef> {
    columns.iter().map(|column| column.slice(rows.start, rows.len())).collect()
}

/// The kernel. It holds the rows from the start of the frame on.
pub(crate) struct CalendarFrames {
    call: Arc<dyn WindowExpr>,
    bounds: FrameBounds,
    function: Function,
    positions: Vec<i128>,
    arguments: Vec<ArrayRef>,
    /// The row whose result is next, and the frame of the one before.
    next: usize,
    frame: Range<usize>,
    results: VecDeque<ScalarValue>,
}

impl CalendarFrames {
    /// Returns `None` for other frames, and for functions that ignore theirs.
    pub(crate) fn of(call: &Arc<dyn WindowExpr>, input: &Schema) -> Option<Self> {
        let bounds = FrameBounds::of(call.as_ref(), input)
            .filter(|bounds| bounds.follows_clocks() || bounds.may_be_inverted())?;
        let function = Function::of(call.as_ref(), bounds.slides()).ok()?;
        if matches!(&function, Function::Value(evaluator) if !evaluator.uses_window_frame()) {
            return None;
        }
        Some(Self {
            call: Arc::clone(call),
            bounds,
            function,
            positions: Vec::new(),
            arguments: Vec::new(),
            next: 0,
            frame: 0..0,
            results: VecDeque::new(),
        })
    }

    /// Computes results up to the end of the partition, or else up to a frame that may still grow.
    fn advance(&mut self, partition_end: Option<usize>) -> Result<()> {
        let positions = &self.positions[..partition_end.unwrap_or(self.positions.len())];
        let skipped = match (self.function.needs_partition(), partition_end) {
            (true, None) => return Ok(()),
            (true, Some(_)) => self.next,
            (false, _) => 0,
        };
        let arguments = sliced(&self.arguments, skipped..positions.len());
        while let Some(&position) = positions.get(self.next) {
            let ((first, last), Range { mut start, mut end }) =
                (self.bounds.around(position), self.frame.clone());
            end += positions[end..].partition_point(|entering| *entering <= last);
            if end == positions.len() && partition_end.is_none() {
                break;
            }
            start += positions[start..end].partition_point(|leaving| *leaving < first);
            let frame = start..end;
            self.results.push_back(self.function.value(
                &arguments,
                &self.frame,
                &(start - skipped..end - skipped),
            )?);
            (self.frame, self.next) = (frame, self.next + 1);
        }
        Ok(())
    }
}

impl Kernel for CalendarFrames {
    fn needs_peers(&self) -> bool {
        false
    }

    fn push(&mut self, batch: &RecordBatch, marks: &[Boundary]) -> Result<()> {
        let passed = self.next.min(match self.function {
            // One row stays, so that the frame does not seem empty.
            Function::Aggregate(..) if !self.bounds.slides() => self.frame.end.saturating_sub(1),
            _ => self.frame.start,
        });
        let kept = sliced(&self.arguments, passed..self.positions.len());
        self.arguments = self.call.evaluate_args(batch)?;
        for (new, kept) in self.arguments.iter_mut().zip(kept) {
            *new = concat(&[kept.as_ref(), new.as_ref()])?;
        }
        self.positions.drain(..passed);
        for index in [&mut self.next, &mut self.frame.start, &mut self.frame.end] {
            *index = index.saturating_sub(passed);
        }
        let first = self.positions.len();
        self.bounds.add_keys(batch, &mut self.positions)?;
        for (row, _) in marks.iter().enumerate().filter(|(_, mark)| **mark == Boundary::Partition) {
            self.advance(Some(first + row))?;
            self.frame = first + row..first + row;
            self.function = Function::of(self.call.as_ref(), self.bounds.slides())?;
        }
        self.advance(None)
    }

    fn finish(&mut self) -> Result<()> {
        self.advance(Some(self.positions.len()))
    }

    fn ready(&self) -> usize {
        self.results.len()
    }

    fn take(&mut self, rows: usize) -> Result<ArrayRef> {
        ScalarValue::iter_to_array(self.results.drain(..rows))
    }

    fn size(&self) -> usize {
        let arguments: usize = self.arguments.iter().map(|one| one.get_array_memory_size()).sum();
        let state =
            if let Function::Aggregate(state, _) = &self.function { state.size() } else { 0 };
        state
            + arguments
            + size_of_val(&*self.positions)
            + ScalarValue::size_of_vec_deque(&self.results)
    }
}

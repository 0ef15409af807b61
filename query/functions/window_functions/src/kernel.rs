//! The state of one window function over a stream of rows, and the choice of it for a function.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::Schema;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::window::{
    PlainAggregateWindowExpr, SlidingAggregateWindowExpr, StandardWindowExpr, WindowExpr,
};
use datafusion::physical_plan::windows::WindowUDFExpr;

use crate::aggregates;
use crate::boundaries::Boundary;
use crate::calendar::CalendarFrames;
use crate::frames::FrameBounds;
use crate::ranks::{Ranking, Ranks};
use crate::recurrences;
use crate::shifts::Shift;

/// Takes rows in the window's order, and gives their results in that order. A result may have to
/// wait for later rows.
pub(crate) trait Kernel: Send {
    /// Returns whether it must be told of [`Boundary::Peers`].
    fn needs_peers(&self) -> bool;

    /// Adds rows, with a mark for each.
    fn push(&mut self, batch: &RecordBatch, marks: &[Boundary]) -> Result<()>;

    /// Notes that no more rows come, so that all results are ready.
    fn finish(&mut self) -> Result<()> {
        Ok(())
    }

    /// Returns how many results can be taken.
    fn ready(&self) -> usize;

    /// Takes the first results.
    fn take(&mut self, rows: usize) -> Result<ArrayRef>;

    /// Returns the bytes of memory in use.
    fn size(&self) -> usize;
}

/// Returns the kernel of a function over rows of this schema, if it has one.
pub(crate) fn kernel(call: &Arc<dyn WindowExpr>, input: &Schema) -> Option<Box<dyn Kernel>> {
    by_columns(call.as_ref(), input).or_else(|| Some(Box::new(CalendarFrames::of(call, input)?)))
}

fn by_columns(call: &dyn WindowExpr, input: &Schema) -> Option<Box<dyn Kernel>> {
    if let Some(ranking) = Ranking::of(call) {
        return Some(Box::new(Ranks::new(ranking)));
    }
    if let Some(function) = window_function(call) {
        return recurrences::kernel(function).or_else(|| Some(Box::new(Shift::of(function)?)));
    }
    let bounds = FrameBounds::of(call, input).filter(FrameBounds::has_end)?;
    aggregates::kernel(aggregate_function(call)?, bounds, input)
}

/// Returns the function of a call, if that is an aggregate.
pub(crate) fn aggregate_function(call: &dyn WindowExpr) -> Option<&AggregateFunctionExpr> {
    Some(match call.as_any().downcast_ref::<PlainAggregateWindowExpr>() {
        Some(growing) => growing.get_aggregate_expr(),
        None => call.as_any().downcast_ref::<SlidingAggregateWindowExpr>()?.get_aggregate_expr(),
    })
}

/// Returns the function of a call, unless that is an aggregate.
pub(crate) fn window_function(call: &dyn WindowExpr) -> Option<&WindowUDFExpr> {
    let call = call.as_any().downcast_ref::<StandardWindowExpr>()?;
    call.get_standard_func_expr().as_any().downcast_ref()
}

/// Computes an expression for all rows of a batch.
pub(crate) fn column(expr: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) -> Result<ArrayRef> {
    expr.evaluate(batch)?.into_array(batch.num_rows())
}

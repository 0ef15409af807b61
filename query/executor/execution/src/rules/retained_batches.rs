//! A rule: scans whose rows a sort, a join or a window holds on to give each batch values of its own.
//!
//! Batches of one run share its columns. Who counts what the batches it holds take counts the run once for
//! each of them, so that a sort would spill, or be refused, at a part of the memory it has.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::{
    CrossJoinExec, HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec,
};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use expressions::registry;

use crate::run_aggregate::StretchAggregateExec;
use crate::scan::TskvScanExec;

/// Tells scans whether their rows are held on to.
pub fn tell_scans(
    plan: Arc<dyn ExecutionPlan>,
    _: &ConfigOptions,
) -> Result<Arc<dyn ExecutionPlan>> {
    told(plan, false)
}

fn told(plan: Arc<dyn ExecutionPlan>, is_held: bool) -> Result<Arc<dyn ExecutionPlan>> {
    if let Some(scan) = plan.downcast_ref::<TskvScanExec>() {
        return Ok(if is_held { Arc::new(scan.clone().held()) } else { plan });
    }
    let stretches = plan.downcast_ref::<StretchAggregateExec>();
    let node = stretches.map_or(&plan, StretchAggregateExec::aggregation);
    let is_held = match node.downcast_ref::<AggregateExec>() {
        Some(aggregate) => aggregate
            .aggr_expr()
            .iter()
            .any(|function| registry::aggregate(function.fun()).retains_batches),
        None => is_held || holds(&plan),
    };
    // A hash join holds on to its first input alone.
    let is_built = |side: usize| side == 0 && plan.is::<HashJoinExec>();
    let children = plan.children().into_iter().enumerate();
    let children = children.map(|(side, child)| told(Arc::clone(child), is_held || is_built(side)));
    let children = children.collect::<Result<_>>()?;
    replace_children_if_necessary(plan, children)
}

/// Returns whether a node holds on to rows of all its inputs.
fn holds(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.downcast_ref::<SortExec>().is_some_and(|sort| sort.fetch().is_none())
        || plan.is::<NestedLoopJoinExec>()
        || plan.is::<CrossJoinExec>()
        || plan.is::<SortMergeJoinExec>()
        || plan.is::<WindowAggExec>()
        || plan.is::<BoundedWindowAggExec>()
}

//! A rule: the cached plan of `SELECT count(*), max(time) FROM t` keeps its scan, and each run asks that for statistics.
//!
//! Invariant: such a plan has no filter, join or limit of rows, so no other rule builds on the statistics of one run.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::aggregate_statistics::AggregateStatistics;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::ProjectionExec;
use expressions::registry::{self, PartialState};

use crate::plan_template::{leaves, with_leaves};
use crate::scan::TskvScanExec;

type Plan = Arc<dyn ExecutionPlan>;

/// Marks the scan of such a plan. One that is never opened again gets its totals at once.
pub fn mark_scan(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    let Some(scan) = totalled_scan(&plan) else { return Ok(plan) };
    match scan.for_cached_totals() {
        Some(scan) => with_leaves(plan, vec![scan]),
        None if scan.reopening().is_none() => with_rows_in_memory(plan),
        None => Ok(plan),
    }
}

/// Returns whether statistics must stay out of a plan until it is filled.
pub fn is_marked(plan: &Plan) -> bool {
    leaves(plan).into_iter().any(TskvScanExec::has_cached_totals)
}

/// Replaces the totals of a filled plan by their values, if its scan knows them.
pub fn answer(plan: Plan) -> Result<Plan> {
    if !is_marked(&plan) {
        return Ok(plan);
    }
    let plan = with_rows_in_memory(plan)?;
    let knows = |scan: &TskvScanExec| scan.has_cached_totals() && scan.is_known();
    if !leaves(&plan).into_iter().any(knows) || !super::guarded::has_ordered_extremes(&plan) {
        return Ok(plan);
    }
    AggregateStatistics::new().optimize(plan, &ConfigOptions::default())
}

/// Completes the statistics of such a plan's scan by its rows in memory, if they answer all functions.
fn with_rows_in_memory(plan: Plan) -> Result<Plan> {
    let is_answered = |call: &Arc<AggregateFunctionExpr>| {
        let has_statistics = match registry::aggregate(call.fun()).state {
            PartialState::Count => !call.is_distinct(),
            PartialState::Extreme(_) => call.field().data_type().is_primitive(),
            _ => false,
        };
        has_statistics && call.expressions().iter().all(|one| one.children().is_empty())
    };
    let nodes = std::iter::successors(Some(&plan), |&node| node.children().pop());
    let lowest = nodes.filter_map(|node| node.downcast_ref::<AggregateExec>()).last();
    let applies = lowest.is_some_and(|total| {
        total.filter_expr().iter().all(Option::is_none) && total.aggr_expr().iter().all(is_answered)
    });
    match applies.then(|| leaves::<TskvScanExec>(&plan).pop()?.with_totals()).flatten() {
        Some(scan) => with_leaves(plan, vec![scan]),
        None => Ok(plan),
    }
}

fn totalled_scan(mut plan: &Plan) -> Option<&TskvScanExec> {
    while plan.is::<ProjectionExec>() || plan.is::<GlobalLimitExec>() || plan.is::<LocalLimitExec>()
    {
        plan = plan.children().pop()?;
    }
    let last = plan
        .downcast_ref::<AggregateExec>()
        .filter(|last| last.group_expr().is_true_no_grouping())?;
    plan = last.input().downcast_ref::<AggregateExec>()?.input();
    while let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        plan = projection.input();
    }
    plan.downcast_ref()
}

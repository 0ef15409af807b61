//! A rule: the cached plan of `SELECT count(*), max(time) FROM t` keeps its scan, and each run asks that for statistics.
//!
//! Invariant: such a plan has no filter, join or limit of rows, so no other rule builds on the statistics of one run.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::aggregate_statistics::AggregateStatistics;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::ProjectionExec;

use crate::plan_template::{leaves, with_leaves};
use crate::scan::TskvScanExec;

type Plan = Arc<dyn ExecutionPlan>;

/// Marks the scan of such a plan.
pub fn mark_scan(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    match totalled_scan(&plan).and_then(TskvScanExec::for_cached_totals) {
        Some(scan) => with_leaves(plan, vec![scan]),
        None => Ok(plan),
    }
}

/// Returns whether statistics must stay out of a plan until it is filled.
pub fn is_marked(plan: &Plan) -> bool {
    leaves(plan).into_iter().any(TskvScanExec::has_cached_totals)
}

/// Replaces the totals of a filled plan by their values, if its scan knows them.
pub fn answer(plan: Plan) -> Result<Plan> {
    let knows = |scan: &TskvScanExec| scan.has_cached_totals() && scan.is_known();
    if !leaves(&plan).into_iter().any(knows) || !super::guarded::has_ordered_extremes(&plan) {
        return Ok(plan);
    }
    AggregateStatistics::new().optimize(plan, &ConfigOptions::default())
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

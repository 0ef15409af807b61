//! A rule: a scan need not merge its files below an aggregation that takes rows in any order.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use expressions::registry;
use expressions::walk::Walk;

use crate::plan_nodes::passes_all_rows;
use crate::scan::TskvScanExec;

type Plan = Arc<dyn ExecutionPlan>;

/// Tells the scans below such aggregations.
pub fn allow_any_order(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    let is_commutative = |aggregate: &AggregateExec| {
        let mut calls = aggregate.aggr_expr().iter();
        calls.all(|call| registry::aggregate(call.fun()).allows_unordered_scan)
    };
    let rewrite = |node: Plan| {
        let applies = node.downcast_ref::<AggregateExec>().is_some_and(is_commutative);
        Ok(match applies.then(|| with_unordered_input(&node)).flatten() {
            Some(unordered) => Transformed::yes(unordered),
            None => Transformed::no(node),
        })
    };
    plan.transform_up(rewrite).data()
}

fn with_unordered_input(node: &Plan) -> Option<Plan> {
    let input = node.children().pop().filter(|input| input.fetch().is_none())?;
    let passes = input.is::<ProjectionExec>() || input.is::<FilterExec>() || passes_all_rows(input);
    let input: Plan = match input.downcast_ref::<TskvScanExec>() {
        Some(scan) if scan.tags().is_empty() => Arc::new(scan.clone().in_any_order()),
        None if passes => with_unordered_input(input)?,
        _ => return None,
    };
    replace_children_if_necessary(Arc::clone(node), vec![input]).ok()
}

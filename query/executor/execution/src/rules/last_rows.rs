//! An optimizer rule: where only the newest row of each series can matter, only those are read.
//!
//! That is so where a scan feeds an aggregation by tags whose functions all ask for a row with the
//! highest time: `DISTINCT ON (tags) … ORDER BY tags, time DESC`, `last_value(x ORDER BY time)`,
//! `first_value(x ORDER BY time DESC)`, `max(time)`. A group by some of the tags has several series;
//! its newest row is the newest of one of them.
//!
//! `ORDER BY time DESC LIMIT 1` and `SELECT DISTINCT tags` read them too if rows are cold, because they need no store.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use expressions::walk::Walk;

use crate::first_rows::exec::FirstRowsExec;
use crate::plan_nodes::{passes_all_rows, recomputed};
use crate::scan::TskvScanExec;

/// Reads only the newest rows where the plan shows that no other can matter.
pub fn read_last_rows(
    plan: Arc<dyn ExecutionPlan>,
    _: &ConfigOptions,
) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_down(|plan| {
        if !scan_below(&plan).is_some_and(|scan| needs_only_last_rows(&plan, scan)) {
            return Ok(Transformed::no(plan));
        }
        match with_last_rows(plan.children()[0], &plan) {
            Some(input) => {
                Ok(Transformed::yes(Arc::clone(&plan).replace_children(vec![input], recomputed())?))
            }
            None => Ok(Transformed::no(plan)),
        }
    })
    .data()
}

/// Returns the plan with its scan reading the newest rows only, where nothing between the two chooses
/// among rows.
fn with_last_rows(
    plan: &Arc<dyn ExecutionPlan>,
    top: &Arc<dyn ExecutionPlan>,
) -> Option<Arc<dyn ExecutionPlan>> {
    if let Some(scan) = plan.downcast_ref::<TskvScanExec>() {
        return scan.only_last_rows().map(|scan| Arc::new(scan) as _);
    }
    // The key of a sort is traced through projections; the columns of an aggregation are known by their names.
    let passes = passes_all_rows(plan)
        || (top.is::<SortExec>() && plan.is::<ProjectionExec>())
        || plan.downcast_ref::<ProjectionExec>().is_some_and(|projection| {
            projection.expr().iter().all(|item| column(&item.expr) == Some(item.alias.as_str()))
        });
    match plan.children().as_slice() {
        [child] if passes => {
            Arc::clone(plan).replace_children(vec![with_last_rows(child, top)?], recomputed()).ok()
        }
        _ => None,
    }
}

/// Returns whether an expression over the rows of `input` is the unchanged time of its scan.
fn is_time_of_scan(expr: &Arc<dyn PhysicalExpr>, input: &Arc<dyn ExecutionPlan>) -> bool {
    let Some(index) = expr.downcast_ref::<Column>().map(Column::index) else { return false };
    if let Some(scan) = input.downcast_ref::<TskvScanExec>() {
        return scan.is_time(index);
    }
    match input.downcast_ref::<ProjectionExec>() {
        Some(projection) => is_time_of_scan(&projection.expr()[index].expr, projection.input()),
        None => passes_all_rows(input) && is_time_of_scan(expr, input.children()[0]),
    }
}

fn needs_only_last_rows(plan: &Arc<dyn ExecutionPlan>, scan: &TskvScanExec) -> bool {
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        return wants_last_rows(aggregate, scan);
    }
    let Some(sort) = plan.downcast_ref::<SortExec>() else {
        // It is made for nothing else.
        return plan.is::<FirstRowsExec>() && !scan.keyless;
    };
    let first = sort.expr().first();
    let is_time = is_time_of_scan(&first.expr, sort.input());
    // Further keys would choose among the rows that a series has at its last time.
    let has_ties = scan.keyless && sort.expr().len() > 1;
    scan.is_cold && sort.fetch() == Some(1) && is_time && first.options.descending && !has_ties
}

fn wants_last_rows(aggregate: &AggregateExec, scan: &TskvScanExec) -> bool {
    let groups = aggregate.group_expr();
    let reads_rows = aggregate.mode().input_mode() == AggregateInputMode::Raw;
    let unfiltered = aggregate.filter_expr().iter().all(Option::is_none);
    let functions = aggregate.aggr_expr();
    let applies = if functions.is_empty() { scan.is_cold } else { !scan.keyless };
    if !reads_rows || !unfiltered || groups.has_grouping_set() || !applies {
        return false;
    }
    let (tags, time) = (scan.tags(), scan.time_name());
    let grouped: Option<Vec<&str>> = groups.expr().iter().map(|(expr, _)| column(expr)).collect();
    let Some(grouped) = grouped else { return false };
    grouped.iter().all(|name| tags.iter().any(|tag| tag == name))
        && functions
            .iter()
            .all(|function| time.is_some_and(|time| asks_for_newest(function, &grouped, time)))
}

fn scan_below(plan: &Arc<dyn ExecutionPlan>) -> Option<&TskvScanExec> {
    if let Some(scan) = plan.downcast_ref::<TskvScanExec>() {
        return Some(scan);
    }
    match plan.children().as_slice() {
        [child] => scan_below(child),
        _ => None,
    }
}

fn column(expr: &Arc<dyn PhysicalExpr>) -> Option<&str> {
    expr.downcast_ref::<Column>().map(Column::name)
}

/// Returns whether a function's result depends on a row with the highest time of its group alone.
fn asks_for_newest(function: &AggregateFunctionExpr, grouped: &[&str], time: &str) -> bool {
    let name = function.fun().name();
    if name == "max" {
        let arguments = function.expressions();
        return arguments.len() == 1 && column(&arguments[0]) == Some(time);
    }
    if function.ignore_nulls() || function.is_distinct() {
        return false;
    }
    // Columns that are the same all over the group order nothing.
    let mut order = function.order_bys().iter();
    let first = order.find(|sort| column(&sort.expr).is_none_or(|name| !grouped.contains(&name)));
    let Some(first) = first else { return false };
    let is_time = column(&first.expr) == Some(time);
    match name {
        "first_value" => is_time && first.options.descending,
        "last_value" => is_time && !first.options.descending,
        _ => false,
    }
}

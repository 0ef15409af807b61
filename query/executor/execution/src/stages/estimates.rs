//! Estimates whether a shuffle pays: a final aggregate must merge many groups, or a join have two large sides.
//!
//! DataFusion knows no size of a scan on another node, so these estimates start from the rows that it has pinned.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;

use crate::plan_nodes::{index_of, passes_all_rows};
use crate::rules::false_orders::AnyOrderExec;
use crate::scan::TskvScanExec;
use crate::window_states::grain::Grain;
use crate::window_states::with_columns;

type Plan = Arc<dyn ExecutionPlan>;

/// One node is done with fewer groups or joined rows soon after the tasks of a shuffle have started.
const SHARED_ROWS_MIN: usize = 250_000;
/// How many rows are taken to share a key of which nothing is known.
const ROWS_OF_KEY: usize = 10;
/// How many rows a filter is taken to read for each that it passes.
const ROWS_OF_MATCH: usize = 5;
/// A key is followed through so many projections, because each can multiply its size.
const PROJECTIONS_MAX: usize = 2;

/// Returns whether an operator has enough work for several nodes.
pub(super) fn is_worth_sharing(plan: &Plan) -> bool {
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        return rows(&join.left).min(rows(&join.right)) >= SHARED_ROWS_MIN / 2;
    }
    plan.downcast_ref::<AggregateExec>().is_some_and(|aggregate| {
        *aggregate.mode() != AggregateMode::Partial && rows(aggregate.input()) >= SHARED_ROWS_MIN
    })
}

fn rows(plan: &Plan) -> usize {
    if let Some(scan) = plan.downcast_ref::<TskvScanExec>() {
        return scan.rows_estimated();
    }
    let input = plan.children().into_iter().map(rows).max().unwrap_or(0);
    let output = match plan.downcast_ref::<AggregateExec>() {
        Some(partial) if *partial.mode() == AggregateMode::Partial => groups(partial, input),
        _ if plan.is::<FilterExec>() => input / ROWS_OF_MATCH,
        _ => input,
    };
    output.min(plan.fetch().unwrap_or(usize::MAX))
}

/// Adds up the groups of all grouping sets.
fn groups(aggregate: &AggregateExec, row_count: usize) -> usize {
    let all = aggregate.group_expr();
    let of_set = |left_out: &Vec<bool>| {
        let (mut series, mut others, mut least) = (1, 1_usize, 0);
        for ((key, _), _) in all.expr().iter().zip(left_out).filter(|(_, is_out)| !**is_out) {
            match key_values(key, aggregate.input()) {
                Some(KeyValues::OfSeries(count)) => series = count,
                Some(KeyValues::Own(count)) => others = others.saturating_mul(count),
                None => least = row_count / ROWS_OF_KEY,
            }
        }
        others.saturating_mul(series).clamp(least, row_count)
    };
    all.groups().iter().map(of_set).fold(0, usize::saturating_add)
}

/// At most how many values a key has.
enum KeyValues {
    /// All keys that are made of tags have so many together.
    OfSeries(usize),
    Own(usize),
}

fn key_values(key: &Arc<dyn PhysicalExpr>, input: &Plan) -> Option<KeyValues> {
    if key.data_type(&input.schema()).ok()? == DataType::Boolean {
        return Some(KeyValues::Own(2));
    }
    let (key, scan) = over_scan(Arc::clone(key), input)?;
    if index_of(&key).is_some_and(|at| scan.is_time(at)) {
        return Some(KeyValues::Own(scan.rows_estimated().div_ceil(scan.series().max(1))));
    }
    let times = scan.state_use().bucket_times.intersect(&scan.request().times);
    let windows = Grain::of_all([&key], scan)?.window_count(times);
    Some(windows.map_or(KeyValues::OfSeries(scan.series()), KeyValues::Own))
}

/// Returns an expression over the columns of a plan as one over those of its only scan.
fn over_scan(
    mut key: Arc<dyn PhysicalExpr>,
    mut plan: &Plan,
) -> Option<(Arc<dyn PhysicalExpr>, &TskvScanExec)> {
    let mut projection_count = 0;
    while let [input] = plan.children()[..] {
        if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
            projection_count += 1;
            if projection_count > PROJECTIONS_MAX {
                return None;
            }
            key = with_columns(key, |column| {
                Some(Arc::clone(&projection.expr().get(column.index())?.expr))
            })
            .ok()?;
        } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
            let place = |at: usize| filter.projection().as_ref().map_or(at, |kept| kept[at]);
            key = with_columns(key, |column| {
                Some(Arc::new(Column::new(column.name(), place(column.index()))))
            })
            .ok()?;
        } else if !passes_all_rows(plan) && !plan.is::<AnyOrderExec>() {
            return None;
        }
        plan = input;
    }
    Some((key, plan.downcast_ref()?))
}

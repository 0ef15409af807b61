//! Estimates whether a shuffle pays: a final aggregate must merge many groups, or a join have two large sides.
//!
//! DataFusion knows no size of a scan on another node, so these estimates start from the rows that it has pinned.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;

use crate::plan_nodes::index_of;
use crate::rules::series_partitions::origin;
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
        let (mut series, mut others) = (1, 1_usize);
        for ((key, _), _) in all.expr().iter().zip(left_out).filter(|(_, is_out)| !**is_out) {
            match key_values(key, aggregate.input()) {
                Some(KeyValues::OfSeries(count)) => series = count,
                Some(KeyValues::Own(count)) => others = others.saturating_mul(count),
                None => others = others.max(row_count / ROWS_OF_KEY),
            }
        }
        others.saturating_mul(series).min(row_count)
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
    let (scan, _) = origin(input, collect_columns(key).iter().next()?.index())?;
    let key = with_columns(Arc::clone(key), |column| {
        let (_, at) = origin(input, column.index())?;
        Some(Arc::new(Column::new(scan.schema().field(at).name(), at)) as _)
    })
    .ok()?;
    if index_of(&key).is_some_and(|at| scan.is_time(at)) {
        return Some(KeyValues::Own(scan.rows_estimated().div_ceil(scan.series().max(1))));
    }
    let times = scan.state_use().bucket_times.intersect(&scan.request().times);
    let windows = Grain::of_all([&key], scan)?.window_count(times);
    Some(windows.map_or(KeyValues::OfSeries(scan.series()), KeyValues::Own))
}

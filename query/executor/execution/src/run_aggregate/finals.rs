//! The second half of an aggregation whose partial results lie together: those of sorted rows, of
//! whole series, and window states by series and a window of time.
//!
//! They are not looked up in a table. The states are not dealt out by a hash of their keys either.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{ExecutionPlan, InputOrderMode};
use expressions::time_operations::time_of_window;

use crate::plan_nodes::{index_of, recomputed};
use crate::run_aggregate::{StretchAggregateExec, has_plain_functions, is_final};
use crate::scan::TskvScanExec;

type Plan = Arc<dyn ExecutionPlan>;

/// Returns the node in the place of a final aggregation of states, and of the repartition below it.
pub(super) fn of_states(node: &Plan) -> Result<Option<Plan>> {
    let Some((states, sorted)) = states_below(node) else { return Ok(None) };
    let aggregation = Arc::clone(node).replace_children(vec![states], recomputed())?;
    let Some(aggregate) = aggregation.downcast_ref::<AggregateExec>() else { return Ok(None) };
    Ok(Some(Arc::new(StretchAggregateExec::new(&aggregation, aggregate, sorted))))
}

/// Returns the node in the place of a final aggregation of runs that come in the order of all keys.
pub(super) fn of_sorted(node: &Plan) -> Option<StretchAggregateExec> {
    let aggregate = plain_final(node)?;
    let input = aggregate.input();
    let partial = input.downcast_ref::<RepartitionExec>().map_or(input, RepartitionExec::input);
    // A table of groups takes -0 for 0.
    let keys = aggregate.group_expr().expr().len();
    let has_floats = node.schema().fields()[..keys].iter().any(|key| key.data_type().is_floating());
    let is_sorted = *aggregate.input_order_mode() == InputOrderMode::Sorted;
    (is_sorted && !has_floats && partial.is::<StretchAggregateExec>())
        .then(|| StretchAggregateExec::new(node, aggregate, Vec::new()))
}

/// Returns the node in the place of a final aggregation whose groups are the series of one bucket.
pub(super) fn of_series(node: &Plan) -> Option<StretchAggregateExec> {
    let aggregate = plain_final(node)?;
    let partial = aggregate.input().downcast_ref::<StretchAggregateExec>()?.aggregate().ok()?;
    let scan = partial.input().downcast_ref::<TskvScanExec>()?;
    let keys = partial.group_expr().expr().iter();
    let keys = keys.map(|(key, _)| index_of(key).filter(|at| scan.is_tag(*at)));
    let (keys, schema) = (keys.collect::<Option<Vec<usize>>>()?, scan.schema());
    let is_key = |tag: &String| keys.iter().any(|at| schema.field(*at).name() == tag);
    let are_series = scan.separating_tags()?.iter().all(is_key);
    are_series.then(|| StretchAggregateExec::new(node, aggregate, Vec::new()))
}

fn plain_final(node: &Plan) -> Option<&AggregateExec> {
    node.downcast_ref::<AggregateExec>().filter(|aggregate| {
        is_final(aggregate)
            && aggregate.group_expr().is_single()
            && aggregate.limit_options().is_none()
            && has_plain_functions(aggregate)
    })
}

/// Returns the partial results below such an aggregation, and the places of the keys that they are in the order of.
fn states_below(node: &Plan) -> Option<(Plan, Vec<usize>)> {
    let aggregate = plain_final(node)?;
    let groups = aggregate.group_expr();
    let states = aggregate.input().downcast_ref::<RepartitionExec>()?.input();
    let projection = states.downcast_ref::<ProjectionExec>()?;
    let scan = projection.input().downcast_ref::<TskvScanExec>()?;
    let telling = scan.tags_that_tell_states_apart()?;
    let (mut tags, mut windows) = (Vec::new(), 0);
    for (key, _) in groups.expr() {
        let key = &projection.expr().get(key.downcast_ref::<Column>()?.index())?.expr;
        let column = time_of_window(key).unwrap_or(key).downcast_ref::<Column>()?;
        let is_window = !key.is::<Column>();
        // States have their tags first, then the time.
        let is_tag = column.index() < scan.tags().len();
        if is_window == is_tag || column.index() > scan.tags().len() {
            return None;
        }
        windows += usize::from(is_window);
        tags.push(is_tag.then(|| column.name()));
    }
    let place = |tag: &String| tags.iter().position(|key| *key == Some(tag.as_str()));
    let sorted = telling.iter().map(place).collect::<Option<_>>()?;
    (windows <= 1).then(|| (Arc::clone(states), sorted))
}

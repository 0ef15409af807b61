//! The second half of an aggregation of window states by series and a window of time.
//!
//! The states of such a group lie together in one partition. So they are not dealt out by a hash of their keys, nor
//! looked up in a table.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;

use crate::plan_nodes::{recomputed, time_of_window};
use crate::run_aggregate::{StretchAggregateExec, has_plain_functions, is_final};
use crate::scan::TskvScanExec;

type Plan = Arc<dyn ExecutionPlan>;

/// Returns a plan with such aggregations replaced; `None` if it has none. `is_free` says that nothing above relies on
/// which partition a row is in.
pub(super) fn replaced(node: &Plan, is_free: bool) -> Result<Option<Plan>> {
    if let Some((states, sorted)) = states_below(node).filter(|_| is_free) {
        let aggregation = Arc::clone(node).replace_children(vec![states], recomputed())?;
        let Some(aggregate) = aggregation.downcast_ref::<AggregateExec>() else { return Ok(None) };
        return Ok(Some(Arc::new(StretchAggregateExec::new(&aggregation, aggregate, sorted))));
    }
    let deals_anew = node.is::<CoalescePartitionsExec>()
        || node.is::<SortPreservingMergeExec>()
        || node.is::<RepartitionExec>();
    let is_partial = |one: &AggregateExec| *one.mode() == AggregateMode::Partial;
    let takes_any = node.is::<ProjectionExec>()
        || node.is::<FilterExec>()
        || node.is::<SortExec>()
        || node.downcast_ref::<AggregateExec>().is_some_and(is_partial);
    let (mut children, mut has_changed) = (Vec::new(), false);
    for child in node.children() {
        let new = replaced(child, deals_anew || (is_free && takes_any))?;
        has_changed |= new.is_some();
        children.push(new.unwrap_or_else(|| Arc::clone(child)));
    }
    has_changed.then(|| Arc::clone(node).replace_children(children, recomputed())).transpose()
}

/// Returns the partial results below such an aggregation, and the places of the keys that they are in the order of.
fn states_below(node: &Plan) -> Option<(Plan, Vec<usize>)> {
    let aggregate = node.downcast_ref::<AggregateExec>()?;
    let groups = aggregate.group_expr();
    let fits = is_final(aggregate)
        && groups.is_single()
        && aggregate.limit_options().is_none()
        && has_plain_functions(aggregate);
    let states = aggregate.input().downcast_ref::<RepartitionExec>().filter(|_| fits)?.input();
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

//! A rule: the rows of `generate_series`, functions, gap filling and sorted subqueries keep their order where a query can
//! see it.
//!
//! Programs rely on that without ORDER BY. DataFusion deals the batches out to all cores and gathers them as they come.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::async_func::AsyncFuncExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::memory::LazyMemoryExec;
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, Partitioning};
use expressions::registry::{self, RowOrder};
use expressions::walk::Walk;

use crate::append::AppendExec;
use crate::gap_fill::GapFillExec;

type Plan = Arc<dyn ExecutionPlan>;

/// Leaves such rows in one partition.
pub fn keep_order(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    let below = |node: Plan| match sees_order(&node) {
        true => node.map_children(undivided),
        false => Ok(Transformed::no(node)),
    };
    plan.transform_up(below)?.transform_data(undivided).data()
}

/// Returns whether an aggregate collects values in the order of its input.
pub(super) fn collects(node: &AggregateExec) -> bool {
    let mut calls = node.aggr_expr().iter();
    *node.mode() == AggregateMode::Partial
        && calls.any(|call| registry::aggregate(call.fun()).order == RowOrder::Collected)
}

/// Returns whether a node computes window functions over its rows as they come.
pub(super) fn is_unsorted_window(node: &Plan) -> bool {
    (node.is::<WindowAggExec>() || node.is::<BoundedWindowAggExec>())
        && node.required_input_ordering().iter().all(Option::is_none)
}

fn sees_order(plan: &Plan) -> bool {
    plan.is::<CoalescePartitionsExec>()
        || plan.downcast_ref::<AggregateExec>().is_some_and(collects)
}

fn undivided(plan: Plan) -> Result<Transformed<Plan>> {
    if !has_order(&plan) || is_sort(&plan) {
        return Ok(Transformed::no(plan));
    }
    match dealt_out(&plan) {
        Some(input) => undivided(input).data().map(Transformed::yes),
        None => plan.map_children(undivided),
    }
}

fn has_order(plan: &Plan) -> bool {
    is_sort(plan)
        || ((generates(plan) || dealt_out(plan).is_some())
            && plan.children().into_iter().all(has_order))
}

fn is_sort(plan: &Plan) -> bool {
    plan.is::<SortPreservingMergeExec>()
        || plan.is::<AppendExec>()
        || plan.is::<GapFillExec>()
        || plan.downcast_ref::<SortExec>().is_some_and(|sort| !sort.preserve_partitioning())
}

/// Returns the input of a node that deals out batches.
fn dealt_out(plan: &Plan) -> Option<Plan> {
    let node = plan.downcast_ref::<RepartitionExec>()?;
    matches!(node.partitioning(), Partitioning::RoundRobinBatch(_))
        .then(|| Arc::clone(node.input()))
}

/// Returns whether a node makes rows without a table, or passes them on in their order.
fn generates(plan: &Plan) -> bool {
    plan.is::<LazyMemoryExec>()
        || plan.is::<PlaceholderRowExec>()
        || plan.is::<UnnestExec>()
        || plan.is::<AsyncFuncExec>()
        || plan.is::<ProjectionExec>()
        || plan.is::<FilterExec>()
        || plan.is::<LocalLimitExec>()
        || plan.is::<GlobalLimitExec>()
        || plan.is::<CoalescePartitionsExec>()
        || is_unsorted_window(plan)
        || plan.is::<CooperativeExec>()
}

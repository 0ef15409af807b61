//! A rule: rows are not repartitioned by keys that already keep the partitions of a scan apart.
//!
//! The scan of one bucket is split by series. Groups and windows by its tags need no exchange.
//!
//! Invariant: rows with equal keys stay in one partition, but not in the one that their hash names.
//! So no join may read them before another exchange.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::Partitioning;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};

use crate::plan_nodes::index_of;
use crate::scan::TskvScanExec;

type Plan = Arc<dyn ExecutionPlan>;

/// Removes hash repartitions by the tags of a scan whose partitions share no series.
pub fn keep_partitions(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    rewrite_unhashed(plan, &|node| Ok(needless_input(node).map(Arc::clone)))
}

/// Returns whether a node moves rows between partitions.
pub(crate) fn is_exchange(node: &Plan) -> bool {
    node.is::<CoalescePartitionsExec>()
        || node.is::<SortPreservingMergeExec>()
        || node.is::<RepartitionExec>()
}

/// Rewrites, from the leaves up, the nodes above which nothing relies on the hash of a key.
pub(crate) fn rewrite_unhashed(
    plan: Plan,
    rewrite: &dyn Fn(&Plan) -> Result<Option<Plan>>,
) -> Result<Plan> {
    fn visit(
        node: Plan,
        is_free: bool,
        rewrite: &dyn Fn(&Plan) -> Result<Option<Plan>>,
    ) -> Result<Plan> {
        let is_local = keeps_columns(&node)
            || node.is::<ProjectionExec>()
            || node.is::<FilterExec>()
            || node.is::<AggregateExec>();
        let below = is_exchange(&node) || (is_free && is_local);
        let children =
            node.children().into_iter().map(|one| visit(Arc::clone(one), below, rewrite));
        let children = children.collect::<Result<_>>()?;
        let node = replace_children_if_necessary(node, children)?;
        Ok(if is_free { rewrite(&node)?.unwrap_or(node) } else { node })
    }
    visit(plan, true, rewrite)
}

/// Returns whether a node works on each partition alone, and begins with its input's columns.
fn keeps_columns(node: &Plan) -> bool {
    node.is::<SortExec>() || node.is::<BoundedWindowAggExec>() || node.is::<WindowAggExec>()
}

/// Returns the input of a repartition whose keys are apart already.
fn needless_input(node: &Plan) -> Option<&Plan> {
    let repartition = node.downcast_ref::<RepartitionExec>()?;
    let Partitioning::Hash(keys, _) = repartition.partitioning() else { return None };
    let origins = keys.iter().filter_map(|key| origin(repartition.input(), index_of(key)?));
    let origins: Vec<(&TskvScanExec, usize)> = origins.collect();
    let scan = origins.first()?.0;
    // The operators in between may become a stage, and the exchange a shuffle.
    if scan.is_worth_a_stage() && !repartition.input().is::<TskvScanExec>() {
        return None;
    }
    let schema = scan.schema();
    let is_key = |tag: &String| origins.iter().any(|(_, at)| schema.field(*at).name() == tag);
    scan.separating_tags()?.iter().all(is_key).then(|| repartition.input())
}

/// Returns the column of a scan that reaches a node unchanged, and in the same partition.
pub(super) fn origin(node: &Plan, at: usize) -> Option<(&TskvScanExec, usize)> {
    let (leaf, at) = leaf_column(node, at)?;
    Some((leaf.downcast_ref()?, at))
}

/// Like [`origin`], for any leaf.
pub(crate) fn leaf_column(node: &Plan, at: usize) -> Option<(&Plan, usize)> {
    let Some(input) = node.children().pop() else { return Some((node, at)) };
    let below = if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        index_of(&projection.expr().get(at)?.expr)
    } else if let Some(filter) = node.downcast_ref::<FilterExec>() {
        filter.projection().as_ref().map_or(Some(at), |kept| kept.get(at).copied())
    } else if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
        let groups = aggregate.group_expr();
        index_of(&groups.expr().get(at).filter(|_| groups.is_single())?.0)
    } else {
        (keeps_columns(node) && at < input.schema().fields().len()).then_some(at)
    };
    leaf_column(input, below?)
}

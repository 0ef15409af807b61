//! The parts of a stage: a chain of operators above one scan, and the way of its rows to this node.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::physical_expr::{LexOrdering, Partitioning};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use datafusion_distributed::{DistributedLeafExec, NetworkCoalesceExec};
use model::NodeId;

use crate::plan_nodes::recomputed;
use crate::rules::false_orders::AnyOrderExec;
use crate::scan::TskvScanExec;

/// A plan that runs as one task on each of several nodes.
pub(super) struct Stage {
    pub(super) plan: Arc<dyn ExecutionPlan>,
    pub(super) task_count: usize,
}

/// Operators above a scan that may run on the nodes that read.
pub(super) struct ScanChain<'a> {
    top: &'a Arc<dyn ExecutionPlan>,
    leaf: &'a Arc<dyn ExecutionPlan>,
    pub(super) scan: &'a TskvScanExec,
    /// Whether it returns fewer rows than the scan.
    pub(super) reduces_rows: bool,
}

impl Stage {
    /// Merges sorted partitions within each task. They share a stream, so a merge on the receiving
    /// node would wait for one of them while another fills the stream.
    pub(super) fn merged_by(mut self, order: Option<LexOrdering>) -> Self {
        if let Some(order) = order
            && self.plan.output_partitioning().partition_count() > 1
        {
            self.plan = Arc::new(SortPreservingMergeExec::new(order, self.plan));
        }
        self
    }

    /// Returns the operator that brings the rows of all tasks to this node.
    pub(super) fn gathered(self) -> Result<Arc<dyn ExecutionPlan>> {
        let boundary = Arc::new(NetworkCoalesceExec::try_new(self.plan, self.task_count, 1)?);
        // The limit of an operator right above, such as a join, would be taken for the stage's.
        Ok(Arc::new(CooperativeExec::new(boundary)))
    }
}

impl<'a> ScanChain<'a> {
    pub(super) fn of(top: &'a Arc<dyn ExecutionPlan>) -> Option<Self> {
        let (mut leaf, mut reduces_rows) = (top, false);
        loop {
            if let Some(scan) = leaf.downcast_ref::<TskvScanExec>() {
                return Some(Self { top, leaf, scan, reduces_rows });
            }
            reduces_rows |= step(leaf)?;
            let [child] = leaf.children()[..] else { return None };
            leaf = child;
        }
    }

    /// Returns the chain as a stage with a task for each node that reads.
    pub(super) fn divided(&self, own: NodeId) -> Result<Stage> {
        let parts = self.scan.by_node(own).into_iter().map(|part| Arc::new(part) as _);
        let parts: Vec<Arc<dyn ExecutionPlan>> = parts.collect();
        let task_count = parts.len();
        let divided: Arc<dyn ExecutionPlan> =
            Arc::new(DistributedLeafExec::try_new(Arc::clone(self.leaf), parts)?);
        Ok(Stage { plan: with_leaf(self.top, &divided)?, task_count })
    }
}

/// Returns whether an operator makes fewer rows; `None` for one that stays here.
pub(super) fn step(plan: &Arc<dyn ExecutionPlan>) -> Option<bool> {
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        return (*aggregate.mode() == AggregateMode::Partial).then_some(true);
    }
    if let Some(sort) = plan.downcast_ref::<SortExec>() {
        return sort.preserve_partitioning().then_some(sort.fetch().is_some());
    }
    if let Some(repartition) = plan.downcast_ref::<RepartitionExec>() {
        let round_robin = matches!(repartition.partitioning(), Partitioning::RoundRobinBatch(_));
        return round_robin.then_some(false);
    }
    if plan.is::<FilterExec>() || plan.is::<LocalLimitExec>() {
        return Some(true);
    }
    (plan.is::<ProjectionExec>() || plan.is::<CooperativeExec>() || plan.is::<AnyOrderExec>())
        .then_some(false)
}

fn with_leaf(
    plan: &Arc<dyn ExecutionPlan>,
    leaf: &Arc<dyn ExecutionPlan>,
) -> Result<Arc<dyn ExecutionPlan>> {
    let children = plan.children();
    let Some(child) = children.first() else { return Ok(Arc::clone(leaf)) };
    Arc::clone(plan).replace_children(vec![with_leaf(child, leaf)?], recomputed())
}

//! Shuffles: final aggregates and hash joins that several query nodes share.
//!
//! DataFusion divides their input among threads by a hash of the keys. A shuffle divides it among
//! nodes too, and the operators above it run on each of them as one stage.
//!
//! Invariant: a shuffle keeps neither the order nor the partitions of its rows. So a stage ends only
//! below an operator that gathers all partitions, and sorts its rows if that operator merges them.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::physical_expr::{LexOrdering, Partitioning};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use datafusion_distributed::NetworkShuffleExec;
use expressions::walk::Walk;
use model::NodeId;

use crate::plan_nodes::recomputed;
use crate::scan::TskvScanExec;
use crate::stages::chain::{ScanChain, Stage, step};
use crate::stages::estimates::is_worth_sharing;
use crate::stages::round_trip::RoundTrip;

type Plan = Arc<dyn ExecutionPlan>;

/// Plans the shuffles of one query.
pub(super) struct Shuffles<'a> {
    pub(super) own: NodeId,
    /// How many nodes share a stage.
    pub(super) node_count: usize,
    /// How many rows one of the scans must read on other nodes.
    pub(super) rows_min: usize,
    /// Whether the estimates must favour a shuffle too.
    pub(super) asks_estimates: bool,
    pub(super) round_trip: RoundTrip<'a>,
}

impl Shuffles<'_> {
    /// Returns an operator that gathers partitions, with its input shared among nodes.
    pub(super) fn below(&self, plan: &Plan) -> Result<Option<Plan>> {
        let order = plan.downcast_ref::<SortPreservingMergeExec>().map(|merge| merge.expr());
        let gathers = order.is_some()
            || plan.is::<CoalescePartitionsExec>()
            || plan.downcast_ref::<RepartitionExec>().is_some_and(|one| !one.preserve_order());
        let Some(input) = plan.children().pop().filter(|_| gathers) else { return Ok(None) };
        let Some(shared) = self.share(input, order)? else { return Ok(None) };
        Arc::clone(plan).replace_children(vec![shared], recomputed()).map(Some)
    }

    /// Returns a plan with the same rows in other partitions, each of them in `order`.
    pub(super) fn share(&self, plan: &Plan, order: Option<&LexOrdering>) -> Result<Option<Plan>> {
        let is_large = |node: &Plan| {
            let scan = node.downcast_ref::<TskvScanExec>();
            Ok(scan.is_some_and(|scan| scan.rows_elsewhere() >= self.rows_min))
        };
        if self.node_count < 2 || !is_partitioned(plan) || !plan.exists(is_large)? {
            return Ok(None);
        }
        if self.asks_estimates && !plan.exists(|node| Ok(is_worth_sharing(node)))? {
            return Ok(None);
        }
        let Some(mut plan) = self.above_shuffles(plan)? else { return Ok(None) };
        if let Some(order) = order
            && !plan.equivalence_properties().ordering_satisfy(order.clone())?
        {
            plan = Arc::new(SortExec::new(order.clone(), plan).with_preserve_partitioning(true));
        }
        let stage = Stage { plan, task_count: self.node_count }.merged_by(order.cloned());
        self.round_trip.keeps(&stage.plan).then(|| stage.gathered()).transpose()
    }

    /// Rebuilds operators over shuffles; `None` unless each of their inputs can be one.
    fn above_shuffles(&self, plan: &Plan) -> Result<Option<Plan>> {
        if let Some(repartition) = plan.downcast_ref::<RepartitionExec>()
            && matches!(repartition.partitioning(), Partitioning::Hash(..))
        {
            return self.shuffle(repartition);
        }
        if !is_partitioned(plan) || !can_be_shared(plan) {
            return Ok(None);
        }
        let inputs = plan.children().into_iter().map(|input| self.above_shuffles(input));
        let Some(inputs) = inputs.collect::<Result<Option<Vec<_>>>>()? else { return Ok(None) };
        let plan = Arc::clone(plan).replace_children(inputs, recomputed())?;
        match plan.downcast_ref::<HashJoinExec>() {
            // Its dynamic filter would know only the keys of one node.
            Some(join) => join.builder().reset_state().build_exec().map(Some),
            None => Ok(Some(plan)),
        }
    }

    fn shuffle(&self, repartition: &RepartitionExec) -> Result<Option<Plan>> {
        let Some(Stage { mut plan, task_count }) = self.producer(repartition.input())? else {
            return Ok(None);
        };
        // The shuffle of a single partition would claim its order, although several tasks send one.
        if !is_partitioned(&plan) {
            plan = Arc::new(RepartitionExec::try_new(plan, Partitioning::RoundRobinBatch(2))?);
        }
        let plan: Plan =
            Arc::new(RepartitionExec::try_new(plan, repartition.partitioning().clone())?);
        if !self.round_trip.keeps(&plan) {
            return Ok(None);
        }
        Ok(Some(Arc::new(NetworkShuffleExec::try_new(plan, task_count)?)))
    }

    /// Returns the stage that computes the input of a shuffle.
    fn producer(&self, input: &Plan) -> Result<Option<Stage>> {
        let Some(chain) = ScanChain::of(input) else {
            let task_count = self.node_count;
            return Ok(self.above_shuffles(input)?.map(|plan| Stage { plan, task_count }));
        };
        // A limit would apply once on each node.
        if chain.scan.is_of_states() || input.exists(|node| Ok(node.fetch().is_some()))? {
            return Ok(None);
        }
        chain.divided(self.own).map(Some)
    }
}

fn is_partitioned(plan: &Plan) -> bool {
    plan.output_partitioning().partition_count() > 1
}

/// Returns whether an operator works on each partition alone, in whatever order its rows come.
fn can_be_shared(plan: &Plan) -> bool {
    if plan.fetch().is_some() && plan.output_ordering().is_some() && !plan.is::<SortExec>() {
        return false;
    }
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        // A filter may reject pairs for hours, and only the client's node can interrupt it.
        let is_plain = join.filter().is_none() && !join.null_aware;
        return is_plain && *join.partition_mode() == PartitionMode::Partitioned;
    }
    let Some(aggregate) = plan.downcast_ref::<AggregateExec>() else { return step(plan).is_some() };
    aggregate.limit_options().is_none()
        && match aggregate.mode() {
            AggregateMode::FinalPartitioned => true,
            AggregateMode::Partial | AggregateMode::SinglePartitioned => {
                aggregate.aggr_expr().iter().all(|function| function.order_bys().is_empty())
            }
            _ => false,
        }
}

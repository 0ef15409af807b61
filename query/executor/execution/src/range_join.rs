//! A rule and its node: joins with a lower and an upper bound search, instead of testing each pair.
//!
//! `time BETWEEN start AND end` has such bounds, whichever side has the time, and so has an overlap
//! of two ranges. `condition` finds and computes them, `index` sorts the left side by its keys and
//! bounds, and `probe` looks up the rows of the right side. `left_side` goes back to the hash join
//! if each key has few rows. `implied_bounds` finds bounds for range types and shapes.
//!
//! Invariant: the node keeps the partitions and the order of its right side, so all that the
//! planner knows of the join that it replaces stays true.

mod condition;
pub mod implied_bounds;
mod index;
mod left_side;
mod probe;

use std::fmt;
use std::sync::{Arc, OnceLock};

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{DataFusionError, Result, SharedResult};
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::limit::LimitStream;
use datafusion::physical_plan::metrics::{
    BaselineMetrics, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet,
};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties,
    InputDistributionRequirements, PhysicalExpr, PlanProperties, ReplaceChildrenOptions,
    execute_stream,
};
use expressions::walk::Walk;
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, StreamExt, TryFutureExt};

use self::condition::RangeJoin;
use self::left_side::LeftSide;
use self::probe::Probe;
use crate::plan_nodes::{recomputed, statistics};

type Plan = Arc<dyn ExecutionPlan>;
type PendingSide = Shared<BoxFuture<'static, SharedResult<LeftSide>>>;

/// A side of so many rows is held in memory without doubt, and is too long to loop over.
const SMALL_ROWS_MAX: usize = 10_000;

/// Replaces the joins by hash or by nested loops that have both bounds.
pub fn search_ranges(plan: Plan) -> Result<Plan> {
    let replace = |node: Plan| {
        Ok(match RangeJoin::of(&node).filter(|_| gains(&node)) {
            Some(join) => Transformed::yes(RangeJoinExec::replacing(node, Arc::new(join))),
            None => Transformed::no(node),
        })
    };
    // From the top, while the joins below still have their estimates.
    plan.transform_down(replace).data()
}

/// Returns the hash join that a node is, or whose rows it gives.
pub fn as_hash_join(node: &Plan) -> Option<&HashJoinExec> {
    node.downcast_ref::<RangeJoinExec>().map_or(node, |join| &join.replaced).downcast_ref()
}

/// Returns whether an index of the left side may be worth its time and memory.
fn gains(node: &Plan) -> bool {
    let is_small = |side: usize| -> Option<bool> {
        let known = statistics(node.children()[side])?;
        known.num_rows.get_value().map(|rows| *rows <= SMALL_ROWS_MAX)
    };
    // Nested loops hold a small right side instead of a large left one, and end in good time.
    node.is::<HashJoinExec>() || is_small(0) == Some(true) || is_small(1) == Some(false)
}

#[derive(Debug)]
pub(crate) struct RangeJoinExec {
    /// Holds the inputs and the properties. It never runs.
    replaced: Plan,
    join: Arc<RangeJoin>,
    /// The left side of all partitions, unless each has its own keys.
    shared: OnceLock<PendingSide>,
    metrics: ExecutionPlanMetricsSet,
}

impl RangeJoinExec {
    fn replacing(replaced: Plan, join: Arc<RangeJoin>) -> Plan {
        let metrics = ExecutionPlanMetricsSet::new();
        Arc::new(Self { replaced, join, shared: OnceLock::new(), metrics })
    }

    fn left_side(&self, partition: usize, context: &Arc<TaskContext>) -> PendingSide {
        let inputs = self.children();
        let read = |rows: Result<SendableRecordBatchStream>, probe_count| {
            let memory = MemoryConsumer::new("RangeJoin").register(context.memory_pool());
            let (replaced, join) = (Arc::clone(&self.replaced), Arc::clone(&self.join));
            let side =
                async move { LeftSide::read(rows?, &replaced, &join, memory, probe_count).await };
            side.map_err(Arc::new).boxed().shared()
        };
        let by_hash = self.replaced.downcast_ref::<HashJoinExec>();
        if by_hash.is_some_and(|join| join.mode == PartitionMode::Partitioned) {
            return read(inputs[0].execute(partition, Arc::clone(context)), 1);
        }
        let all = || execute_stream(Arc::clone(inputs[0]), Arc::clone(context));
        let probe_count = inputs[1].output_partitioning().partition_count();
        self.shared.get_or_init(|| read(all(), probe_count)).clone()
    }
}

impl DisplayAs for RangeJoinExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = fmt::from_fn(|f| self.replaced.fmt_as(format, f)).to_string();
        f.write_str(&line.replacen(self.replaced.name(), self.name(), 1))
    }
}

impl ExecutionPlan for RangeJoinExec {
    fn name(&self) -> &'static str {
        "RangeJoinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.replaced.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.replaced.children()
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        self.replaced.input_distribution_requirements()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        self.replaced.maintains_input_order()
    }

    fn fetch(&self) -> Option<usize> {
        self.replaced.fetch()
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.replaced.apply_expressions(visit)
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Plan>,
        options: ReplaceChildrenOptions,
    ) -> Result<Plan> {
        let replaced = Arc::clone(&self.replaced).replace_children(children, options)?;
        Ok(Self::replacing(replaced, Arc::clone(&self.join)))
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        self.replace_children(children, recomputed())
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let left = self.left_side(partition, &context).map_err(DataFusionError::Shared);
        let batch_rows = context.session_config().batch_size();
        let right = Arc::clone(self.children()[1]);
        let (join, schema) = (Arc::clone(&self.join), self.schema());
        let pair_count = MetricBuilder::new(&self.metrics).counter("pairs", partition);
        let rows = async move {
            Result::<_>::Ok(match left.await? {
                LeftSide::Hashed(by_hash) => by_hash.execute(partition, context)?.boxed(),
                LeftSide::Indexed(index) => Probe { join, index, schema, batch_rows, pair_count }
                    .run(right.execute(partition, context)?),
            })
        };
        let rows = RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten_stream());
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        Ok(Box::pin(LimitStream::new(Box::pin(rows), 0, self.fetch(), metrics)))
    }
}

//! A rule and its node: a join by nested loops holds the side that fits into memory.
//!
//! When the left side of DataFusion 55's `NestedLoopJoinExec` does not fit, that operator runs the
//! side again and joins it in chunks, which doubles and loses rows (apache/datafusion#24675,
//! #24745, #24677). So this node reads and counts the rows itself, and gives the operator a side
//! that is already in memory. `sides` chooses that side.
//!
//! Invariant: no `NestedLoopJoinExec` runs with an input or a pool that can be out of memory.

mod sides;

use std::fmt;
use std::sync::{Arc, OnceLock};

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{DataFusionError, Result, SharedResult};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::joins::NestedLoopJoinExec;
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, PhysicalExpr,
    PlanProperties, ReplaceChildrenOptions,
};
use expressions::walk::Walk;
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, TryFutureExt};

use self::sides::LoadedJoin;
use crate::plan_nodes::recomputed;

type Plan = Arc<dyn ExecutionPlan>;
type PendingJoin = Shared<BoxFuture<'static, SharedResult<Arc<LoadedJoin>>>>;

/// Replaces each join by nested loops.
pub fn bound_loop_joins(plan: Plan) -> Result<Plan> {
    let replace = |node: Plan| {
        Ok(match node.is::<NestedLoopJoinExec>() {
            true => Transformed::yes(LoopJoinExec::replacing(node)),
            false => Transformed::no(node),
        })
    };
    plan.transform_up(replace).data()
}

/// Returns the join by nested loops that a node is, or that it has replaced.
pub(crate) fn as_loop_join(node: &Plan) -> Option<&NestedLoopJoinExec> {
    node.downcast_ref::<LoopJoinExec>().map_or(node, |join| &join.planned).downcast_ref()
}

#[derive(Debug)]
pub(crate) struct LoopJoinExec {
    /// Holds the inputs and the properties. It never runs.
    planned: Plan,
    /// The join that all partitions run, once one of its sides is read.
    loaded: OnceLock<PendingJoin>,
}

impl LoopJoinExec {
    fn replacing(planned: Plan) -> Plan {
        Arc::new(Self { planned, loaded: OnceLock::new() })
    }
}

impl DisplayAs for LoopJoinExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.planned.fmt_as(format, f)
    }
}

impl ExecutionPlan for LoopJoinExec {
    /// EXPLAIN shows it as the operator whose place it takes.
    fn name(&self) -> &str {
        self.planned.name()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.planned.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.planned.children()
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        self.planned.input_distribution_requirements()
    }

    fn metrics(&self) -> Option<MetricsSet> {
        match self.loaded.get().and_then(Shared::peek) {
            Some(Ok(join)) => join.metrics(),
            _ => self.planned.metrics(),
        }
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.planned.apply_expressions(visit)
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Plan>,
        options: ReplaceChildrenOptions,
    ) -> Result<Plan> {
        Arc::clone(&self.planned).replace_children(children, options).map(Self::replacing)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        self.replace_children(children, recomputed())
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let load = || {
            let join = LoadedJoin::load(Arc::clone(&self.planned), context);
            join.map_ok(Arc::new).map_err(Arc::new).boxed().shared()
        };
        let join = self.loaded.get_or_init(load).clone().map_err(DataFusionError::Shared);
        let rows = async move { join.await?.execute(partition) };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten_stream())))
    }
}

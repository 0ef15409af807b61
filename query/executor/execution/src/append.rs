//! An operator that returns the rows of its inputs one input after another.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::async_func::AsyncFuncExec;
use datafusion::physical_plan::common::spawn_buffered;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, Distribution, ExecutionPlan, InputDistributionRequirements,
    Partitioning, PlanProperties, execute_stream,
};
use datafusion_distributed::NetworkBoundaryExt;
use expressions::walk::Walk;
use futures::{TryStreamExt, stream};

/// The most batches that an input computes before its turn.
const BATCHES_AHEAD_MAX: usize = 2;

type Plan = Arc<dyn ExecutionPlan>;

/// UNION ALL in the order of its branches. An error of a branch also waits for its turn.
#[derive(Debug)]
pub(crate) struct AppendExec {
    inputs: Vec<Plan>,
    properties: Arc<PlanProperties>,
}

impl AppendExec {
    pub(crate) fn new(schema: SchemaRef, inputs: Vec<Plan>) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Self { inputs, properties: Arc::new(properties) }
    }

    /// Returns how many inputs run at once.
    fn concurrency(&self, context: &TaskContext) -> Result<usize> {
        let mut count = context.session_config().target_partitions();
        for input in &self.inputs {
            // `nextval` and users' functions have their effects in the order of the branches.
            if input.exists(|node| Ok(node.is::<AsyncFuncExec>()))? {
                return Ok(1);
            }
            // Other nodes keep a stage that is not started only for a time.
            if input.exists(|node| Ok(node.is_network_boundary()))? {
                count = self.inputs.len();
            }
        }
        Ok(count)
    }
}

impl DisplayAs for AppendExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for AppendExec {
    fn name(&self) -> &'static str {
        "AppendExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        self.inputs.iter().collect()
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition; self.inputs.len()])
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false; self.inputs.len()]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self::new(self.schema(), children)))
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let concurrency = self.concurrency(&context)?;
        let (mut waiting, mut running) = (self.inputs.clone().into_iter(), VecDeque::new());
        let next_input = move || {
            for input in waiting.by_ref().take(concurrency - running.len()) {
                let rows = execute_stream(input, Arc::clone(&context));
                running.push_back(rows.map(|rows| spawn_buffered(rows, BATCHES_AHEAD_MAX)));
            }
            running.pop_front()
        };
        let batches = stream::iter(std::iter::from_fn(next_input)).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}

//! The operator in the place of DataFusion's `BoundedWindowAggExec` over sorted rows.
//!
//! It holds a batch until every kernel has the results of its rows, and then appends them.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::window::WindowExpr;
use datafusion::physical_expr::{OrderingRequirements, PhysicalExpr};
use datafusion::physical_plan::metrics::{
    BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput,
};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::BoundedWindowAggExec;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan,
    InputDistributionRequirements, InputOrderMode, PlanProperties, ReplaceChildrenOptions,
};
use futures::{TryStreamExt, stream};
use model::points::batch_bytes;
use values::error::Error;

use crate::Plan;
use crate::boundaries::{Boundary, KeyChanges};
use crate::kernel::{Kernel, kernel};

/// Computes the functions of one window over rows that come by partition and order.
#[derive(Debug)]
pub struct SortedWindowExec {
    window: Arc<BoundedWindowAggExec>,
    metrics: ExecutionPlanMetricsSet,
}

impl SortedWindowExec {
    /// Makes the operator that does the work of a node, if it can.
    pub(crate) fn of(node: &Plan) -> Option<Self> {
        let window = node.downcast_ref::<BoundedWindowAggExec>()?;
        let first = window.window_expr().first()?;
        let has_one_window = window.window_expr().iter().all(|call| {
            call.partition_by() == first.partition_by() && call.order_by() == first.order_by()
        });
        let fits = has_one_window && window.input_order_mode == InputOrderMode::Sorted;
        (fits && kernels(window).is_some()).then(|| Self {
            window: Arc::new(window.clone()),
            metrics: ExecutionPlanMetricsSet::new(),
        })
    }

    /// Returns its calls: at least one, and all with the same partitions and order.
    pub(crate) fn calls(&self) -> &[Arc<dyn WindowExpr>] {
        self.window.window_expr()
    }

    pub(crate) fn input(&self) -> &Plan {
        self.window.input()
    }
}

fn kernels(window: &BoundedWindowAggExec) -> Option<Vec<Box<dyn Kernel>>> {
    let input = window.input().schema();
    window.window_expr().iter().map(|call| kernel(call, &input)).collect()
}

impl DisplayAs for SortedWindowExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let calls: Vec<&str> = self.calls().iter().map(|call| call.name()).collect();
        write!(f, "{}: wdw=[{}]", self.name(), calls.join(", "))
    }
}

impl ExecutionPlan for SortedWindowExec {
    fn name(&self) -> &'static str {
        "SortedWindowExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.window.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![self.input()]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        self.window.input_distribution_requirements()
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        self.window.required_input_ordering()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.window.apply_expressions(visit)
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Plan>,
        options: ReplaceChildrenOptions,
    ) -> Result<Plan> {
        let window = Arc::clone(&self.window).replace_children(children, options)?;
        Ok(Self::of(&window).map_or(window, |own| Arc::new(own)))
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let options = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
        self.replace_children(children, options)
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let kernels = kernels(&self.window).ok_or_else(|| Error::internal("a kernel is gone"))?;
        let call = &self.calls()[0];
        let needs_peers = kernels.iter().any(|kernel| kernel.needs_peers());
        let order = call.order_by().iter().filter(|_| needs_peers).map(|key| Arc::clone(&key.expr));
        let state = WindowStream {
            peers: KeyChanges::new(order.collect(), Boundary::Peers),
            partitions: KeyChanges::new(call.partition_by().to_vec(), Boundary::Partition),
            kernels,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            schema: self.schema(),
            metrics: BaselineMetrics::new(&self.metrics, partition),
            memory: MemoryConsumer::new(self.name()).register(context.memory_pool()),
            input: Some(self.input().execute(partition, context)?),
        };
        let batches = stream::try_unfold(state, |mut state| async {
            Ok(state.next_batch().await?.map(|batch| (batch, state)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}

struct WindowStream {
    /// `None` once it has ended.
    input: Option<SendableRecordBatchStream>,
    peers: KeyChanges,
    partitions: KeyChanges,
    kernels: Vec<Box<dyn Kernel>>,
    /// The batches that the kernels have seen, and that lack results.
    waiting: VecDeque<RecordBatch>,
    waiting_bytes: usize,
    schema: SchemaRef,
    metrics: BaselineMetrics,
    memory: MemoryReservation,
}

impl WindowStream {
    async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            let ready = self.kernels.iter().map(|kernel| kernel.ready()).min().unwrap_or(0);
            if let Some(batch) = self.waiting.pop_front_if(|batch| batch.num_rows() <= ready) {
                return self.with_results(&batch).map(Some);
            }
            let Some(input) = &mut self.input else {
                assert!(self.waiting.is_empty(), "a finished kernel has all results");
                return Ok(None);
            };
            match input.try_next().await? {
                Some(batch) if batch.num_rows() == 0 => {}
                Some(batch) => self.push(batch)?,
                None => {
                    self.input = None;
                    self.kernels.iter_mut().try_for_each(|kernel| kernel.finish())?;
                }
            }
        }
    }

    fn push(&mut self, batch: RecordBatch) -> Result<()> {
        let _timer = self.metrics.elapsed_compute().timer();
        let mut marks = vec![Boundary::None; batch.num_rows()];
        self.peers.mark(&batch, &mut marks)?;
        self.partitions.mark(&batch, &mut marks)?;
        self.kernels.iter_mut().try_for_each(|kernel| kernel.push(&batch, &marks))?;
        self.waiting_bytes += batch_bytes(&batch);
        self.waiting.push_back(batch);
        let kernels: usize = self.kernels.iter().map(|kernel| kernel.size()).sum();
        // A frame cannot spill, so the operators that can must make room for it.
        self.memory.resize(kernels + self.waiting_bytes);
        Ok(())
    }

    fn with_results(&mut self, batch: &RecordBatch) -> Result<RecordBatch> {
        let _timer = self.metrics.elapsed_compute().timer();
        self.waiting_bytes -= batch_bytes(batch);
        let mut columns = batch.columns().to_vec();
        for kernel in &mut self.kernels {
            columns.push(kernel.take(batch.num_rows())?);
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?.record_output(&self.metrics))
    }
}

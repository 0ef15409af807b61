//! Reads the side of a join by nested loops that is held in memory.
//!
//! That is the left side, as planned. But the planner knows no size for a function such as `unnest`,
//! and so leaves a large table on the left. Once the left side proves to be large, both are read
//! in turns, and the one that ends first is held.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryLimit, MemoryReservation, UnboundedMemoryPool,
};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::AcrossPartitions;
use datafusion::physical_plan::joins::{NestedLoopJoinExec, NestedLoopJoinExecBuilder};
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::physical_plan::{ExecutionPlanProperties, Partitioning, execute_stream};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use values::error::Error;

use super::Plan;
use crate::cancellation::cancellable;

/// A side is large from the size of the pool divided by this.
const LARGE_DIVISOR: usize = 8;

type Rows = BoxStream<'static, Result<RecordBatch>>;

/// DataFusion's join of a side in memory with the stream of the other.
#[derive(Debug)]
pub(super) struct LoadedJoin {
    join: Plan,
    /// Has a pool without a limit, because the rows that the join holds are counted here.
    context: Arc<TaskContext>,
    _held: MemoryReservation,
}

/// An input, and the rows that were read of it.
struct Side {
    input: SendableRecordBatchStream,
    has_ended: bool,
    batches: Vec<RecordBatch>,
    buffers: RecordBatchMemoryCounter,
    size_bytes: usize,
    memory: MemoryReservation,
}

/// A partition that gives the rows of a stream, once.
struct OpenedRows(SchemaRef, Mutex<Option<Rows>>);

impl LoadedJoin {
    /// Reads one side of the planned join.
    ///
    /// # Errors
    /// 53200 if neither side fits.
    pub(super) async fn load(plan: Plan, context: Arc<TaskContext>) -> Result<Self> {
        let planned = plan.downcast_ref::<NestedLoopJoinExec>();
        let planned = planned.ok_or_else(|| Error::internal("a join by nested loops"))?;
        let large_bytes = match context.memory_pool().memory_limit() {
            MemoryLimit::Finite(size_bytes) => size_bytes / LARGE_DIVISOR,
            MemoryLimit::Infinite | MemoryLimit::Unknown => usize::MAX,
        };
        let mut left = Side::open(planned.left(), &context)?;
        while !left.has_ended {
            left.read_batch().await?;
            let reserved = left.reserve();
            if (reserved.is_err() || left.size_bytes > large_bytes) && may_move_rows(&plan) {
                return Self::load_smaller(planned, left, &context).await;
            }
            reserved?;
        }
        let right = pinned(planned.right(), &context)?;
        let (left, memory) = left.into_plan()?;
        Ok(Self::new(Arc::new(with_inputs(planned, left, right)?), memory, &context))
    }

    async fn load_smaller(
        planned: &NestedLoopJoinExec,
        mut left: Side,
        context: &Arc<TaskContext>,
    ) -> Result<Self> {
        let mut right = Side::open(planned.right(), context)?;
        while !left.has_ended && !right.has_ended {
            let smaller = if right.size_bytes < left.size_bytes { &mut right } else { &mut left };
            smaller.read_batch().await?;
            smaller.reserve()?;
        }
        let holds_left = left.has_ended;
        let (held, streamed) = if holds_left { (left, right) } else { (right, left) };
        let ((held, memory), (mut streamed, _)) = (held.into_plan()?, streamed.into_plan()?);
        let partition_count = planned.right().output_partitioning().partition_count();
        if partition_count > 1 {
            let partitioning = Partitioning::RoundRobinBatch(partition_count);
            streamed = Arc::new(RepartitionExec::try_new(streamed, partitioning)?);
        }
        let streamed = pinned(&streamed, context)?;
        let join = match holds_left {
            true => Arc::new(with_inputs(planned, held, streamed)?),
            false => with_inputs(planned, streamed, held)?.swap_inputs()?,
        };
        Ok(Self::new(join, memory, context))
    }

    fn new(join: Plan, held: MemoryReservation, context: &TaskContext) -> Self {
        let memory_pool = Arc::new(UnboundedMemoryPool::default());
        let context = TaskContext::new(
            None,
            context.session_id(),
            context.session_config().clone(),
            Default::default(),
            Default::default(),
            Default::default(),
            Default::default(),
            Arc::new(RuntimeEnv { memory_pool, ..context.runtime_env().as_ref().clone() }),
        );
        Self { join, context: Arc::new(context), _held: held }
    }

    /// Returns the rows of a partition. The held side stays counted while they are read.
    pub(super) fn execute(
        self: Arc<Self>,
        partition: usize,
    ) -> Result<impl Stream<Item = Result<RecordBatch>>> {
        let rows = self.join.execute(partition, Arc::clone(&self.context))?;
        Ok(rows.inspect(move |_| {
            let _until_dropped = &self;
        }))
    }

    pub(super) fn metrics(&self) -> Option<MetricsSet> {
        self.join.metrics()
    }
}

impl Side {
    fn open(input: &Plan, context: &Arc<TaskContext>) -> Result<Self> {
        Ok(Self {
            input: execute_stream(Arc::clone(input), Arc::clone(context))?,
            has_ended: false,
            batches: Vec::new(),
            buffers: RecordBatchMemoryCounter::new(),
            size_bytes: 0,
            memory: MemoryConsumer::new("NestedLoopJoin").register(context.memory_pool()),
        })
    }

    async fn read_batch(&mut self) -> Result<()> {
        match self.input.try_next().await? {
            Some(batch) => {
                self.size_bytes += self.buffers.count_batch(&batch);
                self.batches.push(batch);
            }
            None => self.has_ended = true,
        }
        Ok(())
    }

    fn reserve(&self) -> Result<()> {
        self.memory.try_resize(self.size_bytes)
    }

    /// Returns a plan of all its rows, read or not, and the reservation of those that are read.
    fn into_plan(self) -> Result<(Plan, MemoryReservation)> {
        let schema = self.input.schema();
        let read = stream::iter(self.batches).map(Ok);
        let rows = if self.has_ended { read.boxed() } else { read.chain(self.input).boxed() };
        Ok((leaf(&schema, vec![rows])?, self.memory))
    }
}

impl PartitionStream for OpenedRows {
    fn schema(&self) -> &SchemaRef {
        &self.0
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let rows = self.1.lock().take().unwrap_or_else(|| {
            stream::iter([Err(Error::internal("a side of a join is read twice").into())]).boxed()
        });
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.0), rows))
    }
}

impl fmt::Debug for OpenedRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OpenedRows").finish_non_exhaustive()
    }
}

/// Returns whether no operator above the join can rely on the partition in which a row comes.
fn may_move_rows(join: &Plan) -> bool {
    let partitioning = join.output_partitioning();
    let is_arbitrary = matches!(
        partitioning,
        Partitioning::RoundRobinBatch(_) | Partitioning::UnknownPartitioning(_)
    );
    let constants = join.equivalence_properties().constants();
    let is_uniform =
        constants.iter().all(|one| one.across_partitions != AcrossPartitions::Heterogeneous);
    partitioning.partition_count() == 1 || (is_arbitrary && is_uniform)
}

fn with_inputs(join: &NestedLoopJoinExec, left: Plan, right: Plan) -> Result<NestedLoopJoinExec> {
    NestedLoopJoinExecBuilder::new(left, right, *join.join_type())
        .with_filter(join.filter().map(cancellable))
        .with_projection_ref(join.projection().clone())
        .build()
}

/// Returns a plan that runs in this context, whichever it is given.
fn pinned(plan: &Plan, context: &Arc<TaskContext>) -> Result<Plan> {
    let partitions = 0..plan.output_partitioning().partition_count();
    let open = |partition| plan.execute(partition, Arc::clone(context)).map(StreamExt::boxed);
    leaf(&plan.schema(), partitions.map(open).collect::<Result<_>>()?)
}

fn leaf(schema: &SchemaRef, partitions: Vec<Rows>) -> Result<Plan> {
    let partition = |rows| -> Arc<dyn PartitionStream> {
        Arc::new(OpenedRows(Arc::clone(schema), Mutex::new(Some(rows))))
    };
    let partitions = partitions.into_iter().map(partition).collect();
    let plan = StreamingTableExec::try_new(Arc::clone(schema), partitions, None, [], false, None)?;
    Ok(Arc::new(plan))
}

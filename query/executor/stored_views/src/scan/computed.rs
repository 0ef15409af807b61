//! The plans by which a scan computes the changed windows.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::streaming::StreamingTableExec;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use execution::cancellation::interruptible;
use execution::plan_template::{filled, leaves, scans};
use execution::scan::TskvScanExec;
use execution::stages;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use model::points::batch_bytes;
use ordinary_tables::read::{join_keys, with_build_keys};
use tokio::sync::OnceCell;

use super::{Reading, reads_little};
use crate::rows::physical_plan;

type Batches = BoxStream<'static, Result<RecordBatch>>;

#[derive(Debug, Default)]
pub(super) struct Computed {
    ranges: Vec<Range>,
    has_run: AtomicBool,
    /// Their rows, from the second run on: a subquery may read the view for each outer row.
    kept: OnceCell<(Vec<RecordBatch>, MemoryReservation)>,
}

#[derive(Clone, Debug)]
struct Range {
    plan: Arc<dyn ExecutionPlan>,
    /// The same with stages, if many of its rows are on other nodes.
    staged: Option<(Arc<dyn ExecutionPlan>, Arc<TaskContext>)>,
}

impl Computed {
    pub(super) async fn add(&mut self, query: &LogicalPlan, reading: &Reading<'_>) -> Result<()> {
        let (plan, mut staged) = (physical_plan(reading.state()?, query).await?, None);
        let elsewhere = leaves(&plan).into_iter().map(TskvScanExec::rows_elsewhere).max();
        if elsewhere.is_some_and(|rows| rows >= reading.options.stage_rows_min.max(1)) {
            let mut state = Box::new(reading.state_with_stages()?);
            let cut = join_keys::physical_plan(&state, query).await?.plan;
            if stages::has_stages(&cut)? {
                let cut = Box::pin(stages::finished(cut, &mut state)).await?;
                staged = Some((interruptible(cut)?, state.task_ctx()));
            }
        }
        self.ranges.push(Range { plan, staged });
        Ok(())
    }

    pub(super) fn add_cached(&mut self, plan: Arc<dyn ExecutionPlan>) -> Result<()> {
        self.ranges.push(Range { plan: interruptible(with_build_keys(plan)?)?, staged: None });
        Ok(())
    }

    /// Returns whether it is soon done. Sealed states are no scan, and may be many.
    pub(super) fn reads_little(&self) -> bool {
        self.plans().all(|plan| reads_little(plan) && leaves::<StreamingTableExec>(plan).is_empty())
    }

    pub(super) fn plans(&self) -> impl ExactSizeIterator<Item = &Arc<dyn ExecutionPlan>> {
        self.ranges.iter().map(|range| &range.plan)
    }

    pub(super) fn rows(self: Arc<Self>, context: Arc<TaskContext>) -> Batches {
        if !self.has_run.swap(true, Ordering::Relaxed) {
            let run = move |range: Range| range.run(Arc::clone(&context));
            return stream::iter(self.ranges.clone()).then(run).try_flatten().boxed();
        }
        let kept = async move {
            let kept = self.kept.get_or_try_init(|| self.run_again(&context)).await;
            kept.map(|(rows, _)| stream::iter(rows.clone()).map(Ok))
        };
        stream::once(kept).try_flatten().boxed()
    }

    async fn run_again(
        &self,
        context: &Arc<TaskContext>,
    ) -> Result<(Vec<RecordBatch>, MemoryReservation)> {
        let memory = MemoryConsumer::new("changed windows").register(context.memory_pool());
        let mut all = Vec::new();
        for Range { plan, .. } in &self.ranges {
            let plan = filled(plan, &mut scans(plan).into_iter(), None)?;
            let mut batches = execute_stream(plan, Arc::clone(context))?;
            while let Some(rows) = batches.try_next().await? {
                memory.try_grow(batch_bytes(&rows))?;
                all.push(rows);
            }
        }
        Ok((all, memory))
    }
}

impl Range {
    /// As in any query, the rows travel instead if a stage fails before its first one.
    async fn run(self, context: Arc<TaskContext>) -> Result<Batches> {
        if let Some((plan, context)) = self.staged {
            let mut rows = execute_stream(plan, context)?;
            if let Ok(first) = rows.try_next().await {
                let rest = stream::iter(first.is_some().then_some(rows)).flatten();
                return Ok(stream::iter(first.map(Ok))
                    .chain(rest.map_err(stages::explain_lost_node))
                    .boxed());
            }
        }
        Ok(execute_stream(self.plan, context)?.boxed())
    }
}

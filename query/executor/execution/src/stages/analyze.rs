//! `EXPLAIN ANALYZE` of a plan with stages.
//!
//! A task reports its metrics only if it has run, and a limit or an empty join may end a query before
//! that. datafusion-distributed's own operator would wait for that report for ever.

use std::sync::Arc;
use std::time::Duration;

use datafusion::arrow::array::StringArray;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::analyze::AnalyzeExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion_distributed::DistributedMetricsFormat::{Aggregated, PerTask};
use datafusion_distributed::{display_plan_ascii, explain_analyze};
use futures::{TryStreamExt, stream};
use tokio::time::Instant;

use crate::cancellation::interruptible;

/// How long tasks may take to report after the query has ended.
const METRICS_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
struct Analysis {
    plan: Arc<dyn ExecutionPlan>,
    schema: SchemaRef,
    is_verbose: bool,
}

/// Returns what takes the place of `analyze`, whose input has become the distributed `plan`.
pub(super) fn analyzed(
    analyze: &AnalyzeExec,
    plan: Arc<dyn ExecutionPlan>,
) -> Result<Arc<dyn ExecutionPlan>> {
    let (plan, schema) = (interruptible(plan)?, analyze.schema());
    let rows = Arc::new(Analysis { plan, schema, is_verbose: analyze.verbose() });
    Ok(Arc::new(StreamingTableExec::try_new(analyze.schema(), vec![rows], None, [], false, None)?))
}

impl Analysis {
    async fn run(self, context: Arc<TaskContext>) -> Result<RecordBatch> {
        let (begun, mut rows, mut batches) = (Instant::now(), 0, self.plan.execute(0, context)?);
        while let Some(batch) = batches.try_next().await? {
            rows += batch.num_rows();
        }
        let (duration, mut lines) = (begun.elapsed(), Vec::new());
        let full = self.is_verbose.then_some(("Plan with Full Metrics", PerTask));
        for (name, format) in [("Plan with Metrics", Aggregated)].into_iter().chain(full) {
            let text = explain_analyze(Arc::clone(&self.plan), format);
            let text = tokio::time::timeout(METRICS_TIMEOUT, text).await;
            lines.push((name, text.unwrap_or_else(|_| Ok(self.without_metrics(duration)))?));
        }
        if self.is_verbose {
            lines
                .extend([("Output Rows", rows.to_string()), ("Duration", format!("{duration:?}"))]);
        }
        let (names, texts): (Vec<&str>, Vec<String>) = lines.into_iter().unzip();
        let columns = [StringArray::from(names), StringArray::from(texts)];
        Ok(RecordBatch::try_new(self.schema, columns.map(|one| Arc::new(one) as _).into())?)
    }

    fn without_metrics(&self, duration: Duration) -> String {
        let plan = display_plan_ascii(self.plan.as_ref(), false);
        format!(
            "{plan}No metrics: a stage was not needed, or did not report. The query took {duration:?}.\n"
        )
    }
}

impl PartitionStream for Analysis {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let rows = stream::once(self.clone().run(context));
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), rows))
    }
}

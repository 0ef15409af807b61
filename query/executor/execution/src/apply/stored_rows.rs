//! The rows of a query that several readers read: the first ones in memory, and the rest in a temporary file.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, SpillFile, TaskContext};
use datafusion::physical_plan::SpillManager;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use model::points::batch_bytes;

/// So much of one query's rows stays in memory. Its readers need the rest of the pool.
const MEMORY_BYTES_MAX: usize = 8 << 20;
/// The name that errors give the memory and the file.
const CONSUMER: &str = "the rows of a WITH query";

/// All rows of a stream, in its order.
pub(super) struct StoredRows {
    first: Vec<RecordBatch>,
    _memory: MemoryReservation,
    spills: SpillManager,
    rest: Option<Arc<dyn SpillFile>>,
}

impl StoredRows {
    /// Reads a stream to its end, and gives its columns the names of `schema`.
    pub(super) async fn collect(
        mut rows: SendableRecordBatchStream,
        schema: SchemaRef,
        context: &TaskContext,
    ) -> Result<Self> {
        let memory = MemoryConsumer::new(CONSUMER).register(context.memory_pool());
        let metrics = SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0);
        let spills = SpillManager::new(context.runtime_env(), metrics, Arc::clone(&schema));
        let (mut first, mut file) = (Vec::new(), None);
        while let Some(batch) = rows.try_next().await? {
            let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
            let columns = batch.columns().to_vec();
            let batch = RecordBatch::try_new_with_options(Arc::clone(&schema), columns, &options)?;
            let bytes = batch_bytes(&batch);
            if file.is_none()
                && (memory.size() + bytes > MEMORY_BYTES_MAX || memory.try_grow(bytes).is_err())
            {
                file = Some(spills.create_in_progress_file(CONSUMER)?);
            }
            match &mut file {
                Some(file) => drop(file.append_batch(&batch)?),
                None => first.push(batch),
            }
        }
        let rest = file.map(|mut file| file.finish()).transpose()?.flatten();
        Ok(Self { first, _memory: memory, spills, rest })
    }

    /// Reads the rows from their start.
    pub(super) fn read(&self) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let rest = self.rest.clone();
        let rest = rest.map(|file| self.spills.read_spill_as_stream_unbuffered(file, None));
        let rest = stream::iter(rest.transpose()?).flatten();
        Ok(stream::iter(self.first.clone()).map(Ok).chain(rest).boxed())
    }
}

impl fmt::Debug for StoredRows {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("StoredRows").finish_non_exhaustive()
    }
}

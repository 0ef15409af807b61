//! Reads the left side of a range join, and chooses by its keys how it is joined.
//!
//! An index pays where a key has many rows. With few, a hash join tests hardly more pairs, and is
//! built and searched several times as fast.

use std::sync::Arc;

use datafusion::arrow::array::Array;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::common::hash_utils::{QualityRandomState, create_hashes};
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use futures::{TryStreamExt, stream};
use parking_lot::Mutex;
use values::token;

use super::condition::RangeJoin;
use super::index::RangeIndex;
use super::{Plan, SMALL_ROWS_MAX};

/// Keys are counted by their hashes, and unique ones leave no counter above this.
const COUNT_MAX: u8 = 16;

#[derive(Clone, Debug)]
pub(super) enum LeftSide {
    Indexed(Arc<RangeIndex>),
    /// A hash join of the rows that were read with the right side.
    Hashed(Plan),
}

/// Gives its rows once, so that the hash join can free them.
#[derive(Debug)]
struct ReadRows(SchemaRef, Mutex<Vec<RecordBatch>>);

impl LeftSide {
    pub(super) async fn read(
        mut input: SendableRecordBatchStream,
        replaced: &Plan,
        join: &RangeJoin,
        memory: MemoryReservation,
        probe_count: usize,
    ) -> Result<Self> {
        let (mut batches, mut buffers) = (Vec::new(), RecordBatchMemoryCounter::new());
        while let Some(batch) = input.try_next().await? {
            memory.try_grow(buffers.count_batch(&batch))?;
            batches.push(batch);
        }
        match replaced.downcast_ref::<HashJoinExec>() {
            Some(by_hash) if has_many_rare_keys(&batches, join)? => hashed(by_hash, batches),
            _ => RangeIndex::new(&input.schema(), &batches, join, memory, probe_count)
                .map(|index| Self::Indexed(Arc::new(index))),
        }
    }
}

impl PartitionStream for ReadRows {
    fn schema(&self) -> &SchemaRef {
        &self.0
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let batches = std::mem::take(&mut *self.1.lock()).into_iter().map(Ok);
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.0), stream::iter(batches)))
    }
}

fn has_many_rare_keys(batches: &[RecordBatch], join: &RangeJoin) -> Result<bool> {
    let row_count: usize = batches.iter().map(RecordBatch::num_rows).sum();
    if row_count <= SMALL_ROWS_MAX {
        return Ok(false);
    }
    let mask = row_count.next_power_of_two() - 1;
    let mut counts = vec![0_u8; mask + 1];
    for batch in batches {
        token::check()?;
        let (keys, mut hashes) = (join.left.key_columns(batch)?, vec![0; batch.num_rows()]);
        create_hashes(&keys, &QualityRandomState::default(), &mut hashes)?;
        let nulls: Vec<_> = keys.iter().filter_map(|key| key.nulls()).collect();
        for (row, hash) in hashes.into_iter().enumerate() {
            let count = &mut counts[hash as usize & mask];
            *count += u8::from(nulls.iter().all(|nulls| nulls.is_valid(row)));
            if *count > COUNT_MAX {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

fn hashed(join: &HashJoinExec, batches: Vec<RecordBatch>) -> Result<LeftSide> {
    let schema = join.left.schema();
    let rows: Arc<dyn PartitionStream> = Arc::new(ReadRows(Arc::clone(&schema), batches.into()));
    // Of a partitioned join, only the partition of these rows runs.
    let count = match join.mode {
        PartitionMode::Partitioned => join.right.output_partitioning().partition_count(),
        _ => 1,
    };
    let left = StreamingTableExec::try_new(schema, vec![rows; count], None, [], false, None)?;
    let inputs = vec![Arc::new(left) as Plan, Arc::clone(&join.right)];
    join.builder().reset_state().with_new_children(inputs)?.build_exec().map(LeftSide::Hashed)
}

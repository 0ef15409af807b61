//! Gives the table of a snapshot the rows of its query: in new spaces, or as the difference.
//!
//! Invariant: no query sees a new row before the transaction commits, whatever was committed ahead.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use cluster::{RunningJob, fence_key};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::SendableRecordBatchStream;
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use meta::{AlterTable, Command};
use model::TableSchema;
use model::ordinary::Relation;
use model::points::batch_bytes;
use ordinary_tables::access::Access;
use ordinary_tables::row::{RowId, StoredRow, encode_rows};
use table_definitions::define::follow_reservation;
use values::error::Result;

use super::pause::{LARGE_ROWS, Pause, remove_abandoned};
use super::{PART_BYTES, Work, all_rows};
use crate::assign::assign;
use crate::rows::{Found, Writer};
use crate::{Context, PART_ROWS, Table, take_rows};

/// About the memory that the comparison takes for each old row.
const COMPARED_ROW_BYTES: usize = 64;

/// How the rows of a table are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refill {
    /// The running statement has created the table.
    First,
    /// All rows are written again.
    Whole,
    /// Equal rows stay, unless the difference is large.
    Difference,
}

/// Runs a query, again at each call.
pub type RowSource<'a> =
    dyn Fn() -> BoxFuture<'a, Result<SendableRecordBatchStream>> + Send + Sync + 'a;

/// What the refill of a table leaves to its caller.
pub struct RefillOutcome {
    /// The rows that the table has now.
    pub count: u64,
    /// These must be submitted in the same transaction.
    pub commands: Vec<Command>,
}

type Batches<'a> = BoxStream<'a, Result<RecordBatch>>;

/// The rows and bytes of what a transaction is going to hold.
#[derive(Default)]
struct Volume {
    rows: usize,
    bytes: usize,
}

/// A multiset of encoded rows, each known by a keyed hash of 128 bits.
#[derive(Default)]
struct RowCounts {
    keys: [RandomState; 2],
    counts: HashMap<[u64; 2], u64>,
}

/// Replaces the rows of a table; without a source by none. The query begins after earlier refills have ended.
///
/// # Errors
/// Those of the query, and rows that an index refuses.
pub fn refill<'a>(
    ctx: &'a Context<'a>,
    table: &'a TableSchema,
    how: Refill,
    source: Option<&'a RowSource<'_>>,
) -> BoxFuture<'a, Result<RefillOutcome>> {
    Box::pin(async move {
        ctx.host.lock_fence(&fence_key(table.id)).await?;
        remove_abandoned(ctx, table.database).await?;
        let (table, mut writer) = (Table::of(table)?, Writer::open(ctx, table.database).await?);
        writer.enter(&table).await?;
        let Some(source) = source else {
            return Box::pin(write_all(&writer, &table, how, stream::empty().boxed())).await;
        };
        if how == Refill::Difference {
            let rows = as_stored(ctx, &table, source().await?);
            if let Some(count) = Box::pin(write_difference(&mut writer, &table, rows)).await? {
                return Ok(RefillOutcome { count, commands: Vec::new() });
            }
        }
        let rows = as_stored(ctx, &table, source().await?);
        Box::pin(write_all(&writer, &table, how, rows)).await
    })
}

/// Returns the rows of a query in the types of a table's columns, in batches of a bounded length.
fn as_stored<'a>(
    ctx: &'a Context<'_>,
    table: &'a Table<'_>,
    rows: SendableRecordBatchStream,
) -> Batches<'a> {
    let convert = move |batch: datafusion::error::Result<RecordBatch>| -> Result<_> {
        let batch = batch?;
        let (count, pairs) =
            (batch.num_rows(), batch.columns().iter().zip(&table.definition.columns));
        let columns = pairs.map(|(values, column)| assign(values, column, &ctx.clock.zone));
        let whole = table.batch(columns.collect::<Result<_>>()?, count)?;
        let part = move |at| Ok(whole.slice(at, PART_ROWS.min(count - at)));
        Ok(stream::iter((0..count).step_by(PART_ROWS).map(part)))
    };
    rows.map(convert).try_flatten().fuse().boxed()
}

async fn write_all(
    writer: &Writer<'_>,
    old: &Table<'_>,
    how: Refill,
    mut rows: Batches<'_>,
) -> Result<RefillOutcome> {
    let (ctx, id, mut definition) = (writer.ctx, old.schema.id, old.definition.clone());
    definition.leave_spaces();
    definition.epoch += 1;
    writer.access.set_fence(id, Some(definition.epoch))?;
    let change = AlterTable::Define(Box::new(Relation::Table(definition.clone())));
    let mut commands = vec![
        Command::ExpectTable { table: id, version: old.schema.version },
        Command::AlterTable { table: id, change },
    ];
    let mut work = Work::between(old.clone(), Table::new(old.schema, &definition), false);
    let (mut first, mut volume) = (Vec::new(), Volume::default());
    while !volume.is_large()
        && let Some(batch) = rows.try_next().await?
    {
        volume.add(&batch);
        first.push(Ok(batch));
    }
    let mut rows = stream::iter(first).chain(rows).boxed();
    if volume.is_large() && how == Refill::First {
        // The job keeps the fence from looking abandoned.
        let job = ctx.host.begin_job(old.schema).await?;
        let pause = Pause::of_new_table(ctx, old).await?;
        let count = work.stage(ctx, &pause, &job, rows).await?;
        commands.push(job.finish());
        return Ok(RefillOutcome { count, commands });
    }
    if volume.is_large()
        && let Some(pause) = Pause::begin(ctx, old).await?
    {
        let job = ctx.host.begin_job(old.schema).await?;
        ctx.host.reserve_spaces(old.schema, definition.next_space).await?;
        follow_reservation(&mut commands, id, definition.next_space);
        let count = work.stage(ctx, &pause, &job, rows).await?;
        commands.push(job.finish());
        return Ok(RefillOutcome { count, commands });
    }
    let mut count = 0;
    while let Some(batch) = rows.try_next().await? {
        count += batch.num_rows() as u64;
        work.add(writer, with_new_ids(ctx, batch)).await?;
    }
    Ok(RefillOutcome { count, commands })
}

impl Work<'_> {
    /// Commits rows ahead of the transaction, in parts. Returns their number.
    async fn stage(
        &mut self,
        ctx: &Context<'_>,
        pause: &Pause,
        job: &RunningJob,
        mut rows: Batches<'_>,
    ) -> Result<u64> {
        let database = self.old.schema.database;
        let parts: BoxFuture<'_, Result<u64>> = Box::pin(async {
            let mut count = 0;
            loop {
                let (mut writer, part) = (Writer::open(ctx, database).await?, pause.part(ctx)?);
                writer.access = Access::open(ctx.cluster, database, Arc::clone(&part)).await?;
                while part.bytes() < PART_BYTES
                    && let Some(batch) = rows.try_next().await?
                {
                    job.add_rows(batch.num_rows());
                    count += batch.num_rows() as u64;
                    self.add(&writer, with_new_ids(ctx, batch)).await?;
                }
                if !part.has_writes() {
                    return Ok(count);
                }
                ctx.host.commit_ahead(part.to_commit()).await?;
                (self.taken, self.follows_parts) = (HashSet::new(), true);
            }
        });
        let staged = job.stage(parts).await.unwrap_or_else(|error| Err(storage_error(error)));
        if staged.is_err() {
            // If this fails too, the next refill does it.
            pause.give_up(ctx).await.ok();
        }
        staged
    }
}

fn with_new_ids(ctx: &Context<'_>, rows: RecordBatch) -> Found {
    let session = ctx.cluster.row_session();
    Found { ids: (0..rows.num_rows()).map(|_| RowId::fresh(session)).collect(), rows }
}

/// Returns the number of all rows. `None` if the difference is large or finds no memory: then nothing is written.
async fn write_difference<'a>(
    writer: &mut Writer<'a>,
    table: &Table<'a>,
    mut rows: Batches<'_>,
) -> Result<Option<u64>> {
    let (memory, mut unmatched) = (writer.ctx.memory.new_empty(), RowCounts::default());
    let mut pages = all_rows(writer, table);
    while let Some(page) = pages.next_page().await? {
        if memory.try_grow(page.len() * COMPARED_ROW_BYTES).is_err() {
            return Ok(None);
        }
        page.iter()
            .for_each(|(_, row)| *unmatched.counts.entry(unmatched.hash(row)).or_default() += 1);
        writer.ctx.host.pause().await?;
    }
    let held_bytes = writer.ctx.changes.bytes();
    let (mut added, mut removed, mut volume, mut count) =
        (Vec::new(), Vec::new(), Volume::default(), 0);
    while !volume.is_large()
        && let Some(batch) = rows.try_next().await?
    {
        let encoded = encode_rows(table.definition, &batch)?;
        let new =
            take_rows(&batch, (0..encoded.len()).filter(|at| !unmatched.take(&encoded[*at])))?;
        count += encoded.len() as u64;
        volume.add(&new);
        added.push(new);
    }
    // A function of the query may have refreshed this very table.
    if writer.ctx.changes.bytes() != held_bytes {
        return Ok(None);
    }
    let mut pages = all_rows(writer, table);
    while !volume.is_large()
        && let Some(mut page) = pages.next_page().await?
    {
        page.retain(|(_, row)| unmatched.take(row));
        let old = table
            .decode(&page.into_iter().map(StoredRow::of_entry).collect::<Result<Vec<_>>>()?)?;
        volume.add(&old.rows);
        removed.push(old);
        writer.ctx.host.pause().await?;
    }
    if volume.is_large() {
        return Ok(None);
    }
    for old in &removed {
        writer.replace(table, old, None).await?;
    }
    for new in &added {
        writer.insert(table, new).await?;
    }
    Ok(Some(count))
}

impl Volume {
    fn add(&mut self, batch: &RecordBatch) {
        self.rows += batch.num_rows();
        self.bytes += batch_bytes(batch);
    }

    fn is_large(&self) -> bool {
        self.rows >= LARGE_ROWS || self.bytes >= PART_BYTES
    }
}

impl RowCounts {
    fn hash(&self, row: &[u8]) -> [u64; 2] {
        self.keys.each_ref().map(|key| key.hash_one(row))
    }

    /// Removes a row once. Returns whether it was there.
    fn take(&mut self, row: &[u8]) -> bool {
        let count = self.counts.get_mut(&self.hash(row)).filter(|count| **count > 0);
        count.map(|count| *count -= 1).is_some()
    }
}

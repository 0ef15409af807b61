//! Writes a store. Each commit expects the head that was read, so of two writers one fails.
//!
//! Readers ignore the rows of pending windows. So these may be replaced by any number of commits.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use cluster::Cluster;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::execution::SendableRecordBatchStream;
use execution::storage_error::storage_error;
use futures::TryStreamExt;
use model::points::batch_bytes;
use model::{TimeRange, sqlstate};
use ordinary_tables::read::in_schema;
use values::error::Error;

use super::{BLOCK, ENTRY, Entry, HEAD, Head, Store};
use crate::block::{self, ROWS_MAX};
use crate::ranges::around;
use crate::sides::Content;
use crate::window::{numbers, slice};

/// A block ends at about this size before compression.
const BLOCK_BYTES: usize = 1 << 20;
/// A commit ends at about this size.
const COMMIT_BYTES: usize = 4 << 20;

/// A store, and the changes that are not committed yet.
pub(crate) struct Writer {
    pub(crate) store: Store,
    cluster: Arc<Cluster>,
    writes: BTreeMap<Bytes, Option<Bytes>>,
}

/// The columns of a view's results, and which of them is the window.
pub(crate) type Layout<'a> = (&'a SchemaRef, usize);

impl Store {
    /// Records why a run has failed.
    ///
    /// # Errors
    /// What the cluster says.
    pub async fn note_error(mut self, cluster: &Arc<Cluster>, error: String) -> Result<()> {
        if self.head.status.last_error.replace(error.clone()) == Some(error) {
            return Ok(());
        }
        Writer::new(self, cluster).commit().await
    }

    /// Removes the results of a view that can have none any more.
    ///
    /// # Errors
    /// What the cluster says.
    pub async fn discard(self, cluster: &Arc<Cluster>) -> Result<()> {
        if self.head.table.is_none() && self.head.status.last_error.is_none() {
            return Ok(());
        }
        let mut writer = Writer::new(self, cluster);
        writer.clear().await?;
        writer.commit().await
    }
}

impl Writer {
    pub(crate) fn new(store: Store, cluster: &Arc<Cluster>) -> Self {
        Self { store, cluster: Arc::clone(cluster), writes: BTreeMap::new() }
    }

    /// Removes all blocks and copies.
    pub(crate) async fn clear(&mut self) -> Result<()> {
        for entry in self.store.entries(TimeRange::ALL).await? {
            self.remove(&entry);
        }
        for side in 0..self.store.head.sides.len() {
            self.put_side(side, &Content { digest: 0, copy: None })?;
        }
        self.store.head = Head { writes: self.store.head.writes, ..Head::default() };
        Ok(())
    }

    pub(crate) fn put_side(&mut self, side: usize, content: &Content) -> Result<()> {
        let sides = &mut self.store.head.sides;
        sides.resize(sides.len().max(side + 1), (0, None));
        let parts = content.copy.as_ref().map(|copy| copy.len() as u32);
        let (_, old_parts) = std::mem::replace(&mut sides[side], (content.digest, parts));
        let mut copy = content.copy.iter().flatten();
        for part in 0..old_parts.max(parts).unwrap_or(0) {
            self.writes.insert(
                self.store.side_key(side, part),
                copy.next().map(block::encode).transpose()?,
            );
        }
        Ok(())
    }

    /// Replaces pending windows by rows that are sorted by window, and commits.
    pub(crate) async fn replace(
        &mut self,
        windows: TimeRange,
        mut rows: SendableRecordBatchStream,
        layout: Layout<'_>,
    ) -> Result<()> {
        let mut next = rows.try_next().await?;
        let [mut held, mut later] = self.cut_out(windows, layout).await?;
        if later.is_empty() {
            // The last window changes most often, so it shares no block.
            self.put(&mut held, layout)?;
        }
        let mut last_window = None;
        while let Some(batch) = next {
            let found = numbers(batch.column(layout.1))?;
            let new = found
                .iter()
                .filter(|window| std::mem::replace(&mut last_window, *window) != *window);
            self.store.head.status.computed_windows += new.count() as u64;
            held.push(batch);
            if held.iter().map(RecordBatch::num_rows).sum::<usize>() >= ROWS_MAX
                || held.iter().map(batch_bytes).sum::<usize>() >= BLOCK_BYTES
            {
                self.put(&mut held, layout)?;
                if self.writes.values().flatten().map(Bytes::len).sum::<usize>() >= COMMIT_BYTES {
                    self.put(&mut later, layout)?;
                    self.commit().await?;
                }
            }
            next = rows.try_next().await?;
        }
        held.append(&mut later);
        self.put(&mut held, layout)?;
        self.store.head.pending = self.store.head.pending.without(windows);
        self.commit().await
    }

    /// Removes the blocks of some windows, and two small ones before them, which become one. Returns their rows
    /// before those windows, and after them.
    async fn cut_out(
        &mut self,
        windows: TimeRange,
        (_, key): Layout<'_>,
    ) -> Result<[Vec<RecordBatch>; 2]> {
        let mut entries = self.store.entries_before(windows.min).await?;
        let are_small = matches!(entries[..], [one, other]
            if (one.rows + other.rows) as usize <= ROWS_MAX && (one.bytes + other.bytes) as usize <= BLOCK_BYTES / 4);
        entries.retain(|_| are_small);
        entries.extend(self.store.entries(windows).await?);
        let mut rest = [Vec::new(), Vec::new()];
        for entry in &entries {
            self.remove(entry);
            if windows.covers(&entry.windows) {
                continue;
            }
            let rows = self.store.block(entry).await?;
            let found = numbers(rows.column(key))?;
            for (rest, range) in rest.iter_mut().zip(around(windows)) {
                rest.extend(Some(slice(&rows, &found, range)).filter(|rows| rows.num_rows() > 0));
            }
        }
        Ok(rest)
    }

    /// Makes blocks of equal size of sorted rows.
    fn put(&mut self, held: &mut Vec<RecordBatch>, (schema, key): Layout<'_>) -> Result<()> {
        let typed =
            held.drain(..).map(|rows| Ok(in_schema(schema, rows.columns(), rows.num_rows())?));
        let all = concat_batches(schema, &typed.collect::<Result<Vec<_>>>()?)?;
        let (windows, count) = (numbers(all.column(key))?, all.num_rows());
        let blocks =
            count.div_ceil(ROWS_MAX).max(batch_bytes(&all).div_ceil(BLOCK_BYTES)).min(count);
        for at in 0..blocks {
            let (start, end) = (count * at / blocks, count * (at + 1) / blocks);
            let bytes = block::encode(&all.slice(start, end - start))?;
            let entry = Entry {
                windows: TimeRange { min: windows.value(start), max: windows.value(end - 1) },
                id: rand::random(),
                rows: (end - start) as u32,
                bytes: bytes.len() as u32,
            };
            let status = &mut self.store.head.status;
            status.rows += u64::from(entry.rows);
            status.bytes += u64::from(entry.bytes);
            self.write(&entry, Some(bytes));
        }
        Ok(())
    }

    fn remove(&mut self, entry: &Entry) {
        let status = &mut self.store.head.status;
        status.rows = status.rows.saturating_sub(entry.rows.into());
        status.bytes = status.bytes.saturating_sub(entry.bytes.into());
        self.write(entry, None);
    }

    fn write(&mut self, entry: &Entry, block: Option<Bytes>) {
        self.writes
            .insert(self.store.key(ENTRY, &entry.encode()), block.as_ref().map(|_| Bytes::new()));
        self.writes.insert(self.store.key(BLOCK, &entry.id.to_be_bytes()), block);
    }

    /// Reads the store as the last commit has left it, and drops later changes.
    pub(crate) async fn reopen(&mut self) -> Result<()> {
        self.writes.clear();
        let store = Store::open(&self.cluster, &self.store.view).await?;
        if store.stored_head != self.store.stored_head {
            return Err(self.conflict().into());
        }
        self.store = store;
        Ok(())
    }

    pub(crate) async fn commit(&mut self) -> Result<()> {
        let store = &mut self.store;
        store.head.writes += 1;
        store.head.status.last_run_ns = Some(self.cluster.old_by_ns());
        let head = Bytes::from(serde_json::to_vec(&store.head).map_err(Error::internal)?);
        let expected = (store.key(HEAD, &[]), store.stored_head.clone());
        self.writes.insert(expected.0.clone(), Some(head.clone()));
        let writes = std::mem::take(&mut self.writes).into_iter().collect();
        if !self
            .cluster
            .write_view_store(store.owner(), expected, writes)
            .await
            .map_err(storage_error)?
        {
            return Err(self.conflict().into());
        }
        self.store.stored_head = Some(head);
        self.reopen().await
    }

    fn conflict(&self) -> Error {
        let message =
            format!("materialized view \"{}\" is refreshed by another node", self.store.view.name);
        Error::new(sqlstate::SERIALIZATION_FAILURE, message)
    }
}

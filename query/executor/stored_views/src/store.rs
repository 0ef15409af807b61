//! The *store* of a view: its results in blocks, a directory of those, and a head that says what they reflect.
//!
//! Invariant: outside the head's pending windows, the blocks have the results at the head's positions and sides.
//! Nothing is lost with a store, because all of it can be computed again.
// FORMAT: docs/formats/views.md, v1

pub(crate) mod write;

use std::sync::Arc;

use bytes::{Buf, Bytes};
use cluster::{
    Cluster, Direction, KeyRange, Positions, ReadOptions, TableSnapshot, view_store_prefix,
};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use execution::storage_error::storage_error;
use meta::View;
use model::{DatabaseId, TableId, TimeRange};
use serde::{Deserialize, Serialize};
use values::error::Error;

use crate::block;
use crate::ranges::Ranges;

/// What a key holds: its byte after the prefix.
const BLOCK: u8 = 0;
const SIDE: u8 = 1;
const ENTRY: u8 = 2;
const HEAD: u8 = 3;
/// So many entries of the directory are read at a time.
const PAGE_ENTRIES: usize = 256;

/// The store of a view at one moment.
#[derive(Clone, Debug)]
pub struct Store {
    view: Arc<View>,
    snapshot: TableSnapshot,
    pub(crate) head: Head,
    /// The head as it is stored. Each write expects it.
    stored_head: Option<Bytes>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) fingerprint: u128,
    pub(crate) table: Option<TableId>,
    pub(crate) positions: Positions,
    /// The digest of each side, and the number of blocks in its copy.
    pub(crate) sides: Vec<(u128, Option<u32>)>,
    pub(crate) pending: Ranges,
    pub(crate) width: u64,
    pub(crate) status: Status,
    /// Makes each head differ from those before it.
    writes: u64,
}

/// What users see of a store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The bytes of its blocks.
    pub bytes: u64,
    /// Their rows.
    pub rows: u64,
    /// How many windows with rows it has computed, counting each time.
    pub computed_windows: u64,
    /// When it was last written.
    pub last_run_ns: Option<i64>,
    /// Why the last run has failed.
    pub last_error: Option<String>,
}

/// What the directory says of a block. Its rows are sorted by window, and neighbours share at most one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) windows: TimeRange,
    /// Random, so that caches can know a block by it alone.
    pub(crate) id: u128,
    pub(crate) rows: u32,
    bytes: u32,
}

fn ordered(window: i64) -> [u8; 8] {
    (window ^ i64::MIN).to_be_bytes()
}

fn damaged() -> Error {
    Error::new("XX001", "the stored results of a materialized view are damaged")
        .hint("SET cnosdb.optimizer = off reads the view without them")
}

impl Entry {
    fn encode(&self) -> Vec<u8> {
        let (last, first) = (ordered(self.windows.max), ordered(self.windows.min));
        let sizes = [self.rows, self.bytes].map(u32::to_be_bytes).concat();
        [&last[..], &first, &self.id.to_be_bytes(), &sizes].concat()
    }

    fn of_key(key: &[u8]) -> Result<Self> {
        let mut rest = key.last_chunk::<40>().ok_or_else(damaged)?.as_slice();
        let windows = TimeRange { max: rest.get_i64() ^ i64::MIN, min: rest.get_i64() ^ i64::MIN };
        Ok(Self { windows, id: rest.get_u128(), rows: rest.get_u32(), bytes: rest.get_u32() })
    }
}

impl Store {
    /// Opens the store of a view as it is now.
    ///
    /// # Errors
    /// What the cluster says.
    pub async fn open(cluster: &Cluster, view: &Arc<View>) -> Result<Self> {
        Self::at(cluster.table_snapshot(view.database, None).await.map_err(storage_error)?, view)
            .await
    }

    /// A head that another version has written in another form counts as empty.
    pub(crate) async fn at(snapshot: TableSnapshot, view: &Arc<View>) -> Result<Self> {
        let empty =
            Self { view: Arc::clone(view), snapshot, head: Head::default(), stored_head: None };
        let stored_head = empty.get(empty.key(HEAD, &[])).await?;
        let head = stored_head.as_ref().and_then(|bytes| serde_json::from_slice(bytes).ok());
        Ok(Self { head: head.unwrap_or_default(), stored_head, ..empty })
    }

    fn owner(&self) -> (DatabaseId, TableId) {
        (self.view.database, self.view.id)
    }

    fn key(&self, kind: u8, rest: &[u8]) -> Bytes {
        [&view_store_prefix(self.view.id)[..], &[kind], rest].concat().into()
    }

    fn side_key(&self, side: usize, part: u32) -> Bytes {
        self.key(SIDE, &[side as u32, part].map(u32::to_be_bytes).concat())
    }

    async fn get(&self, key: Bytes) -> Result<Option<Bytes>> {
        Ok(self.snapshot.get(&[key]).await.map_err(storage_error)?.pop().flatten())
    }

    pub(crate) async fn block(&self, entry: &Entry) -> Result<RecordBatch> {
        block::decode(
            &self.get(self.key(BLOCK, &entry.id.to_be_bytes())).await?.ok_or_else(damaged)?,
        )
    }

    /// Returns the copy of a side, if there is one.
    pub(crate) async fn side(&self, side: usize) -> Result<Option<Vec<RecordBatch>>> {
        let Some((_, Some(parts))) = self.head.sides.get(side) else { return Ok(None) };
        let mut copy = Vec::new();
        for part in 0..*parts {
            copy.push(block::decode(
                &self.get(self.side_key(side, part)).await?.ok_or_else(damaged)?,
            )?);
        }
        Ok(Some(copy))
    }

    /// Returns the blocks that may have rows of some windows, in order.
    pub(crate) async fn entries(&self, windows: TimeRange) -> Result<Vec<Entry>> {
        let (start, end) = (self.key(ENTRY, &ordered(windows.min)), self.key(HEAD, &[]));
        let (mut range, mut all) = (KeyRange { start, end }, Vec::new());
        loop {
            let page = self.snapshot.scan(&range, PAGE_ENTRIES).await.map_err(storage_error)?;
            for (key, _) in &page.entries {
                match Entry::of_key(key)? {
                    entry if entry.windows.min <= windows.max => all.push(entry),
                    _ => return Ok(all),
                }
            }
            match page.entries.last() {
                Some((key, _)) if !page.is_last => range = range.after(key),
                _ => return Ok(all),
            }
        }
    }

    /// Returns the last two blocks that end before a window, in order.
    async fn entries_before(&self, window: i64) -> Result<Vec<Entry>> {
        let range =
            KeyRange { start: self.key(ENTRY, &[]), end: self.key(ENTRY, &ordered(window)) };
        let page = self.snapshot.scan_in((&range, Direction::Backward), 2).await;
        page.map_err(storage_error)?
            .entries
            .iter()
            .rev()
            .map(|(key, _)| Entry::of_key(key))
            .collect()
    }

    /// Returns its status.
    pub fn status(&self) -> &Status {
        &self.head.status
    }

    /// Returns about how many windows are pending, or have had writes since they were stored. `None` if it has
    /// no results.
    ///
    /// # Errors
    /// What the cluster says.
    pub async fn changed_windows(&self, cluster: &Cluster) -> Result<Option<u64>> {
        let (Head { table, positions, pending, width, .. }, catalog) =
            (&self.head, cluster.catalog());
        let Some(table) = table.and_then(|id| catalog.table_by_id(id)) else { return Ok(None) };
        let (table, options) = ((table.database, table.id), ReadOptions::default());
        let changes = cluster.changes_since(table, TimeRange::ALL, positions, options).await;
        let number = |time: i64| time.div_euclid(width.cast_signed().max(1));
        let changed = pending.iter().chain(changes.map_err(storage_error)?.times);
        let changed: Ranges = changed
            .map(|range| TimeRange { min: number(range.min), max: number(range.max) })
            .collect();
        let counts = changed.iter().map(|range| range.max.abs_diff(range.min).saturating_add(1));
        Ok(Some(counts.fold(0, u64::saturating_add)))
    }
}

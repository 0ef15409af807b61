//! Rows not yet in a file, and the deletes that came with them: per table a list of sorted runs,
//! oldest first. Runs never change, so a reader pins them by sharing the lists.
//!
//! Invariant: runs are merged only with neighbours, and only once the deletes between them are applied.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{TableId, TimeRange};
use rowstore::Memtable;
use runs::{Columns, Place, Run, merge};

use crate::decoded::FileMark;
use crate::reader::survivors;
use crate::tombstone::{Masks, Tombstone, unite};

/// Runs below this many rows are merged with their neighbours.
pub(crate) const SMALL_RUN_ROWS: usize = 4_096;
/// As many small runs of one size are merged at once: each row is copied once per power of it.
const MERGE_FACTOR: usize = 8;
/// After so many deletes of a table, its newest runs and tombstones are consolidated.
const LOOSE_DELETES_MAX: usize = 8;
/// A consolidation copies no larger run or tombstone.
const CONSOLIDATED_RUN_BYTES_MAX: usize = 512 << 10;
const CONSOLIDATED_TOMBSTONE_BYTES_MAX: usize = 256 << 10;
/// A flush is due after so many deletes of a table, unless it has this many rows in memory for each.
const DELETES_MAX: usize = 1_024;
const ROWS_PER_DELETE: usize = 256;
/// It is also due with so many tombstones that cannot be united.
const TOMBSTONES_MAX: usize = 128;

/// A run that has rows.
#[derive(Clone, Debug)]
pub(crate) struct MemoryRun {
    /// The order of its arrival.
    pub(crate) order: u64,
    pub(crate) run: Arc<Run>,
    pub(crate) extent: Extent,
    pub(crate) mark: FileMark,
}

/// What a reader knows of a run without a look at its rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extent {
    pub(crate) times: TimeRange,
    /// The lowest and the highest.
    pub(crate) series: (u32, u32),
    pub(crate) series_count: usize,
}

impl Extent {
    /// The run must have a row.
    pub(crate) fn of(run: &Run) -> Self {
        let Place { times, series } = run.place();
        Self { times, series, series_count: run.series_rows().count() }
    }
}

impl MemoryRun {
    fn new(order: u64, run: Run) -> Self {
        Self { order, extent: Extent::of(&run), run: Arc::new(run), mark: FileMark::fresh() }
    }
}

/// The rows and deletes of one table, each with the order of its arrival.
#[derive(Clone, Debug, Default)]
pub(crate) struct TableRows {
    pub(crate) runs: Vec<MemoryRun>,
    pub(crate) tombstones: Vec<(u64, Arc<Tombstone>)>,
    deletes_count: usize,
}

/// The rows of all tables. A writer copies what a snapshot still shares.
pub(crate) type Tables = Arc<BTreeMap<TableId, Arc<TableRows>>>;

/// The memcache of a vnode.
#[derive(Debug, Default)]
pub(crate) struct Memcache {
    pub(crate) tables: Tables,
    /// Writes to ordinary tables; `hold` counts their bytes.
    pub(crate) rows: Memtable,
    /// Whether deletes slow the scans of some table enough to ask for a flush.
    pub(crate) has_costly_deletes: bool,
    bytes: usize,
}

impl Memcache {
    /// Adds rows that are newer than all that are there.
    pub(crate) fn push(&mut self, table: TableId, order: u64, run: Run) {
        if run.rows() == 0 {
            return;
        }
        let bytes = run.bytes();
        let rows = self.table_mut(table);
        rows.runs.push(MemoryRun::new(order, run));
        while let Some(count) = rows.mergeable() {
            let newest: Vec<_> = rows.runs.drain(rows.runs.len() - count..).collect();
            let newest: Vec<&Run> = newest.iter().map(|one| one.run.as_ref()).collect();
            rows.runs.push(MemoryRun::new(order, merge(&newest, &Columns::All)));
        }
        self.bytes += bytes;
    }

    /// Adds a delete of what arrived before it.
    pub(crate) fn delete(&mut self, order: u64, tombstone: Arc<Tombstone>) {
        let bytes = tombstone.bytes();
        let rows = self.table_mut(tombstone.table);
        rows.tombstones.push((order, tombstone));
        rows.deletes_count += 1;
        if rows.deletes_count.is_multiple_of(LOOSE_DELETES_MAX) {
            rows.consolidate(order);
            let is_costly = rows.has_costly_deletes();
            self.has_costly_deletes |= is_costly;
        }
        self.bytes += bytes;
    }

    /// Replaces runs of a table, the newest first, by what `left_of` leaves of them, as long as they have no more than
    /// `rows_max` rows together. Their bytes count until the next flush.
    pub(crate) fn thin_out(
        &mut self,
        table: TableId,
        mut rows_max: usize,
        left_of: impl Fn(&Run) -> Option<Run>,
    ) {
        let Some(rows) = Arc::make_mut(&mut self.tables).get_mut(&table) else { return };
        let rows = Arc::make_mut(rows);
        for at in (0..rows.runs.len()).rev() {
            let one = &mut rows.runs[at];
            let Some(left) = rows_max.checked_sub(one.run.rows()) else { break };
            rows_max = left;
            match left_of(&one.run) {
                Some(thinner) if thinner.rows() == 0 => drop(rows.runs.remove(at)),
                Some(thinner) => *one = MemoryRun::new(one.order, thinner),
                None => {}
            }
        }
    }

    /// Counts bytes that the rows take elsewhere in memory until they are flushed.
    pub(crate) fn hold(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Returns what is held of a table.
    pub(crate) fn table(&self, table: TableId) -> Option<&TableRows> {
        self.tables.get(&table).map(Arc::as_ref)
    }

    fn table_mut(&mut self, table: TableId) -> &mut TableRows {
        Arc::make_mut(Arc::make_mut(&mut self.tables).entry(table).or_default())
    }

    /// Returns all tables in order of id.
    pub(crate) fn tables(&self) -> impl Iterator<Item = (TableId, &TableRows)> {
        self.tables.iter().map(|(table, rows)| (*table, rows.as_ref()))
    }

    /// Returns the time of the last row.
    pub(crate) fn last_time(&self) -> Option<i64> {
        let runs = self.tables.values().flat_map(|rows| &rows.runs);
        runs.map(|one| one.extent.times.max).max()
    }

    /// Returns the bytes that a flush will free.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether there is any row.
    pub(crate) fn has_rows(&self) -> bool {
        self.tables.values().any(|rows| !rows.runs.is_empty())
    }
}

impl TableRows {
    /// Returns the tombstones that arrived after a run.
    pub(crate) fn masks(&self, order: u64) -> Masks {
        let newer = self.tombstones.iter().filter(|(arrived, _)| *arrived > order);
        newer.map(|(_, one)| Arc::clone(one)).collect()
    }

    /// Each deleted row cuts a run into pieces, and each tombstone is searched for each series.
    fn has_costly_deletes(&self) -> bool {
        let rows: usize = self.runs.iter().map(|memory| memory.run.rows()).sum();
        self.deletes_count >= DELETES_MAX.max(rows / ROWS_PER_DELETE)
            || self.tombstones.len() >= TOMBSTONES_MAX
    }

    /// Turns the newest small runs and the deletes among them into united tombstones and one run after
    /// them, because a scan tests each tombstone against each older run. `order` is the last arrival.
    fn consolidate(&mut self, order: u64) {
        // Everything up to the last large run or the last fill stays as it is.
        let is_large =
            |run: &Run| run.rows() >= SMALL_RUN_ROWS || run.bytes() > CONSOLIDATED_RUN_BYTES_MAX;
        let last_large = self.runs.iter().rfind(|memory| is_large(&memory.run));
        let last_fill = self.tombstones.iter().rfind(|(_, tombstone)| tombstone.fill().is_some());
        let barrier = last_large.map_or(0, |memory| memory.order);
        let barrier = barrier.max(last_fill.map_or(0, |(arrived, _)| *arrived));

        // The later runs lose their deleted rows. With the newest order, no tombstone masks the rest.
        let first_small = self.runs.partition_point(|memory| memory.order <= barrier);
        for memory in self.runs.split_off(first_small) {
            let (masks, Extent { series, times, .. }) = (self.masks(memory.order), memory.extent);
            let is_touched = masks.iter().any(|mask| mask.touches(series, &times));
            match is_touched.then(|| survivors(&memory.run, &masks)).flatten() {
                Some(run) if run.rows() == 0 => {}
                Some(run) => self.runs.push(MemoryRun::new(order, run)),
                None => self.runs.push(MemoryRun { order, ..memory }),
            }
        }
        // Sparse runs stay apart, because a merge would give each row a cell for every field.
        let small = self.runs[first_small..].iter().map(|memory| memory.run.as_ref());
        if small.len() > 1 && !crate::wide::would_inflate(small.clone()) {
            let merged = merge(&Vec::from_iter(small), &Columns::All);
            self.runs.truncate(first_small);
            self.runs.push(MemoryRun::new(order, merged));
        }

        // Now the later tombstones all mask the same sources, so they can share their lists.
        let first = self.tombstones.partition_point(|(arrived, _)| *arrived <= barrier);
        let small = self.tombstones.extract_if(first.., |(_, tombstone)| {
            tombstone.bytes() <= CONSOLIDATED_TOMBSTONE_BYTES_MAX
        });
        let small: Vec<_> = small.map(|(_, tombstone)| tombstone).collect();
        let index = small.last().map_or(0, |newest| newest.index);
        self.tombstones
            .extend(unite(&small, index).into_iter().map(|united| (order, Arc::new(united))));
    }

    /// Returns how many of the newest runs are small, of about one size, and behind the last delete.
    fn mergeable(&self) -> Option<usize> {
        let tier = |run: &Run| run.rows().ilog(MERGE_FACTOR);
        let newest = &self.runs.last()?.run;
        let barrier = self.tombstones.last().map_or(0, |(order, _)| *order);
        let same = self.runs.iter().rev().take_while(|MemoryRun { order, run, .. }| {
            *order > barrier && run.rows() < SMALL_RUN_ROWS && tier(run) <= tier(newest)
        });
        let same = same.take(MERGE_FACTOR).map(|one| one.run.as_ref());
        (same.clone().count() == MERGE_FACTOR && !crate::wide::would_inflate(same))
            .then_some(MERGE_FACTOR)
    }
}

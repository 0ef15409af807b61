//! Compaction: neighbouring files become one, deletes are worked into them, what the catalog dropped
//! is left out, and window states are written (`windows`). Of a closed vnode only those are written (`closed`).
//!
//! Files lie in order of arrival, so only neighbours are merged; `policy` chooses them.
//! Memory is one unit of rows (`reader`), disk the size of the files merged.
//! Invariant: the new file is durable before the edit that names it; the old ones are removed after.

pub(crate) mod policy;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use model::{ColumnId, TableId, TimeRange, ValueType};

use self::policy::{
    COLD_BYTES, COLD_SHARE, FileFacts, LEVEL_MAX, idle_due, joining_for_deletes, level_due,
    merged_level, step_len,
};
use crate::error::{Context, Result};
use crate::history::History;
use crate::index::{Postings, Segment, SeriesFilter, merge, segment_path, segments_due};
use crate::reader::expected::share;
use crate::reader::{RowReader, RowRequest};
use crate::schemas::TableStatus;
use crate::summary::{FileEntry, VersionEdit};
use crate::tsm::{Effort, Layer, RowGroup, TableStates, TsmFile, TsmWriter};
use crate::version::{SuperVersion, Version, VersionFile, file_path, tombstone_path};
use crate::vnode::Vnode;
use crate::windows::{RowFolder, TableInput};

/// With so many recorded deletes, readers are relieved of them.
pub(crate) const TOMBSTONES_MAX: usize = 64;

/// What is to be compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactionRequest {
    /// What the levels ask for, or the time that scans have lost, if anything.
    Due,
    /// The newest files of similar size, and those that need a rewrite: for a pause of the writers.
    Idle,
    /// The same for a bucket whose time has passed. It becomes one run unless little is new.
    Past,
    /// Everything, to one sorted run.
    Whole,
}

/// What a compaction did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionReport {
    /// Files merged.
    pub files: usize,
    /// Their bytes.
    pub bytes_read: u64,
    /// Bytes of the file they became; none where no row was left.
    pub bytes_written: u64,
}

/// What was written to files since the vnode was opened.
#[derive(Debug, Default)]
pub struct CompactionTotals {
    flushed_bytes: AtomicU64,
    compacted_bytes: AtomicU64,
    compactions: AtomicU64,
    pub(crate) running: AtomicBool,
}

impl CompactionTotals {
    pub(crate) fn flushed(&self, bytes: u64) {
        self.flushed_bytes.fetch_add(bytes, Ordering::AcqRel);
    }

    pub(crate) fn compacted(&self, bytes: u64) {
        self.compacted_bytes.fetch_add(bytes, Ordering::AcqRel);
        self.compactions.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns bytes written by flushes, bytes written by compactions, and the number of these.
    pub fn get(&self) -> (u64, u64, u64) {
        let load = |counter: &AtomicU64| counter.load(Ordering::Acquire);
        (load(&self.flushed_bytes), load(&self.compacted_bytes), load(&self.compactions))
    }

    /// Returns whether a compaction is under way.
    pub fn running(&self) -> bool {
        self.running.load(Ordering::Acquire)
    }
}

impl Vnode {
    /// Returns what was written to files since the vnode was opened.
    pub fn compaction_totals(&self) -> &CompactionTotals {
        &self.totals
    }

    /// Returns whether a wish would find work.
    pub fn compaction_is_due(&self, wish: CompactionRequest) -> bool {
        let version = Arc::clone(&self.state.lock().version);
        self.pick(&version, wish).is_some()
            || self.pick_segments(wish).is_some()
            || self.pick_row_files(&version, wish).is_some()
    }

    /// Returns about how many bytes a compaction would write at most. Window states alone count as 0.
    pub fn bytes_to_rewrite(&self, wish: CompactionRequest) -> u64 {
        let version = Arc::clone(&self.state.lock().version);
        let range =
            self.pick(&version, wish).filter(|_| version.closed.is_none()).unwrap_or_default();
        let of_rows = self.pick_row_files(&version, wish).map_or(0, |merge| merge.kept_bytes());
        version.files[range].iter().map(|one| one.file.bytes()).sum::<u64>() + of_rows
    }

    /// Returns whether files hold rows of tables that the catalog takes for dropped.
    pub fn holds_dropped_tables(&self) -> bool {
        let version = Arc::clone(&self.state.lock().version);
        self.holds_dropped(&version)
    }

    /// Lets compactions remove dropped tables only from files up to this log index. A catalog that is older than a row
    /// may know only the reserved id of its table, which looks like a dropped one.
    pub fn trust_catalog_until(&self, index: u64) {
        self.schemas.trust_until(index);
    }

    /// Compacts what is wished for; `None` where there is nothing to do, where another compaction is
    /// under way, or where `stop` was set meanwhile. Blocks on the disk.
    ///
    /// # Errors
    /// A damaged file, what the disk says: the version is then as it was.
    pub fn compact(
        &self,
        wish: CompactionRequest,
        stop: &AtomicBool,
    ) -> Result<Option<CompactionReport>> {
        let Some(_only) = self.compacting.try_lock() else { return Ok(None) };
        let version = Arc::clone(&self.state.lock().version);
        let (files, segments) = (self.pick(&version, wish), self.pick_segments(wish));
        let rows = self.pick_row_files(&version, wish);
        if files.is_none() && segments.is_none() && rows.is_none() {
            return Ok(None);
        }
        self.totals.running.store(true, Ordering::Release);
        let merged = match segments {
            Some(segments) => self.merge_segments(&segments, &Postings::default(), stop),
            None => Ok(()),
        };
        let merged = merged.and_then(|()| match rows {
            Some(rows) => self.merge_row_files(rows, stop),
            None => Ok(Some(CompactionReport::default())),
        });
        let report = merged.and_then(|report| match files {
            Some(range) => self.merge_files(&version, range, stop),
            None => Ok(report),
        });
        self.totals.running.store(false, Ordering::Release);
        self.damage.note(report)
    }

    /// Returns the segments of the index that are to become one.
    fn pick_segments(&self, wish: CompactionRequest) -> Option<Vec<Arc<Segment>>> {
        let segments = self.series.segments();
        let sizes: Vec<usize> = segments.iter().map(|one| one.ids().len()).collect();
        let all: usize = sizes.iter().sum();
        let largest = sizes.iter().max().copied().unwrap_or(0);
        let little_is_new = (all - largest) * (COLD_SHARE as usize) < all;
        let due = match wish {
            CompactionRequest::Due => segments_due(&sizes)?,
            CompactionRequest::Idle | CompactionRequest::Past if little_is_new => {
                segments_due(&sizes)?
            }
            CompactionRequest::Idle | CompactionRequest::Past | CompactionRequest::Whole => {
                0..segments.len()
            }
        };
        (due.len() > 1).then(|| segments[due].to_vec())
    }

    /// Makes neighbouring segments of the index one, without the `removed` series.
    pub(crate) fn merge_segments(
        &self,
        old: &[Arc<Segment>],
        removed: &Postings,
        stop: &AtomicBool,
    ) -> Result<()> {
        let number = self.file_number();
        let path = segment_path(&self.folder, number);
        let written = merge(&self.disk, &path, old, removed, stop);
        if !matches!(written, Ok(true)) {
            self.discard(&path);
            return written.map(|_| ());
        }
        let segment = Arc::new(Segment::open(&*self.disk, &path, number)?);
        let mut summary = self.summary.lock();
        let removed = old.iter().map(|one| one.number()).collect();
        let segments = vec![number];
        let edit = VersionEdit { removed, segments, ..self.edit_without_progress(summary.whole()) };
        summary.append(edit)?;
        self.series.merged(old, segment);
        drop(summary);
        self.remove_merged(old.iter().map(|one| one.path().to_path_buf()));
        Ok(())
    }

    /// Begins an edit that covers no more of the log than all before it.
    pub(crate) fn edit_without_progress(&self, whole: &VersionEdit) -> VersionEdit {
        VersionEdit {
            next_file: self.next_file.load(Ordering::Acquire),
            applied: whole.applied,
            raft_state: whole.raft_state.clone(),
            sessions: whole.sessions.clone(),
            until: whole.until,
            closed: whole.closed.clone(),
            catalog_version: whole.catalog_version,
            prepared: whole.prepared.clone(),
            row_files: whole.row_files.clone(),
            changed: whole.changed.clone(),
            // That of a restored vnode starts from its files, so it is stored before they change.
            history: Some(History::of(whole)),
            ..VersionEdit::default()
        }
    }

    /// Removes half a file, which is of no use; should this fail too, the next start removes it.
    pub(crate) fn discard(&self, path: &Path) {
        if let Err(error) = self.disk.remove(path) {
            tracing::debug!(%error, path = %path.display(), "left behind");
        }
    }

    /// Removes files that no version has any more. Those who read them read on: the name goes, the file
    /// stays until they close it.
    pub(crate) fn remove_merged(&self, paths: impl Iterator<Item = PathBuf>) {
        for path in paths {
            if let Err(error) = self.disk.remove(&path) {
                tracing::warn!(%error, path = %path.display(), "a merged file is left behind");
            }
        }
    }

    /// Returns the files to merge, of those that cold storage leaves to compaction.
    fn pick(&self, version: &Version, wish: CompactionRequest) -> Option<Range<usize>> {
        let fixed = self.fixed_files(version);
        if fixed == 0 {
            return self.pick_among(version, wish);
        }
        let mut rest = version.clone();
        rest.files.drain(..fixed);
        rest.tombstones
            .retain(|(_, tombstone)| rest.files.iter().any(|one| tombstone.index > one.entry.seen));
        self.pick_among(&rest, wish).map(|range| range.start + fixed..range.end + fixed)
    }

    pub(crate) fn pick_among(
        &self,
        version: &Version,
        wish: CompactionRequest,
    ) -> Option<Range<usize>> {
        let all = 0..version.files.len();
        let entries: Vec<(u8, u64)> =
            version.files.iter().map(|one| (one.entry.level, one.file.bytes())).collect();
        let is_clean = || version.tombstones.is_empty() && !self.holds_dropped(version);
        if version.closed.is_some() {
            let is_done = version.is_thin() && is_clean();
            return (!all.is_empty() && !is_done).then_some(all);
        }
        match wish {
            CompactionRequest::Idle | CompactionRequest::Past => {
                let facts: Vec<_> =
                    all.clone().map(|position| self.facts_of(version, position)).collect();
                idle_due(&facts, wish)
            }
            CompactionRequest::Whole => {
                let is_one_run = matches!(entries.as_slice(), [] | [(LEVEL_MAX.., _)]);
                let is_done = is_one_run
                    && is_clean()
                    && !version.files.iter().any(|one| self.is_outdated(version, one));
                (!all.is_empty() && !is_done).then_some(all)
            }
            CompactionRequest::Due => {
                let touched = |one: &VersionFile| {
                    version.masks(&one.entry).any(|tombstone| one.file.touched_by(tombstone))
                };
                let deletes = || {
                    let first = version.files.iter().position(touched)?;
                    let last = version.files.iter().rposition(touched)?;
                    let len = step_len(entries[first..=last].iter().map(|(_, bytes)| *bytes));
                    (version.tombstones.len() >= TOMBSTONES_MAX).then_some(first..first + len)
                };
                level_due(&entries, self.partitions)
                    .map(|range| with_corrected_files(version, range))
                    .or_else(deletes)
                    .or_else(|| self.pick_for_scans(version))
            }
        }
    }

    /// Returns the files that a pause would merge, once scans have lost as much time as that takes.
    /// A flush that is due goes first, because its rows may replace some in these files.
    fn pick_for_scans(&self, version: &Version) -> Option<Range<usize>> {
        if !self.read_cost.justifies_merge(&[]) || self.has_costly_memcache() {
            return None;
        }
        let range = self.pick_among(version, CompactionRequest::Idle)?;
        self.read_cost.justifies_merge(&version.files[range.clone()]).then_some(range)
    }

    fn facts_of(&self, version: &Version, position: usize) -> FileFacts {
        let stored @ VersionFile { entry, file } = &version.files[position];
        FileFacts {
            bytes: file.bytes(),
            rows: row_count([stored]),
            late_rows: late_rows(file, &version.files[position + 1..]),
            deletes: delete_count(version, stored),
            // A flush writes neither dense pages nor window sets. The dropped tables of larger files are left to `reclaim`.
            needs_rewrite: entry.level == 0
                || self.is_outdated(version, stored)
                || (file.bytes() <= COLD_BYTES && self.has_dropped_table(file)),
        }
    }

    /// Returns whether a file lacks window states, an index or a field's default.
    fn is_outdated(&self, version: &Version, VersionFile { entry, file }: &VersionFile) -> bool {
        let mut fills = version.masks(entry).filter(|mask| mask.fill().is_some());
        self.has_other_states(file)
            || self.lacks_index(file)
            || fills.any(|fill| file.touched_by(fill))
    }

    /// Returns whether a file was written before one of its tables got a value index.
    pub(crate) fn lacks_index(&self, file: &TsmFile) -> bool {
        file.rows_by_table().any(|(table, _)| {
            self.schemas.table(table).indexed_fields().iter().any(|id| !file.has_index(table, *id))
        })
    }

    pub(crate) fn holds_dropped(&self, version: &Version) -> bool {
        version.files.iter().any(|one| self.has_dropped_table(&one.file))
    }

    fn has_dropped_table(&self, file: &TsmFile) -> bool {
        let mut tables = file.tables();
        tables.any(|(table, _)| matches!(self.schemas.table(table), TableStatus::Dropped { .. }))
    }

    /// Returns the entry of the file that some neighbours become.
    pub(crate) fn merged_entry(&self, version: &Version, range: Range<usize>) -> FileEntry {
        let whole = range.len() + self.fixed_files(version) >= version.files.len();
        let inputs = &version.files[range];
        let level = merged_level(inputs.iter().map(|one| one.entry.level));
        let seen = inputs.iter().map(|one| one.entry.seen);
        let seen = seen.chain(version.tombstones.iter().map(|(_, one)| one.index)).max();
        FileEntry {
            number: self.file_number(),
            seen: seen.unwrap_or(0),
            level: if whole { LEVEL_MAX } else { level },
        }
    }

    pub(crate) fn merge_files(
        &self,
        version: &Version,
        range: Range<usize>,
        stop: &AtomicBool,
    ) -> Result<Option<CompactionReport>> {
        let (inputs, entry) = (&version.files[range.clone()], self.merged_entry(version, range));
        let pinned = Version { files: inputs.to_vec(), ..version.clone() };
        let path = file_path(&self.folder, entry.number);
        let written = self.write_merged(pinned, entry, stop);
        let written = match written {
            Ok(Some(file)) => file,
            other => {
                self.discard(&path);
                return other.map(|_| None);
            }
        };
        let report = CompactionReport {
            files: inputs.len(),
            bytes_read: inputs.iter().map(|one| one.file.bytes()).sum(),
            bytes_written: written.as_ref().map_or(0, |one| one.file.bytes()),
        };
        self.install(inputs, written)?;
        self.read_cost.note_merge(inputs, inputs.len() == version.files.len());
        self.totals.compacted(report.bytes_written);
        Ok(Some(report))
    }

    /// Writes the merged file. Returns `None` where it was stopped, `Some(None)` where no row is left.
    pub(crate) fn write_merged(
        &self,
        pinned: Version,
        entry: FileEntry,
        stop: &AtomicBool,
    ) -> Result<Option<Option<VersionFile>>> {
        let path = file_path(&self.folder, entry.number);
        let mut writer =
            TsmWriter::create(Arc::clone(&self.disk), &path, Effort::Dense, &self.schemas)?;
        if !self.write_tables(pinned, entry.seen, &mut writer, stop)? {
            return Ok(None);
        }
        if !writer.finish()? {
            self.disk.remove(&path).context("remove", &path)?;
            return Ok(Some(None));
        }
        let file = Arc::new(TsmFile::open_within(&*self.disk, &path, &None, &self.footers)?);
        Ok(Some(Some(VersionFile { entry, file })))
    }

    /// Writes what is left of all tables, whose rows reach to the log index `seen`. Returns false if it was stopped.
    pub(crate) fn write_tables(
        &self,
        pinned: Version,
        seen: u64,
        writer: &mut TsmWriter,
        stop: &AtomicBool,
    ) -> Result<bool> {
        let tables = tables(&pinned);
        let closed = pinned.closed.clone();
        let pinned = SuperVersion {
            version: Arc::new(pinned),
            runs: vec![],
            tombstones: vec![],
            arrivals: 0,
            closed,
        };
        for table in tables {
            let fate = self.schemas.table_until(table, seen);
            if matches!(fate, TableStatus::Dropped { .. }) {
                continue;
            }
            let mut fields = columns(&pinned.version, table);
            fields.retain(|(id, _)| fate.keeps(*id));
            let series = Arc::new(self.series.matching(table, &SeriesFilter::default())?);
            let wishes = match &pinned.closed {
                Some(kept) => kept.of(table),
                None => self.schemas.windows(table).unwrap_or_default(),
            };
            let input = TableInput { pinned: &pinned, table, fields, series, wishes, stop };
            self.write_table(&input, writer)?;
            if input.is_stopped() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Writes the rows of a table, unless the vnode is closed, and its window states.
    fn write_table(&self, input: &TableInput<'_>, writer: &mut TsmWriter) -> Result<()> {
        let (mut layers, has_rows) = match input.pinned.closed {
            Some(_) if !input.table.is_of_state_rows() => {
                (self.write_thin_layers(input, writer)?, false)
            }
            _ => write_rows(input, writer)?,
        };
        for set in &input.wishes.sets {
            layers.push(self.write_set(input, set, writer)?);
        }
        let automatic = input.wishes.automatic;
        if automatic && has_rows || layers.iter().any(|layer| layer.states > 0) {
            writer.add_layers(TableStates { table: input.table, automatic, layers });
        }
        Ok(())
    }

    /// Puts the merged file in the place of the old ones, and forgets deletes that mask nothing more.
    pub(crate) fn install(
        &self,
        inputs: &[VersionFile],
        merged: Option<VersionFile>,
    ) -> Result<()> {
        let mut summary = self.summary.lock();
        let gone =
            |one: &VersionFile| inputs.iter().any(|input| input.entry.number == one.entry.number);
        let mut version = self.state.lock().version.as_ref().clone();
        let at = version.files.iter().position(gone).unwrap_or(version.files.len());
        version.files.retain(|one| !gone(one));
        version.files.splice(at..at, merged.clone());
        let unneeded = unneeded_tombstones(&version);
        version.tombstones.retain(|(number, _)| !unneeded.contains(number));
        let mut removed: Vec<u64> = inputs.iter().map(|one| one.entry.number).collect();
        removed.extend(&unneeded);
        let files = merged.iter().map(|one| one.entry).collect();
        let edit = VersionEdit { removed, files, ..self.edit_without_progress(summary.whole()) };
        summary.append(edit)?;
        self.state.lock().version = Arc::new(version);
        drop(summary);
        let files = inputs.iter().map(|one| one.file.path().to_path_buf());
        let tombstones = unneeded.iter().map(|number| tombstone_path(&self.folder, *number));
        self.remove_merged(files.chain(tombstones));
        Ok(())
    }
}

/// Writes the merged rows of a table. Returns the layers that were folded from them, and whether there was a row.
fn write_rows(input: &TableInput<'_>, writer: &mut TsmWriter) -> Result<(Vec<Layer>, bool)> {
    let request = RowRequest::all(input.table, input.fields.clone(), input.series.to_vec());
    let mut reader = RowReader::new(input.pinned, request);
    let (mut folder, mut has_rows) = (RowFolder::new(input)?, false);
    while !input.is_stopped()
        && let Some(mut run) = reader.next_run()?
    {
        run.series = run.series.iter().map(|place| input.series[*place as usize]).collect();
        has_rows |= run.rows() > 0;
        folder.add(&run, writer)?;
        writer.write_rows(input.table, run)?;
    }
    Ok((folder.finish(writer)?, has_rows))
}

/// Extends a merge by older files of up to [`COLD_BYTES`] that many single deletes have hit.
fn with_corrected_files(version: &Version, range: Range<usize>) -> Range<usize> {
    let mut bytes = 0;
    let older = version.files[..range.start].iter().rev().map_while(|stored| {
        bytes += stored.file.bytes();
        (bytes <= COLD_BYTES).then(|| (row_count([stored]), delete_count(version, stored)))
    });
    range.start - joining_for_deletes(older)..range.end
}

fn row_count<'a>(files: impl IntoIterator<Item = &'a VersionFile>) -> u64 {
    files.into_iter().flat_map(|stored| stored.file.rows_by_table()).map(|(_, rows)| rows).sum()
}

/// Returns the entries of the tombstones that touch a file.
fn delete_count(version: &Version, VersionFile { entry, file }: &VersionFile) -> u64 {
    let masks = version.masks(entry).filter(|tombstone| file.touched_by(tombstone));
    masks.map(|tombstone| tombstone.entry_count() as u64).sum()
}

/// Estimates how many rows of newer files lie within the times of a file.
fn late_rows(file: &TsmFile, newer: &[VersionFile]) -> u64 {
    let mut rows = 0.0;
    for groups in file.groups().chunk_by(|a, b| a.table == b.table) {
        let times = groups.iter().fold(TimeRange::EMPTY, |hull, group| hull.hull(&group.times));
        let within = |group: &RowGroup| f64::from(group.rows) * share(&group.times, &times);
        for VersionFile { file, .. } in newer {
            rows += file.groups()[file.groups_of(groups[0].table)].iter().map(within).sum::<f64>();
        }
    }
    rows as u64
}

/// Returns the numbers of tombstone files of which no tombstone masks a row of any file.
fn unneeded_tombstones(version: &Version) -> Vec<u64> {
    let masks_something = |number: u64| {
        let mut of_file = version.tombstones.iter().filter(|(other, _)| *other == number);
        of_file.any(|(_, tombstone)| {
            version
                .files
                .iter()
                .any(|one| tombstone.index > one.entry.seen && one.file.touched_by(tombstone))
        })
    };
    let mut numbers: Vec<u64> = version.tombstones.iter().map(|(number, _)| *number).collect();
    numbers.dedup();
    numbers.retain(|number| !masks_something(*number));
    numbers
}

fn tables(version: &Version) -> Vec<TableId> {
    let files = version.files.iter();
    let mut tables: Vec<TableId> =
        files.flat_map(|one| one.file.tables()).map(|(table, _)| table).collect();
    tables.sort_unstable();
    tables.dedup();
    tables
}

fn columns(version: &Version, table: TableId) -> Vec<(ColumnId, ValueType)> {
    let mut columns = Vec::new();
    for one in &version.files {
        let masks = version.masks(&one.entry).filter(|one| one.table == table);
        columns.extend(masks.filter_map(|one| Some(one.fill()?.field())));
        for group in &one.file.groups()[one.file.groups_of(table)] {
            columns.extend(group.column_types());
        }
        let of_series = one.file.layers(table).iter().filter(|layer| layer.set().is_none());
        columns.extend(of_series.flat_map(Layer::columns));
        columns.sort_unstable_by_key(|(id, _)| *id);
        columns.dedup_by_key(|(id, _)| *id);
    }
    columns
}

//! Flush: the memcache becomes a TSM file with window states, new series a segment, deletes a tombstone file.
//! Invariant: the files are durable before the version edit that names them, and the edit before
//! anybody reads the files.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::windows::KeptStates;
use records::{FlushedLog, Record, RecordFile};
use runs::{Columns, Run, merge};

use crate::error::{Context, Error, Result};
use crate::fill::filled;
use crate::history::History;
use crate::index::{Segment, SegmentKeys, segment_path, write_segment};
use crate::memcache::{Memcache, MemoryRun, TableRows};
use crate::prepared::Unflushed;
use crate::prepared::file::{self as prepared, Stored};
use crate::reader::survivors;
use crate::rows::files::NumberedFile;
use crate::schemas::TableStatus;
use crate::sessions::Sessions;
use crate::snapshot::Sources;
use crate::summary::{FileEntry, Summary, VersionEdit};
use crate::tombstone::{self, Tombstone};
use crate::tsm::{Effort, TsmFile, TsmWriter};
use crate::version::{Version, VersionFile, file_path, prepared_path, tombstone_path};
use crate::vnode::{Progress, Vnode};
use crate::windows::write_flushed_states;

/// Rows with more bytes of text are merged in parts: an Arrow array holds 2 GiB of it.
const MERGE_TEXT_BYTES_MAX: usize = 1 << 30;

/// Rows of each run that are looked at to find partitions of one size.
const SAMPLES_OF_RUN: usize = 256;

struct Frozen {
    memcache: Arc<Memcache>,
    version: Arc<Version>,
    progress: Progress,
    sessions: Sessions,
    until: Option<i64>,
    closed: Option<Arc<KeptStates>>,
    prepared: Vec<Unflushed>,
    history: Arc<History>,
    records: Option<(FlushedLog, Vec<Record>)>,
    series: SegmentKeys,
}

/// What a flush adds to the version.
#[derive(Default)]
struct Added {
    files: Vec<VersionFile>,
    tombstones: Vec<(u64, Arc<Tombstone>)>,
    segment: Option<Arc<Segment>>,
    row_file: Option<NumberedFile>,
    /// Where the commands of each prepared transaction lie now.
    prepared: Vec<Vec<Stored>>,
}

impl Vnode {
    /// Writes all rows applied so far to files, with the progress they stand for. Returns that
    /// progress. Blocks on the disk.
    ///
    /// # Errors
    /// What the disk says; the vnode must then be stopped.
    pub fn flush(&self) -> Result<Option<Progress>> {
        self.flush_into(&mut self.summary.lock(), || {})
    }

    /// Returns whether the rows or deletes in memory cost scans so much that a flush is due.
    pub fn has_costly_memcache(&self) -> bool {
        let state = self.state.lock();
        let frozen_bytes = state.frozen.as_ref().map_or(0, |frozen| frozen.bytes());
        state.mutable.has_costly_deletes
            || self.read_cost.justifies_flush(state.mutable.bytes() + frozen_bytes)
    }

    /// Returns whether a quarter of the memcache or more are commands of prepared transactions.
    /// A flush would write them to a file that their commit drops a moment later.
    pub fn is_committing_much(&self) -> bool {
        let state = self.state.lock();
        state.prepared.memory_bytes() > state.mutable.bytes() / 4
    }

    /// Flushes, and calls `on_frozen` as soon as it is settled which rows that takes.
    pub(crate) fn flush_into(
        &self,
        summary: &mut Summary,
        on_frozen: impl FnOnce(),
    ) -> Result<Option<Progress>> {
        let frozen = self.freeze(summary.whole())?;
        on_frozen();
        let Some(frozen) = frozen else {
            summary.confirm()?;
            let whole = summary.whole();
            return Ok((!whole.raft_state.is_empty()).then(|| Progress {
                applied: whole.applied,
                raft_state: whole.raft_state.clone(),
            }));
        };
        let mut edit = VersionEdit {
            applied: frozen.progress.applied,
            raft_state: frozen.progress.raft_state.clone(),
            sessions: frozen.sessions.clone(),
            until: frozen.until,
            closed: frozen.closed.clone(),
            history: Some(Arc::new(frozen.history.stored())),
            catalog_version: self.schemas.committed_version(),
            row_files: summary.whole().row_files.clone(),
            ..VersionEdit::default()
        };
        let added = self.write_files(&frozen, &mut edit)?;
        edit.next_file = self.next_file.load(Ordering::Acquire);
        let mut replaced = summary.whole().prepared.clone();
        replaced.retain(|number| !edit.prepared.contains(number));
        summary.append(edit)?;
        self.follow_summary(summary.whole(), 0);
        self.remove_merged(replaced.iter().map(|number| prepared_path(&self.folder, *number)));
        let mut state = self.state.lock();
        let mut version = state.version.as_ref().clone();
        version.files.extend(added.files);
        version.tombstones.extend(added.tombstones);
        version.row_files.extend(added.row_file);
        version.closed = frozen.closed;
        state.version = Arc::new(version);
        if let Some(segment) = added.segment {
            self.series.flushed(segment);
        }
        for (transaction, stored) in frozen.prepared.iter().zip(&added.prepared) {
            state.prepared.flushed(transaction, stored);
        }
        state.frozen = None;
        self.read_cost.note_flush();
        self.gauge.0.fetch_sub(frozen.memcache.bytes(), Ordering::AcqRel);
        Ok(Some(frozen.progress))
    }

    /// Takes what is to be flushed; `None` where nothing was applied since the last flush.
    fn freeze(&self, flushed: &VersionEdit) -> Result<Option<Frozen>> {
        let _between_entries = self.applying.lock();
        let mut state = self.state.lock();
        if state.is_halfway {
            return Err(Error::Stopped("an entry of the log was applied in part".to_owned()));
        }
        let Some(progress) = state.progress.clone() else { return Ok(None) };
        if progress.applied == flushed.applied && !flushed.raft_state.is_empty() {
            return Ok(None);
        }
        assert!(state.frozen.is_none(), "flushes follow one another");
        // Under the state's lock: a series or write that came between would be lost on replay.
        let series = self.series.fresh();
        let memcache = Arc::new(std::mem::take(&mut state.mutable));
        state.frozen = Some(Arc::clone(&memcache));
        let version = Arc::clone(&state.version);
        let (sessions, until, closed) = (state.sessions.clone(), state.until, state.closed.clone());
        let prepared = state.prepared.unflushed();
        // The catalog alone does not tell: one that lags takes a new table for dropped.
        let sources = Sources::of(&state);
        let with_rows = std::cell::LazyCell::new(move || sources.tables());
        Arc::make_mut(&mut state.commits.last.history).forget(move |table| {
            matches!(self.schemas.table(table), TableStatus::Dropped { .. })
                && !with_rows.contains(&table)
        });
        Ok(Some(Frozen {
            memcache,
            version,
            progress,
            sessions,
            until,
            closed,
            prepared,
            history: Arc::clone(&state.commits.last.history),
            series,
            records: state.recorder.log.unflushed(),
        }))
    }

    /// Takes a number for a file.
    pub(crate) fn file_number(&self) -> u64 {
        self.next_file.fetch_add(1, Ordering::AcqRel)
    }

    fn write_files(&self, frozen: &Frozen, edit: &mut VersionEdit) -> Result<Added> {
        let mut added = Added::default();
        if !frozen.series.keys.is_empty() || !frozen.series.retired.is_empty() {
            let number = self.file_number();
            let path = segment_path(&self.folder, number);
            write_segment(&self.disk, &path, &frozen.series)?;
            added.segment = Some(Arc::new(Segment::open(&*self.disk, &path, number)?));
            edit.segments.push(number);
        }
        if frozen.memcache.has_rows() {
            added.files = self.write_rows(&frozen.memcache, frozen.progress.applied)?;
            edit.files.extend(added.files.iter().map(|one| one.entry));
        }
        added.row_file = self.flush_rows(&frozen.memcache.rows, &frozen.version)?;
        edit.row_files.extend(added.row_file.iter().map(|(number, _)| *number));
        let kept = self.kept_tombstones(frozen);
        if !kept.is_empty() {
            let number = self.file_number();
            tombstone::write(&*self.disk, &tombstone_path(&self.folder, number), &kept)?;
            edit.tombstones.push(number);
            added.tombstones = kept.into_iter().map(|one| (number, Arc::new(one))).collect();
        }
        for Unflushed { files, commands, .. } in &frozen.prepared {
            edit.prepared.extend(files);
            let mut stored = Vec::new();
            if !commands.is_empty() {
                let number = self.file_number();
                stored = prepared::write(&*self.disk, &self.folder, number, commands)?;
                edit.prepared.push(number);
            }
            added.prepared.push(stored);
        }
        if let Some((log, records)) = &frozen.records {
            let files = &mut edit.records.insert(log.clone()).files;
            if !records.is_empty() {
                let number = self.file_number();
                files.push(RecordFile::write(&*self.disk, &self.folder, number, records)?);
            }
        }
        Ok(added)
    }

    /// Writes the rows of a memcache: one file, or one for each of its partitions, each by a thread.
    fn write_rows(&self, memcache: &Memcache, seen: u64) -> Result<Vec<VersionFile>> {
        let bounds = bounds(memcache, self.partitions);
        let parts = bounds.iter().zip(bounds.iter().skip(1)).map(|(from, to)| {
            let entry = FileEntry { number: self.file_number(), seen, level: 0 };
            (entry, *from..*to)
        });
        let mut parts: Vec<_> = parts.collect();
        let last = parts.pop();
        std::thread::scope(|scope| {
            let write = |(entry, series)| {
                let work = move || self.write_partition(memcache, entry, series);
                std::thread::Builder::new().name("flush".to_owned()).spawn_scoped(scope, work)
            };
            let begun = parts.into_iter().map(write).collect::<std::io::Result<Vec<_>>>();
            let begun = begun.map_err(|source| Error::Io {
                context: "start a thread that flushes".to_owned(),
                source,
            })?;
            let last = last.map(|(entry, series)| self.write_partition(memcache, entry, series));
            let mut files = Vec::with_capacity(begun.len() + 1);
            for thread in begun {
                let written = thread.join();
                files.extend(written.map_err(|_| Error::Stopped("a flush".to_owned()))??);
            }
            files.extend(last.transpose()?.flatten());
            Ok(files)
        })
    }

    /// Writes the rows of some series; `None` where deletes have left none.
    fn write_partition(
        &self,
        memcache: &Memcache,
        entry: FileEntry,
        series: Range<u64>,
    ) -> Result<Option<VersionFile>> {
        let path = file_path(&self.folder, entry.number);
        let mut writer =
            TsmWriter::create(Arc::clone(&self.disk), &path, Effort::Light, &self.schemas)?;
        for (table, rows) in memcache.tables() {
            // A table that is merged in parts is wide and sparse. It gets its states from compaction.
            let mut only_run = None;
            for (number, run) in merged(rows, &series).enumerate() {
                only_run = (number == 0).then(|| run.clone());
                writer.write_rows(table, run)?;
            }
            if let Some((run, wishes)) = only_run.zip(self.schemas.windows(table)) {
                write_flushed_states(table, &run, &wishes, &mut writer)?;
            }
        }
        if writer.finish()? {
            let file = Arc::new(TsmFile::open_within(&*self.disk, &path, &None, &self.footers)?);
            self.totals.flushed(file.bytes());
            return Ok(Some(VersionFile { entry, file }));
        }
        self.disk.remove(&path).context("remove", &path)?;
        Ok(None)
    }

    /// Returns the tombstones that mask rows of files, united by table.
    fn kept_tombstones(&self, frozen: &Frozen) -> Vec<Tombstone> {
        let touches_file = |tombstone: &Tombstone| {
            frozen.version.files.iter().any(|one| one.file.touched_by(tombstone))
        };
        let tables = frozen.memcache.tables();
        let all: Vec<Arc<Tombstone>> = tables
            .flat_map(|(_, rows)| &rows.tombstones)
            .map(|(_, one)| Arc::clone(one))
            .filter(|one| touches_file(one))
            .collect();
        tombstone::unite(&all, frozen.progress.applied)
    }
}

/// Returns the series that partitions begin with, and one beyond all: of about as many rows each.
fn bounds(memcache: &Memcache, partitions: usize) -> Vec<u64> {
    let mut bounds = vec![0];
    if partitions > 1 {
        let runs = memcache.tables().flat_map(|(_, rows)| &rows.runs);
        let some = runs.flat_map(|MemoryRun { run, .. }| {
            run.series.iter().step_by(run.rows() / SAMPLES_OF_RUN + 1).copied()
        });
        let mut some: Vec<u32> = some.collect();
        some.sort_unstable();
        let starts = (1..partitions).map(|number| some[number * some.len() / partitions]);
        bounds.extend(starts.map(u64::from));
        bounds.dedup();
    }
    bounds.push(u64::from(u32::MAX) + 1);
    bounds
}

/// Merges the rows of some series of a table that were not deleted meanwhile, in as many parts as text
/// and width need.
fn merged(rows: &TableRows, series: &Range<u64>) -> impl Iterator<Item = Run> {
    let mut left: Vec<Arc<Run>> = Vec::with_capacity(rows.runs.len());
    for MemoryRun { order, run, .. } in &rows.runs {
        let masks = rows.masks(*order);
        let run = filled(of_series(run, series), &masks);
        if run.rows() == 0 {
            continue;
        }
        left.push(match survivors(&run, &masks) {
            Some(survivors) => Arc::new(survivors),
            None => run,
        });
    }
    crate::wide::split(left).flat_map(|pieces| {
        let mut runs = Vec::new();
        let pieces: Vec<&Run> = pieces.iter().map(AsRef::as_ref).collect();
        merge_in_parts(&pieces, MERGE_TEXT_BYTES_MAX, &mut runs);
        runs
    })
}

/// Returns the rows of some series.
fn of_series(run: &Arc<Run>, series: &Range<u64>) -> Arc<Run> {
    let before = |bound: u64| run.series.partition_point(|one| u64::from(*one) < bound);
    let (start, end) = (before(series.start), before(series.end));
    if end - start == run.rows() { Arc::clone(run) } else { Arc::new(run.slice(start, end)) }
}

/// Merges runs into runs that follow one another, with about so many bytes of text at most.
fn merge_in_parts(runs: &[&Run], text_max: usize, out: &mut Vec<Run>) {
    let text: usize = runs.iter().map(|run| run.text_bytes(0, run.rows())).sum();
    let longest = runs.iter().max_by_key(|run| run.rows());
    let middle = longest.filter(|run| run.rows() > 1).map(|run| run.key(run.rows() / 2));
    let Some(middle) = middle.filter(|_| text > text_max) else {
        out.push(merge(runs, &Columns::All));
        return;
    };
    let halves = |is_below: &dyn Fn(&(u32, i64)) -> bool| -> (Vec<Run>, Vec<Run>) {
        let halves = runs.iter().map(|run| {
            let at = (0..run.rows()).position(|row| !is_below(&run.key(row)));
            let at = at.unwrap_or(run.rows());
            (run.slice(0, at), run.slice(at, run.rows()))
        });
        halves.unzip()
    };
    let is_empty = |runs: &[Run]| runs.iter().all(|run| run.rows() == 0);
    let (mut below, mut above) = halves(&|key| *key < middle);
    if is_empty(&below) {
        // Without a key many rows may be of one series and time.
        (below, above) = halves(&|key| *key <= middle);
    }
    if is_empty(&above) {
        // All are: they stay in the order of their arrival.
        for run in runs {
            let half = run.rows() / 2;
            merge_in_parts(&[&run.slice(0, half)], text_max, out);
            merge_in_parts(&[&run.slice(half, run.rows())], text_max, out);
        }
        return;
    }
    merge_in_parts(&below.iter().collect::<Vec<_>>(), text_max, out);
    merge_in_parts(&above.iter().collect::<Vec<_>>(), text_max, out);
}

#[cfg(test)]
mod tests {
    use arrow::array::{AsArray, StringArray};
    use model::points::PointsColumn;
    use model::{ColumnId, ValueType};

    use super::*;

    #[test]
    fn many_texts_of_one_instant_are_merged_in_parts_and_stay_in_order() {
        let texts = |from: usize| (from..from + 9).map(|number| format!("text {number:02}"));
        let run = |from: usize| {
            let values = Arc::new(StringArray::from_iter_values(texts(from)));
            let column = PointsColumn { id: ColumnId(1), value_type: ValueType::Str, values };
            Run::arrived(vec![1; 9], vec![5; 9], &[column], true)
        };
        let (old, new) = (run(0), run(9));
        let mut parts = Vec::new();
        merge_in_parts(&[&old, &new], 20, &mut parts);
        assert!(parts.iter().all(|part| part.text_bytes(0, part.rows()) <= 20));
        let values = parts.iter().filter(|part| part.rows() > 0).flat_map(|part| {
            part.columns[0].values.as_string::<i32>().iter().flatten().collect::<Vec<_>>()
        });
        assert!(values.eq(texts(0).chain(texts(9))));
    }
}

//! The files of the vnode's map: flush, compaction, and which keys compaction leaves out.
//!
//! The catalog may be ahead of this replica's log, and a replay starts from the files. So keys are dropped only once the
//! fence *in the files* shows the change that dropped them: no later command can pass its fence and still read them.
//! That fence must be the catalog's: a later or a paused one may have keys in spaces that the catalog has only reserved.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rowstore::{
    CONTROL_TABLE, Deletes, KeySpace, Memtable, RowFile, Snapshot, SpaceSize, fence_key,
    fence_value,
};

use crate::compaction::policy::{COLD_BYTES, FileFacts, idle_due, tier_due};
use crate::compaction::{CompactionReport, CompactionRequest};
use crate::disk::Disk;
use crate::error::Result;
use crate::reclaim::waste::Waste;
use crate::schemas::{Schemas, TableStatus};
use crate::summary::VersionEdit;
use crate::version::{Version, row_file_path};
use crate::vnode::Vnode;

/// All files are merged once one in this many entries is a delete, or is dropped.
const DEAD_SHARE: u64 = 3;
/// The same share for an idle vnode of up to [`COLD_BYTES`].
const IDLE_DEAD_SHARE: u64 = 100;

/// A file with its number.
pub(crate) type NumberedFile = (u64, Arc<RowFile>);

/// The neighbouring files that are to become one.
pub(crate) struct RowMerge {
    inputs: Vec<NumberedFile>,
    deletes: Deletes,
    dropped: HashSet<KeySpace>,
}

impl RowMerge {
    /// Returns whether it leaves out any entry.
    pub(crate) fn removes_entries(&self) -> bool {
        !self.dropped.is_empty() || spaces(&self.inputs).any(|size| size.deletes > 0)
    }

    /// Returns about how many bytes it writes; 0 if it removes spaces, and so may make room.
    pub(crate) fn kept_bytes(&self) -> u64 {
        if self.dropped.is_empty() {
            self.inputs.iter().map(|(_, file)| file.bytes()).sum()
        } else {
            0
        }
    }
}

impl Vnode {
    /// Writes the frozen runs to a file, if anything is left of them.
    pub(crate) fn flush_rows(
        &self,
        rows: &Memtable,
        version: &Version,
    ) -> Result<Option<NumberedFile>> {
        if rows.is_empty() {
            return Ok(None);
        }
        let number = self.file_number();
        let path = row_file_path(&self.folder, number);
        let deletes = if version.row_files.is_empty() { Deletes::Drop } else { Deletes::Keep };
        let (source, never) = (Snapshot::new([], [rows]), AtomicBool::new(false));
        let file = source.write((&*self.disk, &path), deletes, |_| false, &never)?;
        self.totals.flushed(file.as_ref().map_or(0, RowFile::bytes));
        Ok(file.map(|file| (number, Arc::new(file))))
    }

    pub(crate) fn pick_row_files(
        &self,
        version: &Version,
        wish: CompactionRequest,
    ) -> Option<RowMerge> {
        let files = &version.row_files;
        let sizes: Vec<u64> = files.iter().map(|(_, file)| file.bytes()).collect();
        let bytes = sizes.iter().copied().reduce(u64::saturating_add)?;
        let dropped = self.dropped_spaces(files);
        let dead_of = |size: &SpaceSize| {
            if dropped.contains(&size.space) { size.entries } else { size.deletes }
        };
        let dead: u64 = spaces(files).map(dead_of).sum();
        let entries: u64 = spaces(files).map(|size| size.entries).sum();
        let is_idle = matches!(wish, CompactionRequest::Idle | CompactionRequest::Past);
        let has_garbage = !dropped.is_empty() || dead * IDLE_DEAD_SHARE >= entries;
        let merges_all = wish == CompactionRequest::Whole
            || dead * DEAD_SHARE >= entries
            || (is_idle && has_garbage && bytes <= COLD_BYTES);
        let range = if merges_all {
            (files.len() > 1 || dead > 0).then_some(0..files.len())?
        } else if is_idle {
            let facts = sizes.iter().map(|&bytes| FileFacts { bytes, ..FileFacts::default() });
            idle_due(&facts.collect::<Vec<_>>(), wish)?
        } else {
            tier_due(&sizes)?..files.len()
        };
        let deletes = if range.start == 0 { Deletes::Drop } else { Deletes::Keep };
        Some(RowMerge { inputs: files[range].to_vec(), deletes, dropped })
    }

    /// Returns the spaces that both the catalog and the fences in the files have left.
    fn dropped_spaces(&self, files: &[NumberedFile]) -> HashSet<KeySpace> {
        let flushed = Snapshot::new(open_files(files), []);
        // A fence that cannot be read drops nothing. Whoever needs it reports the error.
        let fence = |space: &KeySpace| flushed.get(&[fence_key(space.table)]).ok()?.pop();
        let mut all: HashSet<KeySpace> = spaces(files).map(|size| size.space).collect();
        all.retain(|space| match self.schemas.table(space.table) {
            _ if space.table == CONTROL_TABLE => false,
            TableStatus::Dropped { .. } => fence(space) == Some(None),
            TableStatus::Live(schema) => schema.ordinary().is_some_and(|table| {
                !table.keeps(space.space)
                    && fence(space).flatten() == Some(fence_value(table.epoch))
            }),
            TableStatus::Unknown => false,
        });
        all
    }

    /// Returns `None` if it was stopped.
    pub(crate) fn merge_row_files(
        &self,
        RowMerge { inputs, deletes, dropped }: RowMerge,
        stop: &AtomicBool,
    ) -> Result<Option<CompactionReport>> {
        let number = self.file_number();
        let path = row_file_path(&self.folder, number);
        let source = Snapshot::new(open_files(&inputs), []);
        let written =
            source.write((&*self.disk, &path), deletes, |space| dropped.contains(&space), stop);
        let merged = written.inspect_err(|_| self.discard(&path))?;
        if merged.is_none() && stop.load(Ordering::Acquire) {
            return Ok(None);
        }
        let report = CompactionReport {
            files: inputs.len(),
            bytes_read: inputs.iter().map(|(_, file)| file.bytes()).sum(),
            bytes_written: merged.as_ref().map_or(0, RowFile::bytes),
        };
        let mut summary = self.summary.lock();
        let mut version = self.state.lock().version.as_ref().clone();
        // A flush may have added files behind the inputs.
        let at = version.row_files.iter().position(|(number, _)| *number == inputs[0].0);
        let at = at.expect("only the holder of `compacting` removes files");
        version
            .row_files
            .splice(at..at + inputs.len(), merged.map(|file| (number, Arc::new(file))));
        let row_files = numbers(&version.row_files);
        let edit = VersionEdit { row_files, ..self.edit_without_progress(summary.whole()) };
        summary.append(edit)?;
        self.state.lock().version = Arc::new(version);
        drop(summary);
        self.remove_merged(inputs.iter().map(|(_, file)| file.path().to_path_buf()));
        self.totals.compacted(report.bytes_written);
        Ok(Some(report))
    }
}

/// Returns the bytes of some files, and about how many of them are deleted or dropped.
/// The deletes that `map` has in memory count too.
pub(crate) fn waste(files: &[NumberedFile], map: &Snapshot, schemas: &Schemas) -> Waste {
    let is_dropped = |KeySpace { table, space }| match schemas.table(table) {
        TableStatus::Dropped { .. } => table != CONTROL_TABLE,
        TableStatus::Live(schema) => schema.ordinary().is_some_and(|table| !table.keeps(space)),
        TableStatus::Unknown => false,
    };
    let mut sizes: HashMap<KeySpace, Vec<&SpaceSize>> = HashMap::new();
    spaces(files).for_each(|size| sizes.entry(size.space).or_default().push(size));
    let (mut all, mut dead, unflushed) = (1.0, 0.0, map.deletes_in_memory());
    for (space, sizes) in sizes {
        let sum = |of: fn(&SpaceSize) -> u64| sizes.iter().map(|size| of(size) as f64).sum::<f64>();
        let (bytes, deletes) = (sum(|size| size.bytes), sum(|size| size.deletes));
        let puts = (sum(|size| size.entries) - deletes).max(1.0);
        let deletes = deletes + unflushed.get(&space).map_or(0.0, |count| *count as f64);
        all += bytes;
        dead += if is_dropped(space) { bytes } else { bytes * (deletes / puts).min(1.0) };
    }
    let bytes: u64 = files.iter().map(|(_, file)| file.bytes()).sum();
    Waste { bytes, dropped_bytes: 0, deleted_bytes: (bytes as f64 * dead / all) as u64 }
}

/// Opens the files that a summary names.
pub(crate) fn load(disk: &dyn Disk, folder: &Path, numbers: &[u64]) -> Result<Vec<NumberedFile>> {
    let open = |number: &u64| {
        Ok((*number, Arc::new(RowFile::open(disk, &row_file_path(folder, *number))?)))
    };
    numbers.iter().map(open).collect()
}

/// Reads and checks every byte of a file.
pub(crate) fn verify(disk: &dyn Disk, path: &Path) -> Result<()> {
    Ok(RowFile::open(disk, path)?.verify()?)
}

pub(crate) fn open_files(files: &[NumberedFile]) -> impl Iterator<Item = Arc<RowFile>> {
    files.iter().map(|(_, file)| Arc::clone(file))
}

fn numbers(files: &[NumberedFile]) -> Vec<u64> {
    files.iter().map(|(number, _)| *number).collect()
}

fn spaces(files: &[NumberedFile]) -> impl Iterator<Item = &SpaceSize> {
    files.iter().flat_map(|(_, file)| file.spaces())
}

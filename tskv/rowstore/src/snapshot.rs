//! The map at one moment: reads by key and by range, tests of conditions, and merging into one file.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use disk::Disk;
use model::TableId;

use crate::block_cache::BlockCache;
use crate::changes::Batch;
use crate::condition::{Condition, Digest};
use crate::entries::Entries;
use crate::estimate::{Estimate, estimate};
use crate::file::RowFile;
use crate::file::write::FileWriter;
use crate::filter::KeyHash;
use crate::layout::{KeySpace, renumbered_key};
use crate::memtable::{Memtable, Run};
use crate::merge::{Cursor, Merge};
use crate::range::{Direction, KeyRange};
use crate::segment::{Segment, segments};
use disk::error::Result;

/// A page ends with the entry that takes it to this size.
const PAGE_BYTES: usize = 4 << 20;
/// The keys of a space with at most so many entries and bytes are counted exactly.
const COUNTED_ENTRIES_MAX: u64 = 16_384;
const COUNTED_BYTES_MAX: u64 = 2 << 20;

/// Files and runs that never change. All methods block on the disk.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// Oldest first, and all older than the runs.
    files: Vec<Arc<RowFile>>,
    runs: Vec<Arc<Run>>,
    cache: Option<Arc<dyn BlockCache>>,
}

/// The first entries of a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Keys with their values, in the direction of the scan. Empty only in the last page.
    pub entries: Vec<(Bytes, Bytes)>,
    /// Whether the range is known to have no more entries.
    pub is_last: bool,
}

/// The size of one space in all files and runs.
#[derive(Clone, Copy, Debug, Default)]
pub struct SpaceTotals {
    /// Its keys. In a large space, a key that was written again counts twice until a merge.
    pub keys_count: u64,
    /// Its bytes in runs.
    pub memory_bytes: u64,
    file_bytes: u64,
    entries_count: u64,
    deletes_count: u64,
}

/// What a merged file does with deletes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletes {
    /// They are kept, because older files exist.
    Keep,
    /// They are left out.
    Drop,
}

/// Reads by key. It keeps the last block of each file, so keys in order share their blocks.
struct Lookup<'a> {
    snapshot: &'a Snapshot,
    blocks: Vec<Option<(usize, Arc<Entries>)>>,
}

impl Snapshot {
    /// Returns the address and the size of each run that it keeps in memory.
    pub fn memory_runs(&self) -> impl Iterator<Item = (usize, usize)> {
        self.runs
            .iter()
            .map(|run| (Arc::as_ptr(run).addr(), run.entries.bytes() + run.filter.bytes()))
    }

    /// Takes files and memtables, each oldest first.
    pub fn new<'a>(
        files: impl IntoIterator<Item = Arc<RowFile>>,
        memtables: impl IntoIterator<Item = &'a Memtable>,
    ) -> Self {
        let runs = memtables.into_iter().flat_map(|memtable| &memtable.runs);
        let runs = runs.map(Arc::clone).collect();
        Self { files: files.into_iter().collect(), runs, cache: None }
    }

    /// Adds writes that are newer than all of its own.
    #[must_use]
    pub fn with_writes(mut self, newer: &Memtable) -> Self {
        self.runs.extend(newer.runs.iter().map(Arc::clone));
        self
    }

    /// Lets its reads by key, and the first block of each range, use a cache.
    #[must_use]
    pub fn with_cache(self, cache: Arc<dyn BlockCache>) -> Self {
        Self { cache: Some(cache), ..self }
    }

    /// Counts the deletes of each space that are not in a file yet.
    pub fn deletes_in_memory(&self) -> HashMap<KeySpace, u64> {
        let mut counts = HashMap::new();
        for Run { entries, .. } in self.runs.iter().map(AsRef::as_ref) {
            for at in (0..entries.len()).filter(|at| entries.value(*at).is_none()) {
                *counts.entry(KeySpace::of(entries.key(at))).or_default() += 1;
            }
        }
        counts
    }

    /// Returns the values of the first keys: at least one, and no more once they fill a page.
    ///
    /// # Errors
    /// A damaged file, or a failed read.
    pub fn get(&self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let (mut lookup, mut values, mut bytes) = (Lookup::new(self), Vec::new(), 0);
        for key in keys {
            // A copy, so that a small value does not keep its block in memory.
            let value = lookup.find(key, Bytes::copy_from_slice)?;
            bytes += value.as_ref().map_or(0, Bytes::len);
            values.push(value);
            if bytes >= PAGE_BYTES {
                break;
            }
        }
        Ok(values)
    }

    /// Returns the first entries of a range: at most `entries_max`, or 1 if that is 0.
    ///
    /// # Errors
    /// A damaged file, or a failed read.
    pub fn scan(&self, range: &KeyRange, entries_max: usize) -> Result<Page> {
        Ok(self
            .scan_within((range, Direction::Forward), entries_max, usize::MAX)?
            .unwrap_or_default())
    }

    /// Like [`Self::scan`], but in either direction, and gives up after `steps_max` entries and deletes.
    ///
    /// # Errors
    /// A damaged file, or a failed read.
    pub fn scan_within(
        &self,
        (range, direction): (&KeyRange, Direction),
        entries_max: usize,
        steps_max: usize,
    ) -> Result<Option<Page>> {
        if range.is_one_key() {
            let entry = |value: &[u8]| (range.start.clone(), Bytes::copy_from_slice(value));
            let entries = Lookup::new(self).find(&range.start, entry)?.into_iter().collect();
            return Ok(Some(Page { entries, is_last: true }));
        }
        let (mut entries, mut bytes, mut steps) = (Vec::new(), 0, 0);
        let visited = self.visit(range, direction, |source, at| {
            steps += 1;
            if entries.len() >= entries_max.max(1) || bytes >= PAGE_BYTES || steps > steps_max {
                return Ok(ControlFlow::Break(()));
            }
            if let Some((key, value)) = source.shared(at) {
                bytes += key.len() + value.len();
                entries.push((key, value));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok((steps <= steps_max).then_some(Page { entries, is_last: visited.is_continue() }))
    }

    /// Calls `each` with every key of a range and its value, ascending.
    ///
    /// # Errors
    /// A damaged file, or a failed read.
    pub fn for_each(&self, range: &KeyRange, mut each: impl FnMut(&[u8], &[u8])) -> Result<()> {
        let visited = self.visit(range, Direction::Forward, |source, at| {
            if let Some(value) = source.value(at) {
                each(source.key(at), value);
            }
            Ok(ControlFlow::Continue(()))
        });
        visited.map(drop)
    }

    /// Divides all keys of one space into segments, in order. It reads nothing.
    pub fn segments(&self, space: &KeyRange) -> Vec<Segment> {
        segments(&self.files, &self.runs, space)
    }

    /// Estimates the entries of ranges that do not overlap, each within one space. It reads nothing.
    pub fn estimate(&self, ranges: &[KeyRange]) -> Estimate {
        estimate(&self.files, &self.runs, ranges)
    }

    /// Measures each space.
    ///
    /// # Errors
    /// A damaged file, or a failed read.
    pub fn totals(&self) -> Result<HashMap<KeySpace, SpaceTotals>> {
        let mut all: HashMap<KeySpace, SpaceTotals> = HashMap::new();
        for size in self.files.iter().flat_map(|file| file.spaces()) {
            let totals = all.entry(size.space).or_default();
            totals.entries_count += size.entries;
            totals.deletes_count += size.deletes;
            totals.file_bytes += size.bytes;
        }
        for Run { entries, .. } in self.runs.iter().map(AsRef::as_ref) {
            let mut start = 0;
            while start < entries.len() {
                let space = KeySpace::of(entries.key(start));
                let (range, totals) = (space.range(), all.entry(space).or_default());
                let places = start..entries.places_of(&range).end.max(start + 1);
                start = places.end;
                totals.entries_count += places.len() as u64;
                totals.deletes_count +=
                    places.filter(|at| entries.value(*at).is_none()).count() as u64;
                totals.memory_bytes += entries.bytes_of(&range) as u64;
            }
        }
        for (space, totals) in &mut all {
            if totals.entries_count <= COUNTED_ENTRIES_MAX && totals.file_bytes <= COUNTED_BYTES_MAX
            {
                self.for_each(&space.range(), |_, _| totals.keys_count += 1)?;
            } else {
                // A delete is an entry, and hides another.
                totals.keys_count = totals.entries_count.saturating_sub(2 * totals.deletes_count);
            }
        }
        Ok(all)
    }

    /// Returns whether all conditions of a batch hold. They are tested in key order, up to the first that fails.
    ///
    /// # Errors
    /// A damaged file, or a failed read.
    pub fn satisfies(&self, batch: &Batch) -> Result<bool> {
        let mut lookup = Lookup::new(self);
        for Condition { range, digest } in &batch.conditions {
            let mut found = Digest::default();
            if range.is_one_key() {
                lookup.find(&range.start, |value| found.add(&range.start, value))?;
            } else {
                self.for_each(range, |key, value| found.add(key, value))?;
            }
            if found != *digest {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Writes the newest entry of each key to a new, durable file, except in the `dropped` spaces. Returns `None`, and
    /// leaves no file, if there is no entry or `stop` was set.
    ///
    /// # Errors
    /// A damaged source, or a failure of the disk. A part of the file may be left.
    pub fn write(
        &self,
        (disk, path): (&dyn Disk, &Path),
        deletes: Deletes,
        dropped: impl Fn(KeySpace) -> bool,
        stop: &AtomicBool,
    ) -> Result<Option<RowFile>> {
        let spaces = self.files.iter().flat_map(|file| file.spaces());
        let in_files = spaces.filter(|size| !dropped(size.space)).map(|size| size.entries as usize);
        let keys_max = in_files.chain(self.runs.iter().map(|run| run.entries.len())).sum();
        let mut writer = FileWriter::create(disk, path, keys_max)?;
        let mut last = None;
        let visited = self.visit(&KeyRange::ALL, Direction::Forward, |source, at| {
            if stop.load(Ordering::Acquire) {
                return Ok(ControlFlow::Break(()));
            }
            let (key, value) = (source.key(at), source.value(at));
            let space = KeySpace::of(key);
            last.take_if(|(last, _)| *last != space);
            let (_, is_dropped) = *last.get_or_insert_with(|| (space, dropped(space)));
            if !is_dropped && (value.is_some() || deletes == Deletes::Keep) {
                writer.push(key, value)?;
            }
            Ok(ControlFlow::Continue(()))
        })?;
        if visited.is_break() {
            return writer.abandon().map(|()| None);
        }
        writer.finish()?.then(|| RowFile::open(disk, path)).transpose()
    }

    /// Writes the values of some tables to a new, durable file, under other ids, which must be in the order of the old
    /// ones. Returns false, and leaves no file, if there is no value.
    ///
    /// # Errors
    /// A damaged source, or a failure of the disk. A part of the file may be left.
    pub fn write_renumbered(
        &self,
        (disk, path): (&dyn Disk, &Path),
        ids: &BTreeMap<TableId, TableId>,
    ) -> Result<bool> {
        let spaces = self.files.iter().flat_map(|file| file.spaces());
        let mut writer =
            FileWriter::create(disk, path, spaces.map(|size| size.entries as usize).sum())?;
        let visited = self.visit(&KeyRange::ALL, Direction::Forward, |source, at| {
            if let (Some(key), Some(value)) =
                (renumbered_key(source.key(at), ids), source.value(at))
            {
                writer.push(&key, Some(value))?;
            }
            Ok(ControlFlow::Continue(()))
        });
        visited.and_then(|_| writer.finish())
    }

    /// Visits the newest entry of each key of a range, deletes included.
    fn visit(
        &self,
        range: &KeyRange,
        direction: Direction,
        mut each: impl FnMut(&Entries, usize) -> Result<ControlFlow<()>>,
    ) -> Result<ControlFlow<()>> {
        let mut cursors = Vec::with_capacity(self.files.len() + self.runs.len());
        for file in &self.files {
            cursors.extend(Cursor::in_file(file, range, direction, self.cache.as_deref())?);
        }
        let in_run = |run: &Arc<Run>| Cursor::in_memory(Arc::clone(&run.entries), range, direction);
        cursors.extend(self.runs.iter().map(in_run));
        let is_within = |key: &[u8]| match direction {
            Direction::Forward => range.ends_after(key),
            Direction::Backward => *range.start <= *key,
        };
        let mut merge = Merge::new(cursors.into_iter());
        while let Some((source, at)) = merge.current()
            && is_within(source.key(at))
        {
            if each(source, at)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
            merge.advance()?;
        }
        Ok(ControlFlow::Continue(()))
    }
}

impl<'a> Lookup<'a> {
    fn new(snapshot: &'a Snapshot) -> Self {
        Self { snapshot, blocks: snapshot.files.iter().map(|_| None).collect() }
    }

    fn find<T>(&mut self, key: &[u8], map: impl FnOnce(&[u8]) -> T) -> Result<Option<T>> {
        let (hash, cache) = (KeyHash::of(key), self.snapshot.cache.as_deref());
        let mut runs = self.snapshot.runs.iter().rev().filter(|run| run.filter.may_have(hash));
        if let Some(value) = runs.find_map(|run| run.entries.find(key)) {
            return Ok(value.map(map));
        }
        for (file, kept) in self.snapshot.files.iter().zip(&mut self.blocks).rev() {
            let Some(block) = file.block_of(key, hash) else { continue };
            let entries = match kept {
                Some(kept) if kept.0 == block => &kept.1,
                _ => &kept.insert((block, file.cached_block(block, cache)?)).1,
            };
            if let Some(value) = entries.find(key) {
                return Ok(value.map(map));
            }
        }
        Ok(None)
    }
}

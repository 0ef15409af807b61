//! The series of a vnode: key to id and back, tag values to ids. Ids are given in log order, so that all
//! replicas agree on them.
//!
//! The index is a small LSM of its own: series that no file holds yet are in memory (`fresh`), a flush
//! makes them a segment (`segment`, `write`), and compaction merges segments (`merge`). Of a segment only
//! its directory and a filter are in memory. Keys met lately are known without a look at the disk
//! (`cache`, which all vnodes of a node share).
//!
//! Invariants: segments hold the ids from 0 on without a gap, oldest first; what is fresh follows them. An
//! id never means another key. A key gets a new id only after the log has retired its old one (`reclaim`).

mod bloom_filter;
mod cache;
mod filter;
mod fresh;
mod merge;
mod postings;
mod segment;
mod view;
mod write;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::TableId;
use parking_lot::RwLock;

pub(crate) use cache::Salt;
pub use cache::{SeriesCache, SeriesCacheTotals};
pub use filter::{SeriesFilter, TagTest};
use fresh::FreshSeries;
pub(crate) use merge::{merge, segments_due};
pub(crate) use postings::{ALL_IDS, Postings};
pub(crate) use segment::{Segment, SegmentKeys, salvage_keys};
pub(crate) use view::SeriesView;
pub(crate) use write::write_segment;

use crate::census::TableSize;
use crate::disk::Disk;
use crate::error::{Error, Result};

/// Yields the series that a scan can find rows of, or `None` for all. Finding them has a cost, so
/// the index asks only when it has more than [`UNPRUNED_SERIES_MAX`] candidates.
pub(crate) type LiveSeries<'a, 'ids> = &'a dyn Fn() -> Option<&'ids Postings>;

/// So many series without rows cost a scan less than finding out which they are.
const UNPRUNED_SERIES_MAX: usize = 64;

/// Returns the path of a segment of series.
pub(crate) fn segment_path(folder: &Path, number: u64) -> PathBuf {
    folder.join("index").join(format!("{number:016x}.series"))
}

/// All series of a vnode.
#[derive(Debug)]
pub(crate) struct SeriesIndex {
    parts: RwLock<Parts>,
    cache: Arc<SeriesCache>,
}

#[derive(Debug)]
struct Parts {
    segments: Vec<Arc<Segment>>,
    fresh: FreshSeries,
    /// The ids that no key leads to any more.
    retired: Arc<Postings>,
    retired_count: usize,
    /// Those of them that no segment records yet.
    retired_fresh: Postings,
    /// Tells this vnode's keys, as they are now, from all others in the cache.
    salt: Salt,
}

impl SeriesIndex {
    /// Opens the index of some segments of a vnode's folder, oldest first.
    ///
    /// # Errors
    /// A damaged segment, or one that does not begin where the one before it ends: `Corrupt`.
    pub(crate) fn open(
        disk: &dyn Disk,
        folder: &Path,
        numbers: &[u64],
        cache: Arc<SeriesCache>,
    ) -> Result<Self> {
        let mut segments: Vec<Arc<Segment>> = Vec::new();
        let mut end = 0;
        for number in numbers {
            let path = segment_path(folder, *number);
            let segment = Segment::open(disk, &path, *number)?;
            if segment.ids().start != end {
                return Err(Error::corrupt(&path, 0, "segment out of order"));
            }
            end = segment.ids().end;
            segments.push(Arc::new(segment));
        }
        let (fresh, salt) = (FreshSeries::new(end), cache.salt());
        let retired = Arc::new(Postings::union(segments.iter().map(|one| one.retired())));
        let (retired_count, retired_fresh) = (retired.len(), Postings::default());
        let parts = Parts { segments, fresh, retired, retired_count, retired_fresh, salt };
        Ok(Self { parts: RwLock::new(parts), cache })
    }

    /// Returns what tells its series from those of all others.
    pub(crate) fn salt(&self) -> Salt {
        self.parts.read().salt
    }

    /// Takes over all that another index holds.
    pub(crate) fn replace(&self, other: Self) {
        *self.parts.write() = other.parts.into_inner();
    }

    /// Returns the ids of keys, giving the next ones to new keys; and the bytes of memory these take.
    /// Calls must follow one another.
    ///
    /// # Errors
    /// A damaged segment, what the disk says: no id was given then.
    pub(crate) fn give_ids(&self, keys: &[Box<[u8]>]) -> Result<(Vec<u32>, usize)> {
        let (found, marks) = self.find_cached(keys)?;
        let mut bytes = 0;
        let mut parts = None;
        let mut ids = Vec::with_capacity(keys.len());
        for (key, found) in keys.iter().zip(&found) {
            ids.push(found.unwrap_or_else(|| {
                let parts = &mut **parts.get_or_insert_with(|| self.parts.write());
                let (id, more) = parts.fresh.give_id(key, &parts.retired);
                bytes += more;
                id
            }));
        }
        drop(parts);
        for ((id, mark), found) in ids.iter().zip(marks).zip(&found) {
            if found.is_none() {
                self.cache.put(mark, *id);
            }
        }
        Ok((ids, bytes))
    }

    /// Returns the ids of those keys that have one.
    ///
    /// # Errors
    /// As [`SeriesIndex::give_ids`].
    pub(crate) fn find(&self, keys: &[impl AsRef<[u8]>]) -> Result<Vec<Option<u32>>> {
        self.find_cached(keys).map(|(found, _)| found)
    }

    /// Returns whether the cache has the ids of all keys.
    pub(crate) fn are_cached(&self, keys: &[Box<[u8]>]) -> bool {
        let parts = self.parts.read();
        let is_live = |id| !parts.retired.contains(id);
        keys.iter().all(|key| self.cache.try_get(parts.salt.mark(key)).is_some_and(is_live))
    }

    fn find_cached(
        &self,
        keys: &[impl AsRef<[u8]>],
    ) -> Result<(Vec<Option<u32>>, Vec<cache::Mark>)> {
        let keys = || keys.iter().map(AsRef::<[u8]>::as_ref);
        let (mut found, marks, segments, retired) = {
            let parts = self.parts.read();
            let marks: Vec<cache::Mark> = keys().map(|key| parts.salt.mark(key)).collect();
            let is_live = |id: &u32| !parts.retired.contains(*id);
            let find = |(key, cached): (_, Option<u32>)| {
                cached.filter(is_live).or_else(|| parts.fresh.find(key).filter(is_live))
            };
            let found: Vec<Option<u32>> =
                keys().zip(self.cache.get_all(&marks)).map(find).collect();
            // With what is fresh: a key is in one of both.
            let all = found.iter().all(Option::is_some);
            let segments = if all { Vec::new() } else { parts.segments.clone() };
            (found, marks, segments, Arc::clone(&parts.retired))
        };
        for ((key, found), mark) in keys().zip(&mut found).zip(&marks) {
            if found.is_none() {
                *found = find_in(&segments, key, &retired)?;
                if let Some(id) = found {
                    self.cache.put(*mark, *id);
                }
            }
        }
        Ok((found, marks))
    }

    /// Makes the keys of some series unknown to writes. Scans list them until they are removed.
    pub(crate) fn retire(&self, ids: &Postings) {
        let mut parts = self.parts.write();
        parts.retired = Arc::new(Postings::union([&*parts.retired, ids]));
        parts.retired_count = parts.retired.len();
        parts.retired_fresh = Postings::union([&parts.retired_fresh, ids]);
    }

    pub(crate) fn retired(&self) -> Arc<Postings> {
        Arc::clone(&self.parts.read().retired)
    }

    /// Returns whether the key of some retired series is still stored.
    pub(crate) fn stores_retired(&self) -> bool {
        let parts = self.parts.read();
        parts.retired_count > parts.segments.iter().map(|one| one.removed_count()).sum::<usize>()
    }

    /// Returns the number of series that are not retired.
    pub(crate) fn live_count(&self) -> usize {
        let parts = self.parts.read();
        (parts.fresh.end() as usize).saturating_sub(parts.retired_count)
    }

    /// Returns the number of ids that were given.
    pub(crate) fn len(&self) -> usize {
        self.parts.read().fresh.end() as usize
    }

    /// Returns the series of a table that a filter keeps, in order of id.
    ///
    /// # Errors
    /// A damaged segment, what the disk says.
    pub(crate) fn matching(&self, table: TableId, filter: &SeriesFilter) -> Result<Vec<u32>> {
        self.matching_among(table, filter, &|| None)
    }

    /// Like [`SeriesIndex::matching`], but may leave out the series that are not live.
    fn matching_among(
        &self,
        table: TableId,
        filter: &SeriesFilter,
        live: LiveSeries<'_, '_>,
    ) -> Result<Vec<u32>> {
        let (segments, fresh) = {
            let parts = self.parts.read();
            (parts.segments.clone(), parts.fresh.matching(table, filter, live))
        };
        let mut ids = Vec::new();
        for segment in &segments {
            segment.matching(table, filter, live, &mut ids)?;
        }
        ids.extend(fresh);
        Ok(ids)
    }

    /// Returns the keys of ids that were given, in their order; the ids must ascend.
    ///
    /// # Errors
    /// As [`SeriesIndex::matching`].
    pub(crate) fn keys(&self, ids: &[u32]) -> Result<Vec<Arc<[u8]>>> {
        let (segments, fresh) = {
            let parts = self.parts.read();
            let first = parts.fresh.first();
            let fresh = &ids[ids.partition_point(|id| *id < first)..];
            let key = |id: &u32| Arc::clone(&parts.fresh.keys()[(id - first) as usize]);
            (parts.segments.clone(), fresh.iter().map(key).collect::<Vec<_>>())
        };
        let mut keys = Vec::with_capacity(ids.len());
        let mut rest = ids;
        for segment in &segments {
            let end = rest.partition_point(|id| *id < segment.ids().end);
            segment.keys(&rest[..end], &mut keys)?;
            rest = &rest[end..];
        }
        keys.extend(fresh);
        Ok(keys)
    }

    /// Returns the size of each table in each part of the index.
    pub(crate) fn sizes(&self) -> Result<Vec<(TableId, TableSize)>> {
        let (segments, mut sizes) = {
            let parts = self.parts.read();
            (parts.segments.clone(), Vec::from_iter(parts.fresh.sizes()))
        };
        for segment in segments {
            sizes.extend(segment.sizes()?.clone());
        }
        Ok(sizes)
    }

    /// Returns what no segment holds.
    pub(crate) fn fresh(&self) -> SegmentKeys {
        let parts = self.parts.read();
        SegmentKeys {
            first: parts.fresh.first(),
            keys: parts.fresh.keys().to_vec(),
            retired: parts.retired_fresh.clone(),
        }
    }

    /// Takes a segment that holds what was fresh first.
    pub(crate) fn flushed(&self, segment: Arc<Segment>) {
        let mut parts = self.parts.write();
        parts.fresh.drop_before(segment.ids().end);
        parts.retired_fresh = std::mem::take(&mut parts.retired_fresh).without(segment.retired());
        parts.segments.push(segment);
    }

    /// Returns the segments, oldest first.
    pub(crate) fn segments(&self) -> Vec<Arc<Segment>> {
        self.parts.read().segments.clone()
    }

    /// Puts a segment in the place of those it was merged of.
    pub(crate) fn merged(&self, old: &[Arc<Segment>], segment: Arc<Segment>) {
        let mut parts = self.parts.write();
        let same = |all: &[Arc<Segment>]| {
            all.iter().zip(old).all(|(one, other)| one.number() == other.number())
        };
        let Some(at) = parts.segments.windows(old.len()).position(same) else { return };
        parts.segments.splice(at..at + old.len(), [segment]);
    }
}

/// Returns the live ones among ascending ids, or all if they are few.
fn only_live(ids: &[u32], live: LiveSeries<'_, '_>) -> Vec<u32> {
    let Some(live) = (ids.len() > UNPRUNED_SERIES_MAX).then(live).flatten() else {
        return ids.to_vec();
    };
    let position = |bound: u32| ids.partition_point(|id| *id < bound);
    let parts =
        live.ranges().iter().flat_map(|range| &ids[position(range.start)..position(range.end)]);
    parts.copied().collect()
}

fn find_in(segments: &[Arc<Segment>], key: &[u8], retired: &Postings) -> Result<Option<u32>> {
    for segment in segments.iter().rev() {
        if let Some(id) = segment.find(key, retired)? {
            return Ok(Some(id));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests;

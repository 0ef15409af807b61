//! Finds the keys that several files or runs have. All other rows can be aggregated source by source.
//!
//! 1. A source's *late keys* are those within the times of older sources. Rows in time order have none.
//! 2. Late keys are looked up in the row groups and runs whose bounds include them. No field is decoded.
//! 3. The result is cached for the source. It stays valid, because what is older never gains a key.
//!
//! Invariant: the ranges include every shared key. They may include others, and deleted ones.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use model::TimeRange;
use parking_lot::Mutex;
use runs::{Place, Run};

use super::{RowReader, Unit, Wanted};
use crate::decoded::{Cached, FileMark, GroupPart, Part, SharedKeys};
use crate::error::Result;
use crate::index::Postings;
use crate::series_ranges::{SeriesRanges, hull};
use crate::tombstone::Masks;
use crate::version::SuperVersion;

/// With more ranges of one source, neighbours within a series are joined.
const RANGES_MAX: usize = 16_384;

/// The results of a scan. Its parts share them, because they must agree on the valid window sets.
#[derive(Clone)]
pub(super) struct KeySearches {
    arrivals: u64,
    results: Arc<Mutex<Vec<SearchResult>>>,
}

#[derive(Clone)]
pub(super) struct SearchResult {
    times: TimeRange,
    pub(super) ranges: Arc<SeriesRanges>,
    /// The share of the ranges, from 0 to 1, whose newer rows are in memory.
    pub(super) memory_share: f64,
}

/// The search in a source whose result is not cached.
struct SourceSearch {
    mark: FileMark,
    part: Part,
    series: Postings,
    ranges: Vec<(u32, TimeRange)>,
    ranges_max: usize,
}

/// A row group or a run. Sources are numbered by age: the files, then the runs.
struct Chunk {
    source: usize,
    group: Option<usize>,
    bounds: Place,
}

#[derive(Clone, Copy)]
struct LateKey {
    key: (u32, i64),
    source: usize,
}

impl KeySearches {
    pub(super) fn new(pinned: &SuperVersion) -> Self {
        Self { arrivals: pinned.arrivals, results: Arc::default() }
    }
}

impl SourceSearch {
    /// Adds a key. If the row before it was shared too, one range takes both.
    fn add(&mut self, (id, time): (u32, i64), row_before: Option<(u32, i64)>) {
        match self.ranges.last_mut() {
            Some((last, times)) if *last == id && row_before == Some((id, times.max)) => {
                times.max = time
            }
            _ => self.ranges.push((id, TimeRange { min: time, max: time })),
        }
        if self.ranges.len() > self.ranges_max {
            let sorted: SeriesRanges = self.ranges.drain(..).collect();
            self.ranges.extend(sorted.by_series().flat_map(|ranges| ranges.chunks(2)).map(hull));
            // Each series keeps a range, however many they are.
            self.ranges_max = RANGES_MAX.max(self.ranges.len() * 3 / 2);
        }
    }
}

impl RowReader {
    /// Returns ranges with the shared keys of all series of a scan, within the reader's times.
    /// No reading may be under way. Blocks on the disk.
    pub(super) fn find_shared_keys(&mut self, series: &[u32]) -> Result<SearchResult> {
        let (results, times) = (Arc::clone(&self.shared_keys.results), self.times);
        let mut results = results.lock();
        if let Some(result) = results.iter().find(|result| result.times == times) {
            return Ok(result.clone());
        }
        let mut ids = series.to_vec();
        ids.sort_unstable();
        let (mut known, mut searches) = self.plan_searches(&ids.iter().copied().collect());
        if searches.iter().any(Option::is_some) {
            self.restart(ids, times);
            while let Some(unit) = self.next_unit() {
                // The units of a crowded instant have the same keys.
                if unit.groups.start == 0 {
                    self.search_unit(&unit, &mut searches)?;
                }
            }
        }
        for (source, search) in searches.into_iter().enumerate() {
            let Some(SourceSearch { mark, part, series, ranges, .. }) = search else { continue };
            let is_in_memory = source >= self.files.len();
            let (arrivals, ranges) = (self.shared_keys.arrivals, ranges.into_iter().collect());
            let keys = Arc::new(SharedKeys { series, times, arrivals, ranges, is_in_memory });
            if let Some(cache) = self.recent_groups.cache() {
                cache.put(mark, part, Cached::SharedKeys(Arc::clone(&keys)));
            }
            known.push(keys);
        }
        let ranges =
            Arc::new(known.iter().flat_map(|keys| keys.ranges.as_slice()).copied().collect());
        let count = |keys: &Arc<SharedKeys>| keys.ranges.as_slice().len();
        let in_memory: usize = known.iter().filter(|keys| keys.is_in_memory).map(count).sum();
        let memory_share = in_memory as f64 / known.iter().map(count).sum::<usize>().max(1) as f64;
        let result = SearchResult { times, ranges, memory_share };
        results.push(result.clone());
        Ok(result)
    }

    /// Returns whether several sources may have one key within a place. No reading may have begun.
    pub(super) fn shares_keys(&self, Place { series, times }: Place) -> Result<bool> {
        let ids = self.series.iter().copied().filter(|id| (series.0..=series.1).contains(id));
        let shared_keys = KeySearches { results: Arc::default(), ..self.shared_keys };
        let mut reader = Self { times, shared_keys, ..self.clone() };
        Ok(!reader.find_shared_keys(&ids.collect::<Vec<_>>())?.ranges.as_slice().is_empty())
    }

    /// Returns the cached results, and for each source the search that it needs.
    fn plan_searches(&self, ids: &Postings) -> (Vec<Arc<SharedKeys>>, Vec<Option<SourceSearch>>) {
        let files = self.files.iter().map(|source| {
            let groups = source.groups.iter().map(|number| &source.file.groups()[*number]);
            let highest = groups.clone().next_back().map_or(0, |group| group.series.1);
            (
                source.file.mark(),
                highest,
                groups.fold(TimeRange::EMPTY, |all, group| all.hull(&group.times)),
            )
        });
        let runs = self.runs.iter().map(|run| (run.mark, run.extent.series.1, run.extent.times));
        let (mut known, mut older_times) = (Vec::new(), TimeRange::EMPTY);
        let searches = files.chain(runs).map(|(mark, highest, times)| {
            let late_times = times.intersect(&older_times).intersect(&self.times);
            older_times = older_times.hull(&times);
            if late_times.is_empty() {
                return None;
            }
            // Series that appear later do not outdate the result.
            let series = ids.within(std::slice::from_ref(&(0..highest.saturating_add(1))));
            let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(&series);
            let part = Part::SharedKeys { table: self.table, series: hash };
            if let Some(Cached::SharedKeys(keys)) =
                self.recent_groups.cache().and_then(|cache| cache.get(mark, part))
                && keys.series == series
                && keys.times.covers(&late_times)
                && keys.arrivals <= self.shared_keys.arrivals
            {
                known.push(keys);
                return None;
            }
            Some(SourceSearch { mark, part, series, ranges: Vec::new(), ranges_max: RANGES_MAX })
        });
        let searches = searches.collect();
        (known, searches)
    }

    fn search_unit(&mut self, unit: &Unit, searches: &mut [Option<SourceSearch>]) -> Result<()> {
        let series = Arc::clone(&self.series);
        let ids = &series[unit.ranks.0..unit.ranks.1];
        let chunks = self.chunks_of(ids, unit.times);
        let (mut late, mut older_times) = (Vec::new(), TimeRange::EMPTY);
        for of_source in chunks.chunk_by(|a, b| a.source == b.source) {
            let late_times = older_times.intersect(&unit.times);
            for chunk @ &Chunk { source, bounds, .. } in of_source {
                older_times = older_times.hull(&bounds.times);
                if searches[source].is_none() || bounds.times.intersect(&late_times).is_empty() {
                    continue;
                }
                let run = self.keys_of(chunk)?;
                for (_, start, end) in self.places(&run, &Masks::default(), ids, late_times) {
                    let distinct = (start..end)
                        .filter(|row| *row == start || run.times[*row] != run.times[row - 1]);
                    late.extend(distinct.map(|row| LateKey { key: run.key(row), source }));
                }
            }
        }
        late.sort_by_key(|late| late.key);
        for chunk @ &Chunk { source, bounds: Place { series, times }, .. } in &chunks {
            let late = &late[late.partition_point(|late| late.key < (series.0, times.min))..];
            let late = &late[..late.partition_point(|late| late.key <= (series.1, times.max))];
            if late.iter().any(|late| late.source > source && times.contains(late.key.1)) {
                let run = self.keys_of(chunk)?;
                intersect(&run, late, |late, row| {
                    if let Some(search) =
                        searches[late.source].as_mut().filter(|_| late.source > source)
                    {
                        search.add(late.key, row.checked_sub(1).map(|before| run.key(before)));
                    }
                });
            }
        }
        Ok(())
    }

    /// Returns the chunks that may have rows of ascending series within some times, oldest first.
    fn chunks_of(&self, ids: &[u32], times: TimeRange) -> Vec<Chunk> {
        let groups = self.groups_asked(ids, times).into_iter().map(|(source, number)| {
            let group = &self.files[source].file.groups()[number];
            Chunk {
                source,
                group: Some(number),
                bounds: Place { series: group.series, times: group.times },
            }
        });
        let runs = self.runs.iter().zip(self.files.len()..).map(|(run, source)| Chunk {
            source,
            group: None,
            bounds: Place { series: run.extent.series, times: run.extent.times },
        });
        groups.chain(runs.filter(|chunk| chunk.bounds.times.overlaps(&times))).collect()
    }

    fn keys_of(&mut self, chunk: &Chunk) -> Result<Arc<Run>> {
        match chunk.group {
            Some(group) => {
                self.rows_of((chunk.source, GroupPart { group, vector: None }), Wanted::Keys)
            }
            None => Ok(Arc::clone(&self.runs[chunk.source - self.files.len()].run)),
        }
    }
}

/// Calls `on_match` with each of some sorted keys that a run has, and with its first row there.
/// Each side skips ahead to the other, so the cost follows the shorter one.
fn intersect(run: &Run, late: &[LateKey], mut on_match: impl FnMut(LateKey, usize)) {
    for mut late in late.chunk_by(|a, b| a.key.0 == b.key.0) {
        let (mut row, end) = run.rows_of(late[0].key.0, TimeRange::ALL);
        while let Some(first) = late.first() {
            row += run.times[row..end].partition_point(|time| *time < first.key.1);
            if row == end {
                break;
            }
            if run.times[row] == first.key.1 {
                on_match(*first, row);
                late = &late[1..];
            } else {
                late = &late[late.partition_point(|late| late.key.1 < run.times[row])..];
            }
        }
    }
}

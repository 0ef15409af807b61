//! Finds the series that may have rows within the times of a scan, so that it pays nothing for
//! devices or pods that had gone by then.
//!
//! Ids are given in the order in which series appear, so the live ones form few ranges. These come
//! from the bounds of row groups and runs. A long-lived series stretches such bounds over all dead
//! ones, so wide bounds are narrowed by the keys.
//! Invariant: the result includes each series that the scan yields a row or a state of.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use crate::decoded::{Cached, DecodedCache, Part};
use crate::index::Postings;
use crate::scan::ScanRequest;
use crate::tsm::TsmFile;
use crate::version::SuperVersion;

/// A range with no more ids that lack rows is not narrowed.
const GAP_IDS_MAX: usize = 256;
/// The keys of at most so many row groups are read.
const GROUPS_READ_MAX: usize = 32;

/// Returns the live series, or `None` if the times rule out too few. Blocks on the disk.
pub(crate) fn live_series(
    pinned: &SuperVersion,
    request: &ScanRequest,
    cache: &DecodedCache,
) -> Option<Postings> {
    // A closed vnode answers in whole windows, which reach beyond the times.
    if pinned.closed.is_some() {
        return None;
    }
    let (table, times) = (request.table, request.times);
    let (mut live, mut ruled_out, mut sparse_groups) = (Vec::new(), Vec::new(), Vec::new());
    for file in pinned.version.files.iter().map(|stored| &stored.file) {
        for number in file.groups_of(table) {
            let group = &file.groups()[number];
            let gaps = gap_count(group.series, group.series_count as usize);
            if !group.times.overlaps(&times) {
                ruled_out.push(ids_of(group.series));
            } else if gaps > GAP_IDS_MAX && file.content.base().is_none() {
                sparse_groups.push((gaps, file, number));
            } else {
                live.push(ids_of(group.series));
            }
        }
        // The states of a window set stand under one series of their group, which may be dead.
        let sets = file.layers(table).iter().filter(|layer| layer.set().is_some());
        let groups =
            sets.flat_map(|layer| layer.groups()).filter(|group| group.times.overlaps(&times));
        live.extend(groups.map(|group| ids_of(group.series)));
    }
    let (runs, other_runs): (Vec<_>, Vec<_>) =
        pinned.runs.iter().partition(|memory| memory.extent.times.overlaps(&times));
    ruled_out.extend(other_runs.iter().map(|memory| ids_of(memory.extent.series)));
    if ruled_out.is_empty() {
        return None;
    }
    for memory in runs {
        if gap_count(memory.extent.series, memory.extent.series_count) > GAP_IDS_MAX {
            add_ranges(&memory.run.series, &mut live);
        } else {
            live.push(ids_of(memory.extent.series));
        }
    }
    sparse_groups.sort_unstable_by_key(|(gaps, ..)| Reverse(*gaps));
    for (rank, (_, file, number)) in sparse_groups.into_iter().enumerate() {
        match (rank < GROUPS_READ_MAX).then(|| series_of_group(file, number, cache)).flatten() {
            Some(ids) => live.extend_from_slice(ids.ranges()),
            None => live.push(ids_of(file.groups()[number].series)),
        }
    }
    // Scans share the cached order of a list of series, which is worth more than a small saving.
    ruled_out.extend_from_slice(&live);
    let (live, all) = (Postings::from_ranges(live), Postings::from_ranges(ruled_out));
    (live.len() * 2 <= all.len()).then_some(live)
}

fn ids_of((lowest, highest): (u32, u32)) -> Range<u32> {
    lowest..highest.saturating_add(1)
}

fn gap_count(bounds: (u32, u32), series_count: usize) -> usize {
    ids_of(bounds).len().saturating_sub(series_count)
}

/// Returns `None` if its keys cannot be read. The scan reports that if it needs them.
fn series_of_group(file: &TsmFile, group: usize, cache: &DecodedCache) -> Option<Arc<Postings>> {
    if let Some(Cached::Series(ids)) = cache.get(file.mark(), Part::Series { group }) {
        return Some(ids);
    }
    let mut ranges = Vec::new();
    add_ranges(&file.read(&file.groups()[group], &[]).ok()?.series, &mut ranges);
    let ids = Arc::new(Postings::from_ranges(ranges));
    cache.put(file.mark(), Part::Series { group }, Cached::Series(Arc::clone(&ids)));
    Some(ids)
}

/// Covers the sorted series of some rows with short ranges, by one search for each.
fn add_ranges(mut series: &[u32], ranges: &mut Vec<Range<u32>>) {
    while let Some(&first) = series.first() {
        let count = series.partition_point(|id| id.abs_diff(first) as usize <= GAP_IDS_MAX).max(1);
        ranges.push(ids_of((first, series[count - 1])));
        series = &series[count..];
    }
}

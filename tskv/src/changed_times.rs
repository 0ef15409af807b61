//! Which times of a table were changed at which log index, in a bounded number of entries.
//!
//! Invariant: no change is missed. A merged entry has the times of both, and the newer index.

use model::TimeRange;
use model::time::MINUTE_NS;
use model::wire::{Decoded, Reader, Write, malformed};

/// The most ranges that stand for one batch.
const BATCH_RANGES_MAX: usize = 512;
/// A batch in no order is divided into at most this many cells of equal length.
const CELLS_MAX: u64 = 2_048;
/// A gap parts the rows of a batch if it is longer than a minute, or than this share of its times.
const GAP_SHARE: u64 = 16;
/// One pass merges at most this share of the entries.
const MERGED_SHARE: usize = 3;

/// A log index and times that it changed.
type Entry = (u64, TimeRange);

/// Entries in no particular order. Their times may overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ChangedTimes(Vec<Entry>);

/// Returns a few ranges, in order, that hold all of some times.
pub fn ranges_of(times: &[i64]) -> Vec<TimeRange> {
    let hull = times.iter().fold(TimeRange::EMPTY, |hull, time| hull.hull(&point(*time)));
    if hull.min >= hull.max {
        return Vec::from_iter((!times.is_empty()).then_some(hull));
    }
    let mut gap = (width(hull) / GAP_SHARE).clamp(1, MINUTE_NS.unsigned_abs());
    let mut ranges = runs_of(times, gap).unwrap_or_else(|| cells_of(times, hull));
    loop {
        join_ranges(&mut ranges, gap);
        if ranges.len() <= BATCH_RANGES_MAX {
            return ranges;
        }
        gap = gap.saturating_mul(2);
    }
}

/// Sorts ranges, leaves out the empty ones, and joins those that are at most `gap` apart.
pub fn join_ranges(ranges: &mut Vec<TimeRange>, gap: u64) {
    ranges.retain(|times| !times.is_empty());
    ranges.sort_unstable_by_key(|times| times.min);
    ranges.dedup_by(|next, last| {
        let is_near = next.min <= last.max.saturating_add_unsigned(gap);
        if is_near {
            *last = last.hull(next);
        }
        is_near
    });
}

impl ChangedTimes {
    /// Says only that nothing has changed after an index.
    pub(crate) fn all_until(index: u64) -> Self {
        Self(vec![(index, TimeRange::ALL)])
    }

    /// Returns entries, oldest first, that stand for those of several lists.
    pub(crate) fn united<'a>(
        lists: impl IntoIterator<Item = &'a Self>,
        entries_max: usize,
    ) -> Self {
        let mut united = Self(lists.into_iter().flat_map(|list| &list.0).copied().collect());
        united.shrink(entries_max);
        united.0.sort_unstable_by_key(|(index, times)| (*index, times.min));
        united
    }

    // FORMAT: docs/formats/summary.md, v2
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        assert!(self.0.is_sorted_by_key(|(index, _)| *index), "only united entries are stored");
        out.put_varint(self.0.len() as u64);
        for (index, times) in &self.0 {
            out.put_u64(*index);
            out.put_i64(times.min);
            out.put_i64(times.max);
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Decoded<Self> {
        let mut entries = Vec::new();
        for _ in 0..reader.count(24)? {
            entries.push((reader.u64()?, TimeRange { min: reader.i64()?, max: reader.i64()? }));
        }
        if !entries.is_sorted_by_key(|(index, _)| *index)
            || entries.iter().any(|(_, times)| times.is_empty())
        {
            return malformed("changed times out of order");
        }
        Ok(Self(entries))
    }

    pub(crate) fn note(&mut self, index: u64, ranges: &[TimeRange], entries_max: usize) {
        for times in ranges {
            self.0.pop_if(|(_, older)| times.covers(older));
            self.0.push((index, *times));
        }
        self.shrink(entries_max);
    }

    /// Returns an index after which no row within these times has changed.
    pub(crate) fn last_within(&self, times: TimeRange) -> u64 {
        let within = self.0.iter().filter(|(_, changed)| changed.overlaps(&times));
        within.map(|(index, _)| *index).max().unwrap_or(0)
    }

    /// Returns ranges that hold all changes after an index.
    pub(crate) fn after(&self, index: u64) -> impl Iterator<Item = TimeRange> {
        self.0.iter().filter(move |(changed, _)| *changed > index).map(|(_, times)| *times)
    }

    /// Merges neighbours in time. It merges many at once, so that most notes cost only a push.
    fn shrink(&mut self, entries_max: usize) {
        while self.0.len() > entries_max.max(1) {
            let now = self.last_within(TimeRange::ALL);
            // Merging makes times look newer than they are. That matters less the older both are.
            let harm = |one: &Entry, other: &Entry| {
                let (index, newer) = if one.0 > other.0 { one } else { other };
                (width(one.1.hull(&other.1)) - width(*newer)) as f64 / ((now - index) as f64 + 1.0)
            };
            self.0.sort_by_key(|(_, times)| times.min);
            let mut harms: Vec<f64> = self.0.windows(2).map(|two| harm(&two[0], &two[1])).collect();
            let mut merges_left = harms.len().div_ceil(MERGED_SHARE);
            let harm_max = *harms.select_nth_unstable_by(merges_left - 1, f64::total_cmp).1;
            self.0.dedup_by(|next, last| {
                let merges = merges_left > 0 && harm(last, next) <= harm_max;
                if merges {
                    *last = (last.0.max(next.0), last.1.hull(&next.1));
                    merges_left -= 1;
                }
                merges
            });
        }
    }
}

/// Returns the hulls of runs in which no time is far from those before it, unless they are many.
fn runs_of(times: &[i64], gap: u64) -> Option<Vec<TimeRange>> {
    let (mut runs, mut run) = (Vec::new(), point(*times.first()?));
    for &time in times {
        if time >= run.max && time.abs_diff(run.max) <= gap {
            run.max = time;
        } else if !run.contains(time) {
            if runs.len() == BATCH_RANGES_MAX {
                return None;
            }
            runs.push(std::mem::replace(&mut run, point(time)));
        }
    }
    runs.push(run);
    Some(runs)
}

fn cells_of(times: &[i64], hull: TimeRange) -> Vec<TimeRange> {
    let shift = u64::BITS - (width(hull) / CELLS_MAX).leading_zeros();
    let mut cells = vec![TimeRange::EMPTY; (width(hull) >> shift) as usize + 1];
    for time in times {
        let cell = &mut cells[(time.abs_diff(hull.min) >> shift) as usize];
        *cell = cell.hull(&point(*time));
    }
    cells
}

fn point(time: i64) -> TimeRange {
    TimeRange { min: time, max: time }
}

fn width(times: TimeRange) -> u64 {
    times.max.abs_diff(times.min)
}

#[cfg(test)]
mod tests {
    use model::time::{DAY_NS, SECOND_NS};
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn no_change_is_missed() {
        let mut random = StdRng::seed_from_u64(1);
        let (mut changed, mut all) = (ChangedTimes::default(), Vec::new());
        for index in 1..200 {
            let (rows, shift) = (1 << random.random_range(0..11), random.random_range(0..64));
            let times: Vec<i64> = (0..rows).map(|_| random.random::<i64>() >> shift).collect();
            changed.note(index, &ranges_of(&times), 64);
            all.extend(times.into_iter().map(|time| (index, time)));
        }
        assert!(changed.0.len() <= 64);
        for (index, time) in all {
            assert!(changed.after(index - 1).any(|times| times.contains(time)));
        }
    }

    #[test]
    fn a_late_row_is_a_range_of_its_own() {
        for rows in [10, 10_000] {
            let times: Vec<i64> = (0..rows).chain([-DAY_NS]).collect();
            let late = TimeRange { min: -DAY_NS, max: -DAY_NS };
            assert_eq!(ranges_of(&times), [late, TimeRange { min: 0, max: rows - 1 }]);
        }
    }

    #[test]
    fn rows_that_keep_arriving_leave_history_unchanged_and_late_rows_apart() {
        let mut changed = ChangedTimes::default();
        changed.note(1, &[TimeRange { min: -400 * DAY_NS, max: 0 }], 1_024);
        let late: Vec<i64> = (-300..0).map(|day| day * DAY_NS).collect();
        for index in 2..10_000 {
            let now = [index as i64 * SECOND_NS];
            changed.note(index, &ranges_of(if index == 8_000 { &late } else { &now }), 1_024);
        }
        let old: Vec<_> = changed.after(1).filter(|times| times.min < 0).map(width).collect();
        assert_eq!(old, [0; 300]);
    }
}

//! How many rows a reading expects, told from statistics alone.

use model::TimeRange;

use super::{RowReader, RunSource};
use crate::memcache::Extent;
use crate::tsm::RowGroup;

/// Of so many series the rows that will come are added up one by one.
const SERIES_EXPECTED_MAX: usize = 256;
/// Rows in memory are counted if that takes no more searches of a run for a series.
const SEARCHES_MAX: usize = 16;
/// So many row groups are few to decode.
const GROUPS_FEW: usize = 16;

/// About how many rows of a series there are, and how many bytes of values they take decoded.
#[derive(Clone, Copy, Default)]
pub(super) struct Estimate {
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

impl Estimate {
    /// Returns the mean of rows in memory.
    pub(super) fn mean(runs: &[RunSource], series: usize) -> Estimate {
        let rows: usize = runs.iter().map(|source| source.run.rows()).sum();
        let bytes: usize = runs.iter().map(|source| source.run.bytes()).sum();
        Estimate { rows: rows.div_ceil(series), bytes: bytes.div_ceil(series) }
    }

    /// Returns how many series of one size can be added before a limit is passed.
    pub(super) fn room_for(self, one: Self, limit: Self) -> usize {
        let count = |left: Option<usize>, each: usize| {
            left.map_or(0, |left| left.checked_div(each).unwrap_or(usize::MAX))
        };
        count(limit.rows.checked_sub(self.rows), one.rows)
            .min(count(limit.bytes.checked_sub(self.bytes), one.bytes))
    }
}

impl RowReader {
    /// Returns about how many rows will come: those of a row group or a run are taken to lie evenly among its
    /// series and over its times.
    pub(crate) fn rows_expected(&self) -> usize {
        let series = &self.series[self.next_series..self.end_series];
        if series.len() > SERIES_EXPECTED_MAX {
            return self.sought.share_of(self.rows_of_all());
        }
        let of_one = |group: &RowGroup| self.within(group) / f64::from(group.series_count.max(1));
        let in_files = series.iter().map(|id| self.groups_of(*id).map(of_one).sum::<f64>().ceil());
        let in_memory = self.runs.iter().map(|source| {
            if series.len() * self.runs.len() <= SEARCHES_MAX {
                let rows = series.iter().map(|id| source.run.rows_of(*id, self.times));
                return rows.map(|(start, end)| end - start).sum::<usize>() as f64;
            }
            let Extent { series: (lowest, highest), series_count, .. } = source.extent;
            let asked = series.iter().filter(|id| (lowest..=highest).contains(id)).count();
            self.within_run(source) * asked.min(series_count) as f64 / series_count as f64
        });
        self.sought.share_of(in_files.chain(in_memory).sum::<f64>() as usize)
    }

    /// Returns about how many rows all series of the table have within the times.
    pub(crate) fn rows_of_all(&self) -> usize {
        let in_files = self.files.iter().flat_map(|source| {
            source.groups.iter().map(|number| self.within(&source.file.groups()[*number]))
        });
        in_files.chain(self.runs.iter().map(|source| self.within_run(source))).sum::<f64>() as usize
    }

    fn within(&self, group: &RowGroup) -> f64 {
        let evenly = f64::from(group.rows) * share(&group.times, &self.times);
        // An instant that is asked for is likely one at which the series report.
        let is_instant = self.times.min == self.times.max;
        if is_instant { evenly.max(group.series_count.into()) } else { evenly }
    }

    fn within_run(&self, source: &RunSource) -> f64 {
        (source.run.rows() as f64 * share(&source.extent.times, &self.times)).ceil()
    }

    /// Returns whether few series are asked for, in few row groups, and none from a cold store.
    pub(crate) fn reads_little(&self) -> bool {
        let series = &self.series[self.next_series..self.end_series];
        let groups = || series.iter().flat_map(|id| self.groups_of(*id));
        series.len() <= SERIES_EXPECTED_MAX
            && groups().nth(GROUPS_FEW).is_none()
            && !self.reads_cold_rows()
    }

    /// Returns whether some of its files lie in a cold store.
    pub(crate) fn reads_cold_rows(&self) -> bool {
        self.files.iter().any(|source| source.file.content.base().is_some())
    }

    /// Returns how many of some series, at least the first, are known to have the first's estimate.
    pub(super) fn count_alike(&self, series: &[u32]) -> usize {
        if self.rank.is_some() || (self.in_memory.is_none() && !self.runs.is_empty()) {
            return 1;
        }
        let first = series[0];
        let bounds = self.files.iter().filter_map(|source| {
            let of = |number: &usize| source.file.groups()[*number].series;
            let at = source.groups.partition_point(|number| of(number).1 < first);
            let (lowest, highest) = of(source.groups.get(at)?);
            // The last series of a row group may go on in the next.
            Some(if lowest > first { lowest } else { highest })
        });
        bounds.min().map_or(series.len(), |end| series.partition_point(|id| *id < end).max(1))
    }

    /// Returns about how much a series holds.
    pub(super) fn estimate(&self, series: u32) -> Estimate {
        let mut all = Estimate::default();
        for group in self.groups_of(series) {
            let share = group.series_count.max(1) as usize;
            all.rows += (group.rows as usize).div_ceil(share);
            all.bytes += group.value_bytes(&self.fields).div_ceil(share);
        }
        if let Some(mean) = self.in_memory {
            return Estimate { rows: all.rows + mean.rows, bytes: all.bytes + mean.bytes };
        }
        for source in &self.runs {
            let (start, end) = source.run.rows_of(series, self.times);
            all.rows += end - start;
            all.bytes += (end - start) * self.fields.len() * 8 + source.run.text_bytes(start, end);
        }
        all
    }
}

/// Returns how much of some times lies within others, 0 to 1.
pub(crate) fn share(times: &TimeRange, within: &TimeRange) -> f64 {
    let length = |times: &TimeRange| times.max.saturating_sub(times.min) as f64 + 1.0;
    let shared = times.intersect(within);
    if shared.is_empty() { 0.0 } else { length(&shared) / length(times) }
}

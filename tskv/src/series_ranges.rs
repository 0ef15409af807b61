//! A set of time ranges for each series, which is searched by series and time.
//!
//! Invariant: the ranges are sorted, and those of one series neither overlap nor adjoin.

use model::TimeRange;

/// Time ranges, each with the id of its series.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SeriesRanges(Vec<(u32, TimeRange)>);

impl FromIterator<(u32, TimeRange)> for SeriesRanges {
    fn from_iter<I: IntoIterator<Item = (u32, TimeRange)>>(ranges: I) -> Self {
        let mut ranges: Vec<_> =
            ranges.into_iter().filter(|(_, times)| !times.is_empty()).collect();
        // The stable sort merges lists that are sorted already.
        ranges.sort_by_key(|(id, times)| (*id, times.min));
        ranges.dedup_by(|next, last| {
            let joins = next.0 == last.0 && next.1.min <= last.1.max.saturating_add(1);
            if joins {
                last.1 = last.1.hull(&next.1);
            }
            joins
        });
        Self(ranges)
    }
}

impl SeriesRanges {
    pub(crate) fn as_slice(&self) -> &[(u32, TimeRange)] {
        &self.0
    }

    /// Returns the parts of the ranges that the series from `lowest` to `highest` have in some times.
    pub(crate) fn within(
        &self,
        (lowest, highest): (u32, u32),
        times: TimeRange,
    ) -> impl Iterator<Item = TimeRange> {
        let first = self.0.partition_point(|(id, range)| (*id, range.max) < (lowest, times.min));
        self.0[first..]
            .iter()
            .take_while(move |(id, range)| (*id, range.min) <= (highest, times.max))
            .map(move |(_, range)| range.intersect(&times))
            .filter(|range| !range.is_empty())
    }

    /// Returns the ranges of one series after another.
    pub(crate) fn by_series(&self) -> impl Iterator<Item = &[(u32, TimeRange)]> {
        self.0.chunk_by(|a, b| a.0 == b.0)
    }
}

/// Returns one range that covers some of a series, of which there must be one.
pub(crate) fn hull(ranges: &[(u32, TimeRange)]) -> (u32, TimeRange) {
    (ranges[0].0, ranges[0].1.hull(&ranges[ranges.len() - 1].1))
}

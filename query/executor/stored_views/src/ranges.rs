//! Sets of windows. Invariant: the ranges are in order, not empty, and do not touch.

use model::TimeRange;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ranges(Vec<TimeRange>);

impl FromIterator<TimeRange> for Ranges {
    fn from_iter<I: IntoIterator<Item = TimeRange>>(ranges: I) -> Self {
        Self(ranges.into_iter().collect()).bridged(1)
    }
}

impl Ranges {
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = TimeRange> {
        self.0.iter().copied()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn hull(&self) -> TimeRange {
        self.iter().fold(TimeRange::EMPTY, |all, range| all.hull(&range))
    }

    pub(crate) fn with(&self, more: impl IntoIterator<Item = TimeRange>) -> Self {
        self.iter().chain(more).collect()
    }

    pub(crate) fn within(&self, bounds: TimeRange) -> Self {
        self.iter().map(|range| range.intersect(&bounds)).collect()
    }

    pub(crate) fn without(&self, gone: TimeRange) -> Self {
        let [before, after] = around(gone);
        self.within(before).with(self.within(after).0)
    }

    /// Joins the ranges whose ends are at most so far apart.
    pub(crate) fn bridged(mut self, distance: u64) -> Self {
        cluster::join_ranges(&mut self.0, distance);
        self
    }

    /// Joins the nearest ranges until at most so many are left.
    pub(crate) fn at_most(self, count: usize) -> Self {
        let Some(excess) = self.0.len().checked_sub(count + 1) else { return self };
        let mut gaps: Vec<_> =
            self.0.windows(2).map(|two| two[1].min.abs_diff(two[0].max)).collect();
        self.bridged(*gaps.select_nth_unstable(excess).1)
    }
}

/// Returns all that lies before a range, and all that lies after it.
pub(crate) fn around(range: TimeRange) -> [TimeRange; 2] {
    let before = range.min.checked_sub(1).map(|max| TimeRange { max, ..TimeRange::ALL });
    let after = range.max.checked_add(1).map(|min| TimeRange { min, ..TimeRange::ALL });
    [before, after].map(|side| side.unwrap_or(TimeRange::EMPTY))
}

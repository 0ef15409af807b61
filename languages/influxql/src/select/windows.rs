//! The windows of `GROUP BY time()`. A query without them has one window: its time range.

use crate::condition::TimeRange;
use crate::time::{SECOND, Zone};

/// Shorter pieces of windows are not worth aggregating apart.
const PIECE_MIN: i64 = 60 * SECOND;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Windows {
    pub(super) times: TimeRange,
    /// The length of a window, or 0.
    pub(super) interval: i64,
    pub(super) offset: i64,
    pub(super) zone: Option<Zone>,
}

/// Intervals of equal length, each of which lies within one window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grid {
    /// The length in nanoseconds; 0 if there is only one window.
    pub step: i64,
    /// The start of one of the intervals, at least 0 and less than `step`.
    pub origin: i64,
}

impl Windows {
    /// Returns the window of a time.
    pub(super) fn around(&self, time: i64) -> TimeRange {
        if self.interval == 0 {
            return self.times;
        }
        let window = self.by_clock(time);
        // Where clocks are put back to the start of a window, that window goes on.
        let before = self.zone.as_ref().map(|_| self.by_clock(window.min.saturating_sub(1)));
        before.filter(|before| before.max >= time).unwrap_or(window)
    }

    fn by_clock(&self, time: i64) -> TimeRange {
        let narrow = |wide: i128| wide.clamp(i64::MIN.into(), i64::MAX.into()) as i64;
        let offset_at =
            |time| i128::from(self.zone.as_ref().map_or(0, |zone| zone.offset_at(narrow(time))));
        let (interval, offset) = (i128::from(self.interval), i128::from(self.offset));
        let shifted = i128::from(time) - offset;
        let ahead = offset_at(shifted);
        let start = shifted - (shifted + ahead).rem_euclid(interval);
        let end = start + interval;
        // A window in which the clocks are changed is as much longer or shorter.
        let change = |edge| Some(ahead - offset_at(edge)).filter(|by| by.abs() < interval);
        let moves = |by: &i128| *by > 0 || offset_at(end + by) == offset_at(end);
        TimeRange {
            min: narrow(start + change(start).unwrap_or(0) + offset).min(time),
            max: narrow(end + change(end).filter(moves).unwrap_or(0) + offset - 1).max(time),
        }
    }

    /// Returns the time that rows show for the window of a time.
    pub(super) fn label(&self, time: i64) -> i64 {
        let start = self.around(time).min;
        if start <= TimeRange::ALL.min { 0 } else { start }
    }

    /// Returns the window after or before one, unless time ends there.
    pub(super) fn beside(&self, window: TimeRange, ascending: bool) -> Option<TimeRange> {
        if ascending {
            let min = window.max.checked_add(1)?;
            Some(TimeRange { min, max: self.around(min).max })
        } else {
            let max = window.min.checked_sub(1)?;
            Some(TimeRange { min: self.around(max).min, max })
        }
    }

    /// Splits items that are sorted by time into those of each window.
    pub(super) fn split<'a, T>(
        &'a self,
        mut items: &'a mut [T],
        time: impl Fn(&T) -> i64 + 'a,
    ) -> impl Iterator<Item = &'a mut [T]> {
        std::iter::from_fn(move || {
            let window = self.around(time(items.first()?));
            let within = |item: &&T| self.interval == 0 || window.contains(time(item));
            let count = items.iter().take_while(within).count();
            items.split_off_mut(..count)
        })
    }

    /// Returns a grid for the windows within `times`, unless the zone would make it too fine.
    pub(super) fn grid(&self, times: TimeRange) -> Option<Grid> {
        if self.interval == 0 {
            return Some(Grid { step: 0, origin: 0 });
        }
        Grid { step: self.interval, origin: self.offset }.in_zone(self.zone.as_ref(), times)
    }
}

impl Grid {
    /// Returns a grid in UTC that divides this one of a zone's clocks, unless it would be too fine.
    #[must_use]
    pub fn in_zone(self, zone: Option<&Zone>, times: TimeRange) -> Option<Self> {
        let (min, max) = (times.min.saturating_sub(self.step), times.max.saturating_add(self.step));
        let changes = zone.map(|zone| zone.changes(min, max)).unwrap_or_default();
        let step = changes.into_iter().fold(self.step, greatest_common_divisor);
        (step >= PIECE_MIN.min(self.step))
            .then(|| Self { step, origin: self.origin.rem_euclid(step) })
    }
}

fn greatest_common_divisor(left: i64, right: i64) -> i64 {
    if right == 0 { left.abs() } else { greatest_common_divisor(right, left % right) }
}

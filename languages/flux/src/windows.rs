//! The arithmetic of windows. They are numbered from 1970 on the clocks of a location, and neither
//! their starts nor their stops ever decrease with the number.

use std::ops::Range;

use crate::error::{Result, invalid, over_limit};
use crate::time::{Duration, Location, saturate};

/// The windows that one table is filled with.
pub(crate) const WINDOWS_MAX: u64 = 10_000_000;

/// The times from `start` to before `stop`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Bounds {
    pub(crate) start: i64,
    pub(crate) stop: i64,
}

#[derive(Clone)]
pub(crate) struct Windows {
    pub(crate) every: Duration,
    pub(crate) period: Duration,
    pub(crate) offset: Duration,
    pub(crate) location: Location,
}

impl Bounds {
    pub(crate) const ALL: Self = Self { start: i64::MIN, stop: i64::MAX };

    pub(crate) fn is_empty(self) -> bool {
        self.start >= self.stop
    }

    pub(crate) fn contains(self, time: i64) -> bool {
        self.start <= time && time < self.stop
    }

    pub(crate) fn intersect(self, other: Self) -> Self {
        Self { start: self.start.max(other.start), stop: self.stop.min(other.stop) }
    }

    pub(crate) fn union(self, other: Self) -> Self {
        Self { start: self.start.min(other.start), stop: self.stop.max(other.stop) }
    }
}

impl Windows {
    /// Makes windows that follow each other without a gap.
    pub(crate) fn new(every: Duration, location: Location) -> Result<Self> {
        if every.approximate() <= 0 {
            return invalid("a duration used as an interval must be greater than 0");
        }
        if every.months != 0 && every.nanoseconds != 0 {
            return invalid("a duration used as an interval cannot mix months with shorter units");
        }
        Ok(Self { every, period: every, offset: Duration::ZERO, location })
    }

    pub(crate) fn get(&self, index: i64) -> Bounds {
        if self.every == Duration::INFINITE {
            let edge = |is_past| if is_past { i64::MIN } else { i64::MAX };
            return Bounds { start: edge(index <= 0), stop: edge(index < 0) };
        }
        // Clocks that lag behind UTC move the origin before months are added, as in InfluxDB.
        let lag = -i128::from(self.location.offset.min(0));
        let origin = i128::from(self.offset.after(0)) + lag;
        let months = Duration { months: self.every.months.saturating_mul(index), nanoseconds: 0 };
        let base = origin + i128::from(self.every.nanoseconds) * i128::from(index);
        let start = months.after_wide(base);
        let [start, stop] = [start, self.period.after_wide(start)]
            .map(|clock| self.location.time(saturate(clock - lag)));
        Bounds { start: start.min(stop), stop: start.max(stop) }
    }

    /// Returns the number of the last window that starts at or before a time.
    pub(crate) fn index_at(&self, time: i64) -> i64 {
        self.first(time, |window| window.start > time.min(i64::MAX - 1)).saturating_sub(1)
    }

    pub(crate) fn truncate(&self, time: i64) -> i64 {
        self.get(self.index_at(time)).start
    }

    /// Returns the number of the first window that stops after a time.
    pub(crate) fn first_after(&self, time: i64) -> i64 {
        self.first(time, |window| window.stop > time)
    }

    /// Returns the numbers of the windows that overlap some times.
    pub(crate) fn overlapping(&self, bounds: Bounds) -> Result<Range<i64>> {
        if bounds.is_empty() {
            return Ok(0..0);
        }
        let indexes = self.first_after(bounds.start)
            ..self.first(bounds.stop, |window| window.start >= bounds.stop);
        if indexes.end.abs_diff(indexes.start) > WINDOWS_MAX {
            return over_limit(format!(
                "there are more than {WINDOWS_MAX} windows; use a longer every, a shorter range or createEmpty: false"
            ));
        }
        Ok(indexes)
    }

    /// Returns the windows that overlap some times, cut to those.
    pub(crate) fn within(&self, bounds: Bounds) -> Result<impl Iterator<Item = Bounds> + '_> {
        Ok(self
            .overlapping(bounds)?
            .map(move |index| self.get(index).intersect(bounds))
            .filter(|window| !window.is_empty()))
    }

    /// Finds the first window that is late enough, searching outward from the time `near`.
    fn first(&self, near: i64, is_late: impl Fn(Bounds) -> bool) -> i64 {
        let guess = self
            .location
            .clock(near)
            .saturating_sub(self.offset.approximate())
            .div_euclid(self.every.approximate());
        let (mut early, mut late, mut step) =
            (guess.saturating_sub(1), guess.saturating_add(1), 1_i64);
        while early > i64::MIN && is_late(self.get(early)) {
            (early, late, step) = (early.saturating_sub(step), early, step.saturating_mul(2));
        }
        while late < i64::MAX && !is_late(self.get(late)) {
            (early, late, step) = (late, late.saturating_add(step), step.saturating_mul(2));
        }
        while late.abs_diff(early) > 1 {
            let middle = early.midpoint(late);
            if is_late(self.get(middle)) {
                late = middle;
            } else {
                early = middle;
            }
        }
        late
    }
}

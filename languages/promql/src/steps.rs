//! The times at which an expression is evaluated, and the windows of samples that belong to them.

use std::ops::{Range, RangeInclusive};

use crate::error::{Error, Result};

/// The most intervals between the steps of a query.
const STEPS_MAX: i64 = 11_000;
/// The most steps of a subquery: a week in seconds, or years in minutes.
const SUBQUERY_STEPS_MAX: i64 = 4_000_000;
/// No time is further from 1970, so that sums of times and durations cannot overflow.
pub(crate) const TIME_MS_MAX: i64 = 1 << 56;

/// Evenly spaced times, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Steps {
    pub(crate) start_ms: i64,
    /// The end as requested; the last step may be earlier.
    pub(crate) end_ms: i64,
    /// Zero for an instant query.
    pub(crate) step_ms: i64,
    pub(crate) count: usize,
}

impl Steps {
    /// Returns the one step of an instant query.
    pub fn instant(time_ms: i64) -> Self {
        let time_ms = time_ms.clamp(-TIME_MS_MAX, TIME_MS_MAX);
        Self { start_ms: time_ms, end_ms: time_ms, step_ms: 0, count: 1 }
    }

    /// Returns the steps of a range query. Fails if there are none or too many.
    pub fn range(times_ms: RangeInclusive<i64>, step_ms: i64) -> Result<Self> {
        let [start_ms, end_ms] =
            [*times_ms.start(), *times_ms.end()].map(|ms| ms.clamp(-TIME_MS_MAX, TIME_MS_MAX));
        let problem = if end_ms < start_ms {
            "invalid parameter \"end\": end timestamp must not be before start time"
        } else if step_ms <= 0 {
            "invalid parameter \"step\": zero or negative query resolution step widths are not \
             accepted. Try a positive integer"
        } else if (end_ms - start_ms) / step_ms > STEPS_MAX {
            "exceeded maximum resolution of 11,000 points per timeseries. Try decreasing the query \
             resolution (?step=XX)"
        } else {
            let count = ((end_ms - start_ms) / step_ms) as usize + 1;
            return Ok(Self { start_ms, end_ms, step_ms: step_ms.min(4 * TIME_MS_MAX), count });
        };
        Err(Error::Invalid(problem.to_owned()))
    }

    /// Returns whether these are the steps of an instant query.
    pub fn is_instant(&self) -> bool {
        self.step_ms == 0
    }

    /// Returns how many steps there are.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns the time of a step.
    pub fn time_ms(&self, step: usize) -> i64 {
        self.start_ms + step as i64 * self.step_ms
    }
}

/// A window for each step. A window holds the samples after its start, up to and including its end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Windows {
    pub(crate) first_end_ms: i64,
    /// Zero if all windows are the same.
    pub(crate) step_ms: i64,
    pub(crate) range_ms: i64,
    pub(crate) count: usize,
}

impl Windows {
    pub(crate) fn end_ms(&self, step: usize) -> i64 {
        self.first_end_ms + step as i64 * self.step_ms
    }

    /// Returns the times from the first window to the last.
    pub(crate) fn times_ms(&self) -> RangeInclusive<i64> {
        self.first_end_ms - self.range_ms + 1..=self.end_ms(self.count.saturating_sub(1))
    }

    /// Returns the steps whose windows lie wholly within the times.
    pub(crate) fn within(&self, times_ms: &RangeInclusive<i64>) -> Range<usize> {
        self.ending(times_ms.start().saturating_add(self.range_ms - 1), *times_ms.end())
    }

    /// Returns the steps whose windows overlap the times.
    pub(crate) fn overlapping(&self, times_ms: &RangeInclusive<i64>) -> Range<usize> {
        self.ending(*times_ms.start(), times_ms.end().saturating_add(self.range_ms - 1))
    }

    fn ending(&self, low_ms: i64, high_ms: i64) -> Range<usize> {
        let ended_by = |time_ms: i64| match time_ms.saturating_sub(self.first_end_ms) {
            ..0 => 0,
            _ if self.step_ms == 0 => self.count,
            after => ((after / self.step_ms) as usize + 1).min(self.count),
        };
        let first = ended_by(low_ms.saturating_sub(1));
        first..ended_by(high_ms).max(first)
    }

    /// Returns the steps of a subquery: the multiples of its step within the windows.
    pub(crate) fn inner_steps(&self, step_ms: i64) -> Result<Steps> {
        let (low_ms, end_ms) = self.times_ms().into_inner();
        let start_ms = ((low_ms - 1).div_euclid(step_ms) + 1) * step_ms;
        let count = if self.count == 0 { 0 } else { (end_ms - start_ms).div_euclid(step_ms) + 1 };
        if count > SUBQUERY_STEPS_MAX {
            return Err(Error::Limit(format!(
                "a subquery has {count} steps, more than {SUBQUERY_STEPS_MAX}: use a larger step"
            )));
        }
        Ok(Steps { start_ms, end_ms, step_ms, count: count.max(0) as usize })
    }
}

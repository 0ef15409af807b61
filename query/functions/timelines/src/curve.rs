//! The value of a series between two readings, and the area below it.

use serde::{Deserialize, Serialize};

/// A value at a time. All readings of a series count time in the same unit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Reading {
    pub time: i64,
    pub value: f64,
}

impl Reading {
    /// Returns the distance to a time. Two times may lie more than `i64::MAX` apart.
    #[inline]
    pub fn distance(self, time: i64) -> f64 {
        time.abs_diff(self.time) as f64
    }
}

/// What a series does between two readings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Hash, Serialize, Deserialize)]
pub enum Method {
    /// It holds the earlier value.
    Locf,
    /// It follows a straight line.
    Linear,
}

impl Method {
    /// Returns the reading that is assumed at a time from `before` up to `after`.
    #[inline]
    pub fn reading_at(self, before: Reading, after: Reading, time: i64) -> Reading {
        let value = match self {
            _ if time == after.time => after.value,
            Self::Linear if time != before.time && before.value != after.value => {
                let share = before.distance(time) / before.distance(after.time);
                before.value + (after.value - before.value) * share
            }
            Self::Locf | Self::Linear => before.value,
        };
        Reading { time, value }
    }

    /// Returns the area between two consecutive readings.
    #[inline]
    pub fn area(self, before: Reading, after: Reading) -> f64 {
        let height = match self {
            Self::Locf => before.value,
            Self::Linear => (before.value + after.value) / 2.0,
        };
        height * before.distance(after.time)
    }
}

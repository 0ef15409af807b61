//! The unit of times that are written as numbers.

use std::ops::Range;

use model::time::{HOUR_NS, MICROSECOND_NS, MILLISECOND_NS, MINUTE_NS, SECOND_NS};

/// The unit of times that are written as numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    /// Nanoseconds.
    Ns,
    /// Microseconds.
    Us,
    /// Milliseconds.
    Ms,
    /// Seconds.
    S,
    /// Minutes.
    Minutes,
    /// Hours.
    Hours,
    /// The size of each number decides, as in InfluxDB 3.
    Auto,
    /// Nanoseconds, because the sender has named no unit. A number that is a time of our years in a
    /// larger unit is refused, instead of being stored in 1970.
    Unstated,
}

/// From 2010 to May 2033, in seconds. It leaves out the round numbers with which people try nanoseconds.
const OUR_YEARS_SECONDS: Range<i64> = 1_262_304_000..1_999_987_200;

impl Precision {
    /// Reads a precision by its name, in capitals or not.
    pub fn named(name: &str) -> Option<Self> {
        Some(match name.to_lowercase().as_str() {
            "" | "ns" | "n" | "nanosecond" => Self::Ns,
            "us" | "u" | "µ" | "µs" | "microsecond" => Self::Us,
            "ms" | "millisecond" => Self::Ms,
            "s" | "second" => Self::S,
            "m" => Self::Minutes,
            "h" => Self::Hours,
            "auto" => Self::Auto,
            _ => return None,
        })
    }

    /// Returns the nanoseconds of the unit that a time is in.
    #[inline]
    pub fn unit_ns(self, time: i64) -> i64 {
        match (self, time.unsigned_abs()) {
            (Self::Hours, _) => HOUR_NS,
            (Self::Minutes, _) => MINUTE_NS,
            (Self::S, _) | (Self::Auto, ..5_000_000_000) => SECOND_NS,
            (Self::Ms, _) | (Self::Auto, ..5_000_000_000_000) => MILLISECOND_NS,
            (Self::Us, _) | (Self::Auto, ..5_000_000_000_000_000) => MICROSECOND_NS,
            (Self::Ns | Self::Auto | Self::Unstated, _) => 1,
        }
    }

    /// Refuses a time whose unit the sender has probably forgotten to name.
    ///
    /// # Errors
    /// The reason, with the unit.
    #[inline]
    pub fn check(self, time: i64) -> Result<(), String> {
        if self != Self::Unstated || time >= OUR_YEARS_SECONDS.end * 1_000_000 {
            return Ok(());
        }
        let units = [("s", 1), ("ms", 1_000), ("us", 1_000_000)];
        match units.iter().find(|(_, per_second)| OUR_YEARS_SECONDS.contains(&(time / per_second)))
        {
            Some((unit, _)) => Err(format!(
                "in nanoseconds the time {time} lies in 1970: name its unit with precision={unit}, or with precision=ns"
            )),
            None => Ok(()),
        }
    }
}

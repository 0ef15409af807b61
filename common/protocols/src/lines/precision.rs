//! The unit of times that are written as numbers.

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
}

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
            (Self::Ns | Self::Auto, _) => 1,
        }
    }
}

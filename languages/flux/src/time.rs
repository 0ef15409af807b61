//! Times, durations and locations. A time is nanoseconds since 1970; arithmetic on it saturates.

use std::fmt::{self, Display, Formatter};

use influxql::Zone;
use jiff::civil::{Date, DateTime};
use jiff::tz::Offset;
use jiff::{Span, Timestamp};

use crate::error::{Error, Result, invalid};

pub(crate) const SECOND_NS: i64 = 1_000_000_000;
pub(crate) const DAY_NS: i64 = 86_400 * SECOND_NS;
/// A twelfth of 365.25 days.
const MONTH_NS: i64 = DAY_NS / 16 * 487;

const UNITS: [(&str, Duration); 11] = [
    ("y", Duration { months: 12, nanoseconds: 0 }),
    ("mo", Duration::MONTH),
    ("w", Duration::fixed(7 * DAY_NS)),
    ("d", Duration::DAY),
    ("h", Duration::fixed(3600 * SECOND_NS)),
    ("m", Duration::fixed(60 * SECOND_NS)),
    ("s", Duration::SECOND),
    ("ms", Duration::fixed(1_000_000)),
    ("us", Duration::fixed(1000)),
    ("µs", Duration::fixed(1000)),
    ("ns", Duration::fixed(1)),
];

/// A length of time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Duration {
    /// Months of the calendar, which are added first.
    pub months: i64,
    /// The part that has a fixed length.
    pub nanoseconds: i64,
}

/// The clocks of a zone, or of UTC, set ahead by `offset` nanoseconds.
#[derive(Clone, Default)]
pub(crate) struct Location {
    pub(crate) zone: Option<Zone>,
    pub(crate) offset: i64,
}

impl Duration {
    pub(crate) const ZERO: Self = Self::fixed(0);
    pub(crate) const SECOND: Self = Self::fixed(SECOND_NS);
    pub(crate) const DAY: Self = Self::fixed(DAY_NS);
    pub(crate) const MONTH: Self = Self { months: 1, nanoseconds: 0 };
    pub(crate) const INFINITE: Self = Self::fixed(i64::MAX);

    /// Reads a duration such as `-1mo12h`.
    pub fn parse(text: &str) -> Result<Self> {
        let (sign, digits) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
        match Self::parse_unsigned(digits) {
            Some(duration) => Ok(duration.times(sign)),
            None => invalid(format!("invalid duration \"{text:.100}\"; write one such as 1h30m")),
        }
    }

    fn parse_unsigned(mut rest: &str) -> Option<Self> {
        let mut sum = Self::ZERO;
        loop {
            let (count, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
            let (name, after) =
                after.split_at(after.find(|c: char| c.is_ascii_digit()).unwrap_or(after.len()));
            let (count, (_, unit)) =
                (count.parse().ok()?, UNITS.iter().find(|(own, _)| *own == name)?);
            sum.months = sum.months.checked_add(unit.months.checked_mul(count)?)?;
            sum.nanoseconds = sum.nanoseconds.checked_add(unit.nanoseconds.checked_mul(count)?)?;
            if after.is_empty() {
                return Some(sum);
            }
            rest = after;
        }
    }

    pub(crate) const fn fixed(nanoseconds: i64) -> Self {
        Self { months: 0, nanoseconds }
    }

    pub(crate) fn times(self, factor: i64) -> Self {
        Self {
            months: self.months.saturating_mul(factor),
            nanoseconds: self.nanoseconds.saturating_mul(factor),
        }
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            months: self.months.saturating_add(other.months),
            nanoseconds: self.nanoseconds.saturating_add(other.nanoseconds),
        }
    }

    /// Returns the nanoseconds, with months of the average length.
    pub(crate) fn approximate(self) -> i64 {
        self.months.saturating_mul(MONTH_NS).saturating_add(self.nanoseconds)
    }

    /// Adds this to a time. A day that the month lacks becomes its last day.
    pub(crate) fn after(self, time: i64) -> i64 {
        saturate(self.after_wide(time.into()))
    }

    pub(crate) fn after_wide(self, mut time: i128) -> i128 {
        if self.months != 0 {
            let moved = || {
                let start = Offset::UTC
                    .to_datetime(Timestamp::from_nanosecond(time.clamp(-(1 << 67), 1 << 67))?);
                Offset::UTC.to_timestamp(start.checked_add(Span::new().try_months(self.months)?)?)
            };
            time = moved().map_or(
                time + i128::from(self.months) * i128::from(MONTH_NS),
                Timestamp::as_nanosecond,
            );
        }
        time + i128::from(self.nanoseconds)
    }
}

impl Display for Duration {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if *self == Self::ZERO {
            return f.write_str("0ns");
        }
        if self.approximate() < 0 {
            f.write_str("-")?;
        }
        let (mut months, mut nanoseconds) =
            (self.months.unsigned_abs(), self.nanoseconds.unsigned_abs());
        for (name, unit) in UNITS {
            let rest = if unit.months == 0 { &mut nanoseconds } else { &mut months };
            let size = (unit.months + unit.nanoseconds).unsigned_abs();
            if *rest >= size {
                write!(f, "{}{name}", *rest / size)?;
            }
            *rest %= size;
        }
        Ok(())
    }
}

impl Location {
    pub(crate) fn new(zone: &str, offset: Duration) -> Result<Self> {
        Ok(Self {
            zone: (zone != "UTC").then(|| Zone::named(zone)).transpose()?,
            // Months are those from the start of 1970, where windows are counted from.
            offset: offset.times(-1).after(0).saturating_neg(),
        })
    }

    /// Returns what the clocks show at a time, as if that were a time in UTC.
    pub(crate) fn clock(&self, time: i64) -> i64 {
        time.saturating_add(self.zone.as_ref().map_or(0, |zone| zone.offset_at(time)))
            .saturating_add(self.offset)
    }

    /// Returns the first time at which the clocks show `clock`, or at which they skip it.
    pub(crate) fn time(&self, clock: i64) -> i64 {
        if clock == i64::MIN || clock == i64::MAX {
            return clock;
        }
        let clock = clock.saturating_sub(self.offset);
        let Some(zone) = &self.zone else { return clock };
        let [before, after] =
            [-DAY_NS, DAY_NS].map(|shift| zone.offset_at(clock.saturating_add(shift)));
        if let Some(offset) = [before, after]
            .into_iter()
            .find(|offset| zone.offset_at(clock.saturating_sub(*offset)) == *offset)
        {
            return clock.saturating_sub(offset);
        }
        let (mut early, mut late) = (clock.saturating_sub(after), clock.saturating_sub(before));
        while late - early > 1 {
            let middle = early.midpoint(late);
            if zone.offset_at(middle) == before {
                early = middle;
            } else {
                late = middle;
            }
        }
        late
    }
}

/// Reads a date, or a time in RFC 3339. One beyond the years 1677 to 2262 becomes the nearest.
pub fn parse_time(text: &str) -> Result<i64> {
    let time = match text.len() {
        10 => text.parse::<Date>().and_then(|date| Offset::UTC.to_timestamp(date.into())),
        _ => text.parse::<Timestamp>(),
    };
    match time {
        Ok(time) => Ok(saturate(time.as_nanosecond())),
        // The library's times end a day before those that can be written.
        Err(_) if text.starts_with("9999-12-3") => Ok(i64::MAX),
        Err(_) => Err(Error::invalid(format!(
            "invalid time \"{text:.100}\"; write one such as 2026-01-31T12:00:00Z"
        ))),
    }
}

pub(crate) fn civil(time: i64) -> DateTime {
    Offset::UTC.to_datetime(Timestamp::from_nanosecond(time.into()).unwrap_or_default())
}

pub(crate) fn saturate(time: i128) -> i64 {
    time.clamp(i64::MIN.into(), i64::MAX.into()) as i64
}

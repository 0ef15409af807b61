//! Time ranges, and durations as people write them.

use serde::{Deserialize, Serialize};

/// Nanoseconds in a microsecond.
pub const MICROSECOND_NS: i64 = 1_000;
/// Nanoseconds in a millisecond.
pub const MILLISECOND_NS: i64 = 1_000 * MICROSECOND_NS;
/// Nanoseconds in a second.
pub const SECOND_NS: i64 = 1_000 * MILLISECOND_NS;
/// Nanoseconds in a minute.
pub const MINUTE_NS: i64 = 60 * SECOND_NS;
/// Nanoseconds in an hour.
pub const HOUR_NS: i64 = 60 * MINUTE_NS;
/// Nanoseconds in 24 hours.
pub const DAY_NS: i64 = 24 * HOUR_NS;
/// Seconds in 24 hours.
pub const DAY_SECONDS: i64 = DAY_NS / SECOND_NS;
/// Days from the Unix epoch to 2000-01-01, where PostgreSQL's dates begin.
pub const EPOCH_2000_DAYS: i32 = 10_957;
/// Nanoseconds from the Unix epoch to 2000-01-01, where PostgreSQL's timestamps begin.
pub const EPOCH_2000_NS: i64 = EPOCH_2000_DAYS as i64 * DAY_NS;
/// The same in microseconds.
pub const EPOCH_2000_US: i64 = EPOCH_2000_NS / MICROSECOND_NS;

/// Units of a duration, longest first: names accepted, nanoseconds.
const UNITS: &[(&[&str], i64)] = &[
    (&["y", "year", "years"], 365 * DAY_NS),
    (&["M", "month", "months", "mon"], 30 * DAY_NS),
    (&["w", "week", "weeks"], 7 * DAY_NS),
    (&["d", "day", "days"], DAY_NS),
    (&["h", "hr", "hour", "hours"], HOUR_NS),
    (&["m", "min", "minute", "minutes"], MINUTE_NS),
    (&["s", "sec", "second", "seconds"], SECOND_NS),
    (&["ms", "msec", "millis"], MILLISECOND_NS),
    (&["us", "usec", "micros"], MICROSECOND_NS),
    (&["ns", "nsec", "nanos"], 1),
];

/// An inclusive range of instants, in nanoseconds since the Unix epoch. Empty where `min > max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TimeRange {
    /// First instant inside.
    pub min: i64,
    /// Last instant inside.
    pub max: i64,
}

impl TimeRange {
    /// Every instant.
    pub const ALL: Self = Self { min: i64::MIN, max: i64::MAX };

    /// No instant.
    pub const EMPTY: Self = Self { min: i64::MAX, max: i64::MIN };

    /// Returns whether the instant lies inside.
    pub fn contains(&self, time: i64) -> bool {
        self.min <= time && time <= self.max
    }

    /// Returns whether the two share an instant.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.min <= other.max && other.min <= self.max
    }

    /// Returns whether all of the other lies inside.
    pub fn covers(&self, other: &Self) -> bool {
        self.min <= other.min && other.max <= self.max
    }

    /// Returns the smallest range that covers both.
    #[must_use]
    pub fn hull(&self, other: &Self) -> Self {
        Self { min: self.min.min(other.min), max: self.max.max(other.max) }
    }

    /// Returns what the two share.
    #[must_use]
    pub fn intersect(&self, other: &Self) -> Self {
        Self { min: self.min.max(other.min), max: self.max.min(other.max) }
    }

    /// Returns whether no instant lies inside.
    pub fn is_empty(&self) -> bool {
        self.min > self.max
    }
}

/// A length of time, or none at all (`inf`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Span {
    /// Without end.
    Infinite,
    /// Nanoseconds, above zero.
    Ns(i64),
}

impl Ord for Span {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        let key = |span: &Self| match *span {
            Self::Ns(ns) => (false, ns),
            Self::Infinite => (true, 0),
        };
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for Span {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

/// Writes a duration in one unit, so that [`parse_span`] reads the same again.
pub fn exact_span(span: Span) -> String {
    let Span::Ns(ns) = span else { return "INF".to_owned() };
    let mut units = UNITS.iter().filter(|(_, length)| *length <= DAY_NS);
    let whole = units.find(|(_, length)| ns % length == 0);
    let (unit, length) = whole.map_or(("ns", 1), |(names, length)| (names[0], *length));
    format!("{}{unit}", ns / length)
}

/// Reads a duration such as `'1d'`, `'2y1M'`, `'1h 30m'`, `'inf'`; a bare number means days. One of more than 292 years
/// has no end.
///
/// # Errors
/// Says what is wrong with the text.
pub fn parse_span(text: &str) -> Result<Span, String> {
    let trimmed = text.trim();
    if trimmed.eq_ignore_ascii_case("inf") {
        return Ok(Span::Infinite);
    }
    if ["0", "unlimited", "infinite", "forever", "none", "never"]
        .iter()
        .any(|word| trimmed.eq_ignore_ascii_case(word))
    {
        return Err(format!("invalid duration \"{text}\": 'INF' means without end"));
    }
    let mut rest = trimmed;
    let mut total: i128 = 0;
    if rest.is_empty() {
        return Err("empty duration".to_owned());
    }
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
        let (number, tail) = rest.split_at(digits);
        let number: i64 =
            number.parse().map_err(|_| format!("invalid duration \"{text}\": number expected"))?;
        let tail = tail.trim_start();
        let letters = tail.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(letters);
        let bare = rest == trimmed && unit.is_empty() && tail.is_empty();
        let scale = if bare { Some(DAY_NS) } else { unit_ns(unit) };
        let scale =
            scale.ok_or_else(|| format!("invalid duration \"{text}\": unknown unit \"{unit}\""))?;
        total = total.saturating_add(i128::from(number) * i128::from(scale));
        rest = tail.trim_start();
    }
    if total <= 0 {
        return Err(format!("duration \"{text}\" must be above zero"));
    }
    // What is longer than all instants there are has no end.
    Ok(i64::try_from(total).map_or(Span::Infinite, Span::Ns))
}

fn unit_ns(unit: &str) -> Option<i64> {
    let find =
        |unit: &str| UNITS.iter().find(|(names, _)| names.contains(&unit)).map(|(_, scale)| *scale);
    find(unit).or_else(|| find(&unit.to_ascii_lowercase()))
}

/// Writes a duration in words, such as `3months 8days 16h 19m 12s`; a month is 30.44 days and a
/// year 365.25 days here, as its users know it from `DESCRIBE DATABASE`.
pub fn span_in_words(span: Span) -> String {
    let Span::Ns(total) = span else { return "INF".to_owned() };
    let mut seconds = total / SECOND_NS;
    let mut words = Vec::new();
    let whole = [("year", 31_557_600), ("month", 2_630_016), ("day", 86_400)];
    for (name, length) in whole {
        let count = seconds / length;
        seconds %= length;
        if count > 0 {
            words.push(format!("{count}{name}{}", if count > 1 { "s" } else { "" }));
        }
    }
    for (name, length) in [("h", 3_600), ("m", 60), ("s", 1)] {
        let count = seconds / length;
        seconds %= length;
        if count > 0 {
            words.push(format!("{count}{name}"));
        }
    }
    let mut rest = total % SECOND_NS;
    for (name, length) in [("ms", 1_000_000), ("us", 1_000), ("ns", 1)] {
        let count = rest / length;
        rest %= length;
        if count > 0 {
            words.push(format!("{count}{name}"));
        }
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_people_write_them() {
        let cases = [
            ("1d", DAY_NS),
            ("10", 10 * DAY_NS),
            ("2y1M", 760 * DAY_NS),
            ("1h 30m", 5_400 * SECOND_NS),
            ("250ms", 250_000_000),
            ("3 weeks", 21 * DAY_NS),
        ];
        for (text, ns) in cases {
            assert_eq!(parse_span(text), Ok(Span::Ns(ns)), "{text}");
        }
        for endless in ["INF", "1000000d", "99999999999y"] {
            assert_eq!(parse_span(endless), Ok(Span::Infinite), "{endless}");
        }
        for bad in ["", "d", "1x", "-1d", "0d", "1d2"] {
            assert!(parse_span(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn durations_are_written_in_words() {
        let days = |n: i64| Span::Ns(n * DAY_NS);
        assert_eq!(span_in_words(days(100)), "3months 8days 16h 19m 12s");
        assert_eq!(span_in_words(days(1)), "1day");
        assert_eq!(span_in_words(Span::Infinite), "INF");
        assert_eq!(span_in_words(Span::Ns(1_500_000)), "1ms 500us");
    }
}

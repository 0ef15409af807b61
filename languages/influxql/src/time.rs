//! Durations, timestamps and time zones, read and written as InfluxDB does. All counts are nanoseconds.

use std::fmt::Write;

use jiff::tz::TimeZone;
use jiff::{Timestamp, civil};

use crate::error::{Result, invalid};

pub(crate) const SECOND: i64 = 1_000_000_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
const UNITS: [(&str, i64); 9] = [
    ("w", 7 * 24 * HOUR),
    ("d", 24 * HOUR),
    ("h", HOUR),
    ("m", MINUTE),
    ("s", SECOND),
    ("ms", 1_000_000),
    ("u", 1_000),
    ("µ", 1_000),
    ("ns", 1),
];

/// A zone of the IANA database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone {
    name: String,
    rules: TimeZone,
}

impl Zone {
    /// Finds a zone by its name.
    pub fn named(name: &str) -> Result<Self> {
        let rules = match name {
            "" | "UTC" | "Local" => Some(TimeZone::UTC),
            _ => TimeZone::get(name).ok().filter(|rules| rules.iana_name() == Some(name)),
        };
        match rules {
            Some(rules) => Ok(Self { name: name.to_owned(), rules }),
            None => invalid(format!("unable to find time zone {name}")),
        }
    }

    /// Returns the name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the nanoseconds by which the zone's clocks are ahead of UTC at a time.
    #[must_use]
    pub fn offset_at(&self, time: i64) -> i64 {
        self.offset_at_second(time.div_euclid(SECOND)) * SECOND
    }

    /// Returns the zone's offsets between two times, and the times at which they change.
    pub(crate) fn changes(&self, min: i64, max: i64) -> Vec<i64> {
        let start = Timestamp::from_second(min.div_euclid(SECOND)).unwrap_or_default();
        let times = self.rules.following(start).map(|change| change.timestamp().as_second());
        let times =
            times.take_while(|second| *second <= max / SECOND).map(|second| second * SECOND);
        times.flat_map(|time| [time, self.offset_at(time)]).chain([self.offset_at(min)]).collect()
    }

    fn offset_at_second(&self, second: i64) -> i64 {
        self.rules.to_offset(Timestamp::from_second(second).unwrap_or_default()).seconds().into()
    }
}

/// Reads a duration such as `1h30m`.
pub fn parse_duration(text: &str) -> Result<i64> {
    let (sign, mut rest) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let mut total: i64 = 0;
    loop {
        let (digits, after) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
        let units = UNITS.iter().filter(|(name, _)| after.starts_with(name));
        let unit = units.max_by_key(|(name, _)| name.len());
        let (Ok(count), Some((name, unit))) = (digits.parse::<i64>(), unit) else {
            return invalid("invalid duration");
        };
        let Some(sum) = count.checked_mul(*unit).and_then(|part| part.checked_add(total)) else {
            return invalid(format!(
                "overflowed duration {count}{name}: choose a smaller duration or INF"
            ));
        };
        (total, rest) = (sum, &after[name.len()..]);
        if rest.is_empty() {
            return Ok(sign * total);
        }
    }
}

/// Writes a duration in the largest unit that divides it: `90m`.
#[must_use]
pub fn format_duration(duration: i64) -> String {
    match UNITS.iter().find(|(_, unit)| duration != 0 && duration % unit == 0) {
        Some((name, unit)) => format!("{}{name}", duration / unit),
        None => "0s".to_owned(),
    }
}

/// Writes a duration as Go does, and so SHOW RETENTION POLICIES: `1h30m0s`.
#[must_use]
pub fn format_go_duration(duration: i64) -> String {
    let sign = if duration < 0 { "-" } else { "" };
    let length = duration.saturating_abs();
    let decimal = |count: i64, digits: u32| {
        let unit = 10_i64.pow(digits);
        format!("{}{}", count / unit, fraction(count % unit * 10_i64.pow(9 - digits)))
    };
    let seconds = decimal(length % MINUTE, 9);
    match length {
        0 => "0s".to_owned(),
        ..1_000 => format!("{duration}ns"),
        1_000..1_000_000 => format!("{sign}{}µs", decimal(length, 3)),
        1_000_000..SECOND => format!("{sign}{}ms", decimal(length, 6)),
        SECOND..MINUTE => format!("{sign}{seconds}s"),
        MINUTE..HOUR => format!("{sign}{}m{seconds}s", length / MINUTE),
        _ => format!("{sign}{}h{}m{seconds}s", length / HOUR, length % HOUR / MINUTE),
    }
}

fn fraction(nanoseconds: i64) -> String {
    match nanoseconds {
        0 => String::new(),
        _ => format!(".{nanoseconds:09}").trim_end_matches('0').to_owned(),
    }
}

/// Writes a time in RFC 3339 with as many decimals as it needs.
#[must_use]
pub fn format_time(time: i64, zone: Option<&Zone>) -> String {
    format_wide_time(time.into(), zone.map_or(0, |zone| zone.offset_at(time)))
}

pub(crate) fn format_wide_time(time: i128, offset: i64) -> String {
    let local = Timestamp::from_nanosecond(time + i128::from(offset));
    let local = local.unwrap_or(if time < 0 { Timestamp::MIN } else { Timestamp::MAX });
    let local = TimeZone::UTC.to_datetime(local);
    let mut text = String::with_capacity(36);
    let (date, minutes) = (local.date(), offset.abs() / MINUTE);
    let (hour, minute, second) = (local.hour(), local.minute(), local.second());
    let fraction = fraction(local.subsec_nanosecond().into());
    write!(text, "{date}T{hour:02}:{minute:02}:{second:02}{fraction}")
        .and_then(|()| match offset.signum() {
            0 => write!(text, "Z"),
            1 => write!(text, "+{:02}:{:02}", minutes / 60, minutes % 60),
            _ => write!(text, "-{:02}:{:02}", minutes / 60, minutes % 60),
        })
        .expect("a string takes all text");
    text
}

/// Returns whether a string starts with a date, and so is meant as a time.
pub(crate) fn looks_like_time(text: &str) -> bool {
    text.get(..10).is_some_and(|date| has_shape(date, "0000-00-00"))
}

fn has_shape(text: &str, shape: &str) -> bool {
    let fits = |(byte, wanted): (u8, u8)| byte == wanted || wanted == b'0' && byte.is_ascii_digit();
    text.len() == shape.len() && text.bytes().zip(shape.bytes()).all(fits)
}

/// Reads `2000-01-01`, `2000-01-01 00:00:00[.0]` in the zone, or RFC 3339.
pub(crate) fn parse_time(text: &str, zone: Option<&Zone>) -> Option<i128> {
    if !looks_like_time(text) {
        return None;
    }
    let (date, rest) = text.split_at(10);
    let date = civil::Date::new(date[..4].parse().ok()?, two(date, 5)?, two(date, 8)?).ok()?;
    let epoch = civil::date(1970, 1, 1);
    let midnight = date.duration_since(epoch).as_secs();
    let (seconds, nanoseconds, suffix) =
        if rest.is_empty() { (0, 0, "") } else { parse_clock(rest.get(1..)?)? };
    let local = midnight + seconds;
    let offset = match (rest.bytes().next(), suffix) {
        (None | Some(b' '), "") => {
            zone.map_or(0, |zone| zone.offset_at_second(local - zone.offset_at_second(local)))
        }
        (Some(b'T'), "Z") => 0,
        (Some(b'T'), _) if has_shape(suffix, "+00:00") || has_shape(suffix, "-00:00") => {
            let minutes = i64::from(two(suffix, 1)?) * 60 + i64::from(two(suffix, 4)?);
            if suffix.starts_with('-') { -60 * minutes } else { 60 * minutes }
        }
        _ => return None,
    };
    Some(i128::from(local - offset) * i128::from(SECOND) + nanoseconds)
}

fn two(text: &str, at: usize) -> Option<i8> {
    text.get(at..at + 2)?.parse().ok()
}

/// Returns the seconds since midnight, the nanoseconds, and the text that follows.
fn parse_clock(text: &str) -> Option<(i64, i128, &str)> {
    let (hour, rest) = text.split_once(':')?;
    let (clock, rest) = rest.split_at_checked(5)?;
    if !(has_shape(hour, "0") || has_shape(hour, "00")) || !has_shape(clock, "00:00") {
        return None;
    }
    let time = civil::Time::new(hour.parse().ok()?, two(clock, 0)?, two(clock, 3)?, 0).ok()?;
    let seconds = time.duration_since(civil::Time::midnight()).as_secs();
    let Some(rest) = rest.strip_prefix('.') else { return Some((seconds, 0, rest)) };
    let (digits, rest) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    let nanoseconds = format!("{digits:0<9.9}").parse().ok().filter(|_| !digits.is_empty())?;
    Some((seconds, nanoseconds, rest))
}

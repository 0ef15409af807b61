//! The dates and times that `.datetime()` makes of strings: their types, their order and their text.

use std::cmp::Ordering;
use std::fmt;

use chrono::{DateTime, Timelike};
use model::sqlstate::FEATURE_NOT_SUPPORTED;
use model::time::{DAY_NS, MINUTE_NS, SECOND_NS};

use crate::date_time::days_of;
use crate::error::{Error, Result};
use crate::json::Json;
use crate::patterns::datetime_parse::{DateTimeParts, read_exactly};
use crate::time_zone::Zone;

/// Reads a string by a pattern, or else in a form of ISO 8601.
pub(super) fn read(value: &Json<'_>, pattern: Option<&str>) -> Result<DateTimeParts> {
    let Json::Text(text) = value else {
        return Err(Error::new(
            "22031",
            "jsonpath item method .datetime() can only be applied to a string",
        ));
    };
    if let Some(pattern) = pattern {
        return read_exactly(text, pattern);
    }
    read_exactly(text, &iso_pattern(text)).map_err(|_| {
        Error::new("22031", format!("datetime format is not recognized: \"{text}\""))
            .hint("give .datetime() a pattern")
    })
}

fn iso_pattern(text: &str) -> String {
    let Some((start, clock)) = text.split_once(':') else { return "YYYY-MM-DD".to_owned() };
    let date = match (start.contains('-'), start.contains('T')) {
        (false, _) => "",
        (true, false) => "YYYY-MM-DD ",
        (true, true) => "YYYY-MM-DD\"T\"",
    };
    let fraction = if clock.contains('.') { ".US" } else { "" };
    let offset = clock
        .split_once(['+', '-'])
        .map_or("", |(_, offset)| if offset.contains(':') { "TZH:TZM" } else { "TZH" });
    format!("{date}HH24:MI:SS{fraction}{offset}")
}

impl DateTimeParts {
    pub(crate) fn type_name(&self) -> &'static str {
        match (self.date, self.time, self.offset_minutes) {
            (_, None, _) => "date",
            (None, _, None) => "time without time zone",
            (None, _, Some(_)) => "time with time zone",
            (Some(_), _, None) => "timestamp without time zone",
            (Some(_), _, Some(_)) => "timestamp with time zone",
        }
    }

    /// Returns `None` for a time of day beside a date. `local` is the session's zone and the present time.
    pub(super) fn compare(
        &self,
        other: &Self,
        local: Option<&(Zone, i64)>,
    ) -> Result<Option<Ordering>> {
        if self.date.is_some() != other.date.is_some() {
            return Ok(None);
        }
        if self.offset_minutes.is_none() && other.offset_minutes.is_none() {
            return Ok(Some(self.wall_ns().cmp(&other.wall_ns())));
        }
        // Times of day are equal only in the same zone.
        let key = |time: &Self| {
            time.offset_ns(local).map(|offset| {
                (time.wall_ns() - i128::from(offset), time.date.is_none().then_some(-offset))
            })
        };
        Ok(Some(key(self)?.cmp(&key(other)?)))
    }

    fn wall_ns(&self) -> i128 {
        let days =
            self.date.and_then(|[year, month, day]| days_of(year.into(), month.into(), day.into()));
        let time = self.time.unwrap_or_default();
        let of_day =
            i64::from(time.num_seconds_from_midnight()) * SECOND_NS + i64::from(time.nanosecond());
        i128::from(days.unwrap_or(0)) * i128::from(DAY_NS) + i128::from(of_day)
    }

    fn offset_ns(&self, local: Option<&(Zone, i64)>) -> Result<i64> {
        if let Some(minutes) = self.offset_minutes {
            return Ok(i64::from(minutes) * MINUTE_NS);
        }
        let (zone, now_ns) = local.ok_or_else(|| {
            let message = format!("cannot convert a {} without time zone usage", self.type_name());
            Error::new(FEATURE_NOT_SUPPORTED, message)
                .hint("use the function whose name ends in _tz")
        })?;
        let today = if self.date.is_none() { now_ns - now_ns.rem_euclid(DAY_NS) } else { 0 };
        let reach = i128::from(i64::MAX - DAY_NS);
        let wall = (self.wall_ns() + i128::from(today)).clamp(-reach, reach) as i64;
        Ok(zone
            .instant(&DateTime::from_timestamp_nanos(wall).naive_utc())
            .map_or(0, |instant| wall - instant))
    }
}

impl fmt::Display for DateTimeParts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some([year, month, day]) = self.date {
            let between = if self.time.is_some() { "T" } else { "" };
            write!(out, "{:04}-{month:02}-{day:02}{between}", year.max(1 - year))?;
        }
        if let Some(time) = self.time {
            let text = time.to_string();
            out.write_str(if text.contains('.') { text.trim_end_matches('0') } else { &text })?;
        }
        if let Some(minutes) = self.offset_minutes {
            let sign = if minutes < 0 { '-' } else { '+' };
            write!(out, "{sign}{:02}:{:02}", minutes.abs() / 60, minutes.abs() % 60)?;
        }
        out.write_str(if matches!(self.date, Some([..1, _, _])) { " BC" } else { "" })
    }
}

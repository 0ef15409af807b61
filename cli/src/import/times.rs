//! Recognizes dates and times. This only guides the proposal: the server reads the instants, in the session's zone.

use std::sync::Arc;

use chrono::{Datelike, NaiveDate, NaiveTime};
use model::calendar::Calendar;

/// Dates such as `31.1.2024` arrive in the first form: the reader of the file reorders them.
const DATES: [&str; 8] = [
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%Y.%m.%d",
    "%d-%b-%Y",
    "%d %B %Y",
    "%B %d, %Y",
    "%B %d %Y",
    "%a, %d %b %Y",
];
const TIMES_OF_DAY: [&str; 4] = ["%I:%M:%S%.f %p", "%I:%M %p", "%H:%M:%S%.f", "%H:%M"];

/// Returns a calendar that ignores zones.
pub(super) fn calendar(_zone: Option<&str>) -> Calendar {
    Calendar { parse: Arc::new(wall_time_ns), unit_ns: 1 }
}

/// Reads a date, perhaps with a time of day and a zone, as if it were in UTC.
pub(super) fn wall_time_ns(text: &str) -> Option<i64> {
    let (date, rest) = DATES.iter().find_map(|form| {
        NaiveDate::parse_and_remainder(text, form).ok().filter(|(date, _)| date.year() >= 1_000)
    })?;
    let rest = rest.trim_start_matches([' ', 'T', ',']).replacen(',', ".", 1);
    let time =
        TIMES_OF_DAY.iter().find_map(|form| NaiveTime::parse_and_remainder(&rest, form).ok());
    let (time, zone) = time.unwrap_or((NaiveTime::MIN, &rest));
    is_zone(zone.trim()).then(|| date.and_time(time).and_utc().timestamp_nanos_opt())?
}

fn is_zone(text: &str) -> bool {
    match text.trim_start_matches("UTC").trim_start_matches("GMT").strip_prefix(['+', '-']) {
        Some(offset) => offset.bytes().all(|byte| byte.is_ascii_digit() || byte == b':'),
        None => text.len() <= 4 && text.bytes().all(|byte| byte.is_ascii_uppercase()),
    }
}

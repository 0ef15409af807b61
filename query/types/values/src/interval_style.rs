//! The text of an interval in each `IntervalStyle`.
//!
//! `sql_standard` is left out, because it also changes how the sign of an interval is read.

use bytes::{BufMut, BytesMut};
use datafusion::arrow::datatypes::IntervalMonthDayNano;
use model::time::{HOUR_NS, MINUTE_NS, SECOND_NS};

use crate::text::put_fraction;

/// How a session writes intervals. It is among the options of its queries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum IntervalStyle {
    /// `1 year 2 mons -3 days +04:05:06`.
    #[default]
    Postgres,
    /// `@ 1 year 2 mons -3 days 4 hours 5 mins 6 secs`.
    Verbose,
    /// `P1Y2M-3DT4H5M6S`.
    Iso8601,
}

impl IntervalStyle {
    /// Finds a style by the value of the setting.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "postgres" => Some(Self::Postgres),
            "postgres_verbose" => Some(Self::Verbose),
            "iso_8601" => Some(Self::Iso8601),
            _ => None,
        }
    }

    pub(crate) fn put(self, interval: IntervalMonthDayNano, out: &mut BytesMut) {
        match self {
            Self::Postgres => put_postgres(interval, out),
            Self::Verbose => put_verbose(interval, out),
            Self::Iso8601 => put_iso_8601(interval, out),
        }
    }
}

crate::session_option!(IntervalStyle, "interval_style");

fn put_postgres(interval: IntervalMonthDayNano, out: &mut BytesMut) {
    let start = out.len();
    let mut before = false;
    let parts =
        [(interval.months / 12, "year"), (interval.months % 12, "mon"), (interval.days, "day")];
    for (value, unit) in parts.into_iter().filter(|(value, _)| *value != 0) {
        let blank = if out.len() == start { "" } else { " " };
        let plus = if before && value > 0 { "+" } else { "" };
        let plural = if value == 1 { "" } else { "s" };
        out.put_slice(format!("{blank}{plus}{value} {unit}{plural}").as_bytes());
        before = value < 0;
    }
    let ns = interval.nanoseconds;
    if ns == 0 && out.len() > start {
        return;
    }
    if out.len() > start {
        out.put_u8(b' ');
    }
    if ns < 0 {
        out.put_u8(b'-');
    } else if before {
        out.put_u8(b'+');
    }
    let (seconds, fraction) =
        (ns.unsigned_abs() / 1_000_000_000, ns.unsigned_abs() % 1_000_000_000);
    let (hours, minutes) = (seconds / 3_600, seconds / 60 % 60);
    out.put_slice(format!("{hours:02}:{minutes:02}:{:02}", seconds % 60).as_bytes());
    put_fraction(fraction, out);
}

/// Returns years, months, days, hours, minutes, and the remaining nanoseconds.
fn fields(interval: IntervalMonthDayNano) -> [i64; 6] {
    let (months, ns) = (i64::from(interval.months), interval.nanoseconds);
    let days = i64::from(interval.days);
    [months / 12, months % 12, days, ns / HOUR_NS, ns / MINUTE_NS % 60, ns % MINUTE_NS]
}

fn put_seconds(ns: i64, out: &mut BytesMut) {
    let sign = if ns < 0 { "-" } else { "" };
    out.put_slice(format!("{sign}{}", (ns / SECOND_NS).abs()).as_bytes());
    put_fraction((ns % SECOND_NS).unsigned_abs(), out);
}

fn put_verbose(interval: IntervalMonthDayNano, out: &mut BytesMut) {
    let fields = fields(interval);
    let Some(first) = fields.into_iter().find(|field| *field != 0) else {
        return out.put_slice(b"@ 0");
    };
    // The first field is never negative: "ago" turns all signs around.
    let [whole @ .., ns] = fields.map(|field| field * first.signum());
    out.put_u8(b'@');
    for (value, unit) in whole.into_iter().zip(["year", "mon", "day", "hour", "min"]) {
        if value != 0 {
            let plural = if value == 1 { "" } else { "s" };
            out.put_slice(format!(" {value} {unit}{plural}").as_bytes());
        }
    }
    if ns != 0 {
        out.put_u8(b' ');
        put_seconds(ns, out);
        out.put_slice(if ns.abs() == SECOND_NS { b" sec" } else { b" secs" });
    }
    if first < 0 {
        out.put_slice(b" ago");
    }
}

fn put_iso_8601(interval: IntervalMonthDayNano, out: &mut BytesMut) {
    if interval == IntervalMonthDayNano::ZERO {
        return out.put_slice(b"PT0S");
    }
    let put_fields = |fields: &[(i64, char)], out: &mut BytesMut| {
        for (value, unit) in fields.iter().filter(|(value, _)| *value != 0) {
            out.put_slice(format!("{value}{unit}").as_bytes());
        }
    };
    let [years, months, days, hours, minutes, ns] = fields(interval);
    out.put_u8(b'P');
    put_fields(&[(years, 'Y'), (months, 'M'), (days, 'D')], out);
    if interval.nanoseconds != 0 {
        out.put_u8(b'T');
        put_fields(&[(hours, 'H'), (minutes, 'M')], out);
    }
    if ns != 0 {
        put_seconds(ns, out);
        out.put_u8(b'S');
    }
}

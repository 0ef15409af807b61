//! Ranges of a table's times, and the conditions that select them on both servers.

use chrono::DateTime;
use model::time::{DAY_NS, MICROSECOND_NS};
use sql::fragment::Fragment;
use values::time_zone::{Zone, parse_zoned_timestamp};

use crate::plan::Column;

const DAY_US: i64 = DAY_NS / MICROSECOND_NS;
/// The years 1 to 9999, which are written without an era.
const WRITTEN_US: Times = Times { start: -719_162 * DAY_US, end: 2_932_896 * DAY_US };

/// Integers, or microseconds since 1970. The end lies outside.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Times {
    pub(crate) start: i64,
    pub(crate) end: i64,
}

/// The column by which a table is divided.
#[derive(Clone)]
pub(crate) struct TimeColumn {
    pub(crate) name: String,
    kind: Kind,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Integer,
    Timestamp,
    Date,
}

impl Times {
    pub(crate) const ALL: Self = Self { start: i64::MIN, end: i64::MAX };

    pub(crate) fn through(first: i64, last: i64) -> Self {
        Self { start: first, end: last.saturating_add(1) }
    }

    pub(crate) fn contains(self, time: i64) -> bool {
        self.start <= time && (time < self.end || self.end == i64::MAX)
    }

    pub(crate) fn overlaps(self, other: Self) -> bool {
        self.start < other.end && other.start < self.end
    }
}

impl TimeColumn {
    /// Returns `None` if the column's type is no time here.
    pub(crate) fn of(column: &Column) -> Option<Self> {
        let kind = match column.type_sql.as_str() {
            "smallint" | "integer" | "bigint" => Kind::Integer,
            "date" => Kind::Date,
            other if other.starts_with("timestamp") => Kind::Timestamp,
            _ => return None,
        };
        Some(Self { name: column.name.clone(), kind })
    }

    /// Reads a value as PostgreSQL writes it in UTC.
    pub(crate) fn parse(&self, text: &str) -> Option<i64> {
        if self.kind == Kind::Integer {
            return text.parse().ok();
        }
        Some(parse_zoned_timestamp(text, &Zone::default(), 0)?.div_euclid(MICROSECOND_NS))
    }

    /// Returns the comparisons that select some times; none for all.
    pub(crate) fn conditions(&self, times: Times) -> Vec<Fragment> {
        let limits = if self.kind == Kind::Integer { Times::ALL } else { WRITTEN_US };
        let compare = |template: &'static str, time: i64| {
            let bound = self.literal(time.clamp(limits.start, limits.end));
            Fragment::fill(template, &[&Fragment::name(&self.name), &bound])
        };
        let start = (times.start > limits.start).then(|| compare("{0} >= {1}", times.start));
        let end = (times.end < limits.end).then(|| compare("{0} < {1}", times.end));
        start.into_iter().chain(end).collect()
    }

    fn literal(&self, time: i64) -> Fragment {
        let (time_us, format) = match self.kind {
            Kind::Integer => return Fragment::integer(time),
            Kind::Timestamp => (time, "%Y-%m-%d %H:%M:%S%.6f"),
            // A date stands for its midnight, so a bound within a day means the next day.
            Kind::Date => (time + DAY_US - 1, "%Y-%m-%d"),
        };
        let time = DateTime::from_timestamp_micros(time_us).unwrap_or_default();
        Fragment::text(&time.format(format).to_string())
    }
}

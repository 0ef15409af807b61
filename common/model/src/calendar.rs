//! How a session reads times: its parser, its precision and the order of day and month.

use std::sync::Arc;

/// Reads a time as SQL does, as nanoseconds since 1970.
pub type ParseTime = Arc<dyn Fn(&str) -> Option<i64> + Send + Sync>;

/// What times mean where the input does not say.
#[derive(Clone)]
pub struct Calendar {
    /// Reads texts, in the session's zone.
    pub parse: ParseTime,
    /// The database's precision.
    pub unit_ns: i64,
}

/// The order of day, month and year.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateOrder {
    /// `DMY`.
    DayFirst,
    /// `MDY`.
    MonthFirst,
    /// `YMD`.
    YearFirst,
}

impl DateOrder {
    /// Reads `DMY`, `MDY` or `YMD`.
    pub fn named(name: &str) -> Option<Self> {
        let all = [Self::DayFirst, Self::MonthFirst, Self::YearFirst];
        all.into_iter().find(|order| order.name().eq_ignore_ascii_case(name))
    }

    /// Returns `DMY`, `MDY` or `YMD`.
    pub fn name(self) -> &'static str {
        match self {
            Self::DayFirst => "DMY",
            Self::MonthFirst => "MDY",
            Self::YearFirst => "YMD",
        }
    }
}

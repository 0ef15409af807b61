//! Splits a WHERE clause into a time range and a condition on tags and fields.
//!
//! As in InfluxDB, all comparisons of `time` are intersected, even those that OR joins.

use crate::constants::{Folder, parenthesized};
use crate::error::{Result, invalid};
use crate::expression::{Expr, Operator};
use crate::time::{SECOND, Zone, format_wide_time, looks_like_time, parse_time};

/// The times from `min` to `max`, both included, in nanoseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeRange {
    /// The first time.
    pub min: i64,
    /// The last time.
    pub max: i64,
}

/// A WHERE clause in two parts.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition {
    /// The times that pass. A side without a bound is that of [`TimeRange::ALL`].
    pub times: TimeRange,
    /// The remaining condition with its constants folded, unless it is always true.
    pub rest: Option<Expr>,
}

impl TimeRange {
    /// All times that InfluxDB can store.
    pub const ALL: Self = Self { min: i64::MIN + 2, max: i64::MAX - 1 };

    /// Returns the times that are in both ranges.
    #[must_use]
    pub fn intersect(self, other: Self) -> Self {
        Self { min: self.min.max(other.min), max: self.max.min(other.max) }
    }

    /// Returns whether a time is in the range.
    #[must_use]
    pub fn contains(self, time: i64) -> bool {
        self.min <= time && time <= self.max
    }
}

/// Splits a condition. `now` is the value of `now()`; `zone` is that of times written without one.
pub fn split_condition(
    condition: Option<&Expr>,
    now: i64,
    zone: Option<&Zone>,
) -> Result<Condition> {
    let mut times = TimeRange::ALL;
    let rest = match condition {
        Some(condition) => split(condition, Folder { now: Some(now), zone }, &mut times)?,
        None => None,
    };
    let rest = match rest {
        Some(Expr::Paren(inner)) => Some(*inner),
        Some(Expr::Boolean(true)) => None,
        rest => rest,
    };
    Ok(Condition { times, rest })
}

fn split(expr: &Expr, folder: Folder<'_>, times: &mut TimeRange) -> Result<Option<Expr>> {
    let is_time = |expr: &Expr| match expr {
        Expr::Variable(variable) => variable.name.eq_ignore_ascii_case("time"),
        _ => false,
    };
    let range = match expr {
        Expr::Binary(left, operator @ (Operator::And | Operator::Or), right) => {
            return Ok(match (split(left, folder, times)?, split(right, folder, times)?) {
                (Some(left), Some(right)) => Some(folder.join(left, *operator, right)),
                (left, right) => left.or(right),
            });
        }
        Expr::Binary(left, operator, right) if is_time(left) => range(*operator, right, folder)?,
        Expr::Binary(left, operator, right) if is_time(right) => {
            range(operator.mirrored(), left, folder)?
        }
        Expr::Binary(..) | Expr::Boolean(_) => return Ok(Some(folder.fold_within(expr))),
        Expr::Paren(inner) => return Ok(split(inner, folder, times)?.map(parenthesized)),
        _ => return invalid(format!("invalid condition expression: {expr}")),
    };
    *times = times.intersect(range);
    Ok(None)
}

fn range(operator: Operator, bound: &Expr, folder: Folder<'_>) -> Result<TimeRange> {
    let time = match folder.fold(bound) {
        Expr::String(text) if looks_like_time(&text) => match parse_time(&text, folder.zone) {
            Some(time) => narrow(time)?,
            None => return invalid("invalid timestamp string"),
        },
        Expr::Time(time) => narrow(time)?,
        Expr::Duration(time) | Expr::Integer(time) => time,
        Expr::Float(time) => time as i64,
        other => {
            let name = other.go_type();
            return invalid(format!("invalid operation: time and {name} are not compatible"));
        }
    };
    let TimeRange { min, max } = TimeRange::ALL;
    Ok(match operator {
        Operator::Greater => TimeRange { min: time.saturating_add(1), max },
        Operator::GreaterOrEqual => TimeRange { min: time, max },
        Operator::Less => TimeRange { min, max: time.saturating_sub(1) },
        Operator::LessOrEqual => TimeRange { min, max: time },
        Operator::Equal => TimeRange { min: time, max: time },
        _ => return invalid(format!("invalid time comparison operator: {}", operator.symbol())),
    })
}

fn narrow(time: i128) -> Result<i64> {
    match i64::try_from(time) {
        Ok(time) if time > TimeRange::ALL.min && time <= TimeRange::ALL.max => Ok(time),
        _ => {
            let shown = format_wide_time(time - time.rem_euclid(SECOND.into()), 0);
            let direction = if time > 0 { "overflows" } else { "underflows" };
            invalid(format!("time {shown} {direction} time literal"))
        }
    }
}

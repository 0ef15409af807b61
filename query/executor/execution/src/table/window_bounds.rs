//! The times that a comparison of a window's start leaves, as in a filter on the time column of a materialized view.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator};
use expressions::rules::timestamps::TIMEZONE;
use model::time::DAY_NS;
use model::{TableSchema, TimeRange};

/// No zone is so far from UTC, and none has moved its clocks by more.
const ZONE_NS: i64 = 2 * DAY_NS;

/// Returns a range with all times for which `window op literal` may hold; `None` if `window` is no window of the time.
pub(super) fn times(
    window: &Expr,
    table: &TableSchema,
    op: Operator,
    literal: &ScalarValue,
) -> Option<TimeRange> {
    let (start, (before, after)) = match literal {
        _ if matches!(window, Expr::Column(_)) => return None,
        ScalarValue::TimestampNanosecond(Some(start), _) => {
            (start, distance(window, table.time_name())?)
        }
        ScalarValue::Int64(Some(start)) if table.has_integer_time() => {
            (start, (0, width(window, table.time_name())? - 1))
        }
        _ => return None,
    };
    let (min, max) = (start.saturating_sub(before), start.saturating_add(after));
    match op {
        Operator::Eq => Some(TimeRange { min, max }),
        Operator::Gt | Operator::GtEq => Some(TimeRange { min, max: i64::MAX }),
        Operator::Lt | Operator::LtEq => Some(TimeRange { min: i64::MIN, max }),
        _ => None,
    }
}

/// Returns the width of a `time_bucket` of an integer time.
fn width(window: &Expr, time: &str) -> Option<i64> {
    let Expr::ScalarFunction(call) = window else { return None };
    let [Expr::Literal(ScalarValue::Int64(width), _), within, ..] = call.args.as_slice() else {
        return None;
    };
    let column = match within {
        Expr::Cast(cast) if *cast.field.data_type() == DataType::Int64 => cast.expr.try_as_col()?,
        other => other.try_as_col()?,
    };
    width.filter(|width| *width > 0 && call.name() == "time_bucket" && column.name == time)
}

/// Returns how far the time of a row can be before and after the value of an expression of it.
fn distance(expr: &Expr, time: &str) -> Option<(i64, i64)> {
    let call = match expr {
        Expr::Column(column) => return (column.name == time).then_some((0, 0)),
        Expr::ScalarFunction(call) => call,
        _ => return None,
    };
    let [Expr::Literal(first, _), within, ..] = call.args.as_slice() else { return None };
    let (before, after) = match (call.name(), first) {
        ("date_bin", ScalarValue::IntervalMonthDayNano(Some(width))) => {
            let days = i64::from(width.months) * 31 + i64::from(width.days);
            let length = days.checked_mul(DAY_NS)?.checked_add(width.nanoseconds)?;
            (0, Some(length - 1).filter(|_| length > 0)?)
        }
        ("date_trunc", unit) => {
            let days = match unit.try_as_str()??.to_ascii_lowercase().as_str() {
                "second" | "minute" | "hour" | "day" => 1,
                "week" => 7,
                "month" => 31,
                "quarter" => 92,
                "year" => 366,
                _ => return None,
            };
            // Where clocks repeat midnight, a day begins at the second one.
            (ZONE_NS, days * DAY_NS + ZONE_NS - 1)
        }
        (TIMEZONE, _) => (ZONE_NS, ZONE_NS),
        _ => return None,
    };
    let inner = distance(within, time)?;
    Some((before.checked_add(inner.0)?, after.checked_add(inner.1)?))
}

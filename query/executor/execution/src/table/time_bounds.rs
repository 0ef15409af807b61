//! The times for which a condition may hold, however it is written: `ts::date = …`, `now() - ts < …`, or two ranges.
//!
//! The range of a compared value is carried inward through each function, until it is one of the time column.
//! Invariant: it may be too wide, but never too narrow. The condition itself stays above the scan.

use datafusion::arrow::datatypes::{DataType, FieldRef, IntervalMonthDayNano, TimeUnit};
use datafusion::common::{Column, ExprSchema, Result, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator};
use expressions::functions::time_bucket::Buckets;
use expressions::functions::time_window::Stride;
use expressions::time_operations::{Operation, length_of_difference, operation};
use model::TimeRange;
use model::time::{DAY_NS, SECOND_NS};
use values::error::Error;
use values::moment::{Moment, is_zoned};
use values::time_zone::Zone;

/// No zone is so far from UTC, and none has moved its clocks by more.
pub const ZONE_NS: i64 = 2 * DAY_NS;
/// The days around a time on which a zone is asked for its offset. The outer ones find the other season,
/// because Arrow's rules of summer time end earlier than ours.
const SAMPLED_DAYS: [i64; 7] = [-183, -91, -2, 0, 2, 91, 183];

/// The time column of a table, as a query sees it.
#[derive(Debug)]
pub struct TimeColumn<'a>(pub &'a FieldRef);

impl ExprSchema for TimeColumn<'_> {
    fn field_from_column(&self, column: &Column) -> Result<&FieldRef> {
        let field = Some(self.0).filter(|field| *field.name() == column.name);
        Ok(field.ok_or_else(|| Error::internal("only the time is known"))?)
    }
}

impl TimeColumn<'_> {
    /// Returns a range with all times for which a condition may be true; `None` if it says nothing of them.
    pub fn range(&self, condition: &Expr) -> Option<TimeRange> {
        match condition {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (op, right.as_literal()) {
                (Operator::Or, _) => Some(self.range(left)?.hull(&self.range(right)?)),
                (Operator::And, _) => {
                    let known = self.range(left).into_iter().chain(self.range(right));
                    known.reduce(|one, other| one.intersect(&other))
                }
                (_, Some(constant)) => self.compared(left, *op, constant),
                (_, None) => self.compared(right, op.swap()?, left.as_literal()?),
            },
            Expr::InList(list) if !list.negated => {
                let equal = |one: &Expr| self.compared(&list.expr, Operator::Eq, one.as_literal()?);
                list.list
                    .iter()
                    .try_fold(equal(list.list.first()?)?, |all, one| Some(all.hull(&equal(one)?)))
            }
            _ => None,
        }
    }

    fn compared(&self, value: &Expr, op: Operator, constant: &ScalarValue) -> Option<TimeRange> {
        let (mut value, mut range) = if let Some(time) = epoch_operand(value) {
            let seconds: f64 = constant.cast_to(&DataType::Float64).ok()?.try_into().ok()?;
            let at = (!seconds.is_nan()).then_some((seconds * 1e9) as i64)?;
            (time, moved(side(op, at, 0)?, -2 * SECOND_NS, 2 * SECOND_NS))
        } else if let Some((end, time)) = age_operands(value) {
            let ScalarValue::Decimal128(Some(age), _, 0) = constant else { return None };
            (time, side(op.swap()?, clamped(end.0.checked_sub(*age)?), 0)?)
        } else {
            let at = match constant.data_type() {
                DataType::Date32 | DataType::Timestamp(..) => {
                    clamped(Moment::of_scalar(constant)?.0)
                }
                _ => integer(constant)?,
            };
            let is_date = matches!(constant, ScalarValue::Date32(_)) && at % DAY_NS == 0;
            (value, side(op, at, if is_date { DAY_NS } else { 0 })?)
        };
        loop {
            if let Expr::Column(column) = value {
                return (column.name == *self.0.name()).then_some(range);
            }
            let (outer, operand) = operation(value)?;
            (value, range) = (operand, self.preimage(outer, operand, range)?);
        }
    }

    /// Returns a range with all values of an operand that give a result within a range.
    fn preimage(
        &self,
        outer: Operation<'_>,
        operand: &Expr,
        range: TimeRange,
    ) -> Option<TimeRange> {
        let from = || operand.get_type(self).ok();
        let in_window = |width: i64| (width > 0).then(|| moved(range, 0, width - 1));
        match outer {
            Operation::Cast(to) => before_cast([&from()?, to], range),
            Operation::CastInZone(to, zone) => converted([&from()?, &to], &zone, range),
            Operation::AtZone(zone) => {
                Some(shifted(range, &zone?, if is_zoned(&from()?) { -1 } else { 1 }))
            }
            Operation::Shift { by, is_back, zone } => {
                let (span, from) = (interval(by?)?, from()?);
                let DataType::Timestamp(TimeUnit::Nanosecond, _) = from else { return None };
                // A month is taken to have 31 days. It may have three fewer, and a sum may stop at its end.
                let unsure_days = 6 * i64::from(span.months).abs();
                let has_clock = (span.months, span.days) != (0, 0)
                    && zone.or_else(|| zone_of(&from)).is_none_or(|zone| !zone.is_utc());
                let slack =
                    unsure_days.checked_mul(DAY_NS)?.checked_add(i64::from(has_clock) * ZONE_NS)?;
                let back = longest(span)?.checked_mul(if is_back { 1 } else { -1 })?;
                Some(moved(range, back.checked_sub(slack)?, back.checked_add(slack)?))
            }
            Operation::IntegerBucket { width } => in_window(integer(width?)?),
            Operation::Bucket(Some(buckets)) => in_buckets(&buckets, range),
            Operation::Bin { width, .. } => in_window(longest(interval(width?)?)?),
            Operation::Truncate { unit, zone } => {
                let width = unit?.longest_ns()?;
                let range = in_window(width)?;
                Some(match zone.or_else(|| zone_of(&from()?)) {
                    Some(zone) if zone.is_utc() || width <= DAY_NS => {
                        shifted(shifted(range, &zone, 1), &zone, -1)
                    }
                    _ => moved(range, -ZONE_NS, ZONE_NS),
                })
            }
            _ => None,
        }
    }
}

/// Returns the values that Arrow's cast brings into a range.
fn before_cast([from, to]: [&DataType; 2], range: TimeRange) -> Option<TimeRange> {
    let zone = match to {
        _ if to.is_signed_integer() => return from.is_signed_integer().then_some(range),
        DataType::Date32 => zone_of(from)?,
        DataType::Timestamp(TimeUnit::Nanosecond, _) => {
            let keeps_number = is_zoned(from) == is_zoned(to)
                || (zone_of(from)?.is_utc() && zone_of(to)?.is_utc());
            keeps_number.then(Zone::default)?
        }
        _ => return None,
    };
    converted([from, to], &zone, range)
}

/// Returns the times whose windows begin within a range; `None` if later times may have much earlier windows.
fn in_buckets(buckets: &Buckets, starts: TimeRange) -> Option<TimeRange> {
    let width = match buckets.stride() {
        Stride::Ns(ns) => ns,
        Stride::Months(months) => months.checked_mul(31 * DAY_NS)?,
    };
    let zone = buckets.zone();
    let times = shifted(moved(shifted(starts, zone, 1), 0, width - 1), zone, -1);
    match buckets.instant_offset() {
        Some((offset, _)) if offset.months != 0 => None,
        // Clocks may change between a time and what the offset makes of it.
        Some((_, own)) if !(own.is_utc() && zone.is_utc()) => Some(moved(times, -ZONE_NS, ZONE_NS)),
        _ => Some(times),
    }
}

/// Returns the values for which `value op at` may hold, if they are at least a step apart.
fn side(op: Operator, at: i64, step: i64) -> Option<TimeRange> {
    let (min, max) = match op {
        Operator::Eq => (at, at),
        Operator::Gt => (at.saturating_add(step), i64::MAX),
        Operator::GtEq => (at, i64::MAX),
        Operator::Lt => (i64::MIN, at.saturating_sub(step)),
        Operator::LtEq => (i64::MIN, at),
        _ => return None,
    };
    Some(TimeRange { min, max })
}

/// Adds to each end of a range. An open end stays open.
pub fn moved(TimeRange { min, max }: TimeRange, to_min: i64, to_max: i64) -> TimeRange {
    TimeRange {
        min: if min == i64::MIN { min } else { min.saturating_add(to_min) },
        max: if max == i64::MAX { max } else { max.saturating_add(to_max) },
    }
}

/// Adds the offset of a zone to a range, or subtracts it: at each end, the nearby one that widens it most.
fn shifted(range: TimeRange, zone: &Zone, sign: i64) -> TimeRange {
    let near = |at: i64| {
        let offset = |days| i64::from(zone.offset_at(at.saturating_add(days * DAY_NS)));
        SAMPLED_DAYS.map(|days| sign * offset(days) * SECOND_NS).into_iter()
    };
    moved(range, near(range.min).fold(ZONE_NS, i64::min), near(range.max).fold(-ZONE_NS, i64::max))
}

/// Returns the times that come to lie in a range when they get another type, and are rounded down.
fn converted([from, to]: [&DataType; 2], zone: &Zone, range: TimeRange) -> Option<TimeRange> {
    let unit = |form: &DataType| match form {
        DataType::Date32 => Some(DAY_NS),
        DataType::Timestamp(TimeUnit::Microsecond, _) => Some(1_000),
        DataType::Timestamp(TimeUnit::Nanosecond, _) => Some(1),
        _ => None,
    };
    let range = moved(range, 0, (unit(to)? - unit(from)?).max(0));
    Some(shifted(range, zone, i64::from(is_zoned(to)) - i64::from(is_zoned(from))))
}

/// Returns the zone by which Arrow computes with a type; `None` if we do not know its rules.
fn zone_of(form: &DataType) -> Option<Zone> {
    let DataType::Timestamp(_, Some(name)) = form else { return Some(Zone::default()) };
    Zone::named(name).filter(|zone| !zone.is_misread_by_arrow())
}

/// Returns the time in `extract(epoch FROM time)`, which may be rounded to whole seconds.
fn epoch_operand(value: &Expr) -> Option<&Expr> {
    use DataType::{Decimal128, Float64, Int64};
    match operation(value)? {
        (Operation::Epoch, time) => Some(time),
        (Operation::Cast(Int64 | Float64 | Decimal128(_, 0..)), seconds) => epoch_operand(seconds),
        _ => None,
    }
}

/// Returns the operands of `constant - time`, whose length in nanoseconds is compared.
fn age_operands(value: &Expr) -> Option<(Moment, &Expr)> {
    let (end, time) = length_of_difference(value)?;
    Some((Moment::of_scalar(end.as_literal()?)?, time))
}

/// Returns the length of an interval whose months have 31 days.
pub fn longest(span: IntervalMonthDayNano) -> Option<i64> {
    let days = i64::from(span.months) * 31 + i64::from(span.days);
    days.checked_mul(DAY_NS)?.checked_add(span.nanoseconds)
}

fn clamped(ns: i128) -> i64 {
    ns.clamp(i64::MIN.into(), i64::MAX.into()) as i64
}

fn integer(constant: &ScalarValue) -> Option<i64> {
    constant
        .data_type()
        .is_integer()
        .then(|| constant.cast_to(&DataType::Int64).ok()?.try_into().ok())?
}

fn interval(constant: &ScalarValue) -> Option<IntervalMonthDayNano> {
    let ScalarValue::IntervalMonthDayNano(span) = constant else { return None };
    *span
}

//! Spans of time: `justify_hours`, `justify_days`, `justify_interval`, and a span times a number.
//! Each behaves as PostgreSQL 15 documents it: a month has 30 days, a day 24 hours.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, IntervalMonthDayNanoArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{
    DataType, Float64Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, TimeUnit,
};
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use crate::functions::interval_type;
use crate::functions::{as_number, as_time, no_such_call, scalar_if};
use model::time::DAY_NS;
use values::error::Error;

const DAYS_OF_MONTH: i32 = 30;

pub(super) fn scalar() -> Vec<Arc<ScalarUDF>> {
    let mut all =
        [Kind::JustifyHours, Kind::JustifyDays, Kind::JustifyInterval].map(function).to_vec();
    all.push(Arc::new(ScalarUDF::from(Overlap(Signature::user_defined(Volatility::Immutable)))));
    all
}

/// Returns the function of an interval times a number.
pub fn product() -> Arc<ScalarUDF> {
    function(Kind::Multiply)
}

/// Returns the function of an interval divided by a number.
pub fn quotient() -> Arc<ScalarUDF> {
    function(Kind::Divide)
}

fn function(kind: Kind) -> Arc<ScalarUDF> {
    let signature = Signature::user_defined(Volatility::Immutable);
    Arc::new(ScalarUDF::from(Intervals { kind, signature }))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    JustifyHours,
    JustifyDays,
    JustifyInterval,
    Multiply,
    Divide,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Intervals {
    kind: Kind,
    signature: Signature,
}

impl ScalarUDFImpl for Intervals {
    fn name(&self) -> &'static str {
        match self.kind {
            Kind::JustifyHours => "justify_hours",
            Kind::JustifyDays => "justify_days",
            Kind::JustifyInterval => "justify_interval",
            Kind::Multiply => "interval_times",
            Kind::Divide => "interval_divided",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        let is_span = |found: &DataType| matches!(found, DataType::Interval(_) | DataType::Null);
        match (self.kind, found) {
            (Kind::Multiply | Kind::Divide, [span, number]) if is_span(span) => {
                if let Some(number) = as_number(number) {
                    return Ok(vec![interval_type(), number]);
                }
            }
            (Kind::JustifyHours | Kind::JustifyDays | Kind::JustifyInterval, [span])
                if is_span(span) =>
            {
                return Ok(vec![interval_type()]);
            }
            _ => {}
        }
        no_such_call(self.name(), found, "(interval)")
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(interval_type())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let spans = arrays[0].as_primitive::<IntervalMonthDayNanoType>();
        let made: IntervalMonthDayNanoArray = match self.kind {
            Kind::JustifyHours => spans.try_unary(|span| Span::from(span).hours().checked())?,
            Kind::JustifyDays => spans.try_unary(|span| Span::from(span).days().checked())?,
            Kind::JustifyInterval => spans.try_unary(|span| Span::from(span).both().checked())?,
            Kind::Multiply | Kind::Divide => {
                let numbers = arrays[1].as_primitive::<Float64Type>();
                let pairs = spans.iter().zip(numbers).map(|(span, number)| {
                    let (Some(span), Some(number)) = (span, number) else { return Ok(None) };
                    scaled(self.kind, span, number).map(Some)
                });
                pairs.collect::<Result<_>>()?
            }
        };
        scalar_if(&args.args, Arc::new(made) as ArrayRef)
    }
}

/// Multiplies an interval.
pub(super) fn times(span: IntervalMonthDayNano, number: f64) -> Result<IntervalMonthDayNano> {
    scaled(Kind::Multiply, span, number)
}

fn scaled(kind: Kind, span: IntervalMonthDayNano, number: f64) -> Result<IntervalMonthDayNano> {
    let by = |part: f64| if kind == Kind::Divide { part / number } else { part * number };
    if kind == Kind::Divide && number == 0.0 {
        return Err(Error::new("22012", "division by zero").into());
    }
    let (months, days) = (by(f64::from(span.months)), by(f64::from(span.days)));
    // What is left of a month becomes days, what is left of a day hours, as `interval_mul` does.
    let rounded = |part: f64| (part * 1e6).round() / 1e6;
    let of_month = rounded(months.fract() * f64::from(DAYS_OF_MONTH));
    let of_day = rounded((days.fract() + of_month.fract()) * 86_400.0) / 86_400.0;
    let ns = by(span.nanoseconds as f64) + of_day.fract() * DAY_NS as f64;
    let days = days.trunc() + of_month.trunc() + of_day.trunc();
    let whole = |part: f64, max: f64| {
        (part.is_finite() && part.abs() < max).then_some(part).ok_or_else(out_of_range)
    };
    let months = whole(months.trunc(), f64::from(i32::MAX))? as i32;
    let days = whole(days, f64::from(i32::MAX))? as i32;
    let ns = whole(ns.round(), i64::MAX as f64)? as i64;
    Ok(IntervalMonthDayNano::new(months, days, ns))
}

/// An interval that is being justified. Its parts may pass their range on the way.
#[derive(Clone, Copy)]
struct Span {
    months: i64,
    days: i64,
    ns: i64,
}

impl From<IntervalMonthDayNano> for Span {
    fn from(span: IntervalMonthDayNano) -> Self {
        Self { months: span.months.into(), days: span.days.into(), ns: span.nanoseconds }
    }
}

/// Moves whole units from a small part to a large one, and gives both one sign.
fn carried(large: i64, small: i64, unit: i64) -> (i64, i64) {
    let (large, small) = (large + small / unit, small % unit);
    let borrowed = if large.signum() * small.signum() < 0 { large.signum() } else { 0 };
    (large - borrowed, small + borrowed * unit)
}

impl Span {
    fn hours(self) -> Self {
        let (days, ns) = carried(self.days, self.ns, DAY_NS);
        Self { days, ns, ..self }
    }

    fn days(self) -> Self {
        let (months, days) = carried(self.months, self.days, DAYS_OF_MONTH.into());
        Self { months, days, ..self }
    }

    fn both(self) -> Self {
        let mut span = self.hours().days();
        let sign = span.months.signum();
        if span.days == 0 && sign * span.ns.signum() < 0 {
            (span.months, span.days) = (span.months - sign, sign * i64::from(DAYS_OF_MONTH));
        }
        span.hours()
    }

    fn checked(self) -> Result<IntervalMonthDayNano> {
        let part = |part| i32::try_from(part).map_err(|_| out_of_range());
        Ok(IntervalMonthDayNano::new(part(self.months)?, part(self.days)?, self.ns))
    }
}

fn out_of_range() -> Error {
    Error::new("22008", "interval out of range")
}

/// What OVERLAPS is.
pub const OVERLAPS: &str = "__overlaps";

/// `(a, b) OVERLAPS (c, d)`: whether two spans of time have a moment in common; the second of a pair may
/// be how long it lasts. Ends may be given in either order, and be unknown, as `overlaps_timestamp` has it.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Overlap(Signature);

impl ScalarUDFImpl for Overlap {
    fn name(&self) -> &'static str {
        OVERLAPS
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        if found.len() == 4 && found.iter().all(|found| matches!(found, DataType::Time64(_))) {
            return Ok(vec![DataType::Time64(TimeUnit::Nanosecond); 4]);
        }
        let wanted = found.iter().enumerate().map(|(at, found)| match found {
            DataType::Interval(_) | DataType::Duration(_) if at % 2 == 1 => Some(interval_type()),
            DataType::Utf8 => as_time(&DataType::Null),
            found => as_time(found),
        });
        match wanted.collect::<Option<Vec<DataType>>>() {
            Some(wanted) if wanted.len() == 4 => Ok(wanted),
            _ => no_such_call("overlaps", found, ": (time, time or interval) OVERLAPS (…)"),
        }
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let mut arrays = ColumnarValue::values_to_arrays(&args.args)?;
        for at in [1, 3] {
            if matches!(arrays[at].data_type(), DataType::Interval(_)) {
                arrays[at] = numeric::add(&arrays[at - 1], &arrays[at])?;
            }
        }
        let numbers = arrays.iter().map(|array| cast(array, &DataType::Int64));
        let numbers = numbers.collect::<std::result::Result<Vec<ArrayRef>, _>>()?;
        let times = |at: usize| numbers[at].as_primitive::<Int64Type>().iter();
        let rows = times(0).zip(times(1)).zip(times(2).zip(times(3)));
        let made: BooleanArray = rows.map(|(one, other)| overlap(one, other)).collect();
        scalar_if(&args.args, Arc::new(made) as ArrayRef)
    }
}

/// Two ends in order; the first is known where any is.
fn in_order(ends: (Option<i64>, Option<i64>)) -> Option<(i64, Option<i64>)> {
    match ends {
        (None, None) => None,
        (Some(one), Some(other)) => Some((one.min(other), Some(one.max(other)))),
        (Some(known), None) | (None, Some(known)) => Some((known, None)),
    }
}

fn overlap(one: (Option<i64>, Option<i64>), other: (Option<i64>, Option<i64>)) -> Option<bool> {
    let (mut early, mut late) = (in_order(one)?, in_order(other)?);
    if early.0 == late.0 {
        return (early.1.is_some() && late.1.is_some()).then_some(true);
    }
    if early.0 > late.0 {
        std::mem::swap(&mut early, &mut late);
    }
    // One that ends before the other begins lies apart from it, wherever that one ends.
    match early.1? {
        end if late.0 < end => Some(true),
        _ => late.1.map(|_| false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use model::time::HOUR_NS;

    #[test]
    fn spans_are_scaled_and_justified_as_postgresql_does() {
        let of = IntervalMonthDayNano::new;
        let times = |span, number| times(span, number).unwrap();
        // select interval '1 month' * 1.5, interval '1 day' * 1.5, interval '1 mon 1 day' * -0.5
        assert_eq!(times(of(1, 0, 0), 1.5), of(1, 15, 0));
        assert_eq!(times(of(1, 0, 0), 2.9), of(2, 27, 0));
        assert_eq!(times(of(0, 1, 0), 1.5), of(0, 1, 12 * HOUR_NS));
        assert_eq!(times(of(1, 1, 0), -0.5), of(0, -15, -12 * HOUR_NS));
        assert_eq!(
            Span::from(of(0, 1, 27 * HOUR_NS)).hours().checked().unwrap(),
            of(0, 2, 3 * HOUR_NS)
        );
        assert_eq!(Span::from(of(0, 35, 0)).days().checked().unwrap(), of(1, 5, 0));
        assert_eq!(
            Span::from(of(1, 0, -HOUR_NS)).both().checked().unwrap(),
            of(0, 29, 23 * HOUR_NS)
        );
    }
}

//! Parts, dates and sums of instants in zones whose clocks Arrow gets wrong, as its rules are older than ours.
//!
//! There nothing is left to it that goes by a zone: it is given wall times. In all other zones it works by itself,
//! and filters by `extract(year FROM time)` are told to storage.

use std::sync::Arc;

use chrono::{Days, Months};
use datafusion::arrow::array::{ArrayRef, AsArray, ListArray, TimestampNanosecondArray};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::datatypes::{
    DataType, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit, TimeUnit,
    TimestampNanosecondType,
};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{BinaryExpr, Cast, ScalarFunction};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility,
};

use crate::functions::scalar_if;
use crate::functions::size_limits::check_batch;
use crate::rules::timestamps::between_clocks;
use values::error::Error;
use values::time_zone::Zone;

/// Functions that step from instant to instant within DataFusion.
const SERIES: [&str; 2] = ["generate_series", "range"];

/// Gives Arrow a wall time where it would go by the zone of an instant.
pub(super) fn rewrite(expr: Expr, zone: &Zone, schema: &DFSchema) -> Result<Transformed<Expr>> {
    // Arrow refuses sums and steps that fall into an hour which clocks leave out, in all zones.
    let is_series =
        matches!(&expr, Expr::ScalarFunction(called) if SERIES.contains(&called.name()));
    if !zone.is_misread_by_arrow() && !is_series && !matches!(expr, Expr::BinaryExpr(_)) {
        return Ok(Transformed::no(expr));
    }
    let is_instant = |expr: &Expr| -> Result<bool> {
        Ok(matches!(expr.get_type(schema)?, DataType::Timestamp(_, Some(_))))
    };
    match expr {
        Expr::Cast(Cast { expr: inner, field }) if is_of_day(field.data_type()) => {
            let shown = is_instant(&inner)?;
            let inner = if shown { Box::new(between_clocks(*inner, zone)) } else { inner };
            Ok(Transformed::new_transformed(Expr::Cast(Cast { expr: inner, field }), shown))
        }
        Expr::ScalarFunction(mut called) if called.name() == "date_part" => {
            let shown = match called.args.as_mut_slice() {
                [_, time] if is_instant(time)? => {
                    *time = between_clocks(std::mem::take(time), zone);
                    true
                }
                _ => false,
            };
            Ok(Transformed::new_transformed(Expr::ScalarFunction(called), shown))
        }
        Expr::ScalarFunction(called) if SERIES.contains(&called.name()) => {
            let is_of_instants = called.args.first().map_or(Ok(false), is_instant)?;
            if !is_of_instants || called.args.len() != 3 {
                return Ok(Transformed::no(Expr::ScalarFunction(called)));
            }
            let zone = Expr::Literal(ScalarValue::from(zone.name()), None);
            let func = Arc::new(steps(called.name() == SERIES[0]));
            let args = [vec![zone], called.args].concat();
            Ok(Transformed::yes(Expr::ScalarFunction(ScalarFunction { func, args })))
        }
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: op @ (Operator::Plus | Operator::Minus),
            right,
        }) => {
            let is_span = |expr: &Expr| -> Result<bool> {
                Ok(expr.get_type(schema)? == DataType::Interval(IntervalUnit::MonthDayNano))
            };
            // Of another unit Arrow's own sums must do.
            let is_instant = |expr: &Expr| -> Result<bool> {
                let found = expr.get_type(schema)?;
                Ok(matches!(found, DataType::Timestamp(TimeUnit::Nanosecond, Some(_))))
            };
            let (time, span) = if is_instant(&left)? && is_span(&right)? {
                (left, right)
            } else if op == Operator::Plus && is_span(&left)? && is_instant(&right)? {
                (right, left)
            } else {
                return Ok(Transformed::no(Expr::BinaryExpr(BinaryExpr { left, op, right })));
            };
            let func = Arc::new(if op == Operator::Plus { later() } else { earlier() });
            let zone = Expr::Literal(ScalarValue::from(zone.name()), None);
            let args = vec![zone, *time, *span];
            Ok(Transformed::yes(Expr::ScalarFunction(ScalarFunction { func, args })))
        }
        other => Ok(Transformed::no(other)),
    }
}

/// Returns whether a type holds days or times of day.
fn is_of_day(found: &DataType) -> bool {
    use DataType::{Date32, Date64, Time32, Time64};
    matches!(found, Date32 | Date64 | Time32(_) | Time64(_))
}

/// Returns the function that adds a span to an instant.
pub(crate) fn later() -> ScalarUDF {
    ScalarUDF::from(Moved { back: false, signature: Signature::any(3, Volatility::Immutable) })
}

/// Returns the function that takes a span from an instant.
pub(crate) fn earlier() -> ScalarUDF {
    ScalarUDF::from(Moved { back: true, signature: Signature::any(3, Volatility::Immutable) })
}

/// `time_later(zone, t, span)`: months and days go by the zone's clocks, the rest by seconds, as in PostgreSQL.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Moved {
    back: bool,
    signature: Signature,
}

impl Moved {
    fn moved(&self, zone: &Zone, ns: i64, span: IntervalMonthDayNano) -> Option<i64> {
        if !self.back {
            return moved(zone, ns, span);
        }
        let (months, days) = (span.months.checked_neg()?, span.days.checked_neg()?);
        moved(zone, ns, IntervalMonthDayNano::new(months, days, span.nanoseconds.checked_neg()?))
    }
}

/// Returns the instant that is an interval later by the clocks of a zone.
pub fn moved(zone: &Zone, ns: i64, span: IntervalMonthDayNano) -> Option<i64> {
    let (months, days, rest) = (span.months, span.days, span.nanoseconds);
    let mut moved = ns;
    if months != 0 || days != 0 {
        let mut wall = zone.wall(ns)?;
        let (by_months, by_days) = (months.unsigned_abs(), u64::from(days.unsigned_abs()));
        wall = if months < 0 {
            wall.checked_sub_months(Months::new(by_months))?
        } else {
            wall.checked_add_months(Months::new(by_months))?
        };
        wall = if days < 0 {
            wall.checked_sub_days(Days::new(by_days))?
        } else {
            wall.checked_add_days(Days::new(by_days))?
        };
        moved = zone.instant(&wall)?;
    }
    moved.checked_add(rest)
}

/// The most instants of a series.
const STEPS_MAX: usize = 10_000_000;

fn steps(has_last: bool) -> ScalarUDF {
    ScalarUDF::from(Steps {
        has_last,
        is_zone_written: false,
        signature: Signature::any(4, Volatility::Immutable),
    })
}

/// Returns the function behind `generate_series` with a zone, which it takes first.
pub fn series_at_zone() -> ScalarUDF {
    ScalarUDF::from(Steps {
        has_last: true,
        is_zone_written: true,
        signature: Signature::any(4, Volatility::Immutable),
    })
}

/// `series_in_zone(zone, first, last, step)`: an array of instants, each a step later by the zone's clocks.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Steps {
    /// Whether the last instant is one of them.
    has_last: bool,
    /// Whether the zone is read as by AT TIME ZONE, instead of being that of the session.
    is_zone_written: bool,
    signature: Signature,
}

impl Steps {
    fn zone(&self, name: &str) -> values::error::Result<Zone> {
        if !self.is_zone_written {
            return Ok(Zone::named(name).unwrap_or_default());
        }
        let message = || format!("time zone \"{name}\" not recognized");
        super::timestamps::zone_named(name)
            .ok_or_else(|| Error::new(model::sqlstate::INVALID_PARAMETER_VALUE, message()))
    }

    fn between(
        &self,
        zone: &Zone,
        (first, last): (i64, i64),
        step: IntervalMonthDayNano,
    ) -> values::error::Result<Vec<i64>> {
        let out = || Error::new("22008", "timestamp out of range");
        let is_back = moved(zone, first, step).ok_or_else(out)? < first;
        if moved(zone, first, step) == Some(first) {
            return Err(Error::new("22023", "step size cannot equal zero"));
        }
        let is_before = |at: i64| if is_back { at > last } else { at < last };
        let (mut found, mut at) = (Vec::new(), first);
        while is_before(at) || (self.has_last && at == last) {
            if found.len() == STEPS_MAX {
                return Err(Error::new(
                    "54000",
                    format!("a series of more than {STEPS_MAX} instants"),
                ));
            }
            found.push(at);
            at = moved(zone, at, step).ok_or_else(out)?;
        }
        Ok(found)
    }
}

impl ScalarUDFImpl for Steps {
    fn name(&self) -> &'static str {
        if self.has_last { "series_in_zone" } else { "range_in_zone" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        let time =
            args.get(1).cloned().ok_or_else(|| Error::internal("a zone and two instants"))?;
        Ok(DataType::new_list(time, true))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let times = |at: usize| arrays[at].as_primitive::<TimestampNanosecondType>();
        let steps = arrays[3].as_primitive::<IntervalMonthDayNanoType>();
        let (mut found, mut lengths, mut valid) = (Vec::new(), Vec::new(), Vec::new());
        let (names, mut known, mut zone) = (arrays[0].as_string::<i32>(), None, Zone::default());
        for (((first, last), step), name) in times(1).iter().zip(times(2)).zip(steps).zip(names) {
            let series = match (first, last, step, name) {
                (Some(first), Some(last), Some(step), Some(name)) => {
                    if known.replace(name) != Some(name) {
                        zone = self.zone(name)?;
                    }
                    self.between(&zone, (first, last), step)?
                }
                _ => Vec::new(),
            };
            valid.push(first.is_some() && last.is_some() && step.is_some());
            lengths.push(series.len());
            let added_bytes = size_of_val(&series[..]);
            check_batch(size_of_val(&found[..]) + added_bytes, added_bytes)?;
            found.extend(series);
        }
        let DataType::List(item) = args.return_field.data_type() else {
            return Err(Error::internal("an array").into());
        };
        let found = TimestampNanosecondArray::from(found).with_timezone_opt(times(1).timezone());
        let (offsets, nulls) = (OffsetBuffer::from_lengths(lengths), NullBuffer::from(valid));
        let made = ListArray::try_new(Arc::clone(item), offsets, Arc::new(found), Some(nulls))?;
        scalar_if(&args.args, Arc::new(made) as ArrayRef)
    }
}

impl ScalarUDFImpl for Moved {
    fn name(&self) -> &'static str {
        if self.back { "earlier_in_zone" } else { "later_in_zone" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        let time = args.get(1).cloned();
        Ok(time.ok_or_else(|| Error::internal("a zone, an instant and a span"))?)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let ColumnarValue::Scalar(zone) = &args.args[0] else {
            return Err(Error::unsupported("a time zone that is no constant here").into());
        };
        let zone = zone.try_as_str().flatten().and_then(Zone::named).unwrap_or_default();
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let times = arrays[1].as_primitive::<TimestampNanosecondType>();
        let spans = arrays[2].as_primitive::<IntervalMonthDayNanoType>();
        let moved = times.iter().zip(spans).map(|(ns, span)| {
            let (Some(ns), Some(span)) = (ns, span) else { return Ok(None) };
            let moved = self.moved(&zone, ns, span);
            moved.map(Some).ok_or_else(|| Error::new("22008", "timestamp out of range"))
        });
        let moved = moved.collect::<values::error::Result<TimestampNanosecondArray>>()?;
        let moved = moved.with_timezone_opt(times.timezone());
        scalar_if(&args.args, Arc::new(moved) as ArrayRef)
    }
}

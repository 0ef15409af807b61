//! Chooses between the two forms of timestamps, for casts, operators and comparisons.
//!
//! Series have the narrow form, so a value keeps it unless it may lie beyond its range.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Cast;
use datafusion::logical_expr::{Expr, Operator, cast, lit};
use expressions::functions::maybe_null::is_scalar_value;
use expressions::rules::opaque_casts::hidden;
use expressions::walk::Walk;
use expressions::wide_times::Kernel;
use model::time::DAY_NS;
use typing::SqlType;
use values::error::Result;
use values::moment::{Moment, is_wide, is_zoned, narrow_form, wide_form};
use values::pg_type as pg;

use super::plain_cast;
use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// A hundred years. A shorter interval leads from no near time out of the narrow form.
const LONG_DAYS: i64 = 36_000;
/// The years 1779 to 2161 are near.
const NEAR_DAYS: u64 = 70_000;

pub(crate) fn is_time(value: &Typed) -> bool {
    matches!(value.ty.form, DataType::Timestamp(..) | DataType::Date32)
}

fn is_far(time: Moment) -> bool {
    !time.is_finite() || time.days().unsigned_abs() > NEAR_DAYS
}

fn reads_rows(value: &Typed) -> bool {
    value.expr.any_column_refs() || value.expr.contains_outer()
}

/// Returns whether a date is read or given, or is made of an infinity.
fn may_be_infinite(date: &Typed) -> bool {
    let is_source = |part: &Expr| {
        Ok(match part {
            Expr::Literal(ScalarValue::Utf8(Some(text)), _) => {
                values::infinity::infinity(text).is_some()
            }
            Expr::Literal(value, _) => {
                Moment::of_scalar(value).is_some_and(|time| !time.is_finite())
            }
            other => matches!(other, Expr::ScalarSubquery(_) | Expr::Placeholder(_)),
        })
    };
    reads_rows(date) || date.expr.exists(is_source).unwrap_or(true)
}

fn is_long(span: &ScalarValue) -> bool {
    let ScalarValue::IntervalMonthDayNano(Some(span)) = span else { return false };
    (i64::from(span.months) * 30 + i64::from(span.days) + span.nanoseconds / DAY_NS).abs()
        >= LONG_DAYS
}

/// Gives microseconds to timestamps in seconds or milliseconds that meet a finer operand. DataFusion
/// would cut that one to the coarser unit.
pub(super) fn refine_coarse_times(values: &mut [Typed]) {
    let digits = |value: &Typed| match &value.ty.form {
        DataType::Timestamp(TimeUnit::Microsecond | TimeUnit::Nanosecond, _)
            if let Some(time) = value.expr.as_literal().and_then(Moment::of_scalar) =>
        {
            if time == time.rounded(0) {
                0
            } else if time == time.rounded(3) {
                3
            } else {
                6
            }
        }
        DataType::Timestamp(TimeUnit::Millisecond, _) => 3,
        // Beside nanoseconds with a zone, all operands get that form anyway.
        DataType::Timestamp(TimeUnit::Second, _)
        | DataType::Timestamp(TimeUnit::Nanosecond, Some(_)) => 0,
        DataType::Timestamp(..) => 6,
        _ if value.ty.is_unknown() && value.is_parameter() => 6,
        _ => value
            .text()
            .and_then(|text| text.rsplit_once('.'))
            .map_or(0, |(_, fraction)| fraction.bytes().take_while(u8::is_ascii_digit).count()),
    };
    let is_coarse = |value: &Typed| {
        matches!(value.ty.form, DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, _))
    };
    if !values.iter().any(is_coarse) {
        return;
    }
    let finest = values.iter().map(digits).max().unwrap_or(0);
    for value in values {
        if let DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, zone) = &value.ty.form
            && digits(value) < finest
        {
            let form = DataType::Timestamp(TimeUnit::Microsecond, zone.clone());
            // The optimizer would move a plain cast to a literal, and cut that.
            let cast = Cast::new(Box::new(value.expr.clone()), form.clone());
            *value = Typed::of_form(hidden(cast), form);
        }
    }
}

/// Returns the wide form that some dates and timestamps have in common.
pub(crate) fn common_wide_form<'t>(values: impl IntoIterator<Item = &'t Typed>) -> DataType {
    let zoned = values
        .into_iter()
        .filter(|value| is_zoned(&value.ty.form))
        .min_by_key(|value| !reads_rows(value));
    zoned
        .map_or(DataType::Timestamp(TimeUnit::Microsecond, None), |value| wide_form(&value.ty.form))
}

impl Analyzer<'_> {
    pub(crate) fn time_call(
        &self,
        kernel: Kernel,
        arguments: Vec<Expr>,
        form: DataType,
    ) -> Result<Typed> {
        Ok(Typed::of_form(kernel.call(arguments, &form, &self.zone)?, form))
    }

    /// Returns whether a value needs the wide form to become a timestamp, or to be computed with.
    pub(crate) fn may_be_far(&self, value: &Typed) -> bool {
        let form = value.ty.element().form;
        if is_wide(&form) || self.is_in_template() {
            return is_wide(&form);
        }
        match form {
            DataType::Timestamp(..) => {
                value.expr.as_literal().and_then(Moment::of_scalar).is_some_and(is_far)
            }
            DataType::Date32 => self.peek(&value.expr).ok().flatten().is_none_or(|day| {
                value.ty.is_array() || Moment::of_scalar(&day).is_some_and(is_far)
            }),
            DataType::Utf8 => {
                !value.is_constant()
                    || value.text().is_some_and(|text| {
                        let form = DataType::Timestamp(TimeUnit::Nanosecond, None);
                        Moment::parse(text, &form, &self.zone, 0)
                            .is_ok_and(|time| time.count(&form).is_none())
                    })
            }
            _ => false,
        }
    }

    /// Gives a type of timestamps the wide form, if a value that becomes one needs it.
    pub(crate) fn wide_enough(&self, mut ty: SqlType, value: &Typed) -> SqlType {
        if !self.is_in_template()
            && matches!(ty.base, pg::TIMESTAMP | pg::TIMESTAMPTZ)
            && self.may_be_far(value)
        {
            ty.form = wide_form(&ty.form);
        }
        ty
    }

    /// Reads a far literal of a template, which has stayed a cast because it might have been a bound.
    pub(crate) fn far_literal(&mut self, value: Typed) -> Result<Typed> {
        let (Expr::Cast(written), DataType::Timestamp(TimeUnit::Nanosecond, _)) =
            (&value.expr, &value.ty.form)
        else {
            return Ok(value);
        };
        match written.expr.as_literal().and_then(|text| text.try_as_str()?) {
            Some(text)
                if values::infinity::bound(text).is_some()
                    && self.read(text, &value.ty.form).is_err() =>
            {
                self.input(text, &SqlType::of_form(wide_form(&value.ty.form)))
            }
            _ => Ok(value),
        }
    }

    /// Gives dates and timestamps one form, if some may be far. A narrow column keeps its own, and the others end at
    /// the ends of that.
    pub(super) fn compared_times(&mut self, values: Vec<Typed>) -> Result<Vec<Typed>> {
        if !values.iter().all(is_time)
            || values.iter().all(|value| value.ty.form == values[0].ty.form)
            || !values.iter().any(|value| self.may_be_far(value))
        {
            return Ok(values);
        }
        let values =
            values.into_iter().map(|value| self.far_literal(value)).collect::<Result<Vec<_>>>()?;
        let is_narrow =
            |value: &Typed| matches!(value.ty.form, DataType::Timestamp(TimeUnit::Nanosecond, _));
        let has_nanoseconds = |value: &Typed| reads_rows(value) || is_scalar_value(&value.expr);
        // Two times that both end there could no longer be told apart.
        let stays_narrow = (is_narrow(&values[0]) || values[1..].iter().all(is_narrow))
            && values.iter().any(|value| is_narrow(value) && has_nanoseconds(value));
        let wide = common_wide_form(&values);
        let form = if stays_narrow { narrow_form(&wide) } else { wide };
        let bound = |value: Typed| match value.expr.as_literal().and_then(Moment::of_scalar) {
            _ if value.ty.form == form => Ok(value),
            Some(time) => {
                let time = if stays_narrow { time } else { time.rounded(6) };
                Ok(Typed::literal(
                    ScalarValue::from(
                        time.between([&value.ty.form, &form], &self.zone).bound(&form),
                    )
                    .cast_to(&form)?,
                ))
            }
            None => self.time_call(Kernel::Bound, vec![value.expr], form.clone()),
        };
        values.into_iter().map(bound).collect()
    }

    /// Computes `+` or `-` of a time that may be far; `None` for other operands.
    pub(super) fn of_far_times(
        &mut self,
        left: &Typed,
        op: Operator,
        right: &Typed,
    ) -> Result<Option<Typed>> {
        if op == Operator::Plus && is_time(right) && !is_time(left) {
            return self.of_far_times(right, op, left);
        }
        if !is_time(left) || !matches!(op, Operator::Plus | Operator::Minus) {
            return Ok(None);
        }
        let is_far_date = |value: &Typed| {
            value.ty.form == DataType::Date32 && (may_be_infinite(value) || self.may_be_far(value))
        };
        let (form, interval) = (common_wide_form([left, right]), self.usual(pg::INTERVAL).form);
        let as_form = |value: &Typed, form: &DataType| plain_cast(value.clone(), form);
        let leads_far = || {
            !self.is_in_template()
                && self.peek(&right.expr).ok().flatten().is_some_and(|span| is_long(&span))
        };
        let (kernel, arguments, form) = match (op, &right.ty.form) {
            (_, days) if days.is_integer() && is_far_date(left) => {
                let days = as_form(right, &DataType::Int64);
                let days = if op == Operator::Plus { days } else { lit(0_i64) - days };
                (Kernel::PlusDays, vec![left.expr.clone(), days], DataType::Date32)
            }
            (Operator::Minus, DataType::Date32) if left.ty.form == DataType::Date32 => {
                if !is_far_date(left) && !is_far_date(right) {
                    return Ok(None);
                }
                (Kernel::Since, vec![left.expr.clone(), right.expr.clone()], DataType::Int64)
            }
            (Operator::Minus, _)
                if is_time(right) && (self.may_be_far(left) || self.may_be_far(right)) =>
            {
                // A narrow operand keeps its nanoseconds.
                let operand = |value: &Typed| {
                    if is_zoned(&value.ty.form) == is_zoned(&form) {
                        value.expr.clone()
                    } else {
                        as_form(value, &form)
                    }
                };
                (Kernel::Since, vec![operand(left), operand(right)], interval)
            }
            _ if right.ty.oid() == pg::INTERVAL && (self.may_be_far(left) || leads_far()) => {
                let kernel = if op == Operator::Plus { Kernel::Plus } else { Kernel::Minus };
                (kernel, vec![left.expr.clone(), as_form(right, &interval)], form)
            }
            _ => return Ok(None),
        };
        self.time_call(kernel, arguments, form).map(Some)
    }

    /// Replaces the ends of the periods of OVERLAPS by narrow timestamps in the same order, if some may be far.
    pub(super) fn far_periods(&mut self, mut ends: Vec<Typed>) -> Result<Vec<Typed>> {
        if ends.len() != 4
            || !ends.iter().any(is_time)
            || !ends.iter().any(|end| self.may_be_far(end))
        {
            return Ok(ends);
        }
        let ty = SqlType::of_form(common_wide_form(&ends));
        for at in 0..ends.len() {
            let end = self.far_literal(ends[at].clone())?;
            ends[at] = match at % 2 == 1 && end.ty.oid() == pg::INTERVAL {
                true => self.operator(ends[at - 1].clone(), "+", end)?,
                false => self.convert(end, &ty)?,
            };
        }
        let form = self.usual(pg::TIMESTAMPTZ).form;
        Ok(ends
            .into_iter()
            .map(|end| {
                Typed::of_form(cast(cast(end.expr, DataType::Int64), form.clone()), form.clone())
            })
            .collect())
    }
}

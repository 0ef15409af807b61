//! Calls of `consumption`, its events, `time_avg`, `time_integral`, `time_in` and `time_covered`.
//!
//! Each becomes an expression of *markers*: aggregates that stand for the sum of a column of the
//! pieces. `query::timelines` plans them once the groups and conditions are known.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, lit, when};
use expressions::walk::Walk;
use model::sqlstate::INVALID_PARAMETER_VALUE;
use model::time::{DAY_NS, HOUR_NS, SECOND_NS};
use timelines::aggregate::{EVENTS_MARKER, MARKER};
use timelines::calendar::tick_ns;
use timelines::curve::Method;
use timelines::node::{AMOUNT, COVERED, EVENT};
use timelines::run::{Quantity, Rule};
use timelines::scalars::Scalar;
use timelines::steps::Rate;
use values::error::{Error, Result};
use values::pg_type as pg;

use super::implementations::unfit;
use super::{Arguments, Clauses};
use crate::analyzer::Analyzer;
use crate::errors::refuse;
use crate::expr::plain_cast;
use crate::typed::Typed;

const EVENTS: &str = "consumption_events";
const OF_COUNTERS: &str = "time, value, tolerance = NULL, wraps_at = NULL, signed = NULL, \
    max_gap = NULL, until = NULL, series = NULL, by_step = NULL, max_rate = NULL, per = NULL";

/// The parameters of each function. All end with the same four, except for the two of a counter's
/// largest rate, which follow these.
const FUNCTIONS: [(&str, &str); 6] = [
    ("consumption", OF_COUNTERS),
    (EVENTS, OF_COUNTERS),
    (
        "time_avg",
        "time, value, method = NULL, max_gap = NULL, until = NULL, series = NULL, by_step = NULL",
    ),
    (
        "time_covered",
        "time, value = true, max_gap = NULL, until = NULL, series = NULL, by_step = NULL",
    ),
    ("time_in", "time, condition, max_gap = NULL, until = NULL, series = NULL, by_step = NULL"),
    (
        "time_integral",
        "time, value, unit = NULL, method = NULL, max_gap = NULL, until = NULL, series = NULL, by_step = NULL",
    ),
];

/// A counter that falls by less than this share of its value has not been reset.
const TOLERANCE: f64 = 0.1;

/// The markers of one call.
struct Sums {
    amount: Typed,
    covered: Typed,
}

pub(super) fn is_aggregate(name: &str) -> bool {
    FUNCTIONS.iter().any(|(known, _)| *known == name)
}

fn invalid(option: &str, expected: &str) -> Error {
    Error::new(INVALID_PARAMETER_VALUE, format!("argument \"{option}\" must be {expected}"))
}

impl Analyzer<'_> {
    /// Analyzes a call of one of these functions; `None` for any other.
    pub(super) fn timeline_call(
        &mut self,
        name: &str,
        given: &Arguments,
        clauses: &Clauses,
    ) -> Result<Option<Typed>> {
        let Some((_, parameters)) = FUNCTIONS.iter().find(|(known, _)| *known == name) else {
            return Ok(None);
        };
        let is_sorted = !(clauses.order.is_empty() && clauses.within_group.is_empty());
        refuse(&[
            (clauses.window.is_some(), &format!("{name} with OVER")),
            (
                clauses.is_distinct || is_sorted || clauses.nulls.is_some(),
                &format!("{name} with DISTINCT, ORDER BY or IGNORE NULLS"),
            ),
        ])?;
        let misuse =
            || unfit(name).hint(format!("write {name}({})", parameters.replace("= NULL", "=> …")));
        let mut arguments = self.by_parameters(name, parameters, given)?;
        if arguments.len() != parameters.split(',').count() {
            return Err(misuse());
        }
        let rate_options_count = if *parameters == OF_COUNTERS { 2 } else { 0 };
        let rate = arguments.split_off(arguments.len() - rate_options_count);
        let [time, value, own @ .., max_gap, until, series, by_step] = arguments.as_slice() else {
            return Err(misuse());
        };
        let tick_ns = tick_ns(&time.ty.form);
        if !(tick_ns.is_some() || time.ty.form.is_signed_integer()) {
            return Err(misuse());
        }
        let value = self.measured_value(name, value)?.ok_or_else(misuse)?;
        let max_gap = self.length_option("max_gap", max_gap, tick_ns)?;
        let max_gap = max_gap.map(|length| (length / tick_ns.unwrap_or(1)).unsigned_abs());
        let max_rate = self.max_rate(name, &rate, tick_ns)?;
        let rule = Rule { quantity: self.quantity(own)?, max_gap, max_rate };
        if series.is_quoted() {
            return Err(invalid("series", "a column, without quotes"));
        }
        if until.expr.any_column_refs() {
            return Err(invalid("until", "the same for all rows, such as now()"));
        }
        let until = self.convert(until.clone(), &time.ty)?;
        let until = Typed::new(plain_cast(until, &time.ty.form), time.ty.clone());
        let by_step = self.constant_option("by_step", by_step, pg::BOOL)?;
        let by_step = Typed::literal(by_step.unwrap_or(ScalarValue::Boolean(None)));
        let unit =
            if let [unit, _] = own { self.length_option("unit", unit, tick_ns)? } else { None };
        let mut total_of = |marker: &str, column: &str| {
            let [rule, column] = [rule.constant(), column.into()].map(Typed::literal);
            let mut all = vec![time.clone(), value.clone(), rule, column];
            all.extend([until.clone(), series.clone(), by_step.clone()]);
            self.library_aggregate(marker, all, clauses)
        };
        if name == EVENTS {
            return total_of(EVENTS_MARKER, EVENT).map(Some);
        }
        let sums = Sums { amount: total_of(MARKER, AMOUNT)?, covered: total_of(MARKER, COVERED)? };
        self.result_of_sums(name, sums, unit, tick_ns).map(Some)
    }

    fn result_of_sums(
        &mut self,
        name: &str,
        Sums { amount, covered }: Sums,
        unit: Option<i64>,
        tick_ns: Option<i64>,
    ) -> Result<Typed> {
        Ok(match name {
            "time_avg" => self.expand("$1 / nullif($2, 0)", vec![amount, covered])?,
            "time_in" => self.duration_of_ticks(amount, tick_ns)?,
            "time_covered" => {
                let covered = self.expand("coalesce($1, 0)", vec![covered])?;
                self.duration_of_ticks(covered, tick_ns)?
            }
            "time_integral" => {
                let unit = unit.unwrap_or(tick_ns.map_or(1, |_| SECOND_NS));
                let area = amount.expr * lit(tick_ns.unwrap_or(1) as f64) / lit(unit as f64);
                Typed::of_form(area, DataType::Float64)
            }
            _ => amount,
        })
    }

    /// Reads `max_rate` and `per`, if the function has them.
    fn max_rate(
        &mut self,
        name: &str,
        options: &[Typed],
        tick_ns: Option<i64>,
    ) -> Result<Option<Rate>> {
        let [amount, per] = options else { return Ok(None) };
        if amount.is_null() && (name == EVENTS || !per.is_null()) {
            return Err(invalid("max_rate", "given").hint(
                "write the most that the counter can gain in an hour, as in max_rate => 50",
            ));
        }
        let per = self.length_option("per", per, tick_ns)?;
        let per = per.unwrap_or(tick_ns.map_or(1, |_| HOUR_NS));
        let amount = self.constant_option("max_rate", amount, pg::FLOAT8)?;
        match amount.map(f64::try_from).transpose()? {
            None => Ok(None),
            Some(amount) if amount > 0.0 && amount.is_finite() => {
                Ok(Some(Rate { amount, ticks: per as f64 / tick_ns.unwrap_or(1) as f64 }))
            }
            Some(_) => Err(invalid("max_rate", "a positive number")),
        }
    }

    /// Returns the second argument as a double; `None` if it has another type than the function takes.
    fn measured_value(&mut self, name: &str, value: &Typed) -> Result<Option<Typed>> {
        let double = self.usual(pg::FLOAT8);
        Ok(match name {
            "time_in" if value.ty.is(pg::BOOL) => {
                Some(Typed::new(plain_cast(value.clone(), &double.form), double))
            }
            "time_in" => None,
            _ if value.ty.is_number() || value.ty.is_unknown() => {
                Some(self.convert(value.clone(), &double)?)
            }
            "time_covered" => {
                Some(Typed::new(when(value.expr.clone().is_not_null(), lit(1.0)).end()?, double))
            }
            _ => None,
        })
    }

    /// Reads the options that only some of the functions have.
    fn quantity(&mut self, options: &[Typed]) -> Result<Quantity> {
        let [tolerance, wraps_at, signed] = options else {
            let method = options
                .last()
                .map(|one| self.constant_option("method", one, pg::TEXT))
                .transpose()?;
            return match method.flatten().map(|name| name.to_string().to_lowercase()).as_deref() {
                None | Some("locf") => Ok(Quantity::Area(Method::Locf)),
                Some("linear") => Ok(Quantity::Area(Method::Linear)),
                Some(_) => Err(invalid("method", "'locf' or 'linear'")),
            };
        };
        let mut number = |name, value| -> Result<_> {
            Ok(self.constant_option(name, value, pg::FLOAT8)?.map(f64::try_from).transpose()?)
        };
        let (tolerance, wraps_at) =
            (number("tolerance", tolerance)?, number("wraps_at", wraps_at)?);
        if tolerance.is_some_and(|share| !(0.0..=1.0).contains(&share)) {
            return Err(invalid("tolerance", "a share from 0 to 1"));
        }
        if wraps_at.is_some_and(|size| !(size > 0.0 && size.is_finite())) {
            return Err(invalid("wraps_at", "a positive number"));
        }
        match (self.constant_option("signed", signed, pg::BOOL)? == Some(true.into()), tolerance) {
            (true, None) => Ok(Quantity::Change { wraps_at }),
            (true, Some(_)) => Err(invalid("tolerance", "left out for a signed meter")),
            (false, _) => {
                Ok(Quantity::Gain { tolerance: tolerance.unwrap_or(TOLERANCE), wraps_at })
            }
        }
    }

    /// Reads an interval as nanoseconds, or a number if the time is an integer.
    fn length_option(
        &mut self,
        name: &str,
        value: &Typed,
        tick_ns: Option<i64>,
    ) -> Result<Option<i64>> {
        let (oid, expected) = match tick_ns {
            Some(_) => (pg::INTERVAL, "a positive interval without months"),
            None => (pg::INT8, "a positive integer, as the time is one"),
        };
        if !value.ty.is_unknown() && value.ty.is(pg::INTERVAL) != tick_ns.is_some() {
            return Err(invalid(name, expected));
        }
        let length = match self.constant_option(name, value, oid)? {
            None => return Ok(None),
            Some(ScalarValue::IntervalMonthDayNano(Some(span))) if span.months == 0 => {
                i64::from(span.days).saturating_mul(DAY_NS).saturating_add(span.nanoseconds)
            }
            Some(other) => i64::try_from(other).unwrap_or(0),
        };
        if length > 0 { Ok(Some(length)) } else { Err(invalid(name, expected)) }
    }

    /// Computes an option; `None` if it is NULL, or while a statement with parameters is only described.
    fn constant_option(
        &mut self,
        name: &str,
        value: &Typed,
        oid: i32,
    ) -> Result<Option<ScalarValue>> {
        let value = self.convert(value.clone(), &self.usual(oid))?.expr;
        if value.exists(|part| Ok(matches!(part, Expr::Placeholder(_))))? {
            self.is_specific = true;
            return Ok(None);
        }
        let value = self.evaluated(&value)?.ok_or_else(|| invalid(name, "a constant"))?;
        Ok((!value.is_null()).then_some(value))
    }

    fn duration_of_ticks(&mut self, ticks: Typed, tick_ns: Option<i64>) -> Result<Typed> {
        let Some(tick_ns) = tick_ns else { return self.cast_as(ticks, self.usual(pg::INT8)) };
        let ns = ticks.expr * lit(tick_ns as f64);
        Ok(Typed::new(Scalar::Duration.call(vec![ns]), self.usual(pg::INTERVAL)))
    }
}

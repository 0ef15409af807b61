//! Runs, sessions, moving averages, outlier scores and forecasts; and distances between times,
//! which `TOLERANCE` and `lookback` take too.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Expr, WindowFunctionDefinition};
use expressions::rules::checked_arithmetic::length_of;
use expressions::walk::Walk;
use model::sqlstate::{INVALID_PARAMETER_VALUE, WINDOWING_ERROR, WRONG_OBJECT_TYPE};
use values::error::{Error, Result};
use values::pg_type as pg;
use window_functions::{Median, Recurrence};

use super::implementations::unfit;
use super::windows::{LENGTH, Window};
use super::{Arguments, Clauses};
use crate::analyzer::Analyzer;
use crate::errors::{refuse, wrong_argument};
use crate::expr::plain_cast;
use crate::typed::Typed;

const FORECAST: &str = "forecast";

/// Scores of a value `$1`, by the center `$2` and the spread `$3` of its frame. The factor makes the
/// median distance of normally distributed values their standard deviation.
const ZSCORE: &str = "($1 - $2) / nullif($3, 0)";
const MAD_SCORE: &str = "CASE WHEN $3 <> 0 THEN ($1 - $2) / $3 * 0.6744897501960817::float8
    WHEN $1 <> $2 THEN ($1 - $2) * 'Infinity'::float8 END";

pub(super) fn has_function(name: &str) -> bool {
    parameters(name, 0).is_some()
}

fn parameters(name: &str, argument_count: usize) -> Option<&'static str> {
    Some(match name {
        "run_number" => "state",
        "session_number" => "time, gap",
        "ema" if argument_count < 3 => "value, alpha",
        "ema" => "time, value, half_life",
        "zscore" | "mad_score" => "value",
        FORECAST => "time, value, horizon, season = NULL, level = 0.95",
        _ => return None,
    })
}

impl Analyzer<'_> {
    /// Analyzes a call of one of these functions; `None` for any other.
    pub(super) fn signal_call(
        &mut self,
        name: &str,
        given: &Arguments,
        clauses: &Clauses,
    ) -> Result<Option<Typed>> {
        let Some(list) = parameters(name, given.values.len() + given.named.len()) else {
            return Ok(None);
        };
        let arguments = self.by_parameters(name, list, given)?;
        if clauses.has_star || arguments.len() != list.split(',').count() {
            return Err(unfit(name).hint(format!("write {name}({list})")));
        }
        refuse(&[
            (clauses.is_distinct, &format!("DISTINCT in {name}")),
            (clauses.nulls.is_some(), &format!("IGNORE NULLS or RESPECT NULLS of {name}")),
            (!clauses.within_group.is_empty(), &format!("WITHIN GROUP of {name}")),
        ])?;
        match (name, &clauses.window) {
            (FORECAST, None) => self.forecast(&arguments, clauses),
            (FORECAST, Some(_)) => {
                Err(Error::unsupported("forecast over a window").hint("use GROUP BY"))
            }
            (_, None) => {
                let message = format!("window function {name} requires an OVER clause");
                Err(Error::new(WRONG_OBJECT_TYPE, message))
            }
            ("zscore" | "mad_score", _) => self.score(name, &arguments[0], clauses),
            (_, Some(window)) => {
                self.check_window_call(&arguments, clauses)?;
                refuse(&[(clauses.filter.is_some(), &format!("FILTER of {name}"))])?;
                self.recurrence(name, &arguments, window)
            }
        }
        .map(Some)
    }

    fn recurrence(&mut self, name: &str, arguments: &[Typed], window: &Window) -> Result<Typed> {
        let is_ordered = window.order.iter().any(|key| key.expr.as_literal().is_none());
        if !is_ordered || !window.frame.start_bound.is_unbounded() || window.exclusion.is_some() {
            let message = format!("{name} needs a window with ORDER BY, and without a frame");
            return Err(Error::new(WINDOWING_ERROR, message)
                .hint("write OVER (PARTITION BY … ORDER BY time)"));
        }
        let (kind, arguments) = match (name, arguments) {
            ("ema", [value, alpha]) => {
                let both = [self.as_reading(name, value)?, self.as_reading(name, alpha)?];
                (Recurrence::AverageByRows, both.map(|one| one.expr).into())
            }
            (_, [time, value, half_life]) => {
                let (time, value) =
                    (self.as_signal_time(name, time)?, self.as_reading(name, value)?);
                let half_life = self.length_of_distance(name, half_life.clone(), &time.ty.form)?;
                (Recurrence::AverageByTime, vec![time.expr, value.expr, half_life])
            }
            (_, [time, gap]) => {
                let time = self.as_signal_time(name, time)?;
                let gap = self.length_of_distance(name, gap.clone(), &time.ty.form)?;
                (Recurrence::Session, vec![time.expr, gap])
            }
            _ => (Recurrence::Run, vec![self.equality_key(arguments[0].clone())?.expr]),
        };
        let function = WindowFunctionDefinition::WindowUDF(Arc::new(kind.function()));
        let mut call = WindowFunction::new(function, arguments);
        call.params.partition_by.clone_from(&window.partitions);
        call.params.order_by.clone_from(&window.order);
        Ok(Typed::of_form(call.into(), kind.returns()))
    }

    fn score(&mut self, name: &str, value: &Typed, clauses: &Clauses) -> Result<Typed> {
        if value.expr.is_volatile() {
            return Err(Error::unsupported(format!("{name} of a volatile expression"))
                .hint("compute it in a subquery"));
        }
        let (formula, aggregates) = match name {
            "zscore" => (ZSCORE, ["avg", "stddev_pop"]),
            _ => (MAD_SCORE, [Median::OfValues, Median::OfDistances].map(Median::name)),
        };
        let mut operands = vec![self.as_reading(name, value)?];
        for aggregate in aggregates {
            let value = self.copy(&operands[0])?;
            operands.push(self.library_aggregate(aggregate, vec![value], clauses)?);
        }
        self.expand(formula, operands)
    }

    /// Collects the readings of a group, and passes them to the function that fits a model.
    fn forecast(&mut self, arguments: &[Typed], clauses: &Clauses) -> Result<Typed> {
        let [time, value, horizon, season, level] = arguments else { return Err(unfit(FORECAST)) };
        let (time, value) =
            (self.as_signal_time(FORECAST, time)?, self.as_reading(FORECAST, value)?);
        let fields = [&time, &value, &value, &value].map(|field| field.ty.unmodified());
        let reading = self.implementation("struct", vec![time, value])?;
        let mut all = vec![self.library_aggregate("array_agg", vec![reading], clauses)?];
        for steps in [horizon, season] {
            let is_interval = steps.ty.is(pg::INTERVAL)
                || (steps.is_quoted()
                    && steps.text().is_some_and(|text| text.parse::<i64>().is_err()));
            let form = if is_interval { &fields[0].form } else { &DataType::Int64 };
            all.push(self.distance_of_times(FORECAST, steps.clone(), form)?);
        }
        all.push(self.as_reading(FORECAST, level)?);
        let mut rows = self.implementation(forecasts::FUNCTION, all)?;
        rows.ty.fields = Some(fields.into());
        Ok(rows)
    }

    fn as_reading(&mut self, name: &str, value: &Typed) -> Result<Typed> {
        if !value.ty.is_number() && !value.ty.is_unknown() {
            return Err(wrong_argument(name, "double precision", &value.ty));
        }
        self.convert_exactly(value.clone(), &self.usual(pg::FLOAT8))
    }

    fn as_signal_time(&mut self, name: &str, time: &Typed) -> Result<Typed> {
        match &time.ty.form {
            DataType::Timestamp(..) | DataType::Date32 => Ok(time.clone()),
            form if form.is_integer() => self.convert_exactly(time.clone(), &self.usual(pg::INT8)),
            _ => Err(wrong_argument(name, "timestamp, date or bigint", &time.ty)),
        }
    }

    /// Returns a distance between times of a form: a `bigint` for integers, or else an interval.
    pub(super) fn distance_of_times(
        &mut self,
        name: &str,
        value: Typed,
        times: &DataType,
    ) -> Result<Typed> {
        let (ty, fits) = match times.is_integer() {
            true => (self.usual(pg::INT8), value.ty.form.is_integer()),
            false => (self.usual(pg::INTERVAL), value.ty.is(pg::INTERVAL)),
        };
        // Drivers declare their strings as `text` or `varchar`.
        if !(fits || value.ty.is_unknown() || (value.is_parameter() && value.ty.form.is_string())) {
            return Err(wrong_argument(name, &ty.name(), &value.ty));
        }
        self.convert_exactly(value, &ty)
    }

    /// Returns such a distance in the form [`LENGTH`].
    fn length_of_distance(&mut self, name: &str, value: Typed, times: &DataType) -> Result<Expr> {
        let distance = self.distance_of_times(name, value, times)?;
        Ok(if times.is_integer() {
            plain_cast(distance, &LENGTH)
        } else {
            length_of(distance.expr)
        })
    }

    /// Computes that length; `None` while the statement is only described.
    pub(crate) fn constant_length(
        &mut self,
        name: &str,
        value: Typed,
        times: &DataType,
    ) -> Result<Option<u64>> {
        self.is_specific |= value.expr.as_literal().is_none();
        let length = self.length_of_distance(name, value, times)?;
        match self.evaluated(&length)? {
            Some(ScalarValue::Decimal128(Some(length @ 0..), ..)) => {
                Ok(Some(length.try_into().unwrap_or(u64::MAX)))
            }
            None if length.exists(|part| Ok(matches!(part, Expr::Placeholder(_))))? => Ok(None),
            _ => Err(Error::new(
                INVALID_PARAMETER_VALUE,
                format!("{name} must be a constant of 0 or more"),
            )),
        }
    }
}

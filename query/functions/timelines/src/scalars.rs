//! The two scalar functions that the plans of these aggregates need. No registry has them.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int64Array};
use datafusion::arrow::datatypes::{
    DataType, Float64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit,
};
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use model::sqlstate::DATETIME_FIELD_OVERFLOW;
use model::time::DAY_NS;
use values::error::Error;

use crate::calendar::ticks;

/// Which of the functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Scalar {
    /// Takes a time and a sorted array of times, NULLs first. Counts those that it has reached.
    BoundsReached,
    /// Counts those that it has passed.
    BoundsPassed,
    /// Makes an interval of a double of nanoseconds. It has days only if its hours would overflow.
    Duration,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function(Scalar, Signature);

impl Scalar {
    pub fn call(self, arguments: Vec<Expr>) -> Expr {
        ScalarUDF::from(Function(self, Signature::variadic_any(Volatility::Immutable)))
            .call(arguments)
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &'static str {
        match self.0 {
            Scalar::BoundsReached => "__bounds_reached",
            Scalar::BoundsPassed => "__bounds_passed",
            Scalar::Duration => "__duration",
        }
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(match self.0 {
            Scalar::BoundsReached | Scalar::BoundsPassed => DataType::Int64,
            Scalar::Duration => DataType::Interval(IntervalUnit::MonthDayNano),
        })
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let values = call.args[0].to_array(call.number_rows)?;
        Ok(ColumnarValue::Array(match self.0 {
            Scalar::BoundsReached => Arc::new(ranks(&values, &call.args[1], 0)?),
            Scalar::BoundsPassed => Arc::new(ranks(&values, &call.args[1], 1)?),
            Scalar::Duration => Arc::new(
                values
                    .as_primitive::<Float64Type>()
                    .try_unary::<_, IntervalMonthDayNanoType, _>(duration)?,
            ),
        }))
    }
}

/// Counts the bounds that lie at least `distance` before each time.
fn ranks(times: &ArrayRef, bounds: &ColumnarValue, distance: i64) -> Result<Int64Array> {
    let bounds = bounds.to_array(1)?.as_list::<i32>().iter().next().flatten();
    let bounds = bounds.as_ref().map(ticks).transpose()?;
    let bounds = bounds.as_ref().map_or(&[][..], |all| &all.values()[all.null_count()..]);
    let (times, mut rank) = (ticks(times)?, 0);
    let ranks = times.values().iter().map(|time| {
        let counts = |bound: &i64| *bound <= time.saturating_sub(distance);
        // Most times lie between the same bounds as the one before them.
        if bounds.get(rank).is_some_and(counts) || !bounds[..rank].last().is_none_or(counts) {
            rank = bounds.partition_point(counts);
        }
        rank as i64
    });
    Ok(Int64Array::new(ranks.collect(), times.nulls().cloned()))
}

fn duration(ns: f64) -> Result<IntervalMonthDayNano, Error> {
    let (ns, day_ns) = (((ns / 1e3).round() as i128).saturating_mul(1_000), i128::from(DAY_NS));
    match (i64::try_from(ns), i32::try_from(ns / day_ns)) {
        (Ok(ns), _) => Ok(IntervalMonthDayNano::new(0, 0, ns)),
        (_, Ok(days)) => Ok(IntervalMonthDayNano::new(0, days, (ns % day_ns) as i64)),
        _ => Err(Error::new(DATETIME_FIELD_OVERFLOW, "interval out of range")),
    }
}

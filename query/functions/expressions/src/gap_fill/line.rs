//! The value of `interpolate`: a window's own, or that on the line between two points.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, PrimitiveArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    ArrowPrimitiveType, DataType, Float32Type, Float64Type, Int64Type,
};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use model::sqlstate::{DIVISION_BY_ZERO, NUMERIC_VALUE_OUT_OF_RANGE};
use model::time::DAY_NS;
use values::error::{self, Error};
use values::moment::read;

use crate::functions::scalar_if;

/// Returns the function. It takes the own value, the window, the time and the value of each point, and whether it
/// rounds as TimescaleDB does. Values are of `bigint`, `real` or `double precision`.
pub fn line() -> ScalarUDF {
    Line { signature: Signature::any(7, Volatility::Immutable) }.into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Line {
    signature: Signature,
}

/// The distances from the first point to the window, and from there to the second point.
#[derive(Clone, Copy)]
struct Distances {
    since: i128,
    until: i128,
}

fn unfit() -> Error {
    Error::unsupported("interpolation of these types")
}

/// Returns integers, or the nanoseconds of times; `None` for an infinity.
///
/// # Errors
/// 0A000 for other types.
pub fn finite_times(times: &ArrayRef) -> Result<Vec<Option<i128>>> {
    if times.data_type().is_integer() {
        let integers = cast(times, &DataType::Int64)?;
        return Ok(integers
            .as_primitive::<Int64Type>()
            .iter()
            .map(|at| Some(at?.into()))
            .collect());
    }
    let finite = read(times)?.into_iter().map(|time| time.filter(|time| time.is_finite()));
    Ok(finite.map(|time| Some(time?.0)).collect())
}

fn filled<T: ArrowPrimitiveType>(
    [own, low, high]: [&ArrayRef; 3],
    distances: &[Option<Distances>],
    between: impl Fn(T::Native, T::Native, Distances) -> error::Result<T::Native>,
) -> Result<ArrayRef> {
    let [Some(own), Some(low), Some(high)] =
        [own, low, high].map(|one| one.as_primitive_opt::<T>())
    else {
        return Err(unfit().into());
    };
    let values = distances.iter().enumerate().map(|(row, distances)| match distances {
        _ if own.is_valid(row) => Ok(Some(own.value(row))),
        Some(distances) if low.is_valid(row) && high.is_valid(row) => {
            between(low.value(row), high.value(row), *distances).map(Some)
        }
        _ => Ok(None),
    });
    Ok(Arc::new(values.collect::<error::Result<PrimitiveArray<T>>>()?))
}

/// Halves are rounded away from zero.
fn between_integers(low: i64, high: i64, distances: Distances) -> error::Result<i64> {
    let Distances { since, until } = distances;
    if since + until == 0 {
        return Err(Error::new(DIVISION_BY_ZERO, "division by zero"));
    }
    let rounded = || {
        let sum = until.checked_mul(low.into())?.checked_add(since.checked_mul(high.into())?)?;
        let half = sum.signum() * ((since + until).abs() / 2);
        i64::try_from(sum.checked_add(half)? / (since + until)).ok()
    };
    rounded().ok_or_else(|| Error::new(NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range"))
}

impl ScalarUDFImpl for Line {
    fn name(&self) -> &'static str {
        "__line"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, forms: &[DataType]) -> Result<DataType> {
        Ok(forms.first().cloned().ok_or_else(unfit)?)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let [own, window, start, low, end, high, _] = arrays.as_slice() else {
            return Err(unfit().into());
        };
        let is_timescale =
            matches!(args.args[6], ColumnarValue::Scalar(ScalarValue::Boolean(Some(true))));
        // The unit shows in the last digit of a float.
        let unit = match window.data_type() {
            DataType::Date32 => DAY_NS.into(),
            DataType::Timestamp(..) if is_timescale => 1_000,
            _ => 1,
        };
        let times =
            finite_times(window)?.into_iter().zip(finite_times(start)?).zip(finite_times(end)?);
        let distances = times.map(|((window, start), end)| {
            Some(Distances { since: (window? - start?) / unit, until: (end? - window?) / unit })
        });
        let (values, distances) = ([own, low, high], distances.collect::<Vec<_>>());
        let result = match own.data_type() {
            DataType::Int64 => filled::<Int64Type>(values, &distances, between_integers),
            DataType::Float32 => filled::<Float32Type>(values, &distances, |low, high, to| {
                let sum = low * to.until as f32 + high * to.since as f32;
                Ok(if low == high { low } else { sum / (to.since + to.until) as f32 })
            }),
            _ => filled::<Float64Type>(values, &distances, |low, high, to| {
                let whole = (to.since + to.until) as f64;
                Ok(match is_timescale {
                    _ if low == high => low,
                    // The difference of an infinity and a number would be added to that infinity.
                    false if low.is_infinite() => low + high,
                    true => (low * to.until as f64 + high * to.since as f64) / whole,
                    false => low + to.since as f64 / whole * (high - low),
                })
            }),
        };
        scalar_if(&args.args, result?)
    }
}

//! Checks around functions and aggregates of doubles.
//!
//! Sums are computed unchecked, by storage and from stored states too. A sum that is not finite has
//! overflowed if the least and the greatest of its values are finite. Where those two would double
//! the work, the values that could make it overflow are refused instead.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};
use model::sqlstate::NUMERIC_VALUE_OUT_OF_RANGE;
use values::error::{Error, Result};
use values::floats::with_one_nan;

use crate::functions::scalar_if;

/// Returns the result of an aggregate, given also the least and the greatest of its values.
pub const TOTAL: &str = "__float_total";
/// Returns the argument of a trigonometric function, which must not be infinite.
pub const ANGLE: &str = "__float_angle";
/// Returns a value that is added, unless so large ones could overflow.
pub const ADDED: &str = "__float_added";
/// Does the same for a value whose square is added.
pub const SQUARED: &str = "__float_squared";

/// No table has rows enough for a sum of these, or of their squares, to overflow.
const ADDED_MAX: f64 = 1e290;
const SQUARED_MAX: f64 = 1e140;

pub(super) fn scalar() -> [Arc<ScalarUDF>; 4] {
    [
        checking(ADDED, 1, ADDED_MAX, |arrays| check_size(&arrays[0], ADDED_MAX)),
        checking(SQUARED, 1, SQUARED_MAX, |arrays| check_size(&arrays[0], SQUARED_MAX)),
        checking(TOTAL, 3, f64::MAX, check_total),
        checking(ANGLE, 1, f64::MAX, check_angle),
    ]
}

/// Makes a function that returns its first argument, with a NaN that sorts above all numbers. It is
/// checked unless all its values are numbers up to `usual_max`.
fn checking(
    name: &str,
    count: usize,
    usual_max: f64,
    check: fn(&[ArrayRef]) -> Result<()>,
) -> Arc<ScalarUDF> {
    let compute = move |arguments: &[ColumnarValue]| {
        let arrays = ColumnarValue::values_to_arrays(arguments)?;
        let values = arrays[0].as_primitive::<Float64Type>().values();
        // Counting has vector instructions; stopping at the first has not.
        if values.iter().filter(|value| value.abs() <= usual_max).count() == values.len() {
            return scalar_if(arguments, Arc::clone(&arrays[0]));
        }
        check(&arrays)?;
        scalar_if(arguments, with_one_nan(&arrays[0]))
    };
    let forms = vec![DataType::Float64; count];
    Arc::new(create_udf(name, forms, DataType::Float64, Volatility::Immutable, Arc::new(compute)))
}

fn check_total(arrays: &[ArrayRef]) -> Result<()> {
    let [totals, least, greatest] = [0, 1, 2].map(|at| {
        arrays[at].as_primitive::<Float64Type>().iter().map(|one| one.map(f64::is_finite))
    });
    if totals
        .zip(least.zip(greatest))
        .any(|finite| finite == (Some(false), (Some(true), Some(true))))
    {
        return Err(Error::new(NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"));
    }
    Ok(())
}

fn check_size(values: &ArrayRef, most: f64) -> Result<()> {
    let values = values.as_primitive::<Float64Type>();
    if values.iter().flatten().any(|value| value.is_finite() && value.abs() > most) {
        let message = format!("value out of range: this aggregate takes doubles up to {most:e}");
        return Err(
            Error::new(NUMERIC_VALUE_OUT_OF_RANGE, message).hint("cast its argument to numeric")
        );
    }
    Ok(())
}

fn check_angle(arrays: &[ArrayRef]) -> Result<()> {
    if arrays[0].as_primitive::<Float64Type>().iter().flatten().any(f64::is_infinite) {
        return Err(Error::new(NUMERIC_VALUE_OUT_OF_RANGE, "input is out of range"));
    }
    Ok(())
}

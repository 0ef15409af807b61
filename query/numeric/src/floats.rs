//! Products of floats that fail outside of their range, as those of the dialect `postgresql` do.

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::numeric::mul;
use datafusion::arrow::datatypes::{DataType, Float64Type};
use model::sqlstate::NUMERIC_VALUE_OUT_OF_RANGE;
use values::error::{Error, Result};

pub(crate) fn multiply(left: &ArrayRef, right: &ArrayRef) -> Result<ArrayRef> {
    let products = mul(left, right)?;
    let doubles = |array: &ArrayRef| {
        cast(array, &DataType::Float64)
            .map(|wide| wide.as_primitive::<Float64Type>().values().clone())
    };
    let (left, right, results) = (doubles(left)?, doubles(right)?, doubles(&products)?);
    let is_ordinary = |value: f64| value.is_finite() && value != 0.0;
    let is_lost = |row: usize| {
        !is_ordinary(results[row])
            && is_ordinary(left[row])
            && is_ordinary(right[row])
            && products.is_valid(row)
    };
    let Some(row) = (0..products.len()).position(is_lost) else { return Ok(products) };
    let fault = if results[row] == 0.0 { "underflow" } else { "overflow" };
    Err(Error::new(NUMERIC_VALUE_OUT_OF_RANGE, format!("value out of range: {fault}")))
}

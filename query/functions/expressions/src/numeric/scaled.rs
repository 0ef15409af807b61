//! Integers times a constant of the fixed form, as in `n * 0.1`.
//!
//! The types prove that each product fits. Arrow would check it twice for each row, which takes most of the time.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Int64Type};
use datafusion::common::ScalarValue;
use values::error::Result;

use crate::numeric::scalars::unfit;

/// The factor has the form of the result.
pub(crate) fn multiply(integers: &ArrayRef, factor: &ScalarValue) -> Result<ArrayRef> {
    let ScalarValue::Decimal128(Some(digits), ..) = *factor else { return Err(unfit()) };
    let integers = cast(integers, &DataType::Int64)?;
    let products = integers
        .as_primitive::<Int64Type>()
        .unary::<_, Decimal128Type>(|integer| digits.wrapping_mul(integer.into()));
    Ok(Arc::new(products.with_data_type(factor.data_type())))
}

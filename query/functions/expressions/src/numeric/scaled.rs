//! Integers times a constant of the fixed form, and perhaps plus another, as in `n * 1.8 + 32`.
//!
//! The types prove that each product fits. Arrow would check it twice for each row, which takes most of the time.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Int64Type};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::ColumnarValue;
use values::error::Result;

use crate::numeric::scalars::unfit;

/// The factor and the offset have the form of the result.
pub(crate) fn multiply(
    integers: &ArrayRef,
    factor: &ScalarValue,
    offset: Option<&ColumnarValue>,
) -> Result<ArrayRef> {
    let ScalarValue::Decimal128(Some(digits), ..) = *factor else { return Err(unfit()) };
    let offset = match offset {
        None => 0,
        Some(ColumnarValue::Scalar(ScalarValue::Decimal128(Some(offset), ..))) => *offset,
        Some(_) => return Err(unfit()),
    };
    let integers = cast(integers, &DataType::Int64)?;
    let products = integers.as_primitive::<Int64Type>().unary::<_, Decimal128Type>(|integer| {
        digits.wrapping_mul(integer.into()).wrapping_add(offset)
    });
    Ok(Arc::new(products.with_data_type(factor.data_type())))
}

//! One NaN for all that is stored.
//!
//! Processors make a NaN with a sign, and C prints it as `-nan`. Arrow orders that below all numbers; PostgreSQL has
//! one NaN, above them.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{Float32Type, Float64Type};

/// Returns floats in which each NaN is the usual one, and other values as they are.
pub fn with_one_nan(values: &ArrayRef) -> ArrayRef {
    // Counting has vector instructions; stopping at the first has not.
    if let Some(doubles) = values.as_primitive_opt::<Float64Type>()
        && doubles.values().iter().filter(|value| value.is_nan()).count() > 0
    {
        return Arc::new(
            doubles.unary::<_, Float64Type>(|value| if value.is_nan() { f64::NAN } else { value }),
        );
    }
    if let Some(reals) = values.as_primitive_opt::<Float32Type>()
        && reals.values().iter().any(|value| value.is_nan())
    {
        return Arc::new(
            reals.unary::<_, Float32Type>(|value| if value.is_nan() { f32::NAN } else { value }),
        );
    }
    Arc::clone(values)
}

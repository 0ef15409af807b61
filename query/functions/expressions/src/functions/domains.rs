//! Functions of numbers that are not defined everywhere: outside they are errors, as PostgreSQL has it, and
//! no NaN or infinity that spreads through what is computed of it.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF};

use crate::functions::guarded::{Guard, Guarded, guarded};
use values::error::Error;

/// Returns why a function has no value at a place: an SQLSTATE and a message.
type Refusal = fn(f64) -> Option<(&'static str, &'static str)>;

/// Beyond these `exp` has no value that a double holds, and none but 0.
const EXPONENT_MAX: f64 = 709.782_712_893_384;
const EXPONENT_MIN: f64 = -745.133_219_101_941_1;

const PARTIAL: [(&str, Refusal); 10] = [
    ("exp", |x| match x {
        _ if x.is_infinite() => None,
        _ if x > EXPONENT_MAX => Some(("22003", "value out of range: overflow")),
        _ => (x < EXPONENT_MIN).then_some(("22003", "value out of range: underflow")),
    }),
    ("ln", logarithm),
    ("log", logarithm),
    ("log10", logarithm),
    ("log2", logarithm),
    ("sqrt", |x| (x < 0.0).then_some(("2201F", "cannot take square root of a negative number"))),
    ("asin", |x| outside(x.abs() > 1.0)),
    ("acos", |x| outside(x.abs() > 1.0)),
    ("atanh", |x| outside(x.abs() > 1.0)),
    ("acosh", |x| outside(x < 1.0)),
];

fn logarithm(x: f64) -> Option<(&'static str, &'static str)> {
    if x == 0.0 {
        return Some(("2201E", "cannot take logarithm of zero"));
    }
    (x < 0.0).then_some(("2201E", "cannot take logarithm of a negative number"))
}

fn outside(is_outside: bool) -> Option<(&'static str, &'static str)> {
    is_outside.then_some(("22003", "input is out of range"))
}

/// Returns a function with its domain checked, where it has one that is not.
pub fn checked(function: &Arc<ScalarUDF>) -> Option<Arc<ScalarUDF>> {
    let inner = function.inner();
    if inner.downcast_ref::<Guarded<Partial>>().is_some()
        || inner.downcast_ref::<Guarded<Power>>().is_some()
    {
        return None;
    }
    if function.name() == "power" {
        return Some(guarded(Arc::clone(function), Power));
    }
    let at = PARTIAL.iter().position(|(name, _)| *name == function.name())?;
    Some(guarded(Arc::clone(function), Partial { at }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Partial {
    /// Which of [`PARTIAL`].
    at: usize,
}

impl Partial {
    fn check(&self, value: &ColumnarValue) -> Result<()> {
        let refuse = |x: f64| match PARTIAL[self.at].1(x) {
            Some((sqlstate, message)) => Err(Error::new(sqlstate, message).into()),
            None => Ok(()),
        };
        match value {
            ColumnarValue::Scalar(scalar) => match scalar.cast_to(&DataType::Float64)? {
                ScalarValue::Float64(Some(x)) => refuse(x),
                _ => Ok(()),
            },
            ColumnarValue::Array(array) => {
                let numbers = cast(array, &DataType::Float64)?;
                numbers.as_primitive::<Float64Type>().iter().flatten().try_for_each(refuse)
            }
        }
    }
}

impl Guard for Partial {
    fn look(&self, _: &str, args: &mut ScalarFunctionArgs) -> Result<()> {
        args.args.iter().try_for_each(|value| self.check(value))
    }
}

/// `power`, which has no value of some pairs of numbers.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Power;

impl Guard for Power {
    fn look(&self, _: &str, args: &mut ScalarFunctionArgs) -> Result<()> {
        let refused = |sqlstate, message: &str| Err(Error::new(sqlstate, message).into());
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let [bases, exponents] = arrays.as_slice() else { return Ok(()) };
        let (bases, exponents) =
            (cast(bases, &DataType::Float64)?, cast(exponents, &DataType::Float64)?);
        let pairs =
            bases.as_primitive::<Float64Type>().iter().zip(exponents.as_primitive::<Float64Type>());
        for (base, exponent) in pairs {
            let (Some(base), Some(exponent)) = (base, exponent) else { continue };
            if base == 0.0 && exponent < 0.0 {
                return refused("2201F", "zero raised to a negative power is undefined");
            }
            if base < 0.0 && exponent.is_finite() && exponent.fract() != 0.0 {
                let message =
                    "a negative number raised to a non-integer power yields a complex result";
                return refused("2201F", message);
            }
            if base.is_finite() && exponent.is_finite() && base.powf(exponent).is_infinite() {
                return refused("22003", "value out of range: overflow");
            }
        }
        Ok(())
    }
}

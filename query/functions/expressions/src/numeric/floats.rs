//! Floats as PostgreSQL computes them: a result beyond their range is an error, there is one NaN, above
//! all numbers, and -0 equals 0.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Datum, Float64Array};
use datafusion::arrow::compute::kernels::numeric::{add, div, mul, sub};
use datafusion::arrow::compute::kernels::zip::zip;
use datafusion::arrow::compute::{cast, nullif};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use model::sqlstate::{DIVISION_BY_ZERO, NUMERIC_VALUE_OUT_OF_RANGE};
use values::error::{Error, Result};
use values::floats::with_one_nan;

/// What is computed of two floats of one form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FloatOperation {
    /// `+`.
    Add,
    /// `-`.
    Subtract,
    /// `*`.
    Multiply,
    /// `/`.
    Divide,
    /// `least`.
    Least,
    /// `greatest`.
    Greatest,
    /// `nullif`.
    NullIf,
}

impl FloatOperation {
    pub(crate) const ALL: [Self; 7] = [
        Self::Add,
        Self::Subtract,
        Self::Multiply,
        Self::Divide,
        Self::Least,
        Self::Greatest,
        Self::NullIf,
    ];

    /// Finds a function that returns one of so many arguments.
    pub fn choice(name: &str, count: usize) -> Option<Self> {
        match (name, count) {
            ("least", _) => Some(Self::Least),
            ("greatest", _) => Some(Self::Greatest),
            ("nullif", 2) => Some(Self::NullIf),
            _ => None,
        }
    }

    /// Computes two doubles without making arrays of them. Returns `None` if the result needs a check.
    pub(crate) fn compute_normal(self, left: &ScalarValue, right: &ScalarValue) -> Option<f64> {
        let (ScalarValue::Float64(Some(left)), ScalarValue::Float64(Some(right))) = (left, right)
        else {
            return None;
        };
        let result = match self {
            Self::Add => left + right,
            Self::Subtract => left - right,
            Self::Multiply => left * right,
            Self::Divide => left / right,
            Self::Least | Self::Greatest | Self::NullIf => return None,
        };
        result.is_normal().then_some(result)
    }

    /// Returns whether it is one of the four operators, which take a constant as it is.
    pub(crate) fn is_operator(self) -> bool {
        !matches!(self, Self::Least | Self::Greatest | Self::NullIf)
    }

    pub(crate) fn compute(self, left: &dyn Datum, right: &dyn Datum) -> Result<ArrayRef> {
        let ((lefts, is_left_constant), (rights, is_right_constant)) = (left.get(), right.get());
        let results = match self {
            Self::Add => add(left, right)?,
            Self::Subtract => sub(left, right)?,
            Self::Multiply => mul(left, right)?,
            Self::Divide => div(left, right)?,
            Self::Least | Self::Greatest | Self::NullIf => return self.choose(lefts, rights),
        };
        let (wide, lefts, rights) = (doubles(&results)?, doubles(lefts)?, doubles(rights)?);
        let may_underflow = !matches!(self, Self::Add | Self::Subtract);
        // A zero that comes from a zero is no underflow, and measurements have many.
        let operands = if is_left_constant { &rights } else { &lefts };
        let pairs = wide.values().iter().zip(operands.values());
        let is_suspect = |(result, operand): &(&f64, &f64)| {
            !result.is_finite() | (may_underflow & (**result == 0.0) & (**operand != 0.0))
        };
        // Counting has vector instructions; stopping at the first has not.
        if pairs.clone().filter(is_suspect).count() == 0 {
            return Ok(results);
        }
        for (row, _) in
            pairs.enumerate().filter(|(row, pair)| is_suspect(pair) && wide.is_valid(*row))
        {
            let left = lefts.value(if is_left_constant { 0 } else { row });
            let right = rights.value(if is_right_constant { 0 } else { row });
            if self == Self::Divide && right == 0.0 && !left.is_nan() {
                return Err(Error::new(DIVISION_BY_ZERO, "division by zero"));
            }
            if [left, right].iter().all(|value| value.is_finite() && *value != 0.0) {
                let fault = if wide.value(row) == 0.0 { "underflow" } else { "overflow" };
                return Err(Error::new(
                    NUMERIC_VALUE_OUT_OF_RANGE,
                    format!("value out of range: {fault}"),
                ));
            }
        }
        Ok(with_one_nan(&results))
    }

    /// Of two equal values, the left one stays.
    fn choose(self, left: &dyn Array, right: &dyn Array) -> Result<ArrayRef> {
        let is_below = |one: f64, other: f64| one < other || (other.is_nan() && !one.is_nan());
        let gives_way = |pair: (Option<f64>, Option<f64>)| match (self, pair) {
            (Self::Least, (Some(own), Some(other))) => is_below(other, own),
            (Self::Greatest, (Some(own), Some(other))) => is_below(own, other),
            (_, (Some(own), Some(other))) => !is_below(own, other) && !is_below(other, own),
            (_, (own, _)) => own.is_none(),
        };
        let replaced = BooleanArray::from(
            doubles(left)?.iter().zip(&doubles(right)?).map(gives_way).collect::<Vec<bool>>(),
        );
        Ok(if self == Self::NullIf {
            nullif(left, &replaced)?
        } else {
            zip(&replaced, &right, &left)?
        })
    }
}

fn doubles(floats: &dyn Array) -> Result<Float64Array> {
    Ok(cast(floats, &DataType::Float64)?.as_primitive().clone())
}

//! The mathematical functions, which work on the values of one row.

use crate::value::Value;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Math {
    Absolute,
    /// Leaves integers as they are.
    Rounding(fn(f64) -> f64),
    Unary(fn(f64) -> f64),
    Binary(fn(f64, f64) -> f64),
}

impl Math {
    pub(crate) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "abs" => Self::Absolute,
            "floor" => Self::Rounding(f64::floor),
            "ceil" => Self::Rounding(f64::ceil),
            "round" => Self::Rounding(f64::round),
            "sin" => Self::Unary(f64::sin),
            "cos" => Self::Unary(f64::cos),
            "tan" => Self::Unary(f64::tan),
            "asin" => Self::Unary(f64::asin),
            "acos" => Self::Unary(f64::acos),
            "atan" => Self::Unary(f64::atan),
            "exp" => Self::Unary(f64::exp),
            "ln" => Self::Unary(f64::ln),
            "log2" => Self::Unary(f64::log2),
            "log10" => Self::Unary(f64::log10),
            "sqrt" => Self::Unary(f64::sqrt),
            "atan2" => Self::Binary(f64::atan2),
            "log" => Self::Binary(|value, base| value.ln() / base.ln()),
            "pow" => Self::Binary(f64::powf),
            _ => return None,
        })
    }

    pub(crate) fn arity(self) -> usize {
        if matches!(self, Self::Binary(_)) { 2 } else { 1 }
    }

    /// Returns null unless the arguments are numbers. Only binary functions look at `second`.
    pub(crate) fn apply(self, first: &Value, second: &Value) -> Value {
        let Some(number) = first.as_float() else { return Value::Null };
        match (self, first) {
            (Self::Absolute, Value::Integer(value)) => Value::Integer(value.wrapping_abs()),
            (Self::Absolute | Self::Rounding(_), Value::Integer(_) | Value::Unsigned(_)) => {
                first.clone()
            }
            (Self::Absolute, _) => Value::Float(number.abs()),
            (Self::Rounding(function) | Self::Unary(function), _) => Value::Float(function(number)),
            (Self::Binary(function), _) => second
                .as_float()
                .map_or(Value::Null, |second| Value::Float(function(number, second))),
        }
    }
}

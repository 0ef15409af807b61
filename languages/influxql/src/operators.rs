//! What operators make of values. Nothing fails: a comparison of unlike types is false, other
//! operations on them are null, integers wrap around, and a division by zero is zero.

use std::cmp::Ordering;

use crate::expression::{Expr, Operator, Variable};
use crate::value::Value;

impl Expr {
    /// Returns whether a condition is true where variables have the values that `value_of` gives.
    pub fn holds(&self, value_of: &dyn Fn(&Variable) -> Value) -> bool {
        self.evaluate(value_of) == Value::Boolean(true)
    }

    fn evaluate(&self, value_of: &dyn Fn(&Variable) -> Value) -> Value {
        match self {
            Self::Variable(variable) => value_of(variable),
            Self::Paren(inner) => inner.evaluate(value_of),
            Self::Binary(left, operator, right) => match (left.evaluate(value_of), &**right) {
                (Value::String(text), Self::Regex(pattern)) => {
                    Value::Boolean(pattern.is_match(&text) == (*operator == Operator::Matches))
                }
                (left, right) => apply(&left, *operator, &right.evaluate(value_of)),
            },
            other => other.constant().unwrap_or_default(),
        }
    }

    /// Returns the value of a number, a string or a boolean.
    #[must_use]
    pub fn constant(&self) -> Option<Value> {
        match self {
            Self::Float(value) => Some(Value::Float(*value)),
            Self::Integer(value) => Some(Value::Integer(*value)),
            Self::Unsigned(value) => Some(Value::Unsigned(*value)),
            Self::Boolean(value) => Some(Value::Boolean(*value)),
            Self::String(text) => Some(text.as_str().into()),
            _ => None,
        }
    }
}

/// Applies an operator. Integers are divided without remainder.
pub(crate) fn apply(left: &Value, operator: Operator, right: &Value) -> Value {
    let result = match (left, right) {
        (Value::Boolean(left), Value::Boolean(right)) => booleans(*left, operator, *right),
        (Value::Boolean(left), Value::Null) => booleans(*left, operator, false),
        (Value::Null, Value::Boolean(right)) => booleans(false, operator, *right),
        (Value::Boolean(_), _) => booleans(false, operator, false).map(|_| Value::Boolean(false)),
        (Value::String(left), Value::String(right)) => match operator {
            Operator::Equal => Some(Value::Boolean(left == right)),
            Operator::NotEqual => Some(Value::Boolean(left != right)),
            _ => None,
        },
        (Value::Integer(left), Value::Integer(right)) => {
            integers((*left).into(), operator, (*right).into(), |wide| Value::Integer(wide as i64))
        }
        (Value::Integer(_) | Value::Unsigned(_), Value::Integer(_) | Value::Unsigned(_)) => {
            let wide = |value: &Value| match *value {
                Value::Integer(value) if operator.is_logical() => i128::from(value),
                Value::Integer(value) => i128::from(value.cast_unsigned()),
                Value::Unsigned(value) => i128::from(value),
                _ => 0,
            };
            integers(wide(left), operator, wide(right), |wide| Value::Unsigned(wide as u64))
        }
        _ => left.as_float().zip(right.as_float()).and_then(|(a, b)| floats(a, operator, b)),
    };
    result.unwrap_or_else(|| match compare(Some(Ordering::Equal), operator) {
        Some(_) => Value::Boolean(false),
        None => Value::Null,
    })
}

/// Returns the result of a comparison, or nothing if the operator is no comparison.
pub(crate) fn compare(ordering: Option<Ordering>, operator: Operator) -> Option<bool> {
    let test = match operator {
        Operator::Equal => Ordering::is_eq,
        Operator::NotEqual => return Some(ordering != Some(Ordering::Equal)),
        Operator::Less => Ordering::is_lt,
        Operator::LessOrEqual => Ordering::is_le,
        Operator::Greater => Ordering::is_gt,
        Operator::GreaterOrEqual => Ordering::is_ge,
        _ => return None,
    };
    Some(ordering.is_some_and(test))
}

fn booleans(left: bool, operator: Operator, right: bool) -> Option<Value> {
    Some(Value::Boolean(match operator {
        Operator::And | Operator::BitAnd => left && right,
        Operator::Or | Operator::BitOr => left || right,
        Operator::NotEqual | Operator::BitXor => left != right,
        Operator::Equal => left == right,
        _ => return None,
    }))
}

fn integers(
    left: i128,
    operator: Operator,
    right: i128,
    narrow: fn(i128) -> Value,
) -> Option<Value> {
    Some(narrow(match operator {
        Operator::Add => left + right,
        Operator::Subtract => left - right,
        Operator::Multiply => left.wrapping_mul(right),
        Operator::Divide => left.checked_div(right).unwrap_or(0),
        Operator::Modulo => left.checked_rem(right).unwrap_or(0),
        Operator::BitAnd => left & right,
        Operator::BitOr => left | right,
        Operator::BitXor => left ^ right,
        _ => return compare(Some(left.cmp(&right)), operator).map(Value::Boolean),
    }))
}

fn floats(left: f64, operator: Operator, right: f64) -> Option<Value> {
    Some(Value::Float(match operator {
        Operator::Add => left + right,
        Operator::Subtract => left - right,
        Operator::Multiply => left * right,
        Operator::Divide if right == 0.0 => 0.0,
        Operator::Divide => left / right,
        Operator::Modulo => left % right,
        _ => return compare(left.partial_cmp(&right), operator).map(Value::Boolean),
    }))
}

/// Like [`apply`], but the quotient of two integers is a float, as in a SELECT list.
pub(crate) fn calculate(left: &Value, operator: Operator, right: &Value) -> Value {
    match (left, operator, right) {
        (Value::Integer(left), Operator::Divide, Value::Integer(_)) => {
            apply(&Value::Float(*left as f64), operator, right)
        }
        _ => apply(left, operator, right),
    }
}

//! The operators. Null makes null, integers wrap, and only comparisons mix types of numbers.

use std::cmp::Ordering;

use crate::context::Context;
use crate::error::{Result, invalid};
use crate::syntax::{Operator, Unary};
use crate::value::Value;

pub(crate) fn unary(operator: Unary, value: Value) -> Result<Value> {
    Ok(match (operator, value) {
        (Unary::Exists, value) => Value::Bool(!value.is_null()),
        (_, Value::Null) => Value::Null,
        (Unary::Not, Value::Bool(value)) => Value::Bool(!value),
        (Unary::Not, other) => {
            return invalid(format!("not needs a bool, but found {}", other.type_name()));
        }
        (Unary::Minus, Value::Int(value)) => Value::Int(value.wrapping_neg()),
        (Unary::Minus, Value::Float(value)) => Value::Float(-value),
        (Unary::Minus, Value::Duration(value)) => Value::Duration(value.times(-1)),
        (
            Unary::Plus,
            value @ (Value::Int(_) | Value::UInt(_) | Value::Float(_) | Value::Duration(_)),
        ) => value,
        (_, other) => {
            return invalid(format!("a value of type {} cannot have a sign", other.type_name()));
        }
    })
}

pub(crate) fn binary(
    ctx: &Context,
    operator: Operator,
    left: &Value,
    right: &Value,
) -> Result<Value> {
    if left.is_null() || right.is_null() {
        return Ok(Value::Null);
    }
    if let Value::String(text) = left {
        ctx.meter.work_on_bytes(text.len())?;
    }
    let ordered =
        |holds: fn(Ordering) -> bool| Some(Value::Bool(compare(left, right)?.is_some_and(holds)));
    let value = match (operator, left, right) {
        (Operator::Equal, ..) => equal(ctx, left, right)?.map(Value::Bool),
        (Operator::NotEqual, ..) => equal(ctx, left, right)?.map(|is_equal| Value::Bool(!is_equal)),
        (Operator::Less, ..) => ordered(Ordering::is_lt),
        (Operator::LessOrEqual, ..) => ordered(Ordering::is_le),
        (Operator::Greater, ..) => ordered(Ordering::is_gt),
        (Operator::GreaterOrEqual, ..) => ordered(Ordering::is_ge),
        (Operator::Matches | Operator::NotMatches, Value::String(text), Value::Regex(pattern)) => {
            Some(Value::Bool(pattern.is_match(text) == (operator == Operator::Matches)))
        }
        (_, Value::Float(a), Value::Float(b)) => of_floats(operator, *a, *b).map(Value::Float),
        (
            Operator::Divide | Operator::Modulo,
            Value::Int(_) | Value::UInt(_),
            Value::Int(0) | Value::UInt(0),
        ) => return invalid("cannot divide by zero"),
        (Operator::Power, Value::Int(a), Value::Int(b)) => {
            Some(Value::Float((*a as f64).powf(*b as f64)))
        }
        (Operator::Power, Value::UInt(a), Value::UInt(b)) => {
            Some(Value::Float((*a as f64).powf(*b as f64)))
        }
        (_, Value::Int(a), Value::Int(b)) => {
            of_integers(operator, (*a).into(), (*b).into()).map(|value| Value::Int(value as i64))
        }
        (_, Value::UInt(a), Value::UInt(b)) => {
            of_integers(operator, (*a).into(), (*b).into()).map(|value| Value::UInt(value as u64))
        }
        (Operator::Add, Value::String(a), Value::String(b)) => {
            ctx.values.grow(left.bytes() + b.len())?;
            Some([&**a, b].concat().into())
        }
        (Operator::Add, Value::Duration(a), Value::Duration(b)) => {
            Some(Value::Duration(a.plus(*b)))
        }
        (Operator::Subtract, Value::Duration(a), Value::Duration(b)) => {
            Some(Value::Duration(a.plus(b.times(-1))))
        }
        _ => None,
    };
    value.map_or_else(|| mismatch(operator, left, right), Ok)
}

#[cold]
fn mismatch(operator: Operator, left: &Value, right: &Value) -> Result<Value> {
    let remedy = match (left, right) {
        (Value::Time(_), Value::Duration(_)) => "use date.add() or date.sub()",
        _ => "convert with float(), int() or string()",
    };
    invalid(format!(
        "unsupported binary expression {} {} {}; {remedy}",
        left.type_name(),
        operator.symbol(),
        right.type_name()
    ))
}

/// Returns `None` if the types have no order, and `Some(None)` for NaN.
fn compare(left: &Value, right: &Value) -> Option<Option<Ordering>> {
    Some(match (left, right) {
        (Value::Float(_), _) | (_, Value::Float(_)) => {
            left.as_float()?.partial_cmp(&right.as_float()?)
        }
        (Value::Int(a), Value::UInt(b)) => i128::from(*a).partial_cmp(&(*b).into()),
        (Value::UInt(a), Value::Int(b)) => i128::from(*a).partial_cmp(&(*b).into()),
        (Value::Duration(a), Value::Duration(b)) => a.approximate().partial_cmp(&b.approximate()),
        _ if left.kind()? == right.kind()? => Some(left.cmp(right)),
        _ => return None,
    })
}

/// Returns `None` if the types cannot be compared.
fn equal(ctx: &Context, left: &Value, right: &Value) -> Result<Option<bool>> {
    let pairs: Option<Vec<(&Value, &Value)>> = match (left, right) {
        (Value::Array(a), Value::Array(b)) => {
            (a.values.len() == b.values.len()).then(|| a.values.iter().zip(&b.values).collect())
        }
        (Value::Record(a), Value::Record(b)) if a.values.len() != b.values.len() => None,
        (Value::Record(a), Value::Record(b)) => {
            a.iter().map(|(name, value)| Some((value, b.get(name)?))).collect()
        }
        (Value::Dictionary(a), Value::Dictionary(b)) => {
            let pairs =
                a.entries.iter().zip(&b.entries).flat_map(|(a, b)| [(&a.0, &b.0), (&a.1, &b.1)]);
            (a.entries.len() == b.entries.len()).then(|| pairs.collect())
        }
        (Value::Regex(a), Value::Regex(b)) => return Ok(Some(a == b)),
        (Value::Bytes(a), Value::Bytes(b)) => return Ok(Some(a == b)),
        _ => return Ok(compare(left, right).map(|order| order == Some(Ordering::Equal))),
    };
    let Some(pairs) = pairs else { return Ok(Some(false)) };
    for (a, b) in pairs {
        ctx.meter.work_on_bytes(a.bytes())?;
        if equal(ctx, a, b)? != Some(true) {
            return Ok(Some(false));
        }
    }
    Ok(Some(true))
}

#[inline]
pub(crate) fn of_floats(operator: Operator, a: f64, b: f64) -> Option<f64> {
    Some(match operator {
        Operator::Add => a + b,
        Operator::Subtract => a - b,
        Operator::Multiply => a * b,
        Operator::Divide => a / b,
        Operator::Modulo => a % b,
        Operator::Power => a.powf(b),
        _ => return None,
    })
}

fn of_integers(operator: Operator, a: i128, b: i128) -> Option<i128> {
    Some(match operator {
        Operator::Add => a + b,
        Operator::Subtract => a - b,
        Operator::Multiply => a.wrapping_mul(b),
        Operator::Divide => a / b,
        Operator::Modulo => a % b,
        _ => return None,
    })
}

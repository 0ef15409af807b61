//! Arithmetic of literals with a point is exact, as in PostgreSQL: `0.1 + 0.2` is `0.3`.
//!
//! The result is again a literal, and so a double. As a `numeric` it would reach existing programs as another type.

use bigdecimal::{BigDecimal, RoundingMode, Signed, ToPrimitive, Zero};
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Function, UnaryOperator, Value};

use super::call;

/// Numbers with more digits or a greater exponent are left to the arithmetic of doubles.
const DIGITS_MAX: u64 = 80;

/// Replaces an operation on literals, of which one has a point or an exponent, by its result.
pub(super) fn fold(expr: &mut Expr) {
    let result = match &*expr {
        Expr::BinaryOp { left, right, .. } if is_decimal(left) || is_decimal(right) => exact(expr),
        Expr::Function(function) => rounded(function),
        _ => None,
    };
    let Some(result) = result else { return };
    let digits = result.abs().with_scale(result.fractional_digit_count().max(1));
    let mut literal = Expr::value(Value::Number(digits.to_plain_string(), false));
    if result.is_negative() {
        literal = Expr::UnaryOp { op: UnaryOperator::Minus, expr: Box::new(literal) };
    }
    *expr = Expr::Nested(Box::new(literal));
}

/// Returns `round(literal, digits)`. The double nearest to 1.005 is below it, and would be rounded down.
fn rounded(function: &Function) -> Option<BigDecimal> {
    let (name, arguments) = call(function)?;
    let ("round", [number, digits]) = (name.as_str(), arguments.as_slice()) else { return None };
    let is_plain = function.over.is_none() && is_decimal(number) && !is_decimal(digits);
    let digits = exact(digits)?.to_i64().filter(|digits| digits.unsigned_abs() <= DIGITS_MAX)?;
    exact(number).filter(|_| is_plain).map(|it| it.with_scale_round(digits, RoundingMode::HalfUp))
}

fn is_decimal(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) | Expr::UnaryOp { expr: inner, .. } => is_decimal(inner),
        Expr::Value(value) => {
            matches!(&value.value, Value::Number(digits, _) if digits.contains(['.', 'e', 'E']))
        }
        _ => false,
    }
}

/// Returns the value of literals and their arithmetic, if it has a short decimal form.
fn exact(expr: &Expr) -> Option<BigDecimal> {
    let value: BigDecimal = match expr {
        Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Plus, expr: inner } => {
            exact(inner)?
        }
        Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } => -exact(inner)?,
        Expr::Value(value) => match &value.value {
            Value::Number(digits, _) if digits.len() as u64 <= DIGITS_MAX => digits.parse().ok()?,
            _ => return None,
        },
        Expr::BinaryOp { left, op, right } => {
            let has_fraction = is_decimal(left) || is_decimal(right);
            let (left, right) = (exact(left)?, exact(right)?);
            match op {
                BinaryOperator::Plus => left + right,
                BinaryOperator::Minus => left - right,
                BinaryOperator::Multiply => left * right,
                BinaryOperator::Modulo if !right.is_zero() => left % right,
                BinaryOperator::Divide if has_fraction && !right.is_zero() => {
                    Some(&left / &right).filter(|quotient| quotient * &right == left)?
                }
                BinaryOperator::Divide if !right.is_zero() => (left / right).with_scale(0),
                _ => return None,
            }
        }
        _ => return None,
    };
    (value.digits().max(value.fractional_digit_count().unsigned_abs()) <= DIGITS_MAX)
        .then_some(value)
}

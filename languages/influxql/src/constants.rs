//! Constant folding: arithmetic on literals, times and durations, and `now()`.

use crate::expression::{Call, Expr, Operator};
use crate::math::Math;
use crate::operators::{calculate, compare};
use crate::time::{Zone, parse_time};
use crate::value::Value;

/// What constants depend on.
#[derive(Clone, Copy)]
pub(crate) struct Folder<'a> {
    /// Without it, `now()` stays a call.
    pub(crate) now: Option<i64>,
    /// The zone of times that are written without one.
    pub(crate) zone: Option<&'a Zone>,
}

impl Folder<'_> {
    /// Folds an expression and drops its outermost parentheses.
    pub(crate) fn fold(self, expr: &Expr) -> Expr {
        match self.fold_within(expr) {
            Expr::Paren(inner) => *inner,
            folded => folded,
        }
    }

    pub(crate) fn fold_within(self, expr: &Expr) -> Expr {
        match expr {
            Expr::Binary(left, operator, right) => {
                self.join(self.fold_within(left), *operator, self.fold_within(right))
            }
            Expr::Paren(inner) => parenthesized(self.fold_within(inner)),
            Expr::Call(call) => {
                let arguments = call.arguments.iter().map(|argument| self.fold_within(argument));
                let call = Call { name: call.name.clone(), arguments: arguments.collect() };
                self.call(&call).unwrap_or(Expr::Call(call))
            }
            other => other.clone(),
        }
    }

    /// Joins operands that are folded already.
    pub(crate) fn join(self, left: Expr, operator: Operator, right: Expr) -> Expr {
        if let Operator::And | Operator::Or = operator {
            let decisive = Expr::Boolean(operator == Operator::Or);
            return match (left, right) {
                (left, right) if left == decisive || right == decisive => decisive,
                (Expr::Boolean(_), other) | (other, Expr::Boolean(_)) => other,
                (left, right) => Expr::binary(left, operator, right),
            };
        }
        (self.times(&left, operator, &right))
            .or_else(|| scalars(&left, operator, &right))
            .unwrap_or_else(|| Expr::binary(left, operator, right))
    }

    fn call(self, call: &Call) -> Option<Expr> {
        if call.name == "now" && call.arguments.is_empty() {
            return self.now.map(|now| Expr::Time(now.into()));
        }
        let math = Math::named(&call.name).filter(|math| math.arity() == call.arguments.len())?;
        let second = call.arguments.get(1).map_or(Some(Value::Null), Expr::constant)?;
        literal(math.apply(&call.arguments[0].constant()?, &second))
    }

    fn time_of(self, expr: &Expr) -> Option<i128> {
        match expr {
            Expr::Time(time) => Some(*time),
            Expr::String(text) => parse_time(text, self.zone),
            _ => None,
        }
    }

    fn times(self, left: &Expr, operator: Operator, right: &Expr) -> Option<Expr> {
        let length = |expr: &Expr| match expr {
            Expr::Duration(length) | Expr::Integer(length) => Some(i128::from(*length)),
            _ => None,
        };
        let shifted = |time: i128, by: i128| match operator {
            Operator::Add => Some(Expr::Time(time + by)),
            Operator::Subtract => Some(Expr::Time(time - by)),
            _ => None,
        };
        match (self.time_of(left), self.time_of(right), left, right) {
            (Some(left), Some(right), ..) if operator == Operator::Subtract => {
                Some(Expr::Duration((left - right).clamp(i64::MIN.into(), i64::MAX.into()) as i64))
            }
            (Some(left), Some(right), ..) => {
                compare(Some(left.cmp(&right)), operator).map(Expr::Boolean)
            }
            (Some(time), None, ..) => shifted(time, length(right)?),
            (None, Some(time), ..) if operator == Operator::Add => shifted(time, length(left)?),
            (.., Expr::Integer(time), Expr::Duration(by)) => shifted((*time).into(), (*by).into()),
            (.., Expr::Duration(left), right) => durations(*left, operator, right),
            _ => None,
        }
    }
}

/// Keeps parentheses only around an operation.
pub(crate) fn parenthesized(expr: Expr) -> Expr {
    if matches!(expr, Expr::Binary(..)) { Expr::Paren(Box::new(expr)) } else { expr }
}

fn durations(left: i64, operator: Operator, right: &Expr) -> Option<Expr> {
    let factor = match *right {
        Expr::Duration(right) => {
            return match operator {
                Operator::Add => Some(Expr::Duration(left.wrapping_add(right))),
                Operator::Subtract => Some(Expr::Duration(left.wrapping_sub(right))),
                _ => compare(Some(left.cmp(&right)), operator).map(Expr::Boolean),
            };
        }
        Expr::Integer(factor) => factor,
        Expr::Float(factor) => factor as i64,
        _ => return None,
    };
    match operator {
        Operator::Multiply => Some(Expr::Duration(left.wrapping_mul(factor))),
        Operator::Divide => Some(Expr::Duration(left.checked_div(factor).unwrap_or(0))),
        _ => None,
    }
}

fn scalars(left: &Expr, operator: Operator, right: &Expr) -> Option<Expr> {
    if let (Expr::String(left), Operator::Add, Expr::String(right)) = (left, operator, right) {
        return Some(Expr::String(format!("{left}{right}")));
    }
    let (left, right) = (left.constant()?, right.constant()?);
    let are_numbers = left.data_type().is_number() && right.data_type().is_number();
    if !are_numbers && left.data_type() != right.data_type() {
        return None;
    }
    literal(calculate(&left, operator, &right))
}

fn literal(value: Value) -> Option<Expr> {
    match value {
        Value::Float(value) => Some(Expr::Float(value)),
        Value::Integer(value) => Some(Expr::Integer(value)),
        Value::Unsigned(value) => Some(Expr::Unsigned(value)),
        Value::Boolean(value) => Some(Expr::Boolean(value)),
        Value::String(text) => Some(Expr::String(text.as_ref().to_owned())),
        Value::Null | Value::Time(_) => None,
    }
}

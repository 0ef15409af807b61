//! Expressions over the values of one row, with names resolved to slots.

use go_regex::Pattern;

use crate::expression::{Expr, Operator};
use crate::math::Math;
use crate::operators::{apply, calculate};
use crate::value::Value;

#[derive(Clone, Debug)]
pub(super) enum Formula<Slot> {
    Slot(Slot),
    Constant(Value),
    Binary(Box<Self>, Operator, Box<Self>),
    Matches(Box<Self>, Pattern, Operator),
    Math(Math, Vec<Self>),
}

impl<Slot> Formula<Slot> {
    /// `slot` resolves variables, and calls other than the mathematical ones.
    pub(super) fn new(expr: &Expr, slot: &mut impl FnMut(&Expr) -> Slot) -> Self {
        match expr {
            Expr::Paren(inner) => Self::new(inner, slot),
            Expr::Binary(left, operator, right) => {
                let left = Box::new(Self::new(left, slot));
                match &**right {
                    Expr::Regex(pattern) => Self::Matches(left, pattern.clone(), *operator),
                    right => Self::Binary(left, *operator, Box::new(Self::new(right, slot))),
                }
            }
            Expr::Call(call) => match Math::named(&call.name) {
                Some(math) => Self::Math(
                    math,
                    call.arguments.iter().map(|one| Self::new(one, slot)).collect(),
                ),
                None => Self::Slot(slot(expr)),
            },
            Expr::Variable(_) => Self::Slot(slot(expr)),
            other => Self::Constant(other.constant().unwrap_or_default()),
        }
    }

    /// Computes a field, in which the quotient of integers is a float.
    pub(super) fn value(&self, slot: &impl Fn(&Slot) -> Value) -> Value {
        self.evaluate(slot, calculate)
    }

    /// Computes a condition, in which the quotient of integers is an integer.
    pub(super) fn holds(&self, slot: &impl Fn(&Slot) -> Value) -> bool {
        self.evaluate(slot, apply) == Value::Boolean(true)
    }

    fn evaluate(
        &self,
        slot: &impl Fn(&Slot) -> Value,
        operate: fn(&Value, Operator, &Value) -> Value,
    ) -> Value {
        match self {
            Self::Slot(one) => slot(one),
            Self::Constant(value) => value.clone(),
            Self::Binary(left, operator, right) => {
                operate(&left.evaluate(slot, operate), *operator, &right.evaluate(slot, operate))
            }
            Self::Matches(text, pattern, operator) => match text.evaluate(slot, operate) {
                Value::String(text) => {
                    Value::Boolean(pattern.is_match(&text) == (*operator == Operator::Matches))
                }
                _ => Value::Null,
            },
            Self::Math(math, arguments) => {
                let mut values = arguments.iter().map(|one| one.evaluate(slot, operate));
                math.apply(&values.next().unwrap_or_default(), &values.next().unwrap_or_default())
            }
        }
    }
}

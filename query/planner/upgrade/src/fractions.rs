//! Literals with a point, which were doubles. Arithmetic of literals alone was exact, so
//! `n * (0.1 + 0.2)` becomes `n * (0.1 + 0.2)::float8`.

use bigdecimal::{BigDecimal, Zero};
use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, UnaryOperator};
use values::pg_type as pg;

use crate::Rewriter;
use crate::tree::{called, cast, digits_of, is_choice, is_comparison, operands, operands_mut};

/// The functions that rounded a literal exactly.
pub(crate) const ROUNDING: [&str; 5] = ["ceil", "ceiling", "floor", "round", "trunc"];
/// The greatest exponent of a literal that is computed here, which is beyond that of a double.
const EXPONENT_MAX: i64 = 400;

/// The exact value of arithmetic on literals.
pub(crate) struct Constant {
    pub(crate) value: BigDecimal,
    pub(crate) is_integer: bool,
}

impl Constant {
    /// Computes an expression; `None` unless it has only literals, and an exact result.
    pub(crate) fn of(expression: &Expr) -> Option<Self> {
        match sql::ast::bare(expression) {
            Expr::UnaryOp { op: UnaryOperator::Plus, expr } => Self::of(expr),
            Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
                Self::of(expr).map(|operand| Self { value: -operand.value, ..operand })
            }
            // The right operand comes first, because long chains nest to the left.
            Expr::BinaryOp { left, op, right } => {
                let right = Self::of(right)?;
                Self::of(left)?.apply(op, &right)
            }
            other => {
                let digits = digits_of(other)?.replace('_', "");
                let value = digits.parse::<BigDecimal>().ok()?;
                let is_short = value.fractional_digit_count().abs() <= EXPONENT_MAX;
                is_short.then(|| Self { value, is_integer: digits.parse::<u64>().is_ok() })
            }
        }
    }

    fn apply(&self, operator: &BinaryOperator, other: &Self) -> Option<Self> {
        let (left, right) = (&self.value, &other.value);
        let is_integer = self.is_integer && other.is_integer;
        let value = match operator {
            BinaryOperator::Plus => left + right,
            BinaryOperator::Minus => left - right,
            BinaryOperator::Multiply => left * right,
            _ if right.is_zero() => return None,
            BinaryOperator::Modulo => left % right,
            BinaryOperator::Divide if is_integer => (left / right).with_scale(0),
            BinaryOperator::Divide => Some(left / right).filter(|it| it * right == *left)?,
            _ => return None,
        };
        Some(Self { value, is_integer })
    }
}

/// Returns whether an expression is a constant that was a double.
pub(crate) fn is_fraction(expression: &Expr) -> bool {
    Constant::of(expression).is_some_and(|constant| !constant.is_integer)
}

impl Rewriter<'_> {
    /// Casts the constant operands of a node to `float8`, wherever that changes its result.
    pub(crate) fn fractions_to_doubles(&mut self, node: &mut Expr) {
        if !operands_mut(node).iter().any(|operand| is_fraction(operand))
            || Constant::of(node).is_some()
            || !self.needs_doubles(node)
        {
            return;
        }
        for operand in operands_mut(node).into_iter().filter(|operand| is_fraction(operand)) {
            *operand = cast(operand, "float8");
        }
    }

    fn needs_doubles(&mut self, node: &Expr) -> bool {
        let (name, mut others) = (called(node).unwrap_or_default(), operands(node));
        others.retain(|operand| Constant::of(operand).is_none());
        if name == "to_char" || (others.is_empty() && ROUNDING.contains(&name.as_str())) {
            return false;
        }
        let others: Vec<_> = others.iter().map(|operand| self.type_of(operand)).collect();
        if is_comparison(node) {
            return others.iter().any(|ty| ty.is(pg::FLOAT4) || ty.form.is_string());
        }
        let Some(result) = self.scope.type_of(node) else { return true };
        let element = result.element();
        match node {
            Expr::Cast { .. } => !result.is_number(),
            _ if is_choice(node) && others.iter().any(|ty| ty.is(pg::NUMERIC)) => false,
            _ => {
                element.base == pg::NUMERIC
                    || element.form == DataType::Float32
                    || element.form.is_string()
            }
        }
    }
}

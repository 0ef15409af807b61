//! Arithmetic, and functions and casts of numbers.
//!
//! A literal integer had 64 bits. A `numeric` had a fixed number of digits, and any function that
//! gives more of them computed in doubles.

use bigdecimal::ToPrimitive;
use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, ExactNumberInfo, Expr, UnaryOperator};
use values::pg_type as pg;
use values::sql_type::SqlType;

use crate::Rewriter;
use crate::fractions::{Constant, ROUNDING, is_fraction};
use crate::tree::{
    called, cast, digits_of, fill, fixed_digits, is_arithmetic, is_choice, operands, with_operands,
};

/// The functions that computed a `numeric` as a double.
const INEXACT: [&str; 7] = ["exp", "ln", "log", "log10", "pow", "power", "sqrt"];
/// Further functions that gave a `real` for a `real`.
const OF_REALS: [&str; 22] = [
    "acos", "acosh", "asin", "asinh", "atan", "atan2", "atanh", "cbrt", "ceil", "ceiling", "cos",
    "cosh", "cot", "degrees", "floor", "radians", "round", "sin", "sinh", "tan", "tanh", "trunc",
];
/// The least scale of a quotient of numerics.
const QUOTIENT_SCALE: i8 = 16;

/// Returns whether an integer had 64 bits, although it has 32 in PostgreSQL.
pub(crate) fn was_bigint(integer: &Expr) -> bool {
    match sql::ast::bare(integer) {
        Expr::UnaryOp { expr, .. } => was_bigint(expr),
        // A literal took the width of the other operand.
        Expr::BinaryOp { left, op, right } if is_arithmetic(op) => {
            let is_wide = |operand| was_bigint(operand) && Constant::of(operand).is_none();
            Constant::of(integer).is_some() || is_wide(right) || is_wide(left)
        }
        choice if is_choice(choice) => operands(choice).iter().any(was_bigint),
        other => Constant::of(other).is_some(),
    }
}

/// Returns the product of the constant factors of an integer.
fn factor(integer: &Expr) -> i64 {
    match (Constant::of(integer), sql::ast::bare(integer)) {
        (Some(constant), _) => constant.value.to_i64().unwrap_or(i64::MAX),
        (None, Expr::BinaryOp { left, op: BinaryOperator::Multiply, right }) => {
            factor(left).saturating_mul(factor(right))
        }
        _ => 1,
    }
}

impl Rewriter<'_> {
    pub(crate) fn of_numbers(&mut self, node: &Expr) -> Option<Expr> {
        match node {
            Expr::BinaryOp { op: BinaryOperator::PGExp, .. }
            | Expr::UnaryOp { op: UnaryOperator::PGSquareRoot, .. } => {
                self.in_doubles(node).or_else(|| self.in_reals(node))
            }
            Expr::BinaryOp { left, op, right }
                if is_arithmetic(op) || *op == BinaryOperator::PGBitwiseShiftLeft =>
            {
                let types = [self.type_of(left), self.type_of(right)];
                quotient(node, &types)
                    .or_else(|| self.in_bigints(node, &types))
                    .or_else(|| types.iter().any(is_real).then(|| self.in_reals(node))?)
            }
            Expr::Cast { expr, data_type, .. } => self.cast_of_number(node, expr, data_type),
            _ => self.function_of_numbers(&called(node)?, node),
        }
    }

    fn function_of_numbers(&mut self, name: &str, call: &Expr) -> Option<Expr> {
        match name {
            "div" | "to_number" => Some(cast(call, "float8")),
            "factorial" => Some(cast(call, "bigint")),
            "to_hex" => with_operands(call, |_, number| {
                self.type_of(number).is(pg::INT4).then(|| cast(number, "bigint"))
            }),
            _ if INEXACT.contains(&name) => self.in_doubles(call).or_else(|| self.in_reals(call)),
            _ if ROUNDING.contains(&name) => {
                self.rounded(name, call).or_else(|| self.in_reals(call))
            }
            _ if OF_REALS.contains(&name) => self.in_reals(call),
            _ => None,
        }
    }

    /// Gives the result of a rounding function the type of its argument.
    fn rounded(&mut self, name: &str, call: &Expr) -> Option<Expr> {
        let number = operands(call).into_iter().next()?;
        if is_fraction(&number) {
            return Some(cast(call, "float8"));
        }
        let ty = self.type_of(&number);
        match fixed_digits(&ty) {
            Some((_, scale)) if name != "round" => {
                Some(cast(call, &format!("numeric(38, {scale})")))
            }
            None if name == "round" && ty.form.is_signed_integer() => Some(cast(call, &ty.name())),
            _ => None,
        }
    }

    /// Casts the fixed numerics among the operands to `float8`.
    fn in_doubles(&mut self, node: &Expr) -> Option<Expr> {
        with_operands(node, |_, operand| {
            fixed_digits(&self.type_of(operand)).map(|_| cast(operand, "float8"))
        })
    }

    /// Casts a double to `real` if its only inexact operands are reals.
    fn in_reals(&mut self, node: &Expr) -> Option<Expr> {
        let operands = operands(node);
        let types: Vec<_> = operands.iter().map(|operand| self.type_of(operand)).collect();
        let has_double =
            operands.iter().any(is_fraction) || types.iter().any(|it| it.is(pg::FLOAT8));
        (types.iter().any(is_real) && !has_double && self.type_of(node).is(pg::FLOAT8))
            .then(|| cast(node, "real"))
    }

    /// Widens arithmetic of integers that did not overflow at 32 bits.
    fn in_bigints(&self, node: &Expr, types: &[SqlType; 2]) -> Option<Expr> {
        let Expr::BinaryOp { left, op, right } = node else { return None };
        if !types.iter().all(|ty| matches!(ty.form, DataType::Int16 | DataType::Int32)) {
            return None;
        }
        let is_large = i32::try_from(factor(node)).is_err();
        let was_wide = match op {
            BinaryOperator::PGBitwiseShiftLeft => was_bigint(left) || was_bigint(right),
            BinaryOperator::Multiply if Constant::of(node).is_none() => {
                is_large || self.facts.has_series || was_bigint(node)
            }
            _ => is_large,
        };
        with_operands(node, |at, operand| (was_wide && at == 0).then(|| cast(operand, "bigint")))
    }

    fn cast_of_number(&mut self, node: &Expr, operand: &Expr, to: &ast::DataType) -> Option<Expr> {
        // A literal kept its own digits.
        let is_literal = sql::ast::literal_text(operand).is_some() || digits_of(operand).is_some();
        if let Some(fixed) = with_fixed_digits(to).filter(|_| !is_literal) {
            let mut node = node.clone();
            if let Expr::Cast { data_type, .. } = &mut node {
                *data_type = fixed;
            }
            return Some(node);
        }
        // Such a double counted as a `numeric`, whose halves are rounded away from zero.
        let rounds = self.is_made_of_fractions(operand) && self.type_of(node).form.is_integer();
        with_operands(node, |_, double| rounds.then(|| cast(double, "numeric")))
    }

    /// Returns whether an expression is arithmetic that is inexact only through its literals.
    fn is_made_of_fractions(&mut self, expression: &Expr) -> bool {
        let Expr::BinaryOp { left, op, right } = sql::ast::bare(expression) else { return false };
        let mut has_fraction = false;
        for operand in [left, right] {
            let is_literal = matches!(&**operand, Expr::Cast { expr, .. } if is_fraction(expr));
            if is_literal || self.is_made_of_fractions(operand) {
                has_fraction = true;
            } else if self.type_of(operand).form.is_floating() {
                return false;
            }
        }
        has_fraction && is_arithmetic(op)
    }
}

fn is_real(ty: &SqlType) -> bool {
    ty.is(pg::FLOAT4)
}

/// Returns a division with 16 digits after the point, if it has a fixed `numeric` or a sum of bigints.
fn quotient(node: &Expr, types: &[SqlType; 2]) -> Option<Expr> {
    let Expr::BinaryOp { left, op: BinaryOperator::Divide, right } = node else { return None };
    let scales = || types.iter().filter_map(fixed_digits).map(|(_, scale)| scale);
    let is_exact =
        |ty: &SqlType| ty.form.is_integer() || ty.is_unknown() || fixed_digits(ty).is_some();
    let has_fraction = scales().next().is_some() || types.iter().any(|ty| ty.is_sum);
    if !has_fraction || !types.iter().all(is_exact) || Constant::of(node).is_some() {
        return None;
    }
    let digits = format!("numeric(38, {})", scales().fold(QUOTIENT_SCALE, i8::max));
    Some(fill(&format!("($1::{digits} / $2)::{digits}"), &[left, right]))
}

/// Returns a `numeric` without digits, or an array of such, with the digits that it had.
fn with_fixed_digits(written: &ast::DataType) -> Option<ast::DataType> {
    use ast::DataType::{Array, Dec, Decimal, Numeric};
    match written {
        Numeric(ExactNumberInfo::None)
        | Decimal(ExactNumberInfo::None)
        | Dec(ExactNumberInfo::None) => Some(Numeric(ExactNumberInfo::PrecisionAndScale(38, 10))),
        Array(element) => {
            with_fixed_digits(sql::ast::element_type(element)?).map(sql::ast::array_type)
        }
        _ => None,
    }
}

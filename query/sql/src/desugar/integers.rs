//! Whole numbers that PostgreSQL holds in 32 bits: literals, what is computed of them alone, lengths and places. The
//! planner has 64 bits for them, and clients would be told of another type.

use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{BinaryExpr, Expr as Planned, ExprSchemable, Operator};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, DataType, Expr};

use crate::ast::cast_to;

/// Functions that count or find places, in 32 bits.
const FUNCTIONS: [&str; 13] = [
    "array_length",
    "array_lower",
    "array_ndims",
    "array_upper",
    "ascii",
    "bit_length",
    "cardinality",
    "char_length",
    "character_length",
    "length",
    "octet_length",
    "strpos",
    "num_nulls",
];
/// More rows of literals are left as they are: nobody reads them.
const ROWS_MAX: usize = 1_000;

/// Gives the columns of a query's own rows the type that PostgreSQL gives them.
pub(super) fn narrow(body: &mut ast::SetExpr) {
    match body {
        ast::SetExpr::SetOperation { left, right, .. } => {
            narrow(left);
            narrow(right);
        }
        ast::SetExpr::Select(select) => {
            for item in &mut select.projection {
                if let ast::SelectItem::UnnamedExpr(expr)
                | ast::SelectItem::ExprWithAlias { expr, .. } = item
                {
                    narrow_expression(expr);
                }
            }
        }
        ast::SetExpr::Values(values) if values.rows.len() <= ROWS_MAX => {
            let columns = values.rows.first().map_or(0, |row| row.content.len());
            for at in 0..columns {
                let has_narrow =
                    |row: &ast::Parens<Vec<Expr>>| row.content.get(at).is_some_and(is_narrow);
                if values.rows.iter().all(has_narrow) {
                    let cells = values.rows.iter_mut().filter_map(|row| row.content.get_mut(at));
                    cells.for_each(narrow_expression);
                }
            }
        }
        _ => {}
    }
}

fn narrow_expression(expr: &mut Expr) {
    if !matches!(expr, Expr::Cast { .. }) && is_narrow(expr) {
        let null = Expr::Value(ast::Value::Null.with_empty_span());
        *expr = cast_to(std::mem::replace(expr, null), DataType::Int(None));
    }
}

/// Returns whether an expression gets 32 bits. One whose literals need more keeps 64, as `365 * 86400 * 1000` does,
/// which PostgreSQL refuses.
fn is_narrow(expr: &Expr) -> bool {
    is_int4(expr) && i32::try_from(factor(expr)).is_ok()
}

/// Returns the value of integer literals and their arithmetic.
fn constant(expr: &Expr) -> Option<i128> {
    match expr {
        Expr::Value(value) => value.to_string().parse().ok(),
        Expr::Nested(inner) | Expr::UnaryOp { op: ast::UnaryOperator::Plus, expr: inner } => {
            constant(inner)
        }
        Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr: inner } => {
            Some(constant(inner)?.saturating_neg())
        }
        Expr::BinaryOp { left, op, right } => {
            let (left, right) = (constant(left)?, constant(right)?);
            match op {
                BinaryOperator::Plus => Some(left.saturating_add(right)),
                BinaryOperator::Minus => Some(left.saturating_sub(right)),
                BinaryOperator::Multiply => Some(left.saturating_mul(right)),
                BinaryOperator::Divide => left.checked_div(right),
                BinaryOperator::Modulo => left.checked_rem(right),
                _ => None,
            }
        }
        _ => None,
    }
}

/// Returns the product of the constants among the factors of an expression.
fn factor(expr: &Expr) -> i128 {
    match expr {
        Expr::Nested(inner) => factor(inner),
        Expr::BinaryOp { left, op: BinaryOperator::Multiply, right } => {
            factor(left).saturating_mul(factor(right))
        }
        other => constant(other).unwrap_or(1),
    }
}

/// Returns whether PostgreSQL computes an expression in 32 bits, as far as its text tells.
pub(crate) fn is_int4(expr: &Expr) -> bool {
    match expr {
        Expr::Value(value) => {
            matches!(&value.value, ast::Value::Number(digits, _) if digits.parse::<i32>().is_ok())
        }
        Expr::Nested(inner)
        | Expr::UnaryOp { op: ast::UnaryOperator::Minus | ast::UnaryOperator::Plus, expr: inner } => {
            is_int4(inner)
        }
        Expr::BinaryOp { left, op, right } => {
            use BinaryOperator::{Divide, Minus, Modulo, Multiply, Plus};
            matches!(op, Plus | Minus | Multiply | Divide | Modulo)
                && is_int4(left)
                && is_int4(right)
        }
        Expr::Cast { data_type, .. } => {
            matches!(data_type, DataType::Int(_) | DataType::Integer(_) | DataType::Int4(_))
        }
        Expr::Position { .. } => true,
        Expr::Function(function) => {
            let name = function.name.to_string().to_lowercase();
            function.over.is_none() && FUNCTIONS.contains(&name.as_str())
        }
        _ => false,
    }
}

/// Plans literals beside numbers of 32 or 16 bits as such: `x + 1` is as wide as `x`.
#[derive(Debug)]
pub struct NarrowLiterals;

impl ExprPlanner for NarrowLiterals {
    fn plan_binary_op(
        &self,
        mut expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{Divide, Minus, Modulo, Multiply, Plus};
        let product = || planned_factor(&expr.left).saturating_mul(planned_factor(&expr.right));
        // In 32 bits, `hours * 3600 * 1000000` would overflow for all but 0.
        let is_wide = expr.op == Multiply && i32::try_from(product()).is_err();
        if !is_wide && matches!(expr.op, Plus | Minus | Multiply | Divide | Modulo) {
            narrow_beside(&mut expr.left, &expr.right, schema);
            narrow_beside(&mut expr.right, &expr.left, schema);
        }
        Ok(PlannerResult::Original(expr))
    }
}

/// As [`factor`], of a planned expression.
fn planned_factor(expr: &Planned) -> i64 {
    match expr {
        Planned::Literal(ScalarValue::Int64(Some(number)), _) => *number,
        Planned::Literal(ScalarValue::Int32(Some(number)), _) => (*number).into(),
        Planned::BinaryExpr(BinaryExpr { left, op: Operator::Multiply, right }) => {
            planned_factor(left).saturating_mul(planned_factor(right))
        }
        _ => 1,
    }
}

fn narrow_beside(literal: &mut Planned, other: &Planned, schema: &DFSchema) {
    use datafusion::arrow::datatypes::DataType::{Int16, Int32};
    if let Planned::Literal(ScalarValue::Int64(Some(number)), metadata) = literal
        && let Ok(number) = i32::try_from(*number)
        && matches!(other.get_type(schema), Ok(Int16 | Int32))
    {
        *literal = Planned::Literal(ScalarValue::Int32(Some(number)), metadata.clone());
    }
}

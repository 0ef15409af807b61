//! An optimizer rule: `IN`, `CASE x WHEN` and `nullif` take 0 and -0 for one value, as `=` does.
//!
//! DataFusion compares their bits. It also makes lists of comparisons joined by OR, so an analyzer rule would be too early.

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{Case, InList, ScalarFunction};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator};
use datafusion::optimizer::OptimizerConfig;

use crate::rules::checked_arithmetic::{is_unsigned_zero, unsigned_zero};
use crate::rules::walk::{columns_read, rewrite_expressions};
use crate::walk::Walk;

/// Matches floats without the sign of a zero.
pub fn match_zeros(plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    // Most nodes need not find their types.
    let mut has_match = false;
    plan.apply_expressions(|expr| {
        has_match |= expr.exists(|part| Ok(matched(part).is_some()))?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    if !has_match {
        return Ok(Transformed::no(plan));
    }
    let schema = columns_read(&plan)?;
    rewrite_expressions(plan, |expr| Ok(unsigned(expr, &schema)))
}

/// Applies the rule to an expression that is in no plan.
///
/// # Errors
/// None of its own.
pub fn with_float_matches(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    Ok(expr.transform_up(|part| Ok(unsigned(part, schema)))?.data)
}

/// Makes 0 of a -0 that a column is compared with. The simplifier would take `v = 0 AND v = -0` for a contradiction.
pub(super) fn unsign_constant(expr: &mut Expr, schema: &DFSchema) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let Expr::BinaryExpr(BinaryExpr { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right }) = expr
    else {
        return false;
    };
    let varies = |part: &Expr| {
        Ok(matches!(part, Expr::Column(_) | Expr::Placeholder(_) | Expr::OuterReferenceColumn(..)))
    };
    let constant = match (left.any_column_refs(), right.any_column_refs()) {
        (true, false) => right,
        (false, true) => left,
        _ => return false,
    };
    let is_signed = match constant.as_literal() {
        Some(ScalarValue::Float64(Some(number))) => *number == 0.0 && number.is_sign_negative(),
        Some(ScalarValue::Float32(Some(number))) => *number == 0.0 && number.is_sign_negative(),
        Some(_) => false,
        None => {
            !constant.exists(varies).unwrap_or(true)
                && constant.get_type(schema).is_ok_and(|of| of.is_floating())
        }
    };
    if is_signed {
        **constant = unsigned_zero(std::mem::take(constant));
    }
    is_signed
}

/// Returns the value that an expression matches with others, if one of these may be a zero.
fn matched(expr: &Expr) -> Option<&Expr> {
    let may_be_zero = |other: &Expr| match other {
        Expr::Literal(ScalarValue::Float64(number), _) => *number == Some(0.0),
        Expr::Literal(ScalarValue::Float32(number), _) => *number == Some(0.0),
        other => !matches!(other, Expr::Literal(..)),
    };
    match expr {
        Expr::InList(InList { expr, list, .. }) => list.iter().any(may_be_zero).then_some(expr),
        Expr::Case(Case { expr, when_then_expr, .. }) => {
            expr.as_deref().filter(|_| when_then_expr.iter().any(|(other, _)| may_be_zero(other)))
        }
        Expr::ScalarFunction(ScalarFunction { func, args }) if func.name() == "nullif" => {
            args.first().filter(|_| args.last().is_some_and(may_be_zero))
        }
        _ => None,
    }
}

fn unsigned(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let is_signed = |value: &Expr| {
        !is_unsigned_zero(value) && value.get_type(schema).is_ok_and(|of| of.is_floating())
    };
    if !matched(&expr).is_some_and(is_signed) {
        return Transformed::no(expr);
    }
    let unsign = |value: &mut Expr| *value = unsigned_zero(std::mem::take(value));
    match &mut expr {
        Expr::InList(InList { expr, list, .. }) => {
            list.iter_mut().chain([&mut **expr]).for_each(unsign)
        }
        Expr::Case(Case { expr, when_then_expr, .. }) => {
            let others = when_then_expr.iter_mut().map(|(other, _)| other);
            others.chain(expr).for_each(|value| unsign(value));
        }
        // So it may return 0 for -0.
        Expr::ScalarFunction(ScalarFunction { args, .. }) => args.iter_mut().for_each(unsign),
        _ => {}
    }
    Transformed::yes(expr)
}

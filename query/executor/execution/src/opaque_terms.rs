//! Hides from the physical planner the terms of filters from which it would draw wrong conclusions.
//!
//! It derives the range of each column from a condition, as if arithmetic were exact and casts could be undone. Of
//! `status / 100 = 5` or `time::date = '2024-03-31'` it takes the column for one value, and neither sorts nor groups by it.
//! It may reason only about comparisons of columns and constants. Any other term is written as `term IS TRUE`, which it
//! does not look into. That happens after the optimizer, which must see the terms to push them down.

use std::mem::take;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator};
use expressions::walk::WalkPlan;

/// Rewrites the filters of an optimized plan. Returns `None` if none needs it.
pub(crate) fn with_opaque_terms(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let search = plan.inspect_with_subqueries(&mut |node| {
        Ok(if misleads(node) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if search != TreeNodeRecursion::Stop {
        return Ok(None);
    }
    let rewritten = plan.clone().rewrite_up_with_subqueries(&mut |mut node| {
        let is_changed = misleads(&node);
        if let (LogicalPlan::Filter(filter), true) = (&mut node, is_changed) {
            hide(&mut filter.predicate, filter.input.schema());
        }
        Ok(Transformed::new_transformed(node, is_changed))
    });
    rewritten.data().map(Some)
}

fn misleads(node: &LogicalPlan) -> bool {
    let LogicalPlan::Filter(filter) = node else { return false };
    !split_conjunction(&filter.predicate).iter().all(|term| is_sound(term, filter.input.schema()))
}

fn hide(condition: &mut Expr, schema: &DFSchema) {
    let mut terms = vec![condition];
    while let Some(term) = terms.pop() {
        let is_conjunction = matches!(term, Expr::BinaryExpr(both) if both.op == Operator::And);
        if !is_conjunction {
            if !is_sound(term, schema) {
                *term = take(term).is_true();
            }
        } else if let Expr::BinaryExpr(both) = term {
            terms.extend([both.left.as_mut(), both.right.as_mut()]);
        }
    }
}

/// Returns whether the planner draws only right conclusions from a term, or none.
fn is_sound(term: &Expr, schema: &DFSchema) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq};
    match term {
        // It puts equal expressions in each other's place, which never ends for `a = f(a)`, or `a = f(b) AND b = g(a)`.
        Expr::BinaryExpr(both)
            if both.op == Eq && both.left.any_column_refs() && both.right.any_column_refs() =>
        {
            both.left.try_as_col().is_some() && both.right.try_as_col().is_some()
        }
        Expr::BinaryExpr(both) if matches!(both.op, Eq | Gt | GtEq | Lt | LtEq) => {
            is_plain(&both.left, schema) && is_plain(&both.right, schema)
        }
        other => !matches!(other, Expr::Cast(_)),
    }
}

/// Returns whether an operand is a column, a constant, or something that the planner does not look into, such as a call.
fn is_plain(operand: &Expr, schema: &DFSchema) -> bool {
    match operand {
        _ if !operand.any_column_refs() => true,
        Expr::Alias(alias) => is_plain(&alias.expr, schema),
        Expr::Cast(cast) => {
            let from = cast.expr.get_type(schema);
            from.is_ok_and(|from| tells_apart(&from, cast.field.data_type()))
                && is_plain(&cast.expr, schema)
        }
        other => !matches!(other, Expr::BinaryExpr(_) | Expr::Negative(_)),
    }
}

/// Returns whether a cast gives different values for different ones.
fn tells_apart(from: &DataType, to: &DataType) -> bool {
    use DataType::{
        Decimal128, Float32, Float64, Int8, Int16, Int32, Int64, Timestamp, UInt8, UInt16, UInt32,
        UInt64, Utf8,
    };
    match (from, to) {
        (from, to) if from == to => true,
        (Timestamp(from, _), Timestamp(to, _)) => from == to,
        (Int8 | Int16 | Int32 | Int64, Int64) | (Float32, Float64) => true,
        (Int8 | Int16, Int32) | (Int8, Int16) => true,
        (UInt8 | UInt16 | UInt32, Int64 | UInt64) | (UInt8 | UInt16, Int32) => true,
        // Beyond 2^53 a double stands for several whole numbers.
        (Int8 | Int16 | Int32 | UInt8 | UInt16 | UInt32, Float64) => true,
        (from, Utf8) => from.is_integer(),
        (from, Decimal128(_, scale)) => from.is_integer() && *scale >= 0,
        _ => false,
    }
}

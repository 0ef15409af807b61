//! An analyzer rule, after types are coerced: arrays compare and sort as in PostgreSQL.
//!
//! A NULL element is greater than any other, wherever NULL arrays are sorted to. Arrow takes it for the least in
//! comparisons, and sorts it as it sorts NULL arrays. It also compares intervals by their parts, not by their length.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::utils::base_type;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::Operator::{Gt, GtEq, Lt, LtEq};
use datafusion::logical_expr::expr::{ScalarFunction, SetComparison};
use datafusion::logical_expr::{
    Between, BinaryExpr, Case, Distinct, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder,
    SortExpr,
};

use crate::functions::array_search::order_key;
use crate::rules::walk::{columns_read, rewrite_expressions};
use crate::walk::{Walk, WalkPlan};

/// Replaces arrays by keys wherever Arrow would order them otherwise.
pub fn order_by_keys(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    let rewritten = plan.rewrite_up_with_subqueries(&mut |plan| {
        if !has_order(&plan)? {
            return Ok(Transformed::no(plan));
        }
        let schema = columns_read(&plan)?;
        let mut plan = rewrite_expressions(plan, |expr| rewrite(expr, &schema))?;
        plan.transformed |= match &mut plan.data {
            LogicalPlan::Sort(sort) => sort_by_keys(&mut sort.expr, &schema),
            LogicalPlan::Distinct(Distinct::On(on)) => {
                let keys = on.sort_expr.as_deref_mut().unwrap_or_default();
                // The order must begin with these expressions.
                for expr in &mut on.on_expr {
                    if keys.iter().any(|key| key.expr == *expr && needs_key(key, &schema)) {
                        to_key(expr);
                    }
                }
                sort_by_keys(keys, &schema)
            }
            _ => false,
        };
        Ok(plan)
    });
    rewritten.data()
}

/// Returns whether a node sorts, or compares by order.
fn has_order(plan: &LogicalPlan) -> Result<bool> {
    let mut found = matches!(plan, LogicalPlan::Sort(_) | LogicalPlan::Distinct(Distinct::On(_)));
    plan.apply_expressions(|expr| {
        found |= expr.exists(|expr| Ok(compared(expr).is_some() || !sort_keys(expr).is_empty()))?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// Returns the first of the operands that an expression compares by order.
fn compared(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left: expr, op: Lt | LtEq | Gt | GtEq, .. })
        | Expr::SetComparison(SetComparison { expr, op: Lt | LtEq | Gt | GtEq, .. })
        | Expr::Between(Between { expr, .. }) => Some(expr),
        Expr::ScalarFunction(call) if matches!(call.name(), "greatest" | "least") => {
            call.args.first()
        }
        _ => None,
    }
}

fn sort_keys(expr: &Expr) -> &[SortExpr] {
    match expr {
        Expr::AggregateFunction(call) => &call.params.order_by,
        Expr::WindowFunction(call) => &call.params.order_by,
        _ => &[],
    }
}

fn element_type(expr: &Expr, schema: &DFSchema) -> Option<DataType> {
    let is_array = |of: &DataType| matches!(of, DataType::List(_) | DataType::LargeList(_));
    expr.get_type(schema).ok().filter(is_array).map(|of| base_type(&of))
}

/// With the default place of NULLs, Arrow sorts all but intervals as PostgreSQL does.
fn needs_key(key: &SortExpr, schema: &DFSchema) -> bool {
    element_type(&key.expr, schema)
        .is_some_and(|of| key.asc == key.nulls_first || matches!(of, DataType::Interval(_)))
}

fn to_key(array: &mut Expr) {
    *array = order_key(std::mem::take(array));
}

/// Returns whether it changed any.
fn sort_by_keys(keys: &mut [SortExpr], schema: &DFSchema) -> bool {
    let mut has_changed = false;
    for key in keys.iter_mut().filter(|key| needs_key(key, schema)) {
        to_key(&mut key.expr);
        has_changed = true;
    }
    has_changed
}

fn rewrite(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let compares_arrays = compared(&expr).is_some_and(|one| element_type(one, schema).is_some());
    if !compares_arrays && !sort_keys(&expr).iter().any(|key| needs_key(key, schema)) {
        return Ok(Transformed::no(expr));
    }
    match &mut expr {
        Expr::BinaryExpr(BinaryExpr { left, right, .. }) => {
            [left, right].into_iter().for_each(|operand| to_key(operand));
        }
        Expr::Between(Between { expr, low, high, .. }) => {
            [expr, low, high].into_iter().for_each(|operand| to_key(operand));
        }
        Expr::SetComparison(SetComparison { expr, subquery, .. }) => {
            to_key(expr);
            let rows = LogicalPlanBuilder::from(Arc::clone(&subquery.subquery));
            let columns = rows.schema().columns().into_iter();
            let keys = columns.map(|column| order_key(column.into()).alias("__key"));
            subquery.subquery = Arc::new(rows.project(keys)?.build()?);
        }
        Expr::ScalarFunction(call) => expr = extreme(call),
        // With DISTINCT, only the argument itself can be the key.
        Expr::AggregateFunction(call) if !call.params.distinct => {
            sort_by_keys(&mut call.params.order_by, schema);
        }
        Expr::WindowFunction(call) => {
            sort_by_keys(&mut call.params.order_by, schema);
        }
        _ => {}
    }
    Ok(Transformed::yes(expr))
}

/// Writes `greatest` or `least` as the argument that has the greatest or least key.
fn extreme(call: &ScalarFunction) -> Expr {
    // The arguments are computed more than once.
    if call.args.iter().any(Expr::is_volatile) {
        return Expr::ScalarFunction(call.clone());
    }
    let keys = || call.args.iter().cloned().map(order_key);
    let branches = keys().map(Box::new).zip(call.args.iter().cloned().map(Box::new));
    let best = call.func.call(keys().collect());
    Expr::Case(Case::new(Some(Box::new(best)), branches.collect(), None))
}

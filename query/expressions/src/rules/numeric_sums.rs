//! An analyzer rule: a sum of whole numbers divides as a numeric.
//!
//! In PostgreSQL the sum of bigint is one, so that `sum(n) / count(n)` is a mean. Here `sum` gives a bigint, as
//! programs read it, and the quotient alone is a numeric. The rule runs before types are made to fit each other.

use std::cell::Cell;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator};
use datafusion::optimizer::AnalyzerRule;

use crate::rules::checked_arithmetic::{numeric_quotient, planned};
use crate::rules::walk::{columns_read, for_each_expression, rewrite_expressions};

/// Functions whose result is one of their arguments, or as far from zero.
const PASSING_ON: [&str; 7] = ["coalesce", "nvl", "ifnull", "nullif", "greatest", "least", "abs"];

/// Divides sums as numerics.
#[derive(Debug)]
pub struct NumericSums;

impl AnalyzerRule for NumericSums {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let (mut divides, mut sums) = (false, false);
        for_each_expression(&plan, |expr| {
            divides |= matches!(expr, Expr::BinaryExpr(binary) if binary.op == Operator::Divide);
            sums |= sum_argument(expr).is_some();
        })?;
        if !divides || !sums {
            return Ok(plan);
        }
        let any = Cell::new(false);
        let rewrite = |plan: LogicalPlan| {
            // Columns of a changed quotient have another type from there on.
            let plan = if any.get() { plan.recompute_schema()? } else { plan };
            let schema = columns_read(&plan)?;
            let inputs: Vec<LogicalPlan> = plan.inputs().into_iter().cloned().collect();
            let rewritten = rewrite_expressions(plan, |expr| match expr {
                Expr::BinaryExpr(BinaryExpr { left, op: Operator::Divide, right }) => {
                    let quotient = if is_sum(&left, &inputs) || is_sum(&right, &inputs) {
                        numeric_quotient(&left, &right, &schema)
                    } else {
                        planned(&left, Operator::Divide, &right, &schema)
                    };
                    Ok(match quotient {
                        Some(quotient) => Transformed::yes(quotient),
                        None => Transformed::no(Expr::BinaryExpr(BinaryExpr {
                            left,
                            op: Operator::Divide,
                            right,
                        })),
                    })
                }
                other => Ok(Transformed::no(other)),
            })?;
            any.set(any.get() || rewritten.transformed);
            Ok(rewritten)
        };
        plan.transform_up_with_subqueries(rewrite).data()
    }

    fn name(&self) -> &'static str {
        "numeric_sums"
    }
}

/// Returns what a call of `sum` adds.
fn sum_argument(expr: &Expr) -> Option<&Expr> {
    let (name, args) = match expr {
        Expr::AggregateFunction(call) => (call.func.name(), &call.params.args),
        Expr::WindowFunction(call) => (call.fun.name(), &call.params.args),
        _ => return None,
    };
    args.first().filter(|_| name == "sum")
}

/// Returns whether a value is a sum, or made of one by adding and the like.
fn is_sum(expr: &Expr, inputs: &[LogicalPlan]) -> bool {
    let of = |expr: &Expr| is_sum(expr, inputs);
    match expr {
        Expr::Column(column) => inputs.iter().any(|input| is_sum_column(input, column)),
        Expr::Alias(alias) => of(&alias.expr),
        Expr::Negative(inner) => of(inner),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            use Operator::{Minus, Modulo, Multiply, Plus};
            [Plus, Minus, Multiply, Modulo].contains(op) && (of(left) || of(right))
        }
        Expr::ScalarFunction(call) => {
            PASSING_ON.contains(&call.func.name()) && call.args.iter().any(of)
        }
        Expr::Case(case) => {
            let results = case.when_then_expr.iter().map(|(_, then)| then);
            results.chain(&case.else_expr).any(|result| of(result))
        }
        Expr::ScalarSubquery(subquery) => is_sum_at(&subquery.subquery, 0),
        // The sum of an integer is a bigint.
        other => sum_argument(other).is_some_and(|added| {
            let of = |input: &LogicalPlan| added.get_type(input.schema()).ok();
            let types = [DataType::Int64, DataType::UInt64];
            inputs.iter().any(|input| of(input).is_some_and(|found| types.contains(&found)))
        }),
    }
}

fn is_sum_column(plan: &LogicalPlan, column: &Column) -> bool {
    plan.schema().maybe_index_of_column(column).is_some_and(|at| is_sum_at(plan, at))
}

/// Returns whether a plan's column is a sum.
fn is_sum_at(plan: &LogicalPlan, at: usize) -> bool {
    // A column of the input, or one that the node adds.
    let appended = |input: &LogicalPlan, added: &[Expr]| {
        let inputs = std::slice::from_ref(input);
        let width = plan.schema().fields().len() - added.len();
        match at.checked_sub(width).and_then(|at| added.get(at)) {
            Some(expr) => is_sum(expr, inputs),
            None => false,
        }
    };
    match plan {
        LogicalPlan::Projection(node) => {
            let inputs = std::slice::from_ref(node.input.as_ref());
            node.expr.get(at).is_some_and(|expr| is_sum(expr, inputs))
        }
        LogicalPlan::Aggregate(node) => {
            let group = node.group_expr.get(at).filter(|_| node.group_expr.len() > at);
            let inputs = std::slice::from_ref(node.input.as_ref());
            group.is_some_and(|expr| is_sum(expr, inputs)) || appended(&node.input, &node.aggr_expr)
        }
        LogicalPlan::Window(node) => {
            let is_old = at < node.input.schema().fields().len();
            let old = is_old && is_sum_at(&node.input, at);
            old || appended(&node.input, &node.window_expr)
        }
        LogicalPlan::Join(node) => {
            let left = node.left.schema().fields().len();
            match at.checked_sub(left) {
                // Of a semi-join's two sides the plan has one.
                None => is_sum_at(&node.left, at),
                Some(at) => is_sum_at(&node.right, at),
            }
        }
        LogicalPlan::Union(node) => node.inputs.iter().any(|input| is_sum_at(input, at)),
        LogicalPlan::SubqueryAlias(node) => is_sum_at(&node.input, at),
        LogicalPlan::Filter(node) => is_sum_at(&node.input, at),
        LogicalPlan::Sort(node) => is_sum_at(&node.input, at),
        LogicalPlan::Limit(node) => is_sum_at(&node.input, at),
        LogicalPlan::Distinct(_) => plan.inputs().first().is_some_and(|input| is_sum_at(input, at)),
        _ => false,
    }
}

//! AND and OR compute a term that may fail only for the rows that the other terms leave undecided.
//!
//! DataFusion computes both sides for all rows, so `x <> 0 AND 1 / x > 1` would divide by zero. Such a condition becomes
//! a CASE. That happens after the optimizer, which must see the terms to push them down and to find the keys of joins.

pub mod joins;

use std::mem::take;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{split_binary, split_binary_owned};
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, binary_expr, lit,
};
use datafusion::optimizer::OptimizerConfig;
use expressions::registry::{self, Failure};
use expressions::rules::walk::columns_read;
use expressions::walk::{Walk, WalkPlan};

use crate::plan_template::is_slot_call;

/// How deep conditions that tell NULL from false are rewritten within each other. Each level doubles its terms.
const DOUBLINGS_MAX: usize = 4;
/// More terms are joined as a balanced tree, because each level takes stack.
const CHAIN_MAX: usize = 64;

/// Puts the safe terms of a filter first. DataFusion's next rule computes for all rows what the first term shares with
/// another, and an earlier one has moved casts and divisions there, as cheap.
pub fn put_safe_terms_first(
    mut plan: LogicalPlan,
    _: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Filter(filter) = &mut plan else { return Ok(Transformed::no(plan)) };
    let schema = filter.input.schema();
    let mut terms = split_binary(&filter.predicate, Operator::And);
    if terms.is_sorted_by_key(|term| risk(term, schema)) || varies(&filter.predicate) {
        return Ok(Transformed::no(plan));
    }
    terms.sort_by_cached_key(|term| risk(term, schema));
    filter.predicate = joined(terms.into_iter().cloned(), Operator::And);
    Ok(Transformed::yes(plan))
}

/// Rewrites the conditions of an optimized plan. Returns `None` if none needs it.
pub(crate) fn lazy_plan(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let search = plan.inspect_with_subqueries(&mut |node| {
        Ok(if is_eager(node)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if search != TreeNodeRecursion::Stop {
        return Ok(None);
    }
    plan.clone().rewrite_up_with_subqueries(&mut lazy_node).data().map(Some)
}

/// Rewrites the conditions within a value.
pub fn lazy_value(value: Expr, schema: &DFSchema) -> Result<Expr> {
    lazy(value, schema, Reading::Value, DOUBLINGS_MAX)
}

/// Rewrites a condition that chooses rows.
pub fn lazy_filter(condition: Expr, schema: &DFSchema) -> Result<Expr> {
    lazy(condition, schema, Reading::Truth, DOUBLINGS_MAX)
}

/// What counts of the result of a condition.
#[derive(Clone, Copy, PartialEq)]
enum Reading {
    /// Whether it is true: NULL is as good as false.
    Truth,
    /// All three values.
    Value,
}

/// Returns whether a node has an AND or an OR with a term that may fail.
fn is_eager(node: &LogicalPlan) -> Result<bool> {
    use LogicalPlan::{Aggregate, Filter, Join, Projection, Sort, Window};
    if !matches!(node, Aggregate(_) | Filter(_) | Join(_) | Projection(_) | Sort(_) | Window(_)) {
        return Ok(false);
    }
    let mut found = false;
    node.apply_expressions(|expr| {
        if expr.exists(|part| Ok(connective(part).is_some()))? {
            found |= match node.inputs()[..] {
                [input] => may_fail(expr, input.schema()),
                _ => may_fail(expr, &columns_read(node)?),
            };
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

fn lazy_node(mut node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if !is_eager(&node)? {
        return Ok(Transformed::no(node));
    }
    let schema = columns_read(&node)?;
    match &mut node {
        LogicalPlan::Filter(filter) => {
            filter.predicate = lazy_filter(take(&mut filter.predicate), &schema)?;
        }
        LogicalPlan::Join(join) => {
            join.filter = join.filter.take().map(|on| lazy_filter(on, &schema)).transpose()?;
        }
        _ => {
            let names = NamePreserver::new(&node);
            return node.map_own_expressions(&mut |expr| {
                let new = lazy_value(expr.clone(), &schema)?;
                // The nodes above keep their schemas.
                Ok(if new == expr || new.nullable(&schema)? != expr.nullable(&schema)? {
                    Transformed::no(expr)
                } else {
                    Transformed::yes(names.save(&expr).restore(new))
                })
            });
        }
    }
    Ok(Transformed::yes(node))
}

fn lazy(expr: Expr, schema: &DFSchema, reading: Reading, doublings: usize) -> Result<Expr> {
    let Some(op) = connective(&expr) else { return lazy_parts(expr, schema, doublings) };
    let (doubles, is_volatile) = (reading == Reading::Value, varies(&expr));
    if !may_fail(&expr, schema) || (doubles && (doublings == 0 || is_volatile)) {
        return Ok(expr);
    }
    let (mut safe, mut steps) = (Vec::new(), Vec::new());
    for term in split_binary_owned(expr, op) {
        if may_fail(&term, schema) || (is_volatile && !steps.is_empty()) {
            steps.push(lazy(term, schema, reading, doublings - usize::from(doubles))?);
        } else {
            safe.push(term);
        }
    }
    // These stay in sight too: physical rules estimate rows by them, and skip parts of files.
    let bounds = safe.iter().filter(|term| op == Operator::And && is_bound(term));
    let bounds: Vec<Expr> = bounds.cloned().collect();
    if !safe.is_empty() {
        steps.insert(0, joined(safe, op));
    }
    Ok(joined(bounds.into_iter().chain([one_by_one(steps, op, reading)]), op))
}

/// Rewrites the conditions within an expression that is neither AND nor OR.
fn lazy_parts(expr: Expr, schema: &DFSchema, doublings: usize) -> Result<Expr> {
    // The parts of a CASE are its operand, a test and a result by turns, and the result of ELSE.
    let (operands, tests) = match &expr {
        Expr::Case(Case { expr: None, when_then_expr, .. }) => (0, when_then_expr.len()),
        Expr::Case(Case { expr: Some(operand), when_then_expr, .. }) if **operand == lit(true) => {
            (1, when_then_expr.len())
        }
        _ => (0, 0),
    };
    let branches = [Reading::Truth, Reading::Value].into_iter().cycle().take(2 * tests);
    let mut readings = std::iter::repeat_n(Reading::Value, operands).chain(branches);
    let lazy = |part| {
        lazy(part, schema, readings.next().unwrap_or(Reading::Value), doublings)
            .map(Transformed::yes)
    };
    expr.map_children(lazy).data()
}

/// Returns the CASE that stops at the first of several terms which decides.
fn one_by_one(mut terms: Vec<Expr>, op: Operator, reading: Reading) -> Expr {
    let all = (reading == Reading::Value).then(|| joined(terms.clone(), op));
    let last = terms.pop();
    let branches = terms.into_iter().map(|term| {
        let decides = match (op, reading) {
            (Operator::Or, _) => term,
            (_, Reading::Truth) => term.is_not_true(),
            (_, Reading::Value) => term.is_false(),
        };
        (Box::new(decides), Box::new(lit(op == Operator::Or)))
    });
    Expr::Case(Case::new(None, branches.collect(), all.or(last).map(Box::new)))
}

fn connective(expr: &Expr) -> Option<Operator> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. }) => Some(*op),
        _ => None,
    }
}

pub(crate) fn joined(terms: impl IntoIterator<Item = Expr>, op: Operator) -> Expr {
    let mut terms = Vec::from_iter(terms);
    if terms.len() > CHAIN_MAX {
        let later = terms.split_off(terms.len() / 2);
        return binary_expr(joined(terms, op), op, joined(later, op));
    }
    let all = terms.into_iter().reduce(|left, right| binary_expr(left, op, right));
    all.unwrap_or_else(|| lit(op == Operator::And))
}

/// Returns whether a term compares a column with a constant.
fn is_bound(term: &Expr) -> bool {
    match term {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            op.swap().is_some() && left.try_as_col().is_some() && is_constant(right)
        }
        Expr::InList(list) => list.expr.try_as_col().is_some() && list.list.iter().all(is_constant),
        Expr::IsNull(value) | Expr::IsNotNull(value) => value.try_as_col().is_some(),
        _ => false,
    }
}

fn is_constant(expr: &Expr) -> bool {
    expr.as_literal().is_some() || is_slot_call(expr)
}

fn varies(expr: &Expr) -> bool {
    expr.exists(|part| Ok(part.is_volatile_node() && !is_slot_call(part))).unwrap_or(true)
}

/// How likely an expression is to need a guard.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Risk {
    None,
    /// A function, which may itself be the guard of the next kind.
    Call,
    CastOrDivision,
}

/// Returns whether an expression may raise an error for some row.
pub fn may_fail(expr: &Expr, schema: &DFSchema) -> bool {
    risk(expr, schema) > Risk::None
}

fn risk(expr: &Expr, schema: &DFSchema) -> Risk {
    let mut least = Risk::None;
    let casts_or_divides = expr.exists(|part| match part {
        Expr::BinaryExpr(BinaryExpr { op: Operator::Divide | Operator::Modulo, right, .. }) => {
            let form = right.get_type(schema)?;
            let zero = ScalarValue::new_zero(&form)?;
            Ok(!form.is_floating() && right.as_literal().is_none_or(|divisor| *divisor == zero))
        }
        Expr::Cast(cast) => Ok(!fits(&cast.expr.get_type(schema)?, cast.field.data_type())),
        Expr::ScalarFunction(call) if !is_slot_call(part) => {
            let failure = registry::scalar(&call.func).failure;
            if failure != Failure::Never {
                least = Risk::Call;
            }
            Ok(match failure {
                Failure::Never | Failure::Possible => false,
                Failure::OutsideDomain => true,
                Failure::ZeroDivisor => !call.args.get(1).is_some_and(is_constant),
            })
        }
        _ => Ok(false),
    });
    if casts_or_divides.unwrap_or(true) { Risk::CastOrDivision } else { least }
}

fn fits(from: &DataType, to: &DataType) -> bool {
    let is_wider =
        to.is_floating() || to.is_decimal() || to.primitive_width() > from.primitive_width();
    to.is_string()
        || (from.is_temporal() && to.is_temporal())
        || (from.is_numeric() && to.is_numeric() && is_wider)
}

//! An analyzer rule: IN and NOT IN stay NULL where they are.
//!
//! DataFusion makes one list of two that the same value is looked up in. It forgets a NULL among the others, and where
//! nothing is left of the lists that a NULL is in none of them either (its issue 24246). What stands in a list and reads
//! columns is compared by itself: DataFusion takes it for a constant that differs from all others, and a CASE for NULL.

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::utils::split_binary;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, lit, when};
use datafusion::optimizer::AnalyzerRule;

use crate::rules::walk::{for_each_expression, rewrite_expressions};
use crate::walk::{Walk, WalkPlan};

/// Keeps lists apart where they may be NULL.
#[derive(Debug)]
pub struct NullLists;

impl AnalyzerRule for NullLists {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let mut any = false;
        for_each_expression(&plan, |expr| any |= may_be_list(expr))?;
        if !any {
            return Ok(plan);
        }
        plan.rewrite_up_with_subqueries(&mut rewrite_plan).data()
    }

    fn name(&self) -> &'static str {
        "null_lists"
    }
}

fn rewrite_plan(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    // Where rows are chosen it makes no difference whether something is false or NULL, unless it is asked for.
    let chooses = matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::Join(_));
    let tells_null = !chooses || asks_for_null(&plan)?;
    rewrite_expressions(plan, |expr| match expr {
        Expr::InList(list) if list.list.iter().any(is_computed) && !list.expr.is_volatile() => {
            Ok(Transformed::yes(one_by_one(list)))
        }
        Expr::InList(list) if list.list.iter().any(is_null) => {
            Ok(Transformed::yes(apart(list, tells_null)))
        }
        Expr::BinaryExpr(ref binary) if tells_null => {
            let Some(tested) = tested_twice(binary) else { return Ok(Transformed::no(expr)) };
            let is_null = tested.clone().is_null();
            when(is_null, unknown()).otherwise(expr).map(Transformed::yes)
        }
        other => Ok(Transformed::no(other)),
    })
}

fn unknown() -> Expr {
    Expr::Literal(ScalarValue::Boolean(None), None)
}

/// Returns whether an element of a list depends on the row.
fn is_computed(expr: &Expr) -> bool {
    expr.any_column_refs() || expr.contains_outer()
}

/// Returns whether an expression is a list, or an OR that may become one.
fn may_be_list(expr: &Expr) -> bool {
    matches!(expr, Expr::InList(_) | Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }))
}

/// Compares a value with what is computed in a list, and looks it up among the others.
fn one_by_one(InList { expr, list, negated }: InList) -> Expr {
    let (computed, others): (Vec<Expr>, Vec<Expr>) = list.into_iter().partition(is_computed);
    let mut found: Vec<Expr> =
        computed.into_iter().map(|one| expr.as_ref().clone().eq(one)).collect();
    if !others.is_empty() {
        let others = InList { expr, list: others, negated: false };
        let has_null = others.list.iter().any(is_null);
        found.push(if has_null { apart(others, true) } else { Expr::InList(others) });
    }
    // In pairs, so that long lists are no deep expressions.
    while found.len() > 1 {
        let mut pairs = found.into_iter();
        found = std::iter::from_fn(|| {
            let first = pairs.next()?;
            Some(match pairs.next() {
                Some(second) => first.or(second),
                None => first,
            })
        })
        .collect();
    }
    let found = found.pop().unwrap_or_else(|| lit(false));
    if negated { !found } else { found }
}

fn is_null(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(value, _) => value.is_null(),
        Expr::Cast(cast) => is_null(&cast.expr),
        _ => false,
    }
}

/// Writes the NULL of a list apart, or leaves it out where it is as good as false.
fn apart(InList { expr, mut list, negated }: InList, tells_null: bool) -> Expr {
    list.retain(|one| !is_null(one));
    if !tells_null && (negated || list.is_empty()) {
        return lit(false);
    }
    if list.is_empty() {
        return unknown();
    }
    let others = Expr::InList(InList { expr, list, negated });
    match negated {
        true => others.and(unknown()),
        false if tells_null => others.or(unknown()),
        false => others,
    }
}

/// Returns what both sides of AND or OR look up in lists, or one in a list while the other compares it.
fn tested_twice(BinaryExpr { left, op, right }: &BinaryExpr) -> Option<&Expr> {
    fn tested(side: &Expr) -> Option<(&Expr, bool)> {
        match side {
            Expr::InList(list) => Some((&list.expr, list.negated)),
            Expr::BinaryExpr(BinaryExpr { op: Operator::Or, right, .. }) => {
                tested(right).filter(|(_, negated)| !negated && is_chain(side))
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right })
                if matches!(**right, Expr::Literal(..)) =>
            {
                match op {
                    Operator::Eq => Some((left, false)),
                    Operator::NotEq => Some((left, true)),
                    _ => None,
                }
            }
            _ => None,
        }
    }
    /// Returns whether all terms of an OR test the same value.
    fn is_chain(side: &Expr) -> bool {
        let terms = split_binary(side, Operator::Or);
        terms.iter().all(|term| tested(term) == tested(terms[0]))
    }
    let is_list = |side: &Expr| {
        matches!(side, Expr::InList(_)) || (*op == Operator::And && may_be_list(side))
    };
    if !is_list(left) && !is_list(right) {
        return None;
    }
    let ((first, negated), (second, other_negated)) = (tested(left)?, tested(right)?);
    let may_be_empty = match op {
        Operator::And => !negated || !other_negated,
        Operator::Or => negated || other_negated,
        _ => false,
    };
    let is_same = first == second && !matches!(first, Expr::Literal(..));
    (may_be_empty && is_same).then_some(first)
}

/// Returns whether an expression of a node tells NULL from false.
fn asks_for_null(plan: &LogicalPlan) -> Result<bool> {
    let mut asks = false;
    plan.apply_expressions(|expr| {
        asks |= expr.exists(|part| {
            let is_compared = !matches!(
                part,
                Expr::Alias(_)
                    | Expr::BinaryExpr(BinaryExpr { op: Operator::And | Operator::Or, .. })
            ) && part.apply_children(&mut |child| {
                Ok(if may_be_list(child) {
                    TreeNodeRecursion::Stop
                } else {
                    TreeNodeRecursion::Continue
                })
            })? == TreeNodeRecursion::Stop;
            Ok(is_compared
                || !matches!(
                    part,
                    Expr::Column(_)
                        | Expr::Literal(..)
                        | Expr::BinaryExpr(_)
                        | Expr::InList(_)
                        | Expr::Between(_)
                        | Expr::Like(_)
                        | Expr::Cast(_)
                        | Expr::Alias(_)
                ))
        })?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(asks)
}

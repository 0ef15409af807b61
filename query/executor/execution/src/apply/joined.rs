//! Which subqueries DataFusion turns into joins rightly. They are left to it, for a join reads each table once.
//!
//! What it plans wrongly or refuses: its issues 16137, 24960, 25283, 25336, 25347 and 25474.

use std::sync::Arc;

use datafusion::common::{Column, JoinType};
use datafusion::logical_expr::expr::{Exists, InSubquery, SetComparison};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Aggregate, BinaryExpr, Expr, LogicalPlan, Operator};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;

use crate::apply::is_volatile;
use crate::apply::parameters::Parameters;
use crate::apply::seek::reads_a_range_of_series;
use crate::table::TskvTable;

/// Where a subquery stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// It is one of the conditions of a filter that all must hold.
    Condition,
    /// It is a part of such a condition.
    InCondition,
    /// It is an item of a select list, or a part of one.
    Item,
    /// Another node has it.
    Elsewhere,
}

/// What a query takes from a subquery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    /// It is an expression.
    Value,
    /// It stands in FROM.
    Rows,
}

/// Returns whether DataFusion plans a subquery rightly in its place, over the rows of `input`.
pub(super) fn is_left(expr: &Expr, place: Place, input: &LogicalPlan) -> bool {
    let subquery = match expr {
        Expr::ScalarSubquery(subquery) => subquery,
        Expr::Exists(Exists { subquery, .. }) | Expr::InSubquery(InSubquery { subquery, .. }) => {
            subquery
        }
        Expr::SetComparison(comparison) => &comparison.subquery,
        _ => return true,
    };
    // Other columns are those of a query further out.
    let is_of_input = |outer: &Expr| match outer {
        Expr::OuterReferenceColumn(_, column) => input.schema().has_column(column),
        _ => true,
    };
    let outer = subquery.subquery.all_out_ref_exprs();
    outer.iter().all(is_of_input)
        && is_planned(expr, place)
        && !lacks_join_key(expr, input)
        && !has_stray_operand(expr)
        && !is_faster_by_seeks(expr, input)
        && (outer.is_empty() || !is_volatile(&subquery.subquery))
}

/// Returns whether an expression tests a series for rows between two outer times. A join would read
/// the whole history for that. It is still faster if the outer rows are a history too.
fn is_faster_by_seeks(expr: &Expr, input: &LogicalPlan) -> bool {
    let Expr::Exists(Exists { subquery, .. }) = expr else { return false };
    let inner = Parameters::of(input).bind(subquery.subquery.as_ref().clone());
    inner.is_ok_and(|inner| reads_a_range_of_series(&inner)) && !has_rows_of_series(input)
}

fn has_rows_of_series(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::TableScan(scan) => TskvTable::of_scan(scan).is_some(),
        LogicalPlan::Limit(_) => false,
        other => other.inputs().into_iter().any(has_rows_of_series),
    }
}

/// Returns whether a subquery is compared with a value that a join would compute among the subquery's own rows.
fn has_stray_operand(expr: &Expr) -> bool {
    match expr {
        Expr::InSubquery(InSubquery { expr, .. })
        | Expr::SetComparison(SetComparison { expr, .. }) => {
            expr.is_volatile() || expr.contains_outer()
        }
        _ => false,
    }
}

/// Returns whether an expression is NOT IN of a value that reads no column, once it is simplified. The join of NOT IN
/// looks for NULLs in its key alone, and such a value gives it none.
fn lacks_join_key(expr: &Expr, input: &LogicalPlan) -> bool {
    let Expr::InSubquery(InSubquery { expr, negated: true, .. }) = expr else { return false };
    let context = SimplifyContext::builder().with_schema(Arc::clone(input.schema())).build();
    let simplified = ExprSimplifier::new(context).simplify(expr.as_ref().clone());
    !simplified.as_ref().unwrap_or(expr).any_column_refs()
}

fn is_planned(expr: &Expr, place: Place) -> bool {
    let in_filter = matches!(place, Place::Condition | Place::InCondition);
    match expr {
        Expr::ScalarSubquery(subquery) => {
            let plan = subquery.subquery.as_ref();
            !is_correlated(plan) || place != Place::Elsewhere && aggregates_matches(plan)
        }
        Expr::Exists(Exists { subquery, .. }) => {
            in_filter && is_joined(&subquery.subquery, Wanted::Value)
        }
        Expr::InSubquery(InSubquery { subquery, negated, .. }) => {
            let plan = &subquery.subquery;
            place == Place::Condition
                && is_joined(plan, Wanted::Value)
                && !(*negated && is_correlated(plan))
        }
        Expr::SetComparison(comparison) => {
            in_filter && !is_correlated(&comparison.subquery.subquery)
        }
        _ => true,
    }
}

pub(super) fn is_correlated(plan: &LogicalPlan) -> bool {
    !plan.all_out_ref_exprs().is_empty()
}

/// Returns whether all that a plan compares with outer columns can be conditions of a join with it.
pub(super) fn is_joined(plan: &LogicalPlan, wanted: Wanted) -> bool {
    match plan {
        LogicalPlan::Filter(filter) => is_joined(&filter.input, wanted),
        // DataFusion loses a compared column that it must add to the select list below an alias.
        // In FROM it loses one of `SELECT *` too.
        LogicalPlan::SubqueryAlias(alias)
            if wanted == Wanted::Value && selects_all(&alias.input) =>
        {
            is_joined(&alias.input, wanted)
        }
        LogicalPlan::Projection(projection) => {
            !projection.expr.iter().any(Expr::contains_outer)
                && is_joined(&projection.input, wanted)
                && !compares_a_namesake(plan)
        }
        LogicalPlan::Join(join) if join.join_type == JoinType::Inner => {
            let on = join.on.iter().flat_map(|(left, right)| [left, right]);
            !on.chain(&join.filter).any(Expr::contains_outer)
                && is_joined(&join.left, wanted)
                && is_joined(&join.right, wanted)
        }
        other => !is_correlated(other),
    }
}

/// Returns whether a column that is compared with outer ones has the name of another such column, or of a result. The
/// join would know them by their names alone, and compare the wrong one.
fn compares_a_namesake(plan: &LogicalPlan) -> bool {
    let (compared, results) = (compared_columns(plan), plan.schema().columns());
    let mut all = compared.iter().copied().chain(&results);
    all.any(|one| compared.iter().any(|other| other.name == one.name && *other != one))
}

fn compared_columns(plan: &LogicalPlan) -> Vec<&Column> {
    let mut columns: Vec<_> = plan.inputs().into_iter().flat_map(compared_columns).collect();
    if let LogicalPlan::Filter(filter) = plan {
        let parts = split_conjunction(&filter.predicate).into_iter();
        columns.extend(parts.filter(|part| part.contains_outer()).flat_map(Expr::column_refs));
    }
    columns
}

/// Returns whether a plan is `SELECT *`.
fn selects_all(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Projection(list) if list.schema.columns() == list.input.schema().columns())
}

/// Returns whether a plan aggregates all rows that have the outer values in some of their columns.
fn aggregates_matches(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => {
            !projection.expr.iter().any(Expr::contains_outer)
                && aggregates_matches(&projection.input)
                && !compares_a_namesake(plan)
        }
        LogicalPlan::Aggregate(Aggregate { input, group_expr, aggr_expr, .. }) => {
            group_expr.is_empty()
                && !aggr_expr.iter().any(Expr::contains_outer)
                && is_joined(input, Wanted::Value)
                && compares_columns(input)
        }
        _ => false,
    }
}

/// Returns whether outer values are compared by `column = value` alone.
pub(super) fn compares_columns(plan: &LogicalPlan) -> bool {
    let is_plain = |condition: &Expr| match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => {
            let pairs = [(left, right), (right, left)];
            pairs.into_iter().any(|(column, value)| {
                matches!(**column, Expr::Column(_)) && !value.any_column_refs()
            })
        }
        _ => false,
    };
    let here = match plan {
        LogicalPlan::Filter(filter) => {
            let mut parts = split_conjunction(&filter.predicate).into_iter();
            parts.all(|part| !part.contains_outer() || is_plain(part))
        }
        _ => true,
    };
    here && plan.inputs().into_iter().all(compares_columns)
}

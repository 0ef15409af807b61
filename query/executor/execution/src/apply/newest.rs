//! The newest row that belongs to each outer row, by one scan for all of them:
//! `(SELECT … FROM r WHERE r.host = d.host ORDER BY time DESC LIMIT 1)`.
//!
//! Where storage can give the newest row of each series alone, a join with those rows answers it.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{
    BinaryExpr, DistinctOn, Expr, FetchType, Filter, LogicalPlan, Operator, Projection, SkipType,
    Sort, SortExpr, ident,
};
use expressions::walk::Walk;

use crate::apply::is_volatile;
use crate::first_rows::newest;

/// The newest rows, and what an outer row has in common with its own.
pub(super) struct NewestRows {
    /// The columns of the subquery, then the keys.
    pub(super) plan: LogicalPlan,
    /// Columns of the outer row, and the names of the keys that are equal to them.
    pub(super) keys: Vec<(Column, String)>,
}

/// Returns the newest rows that a subquery asks for, where it asks for just those. Keys are called `name`, with a number.
pub(super) fn newest_rows(subquery: &LogicalPlan, name: &str) -> Result<Option<NewestRows>> {
    let Some(FirstRow { list, order, filter }) = first_row(subquery)? else { return Ok(None) };
    let (mut keys, mut rest) = (Vec::new(), Vec::new());
    for condition in split_conjunction(&filter.predicate) {
        match equals_outer(condition) {
            Some(pair) => keys.push(pair),
            None if condition.contains_outer() => return Ok(None),
            None => rest.push(condition.clone()),
        }
    }
    let exprs = || list.iter().chain(order.iter().map(|sort| &sort.expr));
    if keys.is_empty() || exprs().any(Expr::contains_outer) || is_volatile(subquery) {
        return Ok(None);
    }
    let input = match conjunction(rest) {
        Some(rest) => {
            Arc::new(LogicalPlan::Filter(Filter::try_new(rest, Arc::clone(&filter.input))?))
        }
        None => Arc::clone(&filter.input),
    };
    let on: Vec<Expr> = keys.iter().map(|(inner, _)| Expr::Column(inner.clone())).collect();
    let named = |at: usize| format!("{name}_key_{at}");
    let key = |(at, key): (usize, &Expr)| key.clone().alias(named(at));
    let select = list.into_iter().chain(on.iter().enumerate().map(key)).collect();
    let order = on.iter().map(|key| key.clone().sort(true, false)).chain(order).collect();
    let distinct = newest(DistinctOn::try_new(on, select, Some(order), input)?)?;
    let keys = keys.into_iter().enumerate().map(|(at, (_, outer))| (outer, named(at))).collect();
    Ok(distinct.transformed.then_some(NewestRows { plan: distinct.data, keys }))
}

/// A query for one row, its expressions over the rows that are filtered.
struct FirstRow<'a> {
    list: Vec<Expr>,
    order: Vec<SortExpr>,
    filter: &'a Filter,
}

/// Returns what a query for one row is made of.
fn first_row(subquery: &LogicalPlan) -> Result<Option<FirstRow<'_>>> {
    let LogicalPlan::Limit(limit) = subquery else { return Ok(None) };
    let is_first = matches!(limit.get_fetch_type()?, FetchType::Literal(Some(1)))
        && matches!(limit.get_skip_type()?, SkipType::Literal(0));
    let (above, sorted) = match limit.input.as_ref() {
        LogicalPlan::Projection(Projection { expr, input, .. }) => (Some(expr), input.as_ref()),
        sorted => (None, sorted),
    };
    let LogicalPlan::Sort(Sort { expr: order, input, .. }) = sorted else { return Ok(None) };
    let LogicalPlan::Projection(below) = input.as_ref() else { return Ok(None) };
    let LogicalPlan::Filter(filter) = below.input.as_ref() else { return Ok(None) };
    if !is_first {
        return Ok(None);
    }
    let list = above
        .cloned()
        .unwrap_or_else(|| below.schema.columns().into_iter().map(Expr::Column).collect());
    let list =
        list.into_iter().zip(limit.input.schema().iter()).map(|(expr, (relation, field))| {
            Ok(over_input(expr, below)?.alias_qualified(relation.cloned(), field.name()))
        });
    let order = order.iter().map(|sort| Ok(sort.with_expr(over_input(sort.expr.clone(), below)?)));
    Ok(Some(FirstRow {
        list: list.collect::<Result<_>>()?,
        order: order.collect::<Result<_>>()?,
        filter,
    }))
}

/// Writes an expression over the columns of a select list as one over what the list reads.
fn over_input(expr: Expr, list: &Projection) -> Result<Expr> {
    let read = |expr| match &expr {
        Expr::Column(column) => match list.schema.maybe_index_of_column(column) {
            Some(at) => Ok(Transformed::yes(list.expr[at].clone().unalias())),
            None => Ok(Transformed::no(expr)),
        },
        _ => Ok(Transformed::no(expr)),
    };
    expr.unalias().transform_up(read).data()
}

/// Returns the column that must be equal to a column of the outer row, and that one.
fn equals_outer(condition: &Expr) -> Option<(Column, Column)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else {
        return None;
    };
    match (left.as_ref(), right.as_ref()) {
        (Expr::Column(inner), Expr::OuterReferenceColumn(_, outer))
        | (Expr::OuterReferenceColumn(_, outer), Expr::Column(inner)) => {
            Some((inner.clone(), outer.clone()))
        }
        _ => None,
    }
}

/// Returns the condition that an outer row and its newest row meet.
pub(super) fn condition(keys: &[(Column, String)]) -> Vec<Expr> {
    let equal = |(outer, key): &(Column, String)| Expr::Column(outer.clone()).eq(ident(key));
    keys.iter().map(equal).collect()
}

//! Subqueries in the condition of a join.
//!
//! | the join is | and the subquery reads | so it becomes |
//! |---|---|---|
//! | inner | | a filter above the join |
//! | outer | the side that may be missing, like its whole term | a filter of that side |
//! | outer | one side | a column of that side |
//! | left or right | both sides | a part of a query that runs for each row of the side that stays |

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, JoinType, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Expr, Extension, Filter, Join, LogicalPlan, LogicalPlanBuilder, Projection, ident, lit,
};
use expressions::walk::Walk;
use values::error::Error;

use crate::apply::lower::{array_of, holds_subquery, lower_expressions};
use crate::apply::parameters::Parameters;
use crate::apply::{Apply, Output, counted};

/// Lowers the subqueries in the condition of a join.
pub(super) fn lower(mut join: Join) -> Result<Transformed<LogicalPlan>> {
    let is_known = matches!(
        join.join_type,
        JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full
    );
    let Some(condition) = join.filter.take_if(|filter| is_known && holds_subquery(filter)) else {
        return Ok(Transformed::no(LogicalPlan::Join(join)));
    };
    if join.join_type == JoinType::Inner {
        return filtered(LogicalPlan::Join(join), condition).map(Transformed::yes);
    }
    let keys = join.on.iter().map(|(left, right)| left.clone().eq(right.clone()));
    let terms: Vec<Expr> = keys.chain(split_conjunction_owned(condition)).collect();
    let joined = match by_sides(&join, terms.clone())? {
        Some(joined) => joined,
        None => by_rows(&join, terms)?,
    };
    let columns = join.schema.columns().into_iter().map(Expr::Column).collect();
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(joined))?)))
}

/// Returns the rows that meet a condition, which reads the columns of another side as outer references.
pub(super) fn matching(
    rows: LogicalPlan,
    condition: Expr,
    other: &LogicalPlan,
) -> Result<LogicalPlan> {
    let as_outer = |expr| match expr {
        Expr::Column(column) if !rows.schema().has_column(&column) => {
            let field = Arc::clone(other.schema().qualified_field_from_column(&column)?.1);
            Ok(Transformed::yes(Expr::OuterReferenceColumn(field, column)))
        }
        own => Ok(Transformed::no(own)),
    };
    let condition = condition.transform_up(as_outer).data()?;
    filtered(rows, condition)
}

fn filtered(rows: LogicalPlan, condition: Expr) -> Result<LogicalPlan> {
    lower_expressions(LogicalPlan::Filter(Filter::try_new(condition, Arc::new(rows))?)).data()
}

/// Returns the columns of a join that an expression or its subqueries read.
fn columns_read(expr: &Expr, join: &DFSchema) -> Result<Vec<Column>> {
    let mut read: Vec<Column> = expr.column_refs().into_iter().cloned().collect();
    expr.apply(|part| {
        let inner = match part {
            Expr::ScalarSubquery(inner) => inner,
            Expr::Exists(exists) => &exists.subquery,
            Expr::InSubquery(among) => &among.subquery,
            Expr::SetComparison(comparison) => &comparison.subquery,
            _ => return Ok(TreeNodeRecursion::Continue),
        };
        for outer in inner.subquery.all_out_ref_exprs() {
            if let Expr::OuterReferenceColumn(_, column) = outer {
                read.extend(join.has_column(&column).then_some(column));
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(read)
}

/// Returns whether an expression is a subquery that a join cannot compute.
fn needs_rows(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarSubquery(inner) => !inner.subquery.all_out_ref_exprs().is_empty(),
        Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_) => true,
        other => array_of(other).is_some(),
    }
}

/// Computes the subqueries of an outer join within its sides; `None` if one reads both.
fn by_sides(join: &Join, terms: Vec<Expr>) -> Result<Option<LogicalPlan>> {
    let mut sides = [&join.left, &join.right].map(|side| side.as_ref().clone());
    let has_all = |side: &LogicalPlan, expr: &Expr| -> Result<bool> {
        Ok(columns_read(expr, &join.schema)?.iter().all(|column| side.schema().has_column(column)))
    };
    let optional =
        [JoinType::Right, JoinType::Left].iter().position(|kind| *kind == join.join_type);
    let mut kept = Vec::new();
    for term in terms {
        match optional {
            Some(at)
                if term.exists(|part| Ok(needs_rows(part)))? && has_all(&sides[at], &term)? =>
            {
                sides[at] = filtered(std::mem::take(&mut sides[at]), term)?;
            }
            _ => kept.push(term),
        }
    }
    let (mut count, mut reads_both) = (0, false);
    let compute = |expr: Expr| {
        if !needs_rows(&expr) {
            return Ok(Transformed::no(expr));
        }
        let at = usize::from(!has_all(&sides[0], &expr)?);
        if !has_all(&sides[at], &expr)? {
            reads_both = true;
            return Ok(Transformed::new(expr, false, TreeNodeRecursion::Stop));
        }
        count += 1;
        let name = format!("__on_{count}");
        let columns = sides[at].schema().columns().into_iter().map(Expr::Column);
        let list = columns.chain([expr.alias(&name)]).collect();
        let list = Projection::try_new(list, Arc::new(std::mem::take(&mut sides[at])))?;
        sides[at] = lower_expressions(counted::rewrite(LogicalPlan::Projection(list))?.data)?.data;
        Ok(Transformed::new(ident(name), true, TreeNodeRecursion::Jump))
    };
    let condition = conjunction(kept).unwrap_or_else(|| lit(true)).transform_down(compute)?.data;
    if reads_both {
        return Ok(None);
    }
    let [left, right] = sides;
    LogicalPlanBuilder::from(left).join_on(right, join.join_type, [condition])?.build().map(Some)
}

/// Looks for the matches of each row of the side that stays.
fn by_rows(join: &Join, terms: Vec<Expr>) -> Result<LogicalPlan> {
    let (stays, optional) = match join.join_type {
        JoinType::Left => (&join.left, &join.right),
        JoinType::Right => (&join.right, &join.left),
        _ => {
            let error = Error::unsupported("FULL JOIN on a subquery that reads both sides");
            return Err(error
                .hint("write a LEFT JOIN, and add the other rows by UNION ALL")
                .into());
        }
    };
    let condition = conjunction(terms).unwrap_or_else(|| lit(true));
    let mut parameters = Parameters::of(stays);
    let inner = parameters.bind(matching(optional.as_ref().clone(), condition, stays)?)?;
    let output = Output::Rows { keeps_all: true, argument_count: 0 };
    let apply = Apply::try_new(stays.as_ref().clone(), Arc::new(inner), parameters.outer, output)?;
    Ok(LogicalPlan::Extension(Extension { node: Arc::new(apply) }))
}

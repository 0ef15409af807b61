//! An analyzer rule: EXISTS in a select list, and IN wherever its NULL matters, become counts.
//!
//! DataFusion makes joins of these only where they are conditions of a filter. Of a count it makes a join anywhere, which
//! reads the table once and not for each outer row.

use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchema, Result, ScalarValue, Spans};
use datafusion::functions_aggregate::expr_fn::count;
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Expr, Filter, LogicalPlan, LogicalPlanBuilder, Subquery, ident, lit, when,
};
use expressions::functions::maybe_null::gives_one_row;
use expressions::rules::walk::{for_each_expression, rewrite_expressions};
use expressions::walk::{Walk, WalkPlan};

use crate::apply::is_volatile;
use crate::apply::joined::{Wanted, compares_columns, is_correlated, is_joined};
use crate::apply::lower::holds_subquery;

/// The alias of the rows in which a value is looked for.
const AMONG: &str = "__among";

/// Writes EXISTS and IN as counts.
pub fn count_subqueries(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    plan.rewrite_up_with_subqueries(&mut rewrite).data()
}

/// Writes the EXISTS and IN of one node as counts.
pub(super) fn rewrite(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Projection(ref list) if list.expr.iter().any(holds_subquery) => {
            let schema = Arc::clone(list.input.schema());
            rewrite_expressions(plan, |expr| match expr {
                Expr::Exists(exists) => counted_exists(exists),
                other => counted_in(other, &schema),
            })
        }
        LogicalPlan::Filter(Filter { predicate, input, .. }) if holds_subquery(&predicate) => {
            let parts = split_conjunction_owned(predicate).into_iter().map(|part| match part {
                Expr::InSubquery(_) => Ok(part),
                other => other
                    .transform_up(|expr| match expr {
                        Expr::Exists(exists) => first_row_only(exists),
                        other => counted_in(other, input.schema()),
                    })
                    .data(),
            });
            let predicate =
                conjunction(parts.collect::<Result<Vec<_>>>()?).unwrap_or_else(|| lit(true));
            Ok(Transformed::yes(LogicalPlan::Filter(Filter::try_new(predicate, input)?)))
        }
        other => Ok(Transformed::no(other)),
    }
}

/// Returns whether a plan has rows, by their count.
fn has_rows(rows: LogicalPlan) -> Result<Expr> {
    let counted = LogicalPlanBuilder::from(rows)
        .aggregate(Vec::<Expr>::new(), [count(lit(1_i64)).alias("rows")])?;
    let plan = counted.project([ident("rows")])?.build()?;
    let subquery = Subquery {
        outer_ref_columns: plan.all_out_ref_exprs(),
        subquery: Arc::new(plan),
        spans: Spans::new(),
    };
    Ok(Expr::ScalarSubquery(subquery).gt(lit(0_i64)))
}

/// Lets an EXISTS without outer columns stop at its first row.
fn first_row_only(mut exists: Exists) -> Result<Transformed<Expr>> {
    let rows = &mut exists.subquery.subquery;
    if gives_one_row(rows) {
        return Ok(Transformed::yes(lit(!exists.negated)));
    }
    if is_correlated(rows) {
        return Ok(Transformed::no(Expr::Exists(exists)));
    }
    *rows = Arc::new(LogicalPlanBuilder::from(Arc::clone(rows)).limit(0, Some(1))?.build()?);
    Ok(Transformed::yes(Expr::Exists(exists)))
}

fn counted_exists(exists: Exists) -> Result<Transformed<Expr>> {
    match exists.subquery.subquery.as_ref() {
        rows if gives_one_row(rows) => Ok(Transformed::yes(lit(!exists.negated))),
        LogicalPlan::Projection(list)
            if is_correlated(&list.input)
                && is_joined(&list.input, Wanted::Value)
                && compares_columns(&list.input)
                && !is_volatile(&list.input) =>
        {
            let found = has_rows(list.input.as_ref().clone())?;
            Ok(Transformed::yes(if exists.negated { !found } else { found }))
        }
        _ => Ok(Transformed::no(Expr::Exists(exists))),
    }
}

/// The subquery is written out three times, so it must have none of its own.
fn counted_in(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let Expr::InSubquery(InSubquery { expr: value, subquery, negated }) = &expr else {
        return Ok(Transformed::no(expr));
    };
    let (rows, mut is_nested) = (subquery.subquery.as_ref(), holds_subquery(value));
    for_each_expression(rows, |part| is_nested = is_nested || holds_subquery(part))?;
    if is_nested
        || !value.any_column_refs()
        || value.is_volatile()
        || is_correlated(rows)
        || is_volatile(rows)
    {
        return Ok(Transformed::no(expr));
    }
    let outer = value.as_ref().clone().transform_up(|part| match part {
        Expr::Column(column) => {
            let field = Arc::clone(schema.qualified_field_from_column(&column)?.1);
            Ok(Transformed::yes(Expr::OuterReferenceColumn(field, column)))
        }
        other => Ok(Transformed::no(other)),
    })?;
    let own = rows.schema().columns().into_iter().map(|column| Expr::Column(column).alias(AMONG));
    let rows = Arc::new(
        LogicalPlanBuilder::from(rows.clone()).project(own.take(1))?.alias(AMONG)?.build()?,
    );
    let column = Expr::Column(rows.schema().columns().remove(0));
    let some = |condition: Expr| {
        has_rows(LogicalPlan::Filter(Filter::try_new(condition, Arc::clone(&rows))?))
    };
    let is_unknown = value
        .clone()
        .is_null()
        .and(has_rows(rows.as_ref().clone())?)
        .or(some(column.clone().is_null())?);
    let mut found = when(some(column.eq(outer.data))?, lit(!negated));
    Ok(Transformed::yes(
        found.when(is_unknown, lit(ScalarValue::Boolean(None))).otherwise(lit(*negated))?,
    ))
}

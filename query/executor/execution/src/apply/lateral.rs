//! Subqueries in FROM that read columns of their neighbours: `FROM a, LATERAL (SELECT … WHERE b.x = a.x …)`.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, JoinType, Result, ScalarValue};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Expr, ExprSchemable, Extension, Filter, Join, LogicalPlan, LogicalPlanBuilder, Projection,
    Subquery, SubqueryAlias, ident,
};
use expressions::rules::walk::for_each_expression;
use expressions::walk::Walk;
use values::error::Error;

use crate::apply::joined::{Wanted, is_joined};
use crate::apply::lower::lower_expressions;
use crate::apply::newest::{NewestRows, newest_rows};
use crate::apply::parameters::Parameters;
use crate::apply::sets::has_sets;
use crate::apply::{Apply, Output, is_volatile, newest, on};

/// Lowers a join whose right side reads columns of the left one, and subqueries in the condition of a join.
pub(super) fn lower(join: Join) -> Result<Transformed<LogicalPlan>> {
    let Some(lateral) = lateral(&join.right) else { return on::lower(join) };
    let has_condition = join.filter.as_ref().is_some_and(|filter| !is_true(filter));
    let keeps_all = match join.join_type {
        JoinType::Inner => false,
        JoinType::Left => true,
        other => {
            let message = format!(
                "invalid reference to FROM-clause entry: the combining JOIN type {other} must be INNER or LEFT for a LATERAL reference"
            );
            return Err(Error::new("42P10", message).into());
        }
    };
    // Others are those of a query further out.
    let is_within = |column: &Column| join.left.schema().has_column(column);
    if outer_columns(lateral).iter().all(is_within)
        && is_joined(&lateral.subquery, Wanted::Rows)
        && !is_volatile(&lateral.subquery)
        && !(keeps_all && has_condition)
    {
        return Ok(Transformed::no(LogicalPlan::Join(join)));
    }
    if let Some(joined) = joined_newest(&join, lateral)? {
        return Ok(Transformed::yes(joined));
    }
    let mut inner = lateral.subquery.as_ref().clone();
    if let LogicalPlan::SubqueryAlias(alias) = join.right.as_ref() {
        let alias = SubqueryAlias::try_new(Arc::new(inner), alias.alias.clone())?;
        inner = LogicalPlan::SubqueryAlias(alias);
    }
    let keys = join.on.iter().map(|(left, right)| left.clone().eq(right.clone()));
    let filter = join.filter.iter().filter(|filter| !is_true(filter)).cloned();
    let mut condition = conjunction(keys.chain(filter));
    if keeps_all && let Some(condition) = condition.take() {
        // Rows that do not fit are missing before NULLs stand for them.
        inner = on::matching(inner, condition, &join.left)?;
    }
    let mut parameters = Parameters::of(&join.left);
    let inner = parameters.bind(inner)?;
    let mut outer = parameters.outer;
    let mut input = Arc::unwrap_or_clone(join.left);
    let width = input.schema().fields().len();
    if has_sets(&inner) {
        input = with_arguments(input, &mut outer)?;
    }
    let output = Output::Rows { keeps_all, argument_count: input.schema().fields().len() - width };
    let apply = Apply::try_new(input, Arc::new(inner), outer, output)?;
    let applied = LogicalPlan::Extension(Extension { node: Arc::new(apply) });
    let Some(condition) = condition else { return Ok(Transformed::yes(applied)) };
    let filter = LogicalPlan::Filter(Filter::try_new(condition, Arc::new(applied))?);
    lower_expressions(filter).map(|lowered| Transformed::yes(lowered.data))
}

/// Gives the outer values that may be large columns of their own. Unless the query reads an array elsewhere too, it is
/// then not copied for each of its elements.
fn with_arguments(input: LogicalPlan, outer: &mut [Expr]) -> Result<LogicalPlan> {
    let mut columns: Vec<Expr> = input.schema().columns().into_iter().map(Expr::Column).collect();
    for (at, value) in outer.iter_mut().enumerate() {
        if value.try_as_col().is_some() && !value.get_type(input.schema())?.is_primitive() {
            let mut name = format!("?argument?{at}");
            while input.schema().has_column_with_unqualified_name(&name) {
                name.push('?');
            }
            columns.push(std::mem::replace(value, ident(&name)).alias(name));
        }
    }
    Projection::try_new(columns, Arc::new(input)).map(LogicalPlan::Projection)
}

/// Returns a join with the newest row that belongs to each row, where a subquery asks for that.
fn joined_newest(join: &Join, lateral: &Subquery) -> Result<Option<LogicalPlan>> {
    let Some(NewestRows { plan, keys }) = newest_rows(&lateral.subquery, "__lateral")? else {
        return Ok(None);
    };
    if !keys.iter().all(|(outer, _)| join.left.schema().has_column(outer)) {
        return Ok(None);
    }
    let mut right = LogicalPlanBuilder::from(plan);
    if let LogicalPlan::SubqueryAlias(alias) = join.right.as_ref() {
        right = right.alias(alias.alias.clone())?;
    }
    let on = join.on.iter().map(|(left, right)| left.clone().eq(right.clone()));
    let conditions = newest::condition(&keys).into_iter().chain(on).chain(join.filter.clone());
    let left = LogicalPlanBuilder::from(Arc::clone(&join.left));
    let joined = left.join_on(right.build()?, join.join_type, conditions)?;
    let columns = join.schema.columns().into_iter().map(Expr::Column);
    joined.project(columns)?.build().map(Some)
}

/// Takes relations out of their wrapper that read no column of a left neighbour, but of a query further out.
pub(super) fn unwrapped(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let is_alias = matches!(plan, LogicalPlan::SubqueryAlias(_));
    if is_alias || !plan.inputs().into_iter().any(|input| lateral(input).is_some()) {
        return Ok(Transformed::no(plan));
    }
    let left = match &plan {
        LogicalPlan::Join(join) => Some(Arc::clone(&join.left)),
        _ => None,
    };
    plan.map_children(|child| {
        let reads_left = |subquery: &Subquery| {
            let is_within = |column: &Column| {
                left.as_ref().is_some_and(|left| left.schema().has_column(column))
            };
            // Its own subqueries, which are not lowered yet, may read the neighbour too.
            let mut found = false;
            let walked = for_each_expression(&subquery.subquery, |expr| {
                found |= matches!(expr, Expr::OuterReferenceColumn(_, column) if is_within(column));
            });
            found || walked.is_err()
        };
        let Some(subquery) = lateral(&child).filter(|subquery| !reads_left(subquery)) else {
            return Ok(Transformed::no(child));
        };
        let plan = Arc::clone(&subquery.subquery);
        let LogicalPlan::SubqueryAlias(alias) = &child else {
            return Ok(Transformed::yes(Arc::unwrap_or_clone(plan)));
        };
        let alias = SubqueryAlias::try_new(plan, alias.alias.clone())?;
        Ok(Transformed::yes(LogicalPlan::SubqueryAlias(alias)))
    })
}

fn outer_columns(subquery: &Subquery) -> Vec<Column> {
    let outer = subquery.subquery.all_out_ref_exprs();
    let column = |outer| match outer {
        Expr::OuterReferenceColumn(_, column) => Some(column),
        _ => None,
    };
    outer.into_iter().filter_map(column).collect()
}

/// Returns the subquery that a relation is.
fn lateral(relation: &LogicalPlan) -> Option<&Subquery> {
    match relation {
        LogicalPlan::Subquery(subquery) => Some(subquery),
        LogicalPlan::SubqueryAlias(alias) => match alias.input.as_ref() {
            LogicalPlan::Subquery(subquery) => Some(subquery),
            _ => None,
        },
        _ => None,
    }
}

fn is_true(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(ScalarValue::Boolean(Some(true)), _))
}

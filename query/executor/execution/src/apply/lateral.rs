//! Subqueries in FROM that read columns of their neighbours: `FROM a, LATERAL (SELECT … WHERE b.x = a.x …)`.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, JoinType, Result, ScalarValue};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Expr, Extension, Filter, Join, LogicalPlan, LogicalPlanBuilder, Projection, Subquery,
    SubqueryAlias, ident,
};
use expressions::rules::walk::for_each_expression;
use expressions::walk::Walk;
use values::error::Error;

use crate::apply::joined::{Wanted, is_joined};
use crate::apply::lower::lower_expressions;
use crate::apply::newest::{NewestRows, newest_rows};
use crate::apply::parameters::Parameters;
use crate::apply::{Apply, Output, is_volatile, newest};

/// Lowers a join whose right side reads columns of the left one, and subqueries in the condition of a join.
pub(super) fn lower(join: Join) -> Result<Transformed<LogicalPlan>> {
    let Some(lateral) = lateral(&join.right) else { return lower_condition(join) };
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
    let mut parameters = Parameters::of(&join.left);
    let mut inner = parameters.bind(lateral.subquery.as_ref().clone())?;
    if let LogicalPlan::SubqueryAlias(alias) = join.right.as_ref() {
        let alias = SubqueryAlias::try_new(Arc::new(inner), alias.alias.clone())?;
        inner = LogicalPlan::SubqueryAlias(alias);
    }
    let on = join.on.iter().map(|(left, right)| left.clone().eq(right.clone()));
    let filter = join.filter.iter().filter(|filter| !is_true(filter)).cloned();
    let mut condition = conjunction(on.chain(filter));
    if keeps_all && let Some(condition) = condition.take() {
        // Rows that do not fit are missing before NULLs stand for them.
        let condition = over_inner(condition, &inner, &mut parameters)?;
        inner = LogicalPlan::Filter(Filter::try_new(condition, Arc::new(inner))?);
    }
    let outer = parameters.outer;
    let input = Arc::unwrap_or_clone(join.left);
    let apply = Apply::try_new(input, Arc::new(inner), outer, Output::Rows { keeps_all })?;
    let applied = LogicalPlan::Extension(Extension { node: Arc::new(apply) });
    let Some(condition) = condition else { return Ok(Transformed::yes(applied)) };
    let filter = LogicalPlan::Filter(Filter::try_new(condition, Arc::new(applied))?);
    lower_expressions(filter).map(|lowered| Transformed::yes(lowered.data))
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

/// Replaces the columns that an inner query does not have by parameters.
fn over_inner(
    condition: Expr,
    inner: &LogicalPlan,
    parameters: &mut Parameters<'_>,
) -> Result<Expr> {
    let is_outer = |column: &Column| !inner.schema().has_column(column);
    let bind = |expr| match expr {
        Expr::Column(column) if is_outer(&column) => {
            parameters.value(Expr::Column(column)).map(Transformed::yes)
        }
        other => Ok(Transformed::no(other)),
    };
    condition.transform_up(bind).data()
}

/// Moves the condition of an inner join above it where a subquery stands in it.
fn lower_condition(join: Join) -> Result<Transformed<LogicalPlan>> {
    let has_subquery = |expr: &Expr| {
        let is_subquery = |expr: &Expr| {
            matches!(
                expr,
                Expr::ScalarSubquery(_)
                    | Expr::Exists(_)
                    | Expr::InSubquery(_)
                    | Expr::SetComparison(_)
            )
        };
        expr.exists(|expr| Ok(is_subquery(expr)))
    };
    let found = join.filter.as_ref().map(has_subquery).transpose()?.unwrap_or(false);
    if found && matches!(join.join_type, JoinType::Left | JoinType::Right | JoinType::Full) {
        return lower_outer_condition(join);
    }
    if !found || join.join_type != JoinType::Inner {
        return Ok(Transformed::no(LogicalPlan::Join(join)));
    }
    let mut join = join;
    let Some(condition) = join.filter.take() else {
        return Ok(Transformed::no(LogicalPlan::Join(join)));
    };
    let filter = Filter::try_new(condition, Arc::new(LogicalPlan::Join(join)))?;
    lower_expressions(LogicalPlan::Filter(filter)).map(|lowered| Transformed::yes(lowered.data))
}

/// Computes each correlated subquery in the condition of an outer join, and NOT IN of a constant, as a column of the side that it reads.
fn lower_outer_condition(join: Join) -> Result<Transformed<LogicalPlan>> {
    let (mut sides, mut count) = ([Arc::clone(&join.left), Arc::clone(&join.right)], 0);
    let compute = |expr: Expr| {
        let outer = match &expr {
            Expr::ScalarSubquery(subquery) => outer_columns(subquery),
            Expr::Exists(exists) => outer_columns(&exists.subquery),
            Expr::InSubquery(among) => outer_columns(&among.subquery),
            _ => Vec::new(),
        };
        let is_computed = match &expr {
            Expr::InSubquery(among) => among.negated && !among.expr.any_column_refs(),
            _ => !outer.is_empty(),
        };
        let has_all =
            |side: &Arc<LogicalPlan>| outer.iter().all(|column| side.schema().has_column(column));
        let Some(at) = sides.iter().position(has_all).filter(|_| is_computed) else {
            return Ok(Transformed::no(expr));
        };
        count += 1;
        let name = format!("__on_{count}");
        let columns = sides[at].schema().columns().into_iter().map(Expr::Column);
        let list = columns.chain([expr.alias(&name)]).collect();
        let list = Projection::try_new(list, Arc::clone(&sides[at]))?;
        sides[at] = Arc::new(lower_expressions(LogicalPlan::Projection(list))?.data);
        Ok(Transformed::yes(ident(name)))
    };
    let filter = join.filter.clone().unwrap_or_default().transform_down(compute)?;
    if !filter.transformed {
        return Ok(Transformed::no(LogicalPlan::Join(join)));
    }
    let [left, right] = sides.map(Arc::unwrap_or_clone);
    let on =
        join.on.iter().map(|(left, right)| left.clone().eq(right.clone())).chain([filter.data]);
    let joined = LogicalPlanBuilder::from(left).join_on(right, join.join_type, on)?;
    let columns = join.schema.columns().into_iter().map(Expr::Column);
    joined.project(columns)?.build().map(Transformed::yes)
}

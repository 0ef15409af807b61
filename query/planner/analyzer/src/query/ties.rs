//! Limits that are conditions on a window: `WITH TIES`, and counts that are no constants.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::functions::core::expr_fn::coalesce;
use datafusion::functions_window::expr_fn::{rank, row_number};
use datafusion::logical_expr::{
    Distinct, Expr, ExprFunctionExt, Filter, Limit, LogicalPlan, Projection, Sort, Window, cast,
    ident, lit,
};
use model::sqlstate::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE;
use values::error::{Error, Result};

const RANK: &str = "?rank?";

/// Takes a plan apart into its last projection and the rows below that, which may be sorted.
fn list_and_rows(plan: &LogicalPlan) -> (Vec<Expr>, &LogicalPlan) {
    match plan {
        LogicalPlan::Projection(list) => (list.expr.clone(), list.input.as_ref()),

        other => (other.schema().columns().into_iter().map(Expr::Column).collect(), other),
    }
}

/// Keeps the rows whose numbers lie within OFFSET and LIMIT.
pub(super) fn numbered(
    plan: LogicalPlan,
    skip: Option<&Expr>,
    count: Option<&Expr>,
) -> Result<LogicalPlan> {
    let (list, rows) = list_and_rows(&plan);
    let (numbers, input) = match rows {
        LogicalPlan::Sort(sort) => {
            (row_number().order_by(sort.expr.clone()).build()?, Arc::clone(&sort.input))
        }
        other => (row_number(), Arc::new(other.clone())),
    };
    let rows = LogicalPlan::Window(Window::try_new(vec![numbers.alias(RANK)], input)?);
    let place = skip.into_iter().fold(cast(ident(RANK), DataType::Int64), |number, skip| {
        number - coalesce(vec![skip.clone(), lit(0_i64)])
    });
    let is_early = count.map(|count| place.clone().lt_eq(count.clone()).is_not_false());
    let is_kept = is_early.into_iter().fold(place.gt(lit(0_i64)), Expr::and);
    let input = Arc::new(LogicalPlan::Filter(Filter::try_new(is_kept, Arc::new(rows))?));
    let sorted =
        LogicalPlan::Sort(Sort { expr: vec![ident(RANK).sort(true, false)], input, fetch: None });
    Ok(LogicalPlan::Projection(Projection::try_new(list, Arc::new(sorted))?))
}

/// Keeps the rows whose rank in the query's order is at most `count`.
pub(super) fn with_ties(
    plan: LogicalPlan,
    skip: Option<Box<Expr>>,
    count: &Expr,
) -> Result<LogicalPlan> {
    if count.as_literal().is_some_and(ScalarValue::is_null) {
        return Err(Error::new(
            INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
            "row count cannot be null in FETCH FIRST ... WITH TIES clause",
        ));
    }
    if matches!(plan, LogicalPlan::Distinct(Distinct::On(_))) {
        return Err(Error::unsupported("WITH TIES after DISTINCT ON"));
    }
    let (list, sorted) = list_and_rows(&plan);
    let LogicalPlan::Sort(sort) = sorted else {
        return Err(Error::syntax("WITH TIES cannot be specified without ORDER BY clause"));
    };
    let ranks = rank().order_by(sort.expr.clone()).build()?.alias(RANK);
    let ranked = LogicalPlan::Window(Window::try_new(vec![ranks], Arc::clone(&sort.input))?);
    let last = skip
        .iter()
        .fold(count.clone(), |count, skip| count + coalesce(vec![*skip.clone(), lit(0_i64)]));
    let is_kept = cast(ident(RANK), DataType::Int64).lt_eq(last).and(count.clone().gt(lit(0_i64)));
    let input = Arc::new(LogicalPlan::Filter(Filter::try_new(is_kept, Arc::new(ranked))?));
    let rows =
        Projection::try_new(list, Arc::new(LogicalPlan::Sort(Sort { input, ..sort.clone() })))?;
    Ok(LogicalPlan::Limit(Limit {
        skip,
        fetch: None,
        input: Arc::new(LogicalPlan::Projection(rows)),
    }))
}

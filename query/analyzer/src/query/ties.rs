//! `FETCH FIRST n ROWS WITH TIES`: the rows whose rank in the query's order is at most `n`.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::functions::core::expr_fn::coalesce;
use datafusion::functions_window::expr_fn::rank;
use datafusion::logical_expr::{
    Expr, ExprFunctionExt, Filter, Limit, LogicalPlan, Projection, Sort, Window, cast, ident, lit,
};
use model::sqlstate::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE;
use values::error::{Error, Result};

const RANK: &str = "?rank?";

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
    let (list, sorted) = match &plan {
        LogicalPlan::Projection(list) => (list.expr.clone(), list.input.as_ref()),
        LogicalPlan::Distinct(_) => return Err(Error::unsupported("WITH TIES after DISTINCT ON")),
        other => (other.schema().columns().into_iter().map(Expr::Column).collect(), other),
    };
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

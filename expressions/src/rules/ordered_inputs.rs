//! An analyzer rule: `array_agg` and `string_agg` without ORDER BY collect in the order of a sorted subquery.
//!
//! Programs rely on it in PostgreSQL: `SELECT json_agg(t) FROM (SELECT … ORDER BY …) t`. DataFusion would drop the sort, or
//! aggregate its partitions in any order. The sort keys are carried up to the aggregate and become its ORDER BY.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Aggregate, Expr, Filter, Limit, LogicalPlan, Projection, SortExpr, SubqueryAlias, ident,
};
use datafusion::optimizer::AnalyzerRule;

/// Gives aggregates the order of their input.
#[derive(Debug)]
pub struct OrderedInputs;

impl AnalyzerRule for OrderedInputs {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        plan.transform_up_with_subqueries(rewrite).data()
    }

    fn name(&self) -> &'static str {
        "ordered_inputs"
    }
}

fn rewrite(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
    let collects = |expr: &Expr| {
        let is_call =
            |expr: &Expr| Ok(matches!(expr, Expr::AggregateFunction(call) if lacks_order(call)));
        expr.exists(is_call).unwrap_or(false)
    };
    if !aggregate.aggr_expr.iter().any(collects) {
        return Ok(Transformed::no(plan));
    }
    let Some((input, keys)) = with_keys(&aggregate.input)? else {
        return Ok(Transformed::no(plan));
    };
    let names = NamePreserver::new(&plan);
    let ordered = aggregate.aggr_expr.iter().map(|expr| {
        let name = names.save(expr);
        let expr = expr.clone().transform_up(|expr| match expr {
            Expr::AggregateFunction(mut call) if lacks_order(&call) => {
                call.params.order_by.clone_from(&keys);
                Ok(Transformed::yes(Expr::AggregateFunction(call)))
            }
            other => Ok(Transformed::no(other)),
        })?;
        Ok(name.restore(expr.data))
    });
    let ordered = ordered.collect::<Result<Vec<_>>>()?;
    let aggregate = Aggregate::try_new(Arc::new(input), aggregate.group_expr.clone(), ordered)?;
    Ok(Transformed::yes(LogicalPlan::Aggregate(aggregate)))
}

fn lacks_order(call: &AggregateFunction) -> bool {
    ["array_agg", "string_agg"].contains(&call.func.name())
        && call.params.order_by.is_empty()
        && !call.params.distinct
}

/// Returns a plan whose rows are sorted with its sort keys as further columns, and the order by those.
fn with_keys(plan: &LogicalPlan) -> Result<Option<(LogicalPlan, Vec<SortExpr>)>> {
    let input = match plan {
        LogicalPlan::Sort(sort) => {
            let name = |at: usize| format!("__order_{at}");
            let keys = sort.expr.iter().enumerate();
            let columns = plan.schema().columns().into_iter().map(Expr::Column);
            let columns =
                columns.chain(keys.clone().map(|(at, key)| key.expr.clone().alias(name(at))));
            let keyed = Projection::try_new(columns.collect(), Arc::new(plan.clone()))?;
            let order = keys.map(|(at, key)| key.with_expr(ident(name(at))));
            return Ok(Some((LogicalPlan::Projection(keyed), order.collect())));
        }
        LogicalPlan::Projection(Projection { input, .. })
        | LogicalPlan::SubqueryAlias(SubqueryAlias { input, .. })
        | LogicalPlan::Filter(Filter { input, .. })
        | LogicalPlan::Limit(Limit { input, .. }) => input,
        _ => return Ok(None),
    };
    let Some((input, mut order)) = with_keys(input)? else { return Ok(None) };
    let mut expressions = plan.expressions();
    if matches!(plan, LogicalPlan::Projection(_)) {
        expressions.extend(order.iter().map(|key| key.expr.clone()));
    }
    let plan = plan.with_new_exprs(expressions, vec![input])?;
    // The keys are the last columns, under the alias that they have now.
    for (key, column) in order.iter_mut().rev().zip(plan.schema().columns().into_iter().rev()) {
        key.expr = Expr::Column(column);
    }
    Ok(Some((plan, order)))
}

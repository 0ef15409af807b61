//! An analyzer rule: `array_agg` and `string_agg` without ORDER BY collect in the order of a sorted subquery, and
//! DISTINCT ON without ORDER BY takes its first rows. So do `row_number() OVER ()` and its like follow it.
//!
//! Programs rely on it in PostgreSQL: `SELECT json_agg(t) FROM (SELECT … ORDER BY …) t`. DataFusion would drop the sort, or
//! aggregate its partitions in any order. The sort keys are carried up to the aggregate and become its ORDER BY.
//!
//! The sorts of subqueries that decide the order of no rows are removed here.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::logical_expr::expr::{AggregateFunction, WindowFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Aggregate, Distinct, DistinctOn, Expr, Filter, Limit, LogicalPlan, Projection, SkipType,
    SortExpr, SubqueryAlias, Window, WindowFrameUnits, ident,
};

use crate::rules::effects;
use crate::walk::{Walk, WalkPlan};

const STRING_AGG: &str = "string_agg";
/// The window functions that go by the places of rows.
const BY_PLACE: [&str; 9] = [
    "array_agg",
    "first_value",
    "lag",
    "last_value",
    "lead",
    "nth_value",
    "ntile",
    "row_number",
    STRING_AGG,
];

/// Gives aggregates the order of their input.
pub fn order_inputs(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    let mut rewrite = |plan: LogicalPlan| {
        order_aggregates(plan)?
            .transform_data(order_distinct)?
            .transform_data(order_windows)?
            .transform_data(unsort_inputs)?
            .transform_data(effects::after_sort)
    };
    plan.rewrite_up_with_subqueries(&mut rewrite).data()
}

/// Removes the sorts of subqueries below a node that does not keep the order of its input.
fn unsort_inputs(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let loses_order = match &plan {
        LogicalPlan::Window(window) => sorts(window),
        LogicalPlan::Aggregate(_)
        | LogicalPlan::Distinct(_)
        | LogicalPlan::Join(_)
        | LogicalPlan::Sort(_) => true,
        _ => false,
    };
    if loses_order { plan.map_children(unsorted) } else { Ok(Transformed::no(plan)) }
}

fn sorts(window: &Window) -> bool {
    let has_keys = |expr: &Expr| {
        Ok(
            matches!(expr, Expr::WindowFunction(call) if !call.params.order_by.is_empty() || !call.params.partition_by.is_empty()),
        )
    };
    window.window_expr.iter().any(|expr| expr.exists(has_keys).unwrap_or(true))
}

fn unsorted(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Limit(limit)
            if limit.fetch.is_none()
                && matches!(limit.get_skip_type(), Ok(SkipType::Literal(0))) =>
        {
            Ok(Transformed::yes(unsorted(Arc::unwrap_or_clone(limit.input))?.data))
        }
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => {
            Ok(Transformed::yes(unsorted(Arc::unwrap_or_clone(sort.input))?.data))
        }
        LogicalPlan::Projection(ref list) if list.expr.iter().any(effects::has_effect) => {
            Ok(Transformed::no(plan))
        }
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Filter(_) => {
            plan.map_children(unsorted)
        }
        other => Ok(Transformed::no(other)),
    }
}

fn order_aggregates(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
    // DataFusion refuses calls of `string_agg` with different orders.
    let has_own_order = |expr: &Expr| {
        matches!(expr, Expr::AggregateFunction(call)
            if call.func.name() == STRING_AGG && !call.params.order_by.is_empty())
    };
    let orders_texts = !aggregate.aggr_expr.iter().any(has_own_order);
    let lacks_order = |call: &AggregateFunction| {
        (call.func.name() == "array_agg" || (orders_texts && call.func.name() == STRING_AGG))
            && call.params.order_by.is_empty()
            && !call.params.distinct
    };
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

fn order_windows(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Window(window) = &plan else { return Ok(Transformed::no(plan)) };
    let mut calls = Vec::new();
    for expr in &window.window_expr {
        match expr.clone().unalias() {
            Expr::WindowFunction(call) if takes_any_order(&call) => calls.push(call),
            _ => return Ok(Transformed::no(plan)),
        }
    }
    let ordered =
        if calls.iter().any(|call| follows_order(call)) { with_keys(&window.input)? } else { None };
    let Some((input, keys)) = ordered else { return Ok(Transformed::no(plan)) };
    let calls = calls.into_iter().zip(&window.window_expr).map(|(mut call, written)| {
        call.params.order_by.clone_from(&keys);
        Expr::WindowFunction(call).alias(written.schema_name().to_string())
    });
    let window = LogicalPlan::Window(Window::try_new(calls.collect(), Arc::new(input))?);
    let columns = plan.schema().columns().into_iter().map(Expr::Column).collect();
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(window))?)))
}

/// Returns whether a window has no order, and would mean the same with one: it knows no peers.
fn takes_any_order(call: &WindowFunction) -> bool {
    let name = call.fun.name();
    call.params.order_by.is_empty()
        && call.params.partition_by.is_empty()
        && call.params.window_frame.units == WindowFrameUnits::Rows
        && (BY_PLACE.contains(&name) || ["avg", "count", "max", "min", "sum"].contains(&name))
}

fn follows_order(call: &WindowFunction) -> bool {
    let frame = &call.params.window_frame;
    BY_PLACE.contains(&call.fun.name())
        || !(frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded())
}

fn order_distinct(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Distinct(Distinct::On(DistinctOn {
        on_expr,
        select_expr,
        sort_expr: None,
        input,
        ..
    })) = &plan
    else {
        return Ok(Transformed::no(plan));
    };
    let Some((input, keys)) = with_keys(input)? else { return Ok(Transformed::no(plan)) };
    let order = on_expr.iter().map(|key| key.clone().sort(true, false)).chain(keys).collect();
    let distinct =
        DistinctOn::try_new(on_expr.clone(), select_expr.clone(), Some(order), Arc::new(input))?;
    Ok(Transformed::yes(LogicalPlan::Distinct(Distinct::On(distinct))))
}

/// Returns a plan whose rows are sorted with its sort keys as further columns, and the order by those.
pub fn with_keys(plan: &LogicalPlan) -> Result<Option<(LogicalPlan, Vec<SortExpr>)>> {
    let input = match plan {
        LogicalPlan::Sort(sort) => return keyed(plan, plan.clone(), &sort.expr).map(Some),
        LogicalPlan::Distinct(Distinct::On(distinct)) if distinct.sort_expr.is_some() => {
            let (rows, keys) = with_distinct_keys(distinct)?;
            return keyed(plan, rows, &keys).map(Some);
        }
        LogicalPlan::Window(window) if !sorts(window) => {
            let Some((input, keys)) = with_keys(&window.input)? else { return Ok(None) };
            let rows =
                LogicalPlan::Window(Window::try_new(window.window_expr.clone(), Arc::new(input))?);
            let columns = plan
                .schema()
                .columns()
                .into_iter()
                .map(Expr::Column)
                .chain(keys.iter().map(|key| key.expr.clone()));
            let list = Projection::try_new(columns.collect(), Arc::new(rows))?;
            return Ok(Some((LogicalPlan::Projection(list), keys)));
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

/// Projects `rows` to the columns of `plan` and some keys. Returns the order by those too.
fn keyed(
    plan: &LogicalPlan,
    rows: LogicalPlan,
    keys: &[SortExpr],
) -> Result<(LogicalPlan, Vec<SortExpr>)> {
    let name = |at: usize| format!("__order_{at}");
    let keys = keys.iter().enumerate();
    let columns = plan.schema().columns().into_iter().map(Expr::Column);
    let columns = columns.chain(keys.clone().map(|(at, key)| key.expr.clone().alias(name(at))));
    let list = Projection::try_new(columns.collect(), Arc::new(rows))?;
    Ok((
        LogicalPlan::Projection(list),
        keys.map(|(at, key)| key.with_expr(ident(name(at)))).collect(),
    ))
}

/// Returns a DISTINCT ON that has all its keys among its columns, and the order by those.
fn with_distinct_keys(distinct: &DistinctOn) -> Result<(LogicalPlan, Vec<SortExpr>)> {
    let DistinctOn { on_expr, mut select_expr, sort_expr, input, schema } = distinct.clone();
    let mut keys = Vec::new();
    for key in sort_expr.iter().flatten().take(on_expr.len()) {
        let mut listed = distinct.select_expr.iter().zip(schema.columns());
        let column = match listed.find(|(item, _)| Expr::clone(item).unalias() == key.expr) {
            Some((_, column)) => Expr::Column(column),
            None => {
                let name = format!("__on_{}", keys.len());
                select_expr.push(key.expr.clone().alias(&name));
                ident(name)
            }
        };
        keys.push(key.with_expr(column));
    }
    let rows = DistinctOn::try_new(on_expr, select_expr, sort_expr, input)?;
    Ok((LogicalPlan::Distinct(Distinct::On(rows)), keys))
}

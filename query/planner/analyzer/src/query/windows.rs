//! Computes the window functions of a SELECT, which then are columns.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{
    Expr, LogicalPlan, LogicalPlanBuilder, Window, WindowFrameUnits, WindowFunctionDefinition,
    ident,
};
use expressions::rules::ordered_inputs::with_keys;
use expressions::walk::Walk;
use values::error::Result;

use crate::analyzer::Analyzer;

impl Analyzer<'_> {
    /// Returns the plan, and whether there are any.
    pub(super) fn windowed(
        &mut self,
        mut plan: LogicalPlan,
        mut exprs: Vec<&mut Expr>,
    ) -> Result<(LogicalPlan, bool)> {
        order_as_input(&mut plan, &mut exprs)?;
        plan = self.with_computed_keys(plan, exprs.iter_mut().map(|expr| &mut **expr))?;
        // Each call, the name of its column, and whether that is DataFusion's own name for it.
        let mut calls: Vec<(Expr, String, bool)> = Vec::new();
        let mut names = HashSet::new();
        for expr in exprs {
            let replaced = std::mem::take(expr).transform_down(|part| {
                if !matches!(part, Expr::WindowFunction(_)) {
                    return Ok(Transformed::no(part));
                }
                let at = calls.iter().position(|(known, ..)| *known == part).unwrap_or_else(|| {
                    let own = part.schema_name().to_string();
                    let is_free = names.insert(own.clone());
                    calls.push((
                        part,
                        if is_free { own } else { self.unique_name("window") },
                        is_free,
                    ));
                    calls.len() - 1
                });
                Ok(Transformed::new(ident(&calls[at].1), true, TreeNodeRecursion::Jump))
            });
            *expr = replaced?.data;
        }
        let has_any = !calls.is_empty();
        let (own, renamed): (Vec<_>, Vec<_>) =
            calls.into_iter().partition(|(.., is_free)| *is_free);
        if has_any {
            // It puts the calls that need the same order into one node.
            plan = LogicalPlanBuilder::window_plan(plan, own.into_iter().map(|(call, ..)| call))?;
            plan = plan.transform_down(with_aliases)?.data;
        }
        for (call, name, _) in renamed {
            plan = LogicalPlan::Window(Window::try_new(vec![call.alias(name)], Arc::new(plan))?);
        }
        Ok((plan, has_any))
    }
}

/// Gives partitions without ORDER BY the order of a sorted subquery, which sorting the rows into partitions would lose.
fn order_as_input(plan: &mut LogicalPlan, exprs: &mut [&mut Expr]) -> Result<()> {
    let is_unordered =
        |part: &Expr| Ok(matches!(part, Expr::WindowFunction(call) if lacks_order(call)));
    let sorts = |part: &Expr| {
        Ok(matches!(part, Expr::WindowFunction(call) if !call.params.partition_by.is_empty()))
    };
    let has = |test: fn(&Expr) -> datafusion::common::Result<bool>| {
        exprs.iter().any(|expr| expr.exists(test).unwrap_or(false))
    };
    if !has(is_unordered) || !has(sorts) {
        return Ok(());
    }
    let Some((keyed, order)) = with_keys(plan)? else { return Ok(()) };
    *plan = keyed;
    for expr in exprs {
        let ordered = std::mem::take(*expr).transform_down(|part| match part {
            Expr::WindowFunction(mut call) if lacks_order(&call) => {
                call.params.order_by.clone_from(&order);
                Ok(Transformed::yes(Expr::WindowFunction(call)))
            }
            other => Ok(Transformed::no(other)),
        });
        **expr = ordered?.data;
    }
    Ok(())
}

/// Returns whether a call depends on an order that it does not name. Ranks do not: all their rows are peers.
fn lacks_order(WindowFunction { fun, params }: &WindowFunction) -> bool {
    let frame = &params.window_frame;
    let needs_order = match fun {
        WindowFunctionDefinition::WindowUDF(_) => {
            !matches!(fun.name(), "rank" | "dense_rank" | "percent_rank" | "cume_dist")
        }
        WindowFunctionDefinition::AggregateUDF(_) => {
            matches!(fun.name(), "array_agg" | "string_agg")
                || !frame.start_bound.is_unbounded()
                || !frame.end_bound.is_unbounded()
        }
    };
    needs_order && params.order_by.is_empty() && frame.units == WindowFrameUnits::Rows
}

/// Names the calls that share a computed key. The optimizer rewrites a key within an alias otherwise than one outside,
/// and then asserts that they are the same.
fn with_aliases(plan: LogicalPlan) -> datafusion::common::Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Window(mut node) = plan else {
        return Ok(Transformed::new(plan, false, TreeNodeRecursion::Stop));
    };
    if let [Expr::WindowFunction(call), _, ..] = node.window_expr.as_slice()
        && call
            .params
            .order_by
            .iter()
            .map(|key| &key.expr)
            .chain(&call.params.partition_by)
            .any(|key| key.try_as_col().is_none())
    {
        for call in &mut node.window_expr {
            let name = call.schema_name().to_string();
            *call = std::mem::take(call).alias(name);
        }
    }
    Ok(Transformed::yes(LogicalPlan::Window(node)))
}

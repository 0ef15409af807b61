//! Computes the window functions of a SELECT, which then are columns.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Window, ident};
use values::error::Result;

use crate::analyzer::Analyzer;

impl Analyzer<'_> {
    /// Returns the plan, and whether there are any.
    pub(super) fn windowed(
        &mut self,
        mut plan: LogicalPlan,
        exprs: Vec<&mut Expr>,
    ) -> Result<(LogicalPlan, bool)> {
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

//! Makes rows of the set-returning functions among some expressions. Those side by side run in step, and the shorter
//! ones end in NULLs; one within another runs first.

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, NullHandling, UnnestOptions};
use datafusion::logical_expr::expr::Unnest;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ident};
use expressions::walk::Walk;
use values::error::Result;

use super::{extended, opaque};
use crate::analyzer::Analyzer;
use crate::calls::sets::has_set;
use crate::errors::refuse;

pub(crate) fn expand(
    analyzer: &mut Analyzer<'_>,
    plan: LogicalPlan,
    exprs: Vec<&mut Expr>,
) -> Result<LogicalPlan> {
    let count = exprs.len();
    expand_some(analyzer, plan, exprs, count)
}

/// Makes rows of the calls in the first `count` expressions, and replaces these calls in all.
pub(super) fn expand_some(
    analyzer: &mut Analyzer<'_>,
    mut plan: LogicalPlan,
    mut exprs: Vec<&mut Expr>,
    count: usize,
) -> Result<LogicalPlan> {
    loop {
        let mut calls: Vec<(Unnest, String)> = Vec::new();
        for expr in &exprs[..count] {
            expr.apply(|part| {
                if let Expr::Unnest(call) = part
                    && !has_set(&call.expr)
                    && calls.iter().all(|(known, _)| known != call)
                {
                    calls.push((call.clone(), analyzer.unique_name("set_row")));
                }
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        let Some((Unnest { outer, expr: _ }, _)) = calls.first() else { return Ok(plan) };
        refuse(&[(
            calls.iter().any(|(call, _)| call.outer != *outer),
            "unnest beside unnest_outer",
        )])?;
        let nulls = if *outer { NullHandling::PreserveAndExpandEmpty } else { NullHandling::Drop };
        for expr in &mut exprs {
            let replaced = std::mem::take(*expr).transform_down(|part| {
                Ok(
                    match calls
                        .iter()
                        .find(|(call, _)| matches!(&part, Expr::Unnest(found) if found == call))
                    {
                        Some((_, name)) => {
                            Transformed::new(ident(name), true, TreeNodeRecursion::Jump)
                        }
                        None => Transformed::no(part),
                    },
                )
            });
            **expr = replaced?.data;
        }
        let columns = calls.iter().map(|(_, name)| Column::new_unqualified(name)).collect();
        let arrays = extended(plan, calls.into_iter().map(|(call, name)| call.expr.alias(name)))?;
        plan = LogicalPlanBuilder::from(arrays)
            .unnest_columns_with_options(columns, UnnestOptions::new().with_null_handling(nulls))?
            .build()?;
        if may_have_key(&plan)? {
            // DataFusion would take the key for one of the repeated rows too, and drop DISTINCT or a key of GROUP BY.
            plan = opaque(plan)?;
        }
    }
}

/// Returns whether DataFusion knows of a key of a plan, or may find one later.
pub(crate) fn may_have_key(plan: &LogicalPlan) -> Result<bool> {
    Ok(plan.exists(|node| {
        Ok(matches!(node, LogicalPlan::Distinct(_))
            || !node.schema().functional_dependencies().is_empty())
    })?)
}

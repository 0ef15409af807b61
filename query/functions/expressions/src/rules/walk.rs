//! The expressions of plans: walked, and, by analyzer rules, rewritten under their names.

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::walk::{Walk, WalkPlan};

/// Calls `look` with each expression of a plan and of its subqueries, and with each part of one.
///
/// # Errors
/// None of its own.
pub fn for_each_expression(plan: &LogicalPlan, mut look: impl FnMut(&Expr)) -> Result<()> {
    plan.inspect_with_subqueries(&mut |node| {
        node.apply_expressions(|expr| {
            expr.apply(|expr| {
                look(expr);
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(())
}

/// Returns the columns that the expressions of a node may read.
///
/// # Errors
/// Two columns of one name.
pub fn columns_read(plan: &LogicalPlan) -> Result<DFSchema> {
    let mut schema = merge_schema(&plan.inputs());
    if let LogicalPlan::TableScan(scan) = plan {
        let table = scan.table_name.clone();
        schema.merge(&DFSchema::try_from_qualified_schema(table, &scan.source.schema())?);
    }
    Ok(schema)
}

/// Rewrites the expressions of one node, each from its leaves up. They keep their names, and the node's
/// columns get their new types.
///
/// # Errors
/// What `rewrite` says, columns that do not fit any more, and a statement that has to stop.
pub fn rewrite_expressions(
    plan: LogicalPlan,
    mut rewrite: impl FnMut(Expr) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&plan);
    let rewritten = plan.map_own_expressions(&mut |expr| {
        let name = names.save(&expr);
        let rewritten = expr.transform_up(|part| {
            // A rule may derive the type of each part from all those below it.
            values::token::check()?;
            rewrite(part)
        })?;
        Ok(rewritten.update_data(|expr| name.restore(expr)))
    })?;
    if rewritten.transformed {
        rewritten.map_data(LogicalPlan::recompute_schema)
    } else {
        Ok(rewritten)
    }
}

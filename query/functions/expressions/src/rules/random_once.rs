//! An analyzer rule: what is random is computed once for each row that it is written of.
//!
//! DataFusion moves a condition on a grouped `random()` below the groups and computes it anew there (its issue
//! 25415), and one that reads no column past groups and joins, so that it chooses among other rows.

use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Aggregate, Expr, Filter, LogicalPlan, LogicalPlanBuilder};

use crate::rules::effects;
use crate::walk::WalkPlan;

/// What the alias of a WITH query begins with that runs once for all its readers.
pub const ONCE_PREFIX: &str = "?once?";
/// The column of what a condition came to.
const CHOSEN: &str = "__chosen";

/// Computes what is random below the nodes that use it.
pub fn compute_once(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    let rewrite = |plan: LogicalPlan| match plan {
        plan if effects::are_nested_in(&plan) => {
            effects::computed_first(plan).map(Transformed::yes)
        }
        LogicalPlan::SubqueryAlias(node) => effects::kept(node),
        LogicalPlan::Aggregate(node) if node.group_expr.iter().any(is_random_key) => {
            computed_first(node).map(Transformed::yes)
        }
        LogicalPlan::Filter(node)
            if node.predicate.is_volatile() && !reads_one_table(&node.input) =>
        {
            chosen_once(node).map(Transformed::yes)
        }
        other => Ok(Transformed::no(other)),
    };
    plan.rewrite_up_with_subqueries(&mut |plan| effects::numbered(plan)?.transform_data(rewrite))
        .data()
}

fn is_random_key(key: &Expr) -> bool {
    key.is_volatile() && !matches!(key, Expr::GroupingSet(_))
}

fn all_columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

/// Computes the random keys of groups in a projection, under the names that they have.
fn computed_first(node: Aggregate) -> Result<LogicalPlan> {
    let mut columns = all_columns(&node.input);
    let computed = |key: Expr| {
        if !is_random_key(&key) {
            return key;
        }
        let name = key.schema_name().to_string();
        columns.push(key.alias(&name));
        Expr::Column(Column::new_unqualified(name))
    };
    let keys: Vec<Expr> = node.group_expr.into_iter().map(computed).collect();
    let input = LogicalPlanBuilder::from(Arc::unwrap_or_clone(node.input)).project(columns)?;
    Ok(LogicalPlan::Aggregate(Aggregate::try_new(input.build()?.into(), keys, node.aggr_expr)?))
}

/// Computes the random part of a condition in a projection.
fn chosen_once(node: Filter) -> Result<LogicalPlan> {
    let (random, fixed): (Vec<Expr>, Vec<Expr>) =
        split_conjunction_owned(node.predicate).into_iter().partition(Expr::is_volatile);
    let columns = all_columns(&node.input);
    let mut plan = LogicalPlanBuilder::from(Arc::unwrap_or_clone(node.input));
    if let Some(fixed) = conjunction(fixed) {
        plan = plan.filter(fixed)?;
    }
    if let Some(random) = conjunction(random) {
        let computed = columns.iter().cloned().chain([random.alias(CHOSEN)]);
        plan = plan.project(computed)?.filter(Expr::Column(Column::new_unqualified(CHOSEN)))?;
    }
    plan.project(columns)?.build()
}

/// Returns whether a condition chooses among the rows of a table, wherever it is moved.
fn reads_one_table(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::TableScan(_) | LogicalPlan::EmptyRelation(_) | LogicalPlan::Values(_) => true,
        LogicalPlan::SubqueryAlias(node) => reads_one_table(&node.input),
        LogicalPlan::Filter(node) => reads_one_table(&node.input),
        LogicalPlan::Projection(node) => reads_one_table(&node.input),
        _ => false,
    }
}

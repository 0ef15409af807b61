//! An analyzer rule, before types are coerced: what ROLLUP, CUBE and GROUPING SETS group by is computed below them.
//!
//! Coercion gives a computed expression another name where one of its arguments is cast, and DataFusion keeps the names of
//! whole grouping sets only: what stands above would look for a column that is gone.

use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::expr::GroupingSet;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, Projection};
use datafusion::optimizer::AnalyzerRule;

/// Computes expressions of grouping sets first.
#[derive(Debug)]
pub struct ComputedGroups;

impl AnalyzerRule for ComputedGroups {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        plan.transform_up_with_subqueries(|plan| match plan {
            LogicalPlan::Aggregate(aggregate) => computed_below(aggregate),
            other => Ok(Transformed::no(other)),
        })
        .data()
    }

    fn name(&self) -> &'static str {
        "computed_groups"
    }
}

fn computed_below(aggregate: Aggregate) -> Result<Transformed<LogicalPlan>> {
    let mut computed: Vec<Expr> = Vec::new();
    let mut column_of = |expr: &mut Expr| {
        if matches!(expr, Expr::Column(_)) {
            return;
        }
        let name = expr.schema_name().to_string();
        let column = Expr::Column(Column::new_unqualified(name.clone()));
        let named = std::mem::replace(expr, column).unalias().alias(name);
        if !computed.contains(&named) {
            computed.push(named);
        }
    };
    let mut group_expr = aggregate.group_expr.clone();
    for group in &mut group_expr {
        match group {
            Expr::GroupingSet(GroupingSet::Rollup(all) | GroupingSet::Cube(all)) => {
                all.iter_mut().for_each(&mut column_of);
            }
            Expr::GroupingSet(GroupingSet::GroupingSets(sets)) => {
                sets.iter_mut().flatten().for_each(&mut column_of);
            }
            _ => {}
        }
    }
    if computed.is_empty() {
        return Ok(Transformed::no(LogicalPlan::Aggregate(aggregate)));
    }
    let columns = aggregate.input.schema().columns().into_iter().map(Expr::Column);
    let projection = Projection::try_new(columns.chain(computed).collect(), aggregate.input)?;
    let input = Arc::new(LogicalPlan::Projection(projection));
    let aggregate = Aggregate::try_new(input, group_expr, aggregate.aggr_expr)?;
    Ok(Transformed::yes(LogicalPlan::Aggregate(aggregate)))
}

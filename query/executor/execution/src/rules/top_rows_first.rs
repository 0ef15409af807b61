//! A rule: with `GROUP BY … ORDER BY count(*) LIMIT n`, the other results are computed only for the
//! groups that the sort keeps. The division of an exact average costs as much as finding its group.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use expressions::walk::Walk;

use crate::plan_nodes::{index_of, recomputed};

type Plan = Arc<dyn ExecutionPlan>;

/// Moves such sorts below their projections.
pub fn sort_before_computing(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    let rewrite =
        |node: Plan| Ok(swapped(&node).map_or_else(|| Transformed::no(node), Transformed::yes));
    plan.transform_up(rewrite).data()
}

fn swapped(node: &Plan) -> Option<Plan> {
    let sort = node.downcast_ref::<SortExec>().filter(|sort| sort.fetch().is_some())?;
    let projection = sort.input().downcast_ref::<ProjectionExec>()?;
    let results = || projection.expr().iter().map(|result| &result.expr);
    if !projection.input().is::<AggregateExec>()
        || results().all(|result| index_of(result).is_some())
        || results().any(is_volatile)
    {
        return None;
    }
    let keys = sort.expr().iter().map(|key| {
        let source = results().nth(index_of(&key.expr)?)?;
        index_of(source).map(|_| PhysicalSortExpr::new(Arc::clone(source), key.options))
    });
    let order = LexOrdering::new(keys.collect::<Option<Vec<_>>>()?)?;
    let below = SortExec::new(order, Arc::clone(projection.input()))
        .with_preserve_partitioning(sort.preserve_partitioning())
        .with_fetch(sort.fetch());
    Arc::clone(sort.input()).replace_children(vec![Arc::new(below)], recomputed()).ok()
}

//! An optimizer rule: a limit takes the place of a sort that keeps the first rows of an input without columns.
//!
//! DataFusion cannot run such a sort, as in `count(*)` over `ORDER BY random() LIMIT 3`. Its rows are all alike.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use datafusion::optimizer::OptimizerConfig;

/// Replaces such sorts.
pub fn limit_empty_sorts(
    plan: LogicalPlan,
    _: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Sort(sort)
            if sort.fetch.is_some() && sort.input.schema().fields().is_empty() =>
        {
            let input = LogicalPlanBuilder::from(Arc::unwrap_or_clone(sort.input));
            input.limit(0, sort.fetch)?.build().map(Transformed::yes)
        }
        other => Ok(Transformed::no(other)),
    }
}

//! An optimizer rule: a limit takes the place of a sort that keeps the first rows of an input without columns.
//!
//! DataFusion cannot run such a sort, as in `count(*)` over `ORDER BY random() LIMIT 3`. Its rows are all alike.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

/// Replaces such sorts.
#[derive(Debug)]
pub struct LimitEmptySorts;

impl OptimizerRule for LimitEmptySorts {
    fn name(&self) -> &'static str {
        "limit_empty_sorts"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(
        &self,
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
}

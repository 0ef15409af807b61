//! DataFusion's rule that makes joins of LATERAL subqueries, without a change of their columns.
//!
//! It adds those that the new condition reads. A window above would then count its columns wrongly.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use datafusion::optimizer::decorrelate_lateral_join::DecorrelateLateralJoin;
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

/// Makes joins of LATERAL subqueries.
#[derive(Debug, Default)]
pub struct LateralJoins(DecorrelateLateralJoin);

impl OptimizerRule for LateralJoins {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let schema = Arc::clone(plan.schema());
        self.0.rewrite(plan, config)?.map_data(|joined| {
            if joined.schema().fields().len() == schema.fields().len() {
                return Ok(joined);
            }
            let columns = schema.iter().map(Expr::from).collect();
            Projection::try_new(columns, Arc::new(joined)).map(LogicalPlan::Projection)
        })
    }
}

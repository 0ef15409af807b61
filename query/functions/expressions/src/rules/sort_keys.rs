//! An optimizer rule in the place of one of DataFusion: ORDER BY keeps all its keys.
//!
//! DataFusion leaves out a key that depends on those before it, and takes one that is unique in one side of a join for
//! one that all others depend on.
//!
//! Nor can it keep the first rows of an input without columns, as in `count(*)` over `ORDER BY random() LIMIT 3`. Such rows
//! are all alike, so a limit takes the place of the sort.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use datafusion::optimizer::eliminate_duplicated_expr::EliminateDuplicatedExpr;
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

/// What DataFusion does about expressions that stand twice, but for those of ORDER BY.
#[derive(Debug, Default)]
pub struct DuplicatedExpressions(EliminateDuplicatedExpr);

impl OptimizerRule for DuplicatedExpressions {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        match plan {
            LogicalPlan::Sort(sort)
                if sort.fetch.is_some() && sort.input.schema().fields().is_empty() =>
            {
                let input = LogicalPlanBuilder::from(Arc::unwrap_or_clone(sort.input));
                input.limit(0, sort.fetch)?.build().map(Transformed::yes)
            }
            LogicalPlan::Sort(_) => Ok(Transformed::no(plan)),
            other => self.0.rewrite(other, config),
        }
    }
}

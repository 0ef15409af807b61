//! Rules that push filters and projections down, left out where a node has two columns of one name.
//!
//! DataFusion's rule looks columns up by their names there, so a filter of the second is applied to the first (its issue 25296):
//! after a join of two tables with a column `n` each, rows are missing or remain. Projections are pushed down twice, and the
//! second time past filters that have one: there columns are mixed up, and the query fails.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNode;
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;

/// What the names of DataFusion's rules that push filters down begin with: there is one before the plan is final, and one
/// after.
pub const PUSHES_FILTERS: &str = "FilterPushdown";

/// The name of the rule that pushes projections down.
pub const PUSHES_PROJECTIONS: &str = "ProjectionPushdown";

/// Applies a rule to plans in which each name means one column.
#[derive(Debug)]
pub struct WhereNamesDiffer(pub Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for WhereNamesDiffer {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        options: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if plan.exists(|node| Ok(repeats_a_name(node)))? {
            return Ok(plan);
        }
        self.0.optimize(plan, options)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// Tells whether two columns of a node have the same name.
fn repeats_a_name(node: &Arc<dyn ExecutionPlan>) -> bool {
    let mut seen = HashSet::new();
    !node.schema().fields().iter().all(|field| seen.insert(field.name().clone()))
}

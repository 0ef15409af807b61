//! Makes rules of functions. Each gets the name that EXPLAIN VERBOSE shows.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{AnalyzerRule, OptimizerConfig, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;

type Plan = Arc<dyn ExecutionPlan>;
type RewritePlan<Whole> = fn(Whole, &ConfigOptions) -> Result<Whole>;
type RewriteNode = fn(LogicalPlan, &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>>;

/// A rule for each node of a logical plan in some order, or else for its root.
#[derive(Debug)]
pub(super) struct Logical(pub &'static str, pub Option<ApplyOrder>, pub RewriteNode);

/// A rule for a whole physical plan, whose columns it must keep.
#[derive(Debug)]
pub(super) struct Physical(pub &'static str, pub RewritePlan<Plan>);

/// Returns a rule for the whole plan of the analyzer.
pub(super) fn once(
    name: &'static str,
    rewrite: RewritePlan<LogicalPlan>,
) -> Arc<dyn AnalyzerRule + Send + Sync> {
    Arc::new(Once(name, rewrite))
}

#[derive(Debug)]
struct Once(&'static str, RewritePlan<LogicalPlan>);

impl AnalyzerRule for Once {
    fn name(&self) -> &str {
        self.0
    }

    fn analyze(&self, plan: LogicalPlan, options: &ConfigOptions) -> Result<LogicalPlan> {
        self.1(plan, options)
    }
}

impl OptimizerRule for Logical {
    fn name(&self) -> &str {
        self.0
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.1
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        self.2(plan, config)
    }
}

impl PhysicalOptimizerRule for Physical {
    fn name(&self) -> &str {
        self.0
    }

    fn optimize(&self, plan: Plan, options: &ConfigOptions) -> Result<Plan> {
        self.1(plan, options)
    }

    fn schema_check(&self) -> bool {
        true
    }
}

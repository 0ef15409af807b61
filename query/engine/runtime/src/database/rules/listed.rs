//! An entry of the lists of rules: it runs its rule or skips it, by the setting `cnosdb.optimizer`.
//!
//! Before that it stops a statement that was cancelled, or is out of time.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use expressions::rules::Unoptimized;

#[derive(Debug)]
pub(super) struct Listed<Rule> {
    rule: Rule,
    runs: Runs,
}

#[derive(Clone, Copy, Debug)]
enum Runs {
    Always,
    WithOptimizer,
    WithoutOptimizer,
}

/// Lists a rule without which a plan does not run, or gives another answer.
pub(super) fn needed<Rule>(rule: Rule) -> Arc<Listed<Rule>> {
    Arc::new(Listed { rule, runs: Runs::Always })
}

/// Lists a rule that only saves time or memory.
pub(super) fn faster<Rule>(rule: Rule) -> Arc<Listed<Rule>> {
    Arc::new(Listed { rule, runs: Runs::WithOptimizer })
}

/// Lists a rule that does the needed part of the one before it, where that is off.
pub(super) fn unoptimized<Rule>(rule: Rule) -> Arc<Listed<Rule>> {
    Arc::new(Listed { rule, runs: Runs::WithoutOptimizer })
}

impl Runs {
    fn with(self, options: &ConfigOptions) -> bool {
        match self {
            Self::Always => true,
            Self::WithOptimizer => !Unoptimized::is_in(options),
            Self::WithoutOptimizer => Unoptimized::is_in(options),
        }
    }
}

impl<Rule: OptimizerRule> OptimizerRule for Listed<Rule> {
    fn name(&self) -> &str {
        self.rule.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        match self.runs {
            // Such a rule walks the plan itself, so that other queries do not pay for the walk.
            Runs::WithoutOptimizer => None,
            Runs::Always | Runs::WithOptimizer => self.rule.apply_order(),
        }
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        values::token::check()?;
        if !self.runs.with(&config.options()) {
            return Ok(Transformed::no(plan));
        }
        self.rule.rewrite(plan, config)
    }
}

impl<Rule: PhysicalOptimizerRule> PhysicalOptimizerRule for Listed<Rule> {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        options: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        values::token::check()?;
        if !self.runs.with(options) {
            return Ok(plan);
        }
        self.rule.optimize(plan, options)
    }

    fn name(&self) -> &str {
        self.rule.name()
    }

    fn schema_check(&self) -> bool {
        self.rule.schema_check()
    }
}

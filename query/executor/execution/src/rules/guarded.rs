//! Physical rules of DataFusion that skip the plans which they would rewrite wrongly.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use expressions::walk::Walk;

use crate::rules::filters_first::FiltersFirst;
use crate::rules::requirements::RestoreRequirements;

type Rule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// What the names of DataFusion's rules that push filters down begin with: there is one before the plan is final, and one
/// after.
const PUSHES_FILTERS: &str = "FilterPushdown";

/// The name of the rule that pushes projections down.
const PUSHES_PROJECTIONS: &str = "ProjectionPushdown";

/// The name of the rule that answers aggregates from statistics.
const READS_STATISTICS: &str = "aggregate_statistics";

/// Gives each rule the guard that it needs, if any.
pub fn guarded(rules: Vec<Rule>) -> Vec<Rule> {
    let check: Rule = Arc::new(RestoreRequirements::default());
    let last_projections = rules.iter().rposition(|rule| rule.name() == PUSHES_PROJECTIONS);
    let guard = |(place, rule): (usize, Rule)| -> Rule {
        match rule.name() {
            PUSHES_PROJECTIONS if Some(place) == last_projections => {
                Arc::new(Unless(Arc::new(FiltersFirst(rule)), repeats_a_name))
            }
            PUSHES_PROJECTIONS => Arc::new(FiltersFirst(rule)),
            READS_STATISTICS => Arc::new(Unless(rule, filters_an_aggregation)),
            name if name.starts_with(PUSHES_FILTERS) => Arc::new(Unless(rule, repeats_a_name)),
            name if name == check.name() => Arc::clone(&check),
            _ => rule,
        }
    };
    rules.into_iter().enumerate().map(guard).collect()
}

/// Applies a rule unless a test holds for a node of the plan.
#[derive(Debug)]
struct Unless(Rule, fn(&Arc<dyn ExecutionPlan>) -> bool);

impl PhysicalOptimizerRule for Unless {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        options: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if plan.exists(|node| Ok(self.1(node)))? {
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

/// Tells whether a total with FILTER reads another aggregation, whose statistics would be taken for its answer.
fn filters_an_aggregation(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.downcast_ref::<AggregateExec>().is_some_and(|total| {
        total.mode().input_mode() == AggregateInputMode::Raw
            && total.group_expr().is_empty()
            && total.filter_expr().iter().any(Option::is_some)
            && total.input().exists(|below| Ok(below.is::<AggregateExec>())).unwrap_or(true)
    })
}

/// Tells whether two columns of a node have the same name.
///
/// Pushing filters down looks columns up by name, so a filter of the second is applied to the first (DataFusion's issue
/// 25296). Projections are pushed down twice, the second time past filters that have one, which mixes the columns up.
fn repeats_a_name(node: &Arc<dyn ExecutionPlan>) -> bool {
    let mut seen = HashSet::new();
    !node.schema().fields().iter().all(|field| seen.insert(field.name().clone()))
}

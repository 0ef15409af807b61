//! A rule: the branches of UNION ALL follow each other where a query can see their order.
//!
//! Programs rely on that in PostgreSQL, for a fallback below a LIMIT or for a last line of totals.
//! DataFusion gathers the rows of all branches as they come, and drops their sorts. Below a sort,
//! a join or a grouping its union stays, because its partitions run in parallel.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::OutputRequirements;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::analyze::AnalyzeExec;
use datafusion::physical_plan::async_func::AsyncFuncExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use expressions::walk::Walk;

use super::generated_order::{collects, is_unsorted_window};
use crate::append::AppendExec;

type Plan = Arc<dyn ExecutionPlan>;

/// Replaces such unions by `AppendExec`.
pub fn append_branches(plan: Plan, options: &ConfigOptions) -> Result<Plan> {
    if !plan.exists(|node| Ok(node.is::<UnionExec>()))? {
        return Ok(plan);
    }
    rewrite(plan, true, options)
}

fn rewrite(node: Plan, is_order_visible: bool, options: &ConfigOptions) -> Result<Plan> {
    let is_visible_below = observes_order(&node) || (is_order_visible && preserves_order(&node));
    let inputs = node.children().into_iter();
    let inputs = inputs.map(|input| rewrite(Arc::clone(input), is_visible_below, options));
    if is_order_visible && node.is::<UnionExec>() {
        let keep_sort = OutputRequirements::new_add_mode();
        let branches = inputs.map(|input| keep_sort.optimize(input?, options));
        return Ok(Arc::new(AppendExec::new(node.schema(), branches.collect::<Result<_>>()?)));
    }
    let inputs = inputs.collect::<Result<_>>()?;
    replace_children_if_necessary(node, inputs)
}

/// Returns whether the values of a node depend on the order in which its input comes.
fn observes_order(node: &Plan) -> bool {
    if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
        return aggregate.group_expr().is_empty() && collects(aggregate) && !needs_sort(node);
    }
    node.is::<GlobalLimitExec>() || is_unsorted_window(node)
}

fn preserves_order(node: &Plan) -> bool {
    node.is::<UnionExec>()
        || node.is::<UnnestExec>()
        || node.is::<AsyncFuncExec>()
        || node.is::<AnalyzeExec>()
        || node.is::<ScalarSubqueryExec>()
        || (node.maintains_input_order() == [true]
            && !node.is::<AggregateExec>()
            && !needs_sort(node))
}

fn needs_sort(node: &Plan) -> bool {
    node.required_input_ordering().iter().any(Option::is_some)
}

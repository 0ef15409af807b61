//! Rules that keep the sorts and exchanges which DataFusion's rules lose.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::OutputRequirements;
use datafusion::physical_optimizer::sanity_checker::{SanityCheckPlan, check_plan_sanity};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::async_func::AsyncFuncExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::{
    Distribution, ExecutionPlan, ExecutionPlanProperties, Partitioning,
};
use expressions::walk::Walk;

use crate::plan_nodes::recomputed;

type Plan = Arc<dyn ExecutionPlan>;

/// Keeps a sort below `nextval`, users' functions and `unnest`, whose nodes do not tell that they keep an order.
pub fn keep_sorts_below_calls(plan: Plan, options: &ConfigOptions) -> Result<Plan> {
    let require =
        |input| OutputRequirements::new_add_mode().optimize(input, options).map(Transformed::yes);
    let keep = |node: Plan| match (node.is::<AsyncFuncExec>() || node.is::<UnnestExec>())
        && reads_a_sort(&node)
    {
        true => node.map_children(require),
        false => Ok(Transformed::no(node)),
    };
    plan.transform_up(keep).data()
}

/// Moves LIMIT and OFFSET down to their sort, which would seem needless below a projection without its keys.
pub fn keep_sorts_below_limits(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    let lower = |node: Plan| {
        let input = node.downcast_ref::<GlobalLimitExec>().map(|limit| Arc::clone(limit.input()));
        let Some(projection) = input.filter(|one| one.is::<ProjectionExec>() && reads_a_sort(one))
        else {
            return Ok(Transformed::no(node));
        };
        let sorted = projection.children().into_iter().cloned().collect();
        let limit = node.replace_children(sorted, recomputed())?;
        projection.replace_children(vec![limit], recomputed()).map(Transformed::yes)
    };
    plan.transform_down(lower).data()
}

fn reads_a_sort(plan: &Plan) -> bool {
    plan.children().into_iter().any(|input| {
        input.is::<SortExec>()
            || ((input.is::<ProjectionExec>() || input.is::<FilterExec>()) && reads_a_sort(input))
    })
}

/// Takes the place of DataFusion's check of a plan, and gives a node the partitions and the order that it lacks.
///
/// A needless sort is removed together with its merge, though groups above relied on the single partition. A join that
/// takes over a projection forgets constants, for which no sort was planned.
#[derive(Debug, Default)]
pub struct RestoreRequirements(SanityCheckPlan);

impl PhysicalOptimizerRule for RestoreRequirements {
    fn optimize(&self, plan: Plan, options: &ConfigOptions) -> Result<Plan> {
        let restore = |node: Plan| match check_plan_sanity(&node, &options.optimizer) {
            Ok(()) => Ok(Transformed::no(node)),
            Err(_) => with_required_input(node).map(Transformed::yes),
        };
        let plan = plan.transform_up(|node| Ok(without_stale_limit(node))).data()?;
        let checked = self.0.optimize(Arc::clone(&plan), options);
        checked.or_else(|_| self.0.optimize(plan.transform_up(restore).data()?, options))
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// DISTINCT stops at a limit only if its rows have no order, which they may have got since. The limit above remains.
fn without_stale_limit(node: Plan) -> Transformed<Plan> {
    match node.downcast_ref::<AggregateExec>() {
        Some(groups)
            if groups.limit_options().is_some_and(|limit| limit.descending.is_none())
                && groups.aggr_expr().is_empty()
                && !groups.is_unordered_unfiltered_group_by_distinct() =>
        {
            Transformed::yes(Arc::new(groups.with_new_limit_options(None)))
        }
        _ => Transformed::no(node),
    }
}

fn with_required_input(node: Plan) -> Result<Plan> {
    let inputs: Vec<Plan> = node.children().into_iter().cloned().collect();
    let Ok([mut input]) = <[Plan; 1]>::try_from(inputs) else { return Ok(node) };
    if let Some(Distribution::KeyPartitioned(keys)) =
        node.input_distribution_requirements().into_per_child().pop()
        && let count @ 2.. = input.output_partitioning().partition_count()
    {
        input = Arc::new(RepartitionExec::try_new(input, Partitioning::Hash(keys, count))?);
    }
    if let Some(order) = node.required_input_ordering().pop().flatten() {
        input = Arc::new(
            SortExec::new(order.into_single().into(), input).with_preserve_partitioning(true),
        );
    }
    node.replace_children(vec![input], recomputed())
}

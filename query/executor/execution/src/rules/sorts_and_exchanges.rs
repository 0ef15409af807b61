//! A rule: each node gets the partitions and the order that it needs.
//!
//! It runs the steps of DataFusion's `EnsureRequirements`. Two of them move the limit of a sort below any node that keeps
//! an order, such as a window or a filter, and lose it where they remove the sort. So the first is shown no limit, and
//! the second no plan in which a limit could reach another sort that way.

#![expect(clippy::disallowed_methods, reason = "each step walks a tree of its own type")]

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::ensure_requirements::enforce_distribution::{
    adjust_input_keys_ordering, ensure_distribution,
};
use datafusion::physical_optimizer::ensure_requirements::enforce_sorting::{
    ensure_sorting, parallelize_sorts, replace_with_order_preserving_variants as merges,
    sort_pushdown,
};
use datafusion::physical_optimizer::output_requirements::OutputRequirementExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::tree_node::PlanContext;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};

type Plan = Arc<dyn ExecutionPlan>;

/// Adds the sorts and exchanges that a plan needs, and removes the others.
pub fn place(plan: Plan, options: &ConfigOptions) -> Result<Plan> {
    let keyed = PlanContext::new_default(plan).transform_down(adjust_input_keys_ordering)?;
    let mut plan = step(keyed.data.plan, &|node| ensure_distribution(node, options))?;
    plan = step(plan, &ensure_sorting)?;
    if options.optimizer.repartition_sorts {
        plan = step(plan, &parallelize_sorts)?;
    }
    plan = step(plan, &|node| merge_instead_of_sorting(node, options))?;
    if may_misplace_limit(&plan, Limit::None) {
        return Ok(plan);
    }
    let mut root = PlanContext::new_default(plan);
    sort_pushdown::assign_initial_requirements(&mut root);
    Ok(sort_pushdown::pushdown_sorts(root)?.plan)
}

/// A node with a mark, which each step uses in its own way.
type Marked = PlanContext<bool>;

fn step(plan: Plan, rewrite: &dyn Fn(Marked) -> Result<Transformed<Marked>>) -> Result<Plan> {
    values::token::check()?;
    Ok(Marked::new_default(plan).transform_up(rewrite)?.data.plan)
}

/// Removes a sort whose input is in order, or would be if its exchanges merged. Its limit stays in its place.
fn merge_instead_of_sorting(
    mut node: Marked,
    options: &ConfigOptions,
) -> Result<Transformed<Marked>> {
    let merge = |node| merges::replace_with_order_preserving_variants(node, false, true, options);
    let original = Arc::clone(&node.plan);
    let Some(sort) = original.downcast_ref::<SortExec>() else { return merge(node) };
    let is_in_order =
        sort.input().equivalence_properties().ordering_satisfy(sort.expr().clone())?
            && partition_count(sort.input()) == partition_count(&original);
    let ordered = if is_in_order {
        Arc::clone(sort.input())
    } else {
        node.plan = Arc::new(sort.with_fetch(None));
        let merged = merge(node)?.data.plan;
        if merged.is::<SortExec>() {
            // A failed attempt also takes the order from the merge of an inner LIMIT.
            return Ok(Transformed::no(Marked::new_default(original)));
        }
        merged
    };
    Ok(Transformed::yes(Marked::new_default(with_limit_of(sort, ordered))))
}

fn partition_count(plan: &Plan) -> usize {
    plan.output_partitioning().partition_count()
}

fn with_limit_of(sort: &SortExec, ordered: Plan) -> Plan {
    let Some(count) = sort.fetch() else { return ordered };
    let order = Some(sort.expr().clone());
    if partition_count(&ordered) == 1 {
        let mut limit = GlobalLimitExec::new(ordered, 0, Some(count));
        limit.set_required_ordering(order);
        return Arc::new(limit);
    }
    let mut limit = LocalLimitExec::new(ordered, count);
    limit.set_required_ordering(order);
    Arc::new(limit)
}

/// Whether there is a limit above a node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Limit {
    None,
    /// It holds for the node's rows too.
    Applies,
    /// A node in between may need more rows than it gives.
    Blocked,
}

/// Returns whether a sort lies below a limit that does not hold for its rows.
fn may_misplace_limit(node: &Plan, above: Limit) -> bool {
    if node.is::<SortExec>() && above == Limit::Blocked {
        return true;
    }
    let passes_limit = node.is::<ProjectionExec>()
        || node.is::<SortPreservingMergeExec>()
        || node.is::<OutputRequirementExec>()
        || node.is::<GlobalLimitExec>()
        || node.is::<LocalLimitExec>();
    let below = match above {
        Limit::None if node.fetch().is_none() => Limit::None,
        Limit::None | Limit::Applies if passes_limit => Limit::Applies,
        _ => Limit::Blocked,
    };
    node.children().into_iter().any(|input| may_misplace_limit(input, below))
}

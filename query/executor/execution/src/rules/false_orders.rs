//! A rule: joins and grouping sets claim no order that their rows do not have.
//!
//! DataFusion says of a hash join that its rows are in the order of the side it reads and, within that, of the side it holds: so
//! they are not where rows of the first are equal (its issue 25052). Of ROLLUP and the like it says that a column stays in order
//! and equal to what it was equal to, though it is NULL in some groups (its issue 24421). Who relied on that left out sorts, and made several groups of one.
//! An outer join passes on that a column equals a constant, though it is NULL beside rows without a match.
//! Above a UNION, a sort drops the keys that are constant in each partition, though its partitions share one threshold of a LIMIT.
//! So what such a node reads is put below one that hides its order.
//!
//! So is an OFFSET below a sort. DataFusion would move the sort below it, and there keep only as many rows as LIMIT says.

use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{JoinType, Result};
use datafusion::config::ConfigOptions;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{
    AcrossPartitions, EquivalenceProperties, OrderingRequirements, PhysicalExpr,
    PhysicalSortRequirement,
};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter_pushdown::{
    ChildPushdownResult, FilterDescription, FilterPushdownPhase, FilterPushdownPropagation,
};
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
    ReplaceChildrenOptions,
};
use expressions::walk::Walk;

use crate::plan_nodes::{only, recomputed};

/// Hides orders that nodes above would claim wrongly.
#[derive(Debug, PartialEq, Eq)]
pub enum FalseOrders {
    /// Hides those that may be false.
    Doubtful,
    /// Also hides all orders and constants from sorts, windows and groups.
    All,
}

impl PhysicalOptimizerRule for FalseOrders {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        hide_offsets(plan, false)?
            .data
            .transform_up(|plan| {
                let mut children: Vec<_> = plan.children().into_iter().map(Arc::clone).collect();
                let mut hidden = false;
                let misread = match self {
                    Self::All if uses_order(&plan) => [Misread::ALL; 2],
                    _ => misread(&plan),
                };
                for (child, misread) in children.iter_mut().zip(misread) {
                    let claims = child.equivalence_properties();
                    let claims_equality =
                        !claims.constants().is_empty() || !claims.eq_group().is_empty();
                    if misread.order && child.output_ordering().is_some()
                        || misread.equality && claims_equality
                    {
                        *child = Arc::new(AnyOrderExec::new(Arc::clone(child)));
                        hidden = true;
                    }
                }
                if !hidden {
                    return Ok(Transformed::no(plan));
                }
                Ok(Transformed::yes(plan.replace_children(children, recomputed())?))
            })
            .data()
    }

    fn name(&self) -> &'static str {
        "false_orders"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn hide_offsets(
    plan: Arc<dyn ExecutionPlan>,
    is_sorted_above: bool,
) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let sorts = plan.is::<SortExec>() || plan.required_input_ordering().iter().any(Option::is_some);
    let skips = plan.downcast_ref::<GlobalLimitExec>().is_some_and(|limit| limit.skip() > 0);
    let plan = plan.map_children(|child| hide_offsets(child, is_sorted_above || sorts))?;
    Ok(if skips && is_sorted_above {
        Transformed::yes(Arc::new(AnyOrderExec::new(plan.data)))
    } else {
        plan
    })
}

/// What a node would pass on of a child though its own rows do not keep it.
#[derive(Clone, Copy, Default)]
struct Misread {
    order: bool,
    /// That a column equals another one or a constant: not where it is NULL, in a group of ROLLUP or beside a row without a match.
    equality: bool,
}

impl Misread {
    const ALL: Self = Self { order: true, equality: true };
}

fn uses_order(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.is::<SortExec>()
        || plan.is::<WindowAggExec>()
        || plan.is::<BoundedWindowAggExec>()
        || plan.is::<AggregateExec>()
}

/// Returns whether a node sorts by a value that is constant in each branch of a UNION below it, or needs such an order.
fn sorts_by_branch(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let [input] = plan.children()[..] else { return false };
    let keys: Vec<PhysicalSortRequirement> = match plan.downcast_ref::<SortExec>() {
        Some(sort) => sort.expr().iter().cloned().map(Into::into).collect(),
        None => {
            let required = plan.required_input_ordering().into_iter().flatten();
            required.flat_map(OrderingRequirements::into_single).collect()
        }
    };
    let known = input.equivalence_properties();
    keys.iter()
        .any(|key| known.is_expr_constant(&key.expr) == Some(AcrossPartitions::Heterogeneous))
        && input.exists(|node| Ok(node.is::<UnionExec>())).unwrap_or(true)
}

/// Returns what a node would pass on wrongly, for each of its first two children.
fn misread(plan: &Arc<dyn ExecutionPlan>) -> [Misread; 2] {
    let kept = Misread::default();
    let by_hash = plan.downcast_ref::<HashJoinExec>().map(HashJoinExec::join_type);
    let by_loops = plan.downcast_ref::<NestedLoopJoinExec>().map(NestedLoopJoinExec::join_type);
    if let Some(join_type) = by_hash.or(by_loops) {
        let order = by_hash.is_some() && matches!(join_type, JoinType::Inner | JoinType::Right);
        return [
            Misread { order, equality: matches!(join_type, JoinType::Right | JoinType::Full) },
            Misread {
                order: false,
                equality: matches!(join_type, JoinType::Left | JoinType::Full),
            },
        ];
    }
    if sorts_by_branch(plan) {
        return [Misread::ALL, kept];
    }
    if plan.is::<WindowAggExec>() || plan.is::<BoundedWindowAggExec>() {
        return [
            Misread {
                order: false,
                equality: plan.children().into_iter().any(equals_its_own_function),
            },
            kept,
        ];
    }
    match plan.downcast_ref::<AggregateExec>() {
        Some(aggregate) if !aggregate.group_expr().is_single() => [Misread::ALL, kept],
        _ => [kept, kept],
    }
}

/// Returns whether a value is known to equal one that is computed of it, as after `a - b = b`. A window would not
/// recognize the order by that value.
fn equals_its_own_function(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.equivalence_properties().eq_group().iter().any(|equals| {
        let mut parts = equals.iter().flat_map(|value| value.children());
        parts.any(|part| part.exists(|inner| Ok(equals.contains(inner))).unwrap_or(true))
    })
}

/// Gives the rows of its input, and says nothing of their order.
#[derive(Debug)]
pub struct AnyOrderExec {
    input: Arc<dyn ExecutionPlan>,
    properties: Arc<PlanProperties>,
}

impl AnyOrderExec {
    pub(crate) fn new(input: Arc<dyn ExecutionPlan>) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            input.output_partitioning().clone(),
            input.pipeline_behavior(),
            input.boundedness(),
        );
        Self { input, properties: Arc::new(properties) }
    }
}

impl DisplayAs for AnyOrderExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for AnyOrderExec {
    fn name(&self) -> &'static str {
        "AnyOrderExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![!self.input.is::<GlobalLimitExec>()]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
        _: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self::new(only(children)?)))
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.replace_children(children, recomputed())
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }

    fn gather_filters_for_pushdown(
        &self,
        _: FilterPushdownPhase,
        parent_filters: Vec<Arc<dyn PhysicalExpr>>,
        _: &ConfigOptions,
    ) -> Result<FilterDescription> {
        FilterDescription::from_children(parent_filters, &self.children())
    }

    fn handle_child_pushdown_result(
        &self,
        _: FilterPushdownPhase,
        result: ChildPushdownResult,
        _: &ConfigOptions,
    ) -> Result<FilterPushdownPropagation<Arc<dyn ExecutionPlan>>> {
        Ok(FilterPushdownPropagation::if_all(result))
    }
}

//! Keeps DataFusion's rule for projections from computing a select list before its WHERE.
//!
//! That rule moves any projection that drops a column below a filter. `SELECT b, a / b … WHERE b <> 0` then
//! divides by zero. While it runs, filters stand under a guard that lets only plain columns pass.

use std::fmt;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::{ProjectionExec, all_columns, try_embed_projection};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, replace_children_if_necessary,
};
use expressions::walk::Walk;

use crate::plan_nodes::only;

type Plan = Arc<dyn ExecutionPlan>;

/// Applies a rule that pushes projections down, so that none computes with rows which a filter drops.
#[derive(Debug)]
pub struct FiltersFirst(pub Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for FiltersFirst {
    fn optimize(&self, plan: Plan, options: &ConfigOptions) -> Result<Plan> {
        let unguard = |node: Plan| {
            Ok(match node.downcast_ref::<GuardExec>() {
                Some(GuardExec(filter)) => Transformed::yes(Arc::clone(filter)),
                None => Transformed::no(node),
            })
        };
        self.0.optimize(guarded(plan, false)?, options)?.transform_up(unguard).data()
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

fn guarded(plan: Plan, is_below_computing: bool) -> Result<Plan> {
    let computes = plan.downcast_ref::<ProjectionExec>().is_some_and(|it| !all_columns(it.expr()));
    let children = plan.children().into_iter();
    let children = children.map(|child| guarded(Arc::clone(child), is_below_computing || computes));
    let children = children.collect::<Result<_>>()?;
    let plan = replace_children_if_necessary(plan, children)?;
    Ok(if is_below_computing && plan.is::<FilterExec>() { Arc::new(GuardExec(plan)) } else { plan })
}

#[derive(Debug)]
struct GuardExec(Plan);

impl DisplayAs for GuardExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for GuardExec {
    fn name(&self) -> &'static str {
        "GuardExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.0]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self(only(children)?)))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        self.0.execute(partition, context)
    }

    fn try_swapping_with_projection(&self, projection: &ProjectionExec) -> Result<Option<Plan>> {
        match self.0.downcast_ref::<FilterExec>() {
            Some(filter) if !all_columns(projection.expr()) => {
                try_embed_projection(projection, filter)
            }
            _ => self.0.try_swapping_with_projection(projection),
        }
    }
}

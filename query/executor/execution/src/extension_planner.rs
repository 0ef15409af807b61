//! Makes physical nodes of our own logical ones.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::execution::context::QueryPlanner;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{LogicalPlan, UserDefinedLogicalNode};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{DefaultPhysicalPlanner, ExtensionPlanner, PhysicalPlanner};
use expressions::barrier::Barrier;
use expressions::gap_fill::GapFill;
use timelines::node::Spread;

use crate::apply::{self, Apply};
use crate::asof_join::{self, AsOfJoin};
use crate::barrier::BarrierExec;
use crate::first_rows::{self, FirstRows};
use crate::gap_fill;
use crate::lazy_conditions::lazy_plan;
use crate::opaque_terms::with_opaque_terms;
use crate::plan_nodes::PlannedPlan;
use crate::plan_template::values_template::ValuesTemplate;
use crate::timelines::exec as spread;
use crate::timelines::neighbours::seek_neighbours;
use crate::unordered_frames::with_serial_windows;
use crate::window_states::history::{mark_windowed, may_have_history};

/// DataFusion's planner, with our nodes.
#[derive(Debug)]
pub struct Planner;

impl QueryPlanner for Planner {
    crate::forward_async! {
        fn create_physical_plan<'a, 'b>(&self, plan: &'a LogicalPlan, session: &'b dyn Session)
            -> Arc<dyn ExecutionPlan> => physical_plan
    }
}

impl Planner {
    fn physical_plan<'a>(
        &self,
        plan: &'a LogicalPlan,
        session: &'a dyn Session,
    ) -> PlannedPlan<'a> {
        Box::pin(async move {
            let planner = DefaultPhysicalPlanner::with_extension_planners(vec![Arc::new(Nodes)]);
            let near = seek_neighbours(plan, session).await?;
            let plan = near.as_ref().unwrap_or(plan);
            let marked =
                may_have_history(plan)?.then(|| mark_windowed(plan.clone())).transpose()?;
            let plan = marked.as_ref().unwrap_or(plan);
            let lazy = lazy_plan(plan)?;
            let plan = lazy.as_ref().unwrap_or(plan);
            let opaque = with_opaque_terms(plan)?;
            let serial = with_serial_windows(plan, session)?;
            let session = serial.as_ref().map_or(session, |state| state);
            planner.create_physical_plan(opaque.as_ref().unwrap_or(plan), session).await
        })
    }
}

struct Nodes;

#[async_trait]
impl ExtensionPlanner for Nodes {
    async fn plan_extension(
        &self,
        _: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _: &[&LogicalPlan],
        inputs: &[Arc<dyn ExecutionPlan>],
        session: &dyn Session,
        context: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        if let (Some(node), [input]) = (node.as_any().downcast_ref::<GapFill>(), inputs) {
            return gap_fill::plan(node, Arc::clone(input), session, context).map(Some);
        }
        if let (Some(node), [input]) = (node.as_any().downcast_ref::<FirstRows>(), inputs) {
            return first_rows::plan(node, Arc::clone(input), session).map(Some);
        }
        if let (Some(node), [input]) = (node.as_any().downcast_ref::<Apply>(), inputs) {
            return apply::plan(node, Arc::clone(input), session, context).map(Some);
        }
        if let (Some(node), [input]) = (node.as_any().downcast_ref::<Spread>(), inputs) {
            return spread::plan(node, Arc::clone(input), session, context).map(Some);
        }
        if let (true, [input]) = (node.as_any().is::<Barrier>(), inputs) {
            return Ok(Some(Arc::new(BarrierExec(Arc::clone(input)))));
        }
        if let Some(node) = node.as_any().downcast_ref::<ValuesTemplate>() {
            return node.plan(session).map(Some);
        }
        match node.as_any().downcast_ref::<AsOfJoin>() {
            Some(node) => asof_join::plan(node, inputs, session).map(Some),
            None => Ok(None),
        }
    }
}

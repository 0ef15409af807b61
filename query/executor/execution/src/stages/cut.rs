//! An optimizer rule: where a plan is cut into stages.
//!
//! A chain of operators above a scan goes to the nodes that read, where it makes fewer rows of those it gets:
//! filters, partial aggregates, the first rows of an order. What lies above stays here, unless a
//! shuffle shares it among query nodes.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::execution::SessionState;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::analyze::AnalyzeExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use expressions::walk::Walk;

use crate::plan_nodes::recomputed;
use crate::rules::false_orders::AnyOrderExec;
use crate::stages::chain::ScanChain;
use crate::stages::round_trip::RoundTrip;
use crate::stages::shuffle::Shuffles;
use crate::stages::{QueryNodes, has_stages, shuffle_rows_min, stage_rows_min};

/// Cuts plans into stages.
pub(super) struct CutStages {
    nodes: QueryNodes,
    /// With the functions that other nodes know.
    known: SessionState,
}

impl std::fmt::Debug for CutStages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CutStages").field("own", &self.nodes.own).finish_non_exhaustive()
    }
}

impl PhysicalOptimizerRule for CutStages {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        options: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if plan.is::<AnalyzeExec>() {
            let analyzed: Result<Vec<_>> = plan
                .children()
                .into_iter()
                .map(|child| self.optimize(Arc::clone(child), options))
                .collect();
            return plan.replace_children(analyzed?, recomputed());
        }
        let round_trip = RoundTrip { known: &self.known, options };
        let shuffles = self.shuffles(round_trip);
        if let Some(shuffles) = &shuffles
            && let Some(shared) = shuffles.share(&plan, None)?
        {
            return Ok(Arc::new(CoalescePartitionsExec::new(shared)));
        }
        let cut = plan.transform_down(|plan| {
            // Its term runs again and again, a stage once.
            if plan.is::<RecursiveQueryExec>() {
                return Ok(Transformed::new(plan, false, TreeNodeRecursion::Jump));
            }
            if let Some(shuffles) = &shuffles
                && let Some(shared) = shuffles.below(&plan)?
            {
                return Ok(Transformed::new(shared, true, TreeNodeRecursion::Jump));
            }
            Ok(match self.stage(&plan, round_trip)? {
                Some(stage) => Transformed::new(stage, true, TreeNodeRecursion::Jump),
                None => Transformed::no(plan),
            })
        });
        let plan = cut.data()?;
        // What runs the stages gives one partition.
        if plan.output_partitioning().partition_count() > 1 && has_stages(&plan)? {
            return Ok(Arc::new(CoalescePartitionsExec::new(plan)));
        }
        Ok(plan)
    }

    fn name(&self) -> &'static str {
        "stages"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

impl CutStages {
    /// Makes the rule of a node; `known` has the functions that other nodes know.
    pub(super) fn new(nodes: QueryNodes, known: SessionState) -> Self {
        Self { nodes, known }
    }

    /// Returns the planner of shuffles, if the query may have any.
    fn shuffles<'a>(&self, round_trip: RoundTrip<'a>) -> Option<Shuffles<'a>> {
        let chosen = shuffle_rows_min(round_trip.options);
        let is_allowed = chosen.map_or_else(|| self.nodes.are_upgraded(), |rows| rows > 0);
        is_allowed.then(|| Shuffles {
            own: self.nodes.own,
            node_count: self.nodes.living().len(),
            rows_min: chosen.unwrap_or(1).max(stage_rows_min(round_trip.options)),
            asks_estimates: chosen.is_none(),
            round_trip,
        })
    }

    /// Returns the plan as a stage of the nodes that read; `None` where it had better run here.
    fn stage(
        &self,
        plan: &Arc<dyn ExecutionPlan>,
        round_trip: RoundTrip<'_>,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let Some(chain) = ScanChain::of(plan).filter(|chain| chain.reduces_rows) else {
            return Ok(None);
        };
        // What is above one partition may rely on there being no other.
        let is_small = plan.output_partitioning().partition_count() < 2
            || chain.scan.rows_elsewhere() < stage_rows_min(round_trip.options).max(1);
        // Nodes of 0.2.0 cannot read an `AnyOrderExec`.
        if is_small || plan.exists(|node| Ok(node.is::<AnyOrderExec>()))? || !round_trip.keeps(plan)
        {
            return Ok(None);
        }
        let stage = chain.divided(self.nodes.own)?;
        let order = stage.plan.output_ordering().cloned();
        stage.merged_by(order).gathered().map(Some)
    }
}

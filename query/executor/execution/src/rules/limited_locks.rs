//! A rule: `WHERE pg_try_advisory_lock(id) LIMIT n` stops locking once `n` rows have passed.
//!
//! Operators work on whole batches, and exchanges read ahead. So the operators from the calls up to
//! the filter become one, which runs them on no more rows at a time than are still wanted.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::async_scalar_function::AsyncFuncExpr;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::async_func::AsyncFuncExec;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, collect,
    execute_stream, replace_children_if_necessary,
};
use expressions::registry::{self, Role};
use expressions::walk::Walk;
use futures::{TryStreamExt, stream};

use crate::plan_nodes::only;

type Plan = Arc<dyn ExecutionPlan>;

/// Keeps a filter with a limit from locking rows that it does not return.
pub fn stop_at_limit(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    plan.transform_up(fused).data()
}

fn fused(filter: Plan) -> Result<Transformed<Plan>> {
    let Some(fetch) = filter.fetch().filter(|_| filter.is::<FilterExec>()) else {
        return Ok(Transformed::no(filter));
    };
    let is_step = |node: &Plan| {
        node.fetch().is_none()
            && (node.is::<ProjectionExec>()
                || node.is::<FilterExec>()
                || node.is::<AsyncFuncExec>())
    };
    let mut steps: Vec<Plan> = std::iter::successors(Some(Arc::clone(&filter)), |node| {
        Some(input_of(node)).filter(is_step)
    })
    .collect();
    let Some(lowest) = steps.iter().rposition(tries_lock) else {
        return Ok(Transformed::no(filter));
    };
    steps.truncate(lowest + 1);
    let properties = Arc::new(PlanProperties::new(
        EquivalenceProperties::new(filter.schema()),
        Partitioning::UnknownPartitioning(1),
        EmissionType::Incremental,
        Boundedness::Bounded,
    ));
    let input = input_of(&steps[lowest]);
    Ok(Transformed::yes(Arc::new(LimitedLocksExec { input, steps, fetch, properties })))
}

/// Returns the only input of a node, from below an exchange.
fn input_of(node: &Plan) -> Plan {
    let input = node.children()[0];
    if input.is::<RepartitionExec>() { input_of(input) } else { Arc::clone(input) }
}

fn tries_lock(node: &Plan) -> bool {
    let found = node.apply_expressions(&mut |expression| {
        let call = expression
            .downcast_ref::<AsyncFuncExpr>()
            .and_then(|call| call.func.downcast_ref::<ScalarFunctionExpr>());
        let is_lock =
            call.is_some_and(|call| registry::scalar(call.fun()).role == Some(Role::TryLock));
        Ok(if is_lock { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    matches!(found, Ok(TreeNodeRecursion::Stop))
}

#[derive(Clone, Debug)]
struct LimitedLocksExec {
    input: Plan,
    /// The filter and the operators below it. Their own inputs never run.
    steps: Vec<Plan>,
    fetch: usize,
    properties: Arc<PlanProperties>,
}

impl DisplayAs for LimitedLocksExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: fetch={}", self.name(), self.fetch)
    }
}

impl ExecutionPlan for LimitedLocksExec {
    fn name(&self) -> &'static str {
        "LimitedLocksExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.steps.iter().try_fold(TreeNodeRecursion::Continue, |before, step| {
            before.visit_sibling(|| step.apply_expressions(&mut *visit))
        })
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self { input: only(children)?, ..Self::clone(&self) }))
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = execute_stream(Arc::clone(&self.input), Arc::clone(&context))?;
        let untried = RecordBatch::new_empty(input.schema());
        let search =
            Search { input, untried, steps: self.steps.clone(), wanted_count: self.fetch, context };
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            self.schema(),
            stream::try_unfold(search, Search::advance),
        )))
    }
}

/// The state of a running [`LimitedLocksExec`].
struct Search {
    input: SendableRecordBatchStream,
    untried: RecordBatch,
    steps: Vec<Plan>,
    wanted_count: usize,
    context: Arc<TaskContext>,
}

impl Search {
    /// Returns the next rows that pass.
    async fn advance(mut self) -> Result<Option<(RecordBatch, Self)>> {
        while self.wanted_count > 0 {
            let count = self.untried.num_rows().min(self.wanted_count);
            if count == 0 {
                let Some(batch) = self.input.try_next().await? else { break };
                self.untried = batch;
                continue;
            }
            let tried = self.untried.slice(0, count);
            self.untried = self.untried.slice(count, self.untried.num_rows() - count);
            let mut plan: Plan =
                MemorySourceConfig::try_new_exec(&[vec![tried]], self.input.schema(), None)?;
            for step in self.steps.iter().rev() {
                plan = replace_children_if_necessary(Arc::clone(step), vec![plan])?;
            }
            let passed =
                concat_batches(&plan.schema(), &collect(plan, Arc::clone(&self.context)).await?)?;
            self.wanted_count -= passed.num_rows();
            if passed.num_rows() > 0 {
                return Ok(Some((passed, self)));
            }
        }
        Ok(None)
    }
}

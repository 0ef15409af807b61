//! The operator that makes pieces of summaries. Its input is sorted by the keys that tell series apart.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::Session;
use datafusion::common::tree_node::{TreeNodeIterator, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, UserDefinedLogicalNodeCore};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{
    Distribution, EquivalenceProperties, LexOrdering, OrderingRequirements, PhysicalExpr,
    PhysicalSortExpr, create_physical_expr,
};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, Partitioning,
    PlanProperties, ReplaceChildrenOptions,
};
use futures::{StreamExt, TryStreamExt, stream};
use timelines::calendar::Calendar;
use timelines::node::{Reports, Spread, TIME};
use timelines::options;
use timelines::run::Rule;

use super::spreader::Spreader;
use crate::plan_nodes::{only, recomputed};
use crate::table::context::{ScanContext, ScanNotices};

type Plan = Arc<dyn ExecutionPlan>;

#[derive(Clone, Debug)]
pub(super) struct SpreadExec {
    input: Plan,
    pub(super) keys_count: usize,
    pub(super) series_keys_count: usize,
    /// The place of the time, which the summaries follow.
    pub(super) time: usize,
    /// The rule of each summary, and the time until which its last values hold.
    pub(super) measures: Vec<(Rule, Arc<dyn PhysicalExpr>)>,
    pub(super) calendar: Calendar,
    pub(super) reports: Reports,
    pub(super) notices: ScanNotices,
    properties: Arc<PlanProperties>,
}

/// Makes the physical node.
pub(crate) fn plan(
    node: &Spread,
    input: Plan,
    session: &dyn Session,
    context: &PhysicalPlanningContext,
) -> Result<Plan> {
    let (schema, how) = (Arc::clone(node.schema().inner()), &node.how);
    let time = schema.index_of(TIME)?;
    let only_time = SchemaRef::new(Schema::new([Arc::clone(&schema.fields()[time])]));
    let columns = DFSchema::try_from(Arc::clone(&only_time))?;
    let compile =
        |expr: &Expr| create_physical_expr(expr, &columns, session.execution_props(), context);
    let measures =
        how.measures.iter().map(|(rule, until)| Ok((options::read(Some(rule))?, compile(until)?)));
    let roundings = how.roundings.iter().map(compile).collect::<Result<_>>()?;
    let scans = session.config().get_extension::<ScanContext>();
    Ok(Arc::new(SpreadExec {
        input,
        keys_count: how.keys_count,
        series_keys_count: how.series_keys_count,
        time,
        measures: measures.collect::<Result<_>>()?,
        calendar: Calendar::new(only_time, roundings, how.cuts.clone()),
        reports: how.reports,
        notices: scans.map(|scans| scans.notices.clone()).unwrap_or_default(),
        properties: Arc::new(PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        )),
    }))
}

impl DisplayAs for SpreadExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let roundings = Vec::from_iter(self.calendar.roundings.iter().map(ToString::to_string));
        write!(f, "SpreadExec: edges=[{}]", roundings.join(", "))
    }
}

impl ExecutionPlan for SpreadExec {
    fn name(&self) -> &'static str {
        "SpreadExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition])
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        let schema = self.input.schema();
        let key =
            |at| PhysicalSortExpr::new_default(Arc::new(Column::new(schema.field(at).name(), at)));
        vec![LexOrdering::new((0..self.series_keys_count).map(key)).map(Into::into)]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        let ends = self.measures.iter().map(|(_, until)| until);
        ends.chain(&self.calendar.roundings).apply_until_stop(visit)
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Plan>,
        _: ReplaceChildrenOptions,
    ) -> Result<Plan> {
        Ok(Arc::new(Self { input: only(children)?, ..Arc::unwrap_or_clone(self) }))
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        self.replace_children(children, recomputed())
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let memory = MemoryConsumer::new(self.name()).register(context.memory_pool());
        let spreader = Spreader::new(self.clone(), memory);
        let input = self.input.execute(partition, context)?.fuse();
        let rows = stream::try_unfold((input, spreader), |(mut input, mut spreader)| async {
            let batch = match spreader.next_pieces()? {
                Some(pieces) => Some(pieces),
                None => match input.try_next().await? {
                    Some(groups) => Some(spreader.add(&groups)?),
                    None => spreader.finish()?,
                },
            };
            Ok(batch.map(|batch| (batch, (input, spreader))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

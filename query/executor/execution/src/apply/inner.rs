//! The plan of an inner query, which is kept for all its runs.
//!
//! Physical plans are made when the query first runs, with the values of that run. A later run opens the scans that depend
//! on its values again, and takes a plan made for scans of the same layout. Where none fits it is planned anew.

use std::sync::Arc;

use cluster::Cluster;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue, Statistics};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use expressions::walk::WalkPlan;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use model::points::array_bytes;
use tokio::sync::Mutex;
use values::error::Error;

use crate::apply::parameters::{OuterValues, reads_parameters};
use crate::apply::seek::SeekQuery;
use crate::apply::sets::SetQuery;
use crate::apply::{Apply, is_volatile};
use crate::cancellation::interruptible;
use crate::plan_nodes::PlannedPlan;
use crate::plan_template::{filled, scans};
use crate::scan::TskvScanExec;
use crate::table::context::ScanContext;
use crate::table::{ReadOptions, TskvTable};
use crate::{scan_by, stages};

/// So many plans are kept, each for another layout of scans.
const PLANS_MAX: usize = 8;

/// Tells the tables of higher crates whose scans take filters with parameters, and read the [`OuterValues`] of each run.
/// It is an extension of the session's configuration.
#[derive(Debug)]
pub struct TakesParameters(pub fn(&dyn TableProvider) -> bool);

/// An inner query, ready to run.
#[derive(Debug)]
pub(super) struct InnerQuery {
    plan: LogicalPlan,
    /// Whether two runs with equal values may differ.
    pub(super) is_volatile: bool,
    /// Answers many outer rows at once, if the query allows that.
    pub(super) seeks: Option<SeekQuery>,
    /// Does the same for set-returning functions.
    pub(super) sets: Option<SetQuery>,
    pub(super) state: SessionState,
    values: OuterValues,
    /// Where its tables are read; `None` where it reads none of the cluster.
    cluster: Option<Arc<Cluster>>,
    /// Locked while a run goes on, for runs share the values.
    kept: Mutex<Vec<Arc<dyn ExecutionPlan>>>,
}

impl InnerQuery {
    pub(super) fn new(node: &Apply, session: &dyn Session) -> Result<Self> {
        let inner = node.inner.as_ref();
        let state = session.as_any().downcast_ref::<SessionState>();
        let mut state = state.ok_or_else(|| Error::internal("a session has a state"))?.clone();
        // A shared query runs only once, and may be large.
        let partitions = if node.shared.is_some() { state.config().target_partitions() } else { 1 };
        let mut config = state.config().clone().with_target_partitions(partitions);
        let options = config.options_mut();
        stages::forbid(options);
        // It would tell of the rows of an earlier run.
        options.optimizer.enable_topk_dynamic_filter_pushdown = false;
        let (values, mut cluster) = (OuterValues::default(), None);
        config.set_extension(Arc::new(values.clone()));
        let takes = config.get_extension::<TakesParameters>();
        *state.config_mut() = config;
        let plan = inner.clone();
        let plan = plan.rewrite_up_with_subqueries(&mut |node| {
            read_by(node, (&values, takes.as_deref()), &mut cluster)
        });
        let plan = state.optimizer().optimize(plan.data()?, &state, |_, _| {})?;
        let seeks = SeekQuery::of(node, &plan, &state);
        let sets = SetQuery::of(node, &plan, &state);
        // Storage is asked with the values themselves.
        let plan = plan.rewrite_up_with_subqueries(&mut |node| match node {
            LogicalPlan::TableScan(_) => Ok(Transformed::no(node)),
            node => values.read_by(node),
        });
        Ok(Self {
            plan: plan.data()?,
            is_volatile: is_volatile(inner),
            seeks,
            sets,
            state,
            values,
            cluster,
            kept: Mutex::default(),
        })
    }

    /// Runs the query with these values, until it has given so many rows.
    pub(super) fn rows(
        &self,
        values: Vec<ScalarValue>,
        rows_max: usize,
        context: Arc<TaskContext>,
    ) -> BoxFuture<'_, Result<Vec<RecordBatch>>> {
        Box::pin(async move {
            let mut kept = self.kept.lock().await;
            self.values.set(values);
            let plan = self.physical_plan(&mut kept, &context).await?;
            self.pass_notices_on();
            let memory = MemoryConsumer::new("inner query").register(context.memory_pool());
            let mut stream = execute_stream(plan, context)?;
            let (mut rows, mut count) = (Vec::new(), 0);
            while count < rows_max
                && let Some(batch) = stream.try_next().await?
            {
                memory.try_grow(batch.columns().iter().map(array_bytes).sum())?;
                count += batch.num_rows();
                rows.push(batch);
            }
            Ok(rows)
        })
    }

    /// Starts a query that reads no outer values.
    pub(super) fn stream(
        &self,
        context: Arc<TaskContext>,
    ) -> BoxFuture<'_, Result<SendableRecordBatchStream>> {
        Box::pin(async move {
            let plan = self.physical_plan(&mut Vec::new(), &context).await?;
            self.pass_notices_on();
            execute_stream(plan, context)
        })
    }

    /// Makes late notices of those that planning has given: the statement has sent its own already.
    pub(super) fn pass_notices_on(&self) {
        if let Some(scans) = self.state.config().get_extension::<ScanContext>() {
            scans.notices.take().into_iter().for_each(|text| scans.notices.add_late(text));
        }
    }

    async fn physical_plan(
        &self,
        kept: &mut Vec<Arc<dyn ExecutionPlan>>,
        context: &TaskContext,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        for plan in kept.iter() {
            if let Some(plan) = self.plan_again(plan, context).await? {
                return Ok(plan);
            }
        }
        let plan = self.state.query_planner().create_physical_plan(&self.plan, &self.state).await?;
        let plan = interruptible(plan)?;
        if kept.len() < PLANS_MAX && can_run_again(&plan) && self.has_all_scans(&plan)? {
            kept.push(Arc::clone(&plan));
        }
        Ok(plan)
    }

    /// Returns whether a plan has each scan that depends on values. One that found nothing may have become a constant,
    /// such as a count of 0, which is no answer for other values.
    fn has_all_scans(&self, plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
        let mut asked = 0;
        self.plan.inspect_with_subqueries(&mut |node| {
            if let LogicalPlan::TableScan(scan) = node
                && source_as_provider(&scan.source).is_ok_and(|table| table.is::<TskvTable>())
            {
                asked += usize::from(scan.filters.iter().any(reads_parameters));
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        let reads =
            |scan: &TskvScanExec| scan.reopening().is_some_and(|read| read.reads_parameters());
        Ok(scans(plan).iter().filter(|scan| reads(scan)).count() >= asked)
    }

    /// Returns a plan for the values as they are now; `None` where its scans have another layout.
    async fn plan_again(
        &self,
        plan: &Arc<dyn ExecutionPlan>,
        context: &TaskContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let options = ReadOptions {
            partitions_wanted: 1,
            stage_rows_min: usize::MAX,
            ..ReadOptions::of(context.session_config())
        };
        let mut opened = Vec::new();
        for scan in scans(plan) {
            let read = scan.reopening().filter(|read| read.reads_parameters());
            let (Some(read), Some(cluster)) = (read, &self.cluster) else {
                opened.push(scan);
                continue;
            };
            let again = read.open_for(&self.values.get(), cluster, &options).await?;
            let again = scan.like(again).filter(|again| again.layout() == scan.layout());
            let Some(again) = again else { return Ok(None) };
            opened.push(again);
        }
        filled(plan, &mut opened.into_iter(), None).map(Some)
    }
}

/// Returns whether a plan depends on the values of its run by its scans and its calls of `outer_value` alone.
fn can_run_again(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let is_fixed = |scan: &TskvScanExec| {
        let reads_parameters = scan.reopening().is_some_and(|read| read.reads_parameters());
        reads_parameters && (scan.is_known() || scan.has_left_out())
    };
    !plan.is::<RecursiveQueryExec>()
        && !plan.downcast_ref::<TskvScanExec>().is_some_and(is_fixed)
        && plan.children().into_iter().all(can_run_again)
}

/// Makes a scan one that may be asked with parameters.
fn read_by(
    node: LogicalPlan,
    (values, takes): (&OuterValues, Option<&TakesParameters>),
    cluster: &mut Option<Arc<Cluster>>,
) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::TableScan(mut scan) = node else { return Ok(Transformed::no(node)) };
    let Ok(provider) = source_as_provider(&scan.source) else {
        return Ok(Transformed::no(LogicalPlan::TableScan(scan)));
    };
    let table: Arc<dyn TableProvider> = match provider.downcast_ref::<TskvTable>() {
        Some(table) => {
            cluster.get_or_insert_with(|| Arc::clone(table.cluster()));
            Arc::new(table.for_outer(values.clone()))
        }
        None if takes.is_some_and(|takes| takes.0(provider.as_ref())) => provider,
        None => Arc::new(InnerTable(provider)),
    };
    scan.source = provider_as_source(table);
    Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
}

/// A table that is not asked with parameters: the query filters by itself.
#[derive(Debug)]
struct InnerTable(Arc<dyn TableProvider>);

impl TableProvider for InnerTable {
    fn schema(&self) -> SchemaRef {
        self.0.schema()
    }

    fn table_type(&self) -> TableType {
        self.0.table_type()
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let mut answers = self.0.supports_filters_pushdown(filters)?;
        for (answer, filter) in answers.iter_mut().zip(filters) {
            if reads_parameters(filter) {
                *answer = TableProviderFilterPushDown::Unsupported;
            }
        }
        Ok(answers)
    }

    fn statistics(&self) -> Option<Statistics> {
        self.0.statistics()
    }

    scan_by!(plan_scan);
}

impl InnerTable {
    fn plan_scan<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> PlannedPlan<'a> {
        self.0.scan(state, projection, filters, limit)
    }
}

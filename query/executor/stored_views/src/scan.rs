//! The operator that reads a view: the stored rows of unchanged windows, then the others by plans of their own.
//!
//! Those plans are no children of it. So the plan around it is the same whatever has changed, and can be cached.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue, Statistics};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
    ReplaceChildrenOptions, execute_stream,
};
use datafusion::prelude::SessionConfig;
use execution::scan::TskvScanExec;
use execution::table::{ReadOptions, bound};
use execution::{plan_template, stages};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use model::TimeRange;
use model::points::batch_bytes;
use ordinary_tables::read::{ColumnCache, ColumnKey, RowScans, in_schema};
use tokio::sync::OnceCell;

use crate::aggregation::column_at;
use crate::block;
use crate::changes::BOTTOM;
use crate::node::{NodeViews, extension};
use crate::ranges::Ranges;
use crate::rows::{ViewRows, physical_plan};
use crate::store::{Entry, Store};
use crate::window::{numbers, slice};

/// A query computes at most so many ranges of windows. Beyond that it computes some unchanged ones too.
const COMPUTED_RANGES_MAX: usize = 8;

type MakeState<'a> = &'a (dyn Fn() -> Result<SessionState> + Sync);

/// How a statement reads.
pub struct Reading<'a> {
    pub(crate) config: &'a SessionConfig,
    pub(crate) options: ReadOptions,
    pub(crate) rows: Arc<RowScans>,
    make_state: MakeState<'a>,
    state: OnceLock<Box<SessionState>>,
}

impl<'a> Reading<'a> {
    /// The state of the planner is made only if something has to be computed.
    pub fn new(
        config: &'a SessionConfig,
        options: ReadOptions,
        rows: Arc<RowScans>,
        make_state: MakeState<'a>,
    ) -> Self {
        Self { config, options, rows, make_state, state: OnceLock::new() }
    }

    pub(crate) fn of(state: &'a SessionState, make_state: MakeState<'a>) -> Result<Self> {
        let config = state.config();
        Ok(Self::new(config, ReadOptions::of(config), extension(config)?, make_state))
    }

    pub(crate) fn state(&self) -> Result<&SessionState> {
        if let Some(state) = self.state.get() {
            return Ok(state);
        }
        let mut state = (self.make_state)()?;
        let config = state.config_mut();
        stages::forbid(config.options_mut());
        config.set_extension(Arc::clone(&self.rows));
        if let Some(context) = &self.options.context {
            config.set_extension(Arc::clone(context));
        }
        Ok(self.state.get_or_init(|| Box::new(state)))
    }

    /// Opens a store. That comes before the rows are pinned, so that it is not ahead of them.
    pub(crate) async fn store(&self, rows: &ViewRows) -> Result<Store> {
        Store::open(rows.storable()?.0.table.cluster(), &rows.view).await
    }
}

/// What a query wants of a view.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) view: Arc<ViewRows>,
    pub(crate) columns: Vec<usize>,
    pub(crate) filters: Vec<Expr>,
}

/// Reads a materialized view.
#[derive(Clone, Debug)]
pub struct ViewScanExec {
    request: Arc<Request>,
    stored: Option<Arc<Stored>>,
    computed: Arc<Computed>,
    properties: Arc<PlanProperties>,
}

#[derive(Debug)]
struct Stored {
    store: Store,
    entries: Vec<Entry>,
    /// The windows that are wanted, and unchanged.
    windows: Ranges,
    cache: Arc<ColumnCache>,
}

#[derive(Debug, Default)]
struct Computed {
    plans: Vec<Arc<dyn ExecutionPlan>>,
    has_run: AtomicBool,
    /// Their rows, from the second run on: a subquery may read the view for each outer row.
    kept: OnceCell<(Vec<RecordBatch>, MemoryReservation)>,
}

impl ViewRows {
    /// Returns what the store gives a query, and the windows that it must compute.
    async fn divide(
        &self,
        filters: &[Expr],
        reading: &Reading<'_>,
    ) -> Result<(Option<Arc<Stored>>, Ranges)> {
        let all = Ranges::from_iter([TimeRange::ALL]);
        if !self.has_store {
            return Ok((None, all));
        }
        let (definition, node) = (self.storable()?.0, NodeViews::of(reading.config)?);
        let store = match reading.store(self).await {
            Ok(store) if store.head.fingerprint == definition.fingerprint => store,
            // The rows may be at hand while the table set is not.
            _ => {
                node.note_computed(self.view.id, TimeRange::EMPTY);
                return Ok((None, all));
            }
        };
        let wanted = self.wanted_by(filters);
        let changes = self.changes(&store, wanted, reading).await?;
        if !changes.windows.is_empty() || !changes.sides.is_empty() {
            node.note_computed(self.view.id, self.below(BOTTOM, changes.windows.hull()));
        }
        let mut entries = store.entries(wanted).await?;
        // The store has all rows that are not removed yet, and no downsampled ones.
        let hidden = definition.table.hidden_until(&reading.options);
        let hidden = hidden
            .map(|max| self.above(BOTTOM, TimeRange { max, ..TimeRange::ALL }))
            .filter(|hidden| {
                entries.first().is_some_and(|first| first.windows.overlaps(hidden))
                    || definition.table.is_downsampled()
            });
        let changed = changes.windows.with(hidden);
        let changed: Ranges = changed.iter().filter(|range| range.overlaps(&wanted)).collect();
        let changed = changed.at_most(COMPUTED_RANGES_MAX);
        let windows = changed.iter().fold(all.within(wanted), |rest, range| rest.without(range));
        entries.retain(|entry| windows.iter().any(|range| range.overlaps(&entry.windows)));
        let cache = extension(reading.config)?;
        Ok((Some(Arc::new(Stored { store, entries, windows, cache })), changed))
    }
}

impl ViewScanExec {
    pub(crate) async fn open(
        request: Arc<Request>,
        reading: &Reading<'_>,
        values: &[ScalarValue],
    ) -> Result<Self> {
        let Request { view, columns, filters } = request.as_ref();
        let filters = filters.iter().map(|filter| Ok(bound(filter, values)?.into_owned()));
        let filters = filters.collect::<Result<Vec<_>>>()?;
        let (stored, changed) = view.divide(&filters, reading).await?;
        let mut computed = Computed::default();
        for windows in Vec::from_iter(changed.iter()) {
            let rows = Arc::new(view.computing(windows, &filters, reading.state()?).await?);
            let list = columns.iter().map(|at| column_at(&rows, *at)).collect();
            let plan = LogicalPlan::Projection(Projection::try_new(list, rows)?);
            computed.plans.push(physical_plan(reading.state()?, &plan).await?);
        }
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(Arc::new(view.schema.project(columns)?)),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Ok(Self { request, stored, computed: Arc::new(computed), properties })
    }

    /// Opens the scan of a cached plan for another query.
    ///
    /// # Errors
    /// What the cluster or the planner says.
    pub fn reopened<'a>(
        &self,
        reading: &'a Reading<'a>,
        values: &'a [ScalarValue],
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(Self::open(Arc::clone(&self.request), reading, values))
    }

    /// Returns the scan without its snapshots, to be cached.
    #[must_use]
    pub fn emptied(&self) -> Self {
        Self { stored: None, computed: Arc::default(), ..self.clone() }
    }

    /// Returns whether another scan asks for the same rows.
    pub fn asks_same_as(&self, other: &Self) -> bool {
        let (own, other) = (&self.request, &other.request);
        (own.view.view.id, &own.columns, &own.filters)
            == (other.view.view.id, &other.columns, &other.filters)
    }

    /// Returns about how many rows it gives.
    pub fn rows_expected(&self) -> usize {
        let computed = self.computed.plans.iter().map(|plan| rows_read(plan).min(block::ROWS_MAX));
        self.rows_stored() + computed.sum::<usize>()
    }

    /// Returns whether it is soon done.
    pub fn reads_little(&self) -> bool {
        self.computed.plans.is_empty() && self.rows_stored() <= 2 * block::ROWS_MAX
    }

    fn entries(&self) -> &[Entry] {
        self.stored.as_ref().map_or(&[], |stored| &stored.entries)
    }

    fn rows_stored(&self) -> usize {
        self.entries().iter().map(|entry| entry.rows as usize).sum()
    }

    /// Returns the rows of a block that the query takes.
    async fn read_block(self, entry: Entry) -> Result<Vec<RecordBatch>> {
        let (Some(stored), Request { view, columns, .. }) = (&self.stored, self.request.as_ref())
        else {
            return Ok(Vec::new());
        };
        let places = [columns.as_slice(), &[view.storable()?.1.key]].concat();
        let columns = stored.columns(&entry, &places).await?;
        let rows = in_schema(&self.schema(), &columns, entry.rows as usize)?;
        let windows = numbers(&columns[places.len() - 1])?;
        let parts = stored.windows.iter().map(|range| slice(&rows, &windows, range));
        Ok(parts.filter(|rows| rows.num_rows() > 0).collect())
    }
}

/// Returns about how many rows the scans of series and of views in a plan decode.
pub(crate) fn rows_read(plan: &Arc<dyn ExecutionPlan>) -> usize {
    match (plan.downcast_ref::<TskvScanExec>(), plan.downcast_ref::<ViewScanExec>()) {
        (Some(scan), _) => scan.rows_decoded(),
        (_, Some(scan)) => {
            scan.rows_stored() + scan.computed.plans.iter().map(rows_read).sum::<usize>()
        }
        _ => plan.children().into_iter().map(rows_read).sum(),
    }
}

impl Stored {
    async fn columns(&self, entry: &Entry, places: &[usize]) -> Result<Vec<ArrayRef>> {
        let keys: Vec<_> = places.iter().map(|at| ColumnKey::of_block(entry.id, *at)).collect();
        if let Some(columns) = self.cache.columns(&keys) {
            return Ok(columns);
        }
        let columns = self.store.block(entry).await?.project(places)?.columns().to_vec();
        keys.into_iter().zip(&columns).for_each(|(key, values)| self.cache.put(key, values));
        Ok(columns)
    }
}

impl Computed {
    fn rows(self: Arc<Self>, context: Arc<TaskContext>) -> BoxStream<'static, Result<RecordBatch>> {
        if !self.has_run.swap(true, Ordering::Relaxed) {
            let run = move |plan| execute_stream(plan, Arc::clone(&context));
            return stream::iter(self.plans.clone()).map(run).try_flatten().boxed();
        }
        let kept = async move {
            let kept = self.kept.get_or_try_init(|| self.run_again(&context)).await;
            kept.map(|(rows, _)| stream::iter(rows.clone()).map(Ok))
        };
        stream::once(kept).try_flatten().boxed()
    }

    async fn run_again(
        &self,
        context: &Arc<TaskContext>,
    ) -> Result<(Vec<RecordBatch>, MemoryReservation)> {
        let memory = MemoryConsumer::new("changed windows").register(context.memory_pool());
        let mut all = Vec::new();
        for plan in &self.plans {
            let plan =
                plan_template::filled(plan, &mut plan_template::scans(plan).into_iter(), None)?;
            let mut batches = execute_stream(plan, Arc::clone(context))?;
            while let Some(rows) = batches.try_next().await? {
                memory.try_grow(batch_bytes(&rows))?;
                all.push(rows);
            }
        }
        Ok((all, memory))
    }
}

impl DisplayAs for ViewScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, blocks, plans) =
            (&self.request.view.view.name, self.entries().len(), &self.computed.plans);
        write!(f, "ViewScanExec: view={name}, blocks={blocks}, changed={}", plans.len())?;
        write!(f, ", source_rows={}", plans.iter().map(rows_read).sum::<usize>())
    }
}

impl ExecutionPlan for ViewScanExec {
    fn name(&self) -> &'static str {
        "ViewScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(
        self: Arc<Self>,
        _: Vec<Arc<dyn ExecutionPlan>>,
        _: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn with_new_children(
        self: Arc<Self>,
        _: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (scan, schema) = (self.clone(), self.schema());
        let stored =
            stream::iter(self.entries().to_vec()).then(move |entry| scan.clone().read_block(entry));
        let stored = stored.map_ok(|parts| stream::iter(parts).map(Ok)).try_flatten();
        let computed = Arc::clone(&self.computed).rows(context).map(move |rows| {
            rows.and_then(|rows| Ok(in_schema(&schema, rows.columns(), rows.num_rows())?))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stored.chain(computed))))
    }

    fn partition_statistics(&self, _: Option<usize>) -> Result<Arc<Statistics>> {
        let rows = Precision::Inexact(self.rows_expected());
        Ok(Arc::new(Statistics::new_unknown(&self.schema()).with_num_rows(rows)))
    }
}

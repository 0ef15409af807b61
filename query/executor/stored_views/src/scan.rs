//! The operator that reads a view: the stored rows of unchanged windows, then the others by plans of their own.
//!
//! Those plans are no children of it. So the plan around it is the same whatever has changed, and can be cached.

pub(crate) mod changed;
mod computed;
mod late;
mod stored;

use std::fmt;
use std::sync::{Arc, OnceLock};

use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue, Statistics};
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
    ReplaceChildrenOptions,
};
use datafusion::prelude::SessionConfig;
use execution::apply::parameters::{OuterValues, reads_parameters, with_values};
use execution::scan::TskvScanExec;
use execution::stages;
use execution::table::{ReadOptions, bound, computed};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use model::TimeRange;
use ordinary_tables::read::{RowScanExec, RowScans, in_schema};

use self::changed::{ChangedWindows, WindowPlans};
use self::computed::Computed;
use self::stored::Stored;
use crate::aggregation::column_at;
use crate::block;
use crate::changes::BOTTOM;
use crate::node::{NodeViews, extension};
use crate::ranges::Ranges;
use crate::rows::ViewRows;
use crate::store::Store;
use crate::zone_column::NULL_WINDOW;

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
        let mut state = self.state_with_stages()?;
        stages::forbid(state.config_mut().options_mut());
        Ok(self.state.get_or_init(|| Box::new(state)))
    }

    fn state_with_stages(&self) -> Result<SessionState> {
        let mut state = (self.make_state)()?;
        state.config_mut().set_extension(Arc::clone(&self.rows));
        if let Some(context) = &self.options.context {
            state.config_mut().set_extension(Arc::clone(context));
        }
        Ok(state)
    }

    /// Opens a store. That comes before the rows are pinned, so that it is not ahead of them.
    pub(crate) async fn store(&self, rows: &ViewRows) -> Result<Store> {
        Store::open(rows.storable()?.0.table.cluster(), &rows.view).await
    }
}

/// What a query wants of a view.
#[derive(Debug)]
pub(crate) struct Request {
    /// Random, so that caches can know it by this alone.
    pub(crate) id: u128,
    pub(crate) view: Arc<ViewRows>,
    pub(crate) columns: Vec<usize>,
    pub(crate) filters: Vec<Expr>,
    /// In a subquery, the values of the outer row that filters may compare with.
    pub(crate) outer: Option<Arc<OuterValues>>,
}

impl Request {
    /// Returns the wanted columns of some rows of the view.
    fn projected(&self, rows: LogicalPlan) -> Result<LogicalPlan> {
        let list = self.columns.iter().map(|at| column_at(&rows, *at)).collect();
        Ok(LogicalPlan::Projection(Projection::try_new(list, Arc::new(rows))?))
    }
}

/// Reads a materialized view.
#[derive(Clone, Debug)]
pub struct ViewScanExec {
    request: Arc<Request>,
    stored: Option<Arc<Stored>>,
    computed: Arc<Computed>,
    properties: Arc<PlanProperties>,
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
        let entries = store.entries(wanted).await?;
        // The store has all rows that are not removed yet, and no downsampled ones.
        let hidden = definition.table.hidden_until(&reading.options);
        let hidden = hidden
            .map(|max| self.above(BOTTOM, TimeRange { max, ..TimeRange::ALL }))
            .filter(|hidden| {
                entries.first().is_some_and(|first| first.windows.overlaps(hidden))
                    || definition.table.is_downsampled()
                    || self.lower.is_some()
            });
        let changed = changes.windows.with(hidden);
        let changed: Ranges = changed.iter().filter(|range| range.overlaps(&wanted)).collect();
        // Each range would compare the sides of a lower view again.
        let is_costly = self.lower.is_some() && !changes.sides.is_empty();
        let changed = changed.at_most(if is_costly { 1 } else { COMPUTED_RANGES_MAX });
        let windows = changed.iter().fold(all, |rest, range| rest.without(range));
        let mut stored = Stored::new(store, entries, windows, extension(reading.config)?);
        stored.narrow(self, filters);
        Ok((Some(Arc::new(stored)), changed))
    }
}

impl ViewScanExec {
    pub(crate) async fn open(
        request: Arc<Request>,
        reading: &Reading<'_>,
        values: &[ScalarValue],
        cache: Option<&dyn WindowPlans>,
    ) -> Result<Self> {
        if !request.view.would_be_torn(&reading.options) {
            let scan =
                Box::pin(Self::open_once(Arc::clone(&request), reading, values, cache)).await;
            if !request.view.may_be_torn(&reading.options).await {
                return scan;
            }
        }
        Box::pin(Self::open_anew(request, reading, values)).await
    }

    async fn open_once(
        request: Arc<Request>,
        reading: &Reading<'_>,
        values: &[ScalarValue],
        cache: Option<&dyn WindowPlans>,
    ) -> Result<Self> {
        let Request { view, columns, filters, .. } = request.as_ref();
        let filters = filters
            .iter()
            .filter(|filter| !reads_parameters(filter))
            .map(|filter| Ok(bound(filter, values)?.into_owned()));
        let filters = filters.collect::<Result<Vec<_>>>()?;
        let (stored, changed) = view.divide(&filters, reading).await?;
        let mut computed = Computed::default();
        // Any bound of the windows leaves out NULL, in a filter as in a changed range.
        let lacks_null_window = view.aggregation.zoned_key.is_some()
            && view.wanted_by(&filters) == TimeRange::ALL
            && changed.iter().all(|windows| windows != TimeRange::ALL);
        for windows in
            Vec::from_iter(changed.iter().chain(lacks_null_window.then_some(NULL_WINDOW)))
        {
            if let Some(cache) = cache
                && let Some(changed) = ChangedWindows::of(&request, windows, reading).await?
                && let Some(plan) = cache.plan(changed).await
            {
                computed.add_cached(plan)?;
            } else {
                let rows = view.computing(windows, &filters, reading.state()?).await?;
                computed.add(&request.projected(rows)?, reading).await?;
            }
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
        cache: &'a dyn WindowPlans,
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(Self::open(Arc::clone(&self.request), reading, values, Some(cache)))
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
        let computed = self.computed.plans().map(|plan| rows_read(plan).min(block::ROWS_MAX));
        self.rows_stored() + computed.sum::<usize>()
    }

    /// Returns whether it is soon done.
    pub fn reads_little(&self) -> bool {
        self.computed.reads_little() && self.rows_stored() <= 2 * block::ROWS_MAX
    }

    fn rows_stored(&self) -> usize {
        self.stored.as_ref().map_or(0, |stored| stored.rows_expected())
    }

    /// Returns the stored rows that one run takes.
    fn stored_rows(&self) -> Option<BoxStream<'static, Result<RecordBatch>>> {
        let mut stored = Stored::clone(self.stored.as_ref()?);
        if let Some(values) = self.request.outer.as_ref().map(|outer| outer.get()) {
            let known =
                |filter: &Expr| with_values(filter.clone(), Some(&values)).and_then(computed).ok();
            stored.narrow(
                &self.request.view,
                &Vec::from_iter(self.request.filters.iter().filter_map(known)),
            );
        }
        Some(stored.rows(Arc::clone(&self.request), self.schema()))
    }
}

/// Returns whether a plan is soon done: it reads few rows, of this node, and few row groups for them.
pub fn reads_little(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let scan = plan.downcast_ref::<TskvScanExec>();
    scan.is_none_or(TskvScanExec::reads_little)
        && plan.downcast_ref::<RowScanExec>().is_none_or(RowScanExec::reads_little)
        && plan.downcast_ref::<ViewScanExec>().is_none_or(ViewScanExec::reads_little)
        && plan.children().into_iter().all(reads_little)
}

/// Returns about how many rows the scans of series and of views in a plan decode.
pub(crate) fn rows_read(plan: &Arc<dyn ExecutionPlan>) -> usize {
    match (plan.downcast_ref::<TskvScanExec>(), plan.downcast_ref::<ViewScanExec>()) {
        (Some(scan), _) => scan.rows_decoded(),
        (_, Some(scan)) => scan.rows_stored() + scan.computed.plans().map(rows_read).sum::<usize>(),
        _ => plan.children().into_iter().map(rows_read).sum(),
    }
}

impl DisplayAs for ViewScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, blocks, plans) = (
            &self.request.view.view.name,
            self.stored.as_ref().map_or(0, |stored| stored.entries.len()),
            self.computed.plans(),
        );
        write!(f, "ViewScanExec: view={name}, blocks={blocks}, changed={}", plans.len())?;
        write!(f, ", source_rows={}", plans.map(rows_read).sum::<usize>())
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
        let (stored, schema) = (stream::iter(self.stored_rows()).flatten(), self.schema());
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

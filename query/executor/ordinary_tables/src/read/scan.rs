//! The scan of an ordinary table in a physical plan.
//!
//! It is opened at the start of each run, or, in a correlated subquery that an index serves, for each outer row.
//! For EXPLAIN it is opened without reading, and has an estimate in the place of its rows.

mod steps;

use std::borrow::Cow;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use cluster::Segment;
use cluster::census::Activity;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result as PlanResult, ScalarValue, Statistics};
use datafusion::physical_plan::metrics::{Count, Metric, MetricValue, MetricsSet};
use execution::scan::slices::in_slices;
use execution::table::context::ScanContext;
use execution::table::key_filter::{JoinKeys, KeyCondition, KeyFilter};

use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions,
};
use execution::apply::parameters::{OuterValues, with_values};
use execution::table::{bound, computed};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use values::error::{Error, Result};

use self::steps::{LOOKUP_ENTRIES_MAX, Steps};
use crate::access::{Access, PAGE_ENTRIES};
use crate::read::access_path::IndexedRows;
use crate::read::build_keys::BuildKeys;
use crate::read::index_ranges::RANGES_MAX;
use crate::read::late_lookup::LateLookup;
use crate::read::lookup::IndexReader;
use crate::read::segments::{Part, SegmentCounts};
use crate::read::{ColumnCache, OrdinaryRows, RowScans};
use crate::row::StoredRow;

/// So many rows are done with sooner than another thread starts.
pub(super) const ROWS_FEW: usize = 256;
/// So many keys of a join are looked up in an index, whatever the size of the table.
pub(super) const KEYS_FEW: usize = 16;
/// The same for a table of more than one page.
const KEYS_OF_LARGE_TABLE: usize = 64;
/// One lookup takes about as long as a scan of so many cached rows.
pub(super) const ROWS_FOR_LOOKUP: usize = 1_024;

/// What a scan reads.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) cache: Arc<ColumnCache>,
    pub(super) table: OrdinaryRows,
    pub(super) positions: Vec<usize>,
    pub(super) schema: SchemaRef,
    /// They may have parameters.
    pub(super) filters: Vec<Expr>,
    pub(super) build_keys: Vec<BuildKeys>,
    /// Where the rows are noted that a query locks, and which they are.
    pub(super) locking: Option<(Access, Option<Arc<dyn PhysicalExpr>>)>,
    /// Whether opening it may read no row.
    pub(super) is_only_shown: bool,
}

/// Rows that were read, and the way to the rest.
#[derive(Clone, Debug, Default)]
pub(super) struct Opened {
    index: Option<String>,
    first: Vec<RecordBatch>,
    rest: Arc<[Part]>,
    /// For each column, at most how many values the rest has.
    distinct_max: Vec<Option<usize>>,
    counts: SegmentCounts,
    output_rows: Count,
    /// Also those of indexes that were given up.
    index_entries: Count,
    /// Present if the keys of a hash join may still replace the rest by a lookup.
    late_lookup: Option<Arc<LateLookup>>,
    unread: Option<Arc<Unread>>,
    /// Present if it has read nothing, because the query may need only its first steps.
    steps: Option<Arc<Steps>>,
}

/// The rows that an index would find for a scan that is only shown.
#[derive(Debug)]
struct Unread {
    /// About how many they are.
    count: usize,
    /// Planning may run a part of the query after all, such as the bounds of `generate_series`.
    access: Access,
    filters: Vec<Expr>,
}

impl Opened {
    fn unread(count: usize, access: &Access, filters: &[Expr]) -> Self {
        let unread = Unread { count, access: access.clone(), filters: filters.to_vec() };
        Self { unread: Some(Arc::new(unread)), ..Self::default() }
    }

    fn has_read_all(&self) -> bool {
        self.rest.is_empty() && self.unread.is_none() && self.steps.is_none()
    }
}

/// Where the rows of a scan come from.
#[derive(Clone, Debug)]
pub(super) enum Rows {
    Opened(Opened),
    /// From an index, by the values of each outer row.
    PerRun {
        access: Access,
        values: OuterValues,
    },
}

/// Reads an ordinary table.
#[derive(Clone, Debug)]
pub struct RowScanExec {
    request: Arc<Request>,
    rows: Rows,
    properties: Arc<PlanProperties>,
}

impl Request {
    /// Reads the rows that an index finds, or a small table. The filters are the request's, with values; without
    /// all of them, the first rows of an order cannot be told.
    pub(super) fn open<'a>(
        &'a self,
        access: &'a Access,
        filters: &'a [Expr],
        key_filters: &'a [KeyFilter],
        values: &'a [ScalarValue],
    ) -> BoxFuture<'a, Result<Opened>> {
        Box::pin(async move {
            let table = &self.table;
            let has_ctid = self.positions.iter().any(|at| table.is_ctid(*at));
            let addressed = match has_ctid && !self.is_only_shown {
                true => Box::pin(table.addressed(access, filters, key_filters)).await?,
                false => None,
            };
            if let Some(ids) = table.selection.ids().or(addressed.as_deref()) {
                if self.is_only_shown {
                    return Ok(Opened::unread(ids.len(), access, filters));
                }
                let first = vec![self.batch(&table.listed_rows(access, ids).await?)?];
                return Ok(Opened { first, ..Opened::default() });
            }
            let demand = table.demand_with(values).filter(|_| filters.len() == self.filters.len());
            let mut demand = demand.as_deref();
            let mut all = Cow::Borrowed(filters);
            if !key_filters.is_empty() {
                all.to_mut().extend(self.key_lists(access, key_filters).await?);
            }
            let (paths, mut reader) = (table.paths(&all), IndexReader::new(access, table, &all));
            let step_index = self.step_index(access, &paths).await?;
            if let Some(stepwise) = table.stepwise.as_ref().filter(|_| step_index.is_some()) {
                // The steps serve that demand with fewer rows.
                demand.take_if(|demand| demand.source == stepwise.source);
                // What a lookup reads in vain would be a condition of the commit.
                reader.entries_max = if access.is_checked() { 0 } else { LOOKUP_ENTRIES_MAX };
            }
            // The path of a page must not depend on what is cached, or the next would not fit it.
            let is_page = demand.is_some_and(|demand| demand.is_page);
            reader.segment_reader = (!is_page && !self.needs_stored_rows()).then_some(self);
            reader.only_estimates = self.is_only_shown;
            let count_scan = |id, kind| {
                if !self.is_only_shown {
                    table.cluster.activity.add(id, kind, 1);
                }
            };
            let opened = match paths.rows(&reader, demand).await? {
                Some(IndexedRows { indexes, rows, segments, estimate, .. }) => {
                    count_scan(table.table.object_id(), Activity::IndexScans);
                    indexes.iter().for_each(|index| count_scan(index.id, Activity::IndexScans));
                    let opened = match (estimate, segments) {
                        (Some(count), _) => Opened::unread(count, access, filters),
                        (_, some @ Some(_)) => self.open_segments(access, some, filters).await?,
                        (None, None) => Opened { first: self.batches(&rows)?, ..Opened::default() },
                    };
                    let names: Vec<&str> =
                        indexes.iter().map(|index| index.name.as_str()).collect();
                    Opened { index: Some(names.join("+")), ..opened }
                }
                None if let Some((index, rows)) = step_index
                    && let Some(frozen) = access.frozen(table.table.id) =>
                {
                    let mut estimator = IndexReader::new(access, table, &all);
                    estimator.only_estimates = true;
                    let found = Box::pin(paths.rows(&estimator, None)).await?;
                    let rows = [rows, found.and_then(|found| found.estimate).unwrap_or(rows)];
                    let steps = Steps::new(frozen, [filters, &all], key_filters, values, rows);
                    Opened { index: Some(index), steps: Some(steps), ..Opened::default() }
                }
                None => {
                    count_scan(table.table.object_id(), Activity::FullScans);
                    let ranges = key_filters.iter().flat_map(KeyFilter::bounds);
                    let filters: Vec<Expr> = ranges.chain(filters.iter().cloned()).collect();
                    self.open_segments(access, self.segments(access).await?, &filters).await?
                }
            };
            Ok(Opened { index_entries: reader.entries_read.clone(), ..opened })
        })
    }

    /// Returns the keys of joins, as far as an index would find them sooner than a scan.
    async fn key_lists(&self, access: &Access, filters: &[KeyFilter]) -> Result<Vec<Expr>> {
        if let Some(lists) = filters.iter().map(|filter| filter.exact(KEYS_FEW)).collect() {
            return Ok(lists);
        }
        if self.is_only_shown {
            let conditions = filters.iter().flat_map(KeyFilter::conditions);
            return Ok(conditions.filter_map(KeyCondition::sample).collect());
        }
        let rows = match self.needs_stored_rows() {
            true => None,
            false => access.entries_about(self.table.all_rows()).await?,
        };
        let count_max = keys_worth_lookups(rows.unwrap_or(usize::MAX));
        Ok(filters.iter().flat_map(|filter| filter.narrowest(count_max)).collect())
    }

    /// Begins to read some segments, or else all stored rows. A page of rows is read at once, unless
    /// it is known that more follow.
    async fn open_segments(
        &self,
        access: &Access,
        segments: Option<Vec<Segment>>,
        filters: &[Expr],
    ) -> Result<Opened> {
        let mut opened = Opened::default();
        let mut parts = match segments {
            None => vec![Part::uncached(access.cursor(&self.table.all_rows()))],
            Some(segments) => {
                let parts = self.parts(access, &segments, filters);
                opened.counts.skipped.add(segments.len() - parts.len());
                opened.late_lookup = LateLookup::new(&self.table, access, filters, &parts);
                parts
            }
        };

        if let Some(only) = parts.first().filter(|_| parts.len() == 1 && !self.is_only_shown)
            && only.rows.is_none_or(|rows| rows <= PAGE_ENTRIES)
        {
            let (rows, rest) = self.read(only.clone(), &opened.counts).await?;
            opened.first.extend(Some(rows).filter(|rows| rows.num_rows() > 0));
            parts = Vec::from_iter(rest);
        } else {
            opened.distinct_max =
                self.positions.iter().map(|at| self.distinct_max(&parts, *at)).collect();
        }
        Ok(Opened { rest: parts.into(), ..opened })
    }

    fn batches(&self, rows: &[StoredRow]) -> Result<Vec<RecordBatch>> {
        rows.chunks(PAGE_ENTRIES).map(|rows| self.batch(rows)).collect()
    }

    pub(super) fn batch(&self, rows: &[StoredRow]) -> Result<RecordBatch> {
        if let Some((access, condition)) = &self.locking {
            for (key, row) in self.table.passing(rows, condition.as_ref())? {
                access.expect(&key, &row.value)?;
            }
        }
        self.table.batch(&self.positions, &self.schema, rows)
    }

    fn open_when_polled(
        self: Arc<Self>,
        access: Access,
        filters: Vec<Expr>,
    ) -> BoxStream<'static, Result<RecordBatch>> {
        let open = async move {
            let opened = self.open(&access, &filters, &[], &[]).await?;
            Ok::<_, Error>(self.stream(opened))
        };
        stream::once(open).try_flatten().boxed()
    }

    fn stream(self: Arc<Self>, mut opened: Opened) -> BoxStream<'static, Result<RecordBatch>> {
        if let Some(steps) = opened.steps.take() {
            return steps.all_rows(&self, opened);
        }
        if let Some(unread) = opened.unread {
            let request = Arc::new(Self { is_only_shown: false, ..Self::clone(&self) });
            return request.open_when_polled(unread.access.clone(), unread.filters.clone());
        }
        if let Some(lookup) = opened.late_lookup.take().filter(|_| !self.build_keys.is_empty()) {
            // A hash join asks for the first row when its build side is complete.
            let look_up = async move {
                let rows = lookup.rows(&self, &opened.distinct_max, &opened.index_entries).await?;
                if let Some(rows) = rows {
                    opened.first = self.batches(&rows)?;
                    opened.rest = Arc::default();
                }
                Ok::<_, Error>(self.stream(opened))
            };
            return stream::once(look_up).try_flatten().boxed();
        }
        let Opened { first, rest, counts, output_rows, .. } = opened;
        let parts: VecDeque<Part> = rest.iter().cloned().collect();
        let rest =
            stream::try_unfold((parts, self, counts), |(mut parts, request, counts)| async move {
                while parts.pop_front_if(|part| request.lacks_build_keys(part)).is_some() {
                    counts.skipped.add(1);
                }
                let Some(part) = parts.pop_front() else { return Ok::<_, Error>(None) };
                let (rows, rest) = request.read(part, &counts).await?;
                let rows =
                    request.build_keys.iter().try_fold(rows, |rows, keys| keys.filter(rows))?;
                rest.into_iter().for_each(|rest| parts.push_front(rest));
                Ok(Some((rows, (parts, request, counts))))
            });
        stream::iter(first)
            .map(Ok)
            .chain(in_slices(rest.boxed()))
            .inspect_ok(move |rows| output_rows.add(rows.num_rows()))
            .boxed()
    }
}

/// Returns how many keys of a join an index finds sooner than a scan of so many rows.
pub(super) fn keys_worth_lookups(rows: usize) -> usize {
    let least = if rows > PAGE_ENTRIES { KEYS_OF_LARGE_TABLE } else { KEYS_FEW };
    (rows / ROWS_FOR_LOOKUP).clamp(least, RANGES_MAX)
}

/// Returns filters with the values of a query's parameters.
pub(super) fn with_parameters(filters: &[Expr], values: &[ScalarValue]) -> PlanResult<Vec<Expr>> {
    filters.iter().map(|filter| Ok(bound(filter, values)?.into_owned())).collect()
}

/// Returns filters with the values of an outer row, or with some values of their types. One that fails for them is left
/// to the node above, which may never compute it.
pub(super) fn with_outer(filters: &[Expr], values: Option<&[ScalarValue]>) -> Vec<Expr> {
    let with = |filter: &Expr| with_values(filter.clone(), values).and_then(computed).ok();
    filters.iter().filter_map(with).collect()
}

impl RowScanExec {
    pub(super) fn new(request: Request, rows: Rows) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&request.schema)),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Self { request: Arc::new(request), rows, properties: Arc::new(properties) }
    }

    /// Returns whether a node is such a scan, and one of its columns is a unique key by itself.
    pub fn is_unique(node: &Arc<dyn ExecutionPlan>, column: usize) -> bool {
        let Some(Self { request, .. }) = node.downcast_ref::<Self>() else { return false };
        request
            .table
            .definition()
            .unique_index_within(|at| at == request.positions[column])
            .is_some()
    }

    /// Returns how many rows it gives, if all are read.
    pub fn rows_read(&self) -> Option<usize> {
        self.rows_expected()
            .filter(|_| matches!(&self.rows, Rows::Opened(opened) if opened.has_read_all()))
    }

    /// Returns about how many rows it gives, if that is known.
    pub fn rows_expected(&self) -> Option<usize> {
        let Rows::Opened(Opened { first, rest, unread, steps, .. }) = &self.rows else {
            return None;
        };
        first
            .iter()
            .map(|rows| Some(rows.num_rows()))
            .chain(unread.iter().map(|unread| Some(unread.count)))
            .chain(steps.iter().map(|steps| Some(steps.rows_expected)))
            .chain(rest.iter().map(|part| part.rows))
            .sum()
    }

    /// Returns whether all its rows are read, and few.
    pub fn reads_little(&self) -> bool {
        self.rows_read().is_some_and(|rows| rows <= ROWS_FEW)
    }

    /// Returns whether its filters name whole unique keys, if their parameters have these values.
    pub fn is_key_lookup(&self, values: &[ScalarValue]) -> bool {
        let Request { table, filters, .. } = self.request.as_ref();
        with_parameters(filters, values).is_ok_and(|filters| table.paths(&filters).fit().is_unique)
    }

    /// Returns its rows, if all are read and make one batch.
    pub fn only_batch(&self) -> Option<RecordBatch> {
        let Rows::Opened(opened @ Opened { first, .. }) = &self.rows else { return None };
        (first.len() <= 1 && opened.has_read_all()).then(|| {
            first.first().cloned().unwrap_or_else(|| RecordBatch::new_empty(self.schema()))
        })
    }

    /// Returns the scan without its rows and its snapshot, to be kept.
    #[must_use]
    pub fn emptied(&self) -> Self {
        let mut request = Request::clone(&self.request);
        request.table.key_filters = self.key_filters(&[]);
        Self { request: Arc::new(request), rows: Rows::Opened(Opened::default()), ..self.clone() }
    }

    /// Returns the scan without the rows that a key query has taken from it in its metrics.
    pub(super) fn counted_anew(mut self) -> Self {
        if let Rows::Opened(opened) = &mut self.rows {
            opened.output_rows = Count::new();
        }
        self
    }

    /// Returns whether an index could still find its rows by some values of a column.
    pub(super) fn can_look_up(&self, column: usize) -> bool {
        let Rows::Opened(Opened { late_lookup: Some(lookup), .. }) = &self.rows else {
            return false;
        };
        lookup.has_index(&self.request, column)
    }

    pub(super) fn joined_with(&self, keys: BuildKeys) -> Self {
        let mut scan = self.clone();
        Arc::make_mut(&mut scan.request).build_keys.push(keys);
        scan
    }

    fn key_filters(&self, keys: &JoinKeys) -> Vec<KeyFilter> {
        self.request.table.key_filters.iter().map(|filter| filter.with_keys(keys)).collect()
    }

    /// Opens the scan of a kept plan for another query, which locks no rows.
    ///
    /// # Errors
    /// A table that was altered; values for which a filter cannot be computed.
    pub fn reopened<'a>(
        &'a self,
        scans: &'a RowScans,
        context: &'a ScanContext,
        values: &'a [ScalarValue],
        keys: &'a JoinKeys,
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let request = &self.request;
            let (access, _) = scans.enter(&request.table, Some(context)).await?;
            let filters = with_parameters(&request.filters, values)?;
            let opened = request.open(&access, &filters, &self.key_filters(keys), values).await?;
            Ok(Self { rows: Rows::Opened(opened), ..self.clone() })
        })
    }

    /// Returns the scan of a kept plan with the rows of another of the same run, if they ask for the same.
    pub fn with_rows_of(&self, other: &Self) -> Option<Self> {
        other.answers(&self.request).then(|| Self { rows: other.rows.clone(), ..self.clone() })
    }

    /// Returns whether another scan asks for the same rows, whatever the keys of joins.
    pub fn asks_same_as(&self, other: &Self) -> bool {
        self.asks_for(&other.request)
    }

    /// Returns whether it has read what another request asks for.
    pub(super) fn answers(&self, other: &Request) -> bool {
        self.asks_for(other) && self.request.table.key_filters == other.table.key_filters
    }

    fn asks_for(&self, other: &Request) -> bool {
        let own = &self.request;
        Arc::ptr_eq(&own.table.table, &other.table.table)
            && (&own.table.demand, &own.positions, &own.schema)
                == (&other.table.demand, &other.positions, &other.schema)
            && own.table.selection == other.table.selection
            && own.table.stepwise == other.table.stepwise
            && own.filters == other.filters
    }
}

impl DisplayAs for RowScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let table = &self.request.table;
        write!(f, "RowScanExec: table={}", table.table.name)?;
        let Rows::Opened(Opened { index, rest, steps, .. }) = &self.rows else { return Ok(()) };
        if let Some(index) = index {
            write!(f, ", index={index}")?;
        }
        match KeyFilter::operands(&table.key_filters).filter(|_| self.request.is_only_shown) {
            Some(keys) => write!(f, ", lookup=[{keys}]"),
            None if index.is_none() => Ok(()),
            None if steps.is_some() => write!(f, ", in steps"),
            None if rest.is_empty() => write!(f, ", rows={}", self.rows_expected().unwrap_or(0)),
            None => write!(f, ", segments={}", rest.len()),
        }
    }
}

impl ExecutionPlan for RowScanExec {
    fn name(&self) -> &'static str {
        "RowScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> PlanResult<TreeNodeRecursion>,
    ) -> PlanResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(
        self: Arc<Self>,
        _: Vec<Arc<dyn ExecutionPlan>>,
        _: ReplaceChildrenOptions,
    ) -> PlanResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn with_new_children(
        self: Arc<Self>,
        _: Vec<Arc<dyn ExecutionPlan>>,
    ) -> PlanResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> PlanResult<SendableRecordBatchStream> {
        let request = Arc::clone(&self.request);
        let rows = match &self.rows {
            Rows::Opened(opened) => request.stream(opened.clone()),
            Rows::PerRun { access, values } => {
                let filters = with_outer(&request.filters, Some(&values.get()));
                request.open_when_polled(access.clone(), filters)
            }
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.map_err(Into::into))))
    }

    /// They are never exact, so that no plan depends on them for its answer: it may be used with other rows.
    fn partition_statistics(&self, _: Option<usize>) -> PlanResult<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.request.schema);
        if let (Some(rows), Rows::Opened(opened)) = (self.rows_expected(), &self.rows) {
            statistics.num_rows = Precision::Inexact(rows);
            if opened.has_read_all() {
                let bytes = opened.first.iter().map(RecordBatch::get_array_memory_size).sum();
                statistics.total_byte_size = Precision::Inexact(bytes);
            }
            for (column, count) in statistics.column_statistics.iter_mut().zip(&opened.distinct_max)
            {
                column.distinct_count =
                    count.map_or(Precision::Absent, |count| Precision::Inexact(count.min(rows)));
            }
        }
        Ok(Arc::new(statistics))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let Rows::Opened(Opened { counts, output_rows, index_entries, .. }) = &self.rows else {
            return None;
        };
        let SegmentCounts { skipped, cached, decoded } = counts.clone();
        let segments = [
            ("segments_skipped", skipped),
            ("segments_cached", cached),
            ("segments_decoded", decoded),
            ("index_entries", index_entries.clone()),
        ];
        let segments =
            segments.map(|(name, count)| MetricValue::Count { name: name.into(), count });
        let mut metrics = MetricsSet::new();
        for value in segments.into_iter().chain([MetricValue::OutputRows(output_rows.clone())]) {
            metrics.push(Arc::new(Metric::new(value, Some(0))));
        }
        Some(metrics)
    }
}

//! The leaf of every plan: scans of vnodes as an execution plan.
//!
//! Invariant: an ordering is declared only where every scan of a partition keeps it, for a false one
//! gives silently wrong answers.

mod ahead;
pub mod known;
mod narrowed;
mod reading;
mod seeks;
pub mod slices;
pub(crate) mod states;
mod statistics;
mod steps;
pub mod turns;
pub(crate) mod typed;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use cluster::{
    PinnedScan, Scan, ScanColumn, ScanRequest, SeriesFilter, StateRequest, ValueTest, VnodeScan,
};
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{DataType, Fields, Schema, SchemaRef};
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, Statistics, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{
    EquivalenceProperties, LexOrdering, Partitioning, PhysicalExpr, PhysicalSortExpr, expressions,
};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, SchedulingType};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions,
};
use model::time::{Span, exact_span};
use model::{ColumnId, NodeId, TableId, TimeRange};
use serde::{Deserialize, Serialize};

use crate::plan_nodes::recomputed;
use crate::scan::reading::Reading;
use crate::scan::states::{StateReading, StateUse};
use crate::table::TableRead;

/// Up to so many vnodes each is a partition of its own; above, they are read one after another in
/// [`PARTITIONS_FEW`] partitions.
const PARTITIONS_MAX: usize = 16;
const PARTITIONS_FEW: usize = 4;

/// A scan of fewer rows is not split.
const SPLIT_ROWS: usize = 65_536;
/// No more rows are worth another thread to work on, or to read them.
const SMALL_ROWS: usize = 8_192;
/// Where this part of the rows that are decoded comes, most batches are soon there.
const WANTED_SHARE: usize = 8;
/// From this many rows of each series on, folding a series costs less than hashing its rows.
const SERIES_ROWS_LONG: usize = 8;
/// From this many series on, the work for each of them is worth avoiding.
const SERIES_MANY: usize = 1_024;
/// The longest order that a scan declares: 256 tags and the time. Each projection of DataFusion compares all prefixes
/// of an order with each other.
const ORDERED_COLUMNS_MAX: usize = 257;

/// How a table is to be read.
#[derive(Clone, Debug)]
pub struct ScanOptions<'a> {
    /// The table's tags, in order.
    pub tags: &'a [String],
    /// The name of its time column.
    pub time: &'a str,
    /// The requested columns in their declared types, times in the session's zone.
    pub schema: SchemaRef,
    /// How many rows suffice.
    pub limit: Option<usize>,
    /// How many threads there are to read.
    pub partitions_wanted: usize,
    /// From how many rows on other nodes work on what they read, rather than send it.
    pub stage_rows_min: usize,
}

/// Reads a table.
#[derive(Clone, Debug)]
pub struct TskvScanExec {
    table: String,
    request: ScanRequest,
    schema: SchemaRef,
    partitions: Vec<Vec<Scan>>,
    limit: Option<usize>,
    /// Whether some rows lie in a cold store. It is never read by who polls, so that a cancel is noticed.
    pub is_cold: bool,
    /// For EXPLAIN, what a run would narrow by the keys of joins and subqueries.
    pub(crate) unknown_keys: Option<String>,
    /// Whether it may leave out rows that are not at an end of their series.
    last_rows: bool,
    /// Those ends, for EXPLAIN on the node that plans.
    ends: Vec<cluster::Ends>,
    /// Whether row groups that are known are not read.
    has_left_out: bool,
    /// Whether each batch has values of its own, for batches are held on to.
    is_held: bool,
    /// Whether who polls works on rows, all partitions at once.
    is_folded: bool,
    /// Whether its consumer gives the same result for any order of rows.
    any_order: bool,
    /// Whether its consumer takes free numerics as their stored texts.
    numeric_texts: bool,
    row_filter: Option<Arc<cluster::RowFilter>>,
    /// Whether the order that it declares is by the first tag, then time.
    by_first_tag: bool,
    origin: Origin,
    /// See [`ScanOptions::stage_rows_min`].
    stage_rows_min: usize,
    states: StateUse,
    buckets: (usize, usize),
    /// The node that reads, where the scan is a part of one that several nodes read.
    node: Option<NodeId>,
    statistics: Arc<Statistics>,
    /// How to read again, where that may be asked for.
    reopening: Option<Arc<TableRead>>,
    cache_use: CacheUse,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

/// What the partitions of a scan are parts of. Within a bucket, each series is in only one of them.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Origin {
    Vnode,
    Bucket,
    Other,
}

impl Origin {
    fn of(parts: &[cluster::ScanPart]) -> Self {
        // A sifted scan has other times of the same series.
        let is_shard = |part: &cluster::ScanPart| {
            part.times == parts[0].times && matches!(part.scan, Scan::Here(_) | Scan::There(_))
        };
        match parts.len() {
            1 => Self::Vnode,
            2.. if parts.iter().all(is_shard) => Self::Bucket,
            _ => Self::Other,
        }
    }
}

/// What a cached plan takes from a scan.
#[derive(Clone, Copy, Debug, PartialEq)]
enum CacheUse {
    None,
    Rows,
    /// Totals of all rows, which the statistics of each run may answer.
    Totals,
}

/// What of a scan a plan is made for: with another scan of this layout it is as good.
#[derive(Clone, Debug, PartialEq)]
pub struct ScanLayout {
    partitions: usize,
    orderings: Vec<LexOrdering>,
    pub is_small: bool,
    has_known_totals: bool,
    is_cold: bool,
    is_of_states: bool,
    tags_of_states: Option<usize>,
    separating_tags: Option<usize>,
}

/// A scan on its way to the node that reads it, but for its schema.
#[derive(Serialize, Deserialize)]
pub struct SentScan {
    table: String,
    id: TableId,
    columns: Vec<ScanColumn>,
    times: TimeRange,
    filter: SeriesFilter,
    values: Vec<ValueTest>,
    lookups: Vec<cluster::Lookup>,
    order: Vec<ColumnId>,
    limit: Option<usize>,
    last_rows: bool,
    buckets: (usize, usize),
    node: Option<NodeId>,
    partitions: Vec<Vec<PinnedScan>>,
    /// Columns the rows of each partition are in the order of.
    orderings: Vec<Vec<String>>,
}

impl TskvScanExec {
    /// Notes how to read again.
    pub(crate) fn reopened_by(self, read: TableRead) -> Self {
        Self { reopening: Some(Arc::new(read)), ..self }
    }

    /// Returns how to read again, where it was noted.
    pub fn reopening(&self) -> Option<&TableRead> {
        self.reopening.as_deref()
    }

    /// Returns what a plan depends on.
    pub fn layout(&self) -> ScanLayout {
        let (partitions, is_small) = (self.partitions.len(), self.is_small());
        ScanLayout {
            partitions,
            orderings: self.orderings(),
            is_small,
            has_known_totals: self.has_cached_totals() && self.is_known() && !is_small,
            is_cold: self.is_cold,
            is_of_states: self.is_of_states(),
            tags_of_states: self.tags_that_tell_states_apart().map(<[_]>::len),
            separating_tags: self.separating_tags().map(<[_]>::len),
        }
    }

    /// Returns whether its rows are about a batch at most.
    pub fn is_small(&self) -> bool {
        self.statistics.num_rows.get_value().is_some_and(|rows| *rows <= SMALL_ROWS)
    }

    /// Returns whether its rows are about a batch at most, and soon read.
    pub fn reads_little(&self) -> bool {
        self.partitions.iter().all(|scans| self.are_soon_read(scans))
    }

    fn are_soon_read(&self, scans: &[Scan]) -> bool {
        self.is_small() && !self.is_of_states() && scans.iter().all(Scan::reads_little)
    }

    /// Returns whether there is work for so many threads, each with about as many rows of this node, and most of what
    /// is decoded is wanted, so that no batch is long in coming: then threads of its own would but have rows change
    /// processors.
    fn keeps_busy(&self, threads: usize) -> bool {
        let of_partition = |scans: &Vec<Scan>| scans.iter().map(Scan::rows_expected).sum();
        let expected = self.partitions.iter().map(of_partition).collect::<Option<Vec<usize>>>();
        let Some(expected) = expected.filter(|_| self.is_folded && !self.last_rows) else {
            return false;
        };
        let (all, most) = (expected.iter().sum::<usize>(), expected.iter().max());
        let decoded = self.rows_decoded();
        !self.is_cold
            && !self.partitions.iter().flatten().any(Scan::is_elsewhere)
            && expected.len() >= threads
            && most.is_some_and(|most| 2 * most * threads <= 3 * all)
            && all * WANTED_SHARE >= decoded
    }

    /// Returns whether the series have many rows each, as far as is known.
    pub(crate) fn has_long_series(&self) -> bool {
        !self.last_rows && self.rows_expected() / self.series().max(1) >= SERIES_ROWS_LONG
    }

    /// Returns how many series are read.
    pub(crate) fn series(&self) -> usize {
        self.partitions.iter().flatten().map(|scan| scan.counts().series).sum()
    }

    pub(crate) fn has_many_series(&self) -> bool {
        self.series() >= SERIES_MANY
    }

    /// Returns whether a tag is read that is called so.
    pub(crate) fn has_tag(&self, name: &str) -> bool {
        self.schema.column_with_name(name).is_some_and(|(at, _)| self.is_tag(at))
    }

    /// Returns whether all is known of the rows without reading them.
    pub fn is_known(&self) -> bool {
        matches!(self.statistics.num_rows, Precision::Exact(_))
    }

    /// Returns whether row groups that are known are not read.
    pub(crate) fn has_left_out(&self) -> bool {
        self.has_left_out
    }

    /// Returns the scan without the rows it has pinned.
    pub fn emptied(&self) -> Self {
        let states = StateUse { history: None, ..self.states.clone() };
        Self { partitions: vec![Vec::new(); self.partitions.len()], states, ..self.clone() }
    }

    /// Returns another scan with the changes that physical rules have made to this one.
    pub fn like(&self, other: Self) -> Option<Self> {
        let other = Self { any_order: self.any_order, cache_use: self.cache_use, ..other };
        let other = Self { numeric_texts: self.numeric_texts, ..other };
        let other = if self.is_held { other.held() } else { other };
        let other = if self.by_first_tag { other.by_first_tag()? } else { other };
        match &self.states.query {
            Some(_) if other.last_rows => None,
            Some(query) => other.for_states(Arc::clone(query)).ok(),
            None => Some(other),
        }
    }

    /// Returns the scan for who holds on to its batches.
    pub fn held(self) -> Self {
        Self { is_held: true, ..self }
    }

    /// Returns the scan for who works on its rows, all partitions at once.
    pub(crate) fn folded(self) -> Self {
        Self { is_folded: true, ..self }
    }

    /// Returns the scan with those tags as dictionaries that `is_wanted` picks by their places: numbers of series,
    /// and each series' text once. `None` where it picks none, or rows come from other nodes or through a
    /// sieve. The metrics are shared.
    pub(crate) fn with_dictionaries(&self, is_wanted: impl Fn(usize) -> bool) -> Option<Self> {
        let are_wanted: Vec<bool> =
            (0..self.schema.fields().len()).map(|at| self.is_tag(at) && is_wanted(at)).collect();
        let has_strings = |scan: &Scan| matches!(scan, Scan::There(_) | Scan::Sifted(_));
        if !are_wanted.contains(&true) || self.partitions.iter().flatten().any(has_strings) {
            return None;
        }
        let mut scan = self.clone();
        scan.schema = dictionaries(&self.schema, &are_wanted);
        scan.request.schema = dictionaries(&self.request.schema, &are_wanted);
        scan.properties = properties(&scan.schema, self.partitions.len(), self.orderings());
        let schema = &scan.request.schema;
        scan.partitions.iter_mut().flatten().for_each(|scan| scan.in_schema(schema));
        Some(scan)
    }

    /// Returns what is read.
    pub fn request(&self) -> &ScanRequest {
        &self.request
    }

    /// Returns the node that reads, where the scan is a part of one that several nodes read.
    pub fn node(&self) -> Option<NodeId> {
        self.node
    }

    /// Returns about how many rows other nodes yield; 0 only if they have none.
    pub fn rows_elsewhere(&self) -> usize {
        // States are made where the rows are, so a stage would gain nothing.
        let scans = self.partitions.iter().flatten().filter(|_| !self.is_of_states());
        let rows =
            |scan: &Scan| scan.rows_expected().unwrap_or(usize::MAX).max(1).min(scan.rows_about());
        scans.filter(|scan| scan.is_elsewhere()).map(rows).sum()
    }

    /// Returns whether other nodes had better work on their rows than send them.
    pub(crate) fn is_worth_a_stage(&self) -> bool {
        self.rows_elsewhere() >= self.stage_rows_min.max(1)
    }

    /// Returns about how many rows it decodes.
    pub fn rows_decoded(&self) -> usize {
        self.partitions.iter().flatten().map(Scan::rows_about).sum()
    }

    /// Returns about how many rows will come, also from other nodes.
    pub(crate) fn rows_estimated(&self) -> usize {
        let no_states = StateRequest::new(None, Vec::new());
        let of_scan = |scan: &Scan| {
            // Another node sends its estimate with the share of its states.
            let reported = || Some(scan.state_share(&no_states)?.rows);
            scan.rows_expected().or_else(reported).unwrap_or_else(|| scan.rows_about())
        };
        if self.last_rows {
            self.series()
        } else {
            self.partitions.iter().flatten().map(of_scan).sum()
        }
    }

    /// Divides the scan among the nodes that read, this one first, with as many partitions each.
    pub(crate) fn by_node(&self, own: NodeId) -> Vec<Self> {
        let mut nodes: Vec<(NodeId, Vec<Scan>)> = vec![(own, Vec::new())];
        for scan in self.partitions.iter().flatten() {
            let at = scan.elsewhere().map_or(own, |(node, _)| node);
            match nodes.iter_mut().find(|(node, _)| *node == at) {
                Some((_, scans)) => scans.push(scan.clone()),
                None => nodes.push((at, vec![scan.clone()])),
            }
        }
        // Where an order is told every partition is one scan, and so it is here.
        let mut nodes: Vec<(NodeId, Vec<Vec<Scan>>)> =
            nodes.into_iter().map(|(node, scans)| (node, partition(scans))).collect();
        let most = nodes.iter().map(|(_, partitions)| partitions.len()).max().unwrap_or(1).max(1);
        nodes.iter_mut().for_each(|(_, partitions)| partitions.resize_with(most, Vec::new));
        let part = |(node, partitions)| Self {
            node: Some(node),
            partitions,
            statistics: Arc::new(Statistics::new_unknown(&self.schema)),
            properties: properties(&self.schema, most, self.orderings()),
            metrics: ExecutionPlanMetricsSet::new(),
            ..self.clone()
        };
        nodes.into_iter().map(part).collect()
    }

    fn orderings(&self) -> Vec<LexOrdering> {
        self.properties.equivalence_properties().oeq_class().iter().cloned().collect()
    }

    /// Returns the scan as it is sent to the node that reads all of it; `None` where that is this one.
    pub fn sent(&self) -> Option<SentScan> {
        let pinned = |scan: &Scan| scan.elsewhere().map(|(_, pinned)| pinned);
        let partitions = self.partitions.iter().map(|scans| scans.iter().map(pinned).collect());
        let name = |sort: &PhysicalSortExpr| {
            sort.expr.downcast_ref::<expressions::Column>().map(|column| column.name().to_owned())
        };
        let names = |ordering: &LexOrdering| ordering.iter().map(name).collect();
        Some(SentScan {
            table: self.table.clone(),
            id: self.request.table,
            columns: self.request.columns.clone(),
            times: self.request.times,
            filter: self.request.filter.clone(),
            values: self.request.values.clone(),
            lookups: self.request.lookups.clone(),
            order: self.request.order.clone(),
            limit: self.limit,
            last_rows: self.last_rows,
            buckets: self.buckets,
            node: self.node,
            partitions: partitions.collect::<Option<_>>()?,
            orderings: self.orderings().iter().map(names).collect::<Option<_>>()?,
        })
    }

    /// Makes the scan that another node sent; `find` gives what is pinned here.
    pub(crate) fn received(
        sent: SentScan,
        schema: SchemaRef,
        find: impl Fn(&PinnedScan) -> Result<Scan>,
    ) -> Result<Self> {
        let found = |scans: &Vec<PinnedScan>| scans.iter().map(&find).collect();
        let partitions: Vec<Vec<Scan>> =
            sent.partitions.iter().map(found).collect::<Result<_>>()?;
        let mut orderings = Vec::new();
        for ordering in &sent.orderings {
            let columns: Vec<&str> = ordering.iter().map(String::as_str).collect();
            orderings.extend(ascending(&schema, &columns)?);
        }
        let request = ScanRequest {
            table: sent.id,
            columns: sent.columns,
            schema: Arc::clone(&schema),
            times: sent.times,
            filter: sent.filter,
            values: sent.values,
            lookups: sent.lookups,
            order: sent.order,
        };
        Ok(Self {
            table: sent.table,
            request,
            limit: sent.limit,
            ends: Vec::new(),
            is_cold: false,
            unknown_keys: None,
            last_rows: sent.last_rows,
            has_left_out: false,
            is_held: false,
            is_folded: false,
            any_order: false,
            numeric_texts: false,
            row_filter: None,
            by_first_tag: false,
            origin: Origin::Other,
            stage_rows_min: usize::MAX,
            states: StateUse::default(),
            buckets: sent.buckets,
            node: sent.node,
            statistics: Arc::new(Statistics::new_unknown(&schema)),
            reopening: None,
            cache_use: CacheUse::None,
            properties: properties(&schema, partitions.len(), orderings),
            partitions,
            schema,
            metrics: ExecutionPlanMetricsSet::new(),
        })
    }

    /// Makes the node.
    pub fn new(
        table: &str,
        request: ScanRequest,
        scans: cluster::Scans,
        options: ScanOptions<'_>,
    ) -> Result<Self> {
        let ScanOptions { tags, time, schema, limit, partitions_wanted, stage_rows_min } = options;
        let buckets = (scans.buckets, scans.buckets_all);
        let mut parts = scans.parts;
        parts.retain(|part| part.scan.counts().series > 0);
        parts.retain(|part| request.lookups.is_empty() || part.scan.rows_about() > 0);
        let origin = Origin::of(&parts);
        let mut parts = Vec::from_iter(parts.into_iter().map(|part| part.scan));
        if let Some(limit) = limit {
            parts.iter_mut().for_each(|scan| scan.limit(limit));
        }
        let statistics = statistics::statistics(&request, &schema, &parts, limit);
        let partitions = partition(split(parts, partitions_wanted, limit));
        let orderings = ordering(&schema, &partitions, tags, time)?;
        let mut scan = Self {
            table: table.to_owned(),
            request,
            limit,
            ends: Vec::new(),
            is_cold: scans.is_cold,
            unknown_keys: None,
            last_rows: false,
            has_left_out: false,
            is_held: false,
            is_folded: false,
            any_order: false,
            numeric_texts: false,
            row_filter: None,
            by_first_tag: false,
            origin,
            stage_rows_min,
            states: StateUse::default(),
            buckets,
            node: None,
            statistics,
            reopening: None,
            cache_use: CacheUse::None,
            properties: properties(&schema, partitions.len(), Vec::new()),
            partitions,
            schema,
            metrics: ExecutionPlanMetricsSet::new(),
        };
        // Of a scan with one partition the planner makes one step; the first of two can be done elsewhere.
        if scan.partitions.len() == 1 && partitions_wanted > 1 && scan.is_worth_a_stage() {
            scan.partitions.push(Vec::new());
        }
        scan.properties = properties(&scan.schema, scan.partitions.len(), orderings);
        Ok(scan)
    }
}

/// Returns a schema whose wanted fields are dictionaries of texts.
fn dictionaries(schema: &SchemaRef, are_wanted: &[bool]) -> SchemaRef {
    let numbered = DataType::Dictionary(Box::new(DataType::UInt32), Box::new(DataType::Utf8));
    let fields = schema.fields().iter().zip(are_wanted).map(|(field, is_wanted)| match is_wanted {
        true => Arc::new(field.as_ref().clone().with_data_type(numbered.clone())),
        false => Arc::clone(field),
    });
    let fields: Fields = fields.collect();
    Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone()))
}

fn properties(
    schema: &SchemaRef,
    partitions: usize,
    orderings: Vec<LexOrdering>,
) -> Arc<PlanProperties> {
    let equivalences = EquivalenceProperties::new_with_orderings(Arc::clone(schema), orderings);
    let partitioning = Partitioning::UnknownPartitioning(partitions);
    let (emission, bounds) = (EmissionType::Incremental, Boundedness::Bounded);
    let properties = PlanProperties::new(equivalences, partitioning, emission, bounds);
    Arc::new(properties.with_scheduling_type(SchedulingType::Cooperative))
}

/// Splits scans by series, so that there are as many as threads to read them.
fn split(scans: Vec<Scan>, wanted: usize, limit: Option<usize>) -> Vec<Scan> {
    let parts = wanted.div_ceil(scans.len().max(1));
    if parts < 2 || limit.is_some_and(|limit| limit < SPLIT_ROWS) {
        return scans;
    }
    let scans = scans.into_iter().flat_map(|scan| {
        let rows = scan.rows_expected().unwrap_or_else(|| scan.rows_about());
        let parts = parts.min(rows / SPLIT_ROWS).max(1);
        scan.split(parts)
    });
    scans.collect()
}

fn partition(scans: Vec<Scan>) -> Vec<Vec<Scan>> {
    if scans.len() <= PARTITIONS_MAX {
        let mut partitions: Vec<_> = scans.into_iter().map(|scan| vec![scan]).collect();
        if partitions.is_empty() {
            partitions.push(Vec::new());
        }
        return partitions;
    }
    let per_partition = scans.len().div_ceil(PARTITIONS_FEW);
    let mut scans = scans.into_iter();
    let chunks = std::iter::from_fn(|| {
        let chunk: Vec<_> = scans.by_ref().take(per_partition).collect();
        (!chunk.is_empty()).then_some(chunk)
    });
    chunks.collect()
}

/// Returns the order of each partition's rows: by tags, then time, as far as those are read; by time too
/// where there is one series in all.
fn ordering(
    schema: &SchemaRef,
    partitions: &[Vec<Scan>],
    tags: &[String],
    time: &str,
) -> Result<Vec<LexOrdering>> {
    if partitions.iter().any(|scans| scans.len() > 1) {
        return Ok(Vec::new());
    }
    let single = |scan: &Scan| scan.counts().series <= 1;
    let mut orderings = Vec::new();
    if partitions.iter().flatten().all(Scan::is_ordered) {
        let mut columns: Vec<&str> = tags.iter().map(String::as_str).collect();
        columns.push(time);
        columns.truncate(ORDERED_COLUMNS_MAX);
        let is_read = |name: &str| schema.fields().find(name).is_some();
        columns.truncate(columns.iter().take_while(|name| is_read(name)).count());
        orderings.extend(ascending(schema, &columns)?);
    }
    // Of several partitions only one order may be told: merged by one of two, they keep but that one, and
    // the planner would believe in both.
    if partitions.len() == 1
        && partitions.iter().flatten().all(single)
        && schema.index_of(time).is_ok()
    {
        orderings.extend(ascending(schema, &[time])?);
    }
    Ok(orderings)
}

fn ascending(schema: &SchemaRef, columns: &[&str]) -> Result<Option<LexOrdering>> {
    let options = SortOptions { descending: false, nulls_first: false };
    let sort = |name: &&str| Ok(PhysicalSortExpr::new(expressions::col(name, schema)?, options));
    Ok(LexOrdering::new(columns.iter().map(sort).collect::<Result<Vec<_>>>()?))
}

impl TskvScanExec {
    /// Returns the name of the time column, if it is read.
    pub(crate) fn time_name(&self) -> Option<&str> {
        let at = self.request.columns.iter().position(|column| *column == ScanColumn::Time)?;
        Some(self.request.schema.field(at).name())
    }

    /// Returns the names of the tags that are read.
    pub fn tags(&self) -> Vec<String> {
        let columns = self.request.columns.iter().zip(self.request.schema.fields());
        let tags = columns.filter(|(column, _)| matches!(column, ScanColumn::Tag(_)));
        tags.map(|(_, field)| field.name().clone()).collect()
    }
}

impl DisplayAs for TskvScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let vnodes: usize = self.partitions.iter().map(Vec::len).sum();
        write!(
            f,
            "TskvScanExec: table={}, buckets={} of {}, vnodes={vnodes}, series={}",
            self.table,
            self.buckets.0,
            self.buckets.1,
            self.series()
        )?;
        if let Some(node) = self.node {
            write!(f, ", node={node}")?;
        } else {
            let scans = self.partitions.iter().flatten();
            let nodes: BTreeSet<NodeId> =
                scans.filter_map(Scan::elsewhere).map(|(node, _)| node).collect();
            if !nodes.is_empty() {
                let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
                write!(f, ", rows_of_nodes=[{}]", nodes.join(", "))?;
            }
        }
        self.unknown_keys.iter().try_for_each(|keys| write!(f, ", lookup=[{keys}]"))?;
        if let Some(limit) = self.limit {
            write!(f, ", limit={limit}")?;
        }
        if self.last_rows {
            write!(f, ", {}", self.ends_name())?;
        }
        for (is_set, name) in [
            (self.reads_in_any_order(), "any_order"),
            (self.numeric_texts, "numeric_texts"),
            (self.has_left_out, "without_known_row_groups"),
        ] {
            if is_set {
                write!(f, ", {name}")?;
            }
        }
        if let Some(StateReading { step_ns, rows, history }) = self.states.reading {
            let step = exact_span(step_ns.map_or(Span::Infinite, Span::Ns));
            write!(f, ", window_states=[step={step}, rows={rows}")?;
            if history > 0 {
                write!(f, ", downsampled_vnodes={history}")?;
            }
            write!(f, "]")?;
        }
        let columns: Vec<&str> =
            self.request.schema.fields().iter().map(|field| field.name().as_str()).collect();
        let name_of = |field: ColumnId| {
            let is_it =
                |column: &ScanColumn| matches!(column, ScanColumn::Field(id, _) if *id == field);
            columns.get(self.request.columns.iter().position(is_it)?).copied()
        };
        for name in self.request.lookups.iter().filter_map(|lookup| name_of(lookup.column)) {
            write!(f, ", index={name}")?;
        }
        if !self.request.values.is_empty() {
            let told = self.request.values.iter().filter_map(|test| {
                Some(format!(
                    "{} {} {}",
                    name_of(test.column)?,
                    test.comparison.sign(),
                    test.number
                ))
            });
            write!(f, ", values=[{}]", told.collect::<Vec<_>>().join(", "))?;
        }
        if let Some(filter) = &self.row_filter {
            let names = Vec::from_iter(filter.fields().iter().filter_map(|(id, _)| name_of(*id)));
            write!(f, ", read_first=[{}]", names.join(", "))?;
        }
        write!(f, ", columns=[{}]", columns.join(", "))
    }
}

impl ExecutionPlan for TskvScanExec {
    fn name(&self) -> &'static str {
        "TskvScanExec"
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
        children: Vec<Arc<dyn ExecutionPlan>>,
        _: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if children.is_empty() { Ok(self) } else { internal_err!("a scan has no children") }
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
        let mut scans = self.partitions.get(partition).cloned().unwrap_or_default();
        if self.reads_in_any_order() {
            narrowed::local(&mut scans).for_each(VnodeScan::allow_any_order);
        }
        self.pass_on_row_filter(&mut scans, context.session_config().options());
        let threads = context.session_config().target_partitions();
        let is_short = self.are_soon_read(&scans);
        let found = (&self.schema, scans);
        let how = (self.limit, self.is_held);
        let mut reading = Reading::new(found, how, (&self.metrics, partition));
        reading.numeric_texts = self.numeric_texts;
        if self.is_of_states() {
            reading.count_states((&self.metrics, partition));
        }
        if is_short {
            return Ok(reading.in_place());
        }
        let rows = if self.keeps_busy(threads) { reading.in_place() } else { reading.ahead() };
        Ok(Box::pin(RecordBatchStreamAdapter::new(rows.schema(), slices::in_slices(rows))))
    }

    fn partition_statistics(&self, partition: Option<usize>) -> Result<Arc<Statistics>> {
        match partition {
            None => Ok(Arc::clone(&self.statistics)),
            Some(_) => Ok(Arc::new(Statistics::new_unknown(&self.schema))),
        }
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}

//! User tables: their schema, and the scans of a query.

mod changes;
pub mod context;
pub(crate) mod declared;
pub mod early_reads;
pub(crate) mod ends;
mod hidden_chunks;
pub mod key_filter;
pub mod key_scan;
mod lookups;
mod nearest_buckets;
pub(crate) mod pushdown;
mod regions;
pub mod tag_tests;
mod terms;
pub mod time_bounds;
pub mod unsealed;
pub(crate) mod value_tests;

use std::borrow::Cow;
use std::cell::LazyCell;
use std::sync::{Arc, OnceLock};

use cluster::state_rows::{SourcePlace, StateSource};
use cluster::{
    Cluster, ReadFrom, ReadMark, ScanColumn, ScanPart, ScanRequest, Scans, SeriesFilter,
};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue, project_schema};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::prelude::SessionConfig;
use expressions::walk::Walk;
use model::{ColumnKind, DatabaseId, TableId, TableSchema, TimeRange};
use values::error::Error;
use values::parameter::placeholder;

use crate::apply::parameters::{OuterValues, reads_parameters, with_values};
use crate::plan_nodes::PlannedPlan;
use crate::scan::states::StateUse;
use crate::scan::{ScanOptions, TskvScanExec};
use crate::scan_by;
use crate::stages::{read_from, stage_rows_min};
use crate::storage_error::storage_error;
use crate::table::context::{OpenedScan, ScanContext, StoredRows, TransactionScans};
use crate::table::early_reads::EarlyReads;
use crate::table::key_filter::{JoinKeys, KeyCondition, KeyFilter};
use crate::window_states::history::{self, History};

/// A table of rows in tskv.
#[derive(Clone, Debug)]
pub struct TskvTable {
    table: ReadTable,
    cluster: Arc<Cluster>,
    bound: BoundValues,
    /// The values of the parameters in filters, where an inner query reads the table.
    outer: Option<OuterValues>,
}

/// What is known of a table that is read.
#[derive(Clone, Debug)]
pub(crate) struct ReadTable {
    database: Arc<meta::Database>,
    table: Arc<TableSchema>,
    schema: SchemaRef,
    /// Whether the query may group it by windows of time, and so read what outlives the TTL.
    reads_history: bool,
    /// Whether it yields the expired rows that are still stored, and no downsampled states.
    reads_hidden: bool,
    /// Whether the query has not asked for these times, so that it misses no downsampled ones.
    is_outside_range: bool,
    /// The materialized view that is computed from these rows alone.
    unsealed_view: Option<TableId>,
    key_filters: Vec<KeyFilter>,
    ends: Option<ends::NeededEnds>,
}

/// What a query reads of a table: with it the table can be read again, with other constants.
#[derive(Clone, Debug)]
pub struct TableRead {
    table: ReadTable,
    projection: Option<Vec<usize>>,
    filters: Vec<Expr>,
    limit: Option<usize>,
}

/// Where and in how many parts a query reads.
#[derive(Clone, Debug)]
pub struct ReadOptions {
    /// What the scans of the query share.
    pub context: Option<Arc<ScanContext>>,
    /// Which replicas.
    pub from: ReadFrom,
    /// How many threads there are to read.
    pub partitions_wanted: usize,
    /// From how many rows on other nodes work on what they read, rather than send it.
    pub stage_rows_min: usize,
    /// Whether the plan is only shown, so that no row may be read for it.
    pub is_only_shown: bool,
}

impl ReadOptions {
    /// Returns what a session says of it.
    pub fn of(session: &SessionConfig) -> Self {
        Self {
            context: session.get_extension(),
            from: read_from(session.options()),
            partitions_wanted: session.target_partitions(),
            stage_rows_min: stage_rows_min(session.options()),
            is_only_shown: EarlyReads::are_barred(session),
        }
    }

    fn transaction(&self) -> Option<&TransactionScans> {
        self.context.as_ref()?.transaction.as_ref()
    }

    /// Returns whether several scans of one table are sure to see the same commits. That holds for
    /// those which are opened before their view is confirmed.
    fn scans_agree(&self) -> bool {
        self.context.as_ref().is_some_and(|context| !context.view.is_confirmed())
    }

    /// Returns the catalog that tells which buckets its scans find, and which of them are downsampled.
    fn catalog(&self, cluster: &Cluster) -> Arc<meta::Catalog> {
        let late = self.context.as_ref().and_then(|context| context.view.catalog_of_late_scans());
        late.unwrap_or_else(|| cluster.catalog())
    }

    fn for_cluster(&self) -> cluster::ReadOptions<'_> {
        cluster::ReadOptions {
            from: self.from,
            held: self.transaction().map_or(&[], |transaction| &transaction.held),
            view: self.context.as_ref().map(|context| context.view.as_ref()),
        }
    }

    fn tell_transaction(
        &self,
        (database, table): (DatabaseId, TableId),
        times: TimeRange,
        mark: &ReadMark,
    ) {
        if let Some(transaction) = self.transaction() {
            transaction.observer.opened(OpenedScan {
                database,
                table,
                times,
                mark: Some(mark.clone()),
            });
        }
    }
}

/// The values that parameters of a query stand for while it is planned, once they are known: of a filter
/// that compares with one, storage can tell by the value whether it answers it.
#[derive(Clone, Debug, Default)]
pub struct BoundValues {
    constants: Arc<OnceLock<Vec<ScalarValue>>>,
    with_subqueries: Arc<OnceLock<Vec<ScalarValue>>>,
}

impl BoundValues {
    /// Makes them known, once.
    pub fn set(&self, values: Vec<ScalarValue>) {
        self.constants.get_or_init(|| values);
    }

    /// Adds the values of subqueries, once. Returns all.
    pub fn extend(&self, values: &[ScalarValue]) -> &[ScalarValue] {
        let constants = self.known().unwrap_or_default();
        self.with_subqueries.get_or_init(|| [constants, values].concat())
    }

    /// Returns them, if they are known.
    pub fn known(&self) -> Option<&[ScalarValue]> {
        self.with_subqueries.get().or(self.constants.get()).map(Vec::as_slice)
    }
}

impl TableProvider for TskvTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.table.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let values = self.bound_values();
        let answered = |filter: &&Expr| {
            if self.outer.is_some() && reads_parameters(filter) {
                // A value that is not known yet may be NULL, or another that storage cannot compare with.
                let any = computed(with_values((*filter).clone(), None)?)?;
                return Ok(match self.table.push(&any) {
                    Some(_) => TableProviderFilterPushDown::Inexact,
                    None => TableProviderFilterPushDown::Unsupported,
                });
            }
            Ok(match self.table.push(bound(filter, values)?.as_ref()) {
                Some(pushed)
                    if pushed.values.is_empty() && pushed.lookup.is_none() && !pushed.is_loose =>
                {
                    TableProviderFilterPushDown::Exact
                }
                Some(_) => TableProviderFilterPushDown::Inexact,
                None => TableProviderFilterPushDown::Unsupported,
            })
        };
        filters.iter().map(answered).collect()
    }

    scan_by!(plan_scan);
}

impl TskvTable {
    fn plan_scan<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> PlannedPlan<'a> {
        Box::pin(async move {
            let (mut table, projection) = (self.table.clone(), projection.cloned());
            let (filters, rest): (_, Vec<_>) =
                filters.iter().cloned().partition(|one| table.is_still_pushed(one));
            let limit = limit.filter(|_| rest.is_empty());
            table.ends.take_if(|_| !rest.is_empty());
            let read = TableRead { table, projection, filters, limit };
            let options = &ReadOptions::of(state.config());
            if let Some(outer) = &self.outer {
                let scan = read.open_for(&outer.get(), &self.cluster, options).await?;
                return pushdown::filtered(scan, rest, state);
            }
            let values = self.bound.known();
            let scan = read.open(&self.cluster, options, values.unwrap_or_default()).await?;
            let scan = scan.ok_or_else(|| Error::internal("a filter was said to be answered"))?;
            let scan = match values {
                Some(_) => scan.for_kept_plan(read.with_keys(&[]).into_owned()),
                None => scan,
            };
            pushdown::filtered(scan, rest, state)
        })
    }

    /// Makes a table whose rows are given in a schema: the table's own, but for the zone of times.
    pub fn new(
        (database, table): (Arc<meta::Database>, Arc<TableSchema>),
        schema: SchemaRef,
        cluster: Arc<Cluster>,
        bound: BoundValues,
    ) -> Self {
        Self {
            table: ReadTable {
                database,
                table,
                schema,
                reads_history: false,
                reads_hidden: false,
                is_outside_range: false,
                unsealed_view: None,
                key_filters: Vec::new(),
                ends: None,
            },
            cluster,
            bound,
            outer: None,
        }
    }

    /// Returns the table as an inner query reads it, whose parameters have these values.
    pub(crate) fn for_outer(&self, outer: OuterValues) -> Self {
        let (table, cluster) = (self.table.clone(), Arc::clone(&self.cluster));
        Self { table, cluster, bound: BoundValues::default(), outer: Some(outer) }
    }

    /// Returns the table as an aggregation by windows of time reads it.
    pub(crate) fn with_history(&self) -> Self {
        Self { table: ReadTable { reads_history: true, ..self.table.clone() }, ..self.clone() }
    }

    /// Returns the table as it is read for the neighbours of a query's range.
    pub(crate) fn outside_range(mut self) -> Self {
        self.table.is_outside_range = true;
        self
    }

    /// Returns whether its database has a TTL or a downsampled bucket.
    pub(crate) fn may_have_history(&self) -> bool {
        let database = &self.table.database;
        database.expires_rows()
            || database.expired.hidden_before(self.table.table.id).is_some()
            || database.expired.has_state_rows(self.table.table.id)
            || self.cluster.catalog().has_thin_buckets(database.id)
    }

    /// Returns whether states of it outlive its rows, or will.
    pub fn is_downsampled(&self) -> bool {
        self.table.is_downsampled(&self.cluster)
    }

    /// Returns whether a column is a numeric field that all states have which outlive the rows.
    pub(crate) fn outlives_rows(&self, name: &str) -> bool {
        let ReadTable { database, table, .. } = &self.table;
        let Some(column) = table.column(name) else { return false };
        let has_field = |kept: &meta::Retained| match &kept.states {
            meta::States::Set(of, set) if *of == table.id => {
                set.fields.iter().any(|field| field.0 == column.id)
            }
            _ => true,
        };
        matches!(column.kind, ColumnKind::Field(of) if of.arrow().is_numeric())
            && self.cluster.catalog().retained(database.id).iter().all(has_field)
    }

    /// Returns whether tags, times, extremes or a value index find the rows of a join's keys.
    pub fn finds_keys(&self, condition: &KeyCondition) -> bool {
        self.table.finds_keys(condition)
    }

    /// Returns the table as one side of a join reads it.
    #[must_use]
    pub fn narrowed_by(&self, filter: KeyFilter) -> Self {
        let mut narrowed = self.clone();
        narrowed.table.key_filters.push(filter);
        narrowed
    }

    /// Returns the way to the rows.
    pub fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// Returns the values that the parameters of its query stand for.
    pub fn bound_values(&self) -> &[ScalarValue] {
        self.bound.known().unwrap_or_default()
    }

    /// Returns the name of the time column.
    pub(crate) fn time_name(&self) -> &str {
        self.table.table.time_name()
    }

    /// Returns what kind of column a name is.
    pub fn kind_of(&self, name: &str) -> Option<ColumnKind> {
        self.table.table.column(name).map(|column| column.kind)
    }
}

impl TableRead {
    /// Returns the read for the keys that joins have in one run of a plan.
    pub fn with_keys(&self, keys: &JoinKeys) -> Cow<'_, Self> {
        let mut read = Cow::Borrowed(self);
        for (at, filter) in self.table.key_filters.iter().enumerate() {
            read.to_mut().table.key_filters[at] = filter.with_keys(keys);
        }
        read
    }

    /// Returns whether another asks the same of storage, for the same bound values.
    pub fn asks_same_as(&self, other: &Self) -> bool {
        let of = |read: &Self| (read.projection.clone(), read.filters.clone(), read.limit);
        self.table.table.id == other.table.table.id
            && self.table.reads_hidden == other.table.reads_hidden
            && self.table.ends == other.table.ends
            && of(self) == of(other)
    }

    /// Returns whether a filter compares with a parameter of an inner query.
    pub(crate) fn reads_parameters(&self) -> bool {
        self.filters.iter().any(reads_parameters)
    }

    /// Begins to read for the values of an inner query's parameters. Filters that storage cannot answer with these
    /// values are left out: the query filters by itself.
    pub(crate) async fn open_for(
        &self,
        outer: &[ScalarValue],
        cluster: &Arc<Cluster>,
        options: &ReadOptions,
    ) -> Result<TskvScanExec> {
        let mut filters = Vec::new();
        for filter in &self.filters {
            if !reads_parameters(filter) {
                filters.push(filter.clone());
                continue;
            }
            let filter = computed(with_values(filter.clone(), Some(outer))?)?;
            if self.table.push(&filter).is_some() {
                filters.push(filter);
            }
        }
        let scan = Self { filters, ..self.clone() }.open(cluster, options, &[]).await?;
        let scan = scan.ok_or_else(|| Error::internal("a filter was said to be answered"))?;
        Ok(scan.reopened_by(self.clone()))
    }

    /// Begins to read. `None` where storage cannot answer a filter with these values.
    ///
    /// # Errors
    /// What the cluster says.
    pub async fn open(
        &self,
        cluster: &Arc<Cluster>,
        options: &ReadOptions,
        bound_values: &[ScalarValue],
    ) -> Result<Option<TskvScanExec>> {
        let Some(request) = self.request(bound_values)? else { return Ok(None) };
        let read = self.before_later_drops(cluster, options);
        read.open_request(request, cluster, options, bound_values).await.map(Some)
    }

    /// Lets a scan that was planned after its snapshot see the rows that a drop or a shorter TTL has hidden in between.
    fn before_later_drops(&self, cluster: &Cluster, options: &ReadOptions) -> Cow<'_, Self> {
        let (planned, mut read) = (&self.table.database, Cow::Borrowed(self));
        if let Some(then) = options.context.as_ref().and_then(|it| it.view.catalog_of_late_scans())
            && let Some(earlier) = then.database_by_id(planned.id).filter(|it| *it != planned)
            // The drops of its own transaction are not in the shared catalog.
            && cluster.catalog().database_by_id(planned.id) == Some(planned)
        {
            read.to_mut().table.database = Arc::clone(earlier);
        }
        read
    }

    async fn open_request(
        &self,
        mut request: ScanRequest,
        cluster: &Arc<Cluster>,
        options: &ReadOptions,
        bound_values: &[ScalarValue],
    ) -> Result<TskvScanExec> {
        let ReadTable { database, table, schema, .. } = &self.table;
        let (asked, now) = (request.times, cluster.old_by_ns());
        let reads_expired = self.table.reads_expired(options);
        let min = if reads_expired { i64::MIN } else { database.visible_from(table.id, now) };
        let alive = TimeRange { min, ..TimeRange::ALL };
        request.times = asked.intersect(&alive);
        let is_sifted = database.expired.hidden_before(table.id).is_some()
            || self.table.stored_rows(options) == StoredRows::Dropped;
        let mut scans = match self.needed_rows(&request, bound_values) {
            _ if is_sifted => {
                Box::pin(self.sifted_scans(cluster, options, &mut request, asked)).await?
            }
            Some(ends) => {
                Box::pin(self.nearest_scans(cluster, options, &request, ends, bound_values)).await?
            }
            None => self.scans_of_regions(cluster, options, &request, bound_values).await?,
        };
        let history = self.history(cluster, options, &request, &mut scans, asked, now).await?;
        let tags: Vec<String> = table.tags().map(|tag| tag.name.clone()).collect();
        let bucket_times =
            scans.parts.iter().fold(TimeRange::EMPTY, |all, part| all.hull(&part.times));
        let bucket_starts = scans.parts.iter().map(|part| part.times.min).collect();
        let shown_keys =
            options.is_only_shown.then(|| KeyFilter::operands(&self.table.key_filters));
        let options = ScanOptions {
            tags: &tags,
            time: table.time_name(),
            schema: project_schema(schema, self.projection.as_ref())?,
            limit: self.limit,
            partitions_wanted: options.partitions_wanted,
            stage_rows_min: options.stage_rows_min,
        };
        let mut scan = TskvScanExec::new(&table.name, request, scans, options)?;
        scan.unknown_keys = shown_keys.flatten();
        let (is_on, unused) = (!database.options.windows_off, StateUse::default());
        let key_tags = table.columns.iter().filter(|one| one.kind == ColumnKind::Tag);
        let key_tags = (!table.keyless).then(|| key_tags.map(|one| one.id).collect());
        let states = StateUse {
            is_on,
            asked,
            bucket_times,
            bucket_starts,
            tags,
            key_tags,
            history,
            ..unused
        };
        let scan = if self.table.key_filters.is_empty() { scan } else { scan.estimated() };
        self.seek_ends(scan.with_state_use(states), bound_values)
    }

    /// Returns what the table has only as states within the `asked` times. It takes the scans of
    /// downsampled buckets out of those of the rows.
    async fn history(
        &self,
        cluster: &Cluster,
        options: &ReadOptions,
        request: &ScanRequest,
        scans: &mut Scans,
        asked: TimeRange,
        now: i64,
    ) -> Result<Option<History>> {
        let ReadTable { database, table, .. } = &self.table;
        let reads_expired = self.table.reads_expired(options);
        let first_row = if reads_expired { i64::MIN } else { database.visible_from(table.id, now) };
        let catalog = options.catalog(cluster);
        let is_thin = |part: &mut ScanPart| history::kept_in(&catalog, table, part).is_some();
        let thin: Vec<ScanPart> = scans.parts.extract_if(.., is_thin).collect();
        let expired = TimeRange { max: asked.max.min(first_row.saturating_sub(1)), ..asked };
        let bands = match asked.min < first_row {
            true => history::bands(&catalog, table, expired, now),
            false => Vec::new(),
        };
        let state_rows = history::state_rows(&catalog, database, table, asked, now);
        let mut history = History::new(&catalog, (table, asked), &bands, thin, state_rows)
            .filter(|_| !reads_expired && !self.table.is_outside_range);
        if let Some(history) = &mut history {
            for band in bands.iter().filter(|_| self.table.reads_history) {
                let request = ScanRequest { times: band.times, ..request.clone() };
                let parts = Box::pin(self.scans(cluster, options, &request)).await?.parts;
                history.add(&catalog, table, Some(band), parts);
            }
            if self.table.reads_history {
                let source = StateSource {
                    table,
                    place: SourcePlace::Cluster(cluster, options.for_cluster()),
                };
                history.open_state_rows(source, request).await.map_err(storage_error)?;
            }
            history.is_open = self.table.reads_history;
            let mut parts = scans.parts.iter().filter(|part| part.scan.counts().series > 0);
            let late = parts.find(|part| matches!(part.scan, cluster::Scan::Sifted(_)));
            history.late_from_ns = late.map(|part| part.times.min.max(request.times.min));
            options.context.iter().for_each(|context| context.notices.add(history.notice()));
            self.table.tell_of_uncommitted_rewrite(&catalog, options);
        }
        Ok(history)
    }

    /// Returns what is asked of storage, whatever the TTL. `None` where it cannot answer a filter with these values.
    fn request(&self, bound_values: &[ScalarValue]) -> Result<Option<ScanRequest>> {
        let (table, projection) = (&self.table.table, self.projection.as_ref());
        let all: Vec<usize> = (0..table.columns.len()).collect();
        let columns = projection.unwrap_or(&all).iter().map(|at| {
            let column = &table.columns[*at];
            match column.kind {
                ColumnKind::Time => ScanColumn::Time,
                ColumnKind::Tag => ScanColumn::Tag(column.id),
                ColumnKind::Field(value_type) => ScanColumn::Field(column.id, value_type),
            }
        });
        let (mut times, mut filter) = (TimeRange::ALL, SeriesFilter::default());
        let (mut values, mut lookups) = (Vec::new(), Vec::new());
        let mut answered = self.table.push_keys();
        for one in &self.filters {
            let Some(pushed) = self.table.push(bound(one, bound_values)?.as_ref()) else {
                return Ok(None);
            };
            answered.push(pushed);
        }
        for pushed in answered {
            times = pushed.times.map_or(times, |range| times.intersect(&range));
            filter.terms.extend(pushed.tags.terms);
            filter.tests.extend(pushed.tags.tests);
            values.extend(pushed.values);
            lookups.extend(pushed.lookup);
        }
        Ok(Some(ScanRequest {
            table: table.id,
            columns: columns.collect(),
            schema: project_schema(&declared::stored_schema(table), projection)?,
            times,
            filter,
            values,
            lookups,
            order: table.tags().map(|tag| tag.id).collect(),
        }))
    }

    /// Pins the scans of a request, and tells the transaction of them.
    async fn scans(
        &self,
        cluster: &Cluster,
        options: &ReadOptions,
        request: &ScanRequest,
    ) -> Result<Scans> {
        let database = self.table.database.id;
        let scans = cluster
            .scan_with(database, request, options.for_cluster())
            .await
            .map_err(storage_error)?;
        self.table.check_unsealed(cluster, options).await?;
        options.tell_transaction((database, request.table), request.times, &scans.mark);
        Ok(scans)
    }
}

/// Puts values in the stead of a filter's parameters, and computes what then is constant.
pub fn bound<'a>(filter: &'a Expr, values: &[ScalarValue]) -> Result<Cow<'a, Expr>> {
    let value = |expr| match &expr {
        Expr::Placeholder(Placeholder { id, .. }) => {
            match placeholder(id).and_then(|number| values.get(number - 1)) {
                Some(value) => Ok(Transformed::yes(Expr::Literal(value.clone(), None))),
                None => Ok(Transformed::no(expr)),
            }
        }
        _ => Ok(Transformed::no(expr)),
    };
    if values.is_empty() || !filter.exists(|expr| Ok(matches!(expr, Expr::Placeholder(_))))? {
        return Ok(Cow::Borrowed(filter));
    }
    computed(filter.clone().transform_up(value).data()?).map(Cow::Owned)
}

/// Computes what is constant in a filter.
///
/// # Errors
/// A constant that cannot be computed.
pub fn computed(filter: Expr) -> Result<Expr> {
    let simplifier = LazyCell::new(|| ExprSimplifier::new(SimplifyContext::default()));
    let compute = |expr: Expr| {
        if matches!(expr, Expr::Literal(..)) || expr.any_column_refs() {
            return Ok(Transformed::no(expr));
        }
        // Drivers send small integers in narrow types, and a simplifier takes long to set up.
        if let Expr::Cast(cast) = &expr
            && let Some(number) = cast.expr.as_literal()
            && (number.data_type().is_integer() && cast.field.data_type().is_integer())
        {
            return Ok(Transformed::yes(Expr::Literal(
                number.cast_to(cast.field.data_type())?,
                None,
            )));
        }
        Ok(Transformed::new(simplifier.simplify(expr)?, true, TreeNodeRecursion::Jump))
    };
    filter.transform_down(compute).data()
}

impl ReadTable {
    fn is_downsampled(&self, cluster: &Cluster) -> bool {
        let (Self { database, table, .. }, catalog) = (self, cluster.catalog());
        catalog.has_thin_buckets(database.id)
            || database.expired.has_state_rows(table.id)
            || (database.expires_rows()
                && catalog.retained(database.id).iter().any(|one| one.states.are_of(table.id)))
    }

    /// Says so if windows are missing because storage finds them only by the committed catalog.
    fn tell_of_uncommitted_rewrite(&self, committed: &meta::Catalog, options: &ReadOptions) {
        let Self { database, table, .. } = self;
        if let Some(context) = options.context.as_ref().filter(|_| self.reads_history)
            && database.expired.table(table.id).is_some()
            && committed.table_by_id(table.id).is_none_or(|one| one.is_copy())
        {
            let text = format!(
                "table \"{}\" is rewritten: its oldest times are left out until COMMIT",
                table.name
            );
            context.notices.add(Arc::new(Some(text).into()));
        }
    }
}

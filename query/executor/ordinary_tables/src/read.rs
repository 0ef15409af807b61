//! An ordinary table as DataFusion sees it.
//!
//! A scan takes its snapshot at the start of a run. Rows that an index finds, and small tables, are read at once,
//! so that the operators are chosen by their number. Larger tables are read by segments. Filters stay above the scan.

mod access_path;
mod build_keys;
mod claimed;
mod column_cache;
pub mod compared_subqueries;
mod ctid;
mod index_expressions;
mod index_ranges;
pub mod join_keys;
mod late_lookup;
mod lookup;
mod ordered_scan;
mod ordered_table;
mod scan;
mod segments;
pub mod sequence;
mod terms;

use std::collections::HashMap;
use std::sync::{Arc, LazyLock, OnceLock};

use bytes::Bytes;
use cluster::{Cluster, KeyRange, ReadView, TableSnapshot};
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{DFSchema, Result as PlanResult, project_schema};
use datafusion::execution::SessionState;
use datafusion::execution::config::SessionConfig;
use datafusion::execution::memory_pool::UnboundedMemoryPool;
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use datafusion::physical_plan::ExecutionPlan;
use execution::apply::parameters::{OuterValues, reads_parameters};
use execution::demand::Demand;
use execution::lazy_conditions::may_fail;
use execution::plan_nodes::PlannedPlan;
use execution::scan_by;
use execution::storage_error::storage_error;
use execution::table::BoundValues;
use execution::table::context::ScanContext;
use execution::table::early_reads::EarlyReads;
use execution::table::key_filter::KeyFilter;
use futures::future::BoxFuture;
use model::ordinary::OrdinaryTable;
use model::{DatabaseId, TableId, TableSchema};
use parking_lot::Mutex;
use sql::ast::STORED;
use values::error::{Error, Result};

use crate::access::{Access, Cursor};
use crate::changes::Changes;
use crate::key::{row_key, space_prefix};
use crate::read::access_path::AccessPaths;
use crate::read::index_expressions::{IndexExpressions, IndexedTable};
use crate::read::lookup::IndexReader;
use crate::read::scan::{Request, Rows, with_outer, with_parameters};
use crate::read::terms::Terms;
use crate::row::{StoredRow, decode_columns};
use crate::temporary::TemporaryRows;

pub use build_keys::with_build_keys;
pub use claimed::{Selection, depend_on_claimed};
pub use column_cache::{ColumnCache, ColumnKey};
pub use lookup::is_plain;
pub use scan::RowScanExec;

/// The schema in which each table is found by its id, with the column [`STORED`] behind its own.
pub const STORED_SCHEMA: &str = "?stored?";

/// What the commit of a query's transaction depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protects {
    /// Nothing.
    Nothing,
    /// The rows that pass the filters of their table: FOR UPDATE.
    Rows,
    /// All that was read, and that nothing has come between: SERIALIZABLE.
    Ranges,
}

/// Waits for the transactions that have locked these keys, and locks them.
#[derive(Clone)]
pub struct Locker(pub Arc<LockKeys>);

type LockKeys = dyn Fn(&TableSchema, Vec<Bytes>) -> BoxFuture<'static, Result<()>> + Send + Sync;

impl std::fmt::Debug for Locker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Locker")
    }
}

/// The state that all queries of a statement with several changes read.
#[derive(Debug)]
pub struct Moment {
    /// The position of the transaction's changes at its start.
    position: usize,
    snapshots: Option<Mutex<HashMap<DatabaseId, TableSnapshot>>>,
    /// Whether the statement writes while its queries run.
    writes_meanwhile: bool,
}

impl Moment {
    /// Starts a statement. If it `locks` rows, it must see what their last holders have committed.
    pub fn new(position: usize, locks: bool, pinned: Vec<(DatabaseId, TableSnapshot)>) -> Self {
        let snapshots = (!locks).then(|| Mutex::new(pinned.into_iter().collect()));
        Self { position, snapshots, writes_meanwhile: false }
    }

    /// Starts a statement that writes each row before it asks its queries for the next.
    pub fn of_row_by_row(position: usize) -> Self {
        Self { position, snapshots: None, writes_meanwhile: true }
    }
}

/// What the scans of one plan share. It is an extension of the session's configuration.
#[derive(Debug)]
pub struct RowScans {
    changes: Option<Arc<Changes>>,
    protects: Protects,
    moment: Option<Arc<Moment>>,
    locker: Option<Locker>,
    /// Takes the conditions of `Protects::Ranges` in the place of `changes`.
    read_set: Option<Arc<Changes>>,
    /// The same for claimed rows, whose commit then does not depend on their present definition.
    claimed_set: Option<Arc<Changes>>,
    snapshots: tokio::sync::Mutex<HashMap<DatabaseId, Access>>,
    /// Scans that were opened for the keys of a join, until its plan is made: they need not be opened again.
    opened: Mutex<Vec<RowScanExec>>,
}

impl RowScans {
    /// Starts the scans of a query that sees these changes.
    pub fn new(changes: Option<Arc<Changes>>, protects: Protects) -> Self {
        let snapshots = tokio::sync::Mutex::default();
        Self {
            changes,
            protects,
            moment: None,
            locker: None,
            read_set: None,
            claimed_set: None,
            snapshots,
            opened: Mutex::default(),
        }
    }

    /// Returns unchecked scans of the same statement, which share no snapshot with earlier ones.
    #[must_use]
    pub fn renewed(&self) -> Self {
        let unpinned = |old: &Arc<Moment>| Moment { snapshots: None, ..**old };
        let moment = self.moment.as_ref().map(unpinned).map(Arc::new);
        Self::new(self.changes.clone(), Protects::Nothing).at(moment)
    }

    /// Returns whether the scans share no snapshot with an earlier query, so that they agree with the series of theirs.
    pub fn are_of_one_query(&self) -> bool {
        self.are_unchecked() && self.moment.as_ref().is_none_or(|one| one.snapshots.is_none())
    }

    /// Returns whether no commit depends on what the scans read.
    pub fn are_unchecked(&self) -> bool {
        self.protects == Protects::Nothing
    }

    fn of(config: &SessionConfig) -> Result<Arc<Self>> {
        config.get_extension().ok_or_else(|| Error::internal("a query has the scans of its rows"))
    }

    /// Checks a table's definition in the snapshot. Returns where to read, and where locked rows are noted.
    async fn enter(
        &self,
        table: &OrdinaryRows,
        context: Option<&ScanContext>,
    ) -> Result<(Access, Access)> {
        if let Some(rows) = &table.temporary {
            let access = Access::temporary(rows, self.changes());
            return Ok((access.clone(), access));
        }
        // A scan that locks must see what the last holders of its rows have committed.
        let view = context.map(|context| context.view.as_ref());
        let view = view.filter(|it| self.locker.is_none() || it.has_database(table.table.database));
        let checked = self.access(&table.cluster, table.table.database, view).await?;
        let read = match self.protects {
            Protects::Ranges => checked.clone().noting_in(self.read_set.clone()),
            Protects::Nothing | Protects::Rows => checked.unchecked(),
        };
        let entering = if self.protects == Protects::Rows { &checked } else { &read };
        if let Err(error) = entering.enter(&table.table).await {
            let then = view.and_then(ReadView::catalog_of_late_scans);
            let earlier = then.as_ref().and_then(|catalog| catalog.table_by_id(table.table.id));
            let is_readable = |earlier: &&Arc<TableSchema>| {
                self.protects != Protects::Rows && stores_alike(earlier, &table.table)
            };
            entering.enter(earlier.filter(is_readable).ok_or(error)?).await?;
        }
        Ok((read, checked))
    }

    /// Notes what the scans read apart from the transaction's changes, so that COMMIT need not check it.
    #[must_use]
    pub fn noting_in(self, read_set: Option<Arc<Changes>>) -> Self {
        Self { read_set, ..self }
    }

    /// Notes claimed rows apart, for [`depend_on_claimed`].
    #[must_use]
    pub fn claiming_in(self, claimed_set: Option<Arc<Changes>>) -> Self {
        Self { claimed_set, ..self }
    }

    /// Has each scan lock its rows before it reads them.
    #[must_use]
    pub fn locking(self, locker: Option<Locker>) -> Self {
        Self { locker, ..self }
    }

    /// Returns the view for a scan that reads a table again for each outer row.
    fn for_repeated_reads(&self, access: Access, table: TableId) -> Access {
        let is_written = self.moment.as_ref().is_some_and(|moment| moment.writes_meanwhile);
        is_written.then(|| access.frozen(table)).flatten().unwrap_or(access)
    }

    /// Has the scans read an earlier state.
    #[must_use]
    pub fn at(self, moment: Option<Arc<Moment>>) -> Self {
        Self { moment, ..self }
    }

    fn changes(&self) -> Arc<Changes> {
        self.changes.clone().unwrap_or_else(|| {
            Arc::new(Changes::new(&(Arc::new(UnboundedMemoryPool::default()) as _)))
        })
    }

    async fn access(
        &self,
        cluster: &Cluster,
        database: DatabaseId,
        view: Option<&ReadView>,
    ) -> Result<Access> {
        let mut snapshots = self.snapshots.lock().await;
        if let Some(access) = snapshots.get(&database) {
            return Ok(access.clone());
        }
        let pinned = self.moment.as_ref().and_then(|moment| moment.snapshots.as_ref());
        let snapshot = match pinned.and_then(|pinned| pinned.lock().get(&database).cloned()) {
            Some(snapshot) => snapshot,
            None => cluster.table_snapshot(database, view).await.map_err(storage_error)?,
        };
        if let Some(pinned) = pinned {
            pinned.lock().insert(database, snapshot.clone());
        }
        let mut access = Access::of(database, snapshot, self.changes());
        if let Some(moment) = &self.moment {
            access = access.before(moment.position);
        }
        Ok(snapshots.entry(database).or_insert(access).clone())
    }
}

/// An ordinary table in a query.
#[derive(Clone, Debug)]
pub struct OrdinaryRows {
    table: Arc<TableSchema>,
    schema: SchemaRef,
    cluster: Arc<Cluster>,
    bound: BoundValues,
    /// Set if the query needs only some of the rows that pass its filters.
    demand: Option<Demand>,
    /// Set if the first rows of the whole table may be enough, but the nodes above decide how many.
    stepwise: Option<Demand>,
    /// Set by the first scan that may have a use for them.
    expressions: Arc<OnceLock<IndexExpressions>>,
    selection: Selection,
    key_filters: Vec<KeyFilter>,
    /// Where the rows of a temporary table are.
    temporary: Option<Arc<TemporaryRows>>,
}

impl OrdinaryRows {
    /// Makes a table whose rows are given in a schema: the table's own, but for the zone of times.
    pub fn new(
        table: Arc<TableSchema>,
        schema: SchemaRef,
        cluster: Arc<Cluster>,
        bound: BoundValues,
    ) -> Self {
        Self {
            table,
            schema,
            cluster,
            bound,
            demand: None,
            stepwise: None,
            expressions: Arc::default(),
            selection: Selection::All,
            key_filters: Vec::new(),
            temporary: None,
        }
    }

    /// Reads these rows, if the table is a temporary one.
    #[must_use]
    pub fn or_temporary(self, rows: &Arc<TemporaryRows>) -> Self {
        Self { temporary: self.table.id.is_temporary().then(|| Arc::clone(rows)), ..self }
    }

    /// Adds the column [`STORED`].
    fn with_stored(self) -> Self {
        let stored = Arc::new(Field::new(STORED, DataType::Binary, true));
        let fields: Vec<_> = self.schema.fields().iter().cloned().chain([stored]).collect();
        Self { schema: Arc::new(Schema::new(fields)), ..self }
    }

    /// Returns the names of the primary key's columns.
    pub fn primary_key(&self) -> Vec<String> {
        let table = self.definition();
        let ids = table.primary_key().into_iter().flat_map(|key| key.leading_columns());
        ids.filter_map(|id| table.position(id)).map(|at| table.columns[at].name.clone()).collect()
    }

    /// Returns what the catalog has of it.
    pub fn table(&self) -> &Arc<TableSchema> {
        &self.table
    }

    /// Returns a number that differs whenever the rows do that a query sees; `None` if there is none.
    ///
    /// # Errors
    /// A table that was altered; what the cluster says.
    pub async fn version(
        &self,
        scans: &RowScans,
        context: Option<&ScanContext>,
    ) -> Result<Option<u128>> {
        let ((access, _), rows) = (scans.enter(self, context).await?, self.all_rows());
        let segments =
            access.segments(&rows).await?.filter(|_| access.cursor(&rows).own_count() == 0);
        Ok(segments.map(|all| all.iter().map(|one| one.version).fold(0, u128::wrapping_add)))
    }

    fn definition(&self) -> &OrdinaryTable {
        self.table.ordinary().expect("only ordinary tables are given to `new`")
    }

    fn all_rows(&self) -> KeyRange {
        KeyRange::prefix(&space_prefix(self.table.id, self.definition().rows))
    }

    /// Lets its scans use partial indexes and those of expressions.
    fn analyze_indexes(&self, state: &dyn Session) {
        let Some(state) = state.as_any().downcast_ref::<SessionState>() else { return };
        self.expressions.get_or_init(|| {
            let table = IndexedTable {
                name: &self.table.name,
                definition: self.definition(),
                schema: &self.schema,
            };
            IndexExpressions::analyze(&table, state)
        });
    }

    fn terms(&self) -> Terms<'_> {
        static NONE: LazyLock<IndexExpressions> = LazyLock::new(IndexExpressions::default);
        let expressions = self.expressions.get().unwrap_or(&NONE);
        Terms { table: self.definition(), schema: &self.schema, expressions }
    }

    fn paths(&self, filters: &[Expr]) -> AccessPaths<'_> {
        AccessPaths::new(self.table.id, self.terms(), filters)
    }

    /// Returns whether an index makes a read for each outer row better than one with the `own` filters alone.
    fn gains_per_run(&self, filters: &[Expr], own: &[Expr]) -> bool {
        own.len() < filters.len() && {
            let all = with_outer(filters, None);
            let paths = self.paths(&all);
            self.demand.as_ref().is_some_and(|demand| {
                demand.groups.is_empty() && paths.ordered_index(demand).is_some()
            }) || paths.fit() > self.paths(own).fit()
        }
    }

    fn plan_scan<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        _limit: Option<usize>,
    ) -> PlannedPlan<'a> {
        Box::pin(async move {
            let (config, values) = (state.config(), self.bound.known().unwrap_or_default());
            let scans = RowScans::of(config)?;
            if !filters.is_empty() || self.demand.is_some() || self.stepwise.is_some() {
                self.analyze_indexes(state);
            }
            let all = 0..self.schema.fields().len();
            let mut request = Request {
                table: self.clone(),
                positions: projection.cloned().unwrap_or_else(|| all.collect()),
                schema: project_schema(&self.schema, projection)?,
                filters: filters.to_vec(),
                locking: None,
                is_only_shown: EarlyReads::are_barred(config),
                build_keys: Vec::new(),
                cache: config
                    .get_extension()
                    .ok_or_else(|| Error::internal("a node has a cache of columns"))?,
            };
            let opened = scans.opened.lock().iter().find(|scan| scan.answers(&request)).cloned();
            if let Some(opened) = opened {
                return Ok(Arc::new(opened.counted_anew()) as Arc<dyn ExecutionPlan>);
            }
            let mut own = with_parameters(filters, values)?;
            own.retain(|filter| !reads_parameters(filter));
            let locked = || [self.locked_keys(), own.clone()].concat();
            if let (Some(locker), Some(changes), None) =
                (&scans.locker, &scans.changes, &self.temporary)
                && self.selection == Selection::All
                && !request.is_only_shown
            {
                let locked = locked();
                let condition = self.condition(&locked)?;
                Box::pin(self.lock_rows(locker, changes, &locked, condition)).await?;
            }
            let (access, checked) = scans.enter(self, config.get_extension().as_deref()).await?;
            let is_claimed =
                matches!(self.selection, Selection::Claimed(_)) && scans.changes.is_some();
            let checked = checked.noting_in(scans.claimed_set.clone().filter(|_| is_claimed));
            if is_claimed && scans.claimed_set.is_none() {
                // A commit that depends on rows must depend on their definition too.
                checked.enter(&self.table).await?;
            }
            if scans.protects == Protects::Rows || is_claimed {
                request.locking = Some((checked, self.condition(&locked())?));
            }
            let _timed = EarlyReads::start(config);
            let rows = match config.get_extension::<OuterValues>() {
                Some(values) if self.gains_per_run(filters, &own) => {
                    let access = scans.for_repeated_reads(access, self.table.id);
                    Rows::PerRun { access, values: OuterValues::clone(&values) }
                }
                _ => Rows::Opened(request.open(&access, &own, &self.key_filters, values).await?),
            };
            Ok(Arc::new(RowScanExec::new(request, rows)) as Arc<dyn ExecutionPlan>)
        })
    }

    /// Returns the keys of joins as filters that all rows can be tested by: without an expression that
    /// may fail for a row which is never joined, and without a long OR.
    fn locked_keys(&self) -> Vec<Expr> {
        let schema = DFSchema::try_from(Arc::clone(&self.schema));
        let safe_part = |filter: &KeyFilter| {
            filter.filtered(|one| schema.as_ref().is_ok_and(|it| !may_fail(&one.operand, it)))
        };
        let filters = |filter: KeyFilter| match filter.exact(scan::KEYS_FEW) {
            Some(exact) => vec![exact],
            None => filter.lists(index_ranges::RANGES_MAX),
        };
        let safe_parts = self.key_filters.iter().map(safe_part);
        safe_parts.filter(|part| !part.conditions().is_empty()).flat_map(filters).collect()
    }

    /// Looks at an earlier snapshot than the query's, which must have what the holders of the locks commit.
    async fn lock_rows(
        &self,
        locker: &Locker,
        changes: &Arc<Changes>,
        filters: &[Expr],
        condition: Option<Arc<dyn PhysicalExpr>>,
    ) -> Result<()> {
        let access = Access::open(&self.cluster, self.table.database, Arc::clone(changes))
            .await?
            .unchecked();
        access.enter(&self.table).await?;
        let passing_keys = |rows: &[StoredRow]| -> Result<Vec<Bytes>> {
            Ok(self.passing(rows, condition.as_ref())?.into_iter().map(|(key, _)| key).collect())
        };
        let (paths, reader) = (self.paths(filters), IndexReader::new(&access, self, filters));
        if let Some(found) = paths.rows(&reader, None).await? {
            let mut keys = passing_keys(&found.rows)?;
            keys.sort_unstable();
            return locker.0(&self.table, keys).await;
        }
        let mut cursor = access.cursor(&self.all_rows());
        while let Some(rows) = next_rows(&mut cursor).await? {
            locker.0(&self.table, passing_keys(&rows)?).await?;
        }
        Ok(())
    }

    /// Returns the rows for which a condition is true, with their keys.
    fn passing<'a>(
        &self,
        rows: &'a [StoredRow],
        condition: Option<&Arc<dyn PhysicalExpr>>,
    ) -> Result<Vec<(Bytes, &'a StoredRow)>> {
        let passes = condition.map(|condition| {
            let positions: Vec<_> = (0..self.schema.fields().len()).collect();
            let all = self.batch(&positions, &self.schema, rows)?;
            Ok::<_, Error>(condition.evaluate(&all)?.into_array(rows.len())?)
        });
        let passes = passes.transpose()?;
        let passes = passes.as_ref().and_then(|passes| passes.as_boolean_opt());
        let rows = rows.iter().enumerate().filter(|(at, _)| {
            passes.is_none_or(|passes| passes.is_valid(*at) && passes.value(*at))
        });
        Ok(rows
            .map(|(_, row)| (row_key(self.table.id, self.definition().rows, row.id), row))
            .collect())
    }

    /// Returns the filters as one expression over all columns.
    fn condition(&self, filters: &[Expr]) -> PlanResult<Option<Arc<dyn PhysicalExpr>>> {
        let schema = DFSchema::try_from(Arc::clone(&self.schema))?;
        let all = conjunction(filters.iter().cloned().map(unnormalize_col));
        all.map(|all| {
            create_physical_expr(
                &execution::lazy_conditions::lazy_filter(all, &schema)?,
                &schema,
                &ExecutionProps::new(),
                &PhysicalPlanningContext::default(),
            )
        })
        .transpose()
    }

    fn batch(
        &self,
        positions: &[usize],
        schema: &SchemaRef,
        rows: &[StoredRow],
    ) -> Result<RecordBatch> {
        let stored: Vec<usize> =
            positions.iter().copied().filter(|at| !self.is_ctid(*at)).collect();
        let mut columns = decode_columns(self.definition(), &stored, rows)?;
        if let Some(place) = positions.iter().position(|at| self.is_ctid(*at)) {
            columns.insert(place, ctid::column(rows)?);
        }
        in_schema(schema, &columns, rows.len())
    }
}

impl TableProvider for OrdinaryRows {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> PlanResult<Vec<TableProviderFilterPushDown>> {
        let support = |filter: &&Expr| match is_plain(filter) {
            true => TableProviderFilterPushDown::Inexact,
            false => TableProviderFilterPushDown::Unsupported,
        };
        Ok(filters.iter().map(support).collect())
    }

    scan_by!(plan_scan);
}

/// Returns whether the rows and index entries of an earlier definition can be read by a later one, as after ADD COLUMN.
fn stores_alike(earlier: &TableSchema, later: &TableSchema) -> bool {
    earlier.ordinary().zip(later.ordinary()).is_some_and(|(earlier, later)| {
        (earlier.rows, &earlier.partitioning) == (later.rows, &later.partitioning)
            && later.columns.starts_with(&earlier.columns)
            && later.indexes.iter().all(|index| earlier.indexes.contains(index))
    })
}

/// Returns decoded columns as rows whose times are in the zone of a schema.
pub fn in_schema(schema: &SchemaRef, columns: &[ArrayRef], count: usize) -> Result<RecordBatch> {
    let columns =
        columns.iter().zip(schema.fields()).map(|(column, field)| match field.data_type() {
            own if own == column.data_type() => Ok(Arc::clone(column)),
            shown => cast(column, shown),
        });
    let columns = columns.collect::<std::result::Result<_, _>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(count));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}

async fn next_rows(cursor: &mut Cursor) -> Result<Option<Vec<StoredRow>>> {
    cursor
        .next_page()
        .await?
        .map(|page| page.into_iter().map(StoredRow::of_entry).collect())
        .transpose()
}

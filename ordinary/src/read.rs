//! An ordinary table as DataFusion sees it.
//!
//! A scan takes its snapshot when the query is planned. Rows that an index finds, and small tables, are read at once,
//! so that the planner knows how many they are. Larger tables are read page by page. Filters stay above the scan.

pub mod join_keys;
mod lookup;
pub mod sequence;

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use cluster::{Cluster, KeyRange, ReadView};
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{DFSchema, Result as PlanResult, project_schema};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::execution::memory_pool::UnboundedMemoryPool;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use execution::plan_nodes::PlannedPlan;
use execution::scan_by;
use execution::storage_error::storage_error;
use execution::table::context::ScanContext;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use model::ordinary::OrdinaryTable;
use model::{DatabaseId, TableSchema};
use values::error::{Error, Result};

use crate::access::{Access, Cursor, PAGE_ENTRIES};
use crate::changes::Changes;
use crate::key::{row_key, space_prefix};
use crate::row::{STORED, StoredRow, decode_columns};
use crate::write::LOCKED_KEYS_MAX;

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
pub struct Locker(pub Arc<dyn Fn(Vec<Bytes>) -> BoxFuture<'static, Result<()>> + Send + Sync>);

impl std::fmt::Debug for Locker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Locker")
    }
}

/// What the scans of one plan share. It is an extension of the session's configuration.
#[derive(Debug)]
pub struct RowScans {
    changes: Option<Arc<Changes>>,
    protects: Protects,
    locker: Option<Locker>,
    snapshots: tokio::sync::Mutex<HashMap<DatabaseId, Access>>,
}

impl RowScans {
    /// Starts the scans of a query that sees these changes.
    pub fn new(changes: Option<Arc<Changes>>, protects: Protects) -> Self {
        Self { changes, protects, locker: None, snapshots: tokio::sync::Mutex::default() }
    }

    /// Has each scan lock its rows before it reads them, if they are few.
    #[must_use]
    pub fn locking(self, locker: Option<Locker>) -> Self {
        Self { locker, ..self }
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
        let snapshot = cluster.table_snapshot(database, view).await.map_err(storage_error)?;
        let none = || Arc::new(Changes::new(&(Arc::new(UnboundedMemoryPool::default()) as _)));
        let access = Access::of(database, snapshot, self.changes.clone().unwrap_or_else(none));
        Ok(snapshots.entry(database).or_insert(access).clone())
    }
}

/// An ordinary table in a query.
#[derive(Clone, Debug)]
pub struct OrdinaryRows {
    table: Arc<TableSchema>,
    schema: SchemaRef,
    cluster: Arc<Cluster>,
}

impl OrdinaryRows {
    /// Makes a table whose rows are given in a schema: the table's own, but for the zone of times.
    pub fn new(table: Arc<TableSchema>, schema: SchemaRef, cluster: Arc<Cluster>) -> Self {
        Self { table, schema, cluster }
    }

    /// Adds the column [`STORED`].
    #[must_use]
    pub fn with_stored(self) -> Self {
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

    fn definition(&self) -> &OrdinaryTable {
        self.table.ordinary().expect("only ordinary tables are given to `new`")
    }

    fn plan_scan<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        _limit: Option<usize>,
    ) -> PlannedPlan<'a> {
        Box::pin(async move {
            let scans = state.config().get_extension::<RowScans>();
            let scans =
                scans.ok_or_else(|| Error::internal("a query has the scans of its rows"))?;
            if let (Some(locker), Some(changes)) = (&scans.locker, &scans.changes) {
                let condition = self.condition(state, filters)?;
                locker.0(Box::pin(self.keys_to_lock(changes, filters, condition)).await?).await?;
            }
            let context = state.config().get_extension::<ScanContext>();
            let view = context.as_ref().map(|context| &context.view);
            let checked = scans.access(&self.cluster, self.table.database, view).await?;
            let unchecked = checked.unchecked();
            if scans.protects == Protects::Nothing { &unchecked } else { &checked }
                .enter(&self.table)
                .await?;
            let access = if scans.protects == Protects::Ranges { &checked } else { &unchecked };
            let decoder = Arc::new(Decoder {
                table: self.clone(),
                positions: projection
                    .cloned()
                    .unwrap_or_else(|| (0..self.schema.fields().len()).collect()),
                schema: project_schema(&self.schema, projection)?,
                locking: match scans.protects {
                    Protects::Rows => Some((checked.clone(), self.condition(state, filters)?)),
                    _ => None,
                },
            });
            let (rows, cursor) = match lookup::rows(access, &self.table, filters).await? {
                Some(rows) => (rows, None),
                None => {
                    let all =
                        KeyRange::prefix(&space_prefix(self.table.id, self.definition().rows));
                    let mut cursor = access.cursor(&all);
                    (next_rows(&mut cursor).await?.unwrap_or_default(), Some(cursor))
                }
            };
            let first = rows
                .chunks(PAGE_ENTRIES)
                .map(|rows| decoder.batch(rows))
                .collect::<Result<Vec<_>>>()?;
            let schema = Arc::clone(&decoder.schema);
            Ok(match cursor.filter(|cursor| !cursor.is_at_end()) {
                None => MemorySourceConfig::try_new_exec(&[first], schema, None)?
                    as Arc<dyn ExecutionPlan>,
                Some(cursor) => {
                    let pages = Arc::new(Pages { first, cursor, decoder });
                    Arc::new(StreamingTableExec::try_new(
                        schema,
                        vec![pages],
                        None,
                        [],
                        false,
                        None,
                    )?)
                }
            })
        })
    }

    /// Looks at an earlier snapshot than the query's, which must have what the holders of the locks commit.
    async fn keys_to_lock(
        &self,
        changes: &Arc<Changes>,
        filters: &[Expr],
        condition: Option<Arc<dyn PhysicalExpr>>,
    ) -> Result<Vec<Bytes>> {
        let access = Access::open(&self.cluster, self.table.database, Arc::clone(changes))
            .await?
            .unchecked();
        access.enter(&self.table).await?;
        let all = KeyRange::prefix(&space_prefix(self.table.id, self.definition().rows));
        let rows = match lookup::rows(&access, &self.table, filters).await? {
            Some(rows) => rows,
            None => next_rows(&mut access.cursor(&all)).await?.unwrap_or_default(),
        };
        let passing = self.passing(&rows, condition.as_ref())?;
        Ok(if passing.len() > LOCKED_KEYS_MAX {
            Vec::new()
        } else {
            passing.into_iter().map(|(key, _)| key).collect()
        })
    }

    /// Returns the rows for which a condition is true, with their keys.
    fn passing<'a>(
        &self,
        rows: &'a [StoredRow],
        condition: Option<&Arc<dyn PhysicalExpr>>,
    ) -> Result<Vec<(Bytes, &'a StoredRow)>> {
        let all =
            self.batch(&(0..self.schema.fields().len()).collect::<Vec<_>>(), &self.schema, rows)?;
        let passes = condition
            .map(|condition| condition.evaluate(&all)?.into_array(rows.len()))
            .transpose()?;
        let passes = passes.as_ref().and_then(|passes| passes.as_boolean_opt());
        let rows = rows.iter().enumerate().filter(|(at, _)| {
            passes.is_none_or(|passes| passes.is_valid(*at) && passes.value(*at))
        });
        Ok(rows
            .map(|(_, row)| (row_key(self.table.id, self.definition().rows, row.id), row))
            .collect())
    }

    /// Returns the filters as one expression over all columns.
    fn condition(
        &self,
        state: &dyn Session,
        filters: &[Expr],
    ) -> PlanResult<Option<Arc<dyn PhysicalExpr>>> {
        let schema = DFSchema::try_from(Arc::clone(&self.schema))?;
        let all = conjunction(filters.iter().cloned().map(unnormalize_col));
        all.map(|all| state.create_physical_expr(all, &schema)).transpose()
    }

    fn batch(
        &self,
        positions: &[usize],
        schema: &SchemaRef,
        rows: &[StoredRow],
    ) -> Result<RecordBatch> {
        let columns = decode_columns(self.definition(), positions, rows)?;
        let in_zone = |(column, field): (ArrayRef, &Arc<Field>)| cast(&column, field.data_type());
        let columns = columns
            .into_iter()
            .zip(schema.fields())
            .map(in_zone)
            .collect::<std::result::Result<_, _>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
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
        let support = |filter: &&Expr| match lookup::is_plain(filter) {
            true => TableProviderFilterPushDown::Inexact,
            false => TableProviderFilterPushDown::Unsupported,
        };
        Ok(filters.iter().map(support).collect())
    }

    scan_by!(plan_scan);
}

async fn next_rows(cursor: &mut Cursor) -> Result<Option<Vec<StoredRow>>> {
    cursor
        .next_page()
        .await?
        .map(|page| page.into_iter().map(StoredRow::of_entry).collect())
        .transpose()
}

/// Turns stored rows into the batches of one scan.
#[derive(Debug)]
struct Decoder {
    table: OrdinaryRows,
    positions: Vec<usize>,
    schema: SchemaRef,
    /// Where the rows are noted that a query locks, and which they are.
    locking: Option<(Access, Option<Arc<dyn PhysicalExpr>>)>,
}

impl Decoder {
    fn batch(&self, rows: &[StoredRow]) -> Result<RecordBatch> {
        if let Some((access, condition)) = &self.locking {
            for (key, row) in self.table.passing(rows, condition.as_ref())? {
                access.expect(&key, &row.value)?;
            }
        }
        self.table.batch(&self.positions, &self.schema, rows)
    }
}

/// A table of more than a page.
#[derive(Debug)]
struct Pages {
    first: Vec<RecordBatch>,
    cursor: Cursor,
    decoder: Arc<Decoder>,
}

impl PartitionStream for Pages {
    fn schema(&self) -> &SchemaRef {
        &self.decoder.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let rest = stream::try_unfold(
            (self.cursor.clone(), Arc::clone(&self.decoder)),
            |(mut cursor, decoder)| async move {
                let Some(rows) = next_rows(&mut cursor).await? else { return Ok::<_, Error>(None) };
                Ok(Some((decoder.batch(&rows)?, (cursor, decoder))))
            },
        );
        let all = stream::iter(self.first.clone()).map(Ok).chain(rest).map_err(Into::into);
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(self.schema()), all))
    }
}

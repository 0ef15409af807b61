//! The writer: the rows that a statement gives a table of any kind, with its defaults, triggers
//! and constraints. They go into the ordered map, or into a [`SeriesStore`]. It runs a
//! [`BoundWrite`], and sees no syntax tree.
//!
//! | module       | holds                                                                  |
//! |--------------|------------------------------------------------------------------------|
//! | `bound`      | a write as the session has bound it; `explain` describes it            |
//! | `expression` | its typed expressions                                                  |
//! | `projection` | their values over rows: SET, conditions, RETURNING                     |
//! | `batch`      | the parameters of many rows, which run as one INSERT                   |
//! | `cells`      | columns of literals and parameters                                     |
//! | `defaults`   | defaults and generated columns                                         |
//! | `prepared_default` | a default of series for the rows of a load                     |
//! | `row_numbers` | the numbers of sequences that each row has taken, for RETURNING       |
//! | `table`      | the one definition of a table, whatever its kind                       |
//! | `assign`     | values of any type to the type of a column                             |
//! | `compiled`   | the expressions of a definition, ready to be evaluated                 |
//! | `rows`       | rows and index entries; NOT NULL, CHECK and UNIQUE                     |
//! | `taken_keys` | which new keys of unique indexes exist already                         |
//! | `row_rules`  | policies, and the CHECK OPTION of views                                |
//! | `series`     | the same for rows of series, which have no ids                         |
//! | `partitions` | the bounds of a partitioned table                                      |
//! | `partition_rules` | the constraints that only some of its partitions have             |
//! | `references` | foreign keys and their actions                                         |
//! | `locks`      | which keys a write locks                                               |
//! | `postponed`  | deferred foreign keys, SET CONSTRAINTS                                 |
//! | `row_by_row` | the result of a write whose volatile functions see its earlier rows    |
//! | `triggers`   | when row triggers run, and for which rows                              |
//! | `violations` | the errors of constraints, in PostgreSQL's words                       |
//! | `insert`     | INSERT; `conflict` has its ON CONFLICT                                 |
//! | `change`     | UPDATE and DELETE                                                      |
//! | `merge`      | MERGE                                                                  |
//! | `unfinished` | what the parts of a statement with several changes leave to its end    |
//! | `copy`       | COPY FROM; `binary` has its binary values                              |
//! | `hypertable` | the foreign keys of hypertables, and copies into them                  |
//! | `redefine`   | the rows' side of a change of definition, and of REFRESH               |
//!
//! Invariant: the queries of a statement never see its writes. After an error the caller undoes those.

mod assign;
mod batch;
mod binary;
pub mod bound;
mod cells;
mod change;
mod compiled;
mod conflict;
mod copy;
mod defaults;
mod documents;
mod exclusion;
mod explain;
pub mod expression;
pub mod hypertable;
mod insert;
pub mod locks;
mod merge;
pub mod partition_rules;
pub mod partitions;
mod postponed;
mod prepared_default;
mod projection;
mod redefine;
mod references;
mod row_by_row;
mod row_numbers;
pub mod row_rules;
mod rows;
pub mod series;
mod statement_triggers;
mod table;
mod taken_keys;
mod triggers;
mod unfinished;
mod violations;

use std::sync::Arc;

use bytes::Bytes;
use cluster::{Cluster, ReadView, RowChanges, RowLockMode, RunningJob};
use datafusion::arrow::array::{ArrayRef, BooleanArray, UInt32Array};
use datafusion::arrow::compute::{cast, concat_batches, take_record_batch};
use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::MemoryReservation;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::Catalog;
use model::ordinary::{ForeignKey, OrdinaryColumn};
use model::points::array_bytes;
use model::schema::TIME_ZONE;
use model::{DatabaseId, TableId, TableSchema};
use ordinary_tables::changes::Changes;
use ordinary_tables::temporary::TemporaryRows;
use values::error::{Error, Result};

pub use assign::series::{in_column, in_stored_form, series_cast};
pub use assign::typed::TypedArray;
pub use assign::{Clock, bare_name, first_text, is_text, texts};
pub use batch::{Batch, BatchBuilder, BatchColumn, BatchRun, BatchTrace, needs_single_rows};
pub use binary::series_binary_reader;
use bound::{BoundAction, BoundDefault, BoundWrite, Projection, Subplan};
use change::ChangeRun;
pub use compiled::{AnalyzedExpression, Compiled, RANDOM, Styles, TableExpression};
pub use conflict::ConflictAction;
pub use copy::{CopiedRows, Load, ObjectRows};
pub use explain::Explanation;
use hypertable::ChildAction;
use insert::InsertRun;
pub use insert::append::AppendedRows;
pub use insert::parts::{SourcePart, SourceParts};
pub use insert::{insert_rows, propose};
use merge::MergeRun;
pub use merge::merge_sources;
pub use postponed::{
    Postponed, PostponedPosition, check_postponed, has_constraint_trigger, set_constraints,
};
pub use prepared_default::PreparedDefault;
pub use projection::check_returned_bytes;
pub use redefine::pause::pause_writers;
pub use redefine::redefine;
pub use redefine::refill::{Refill, RefillOutcome, RowSource, refill};
pub use row_by_row::WrittenRows;
pub use row_numbers::{Numbers, RowNumbers};
use series::{RowsBound, SeriesStore};
pub use statement_triggers::Announced;
pub use table::{BoundTable, LazySchema, RecentTables, Table, TableDefinition};
pub use triggers::Firing;
pub use unfinished::Unfinished;
pub use violations::{existing_check, existing_null, generated_always};

/// Rows are converted and written in parts of so many, between which a statement can be cancelled.
const PART_ROWS: usize = 8_192;
/// For programs that take each table for a series table.
const SERIES_HINT: &str = "this is an ordinary table, which has only the columns that were declared; for a series table, which has an implicit time, create it with TAGS(…) or USING series";

/// What writing needs from a session, which this crate cannot name.
pub trait Host: Send + Sync {
    /// Returns whether the rows come from a dump.
    fn is_restoring(&self) -> bool;

    /// Returns whether `session_replication_role` has turned off triggers and foreign keys.
    fn is_replica(&self) -> bool;

    /// Tells the client that a number was read as a time in 1970.
    fn tell_of_number_in_1970(&self);

    /// Binds the default of a column.
    fn bind_default(&self, column: &OrdinaryColumn) -> Result<BoundDefault>;

    /// Binds the stored condition of a check that only a query can compute.
    fn bind_check(&self, table: &Table<'_>, condition: &str) -> Result<Projection>;

    /// Returns whether the user may read a table, and no commit depends on rows that were not found.
    fn may_skip_query(&self, table: &TableSchema) -> bool;

    /// Plans one expression over the columns of a named relation, or over none.
    fn plan<'a>(
        &'a self,
        relation: Option<(&'a str, RecordBatch)>,
        expression: TableExpression<'a>,
        styles: Styles,
    ) -> BoxFuture<'a, Result<AnalyzedExpression>>;

    /// Reads the distinct keys that a hypertable refers to, of those that begin with one of `firsts`.
    fn child_keys<'a>(
        &'a self,
        child: &'a TableSchema,
        foreign_key: &'a ForeignKey,
        firsts: ArrayRef,
    ) -> BoxFuture<'a, Result<SendableRecordBatchStream>>;

    /// Runs the UPDATE or DELETE that a foreign key of a hypertable asks for.
    fn change_children<'a>(&'a self, action: ChildAction<'a>) -> BoxFuture<'a, Result<()>>;

    /// Returns whether one of some functions is volatile, and may read or change a table.
    fn may_see_writes(&self, table: &TableSchema, functions: &[String]) -> bool;

    /// Hides later writes from queries and STABLE functions, until the result is dropped.
    fn pin_reads(&self) -> Box<dyn Send + '_>;

    /// Returns the partition by whose name the statement writes to a partitioned table.
    fn named_partition(&self) -> Option<TableId>;

    /// Takes the next numbers of a sequence.
    fn numbers<'a>(
        &'a self,
        sequence: &'a TableSchema,
        count: usize,
    ) -> BoxFuture<'a, Result<Vec<i64>>>;

    /// Returns the last number that the session has of each sequence.
    fn current_numbers(&self) -> Numbers;

    /// Makes these numbers the last ones of their sequences, for `currval` and `lastval`.
    fn set_current_numbers(&self, numbers: &[(TableId, i64)]);

    /// Waits for the transactions that have locked these keys, and locks them until this one ends.
    /// `is_alone` is that of [`Context`].
    fn lock<'a>(
        &'a self,
        keys: &'a [Bytes],
        mode: RowLockMode,
        is_alone: bool,
    ) -> BoxFuture<'a, Result<()>>;

    /// Returns about how many keys the transaction has locked.
    fn locked_keys_count(&self) -> usize;

    /// Returns how many locks it has taken for them.
    fn locks_count(&self) -> usize;

    /// Releases the locks after the first so many, except for some of their keys.
    fn narrow_locks<'a>(&'a self, count: usize, keys: &'a [Bytes]) -> BoxFuture<'a, Result<()>>;

    /// Returns the snapshot that all queries of the transaction read, if there is one.
    fn snapshot(&self) -> Option<Arc<ReadView>>;

    /// Returns whether COMMIT checks queries that the transaction has run in that snapshot.
    fn has_serializable_reads(&self) -> bool;

    /// Refuses stored rows of series that this snapshot does not have.
    fn check_in_snapshot<'a>(
        &'a self,
        table: &'a TableSchema,
        rows: &'a RecordBatch,
    ) -> BoxFuture<'a, Result<()>>;

    /// Takes the writers' lock of a table that the action of a foreign key changes.
    fn lock_child<'a>(&'a self, table: &'a TableSchema) -> BoxFuture<'a, Result<()>>;

    /// Returns the work that warns of a change of a table, if views may not follow it.
    fn warn_of_change<'a>(&'a self, table: &'a TableSchema) -> Option<BoxFuture<'a, Result<()>>>;

    /// Runs a trigger. Returns the values of the row that its function returns.
    fn fire<'a>(&'a self, firing: &'a Firing<'a>) -> BoxFuture<'a, Result<Option<Vec<ArrayRef>>>>;

    /// Locks the fence of a table until the transaction ends, before it commits anything ahead.
    fn lock_fence<'a>(&'a self, fence: &'a Bytes) -> BoxFuture<'a, Result<()>>;

    /// Begins a job that ends with the transaction.
    fn begin_job<'a>(&'a self, table: &'a TableSchema) -> BoxFuture<'a, Result<Arc<RunningJob>>>;

    /// Lets a foreign key read and change a table as its owner, until the result is dropped.
    fn open(&self, table: &TableSchema) -> Box<dyn Send + '_>;

    /// Returns whether the transaction of a statement that commits by itself needs no COMMIT of its
    /// own so far, and the session may leave new rows of a table to a commit group.
    fn may_append(&self, table: &TableSchema) -> bool;

    /// Commits new rows together with those of other sessions. Returns false, and has stored
    /// nothing, if the group is refused.
    ///
    /// # Errors
    /// 40003 if the outcome is unknown, and those of the tenant's limits.
    fn append<'a>(
        &'a self,
        table: &'a Arc<TableSchema>,
        rows: AppendedRows,
    ) -> BoxFuture<'a, Result<bool>>;

    /// Commits writes at once that no query sees before the transaction commits.
    fn commit_ahead(&self, rows: Vec<(DatabaseId, RowChanges)>) -> BoxFuture<'_, Result<()>>;

    /// Keeps the spaces before `next_space` from being handed out again, even after a rollback. The
    /// version of the table grows by one.
    fn reserve_spaces<'a>(
        &'a self,
        table: &'a TableSchema,
        next_space: u32,
    ) -> BoxFuture<'a, Result<()>>;

    /// Counts written rows against the tenant's limits, and lets other tasks run.
    ///
    /// # Errors
    /// 57014 if the statement is cancelled.
    fn account(
        &self,
        database: DatabaseId,
        table: TableId,
        rows: usize,
        bytes: usize,
    ) -> BoxFuture<'_, Result<()>>;

    /// Does [`Self::account`] without rows.
    fn pause(&self) -> BoxFuture<'_, Result<()>> {
        self.account(DatabaseId::TEMPORARY, TableId(0), 0, 0)
    }
}

/// What one run of a statement writes with.
pub struct Context<'a> {
    pub host: &'a dyn Host,
    pub series: &'a dyn SeriesStore,
    pub cluster: &'a Cluster,
    pub catalog: &'a Catalog,
    pub compiled: &'a Compiled,
    pub changes: Arc<Changes>,
    pub postponed: Arc<Postponed>,
    pub temporary: &'a Arc<TemporaryRows>,
    /// Present in a part of a statement with several changes.
    pub unfinished: Option<Arc<Unfinished>>,
    pub announced: Announced,
    pub row_numbers: RowNumbers,
    pub clock: Clock,
    /// Takes the rows that the statement has read.
    pub memory: MemoryReservation,
    /// Whether the statement commits by itself, so that it can run again after a conflict.
    pub is_alone: bool,
    /// Present if a change of series must be small.
    pub rows_bound: Option<&'a RowsBound>,
    /// Present if an INSERT of one row runs for many.
    pub batch: Option<BatchRun<'a>>,
}

/// What a statement did.
#[derive(Debug)]
pub struct ChangedRows {
    /// How many rows it changed.
    pub count: u64,
    /// What RETURNING makes of them.
    pub returned: Option<RecordBatch>,
    /// The positions of the proposed rows that ON CONFLICT has neither inserted nor updated.
    pub skipped: Vec<usize>,
}

impl ChangedRows {
    /// Returns what a statement did that has skipped no row.
    pub fn new(count: u64, returned: Option<RecordBatch>) -> Self {
        Self { count, returned, skipped: Vec::new() }
    }

    /// Returns the same without RETURNING.
    pub fn counted(count: u64) -> Self {
        Self::new(count, None)
    }
}

/// Runs a write. The parameters must have the types that it was bound with.
///
/// # Errors
/// What PostgreSQL reports; a statement can run again after the reasons `StaleRow` and `OutdatedDefinition`.
pub fn run<'a>(
    ctx: &'a Context<'a>,
    write: &'a BoundWrite,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<ChangedRows>> {
    Box::pin(async move {
        let table = &write.target.table()?;
        let outcome = match &write.action {
            BoundAction::Insert(_) => {
                Box::pin(InsertRun::new(table, write, write.on_conflict())?.run(ctx, params))
                    .await?
            }
            BoundAction::Change(change) => {
                let returning = write.returning.as_ref();
                Box::pin(ChangeRun { ctx, table, change, returning, params }.run()).await?
            }
            BoundAction::Merge(merge) => {
                ChangedRows::counted(Box::pin(MergeRun { table, merge }.run(ctx, params)).await?)
            }
        };
        ctx.end_statement().await.map(|()| outcome)
    })
}

/// Returns the error of rows that changed between a statement's query and its writes. It can run again.
pub fn stale() -> Error {
    let error = Error::new("40001", "could not serialize access due to concurrent update");
    error
        .because(model::Reason::StaleRow)
        .detail("A row was changed while the statement ran.")
        .hint("run the transaction again")
}

impl<'a> Context<'a> {
    fn table(&self, id: TableId) -> Result<Table<'a>> {
        Table::of(self.catalog.table_by_id(id).ok_or_else(stale)?)
    }

    /// Reads all rows of a query.
    async fn collect(
        &self,
        query: &dyn Subplan,
        inputs: &[RecordBatch],
        params: &[ScalarValue],
    ) -> Result<RecordBatch> {
        self.gather(query.open(inputs, params).await?).await
    }

    async fn gather(&self, mut stream: SendableRecordBatchStream) -> Result<RecordBatch> {
        let (schema, mut batches) = (stream.schema(), Vec::new());
        while let Some(batch) = stream.try_next().await? {
            self.memory.try_grow(batch.columns().iter().map(array_bytes).sum())?;
            batches.push(batch);
        }
        Ok(concat_batches(&schema, &batches)?)
    }

    /// Returns rows as queries see them: their instants are in the session's zone.
    fn in_zone(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        with_zone(rows, self.clock.zone.arrow())
    }
}

/// Returns rows whose instants are in a zone, which is named as Arrow reads it.
fn with_zone(rows: &RecordBatch, zone: &str) -> Result<RecordBatch> {
    if zone == TIME_ZONE {
        return Ok(rows.clone());
    }
    let (mut fields, mut columns) = (rows.schema().fields().to_vec(), rows.columns().to_vec());
    for (field, column) in fields.iter_mut().zip(&mut columns) {
        if let DataType::Timestamp(unit, Some(_)) = field.data_type() {
            let shown = DataType::Timestamp(*unit, Some(zone.into()));
            *column = cast(column, &shown)?;
            *field = Arc::new(field.as_ref().clone().with_data_type(shown));
        }
    }
    batch_of(Arc::new(Schema::new(fields)), columns, rows.num_rows())
}

fn batch_of(schema: SchemaRef, columns: Vec<ArrayRef>, count: usize) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(count));
    Ok(RecordBatch::try_new_with_options(schema, columns, &options)?)
}

fn indices(rows: impl IntoIterator<Item = usize>) -> UInt32Array {
    UInt32Array::from_iter_values(rows.into_iter().map(|row| row as u32))
}

fn take_rows(rows: &RecordBatch, which: impl IntoIterator<Item = usize>) -> Result<RecordBatch> {
    let which: Vec<u32> = which.into_iter().map(|row| row as u32).collect();
    if which.iter().copied().eq(0..rows.num_rows() as u32) {
        return Ok(rows.clone());
    }
    if which.is_empty() {
        return Ok(rows.slice(0, 0));
    }
    if rows.num_columns() == 0 {
        return batch_of(rows.schema(), Vec::new(), which.len());
    }
    Ok(take_record_batch(rows, &UInt32Array::from(which))?)
}

/// Concatenates batches of one schema. A small write mostly has its rows in one of them.
fn concat_rows(schema: &SchemaRef, mut parts: Vec<RecordBatch>) -> Result<RecordBatch> {
    if parts.len() > 1 {
        parts.retain(|part| part.num_rows() > 0);
    }
    match parts.as_slice() {
        [only] if Arc::ptr_eq(only.schema_ref(), schema) => Ok(parts.swap_remove(0)),
        _ => Ok(concat_batches(schema, &parts)?),
    }
}

/// Returns the rows for which a condition is true.
fn true_rows(condition: &BooleanArray) -> Vec<usize> {
    let rows = condition.iter().enumerate();
    rows.filter_map(|(row, value)| (value == Some(true)).then_some(row)).collect()
}

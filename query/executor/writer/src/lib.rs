//! The writer: the rows that a statement gives a table of any kind, with its defaults, triggers
//! and constraints. They go into the ordered map, or into a [`SeriesStore`].
//!
//! | module       | holds                                                                  |
//! |--------------|------------------------------------------------------------------------|
//! | `table`      | the one definition of a table, whatever its kind                       |
//! | `assign`     | values of any type to the type of a column                             |
//! | `given`      | what a statement gives a column: literals, parameters, defaults        |
//! | `formulas`   | the expressions of a statement, computed without a plan                |
//! | `compiled`   | the expressions of a definition, ready to be evaluated                 |
//! | `rows`       | rows and index entries; NOT NULL, CHECK and UNIQUE                     |
//! | `series`     | the same for rows of series, which have no ids                         |
//! | `partitions` | the bounds of a partitioned table                                      |
//! | `partition_rules` | the constraints that only some of its partitions have             |
//! | `references` | foreign keys and their actions                                         |
//! | `postponed`  | deferred foreign keys, SET CONSTRAINTS                                 |
//! | `triggers`   | when row triggers run, and for which rows                              |
//! | `violations` | the errors of constraints, in PostgreSQL's words                       |
//! | `insert`     | INSERT; `conflict` and `arbiters` have its ON CONFLICT                 |
//! | `change`     | UPDATE and DELETE                                                      |
//! | `merge`      | MERGE                                                                  |
//! | `unfinished` | what the parts of a statement with several changes leave to its end    |
//! | `by_key`     | the one row that an UPDATE or DELETE names by a unique key             |
//! | `returning`  | RETURNING                                                              |
//! | `describe`   | the parameters and columns of these statements                         |
//! | `copy`       | COPY FROM; `binary` has its binary values                              |
//! | `hypertable` | the foreign keys of hypertables, and copies into them                  |
//! | `redefine`   | the rows' side of a change of definition, and of REFRESH               |
//!
//! Invariant: a statement reads all that its queries give before it writes. After an error the caller undoes its writes.

mod arbiters;
mod assign;
mod binary;
mod by_key;
mod change;
mod compiled;
mod conflict;
mod copy;
mod describe;
mod documents;
mod exclusion;
pub mod formulas;
mod given;
pub mod hypertable;
mod insert;
mod merge;
pub mod partition_rules;
pub mod partitions;
mod postponed;
mod redefine;
mod references;
mod returning;
mod rows;
pub mod series;
mod statement_triggers;
mod table;
mod triggers;
mod unfinished;
mod violations;

use std::sync::Arc;

use bytes::Bytes;
use cluster::{Cluster, LockMode, RowChanges, RunningJob};
use datafusion::arrow::array::{ArrayRef, BooleanArray, UInt32Array};
use datafusion::arrow::compute::{cast, concat_batches, take_record_batch};
use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::ScalarValue;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::execution::{SendableRecordBatchStream, SessionState};
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use meta::Catalog;
use model::points::array_bytes;
use model::schema::TIME_ZONE;
use model::{DatabaseId, TableId, TableSchema};
use ordinary_tables::access::LOCKED_KEYS_MAX;
use ordinary_tables::changes::Changes;
use ordinary_tables::temporary::TemporaryRows;
use sql::statement::Statement;
use values::error::{Error, Result};

pub use assign::series::{in_column, series_cast};
pub use assign::{Clock, texts};
pub use binary::series_binary_reader;
pub use change::series::Matching;
pub use change::with_parameter_types;
pub use compiled::{Compiled, Styles};
pub use conflict::ConflictAction;
pub use copy::{CopiedRows, Load, ObjectRows};
pub use describe::{Description, describe, describe_merge};
pub use insert::{insert_rows, propose};
pub use merge::merge;
pub use postponed::{
    Postponed, PostponedPosition, check_postponed, has_constraint_trigger, set_constraints,
};
pub use redefine::pause::pause_writers;
pub use redefine::redefine;
pub use redefine::refill::{Refill, RefillOutcome, RowSource, refill};
use series::SeriesStore;
pub use statement_triggers::Announced;
use table::Table;
pub use table::TableDefinition;
pub use triggers::Firing;
pub use unfinished::Unfinished;

/// Rows are converted and written in parts of so many, between which a statement can be cancelled.
const PART_ROWS: usize = 8_192;
/// For programs that take each table for a series table.
const SERIES_HINT: &str = "this is an ordinary table, which has only the columns that were declared; for a series table, create it with PRIMARY KEY (time, …), TAGS(…) or USING series";

/// Rows under the name that expressions call them by.
pub type Relation = (ast::Ident, RecordBatch);

/// What writing needs from a session, which this crate cannot name.
pub trait Host: Send + Sync {
    /// Runs a query.
    fn query<'a>(
        &'a self,
        query: &'a Statement,
        params: &'a [ScalarValue],
    ) -> BoxFuture<'a, Result<SendableRecordBatchStream>>;

    /// Refuses aggregate and window functions outside of subqueries.
    fn refuse_aggregates(&self, expressions: &[&ast::Expr], clause: &str) -> Result<()>;

    /// Evaluates expressions over relations whose rows stand side by side. The rows may come in any order.
    fn evaluate<'a>(
        &'a self,
        relations: Vec<Relation>,
        items: &'a [ast::SelectItem],
        params: &'a [ScalarValue],
    ) -> BoxFuture<'a, Result<RecordBatch>>;

    /// Computes expressions over such relations, or once over none, without a query. `None` if they need one, or fail.
    fn compute(
        &self,
        relations: &[Relation],
        expressions: &[&ast::Expr],
        params: &[ScalarValue],
        now_ns: i64,
    ) -> Option<Vec<ArrayRef>>;

    /// Returns whether the user may read a table, and no commit depends on rows that were not found.
    fn may_skip_query(&self, table: &TableSchema) -> bool;

    /// Returns the one spelling of an expression over a table, with all implicit casts, if it is known.
    fn canonical(&self, table: &TableSchema, expression: &ast::Expr) -> Option<ast::Expr>;

    /// Plans one expression over the columns of a relation, or over none.
    fn plan(
        &self,
        relation: Option<Relation>,
        expression: ast::Expr,
        styles: Styles,
    ) -> BoxFuture<'_, Result<(SessionState, LogicalPlan)>>;

    /// Runs the UPDATE or DELETE that a foreign key of a hypertable asks for.
    fn change_series<'a>(
        &'a self,
        statement: &'a Statement,
        params: &'a [ScalarValue],
    ) -> BoxFuture<'a, Result<()>>;

    /// Makes a table of rows. Returns its name, and what keeps it.
    ///
    /// # Errors
    /// 53200.
    fn hold(&self, rows: RecordBatch) -> Result<(ast::ObjectName, Box<dyn Send>)>;

    /// Returns whether expressions call a volatile function that may read a table, and have no subquery.
    fn calls_reader_of(&self, table: &TableSchema, expressions: &[&ast::Expr]) -> bool;

    /// Returns whether the functions of some triggers may read or change their table.
    fn triggers_may_read(&self, table: &TableSchema, functions: &[String]) -> bool;

    /// Returns the partition by whose name the statement writes to a partitioned table.
    fn named_partition(&self) -> Option<TableId>;

    /// Takes the next numbers of a sequence.
    fn numbers<'a>(
        &'a self,
        sequence: &'a TableSchema,
        count: usize,
    ) -> BoxFuture<'a, Result<Vec<i64>>>;

    /// Waits for the transactions that have locked these keys, and locks them until this one ends.
    /// `is_alone` is that of [`Context`].
    fn lock<'a>(
        &'a self,
        keys: &'a [Bytes],
        mode: LockMode,
        is_alone: bool,
    ) -> BoxFuture<'a, Result<()>>;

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
    fn account(&self, database: DatabaseId, rows: usize, bytes: usize)
    -> BoxFuture<'_, Result<()>>;

    /// Does [`Self::account`] without rows.
    fn pause(&self) -> BoxFuture<'_, Result<()>> {
        self.account(DatabaseId::TEMPORARY, 0, 0)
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
    pub clock: Clock,
    /// Takes the rows that the statement has read.
    pub memory: MemoryReservation,
    /// Whether the statement commits by itself, so that it can run again after a conflict.
    pub is_alone: bool,
}

/// What a statement did.
#[derive(Debug)]
pub struct ChangedRows {
    /// How many rows it changed.
    pub count: u64,
    /// What RETURNING makes of them.
    pub returned: Option<RecordBatch>,
}

impl ChangedRows {
    /// Returns what a statement without RETURNING did.
    pub fn counted(count: u64) -> Self {
        Self { count, returned: None }
    }
}

/// Runs an INSERT, UPDATE or DELETE of a table.
///
/// # Errors
/// What PostgreSQL reports; a statement can run again after the reasons `StaleRow` and `OutdatedDefinition`.
pub fn run<'a>(
    ctx: &'a Context<'a>,
    table: &'a TableDefinition<'a>,
    statement: &'a Statement,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<ChangedRows>> {
    Box::pin(async move {
        let table = table.table();
        let outcome = match statement {
            Statement::Insert(insert) => {
                Box::pin(insert::insert(ctx, &table, insert, params)).await
            }
            other => Box::pin(change::change(ctx, &table, other, params)).await,
        }?;
        ctx.end_statement().await.map(|()| outcome)
    })
}

/// Returns the name of the table that an INSERT, UPDATE or DELETE changes.
pub fn target_name(statement: &Statement) -> Option<&ast::ObjectName> {
    let relation = match statement {
        Statement::Insert(insert) => match &insert.table {
            ast::TableObject::TableName(name) => return Some(name),
            _ => return None,
        },
        Statement::Update(update) => &update.table,
        Statement::Delete(delete) => change::deleted_from(delete).first()?,
        _ => return None,
    };
    match &relation.relation {
        ast::TableFactor::Table { name, .. } => Some(name),
        _ => None,
    }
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
    async fn collect(&self, query: &Statement, params: &[ScalarValue]) -> Result<RecordBatch> {
        let mut stream = self.host.query(query, params).await?;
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

    /// Locks keys unless they are too many.
    async fn lock(&self, keys: &[Bytes]) -> Result<()> {
        self.lock_in(LockMode::Exclusive, keys).await
    }

    async fn lock_in(&self, mode: LockMode, keys: &[Bytes]) -> Result<()> {
        if keys.len() > LOCKED_KEYS_MAX
            || keys.first().is_some_and(|key| ordinary_tables::key::is_temporary(key))
        {
            return Ok(());
        }
        self.host.lock(keys, mode, self.is_alone).await
    }
}

/// Returns the types that parameters are cast to, as they were when the statement was prepared. A text may stand for any.
fn parameter_types(params: &[ScalarValue]) -> Vec<Option<DataType>> {
    params
        .iter()
        .map(|param| Some(param.data_type()).filter(|found| *found != DataType::Utf8))
        .collect()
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
    let which = indices(which);
    if which.values().iter().copied().eq(0..rows.num_rows() as u32) {
        return Ok(rows.clone());
    }
    if rows.num_columns() == 0 {
        return batch_of(rows.schema(), Vec::new(), which.len());
    }
    Ok(take_record_batch(rows, &which)?)
}

/// Returns the rows for which a condition is true.
fn true_rows(condition: &BooleanArray) -> Vec<usize> {
    let rows = condition.iter().enumerate();
    rows.filter_map(|(row, value)| (value == Some(true)).then_some(row)).collect()
}

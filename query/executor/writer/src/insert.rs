//! Runs an INSERT: completes the rows of its source, resolves their conflicts, and writes them.

pub(crate) mod append;
mod columns;
pub(crate) mod parts;
mod row_by_row;
mod source;

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use model::TableSchema;
use model::ordinary::{Index, OrdinaryColumn};
use model::points::array_bytes;
use model::routine::Event;
use values::error::{Error, Result};

use self::row_by_row::RowWriter;
use crate::bound::{
    BoundAction, BoundConflict, BoundInsert, BoundWrite, InsertSource, InsertTargets, Returning,
    Subplan,
};
use crate::conflict::{ConflictAction, OnConflict};
use crate::rows::{Found, Writer};
use crate::{ChangedRows, Context, Table};

/// The rows of a query go into a hypertable each time they take so many bytes.
const LOADED_BYTES: usize = 16 << 20;

/// One run of an INSERT.
pub(super) struct InsertRun<'a> {
    table: &'a Table<'a>,
    /// That of `table`, for a commit group to keep.
    schema: &'a Arc<TableSchema>,
    insert: &'a BoundInsert,
    on_conflict: Option<OnConflict<'a>>,
    returning: Option<&'a Returning>,
}

/// The rows that an INSERT is about to write.
pub(super) struct Unwritten<'a> {
    pub(super) writer: Writer<'a>,
    /// Those that ON CONFLICT updates, as they are and as they become.
    pub(super) replaced: Option<(Found, RecordBatch)>,
    pub(super) inserted: RecordBatch,
    /// Both kinds, in the order in which they were proposed.
    pub(super) all: RecordBatch,
    /// As in [`ChangedRows`]. Rows that have passed triggers are not told apart.
    pub(super) skipped: Vec<usize>,
}

impl<'a> Unwritten<'a> {
    fn inserted(writer: Writer<'a>, inserted: RecordBatch, all: RecordBatch) -> Self {
        Self { writer, replaced: None, inserted, all, skipped: Vec::new() }
    }
}

/// Makes and checks the rows of an INSERT, for a caller that locks them before [`insert_rows`].
///
/// # Errors
/// Bad values, and those of NOT NULL and CHECK.
pub fn propose<'a>(
    ctx: &'a Context<'a>,
    write: &'a BoundWrite,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<(RecordBatch, ConflictAction)>> {
    Box::pin(async move {
        let table = &write.target.table()?;
        let insert = InsertRun::new(table, write, write.on_conflict())?;
        let (given, count) = insert.read_source(ctx, params).await?;
        let rows = insert.complete(ctx, given, count).await?;
        ctx.check_rows(table, &rows).await?;
        Ok((rows, insert.conflict_action()))
    })
}

/// Runs an INSERT whose rows are made already. `on_conflict` is its own, unless storage resolves that.
///
/// # Errors
/// As [`super::run`].
pub fn insert_rows<'a>(
    ctx: &'a Context<'a>,
    write: &'a BoundWrite,
    on_conflict: Option<&'a BoundConflict>,
    rows: &'a RecordBatch,
    params: &'a [ScalarValue],
) -> BoxFuture<'a, Result<ChangedRows>> {
    Box::pin(async move {
        let table = &write.target.table()?;
        let rows = match Arc::ptr_eq(rows.schema_ref(), &table.columns) {
            true => rows.clone(),
            false => table.batch(rows.columns().to_vec(), rows.num_rows())?,
        };
        let keys: Vec<_> = table.unique_indexes().collect();
        InsertRun::new(table, write, on_conflict)?.write(ctx, rows, &keys, params).await
    })
}

impl<'a> InsertRun<'a> {
    pub(super) fn new(
        table: &'a Table<'a>,
        write: &'a BoundWrite,
        on_conflict: Option<&'a BoundConflict>,
    ) -> Result<Self> {
        let BoundAction::Insert(insert) = &write.action else {
            return Err(Error::internal("an INSERT was expected"));
        };
        let on_conflict = on_conflict.map(|conflict| OnConflict::new(table, conflict));
        let (schema, returning) = (write.target.schema(), write.returning.as_ref());
        Ok(Self { table, schema, insert, on_conflict, returning })
    }

    pub(super) async fn run(
        self,
        ctx: &'a Context<'a>,
        params: &[ScalarValue],
    ) -> Result<ChangedRows> {
        if self.insert.writes_row_by_row {
            return Box::pin(self.write_row_by_row(ctx, params)).await;
        }
        if let InsertSource::Query { subplan, targets, is_streamed: true, .. } = &self.insert.source
        {
            return Box::pin(self.load(ctx, &**subplan, targets, params)).await;
        }
        let table = self.table;
        let (given, count) = Box::pin(self.read_source(ctx, params)).await?;
        // Only now is it known which columns `SELECT *` leaves out.
        if count > 1 && ctx.defaults_see_writes(table, &self.insert.defaults, &given) {
            let mut rows = Box::pin(RowWriter::begin(&self, ctx, params)).await?;
            Box::pin(rows.write_each(&given, count)).await?;
            return Box::pin(rows.finish()).await;
        }
        // Two transactions never draw the same number.
        let is_drawn = |index: &&Index| {
            let mut positions =
                index.leading_columns().filter_map(|id| table.definition.position(id));
            positions.any(|at| given[at].is_none() && has_sequence(&table.definition.columns[at]))
        };
        let contended: Vec<&Index> =
            table.unique_indexes().filter(|index| !is_drawn(index)).collect();
        let rows = self.complete(ctx, given, count).await?;
        if self.may_append(ctx, &rows)
            && let Some(changed) = Box::pin(self.append(ctx, &rows, &contended, params)).await?
        {
            return Ok(changed);
        }
        self.write(ctx, rows, &contended, params).await
    }

    /// Adds the defaults and the generated columns to the columns that are given.
    async fn complete(
        &self,
        ctx: &Context<'_>,
        given: Vec<Option<ArrayRef>>,
        count: usize,
    ) -> Result<RecordBatch> {
        let rows = ctx.with_bound_defaults(self.table, &self.insert.defaults, given, count).await?;
        ctx.generated(self.table, rows).await
    }

    fn conflict_action(&self) -> ConflictAction {
        self.on_conflict.as_ref().map_or(ConflictAction::None, OnConflict::action)
    }

    /// Runs the BEFORE triggers of the statement.
    async fn announce(&self, ctx: &Context<'_>) -> Result<()> {
        ctx.announce(self.table, Event::Insert, &[]).await?;
        match self.on_conflict.as_ref().and_then(|on| on.update) {
            Some(assignments) => ctx.announce_change(self.table, Some(assignments)).await,
            None => Ok(()),
        }
    }

    /// Writes rows. Other transactions may insert the same keys of the `contended` indexes.
    async fn write(
        &self,
        ctx: &'a Context<'a>,
        rows: RecordBatch,
        contended: &[&Index],
        params: &[ScalarValue],
    ) -> Result<ChangedRows> {
        let table = self.table;
        self.announce(ctx).await?;
        Box::pin(ctx.lock_inserted(table, contended, &rows, self.conflict_action())).await?;
        let Unwritten { mut writer, replaced, inserted, all, skipped } = match &self.on_conflict {
            _ if table.definition.triggers.iter().any(|one| !one.is_for_statement) => {
                Box::pin(self.triggered(ctx, rows, params)).await?
            }
            Some(on_conflict) => Box::pin(on_conflict.run(ctx, &rows, params)).await?,
            None => Unwritten::inserted(Writer::of(ctx, table).await?, rows.clone(), rows),
        };
        let count = all.num_rows() as u64;
        // First, because the subqueries of RETURNING do not see what the statement writes.
        let returned = ctx.returned(self.returning, &[all], params).await?;
        if let Some((old, new)) = replaced {
            writer.replace(table, &old, Some(&new)).await?;
        }
        writer.insert(table, &inserted).await?;
        writer.finish().await?;
        Ok(ChangedRows { count, returned, skipped })
    }

    /// Writes rows through the table's triggers, and leaves only the end of the statement to do.
    async fn triggered(
        &self,
        ctx: &'a Context<'a>,
        rows: RecordBatch,
        params: &[ScalarValue],
    ) -> Result<Unwritten<'a>> {
        let (table, inserted) = (self.table, rows.slice(0, 0));
        let mut writer = Writer::of(ctx, table).await?;
        let mut numbers = ctx.replay_numbers(self.returning, rows.num_rows());
        if !numbers.is_active() {
            let all = self.write_triggered(ctx, &mut writer, rows, params).await?;
            return Ok(Unwritten::inserted(writer, inserted, all));
        }
        let mut written = Vec::new();
        for row in 0..rows.num_rows() {
            numbers.enter(ctx, row);
            let kept = self.write_triggered(ctx, &mut writer, rows.slice(row, 1), params).await?;
            numbers.keep(ctx, kept.num_rows());
            written.push(kept);
        }
        numbers.finish(ctx);
        let all = concat_batches(&table.columns, &written)?;
        Ok(Unwritten::inserted(writer, inserted, all))
    }

    /// Returns the rows as their triggers and ON CONFLICT have left them.
    async fn write_triggered(
        &self,
        ctx: &'a Context<'a>,
        writer: &mut Writer<'a>,
        rows: RecordBatch,
        params: &[ScalarValue],
    ) -> Result<RecordBatch> {
        let table = self.table;
        let Some(on_conflict) = &self.on_conflict else {
            return writer.insert_each(table, rows).await;
        };
        writer.assigned = on_conflict.update.map(|all| all.columns(table)).unwrap_or_default();
        let mut all = Vec::new();
        for part in table.triggered_parts(ctx, rows) {
            for new in on_conflict.runs(ctx, table.before_insert(ctx, part).await?).await? {
                let one = on_conflict.run(ctx, &new, params).await?;
                (writer.access, writer.arbiters) = (one.writer.access, one.writer.arbiters);
                if let Some((old, new)) = &one.replaced {
                    all.push(writer.replace_each(table, old, Some(new)).await?.1);
                }
                writer.insert(table, &one.inserted).await?;
                all.push(one.inserted);
            }
        }
        Ok(concat_batches(&table.columns, &all)?)
    }

    /// Moves the rows of a query into the transaction as they come, which keeps them on disk.
    async fn load(
        &self,
        ctx: &Context<'_>,
        source: &dyn Subplan,
        targets: &InsertTargets,
        params: &[ScalarValue],
    ) -> Result<ChangedRows> {
        let mut stream = source.open(&[], params).await?;
        let (schema, mut count, mut has_more) = (stream.schema(), 0, true);
        while has_more {
            let (memory, mut batches) = (ctx.memory.new_empty(), Vec::new());
            while has_more && memory.size() < LOADED_BYTES {
                let batch = stream.try_next().await?;
                has_more = batch.is_some();
                memory
                    .try_grow(batch.iter().flat_map(RecordBatch::columns).map(array_bytes).sum())?;
                batches.extend(batch);
            }
            let rows = concat_batches(&schema, &std::mem::take(&mut batches))?;
            let rows = self
                .complete(ctx, targets.assign(ctx, self.table, &rows)?, rows.num_rows())
                .await?;
            Writer::of(ctx, self.table).await?.insert(self.table, &rows).await?;
            count += rows.num_rows() as u64;
        }
        Ok(ChangedRows::counted(count))
    }
}

fn has_sequence(column: &OrdinaryColumn) -> bool {
    column.default.as_ref().is_some_and(|default| default.sequence().is_some())
}

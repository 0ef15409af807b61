//! Runs an UPDATE or DELETE: a key or the source finds the rows, and their new values are computed.
//! Then they are locked and written.
//!
//! Invariant: a row is written only if it is still as the source saw it.

mod key_lookup;
mod series;

use std::collections::HashSet;
use std::slice;

use bytes::Bytes;
use cluster::RowLockMode;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use ordinary_tables::row::{StoredRow, stored_rows};
use values::error::Result;

use self::key_lookup::KeyCondition;
use crate::bound::{BoundAssignments, BoundChange, Returning, divide};
use crate::row_numbers::NumberReplay;
use crate::rows::{Found, Writer};
use crate::triggers::changed_meanwhile;
use crate::{ChangedRows, Context, Table, TypedArray, stale, take_rows};

/// One run of an UPDATE or DELETE.
pub(super) struct ChangeRun<'a> {
    pub(super) ctx: &'a Context<'a>,
    pub(super) table: &'a Table<'a>,
    pub(super) change: &'a BoundChange,
    pub(super) returning: Option<&'a Returning>,
    pub(super) params: &'a [ScalarValue],
}

/// The rows that a statement changes.
struct Matches<'a> {
    stored: Vec<StoredRow>,
    old: Found,
    /// The computed values of SET, if the source gives them.
    values: Vec<TypedArray>,
    /// The rows of other tables that RETURNING reads.
    others: Vec<RecordBatch>,
    /// Present if the rows were locked before they were read.
    writer: Option<Writer<'a>>,
}

impl<'a> ChangeRun<'a> {
    pub(super) async fn run(self) -> Result<ChangedRows> {
        let Self { ctx, table, change, .. } = self;
        if table.schema.is_series() {
            return Box::pin(self.run_on_series()).await;
        }
        let assignments = change.assignments.as_ref();
        if let Some(assignments) = assignments.filter(|_| change.writes_row_by_row) {
            return Box::pin(self.row_by_row(assignments)).await;
        }
        let mut matches = Box::pin(self.find()).await?;
        if table.has_statement_triggers() {
            ctx.announce_change(table, assignments).await?;
            // They may have changed the rows.
            matches.writer = None;
        }
        let new = unless_outdated(ctx, table, self.new_rows(&matches).await).await?;
        let Matches { stored, old, writer, .. } = &mut matches;
        if !stored.is_empty() {
            let (keys, kept) = (table.row_keys(&old.ids), assignments.is_some().then_some(&new));
            if writer.is_none() {
                ctx.lock(self.lock_mode(), &keys).await?;
                *writer = Some(unchanged(ctx, table, (&keys, stored)).await?);
            }
            // Only now: the keys of rows that have changed meanwhile are not worth a wait.
            if Box::pin(ctx.lock_changed_keys(table, old, kept)).await? {
                *writer = Some(unchanged(ctx, table, (&keys, stored)).await?);
            }
        }
        self.write(matches, new).await
    }

    /// An UPDATE takes the stronger mode later, if it turns out to change a key.
    fn lock_mode(&self) -> RowLockMode {
        if self.change.assignments.is_some() {
            RowLockMode::NoKeyUpdate
        } else {
            RowLockMode::Update
        }
    }

    /// Finds the rows by their key if that is possible, and else by the source.
    async fn find(&self) -> Result<Matches<'a>> {
        let Self { ctx, table, change, params, .. } = *self;
        let lookup = change.key.as_ref().filter(|_| ctx.host.may_skip_query(table.schema));
        if let Some(key) = lookup.and_then(|lookup| KeyCondition::new(ctx, table, lookup, params)) {
            let (stored, old, writer) = match key.lock_row(ctx, table, self.lock_mode()).await? {
                Some((row, old, writer)) => (vec![row], old, Some(writer)),
                None => (Vec::new(), table.decode(&[])?, None),
            };
            // Otherwise the lock still serves: the source cannot read a row that is about to change.
            if change.source_values_count == 0 {
                return Ok(Matches { stored, old, values: Vec::new(), others: Vec::new(), writer });
            }
        }
        self.read_source().await
    }

    async fn read_source(&self) -> Result<Matches<'a>> {
        let Self { ctx, table, change, params, .. } = *self;
        let found = ctx.collect(&*change.source, &[], params).await?;
        let (stored, found) =
            distinct(found, change.source_values_count, |row| !ctx.is_written(table, row.id))?;
        let old = unless_outdated(ctx, table, table.decode(&stored)).await?;
        let values = TypedArray::from_columns(&found, change.source_values_count);
        Ok(Matches { stored, old, values, others: divide(&found)?, writer: None })
    }

    /// Returns the rows as the statement leaves them; deleted ones as they are.
    async fn new_rows(&self, matches: &Matches<'_>) -> Result<RecordBatch> {
        let old = &matches.old.rows;
        let Some(assignments) = &self.change.assignments else { return Ok(old.clone()) };
        let inputs = [slice::from_ref(old), &matches.others].concat();
        self.ctx.updated(self.table, assignments, &inputs, &matches.values, self.params).await
    }

    /// Writes each row before it computes the next, so that a volatile function sees the earlier ones.
    async fn row_by_row(&self, assignments: &BoundAssignments) -> Result<ChangedRows> {
        let Self { ctx, table, params, .. } = *self;
        let Matches { stored, old, .. } = self.read_source().await?;
        ctx.announce_change(table, Some(assignments)).await?;
        let (keys, mut written) = (table.row_keys(&old.ids), Vec::new());
        ctx.lock(self.lock_mode(), &keys).await?;
        let mut writer = unchanged(ctx, table, (&keys, &stored)).await?;
        writer.assigned = assignments.columns(table);
        let mut numbers = ctx.replay_numbers(self.returning, stored.len());
        for (row, seen) in stored.iter().enumerate() {
            let one = Found { ids: vec![seen.id], rows: old.rows.slice(row, 1) };
            let new =
                ctx.updated(table, assignments, slice::from_ref(&one.rows), &[], params).await?;
            if writer
                .access
                .written(&keys[row])
                .is_some_and(|(_, now)| now.as_ref() != Some(&seen.value))
            {
                return Err(changed_meanwhile("a function"));
            }
            let (kept, new) = writer.replace_each(table, &one, Some(&new)).await?;
            numbers.keep(ctx, kept.len());
            written.push(new);
        }
        numbers.finish(ctx);
        let new = concat_batches(&table.columns, &written)?;
        let count = new.num_rows() as u64;
        let returned = ctx.returned(self.returning, &[new], params).await?;
        writer.finish().await.map(|()| ChangedRows { count, returned })
    }

    async fn write(&self, matches: Matches<'a>, mut new: RecordBatch) -> Result<ChangedRows> {
        let (table, assignments) = (self.table, self.change.assignments.as_ref());
        let Matches { mut old, others: mut inputs, mut writer, .. } = matches;
        if let Some((writer, assignments)) = writer.as_mut().zip(assignments) {
            writer.assigned = assignments.columns(table);
        }
        if let Some(writer) = writer.as_mut().filter(|_| !table.definition.triggers.is_empty()) {
            let numbers = match table.has_before_triggers() {
                true => self.ctx.replay_numbers(self.returning, new.num_rows()),
                false => NumberReplay::default(),
            };
            let replaced =
                writer.replace_with_numbers(table, &old, assignments.map(|_| &new), numbers);
            let (positions, written) = Box::pin(replaced).await?;
            for rows in &mut inputs {
                *rows = take_rows(rows, positions.iter().copied())?;
            }
            // None is left to write.
            (new, old) = (written, old.take(&[])?);
        }
        // First, because the subqueries of RETURNING do not see what the statement writes.
        inputs.insert(0, new.clone());
        let returned = self.ctx.returned(self.returning, &inputs, self.params).await?;
        if let Some(mut writer) = writer {
            writer.replace(table, &old, assignments.map(|_| &new)).await?;
            writer.finish().await?;
        }
        Ok(ChangedRows { count: new.num_rows() as u64, returned })
    }
}

/// Starts the statement again if it fails because its query has read a newer definition.
pub(super) async fn unless_outdated<'a, T>(
    ctx: &'a Context<'a>,
    table: &Table<'_>,
    result: Result<T>,
) -> Result<T> {
    if result.is_err() && !table.schema.is_series() {
        unchanged(ctx, table, (&[], &[])).await?;
    }
    result
}

/// Takes a snapshot in which the rows of these keys are still as a query saw them.
pub(super) async fn unchanged<'a>(
    ctx: &'a Context<'a>,
    table: &Table<'_>,
    (keys, seen): (&[Bytes], &[StoredRow]),
) -> Result<Writer<'a>> {
    let mut writer = Writer::open(ctx, table.schema.database).await?;
    writer.enter(table).await?;
    let values = writer.access.get(keys).await?;
    if values.iter().zip(seen).any(|(now, seen)| now.as_ref() != Some(&seen.value)) {
        return Err(stale());
    }
    Ok(writer)
}

/// Keeps the first match of each row: a join may find one several times.
fn distinct(
    found: RecordBatch,
    stored_at: usize,
    is_free: impl Fn(&StoredRow) -> bool,
) -> Result<(Vec<StoredRow>, RecordBatch)> {
    let mut seen = HashSet::with_capacity(found.num_rows());
    let stored = stored_rows(found.column(stored_at))?.into_iter().enumerate();
    let (rows, stored): (Vec<usize>, Vec<StoredRow>) =
        stored.filter(|(_, row)| seen.insert(row.id) && is_free(row)).unzip();
    let found = if rows.len() == found.num_rows() { found } else { take_rows(&found, rows)? };
    Ok((stored, found))
}

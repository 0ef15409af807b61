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
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use model::Reason;
use ordinary_tables::row::{StoredRow, stored_rows};
use values::error::Result;

use self::key_lookup::KeyCondition;
use crate::batch::Parameters;
use crate::bound::{BoundChange, Returning, divide};
use crate::row_numbers::NumberReplay;
use crate::rows::{Found, Writer};
use crate::triggers::changed_meanwhile;
use crate::{ChangedRows, Context, Table, TypedArray, WrittenRows, stale, take_rows};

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

impl Matches<'_> {
    /// Returns the inputs of one row. The source has computed no values for such a write.
    fn row(&self, row: usize) -> Result<Self> {
        let others = self.others.iter().map(|rows| rows.slice(row, 1)).collect();
        let old = self.old.take(&[row])?;
        Ok(Self { stored: Vec::new(), old, values: Vec::new(), others, writer: None })
    }
}

impl<'a> ChangeRun<'a> {
    pub(super) async fn run(self) -> Result<ChangedRows> {
        let Self { ctx, table, change, .. } = self;
        if table.schema.is_series() {
            return Box::pin(self.run_on_series()).await;
        }
        let assignments = change.assignments.as_ref();
        let mut matches = Box::pin(self.find()).await?;
        if change.writes_row_by_row && !matches.stored.is_empty() {
            return Box::pin(self.write_row_by_row(matches)).await;
        }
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
        self.ctx
            .updated(
                self.table,
                assignments,
                &inputs,
                &matches.values,
                Parameters::Shared(self.params),
            )
            .await
    }

    /// Writes each row before it computes the next, so that a volatile function sees the earlier ones.
    async fn write_row_by_row(&self, matches: Matches<'a>) -> Result<ChangedRows> {
        let Self { ctx, table, params, .. } = *self;
        let (assignments, pinned_reads) = (self.change.assignments.as_ref(), ctx.host.pin_reads());
        ctx.announce_change(table, assignments).await?;
        let (keys, mut written) = (table.row_keys(&matches.old.ids), WrittenRows::default());
        let mut writer = if table.schema.is_series() {
            ctx.lock_series(table, self.lock_mode(), &matches.old.rows).await?;
            Writer::of(ctx, table).await?
        } else {
            ctx.lock(self.lock_mode(), &keys).await?;
            unchanged(ctx, table, (&keys, &matches.stored)).await?
        };
        writer.assigned = assignments.map(|all| all.columns(table)).unwrap_or_default();
        let (count, mut has_function_written) = (matches.old.rows.num_rows(), false);
        let changes_count = || ctx.series_changes_count(table);
        for row in 0..count {
            ctx.host.pause().await?;
            let (current, count_before) = (matches.row(row)?, changes_count());
            let new = self.new_rows(&current).await?;
            has_function_written |= changes_count() != count_before;
            let new = assignments.map(|_| &new);
            if let Some((seen, key)) = matches.stored.get(row).zip(keys.get(row)) {
                let own = writer.access.written(key);
                if own.is_some_and(|(_, now)| now.as_ref() != Some(&seen.value)) {
                    return Err(changed_meanwhile("a function"));
                }
                if Box::pin(ctx.lock_changed_keys(table, &current.old, new)).await? {
                    writer.renew_snapshot(table).await?;
                }
            }
            let (_, new) = match Box::pin(writer.replace_each(table, &current.old, new)).await {
                Err(error) if error.reason == Reason::StaleRow && has_function_written => {
                    return Err(changed_meanwhile("a function"));
                }
                replaced => replaced?,
            };
            // A trigger may skip all rows, and RETURNING still needs its columns.
            let kept_count = new.num_rows();
            if kept_count > 0 || (row + 1 == count && written.count() == 0) {
                let others = current.others.iter().map(|rows| rows.slice(0, kept_count));
                let inputs: Vec<_> = [new].into_iter().chain(others).collect();
                let count_before = changes_count();
                let returned = ctx.returned(self.returning, &inputs, params).await?;
                has_function_written |= changes_count() != count_before;
                written.add(ChangedRows::new(kept_count as u64, returned))?;
            }
        }
        drop(pinned_reads);
        writer.finish().await?;
        written.finish()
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
        Ok(ChangedRows::new(new.num_rows() as u64, returned))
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

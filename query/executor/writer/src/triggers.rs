//! Row triggers. The host runs their functions.
//!
//! With BEFORE triggers, rows are written one by one, so that each trigger sees the rows before its
//! own. AFTER triggers run once the foreign keys of the statement are checked. A write of series
//! takes a query, so their rows are written together unless a trigger may read the table.

use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use model::routine::{Event, Trigger};
use model::{ColumnId, Reason, TableSchema, sqlstate};
use values::error::{Error, Result};

use crate::assign::assign;
use crate::row_numbers::NumberReplay;
use crate::rows::{Found, Writer};
use crate::{Context, PART_ROWS, Table};

/// A trigger, and its row unless it is one for statements.
pub struct Firing<'a> {
    pub table: &'a TableSchema,
    pub trigger: &'a Trigger,
    pub event: Event,
    pub old: Option<RecordBatch>,
    pub new: Option<RecordBatch>,
}

/// Rows that change.
pub(super) struct Changed<'a> {
    pub(super) table: Table<'a>,
    pub(super) old: Option<RecordBatch>,
    pub(super) new: Option<RecordBatch>,
    /// The columns that an UPDATE sets.
    pub(super) assigned: Vec<ColumnId>,
}

impl Table<'_> {
    fn before_triggers(&self) -> impl Iterator<Item = &Trigger> {
        self.definition
            .triggers
            .iter()
            .filter(|one| one.is_before && one.is_enabled && !one.is_for_statement)
    }

    pub(super) fn has_before_triggers(&self) -> bool {
        self.before_triggers().next().is_some()
    }

    /// Returns the functions of its BEFORE triggers for rows.
    pub fn before_functions(&self) -> Vec<String> {
        self.before_triggers().map(|trigger| trigger.function.clone()).collect()
    }

    /// Returns whether each row is written before the BEFORE triggers of the next one run.
    pub(super) fn is_row_by_row(&self, ctx: &Context<'_>) -> bool {
        !self.schema.is_series() || ctx.host.may_see_writes(self.schema, &self.before_functions())
    }

    /// Returns the parts of new rows whose BEFORE triggers run together, ahead of their writes.
    pub(super) fn triggered_parts(
        &self,
        ctx: &Context<'_>,
        rows: RecordBatch,
    ) -> impl Iterator<Item = RecordBatch> + use<> {
        let (count, size) = (rows.num_rows(), if self.is_row_by_row(ctx) { 1 } else { PART_ROWS });
        (0..count).step_by(size).map(move |start| rows.slice(start, size.min(count - start)))
    }

    /// Returns what the BEFORE triggers make of new rows.
    pub(super) async fn before_insert(
        &self,
        ctx: &Context<'_>,
        rows: RecordBatch,
    ) -> Result<RecordBatch> {
        let (count, mut kept) = (rows.num_rows(), Vec::new());
        let changed =
            Changed { table: self.clone(), old: None, new: Some(rows), assigned: Vec::new() };
        for row in 0..count {
            kept.extend(changed.before(ctx, row).await?);
        }
        Ok(concat_batches(&self.columns, &kept)?)
    }
}

impl<'a> Changed<'a> {
    fn event(&self) -> Event {
        match (&self.old, &self.new) {
            (None, _) => Event::Insert,
            (_, None) => Event::Delete,
            _ => Event::Update,
        }
    }

    fn triggers(&self, is_before: bool) -> impl Iterator<Item = &'a Trigger> {
        self.table.definition.triggers.iter().filter(move |one| {
            !one.is_for_statement
                && one.is_before == is_before
                && one.runs_for(self.event(), &self.assigned)
        })
    }

    /// Returns the triggers that run for a row.
    fn firings(&self, ctx: &Context<'_>, row: usize, is_before: bool) -> Vec<Firing<'a>> {
        let one = |rows: &Option<RecordBatch>| rows.as_ref().map(|rows| rows.slice(row, 1));
        let firing = |trigger| Firing {
            table: self.table.schema,
            trigger,
            event: self.event(),
            old: one(&self.old),
            new: one(&self.new),
        };
        self.triggers(is_before).filter(|_| !ctx.host.is_replica()).map(firing).collect()
    }

    /// Returns what the BEFORE triggers make of a row; of a deleted one, that row. `None` if one skips it.
    async fn before(&self, ctx: &Context<'_>, row: usize) -> Result<Option<RecordBatch>> {
        let (table, mut new) = (&self.table, self.new.as_ref().map(|rows| rows.slice(row, 1)));
        for firing in self.firings(ctx, row, true) {
            let Some(values) = ctx.host.fire(&Firing { new: new.clone(), ..firing }).await? else {
                return Ok(None);
            };
            if values.len() != table.definition.columns.len() {
                return Err(Error::new(
                    sqlstate::DATATYPE_MISMATCH,
                    "returned row structure does not match the structure of the triggering table",
                ));
            }
            let Some(new) = &mut new else { continue };
            let mut columns = new.columns().to_vec();
            for ((own, value), column) in
                columns.iter_mut().zip(&values).zip(&table.definition.columns)
            {
                if !std::sync::Arc::ptr_eq(own, value) {
                    *own = assign(value, column, &ctx.clock.zone)?;
                }
            }
            *new = ctx.generated(table, table.batch(columns, 1)?).await?;
        }
        Ok(new.or_else(|| self.old.as_ref().map(|rows| rows.slice(row, 1))))
    }

    /// Runs the AFTER triggers.
    pub(super) async fn after(&self, ctx: &Context<'_>) -> Result<()> {
        for row in 0..self.new.as_ref().or(self.old.as_ref()).map_or(0, RecordBatch::num_rows) {
            for firing in self.firings(ctx, row, false) {
                ctx.host.fire(&firing).await?;
            }
        }
        Ok(())
    }
}

impl<'a> Writer<'a> {
    /// Inserts rows through their BEFORE triggers. Returns them as they were written.
    pub(super) async fn insert_each(
        &mut self,
        table: &Table<'a>,
        rows: RecordBatch,
    ) -> Result<RecordBatch> {
        if !table.has_before_triggers() {
            return self.insert(table, &rows).await.map(|()| rows);
        }
        let mut written = Vec::new();
        for part in table.triggered_parts(self.ctx, rows) {
            let new = table.before_insert(self.ctx, part).await?;
            self.insert(table, &new).await?;
            written.push(new);
        }
        Ok(concat_batches(&table.columns, &written)?)
    }

    /// Replaces or deletes rows through their BEFORE triggers. Returns the positions of those that
    /// were not skipped, and what RETURNING sees of them.
    pub(super) async fn replace_each(
        &mut self,
        table: &Table<'a>,
        old: &Found,
        new: Option<&RecordBatch>,
    ) -> Result<(Vec<usize>, RecordBatch)> {
        self.replace_with_numbers(table, old, new, NumberReplay::default()).await
    }

    /// Does [`Self::replace_each`] for rows that have their own numbers of sequences.
    pub(super) async fn replace_with_numbers(
        &mut self,
        table: &Table<'a>,
        old: &Found,
        new: Option<&RecordBatch>,
        mut numbers: NumberReplay,
    ) -> Result<(Vec<usize>, RecordBatch)> {
        if !table.has_before_triggers() {
            self.replace(table, old, new).await?;
            return Ok(((0..old.rows.num_rows()).collect(), new.unwrap_or(&old.rows).clone()));
        }
        let (ctx, keys) = (self.ctx, table.row_keys(&old.ids));
        let seen: Vec<_> = keys.iter().map(|key| self.access.written(key)).collect();
        let changed = Changed {
            table: table.clone(),
            old: Some(old.rows.clone()),
            new: new.cloned(),
            assigned: self.assigned.clone(),
        };
        let (mut positions, mut written) = (Vec::new(), Vec::new());
        let (is_row_by_row, mut has_trigger_written) = (table.is_row_by_row(ctx), false);
        let changes_count = || ctx.series_changes_count(table);
        for row in 0..old.rows.num_rows() {
            let count = is_row_by_row.then(changes_count);
            numbers.enter(ctx, row);
            let result = changed.before(ctx, row).await?;
            has_trigger_written |= is_row_by_row.then(changes_count) != count;
            let Some(result) = result else { continue };
            if keys.get(row).map(|key| self.access.written(key)).as_ref() != seen.get(row) {
                return Err(changed_meanwhile("a trigger"));
            }
            if is_row_by_row {
                match self.replace(table, &old.take(&[row])?, new.map(|_| &result)).await {
                    Err(error) if error.reason == Reason::StaleRow && has_trigger_written => {
                        return Err(changed_meanwhile("a trigger"));
                    }
                    replaced => replaced?,
                }
            }
            numbers.keep(ctx, 1);
            positions.push(row);
            written.push(result);
        }
        numbers.finish(ctx);
        let written = concat_batches(&table.columns, &written)?;
        if !is_row_by_row {
            self.replace(table, &old.take(&positions)?, new.map(|_| &written)).await?;
        }
        Ok((positions, written))
    }
}

pub(super) fn changed_meanwhile(by: &str) -> Error {
    Error::new("27000", format!("{by} has changed a row that its statement is about to change"))
        .hint("change other rows in an AFTER trigger")
}

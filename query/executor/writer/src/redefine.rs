//! The rows' side of a change of definition: the fence, rewritten rows, new indexes, checks of new constraints.
//!
//! Invariant: the scan of the old rows is a condition of the commit, or their writers are paused.
//! The fence refuses writers with the old definition. So no concurrent write is lost, or missing
//! from a new index.

mod key_settings;
pub(super) mod pause;
pub(super) mod refill;

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use cluster::{KeyRange, RunningJob};
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use model::ColumnId;
use model::ordinary::{
    Check, ColumnDefault, ColumnType, ForeignKey, Index, OrdinaryColumn, OrdinaryTable, Relation,
};
use model::sqlstate;
use ordinary_tables::access::{Access, Cursor};
use ordinary_tables::key::{sequence_key, space_prefix};
use ordinary_tables::row::{RowId, StoredRow, cell_of};
use typing::source_type;
use values::error::{Error, Result};

use crate::assign::{assign, texts};
use crate::compiled::Planned;
use crate::redefine::pause::Pause;
use crate::rows::{Found, Writer, first_false, first_null, further_entry};
use crate::violations::{self, Shown};
use crate::{Context, Styles, Table, TableExpression, TypedArray};
use table_definitions::define::{RowsChange, Step, define_as, follow_reservation};

/// The most bytes of a default that the catalog keeps for older rows.
const MISSING_BYTES_MAX: usize = 1 << 10;

/// The writes of one part of a large table take about this much memory.
const PART_BYTES: usize = 16 << 20;

/// What existing rows have to go through.
struct Work<'a> {
    old: Table<'a>,
    new: Table<'a>,
    using: Vec<(ColumnId, Planned)>,
    rewrites: bool,
    not_null: Vec<usize>,
    checks: Vec<&'a Check>,
    indexes: Vec<&'a Index>,

    /// The entries of unique indexes so far.
    taken: HashSet<Bytes>,
    /// Whether more of them are committed already.
    follows_parts: bool,
}

/// Changes the stored side of a table or sequence. The step's commands must be submitted afterwards.
///
/// # Errors
/// Rows that the new definition does not allow.
pub fn redefine<'a>(ctx: &'a Context<'a>, step: &'a mut Step) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        place_default(ctx, step).await;
        let (old, new) = (step.old.as_deref(), step.new.as_ref());
        let (Some(either), Some(rows)) = (new.or(old), &step.rows) else { return Ok(()) };
        let mut writer = Writer::open(ctx, either.database).await?;
        if either.sequence().is_some() {
            return if new.is_none() {
                writer.access.delete(sequence_key(either.id))
            } else {
                Ok(())
            };
        }
        let (old, new) =
            (old.and_then(|old| Table::of(old).ok()), new.and_then(|new| Table::of(new).ok()));
        // DROP takes any fence: a catalog that was restored from a dump can be older than it.
        if let (Some(old), Some(_)) = (&old, &new) {
            writer.enter(old).await?;
        }
        writer.access.set_fence(either.id, new.as_ref().map(|new| new.definition.epoch))?;
        let (Some(old), Some(new), RowsChange::Keep(using)) = (old, new, rows) else {
            return Ok(());
        };
        writer.redefined = Some(new.clone());
        let mut work = Work::between(old, new, !using.is_empty());
        work.plan(ctx, rows).await?;
        let (id, next_space) = (either.id, work.new.definition.next_space);
        if next_space > work.old.definition.next_space
            && let Some(pause) = Pause::if_large(ctx, &work.old).await?
        {
            let written = async {
                let job = ctx.host.begin_job(work.old.schema).await?;
                let parts = Box::pin(work.run_in_parts(ctx, &pause, &job));
                job.stage(parts).await.map_err(storage_error)?.map(|()| job.finish())
            };
            let written = Box::pin(written).await;
            if written.is_err() {
                // If this fails too, the next writer does it.
                pause.give_up(ctx).await.ok();
            }
            step.commands.push(written?);
            follow_reservation(&mut step.commands, id, next_space);
        } else {
            work.run(&mut writer).await?;
        }
        if step.keeps_references {
            return Ok(());
        }
        Box::pin(work.check_references(&mut writer)).await
    })
}

/// Decides how older rows get the default of a new column: from the catalog if it is constant, else by a rewrite.
async fn place_default(ctx: &Context<'_>, step: &mut Step) {
    let (Some(old), Some(new)) = (step.old.as_ref().and_then(|old| old.ordinary()), &mut step.new)
    else {
        return;
    };
    let Some(Relation::Table(table)) = new.relation.as_deref_mut() else { return };
    let constraints =
        |of: &OrdinaryTable| (of.indexes.len(), of.checks.len(), of.foreign_keys.len());
    let may_keep = constraints(old) == constraints(table);
    let Some(added) = table.columns.get_mut(old.columns.len()).filter(|one| one.default.is_some())
    else {
        return;
    };
    // The rows get their errors from the rewrite, which an empty table passes.
    let cell = if may_keep { ctx.default_cell(added).await.ok().flatten() } else { None };
    added.missing = cell.filter(|cell| cell.len() <= MISSING_BYTES_MAX);
    if added.missing.is_none() {
        table.leave_spaces();
    }
    define_as(&mut step.commands, new);
}

impl Context<'_> {
    /// Returns the cell that the default of a column gives all rows of this statement, if it is the same for them.
    async fn default_cell(&self, column: &OrdinaryColumn) -> Result<Option<Vec<u8>>> {
        let Some(ColumnDefault::Expression(text)) = &column.default else { return Ok(None) };
        let planned = self.plan(None, TableExpression::Stored(text), Styles::Session).await?;
        if planned.is_none_or(|planned| is_volatile(&planned.expression)) {
            return Ok(None);
        }
        cell_of(&self.defaults(column, 1).await?)
    }
}

impl<'a> Work<'a> {
    fn between(old: Table<'a>, new: Table<'a>, has_using: bool) -> Self {
        let (before, after) = (old.definition, new.definition);
        let previous =
            |column: &OrdinaryColumn| before.columns.iter().find(|old| old.id == column.id);

        // Then any value may have changed.
        let is_moved = before.rows != after.rows || has_using;
        let is_stricter = |column: &OrdinaryColumn| {
            let had_values = previous(column).map_or(column.missing.is_some(), |old| old.not_null);
            column.not_null && (is_moved || !had_values)
        };
        let checks = after
            .checks
            .iter()
            .filter(|new| (is_moved && !new.is_unvalidated) || after.validates(before, new.id));
        let indexes = after
            .indexes
            .iter()
            .filter(|new| before.indexes.iter().all(|old| old.space != new.space));

        Self {
            using: Vec::new(),
            rewrites: is_moved,
            not_null: (0..after.columns.len())
                .filter(|at| is_stricter(&after.columns[*at]))
                .collect(),
            checks: checks.collect(),
            indexes: indexes.collect(),

            taken: HashSet::new(),
            follows_parts: false,
            old,
            new,
        }
    }

    async fn plan(&mut self, ctx: &Context<'_>, change: &RowsChange) -> Result<()> {
        let RowsChange::Keep(using) = change else { return Ok(()) };
        for (position, (column, _)) in using.iter().enumerate() {
            let expression = TableExpression::Conversion(change, position);
            let planned = ctx.plan_over(&self.old, expression, Styles::Session).await?;
            self.using.push((*column, planned));
        }
        Ok(())
    }

    /// Converts, checks and writes some of the old rows.
    async fn add(&mut self, writer: &Writer<'_>, Found { ids, rows }: Found) -> Result<()> {
        let ctx = writer.ctx;
        let rows = self.converted(ctx, &rows).await?;
        self.check(ctx, &rows).await?;
        match self.rewrites {
            true => writer.put_rows(&self.new, &ids, &rows).await?,
            false => ctx.host.pause().await?,
        }
        self.fill_indexes(writer, &ids, &rows).await
    }

    async fn run(&mut self, writer: &mut Writer<'a>) -> Result<()> {
        let checks_nothing = self.not_null.is_empty() && self.checks.is_empty();
        if !self.rewrites && checks_nothing && self.indexes.is_empty() {
            return Ok(());
        }
        let ctx = writer.ctx;
        // A cast that does not exist is an error without rows too.
        self.converted(ctx, &RecordBatch::new_empty(Arc::clone(&self.old.columns))).await?;
        let mut pages = all_rows(writer, &self.old);
        while let Some(found) = next_rows(&mut pages, &self.old).await? {
            self.add(writer, found).await?;
        }
        Ok(())
    }

    /// Fills the new spaces of a large table by many commits.
    async fn run_in_parts(
        &mut self,
        ctx: &'a Context<'a>,
        pause: &Pause,
        job: &RunningJob,
    ) -> Result<()> {
        let (database, id) = (self.old.schema.database, self.old.schema.id);
        ctx.host.reserve_spaces(self.old.schema, self.new.definition.next_space).await?;
        let mut rest = Some(KeyRange::prefix(&space_prefix(id, self.old.definition.rows)));
        while let Some(range) = rest {
            let (mut writer, part) = (Writer::open(ctx, database).await?, pause.part(ctx)?);
            let mut pages = writer.access.unchecked().cursor(&range);
            writer.access = Access::open(ctx.cluster, database, Arc::clone(&part)).await?;
            while part.bytes() < PART_BYTES
                && let Some(found) = next_rows(&mut pages, &self.old).await?
            {
                job.add_rows(found.ids.len());
                self.add(&writer, found).await?;
            }
            ctx.host.commit_ahead(part.to_commit()).await?;
            (rest, self.taken, self.follows_parts) = (pages.rest().cloned(), HashSet::new(), true);
        }
        Ok(())
    }

    /// Checks the foreign keys from and to the table that are new, or whose values may have changed.
    async fn check_references(&self, writer: &mut Writer<'a>) -> Result<()> {
        let (before, after) = (self.old.definition, self.new.definition);
        for key in after.foreign_keys.iter().filter(|key| !key.is_unvalidated) {
            if after.validates(before, key.id)
                || key.columns.iter().any(|id| self.changes(*id))
                || self.changes_parents(key)
            {
                check_children(writer, &self.new, key).await?;
            }
        }
        for (child, foreign_key) in writer.referring(&self.new)? {
            if child.schema.id == self.new.schema.id || !self.changes_parents(foreign_key) {
                continue;
            }
            if child.schema.is_series() {
                let what = format!(
                    "changing the type of a key that the hypertable \"{}\" refers to",
                    child.name()
                );
                return Err(Error::unsupported(what)
                    .hint("drop the foreign key, and add it again afterwards"));
            }
            check_children(writer, &child, foreign_key).await?;
        }
        Ok(())
    }

    /// Returns whether the keys that a foreign key refers to may have other values now.
    fn changes_parents(&self, foreign_key: &ForeignKey) -> bool {
        let indexes =
            self.new.definition.indexes.iter().filter(|index| index.id == foreign_key.parent_index);
        indexes.flat_map(Index::leading_columns).any(|id| self.changes(id))
    }

    /// Returns whether a column may have other values now.
    fn changes(&self, id: ColumnId) -> bool {
        let type_in = |table: &Table<'a>| {
            let column = &table.definition.columns[table.definition.position(id)?];
            Some((&column.column_type, column.second_digits))
        };
        self.using.iter().any(|(column, _)| *column == id)
            || (self.rewrites && type_in(&self.old) != type_in(&self.new))
    }

    async fn converted(&self, ctx: &Context<'_>, rows: &RecordBatch) -> Result<RecordBatch> {
        let mut columns = Vec::new();
        for column in &self.new.definition.columns {
            let using = self.using.iter().find(|(id, _)| *id == column.id);
            let values = match (using, self.old.definition.position(column.id)) {
                (Some((_, expression)), _) => {
                    expression.evaluate(&ctx.in_zone(rows)?)?.assign(column, &ctx.clock.zone)
                }
                (None, None) => ctx.defaults(column, rows.num_rows()).await,
                (None, Some(at))
                    if self.old.definition.columns[at].column_type == column.column_type
                        && column.second_digits.is_none() =>
                {
                    Ok(Arc::clone(rows.column(at)))
                }
                // As texts they are refused if they would lose digits.
                (None, Some(at))
                    if column.column_type == ColumnType::Numeric(None)
                        && (matches!(rows.column(at).data_type(), DataType::Decimal128(..))
                            || values::numeric::arrays::is_free(rows.column(at).data_type())) =>
                {
                    let digits: ArrayRef = Arc::new(texts(rows.column(at), &ctx.clock.zone)?);
                    assign(&digits, column, &ctx.clock.zone)
                }
                (None, Some(at)) => {
                    let ty = source_type(self.old.columns.field(at));
                    let old = TypedArray { values: Arc::clone(rows.column(at)), ty };
                    old.assign(column, &ctx.clock.zone)
                }
            };
            columns.push(values.map_err(|error| {
                if error.sqlstate == sqlstate::DATATYPE_MISMATCH {
                    needs_cast(column)
                } else {
                    error
                }
            })?);
        }
        ctx.generated(&self.new, self.new.batch(columns, rows.num_rows())?).await
    }

    async fn check(&self, ctx: &Context<'_>, rows: &RecordBatch) -> Result<()> {
        if let Some(at) = self.not_null.iter().find(|at| first_null(rows.column(**at)).is_some()) {
            return Err(violations::existing_null(&self.new, &self.new.definition.columns[*at]));
        }
        for check in &self.checks {
            if first_false(&ctx.condition(&self.new, &check.condition, rows).await?).is_some() {
                return Err(violations::existing_check(&self.new, check));
            }
        }
        Ok(())
    }

    async fn fill_indexes(
        &mut self,
        writer: &Writer<'_>,
        ids: &[RowId],
        rows: &RecordBatch,
    ) -> Result<()> {
        for index in &self.indexes {
            // An index that is built again must take the rows that it had.
            let is_new = self.old.definition.indexes.iter().all(|old| old.id != index.id);
            if index.is_unique() && (is_new || self.rewrites) {
                Box::pin(writer.ctx.check_unique_documents(&self.new, index, rows)).await?;
            }
            let keys = writer.ctx.keys(&self.new, index, rows).await?;
            if index.is_exclusion() {
                let (access, all) = (writer.access.unchecked(), (0..ids.len()).collect());
                Box::pin(writer.check_exclusion(&access, (&self.new, index), &keys, all)).await?;
            }
            if index.is_unique() && self.follows_parts {
                let new: Vec<_> =
                    (0..ids.len()).filter_map(|row| keys.unique(row)).cloned().collect();
                let found = writer.access.unchecked().get(&new).await?;
                self.taken
                    .extend(new.into_iter().zip(found).filter_map(|(key, id)| id.map(|_| key)));
            }
            for (row, id) in ids.iter().enumerate() {
                if index.is_unique()
                    && let Some(taken) =
                        keys.unique(row).filter(|key| !self.taken.insert((*key).clone()))
                {
                    if index.has_duplicates() {
                        writer.put_entry(further_entry(taken, *id), *id)?;
                        continue;
                    }
                    let key = Shown { columns: &keys.values, row, zone: &writer.ctx.clock.zone };
                    return Err(violations::existing_duplicate(&self.new, index, key));
                }
                keys.entry(index, row, *id)
                    .into_iter()
                    .try_for_each(|key| writer.put_entry(key, *id))?;
            }
        }
        Ok(())
    }
}

/// Checks that all rows of a table have their parents. If it is large, both tables are paused.
async fn check_children<'a>(
    writer: &mut Writer<'a>,
    child: &Table<'a>,
    key: &ForeignKey,
) -> Result<()> {
    let (ctx, parent) = (writer.ctx, writer.table(key.parent)?);
    writer.follow_to(child).await?;
    writer.follow_to(&parent).await?;
    let is_paused = Pause::if_large(ctx, child).await?.is_some();
    if is_paused && !parent.schema.is_series() {
        Pause::begin(ctx, &parent).await?;
    }
    let reader = Writer::open(ctx, child.schema.database).await?;
    let mut reader = if is_paused { reader.unchecked() } else { reader };
    reader.redefined.clone_from(&writer.redefined);
    let mut pages = all_rows(&reader, child);
    while let Some(found) = next_rows(&mut pages, child).await? {
        reader.note_children(child, key, None, &found.rows)?;
        let references = std::mem::take(&mut reader.references);
        reader.check(&references).await?;
        ctx.host.pause().await?;
    }
    Ok(())
}

fn needs_cast(column: &OrdinaryColumn) -> Error {
    let (name, to) = (&column.name, column.column_type.sql());
    Error::new("42804", format!("column \"{name}\" cannot be cast automatically to type {to}"))
        .hint(format!("You might need to specify \"USING {name}::{to}\"."))
}

pub(super) fn all_rows(writer: &Writer<'_>, table: &Table<'_>) -> Cursor {
    writer.access.cursor(&KeyRange::prefix(&space_prefix(table.schema.id, table.definition.rows)))
}

pub(super) async fn next_rows(cursor: &mut Cursor, table: &Table<'_>) -> Result<Option<Found>> {
    let Some(entries) = cursor.next_page().await? else { return Ok(None) };
    table
        .decode(&entries.into_iter().map(StoredRow::of_entry).collect::<Result<Vec<_>>>()?)
        .map(Some)
}

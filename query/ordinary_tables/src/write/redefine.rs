//! The rows' side of a change of definition: the fence, rewritten rows, new indexes, checks of new constraints.
//!
//! Invariant: the scan of the old rows is a condition of the commit, and the fence refuses writers with the old
//! definition. So no concurrent write is lost, or missing from a new index.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use cluster::KeyRange;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::physical_plan::PhysicalExpr;
use datafusion::sql::sqlparser::ast;
use futures::future::BoxFuture;
use model::ordinary::{Check, ColumnType, ForeignKey, Index, OrdinaryColumn};
use model::sqlstate;
use model::{ColumnId, TableSchema};
use values::error::{Error, Result};

use crate::access::Cursor;
use crate::key::{sequence_key, space_prefix};
use crate::row::{RowId, StoredRow};
use crate::write::assign::{assign, texts};
use crate::write::compiled::evaluated;
use crate::write::violations::{self, Shown};
use crate::write::writer::{Found, Writer, first_false, first_null};
use crate::write::{Context, Table};

/// What becomes of the rows of a table whose definition changes.
#[derive(Clone, Debug)]
pub enum Rows {
    /// They are left behind in the old space.
    Truncate,
    /// They stay. These columns are computed from the old row; other old columns are cast, new ones take their default.
    Keep(Vec<(ColumnId, ast::Expr)>),
}

/// What existing rows have to go through.
struct Work<'a> {
    old: Table<'a>,
    new: Table<'a>,
    using: Vec<(ColumnId, Arc<dyn PhysicalExpr>)>,
    rewrites: bool,
    not_null: Vec<usize>,
    checks: Vec<&'a Check>,
    indexes: Vec<&'a Index>,
    foreign_keys: Vec<&'a ForeignKey>,
    /// The entries of unique indexes so far.
    taken: HashSet<Bytes>,
}

/// Changes the stored side of a table or sequence. `old` is `None` for CREATE, `new` for DROP.
///
/// # Errors
/// Rows that the new definition does not allow.
pub fn redefine<'a>(
    ctx: &'a Context<'a>,
    old: Option<&'a TableSchema>,
    new: Option<&'a TableSchema>,
    rows: Rows,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let Some(either) = new.or(old) else { return Ok(()) };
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
        let (Some(old), Some(new), Rows::Keep(using)) = (old, new, rows) else { return Ok(()) };
        writer.redefined = Some(new.clone());
        let mut work = Work::between(old, new, !using.is_empty());
        for (column, expression) in using {
            work.using.push((column, ctx.plan_over(&work.old, expression).await?.expression));
        }
        work.run(&mut writer).await
    })
}

impl<'a> Work<'a> {
    fn between(old: Table<'a>, new: Table<'a>, has_using: bool) -> Self {
        let (before, after) = (old.definition, new.definition);
        let previous =
            |column: &OrdinaryColumn| before.columns.iter().find(|old| old.id == column.id);
        let gets_default =
            |column: &OrdinaryColumn| previous(column).is_none() && column.default.is_some();
        // Then any value may have changed.
        let is_moved = before.rows != after.rows || has_using;
        let is_stricter = |column: &OrdinaryColumn| {
            column.not_null && (is_moved || previous(column).is_none_or(|old| !old.not_null))
        };
        let checks = after
            .checks
            .iter()
            .filter(|new| is_moved || before.checks.iter().all(|old| old.id != new.id));
        let indexes = after
            .indexes
            .iter()
            .filter(|new| before.indexes.iter().all(|old| old.space != new.space));
        let keys = after
            .foreign_keys
            .iter()
            .filter(|new| is_moved || before.foreign_keys.iter().all(|old| old.id != new.id));
        Self {
            using: Vec::new(),
            rewrites: is_moved || after.columns.iter().any(gets_default),
            not_null: (0..after.columns.len())
                .filter(|at| is_stricter(&after.columns[*at]))
                .collect(),
            checks: checks.collect(),
            indexes: indexes.collect(),
            foreign_keys: keys.collect(),
            taken: HashSet::new(),
            old,
            new,
        }
    }

    async fn run(&mut self, writer: &mut Writer<'a>) -> Result<()> {
        let checks_nothing =
            self.not_null.is_empty() && self.checks.is_empty() && self.foreign_keys.is_empty();
        if !self.rewrites && checks_nothing && self.indexes.is_empty() {
            return Ok(());
        }
        let ctx = writer.ctx;
        // A cast that does not exist is an error without rows too.
        self.converted(ctx, &RecordBatch::new_empty(Arc::clone(&self.old.columns))).await?;
        let mut pages = all_rows(writer, &self.old);
        while let Some(Found { ids, rows }) = next_rows(&mut pages, &self.old).await? {
            let rows = self.converted(ctx, &rows).await?;
            self.check(ctx, &rows).await?;
            match self.rewrites {
                true => writer.put_rows(&self.new, &ids, &rows).await?,
                false => ctx.host.account(0, 0).await?,
            }
            self.fill_indexes(writer, &ids, &rows).await?;
            for foreign_key in &self.foreign_keys {
                writer.note_children(&self.new, foreign_key, None, &rows)?;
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
            writer.enter(&child).await?;
            let mut pages = all_rows(writer, &child);
            while let Some(found) = next_rows(&mut pages, &child).await? {
                writer.note_children(&child, foreign_key, None, &found.rows)?;
            }
        }
        let references = std::mem::take(&mut writer.references);
        writer.check(&references).await
    }

    /// Returns whether the keys that a foreign key refers to may have other values now.
    fn changes_parents(&self, foreign_key: &ForeignKey) -> bool {
        let type_in = |table: &Table<'a>, id| {
            table.definition.position(id).map(|at| &table.definition.columns[at].column_type)
        };
        let indexes =
            self.new.definition.indexes.iter().filter(|index| index.id == foreign_key.parent_index);
        indexes.flat_map(Index::leading_columns).any(|id| {
            self.using.iter().any(|(column, _)| *column == id)
                || type_in(&self.old, id) != type_in(&self.new, id)
        })
    }

    async fn converted(&self, ctx: &Context<'_>, rows: &RecordBatch) -> Result<RecordBatch> {
        let mut columns = Vec::new();
        for column in &self.new.definition.columns {
            let using = self.using.iter().find(|(id, _)| *id == column.id);
            let values = match (using, self.old.definition.position(column.id)) {
                (Some((_, expression)), _) => {
                    assign(&evaluated(expression, &ctx.in_zone(rows)?)?, column, &ctx.clock.zone)
                }
                (None, None) => ctx.defaults(column, rows.num_rows()).await,
                (None, Some(at))
                    if self.old.definition.columns[at].column_type == column.column_type =>
                {
                    Ok(Arc::clone(rows.column(at)))
                }
                // As texts they are refused if they would lose digits.
                (None, Some(at))
                    if column.column_type == ColumnType::Numeric(None)
                        && matches!(rows.column(at).data_type(), DataType::Decimal128(..)) =>
                {
                    let digits: ArrayRef = Arc::new(texts(rows.column(at), &ctx.clock.zone)?);
                    assign(&digits, column, &ctx.clock.zone)
                }
                (None, Some(at)) => assign(rows.column(at), column, &ctx.clock.zone),
            };
            columns.push(values.map_err(|error| {
                if error.sqlstate == sqlstate::DATATYPE_MISMATCH {
                    needs_cast(column)
                } else {
                    error
                }
            })?);
        }
        self.new.batch(columns, rows.num_rows())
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
            let keys = writer.ctx.keys(&self.new, index, rows).await?;
            for (row, id) in ids.iter().enumerate() {
                if index.is_unique()
                    && keys.unique(row).is_some_and(|key| !self.taken.insert(key.clone()))
                {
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

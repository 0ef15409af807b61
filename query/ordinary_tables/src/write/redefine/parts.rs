//! Rewrites or indexes a large table in parts, each of which is committed by itself.
//!
//! The first commit reserves the new spaces in the catalog, and *pauses* the fence. The last one switches to them.
//! Invariant: every part depends on the paused fence, and a writer must replace it. So either no row changes meanwhile,
//! or the switch fails. Writers wait for the lock of the fence, and replace it only if the statement has gone.

use cluster::{KeyRange, LockMode, fence_key};
use meta::{AlterTable, Command, Formats};
use model::ordinary::{OrdinaryTable, Relation};
use model::{ColumnId, TableSchema};
use values::error::Result;

use super::{Work, all_rows, ast, next_rows};
use crate::define::{RowsChange, Step, define_as};
use crate::key::space_prefix;
use crate::write::writer::Writer;
use crate::write::{Context, Table};

/// A table with this many rows is large.
const LARGE_ROWS: usize = 65_536;
/// The writes of a part take about this much memory.
const PART_BYTES: usize = 16 << 20;

/// A change of a large table that is under way.
#[derive(Debug)]
pub struct Parts {
    old: TableSchema,
    new: TableSchema,
    using: Vec<(ColumnId, ast::Expr)>,
    /// The epoch of the paused fence.
    epoch: u32,
    /// The rows that are still to be read.
    rest: KeyRange,
}

impl Parts {
    /// Pauses the writers of a table if a step is better made in parts. Returns the commands to commit with that, and
    /// leaves in the step what is committed with the last part.
    pub async fn begin(ctx: &Context<'_>, step: &mut Step) -> Result<Option<(Self, Vec<Command>)>> {
        let (Some(old), Some(new), Some(RowsChange::Keep(using))) =
            (&step.old, &mut step.new, &step.rows)
        else {
            return Ok(None);
        };
        let Some((before, after)) = old.ordinary().cloned().zip(new.ordinary().cloned()) else {
            return Ok(None);
        };
        let table = Table::of(old)?;
        if after.next_space == before.next_space
            || !keeps_references(ctx, (old, &before), &after, using)
            || !is_large(ctx, &table).await?
            || !ctx.cluster.enable_formats(Formats::HYPERTABLES).await
        {
            return Ok(None);
        }
        ctx.host.lock(&[fence_key(old.id)], LockMode::Exclusive, true).await?;
        let (mut writer, epoch) = (Writer::open(ctx, old.database).await?, after.epoch);
        writer.enter(&table).await?;
        writer.access.pause(old.id, epoch)?;
        let rest = KeyRange::prefix(&space_prefix(old.id, before.rows));
        let reserved =
            Relation::Table(OrdinaryTable { epoch, next_space: after.next_space, ..before });
        let first = vec![
            Command::ExpectTable { table: old.id, version: old.version },
            Command::AlterTable { table: old.id, change: AlterTable::Define(Box::new(reserved)) },
        ];
        new.relation = Some(Box::new(Relation::Table(OrdinaryTable { epoch: epoch + 1, ..after })));
        new.version += 1;
        define_as(&mut step.commands, new);
        for command in &mut step.commands {
            if let Command::ExpectTable { version, .. } = command {
                *version += 1;
            }
        }
        let parts = Self {
            old: TableSchema::clone(old),
            new: new.clone(),
            using: using.clone(),
            epoch,
            rest,
        };
        step.rows = None;
        Ok(Some((parts, first)))
    }

    /// Writes the next part. Returns whether it is the last, which has the new fence.
    pub async fn write_next(&mut self, ctx: &Context<'_>) -> Result<bool> {
        let mut writer = Writer::open(ctx, self.old.database).await?;
        writer.access.expect_paused(self.old.id, self.epoch).await?;
        let mut work =
            Work::between(Table::of(&self.old)?, Table::of(&self.new)?, !self.using.is_empty());
        work.plan(ctx, self.using.clone()).await?;
        (work.foreign_keys, work.follows_parts) = (Vec::new(), true);
        let mut pages = writer.access.unchecked().cursor(&self.rest);
        while let Some(found) = next_rows(&mut pages, &work.old).await? {
            work.add(&mut writer, found).await?;
            if let Some(rest) = pages.rest().filter(|_| ctx.changes.bytes() >= PART_BYTES) {
                self.rest = rest.clone();
                return Ok(false);
            }
        }
        writer.access.set_fence(self.old.id, Some(self.epoch + 1)).map(|()| true)
    }

    /// Lets the writers go on with the old definition. Compaction then removes the parts.
    pub async fn give_up(&self, ctx: &Context<'_>) -> Result<()> {
        let writer = Writer::open(ctx, self.old.database).await?;
        writer.access.expect_paused(self.old.id, self.epoch).await?;
        writer.access.set_fence(self.old.id, Some(self.epoch))
    }
}

/// Returns whether no foreign key from or to the table has to be checked, which takes one commit.
fn keeps_references(
    ctx: &Context<'_>,
    (old, before): (&TableSchema, &OrdinaryTable),
    after: &OrdinaryTable,
    using: &[(ColumnId, ast::Expr)],
) -> bool {
    let type_in = |table: &OrdinaryTable, id| {
        table.position(id).map(|at| table.columns[at].column_type.clone())
    };
    let stays = |id| {
        type_in(before, id) == type_in(after, id) && using.iter().all(|(other, _)| *other != id)
    };
    let tables = ctx.catalog.relations(old.database).filter_map(|table| table.definition());
    let referring: Vec<_> =
        tables.flat_map(|table| &table.foreign_keys).map(|key| key.parent_index).collect();
    let referred = before.indexes.iter().filter(|index| referring.contains(&index.id));
    let own = after.foreign_keys.iter().flat_map(|key| key.columns.iter().copied());
    before.foreign_keys == after.foreign_keys
        && referred.flat_map(|index| index.leading_columns()).chain(own).all(stays)
}

async fn is_large(ctx: &Context<'_>, table: &Table<'_>) -> Result<bool> {
    let mut writer = Writer::open(ctx, table.schema.database).await?;
    writer.access = writer.access.unchecked();
    let (mut pages, mut rows) = (all_rows(&writer, table), 0);
    while rows < LARGE_ROWS
        && let Some(page) = pages.next_page().await?
    {
        rows += page.len();
    }
    Ok(rows >= LARGE_ROWS)
}

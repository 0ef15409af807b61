//! What the parts of a statement with several changes leave to its end: foreign keys and AFTER triggers.
//!
//! So one part may delete a parent, and another its children.

use std::collections::HashSet;

use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::memory_pool::MemoryReservation;
use futures::future::BoxFuture;
use model::points::array_bytes;
use model::{ColumnId, DatabaseId, TableId};
use ordinary_tables::row::RowId;
use parking_lot::Mutex;
use values::error::Result;

use crate::rows::Writer;
use crate::{Announced, Context, Table};

/// The rows that the parts of a statement have written so far.
#[derive(Debug, Default)]
pub struct Unfinished {
    ids: Mutex<HashSet<(TableId, RowId)>>,
    changes: Mutex<Vec<Change>>,
    pub(super) announced: Announced,
}

#[derive(Debug)]
struct Change {
    database: DatabaseId,
    table: TableId,
    old: Option<RecordBatch>,
    new: Option<RecordBatch>,
    assigned: Vec<ColumnId>,
    _memory: MemoryReservation,
}

impl Unfinished {
    pub(super) fn add(
        &self,
        writer: &Writer<'_>,
        table: &Table<'_>,
        ids: &[RowId],
        rows: [Option<&RecordBatch>; 2],
    ) -> Result<()> {
        let (database, table, memory) =
            (table.schema.database, table.schema.id, writer.ctx.memory.new_empty());
        memory.try_grow(
            rows.into_iter().flatten().flat_map(RecordBatch::columns).map(array_bytes).sum(),
        )?;
        self.ids.lock().extend(ids.iter().map(|id| (table, *id)));
        let ([old, new], assigned) =
            (rows.map(Option::<&RecordBatch>::cloned), writer.assigned.clone());
        self.changes.lock().push(Change { database, table, old, new, assigned, _memory: memory });
        Ok(())
    }

    /// Ends the statement, in a context that is no longer that of a part.
    ///
    /// # Errors
    /// 23503, and those of triggers.
    pub fn finish<'a>(&self, ctx: &'a Context<'a>) -> BoxFuture<'a, Result<()>> {
        let mut changes = std::mem::take(&mut *self.changes.lock());
        self.announced.move_to(&ctx.announced);
        Box::pin(async move {
            while let Some(database) = changes.first().map(|first| first.database) {
                let mut writer = Writer::open(ctx, database).await?;
                for change in changes.iter().filter(|one| one.database == database) {
                    writer.assigned.clone_from(&change.assigned);
                    writer.note_change(
                        &ctx.table(change.table)?,
                        change.old.as_ref(),
                        change.new.as_ref(),
                    )?;
                }
                writer.finish().await?;
                changes.retain(|one| one.database != database);
            }
            ctx.end_statement().await
        })
    }
}

impl Context<'_> {
    /// Returns whether another part of the statement has written a row, which is not changed twice.
    pub(super) fn is_written(&self, table: &Table<'_>, id: RowId) -> bool {
        self.unfinished.as_ref().is_some_and(|all| all.ids.lock().contains(&(table.schema.id, id)))
    }
}

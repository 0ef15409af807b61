//! Keeps the writers of a large table out while a transaction reads all its rows.
//!
//! A commit of its own *pauses* the fence. Writers then wait for the lock of the fence, and replace
//! it only if the transaction has gone. Invariant: the transaction, and each part that it commits
//! ahead, depends on the paused fence. So either no row changes meanwhile, or its COMMIT fails.

use std::sync::Arc;

use bytes::Bytes;
use cluster::{Condition, KeyRange, RowChanges, RowLockMode, fence_key, fence_value};
use model::{DatabaseId, TableId};
use ordinary_tables::access::{Access, paused_fence};
use ordinary_tables::changes::Changes;
use ordinary_tables::row::RowId;
use values::error::Result;

use super::all_rows;
use crate::rows::Writer;
use crate::{Context, Table};

/// A table with this many rows is large.
pub(super) const LARGE_ROWS: usize = 65_536;

/// A paused fence.
pub(crate) struct Pause {
    database: DatabaseId,
    key: Bytes,
    /// `None` for a table that is being created.
    before: Option<Bytes>,
    paused: Bytes,
}

impl Pause {
    /// Pauses a table that the transaction has entered, if it is large.
    pub(crate) async fn if_large(ctx: &Context<'_>, table: &Table<'_>) -> Result<Option<Self>> {
        if !table.schema.id.is_temporary() && is_large(ctx, table).await? {
            return Self::begin(ctx, table).await;
        }
        Ok(None)
    }

    /// Pauses a table that the transaction has entered. Returns `None` if nobody else knows it.
    pub(super) async fn begin(ctx: &Context<'_>, table: &Table<'_>) -> Result<Option<Self>> {
        let (database, key) = (table.schema.database, fence_key(table.schema.id));
        if ctx.cluster.catalog().table_by_id(table.schema.id).is_none() {
            return Ok(None);
        }
        let committed = Access::open(ctx.cluster, database, no_changes(ctx)).await?;
        let Some(before) = committed.get(std::slice::from_ref(&key)).await?.pop().flatten() else {
            return Ok(None);
        };
        ctx.changes.depend_on(database, Condition::key(&key, Some(&before)))?;
        ctx.host.lock_fence(&key).await?;
        let paused = paused_fence(&before, RowId::fresh(ctx.cluster.row_session()));
        let pause = Self { database, key, before: Some(before), paused };
        pause.replace(ctx, pause.before.as_deref(), Some(&pause.paused)).await?;
        if ctx.changes.written(database, &pause.key).is_none() {
            // COMMIT ends the pause.
            Writer::open(ctx, database)
                .await?
                .access
                .set_fence(table.schema.id, Some(table.definition.epoch))?;
        }
        Ok(Some(pause))
    }

    /// Commits a fence for a table that the running statement creates, so that compaction keeps its parts.
    pub(super) async fn of_new_table(ctx: &Context<'_>, table: &Table<'_>) -> Result<Self> {
        let (database, key) = (table.schema.database, fence_key(table.schema.id));
        let paused = paused_fence(&fence_value(0), RowId::fresh(ctx.cluster.row_session()));
        ctx.changes.depend_on(database, Condition::key(&key, Some(&paused)))?;
        let pause = Self { database, key, before: None, paused };
        pause.replace(ctx, None, Some(&pause.paused)).await?;
        Ok(pause)
    }

    /// Returns the changes of a part that is committed ahead of the transaction.
    pub(super) fn part(&self, ctx: &Context<'_>) -> Result<Arc<Changes>> {
        let changes = no_changes(ctx);
        changes.depend_on(self.database, Condition::key(&self.key, Some(&self.paused)))?;
        Ok(changes)
    }

    /// Ends the pause after an error, so that compaction removes the parts.
    pub(super) async fn give_up(&self, ctx: &Context<'_>) -> Result<()> {
        self.replace(ctx, Some(&self.paused), self.before.as_deref()).await
    }

    async fn replace(
        &self,
        ctx: &Context<'_>,
        old: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<()> {
        let conditions = vec![Condition::key(&self.key, old)];
        let writes = vec![(self.key.clone(), new.map(Bytes::copy_from_slice))];
        ctx.host.commit_ahead(vec![(self.database, RowChanges { conditions, writes })]).await?;
        ctx.changes.renew(self.database, Condition::key(&self.key, new));
        Ok(())
    }
}

/// Pauses an ordinary table of any size.
///
/// # Errors
/// 40001 if it was altered meanwhile.
pub async fn pause_writers(ctx: &Context<'_>, schema: &model::TableSchema) -> Result<()> {
    let table = Table::of(schema)?;
    Writer::open(ctx, schema.database).await?.enter(&table).await?;
    Pause::begin(ctx, &table).await.map(drop)
}

impl Writer<'_> {
    /// Waits for the transaction that has paused a table, and ends the pause if that has not.
    pub(crate) async fn end_pause(&self, table: &Table<'_>) -> Result<()> {
        let (ctx, id) = (self.ctx, table.schema.id);
        ctx.host.lock(&[fence_key(id)], RowLockMode::Share, false).await?;
        let now = Self::open(ctx, table.schema.database).await?.access;
        match now.is_paused(table.schema).await? {
            true => self.access.set_fence(id, Some(table.definition.epoch)),
            false => Err(ordinary_tables::access::outdated(table.schema)),
        }
    }
}

/// Deletes the fences of tables whose creation was given up, so that compaction removes their parts.
/// They have the epoch 0. A transaction that still needed one would fail.
pub(super) async fn remove_abandoned(ctx: &Context<'_>, database: DatabaseId) -> Result<()> {
    let access = Access::open(ctx.cluster, database, no_changes(ctx)).await?.unchecked();
    let all = KeyRange { start: fence_key(TableId(0)), end: fence_key(TableId(u32::MAX)) };
    let (mut fences, epoch) = (access.scan(&all).await?, fence_value(0));
    fences.retain(|(_, fence)| fence.len() > epoch.len() && fence.starts_with(&epoch));
    if fences.is_empty() || ctx.cluster.catalog().jobs().any(|job| job.database == database) {
        return Ok(());
    }
    let conditions = fences.iter().map(|(key, fence)| Condition::key(key, Some(fence))).collect();
    let writes = fences.into_iter().map(|(key, _)| (key, None)).collect();
    // Another session may have been first.
    ctx.host.commit_ahead(vec![(database, RowChanges { conditions, writes })]).await.ok();
    Ok(())
}

fn no_changes(ctx: &Context<'_>) -> Arc<Changes> {
    Arc::new(Changes::within(ctx.memory.new_empty()))
}

async fn is_large(ctx: &Context<'_>, table: &Table<'_>) -> Result<bool> {
    let writer = Writer::open(ctx, table.schema.database).await?.unchecked();
    let (mut pages, mut rows) = (all_rows(&writer, table), 0);
    while rows < LARGE_ROWS
        && let Some(page) = pages.next_page().await?
    {
        rows += page.len();
    }
    Ok(rows >= LARGE_ROWS)
}

//! Which keys a write locks, and in which mode.
//!
//! | write | locks |
//! |---|---|
//! | UPDATE | its rows, NO KEY UPDATE; as DELETE if a unique key changes |
//! | DELETE | its rows, UPDATE, and their unique keys |
//! | INSERT | its unique keys; the parents of its foreign keys, KEY SHARE |
//!
//! A write locks all rows that it changes, and all keys of ON CONFLICT. Every other lock only
//! spares a conflict at COMMIT, and is left out if the keys are many.

use std::sync::Arc;

use bytes::Bytes;
use cluster::{RowLockMode, RowSpan};
use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::arrow::record_batch::RecordBatch;
use execution::storage_error::storage_error;
use model::hypertable::Hypertable;
use model::ordinary::{Index, SpaceId, Timing};
use model::series_key::hash_bytes;
use model::{DatabaseId, TableSchema, TimeRange};
use ordinary_tables::access::Access;
use ordinary_tables::key::{index_prefixes, is_temporary, series_keys, space_prefix};
use ordinary_tables::row::RowId;
use values::error::Result;

use crate::assign::cast_if_needed;
use crate::references::{differing, keeps_keys, parent_index, taken};
use crate::rows::{Found, Writer};
use crate::{ConflictAction, Context, Table, stale};

/// The most keys that a statement locks if it need not.
pub const OPTIONAL_KEYS_MAX: usize = 64;
/// The same for a transaction.
const OPTIONAL_KEYS_OF_TRANSACTION_MAX: usize = 1_000;
/// The space in which the rows of series are locked. No definition hands it out.
const SERIES_ROWS: SpaceId = SpaceId(u32::MAX - 1);

/// Returns the columns that name a row of series, the time first. In a table without a key, a change
/// rewrites all rows of one time, so they share a lock.
pub fn naming_columns(table: &TableSchema) -> Vec<&str> {
    let tags = table.tags().filter(|_| !table.keyless).map(|tag| tag.name.as_str());
    [table.time_name()].into_iter().chain(tags).collect()
}

/// Returns the span of all rows within some times, which are those of [`Table::lock_times`].
pub fn series_span(table: &TableSchema, times: TimeRange) -> RowSpan {
    let first = RowSpan::of_key(&series_key(table, times.min, 0));
    first.hull(RowSpan::of_key(&series_key(table, times.max, u64::MAX)))
}

/// Keys sort by time, so that a widened lock leaves newer rows alone.
// FORMAT: docs/formats/rpc.md, v1
fn series_key(table: &TableSchema, time: i64, tags_hash: u64) -> Bytes {
    let (space, time) = (space_prefix(table.id, SERIES_ROWS), time ^ i64::MIN);
    [&space[..], &time.to_be_bytes(), &tags_hash.to_be_bytes()].concat().into()
}

impl Table<'_> {
    /// Returns the values of its time column as locks count them.
    pub fn lock_times(&self, times: &ArrayRef) -> Result<Vec<i64>> {
        let times = cast(&self.as_column(self.schema.time_name(), times)?, &DataType::Int64)?;
        Ok(times.as_primitive::<Int64Type>().values().to_vec())
    }

    /// Returns the keys under which rows of series are locked, from their [`naming_columns`].
    pub fn lock_keys(&self, columns: &[ArrayRef]) -> Result<Vec<Bytes>> {
        let times = self.lock_times(&columns[0])?;
        let mut hashes = vec![0_u64; times.len()];
        for (tag, values) in self.schema.tags().zip(&columns[1..]) {
            let values = series_keys(&[self.as_column(&tag.name, values)?], false)?;
            // A NULL adds nothing, so a new tag renames no row.
            for (hash, value) in hashes.iter_mut().zip(&values) {
                let of_tag =
                    |value| hash_bytes(value).wrapping_mul(hash_bytes(&tag.id.0.to_le_bytes()) | 1);
                *hash = hash.wrapping_add(value.map_or(0, of_tag));
            }
        }
        Ok(times
            .into_iter()
            .zip(hashes)
            .map(|(time, hash)| series_key(self.schema, time, hash))
            .collect())
    }

    /// Does [`Self::lock_keys`] for whole rows.
    pub fn lock_keys_of_rows(&self, rows: &RecordBatch) -> Result<Vec<Bytes>> {
        let positions = naming_columns(self.schema).into_iter().map(|name| self.column(name));
        self.lock_keys(rows.project(&positions.collect::<Result<Vec<_>>>()?)?.columns())
    }

    fn as_column(&self, name: &str, values: &ArrayRef) -> Result<ArrayRef> {
        cast_if_needed(values, self.columns.field_with_name(name)?.data_type())
    }
}

impl Context<'_> {
    /// Locks rows that the statement changes.
    pub(super) async fn lock(&self, mode: RowLockMode, keys: &[Bytes]) -> Result<()> {
        if keys.first().is_none_or(|key| is_temporary(key)) {
            return Ok(());
        }
        self.host.lock(keys, mode, self.is_alone).await
    }

    /// Returns whether so many keys are locked although they need not be.
    pub(super) fn has_room_for(&self, count: usize) -> bool {
        let are_statements = self.batch.is_some_and(|run| run.batch.are_statements());
        (count <= OPTIONAL_KEYS_MAX || are_statements)
            && self.host.locked_keys_count() < OPTIONAL_KEYS_OF_TRANSACTION_MAX
    }

    /// Does [`Self::lock`] for rows of series. A statement that may be repeated can hold a change lock,
    /// so its session locks them before.
    pub(super) async fn lock_series(
        &self,
        table: &Table<'_>,
        mode: RowLockMode,
        rows: &RecordBatch,
    ) -> Result<()> {
        if self.series.may_repeat() {
            return Ok(());
        }
        self.lock(mode, &table.lock_keys_of_rows(rows)?).await
    }

    /// Waits for the transactions that write the keys which new rows have in some indexes, or that
    /// remove their parents.
    pub(super) async fn lock_inserted(
        &self,
        table: &Table<'_>,
        indexes: &[&Index],
        rows: &RecordBatch,
        action: ConflictAction,
    ) -> Result<()> {
        let resolves = action != ConflictAction::None;
        if table.schema.is_series() {
            return self.lock_inserted_series(table, indexes, rows, resolves).await;
        }
        if resolves || self.has_room_for(rows.num_rows()) {
            let count = self.host.locks_count();
            let mut keys = self.unique_keys(table, indexes, rows).await?;
            self.lock(RowLockMode::Update, &keys).await?;
            if resolves && self.host.locks_count() > count {
                // A taken key is protected by the lock of its row, whose holder may come to need the key.
                let access = Writer::open(self, table.schema.database).await?.access.unchecked();
                let (all_count, mut entries) = (keys.len(), access.get(&keys).await?.into_iter());
                keys.retain(|_| entries.next() == Some(None));
                if keys.len() < all_count {
                    self.host.narrow_locks(count, &keys).await?;
                }
            }
        }
        self.lock_references(table, None, Some(rows)).await?;
        Ok(())
    }

    /// Does [`Self::lock_inserted`] for rows of series. `resolves` is true for ON CONFLICT.
    async fn lock_inserted_series(
        &self,
        table: &Table<'_>,
        indexes: &[&Index],
        rows: &RecordBatch,
        resolves: bool,
    ) -> Result<()> {
        let is_wanted = resolves || (!table.upserts() && self.has_room_for(rows.num_rows()));
        if !is_wanted || self.series.may_repeat() || indexes.is_empty() {
            return Ok(());
        }
        // The lock of a row of series is that of its stored key too.
        let is_stored = table.schema.hypertable().is_some_and(Hypertable::has_only_stored_key);
        let indexes = if is_stored { &[] } else { indexes };
        let keys = self.unique_keys(table, indexes, rows).await?;
        if !table.schema.keyless {
            self.lock_series(table, RowLockMode::NoKeyUpdate, rows).await?;
        }
        self.lock(RowLockMode::Update, &keys).await
    }

    /// Locks the unique keys and the foreign keys that locked rows give up or get. Returns whether there
    /// were any, after which the caller needs a new snapshot.
    pub(super) async fn lock_changed_keys(
        &self,
        table: &Table<'_>,
        old: &Found,
        new: Option<&RecordBatch>,
    ) -> Result<bool> {
        let (mut ids, mut entries) = (Vec::new(), Vec::new());
        let is_few = self.has_room_for(old.ids.len());
        if !keeps_keys(table, &old.rows, new) && (is_few || new.is_some()) {
            for index in table.unique_indexes() {
                let before = self.keys(table, index, &old.rows).await?;
                let after = match new {
                    Some(new) => Some(self.keys(table, index, new).await?),
                    None => None,
                };
                for (row, id) in old.ids.iter().enumerate() {
                    let keys =
                        [before.unique(row), after.as_ref().and_then(|keys| keys.unique(row))];
                    if keys[0] != keys[1] {
                        ids.push(*id);
                        entries.extend(keys.into_iter().flatten().filter(|_| is_few).cloned());
                    }
                }
            }
            self.lock(RowLockMode::Update, &table.row_keys(&ids)).await?;
            self.lock(RowLockMode::Update, &entries).await?;
        }
        Ok(self.lock_references(table, Some(&old.rows), new).await? || !ids.is_empty())
    }

    /// Locks the rows of ordinary tables that new values of foreign keys refer to. Returns whether
    /// there were any.
    pub(super) async fn lock_parents(
        &self,
        table: &Table<'_>,
        old: Option<&RecordBatch>,
        new: &RecordBatch,
    ) -> Result<bool> {
        let mut has_any = false;
        for key in table.definition.foreign_keys.iter().filter(|key| key.timing != Timing::Deferred)
        {
            let (parent, values) = (self.table(key.parent)?, table.project(new, &key.columns)?);
            let before = old.map(|old| table.project(old, &key.columns)).transpose()?;
            let rows = differing(&values, before.as_deref())?;
            if rows.is_empty() || parent.schema.is_series() {
                continue;
            }
            let entries = index_prefixes(
                key.parent,
                parent_index(&parent, key)?.space,
                &taken(&values, &rows)?,
            )?;
            let mut entries: Vec<Bytes> = entries.into_iter().map(|entry| entry.bytes).collect();
            entries.sort_unstable();
            entries.dedup();
            let access = Writer::open(self, parent.schema.database).await?.access.unchecked();
            let found = access.get(&entries).await?;
            let ids = found
                .iter()
                .flatten()
                .map(|id| RowId::from_bytes(id))
                .collect::<Result<Vec<_>>>()?;
            self.lock(RowLockMode::KeyShare, &parent.row_keys(&ids)).await?;
            has_any = true;
        }
        Ok(has_any)
    }

    async fn unique_keys(
        &self,
        table: &Table<'_>,
        indexes: &[&Index],
        rows: &RecordBatch,
    ) -> Result<Vec<Bytes>> {
        let mut all = self.partition_keys(table, rows).await?;
        for index in indexes {
            all.push(self.keys(table, index, rows).await?);
        }
        let unique =
            all.iter().flat_map(|keys| (0..rows.num_rows()).filter_map(|row| keys.unique(row)));
        Ok(unique.cloned().collect())
    }
}

impl Writer<'_> {
    /// Refuses keys whose values differ from those in the snapshot of the transaction.
    pub(super) async fn check_in_snapshot(&self, keys: &[Bytes]) -> Result<()> {
        let (ctx, database) = (self.ctx, self.access.database());
        let Some(view) = ctx.host.snapshot().filter(|_| database != DatabaseId::TEMPORARY) else {
            return Ok(());
        };
        let then =
            ctx.cluster.table_snapshot(database, Some(&view)).await.map_err(storage_error)?;
        let then = Access::of(database, then, Arc::clone(&ctx.changes)).unchecked();
        let are_same = then.get(keys).await? == self.access.unchecked().get(keys).await?;
        if are_same { Ok(()) } else { Err(stale()) }
    }

    /// Locks rows that it has found in its own snapshot.
    ///
    /// # Errors
    /// 40001, with the reason `StaleRow`, if one of them has changed since.
    pub(super) async fn lock_found(
        &self,
        table: &Table<'_>,
        mode: RowLockMode,
        ids: &[RowId],
    ) -> Result<()> {
        let keys = table.row_keys(ids);
        self.ctx.lock(mode, &keys).await?;
        let now = Self::open(self.ctx, table.schema.database).await?.access.unchecked();
        let are_same = now.get(&keys).await? == self.access.unchecked().get(&keys).await?;
        if are_same { Ok(()) } else { Err(stale()) }
    }
}

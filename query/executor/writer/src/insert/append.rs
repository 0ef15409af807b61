//! Commits a small INSERT into an ordinary table without a snapshot. It expects the fence of its
//! definition and free keys, and apply tests both.
//!
//! Invariant: an attempt that stores nothing has no other effect. The same rows then take the slow
//! way, which waits for the holders of their keys and reports their errors.

use bytes::Bytes;
use cluster::{Condition, RowChanges, fence_key, fence_value};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use model::ordinary::Index;
use model::points::batch_bytes;
use ordinary_tables::row::{RowId, encode_rows};
use values::error::Result;

use super::InsertRun;
use crate::bound::Returning;
use crate::locks::OPTIONAL_KEYS_MAX;
use crate::{ChangedRows, Context};

/// The most bytes of a statement's values. A larger one gains little from a group, and delays the others.
const APPENDED_BYTES_MAX: usize = 16 << 10;

/// New rows of an ordinary table, ready for a commit group.
#[derive(Debug)]
pub struct AppendedRows {
    /// The rows and their index entries, in any order, with conditions on the fence and on each
    /// unique key. A unique key may be there twice, which the group must refuse.
    pub changes: RowChanges,
    /// The unique keys that an open transaction may have written.
    pub contended_keys: Vec<Bytes>,
    pub rows_count: usize,
    /// The size of the encoded rows, without their index entries.
    pub size_bytes: usize,
}

impl InsertRun<'_> {
    /// Returns whether rows need nothing but free keys, and are all that their transaction commits.
    ///
    /// ON CONFLICT expects taken keys. A read finds those for less than a refused commit costs.
    pub(super) fn may_append(&self, ctx: &Context<'_>, rows: &RecordBatch) -> bool {
        let (table, definition) = (self.table, self.table.definition);
        ctx.is_alone
            && !table.schema.is_series()
            && !table.schema.id.is_temporary()
            && self.on_conflict.is_none()
            && self.returning.is_none_or(Returning::is_plain)
            && table.rules.is_none()
            && definition.triggers.is_empty()
            && definition.foreign_keys.is_empty()
            && definition.partitioning.is_none()
            && !definition.indexes.iter().any(Index::is_exclusion)
            && (1..=OPTIONAL_KEYS_MAX).contains(&rows.num_rows())
            && batch_bytes(rows) <= APPENDED_BYTES_MAX
            && ctx.has_compiled_checks(table)
            && ctx.host.may_append(table.schema)
    }

    /// Commits rows that [`Self::may_append`]. Returns `None` if they must take the slow way.
    pub(super) async fn append(
        &self,
        ctx: &Context<'_>,
        rows: &RecordBatch,
        contended: &[&Index],
        params: &[ScalarValue],
    ) -> Result<Option<ChangedRows>> {
        // These errors count only if the definition is still the present one.
        let Ok(appended) = self.encode(ctx, rows, contended).await else { return Ok(None) };
        let returned = ctx.returned(self.returning, std::slice::from_ref(rows), params).await;
        let Ok(returned) = returned else { return Ok(None) };
        let is_stored = ctx.host.append(self.schema, appended).await?;
        Ok(is_stored.then_some(ChangedRows::new(rows.num_rows() as u64, returned)))
    }

    /// Checks NOT NULL and CHECK, and gives the rows their ids and their index entries.
    async fn encode(
        &self,
        ctx: &Context<'_>,
        rows: &RecordBatch,
        contended: &[&Index],
    ) -> Result<AppendedRows> {
        let (table, rows_count) = (self.table, rows.num_rows());
        ctx.check_rows(table, rows).await?;
        let values = encode_rows(table.definition, rows)?;
        let size_bytes: usize = values.iter().map(Bytes::len).sum();
        let row_session = ctx.cluster.row_session();
        let ids: Vec<RowId> = (0..rows_count).map(|_| RowId::fresh(row_session)).collect();
        let fence = fence_value(table.definition.epoch);
        let mut changes = RowChanges {
            conditions: vec![Condition::key(&fence_key(table.schema.id), Some(&fence[..]))],
            writes: table.row_keys(&ids).into_iter().zip(values.into_iter().map(Some)).collect(),
        };
        let mut contended_keys = Vec::new();
        for index in &table.definition.indexes {
            let keys = ctx.keys(table, index, rows).await?;
            let is_contended = contended.iter().any(|other| other.id == index.id);
            for (row, id) in ids.iter().enumerate() {
                if let Some(entry) = keys.entry(index, row, *id) {
                    changes.writes.push((entry, Some(Bytes::copy_from_slice(id.bytes()))));
                }
                if let Some(key) = keys.unique(row).filter(|_| index.is_unique()) {
                    changes.conditions.push(Condition::key(key, None));
                    if is_contended {
                        contended_keys.push(key.clone());
                    }
                }
            }
        }
        Ok(AppendedRows { changes, contended_keys, rows_count, size_bytes })
    }
}

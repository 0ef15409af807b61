//! Writes the ledger of expiry: by its own commands, and as tables and buckets come and go.

use std::collections::{BTreeMap, BTreeSet};

use model::time::Span;
use model::{BucketId, ColumnId, DatabaseId, ErrorKind, TableId, TimeRange};
use serde::{Deserialize, Serialize};

use super::Changes;
use super::tables::table_of;
use crate::catalog::{
    Bucket, Catalog, Database, Entity, Expiry, ExpiryHold, ExpiryLedger, FormerTable, StateLayers,
    TableExpiry,
};
use crate::command::Formats;
use crate::error::{Error, Result};

/// The most ranges of a table. Only those within hidden chunks, which cannot merge, get so many.
const DROPS_MAX: usize = 256;
/// The most different layers of a table's state rows. A query opens a scan for each.
const LAYERS_MAX: usize = 64;

/// A change of the ledger of expiry.
// FORMAT: docs/formats/meta.md, v6
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExpiryCommand {
    /// Notes the times whose rows this commit removes or hides.
    Drop(TableId, TimeRange),
    /// Hides the rows before a time.
    Hide(TableId, i64),
    /// Notes that this commit writes to hidden chunks. It fails unless the last drop has this number.
    NoteLateRows(TableId, u64),
    /// Notes what holds back the retention policy of a table, or else the TTL.
    Hold(DatabaseId, Option<TableId>, Option<ExpiryHold>),
    /// Ends the grace period and the hold of a table whose retention policy is set or removed.
    ResetPolicy(TableId),
    /// Notes that an Iceberg copy keeps the expired rows of a database.
    NoteKeepingCopy(DatabaseId),
    /// Keeps the downsampled windows of a table that this commit replaces, with these scales.
    KeepWindows(TableId, BTreeMap<ColumnId, u32>),
    /// Notes that a view has sealed a bucket, unless the TTL is no longer this one.
    Sealed(BucketId, TableId, Span),
    /// Counts a change of a table of sealed states. It fails unless the count is still this one.
    CountEdit(TableId, u64),
    /// Notes that a view has sealed a table up to a time, ahead of the removal of its rows. An
    /// ordinary table is one that the view joins to these rows.
    SealAhead(TableId, i64),
    /// Notes that this commit removes the hidden rows before a time.
    Unhide(TableId, i64),
    /// Notes state rows of some times.
    NoteStateRows(TableId, StateLayers, TimeRange),
    /// Expires the rows before a time, unless `MAX_SIZE` is no longer this one.
    ExpireBySize(DatabaseId, u64, i64),
    /// Notes that a view has sealed a bucket, if that is still expired by size.
    SealedBySize(BucketId, TableId),
}

pub(super) fn apply(
    catalog: &Catalog,
    command: ExpiryCommand,
    changes: &mut Changes,
) -> Result<()> {
    match command {
        ExpiryCommand::Drop(table, times) => note_drop(catalog, table, times, changes)?,
        ExpiryCommand::Hide(table, end) => edit_table(catalog, table, changes, |entry| {
            entry.hidden_before_ns = entry.hidden_before_ns.max(Some(end));
        })?,
        ExpiryCommand::Unhide(table, end) => edit_table(catalog, table, changes, |entry| {
            entry.hidden_before_ns.take_if(|hidden| *hidden <= end);
        })?,
        ExpiryCommand::NoteLateRows(table, number) => {
            note_late_rows(catalog, table, number, changes)?;
        }
        ExpiryCommand::Hold(_, Some(table), hold) => {
            let policy = table_of(catalog, table)?.drop_after();
            edit_table(catalog, table, changes, |entry| entry.hold = policy.and(hold))?;
        }
        ExpiryCommand::Hold(database, None, hold) => {
            edit(catalog, database, changes, |ledger| ledger.hold = hold);
        }
        ExpiryCommand::ResetPolicy(table) => edit_table(catalog, table, changes, |entry| {
            (entry.grace_until_ns, entry.hold) = (None, None);
        })?,
        ExpiryCommand::NoteKeepingCopy(database) => {
            edit(catalog, database, changes, |ledger| ledger.has_keeping_copy = true);
        }
        ExpiryCommand::Sealed(bucket, view, ttl) => {
            note_sealed(catalog, bucket, view, changes, |database, _| database.options.ttl == ttl);
        }
        ExpiryCommand::SealedBySize(bucket, view) => {
            note_sealed(catalog, bucket, view, changes, Database::is_expired_by_size);
        }
        ExpiryCommand::ExpireBySize(database, max_bytes, before_ns) => {
            let found = catalog.database_by_id(database);
            if found.is_some_and(|found| found.options.max_size_bytes == Some(max_bytes)) {
                edit(catalog, database, changes, |ledger| {
                    ledger.size_horizon_ns = ledger.size_horizon_ns.max(Some(before_ns));
                });
            }
        }
        ExpiryCommand::SealAhead(table, last) => edit_table(catalog, table, changes, |entry| {
            entry.sealed_ahead_ns = entry.sealed_ahead_ns.max(Some(last));
        })?,
        ExpiryCommand::CountEdit(table, expected) => {
            let mut found = None;
            edit_table(catalog, table, changes, |entry| {
                found = entry.edits_count.replace(expected + 1)
            })?;
            if found.unwrap_or(0) != expected {
                return Err(Error::refused(
                    ErrorKind::Conflict,
                    "the sealed states of a view were changed".to_owned(),
                ));
            }
        }
        ExpiryCommand::KeepWindows(id, scales) => keep_windows(catalog, id, scales, changes)?,
        ExpiryCommand::NoteStateRows(table, layers, times) => {
            note_state_rows(catalog, table, layers, times, changes)?
        }
    }
    Ok(())
}

fn note_sealed(
    catalog: &Catalog,
    id: BucketId,
    view: TableId,
    changes: &mut Changes,
    is_still_expired: impl Fn(&Database, &Bucket) -> bool,
) {
    let Some(bucket) = catalog.bucket(id) else { return };
    let database = catalog.database_by_id(bucket.database);
    if database.is_some_and(|database| is_still_expired(database, bucket)) {
        edit(catalog, bucket.database, changes, |ledger| ledger.sealed.extend([(id, view)]));
    }
}

fn keep_windows(
    catalog: &Catalog,
    id: TableId,
    scales: BTreeMap<ColumnId, u32>,
    changes: &mut Changes,
) -> Result<()> {
    let mut own = catalog.buckets(table_of(catalog, id)?.database, TimeRange::ALL);
    own.retain(|one| one.thin.is_some() && catalog.former_table(one, id).is_none());
    let buckets: BTreeSet<i64> = own.iter().map(|one| one.times.min).collect();
    let former = (!buckets.is_empty()).then_some(FormerTable { id, scales, buckets });
    edit_table(catalog, id, changes, |entry| entry.former.extend(former))
}

fn note_state_rows(
    catalog: &Catalog,
    table: TableId,
    layers: StateLayers,
    times: TimeRange,
    changes: &mut Changes,
) -> Result<()> {
    let mut count = 0;
    edit_table(catalog, table, changes, |entry| {
        match entry.state_rows.iter_mut().find(|(known, _)| *known == layers) {
            Some((_, known)) => *known = known.hull(&times),
            None => entry.state_rows.push((layers, times)),
        }
        count = entry.state_rows.len();
    })?;
    if count > LAYERS_MAX {
        let name = &table_of(catalog, table)?.name;
        let message = format!(
            "table \"{name}\" has windows of {LAYERS_MAX} different steps and window sets: use one of those"
        );
        return Err(Error::refused(ErrorKind::LimitReached, message));
    }
    Ok(())
}

fn note_drop(
    catalog: &Catalog,
    table: TableId,
    times: TimeRange,
    changes: &mut Changes,
) -> Result<()> {
    let mut count = 0;
    edit_table(catalog, table, changes, |entry| {
        entry.note_drop(times);
        count = entry.dropped.len();
    })?;
    if count > DROPS_MAX {
        let message = format!(
            "table \"{}\" has {DROPS_MAX} separate drops among its hidden chunks: drop chunks without newer_than, or use DELETE",
            table_of(catalog, table)?.name
        );
        return Err(Error::refused(ErrorKind::LimitReached, message));
    }
    Ok(())
}

fn note_late_rows(
    catalog: &Catalog,
    table: TableId,
    number: u64,
    changes: &mut Changes,
) -> Result<()> {
    let mut last = None;
    edit_table(catalog, table, changes, |entry| {
        entry.has_late_rows = entry.hidden_before_ns.is_some();
        last = entry.dropped.last().map(|one| one.number);
    })?;
    if last != Some(number) {
        let message = "chunks were dropped while rows were written to them";
        return Err(Error::refused(ErrorKind::Conflict, message.to_owned()));
    }
    Ok(())
}

/// Notes that the TTL removes the rows of a bucket, or its last windows.
pub(super) fn note_bucket(
    catalog: &Catalog,
    bucket: &Bucket,
    expiry: &Expiry,
    changes: &mut Changes,
) {
    edit(catalog, bucket.database, changes, |ledger| {
        ledger.before_ns = ledger.before_ns.max(Some(bucket.times.max.saturating_add(1)));
        ledger.sealed.retain(|(sealed, _)| *sealed != bucket.id);
        for entry in ledger.tables.values_mut().filter(|_| *expiry == Expiry::Drop) {
            entry.state_rows.retain(|(_, times)| times.max > bucket.times.max);
            entry.former.retain_mut(|former| {
                former.buckets.remove(&bucket.times.min);
                !former.buckets.is_empty()
            });
        }
    });
}

/// Passes the entry of a table to its successor. Without one, the entry goes.
pub(super) fn pass_on(
    catalog: &Catalog,
    table: TableId,
    successor: Option<TableId>,
    changes: &mut Changes,
) {
    let Some(found) = catalog.table_by_id(table) else { return };
    edit(catalog, found.database, changes, |ledger| {
        let entry = ledger.tables.remove(&table);
        ledger.tables.extend(successor.zip(entry));
    });
}

fn edit_table(
    catalog: &Catalog,
    table: TableId,
    changes: &mut Changes,
    change: impl FnOnce(&mut TableExpiry),
) -> Result<()> {
    let database = table_of(catalog, table)?.database;
    edit(catalog, database, changes, |ledger| change(ledger.tables.entry(table).or_default()));
    Ok(())
}

fn edit(
    catalog: &Catalog,
    id: DatabaseId,
    changes: &mut Changes,
    change: impl FnOnce(&mut ExpiryLedger),
) {
    // The log of an older release must give the result that it gave there.
    let found = catalog.database_by_id(id).filter(|_| catalog.uses_formats(Formats::EXPIRY));
    let Some(database) = found else { return };
    let mut expired = database.expired.clone();
    change(&mut expired);
    expired.tables.retain(|_, entry| *entry != TableExpiry::default());
    if expired != database.expired {
        changes.put(Entity::Database(Database { expired, ..Database::clone(database) }));
    }
}

//! What deletes record for the readers of changes.
//!
//! PostgreSQL's subscribers delete only row by row, so a DELETE in a published table names its rows.
//! That only saves work: a slot that meets another delete sends the whole table again.
//! Readers do not send a delete by range for expired times, so one of late rows names them too.

use std::sync::Arc;

use cluster::{RowChange, UncommittedChange};
use futures::TryStreamExt;
use meta::Operation;
use model::{TableSchema, TimeRange, sqlstate};
use values::error::Result;

use super::compute_unlocked;
use crate::planning;
use crate::state::Session;
use crate::state::notice::Notice;
use crate::write::rewrite::rows_within;

/// The most rows that such a DELETE names.
const NAMED_ROWS_MAX: u64 = 1_000_000;

/// Returns whether a publication sends the deletes of a table.
pub fn is_published(session: &Session, table: &TableSchema) -> bool {
    publishes(session, table, Operation::Delete)
}

/// Warns of a TRUNCATE that takes expired rows from PostgreSQL's subscribers, which can spare none.
pub(super) fn warn_of_truncate(session: &Session, database: &meta::Database, table: &TableSchema) {
    if !database.expired.removed(table.id).is_empty()
        && publishes(session, table, Operation::Truncate)
    {
        let message = format!(
            "the subscribers of \"{}\" also lose the rows that have expired here, which DELETE would leave them",
            table.name
        );
        session.notice(Notice::warning(sqlstate::WARNING, message));
    }
}

/// Returns whether readers need a delete of so many rows to name them.
pub(super) async fn names_rows(
    session: &Arc<Session>,
    table: &TableSchema,
    tombstone: &UncommittedChange,
    count: u64,
) -> Result<bool> {
    let RowChange::DeleteMatching { times, .. } = tombstone.change else { return Ok(false) };
    Ok(count <= NAMED_ROWS_MAX
        && (is_published(session, table) || !late_times(session, table, times).await?.is_empty()))
}

/// Returns the deletes of the late rows that a TRUNCATE removes.
pub(super) async fn late_deletes(
    session: &Arc<Session>,
    table: &TableSchema,
) -> Result<Vec<UncommittedChange>> {
    let mut changes = Vec::new();
    for times in late_times(session, table, TimeRange::ALL).await? {
        let (from, params) = rows_within(session, table, times)?;
        let delete = from.clause("DELETE FROM {0}").statement()?;
        changes.extend(compute_unlocked(session, &delete, &params, None).await?.changes);
    }
    Ok(changes)
}

/// Returns the expired ranges within some times that have rows again, if a subscription cares.
pub(super) async fn late_times(
    session: &Arc<Session>,
    table: &TableSchema,
    within: TimeRange,
) -> Result<Vec<TimeRange>> {
    let (catalog, mut late) = (session.catalog(), Vec::new());
    let is_sent =
        catalog.subscriptions().any(|one| one.definition.database == Some(table.database));
    let Some(database) = catalog.database_by_id(table.database).filter(|_| is_sent) else {
        return Ok(late);
    };
    let min = within.min.max(database.first_visible(table.id, session.now_ns()));
    // Downsampled buckets have no rows, and refuse a delete of a part of a window.
    let buckets = catalog.buckets(database.id, within);
    let thin = buckets.iter().rfind(|bucket| bucket.thin.is_some());
    let min = thin.map_or(min, |bucket| min.max(bucket.times.max + 1));
    for times in database.expired.removed(table.id) {
        let times = times.intersect(&TimeRange { min, ..within });
        if times.is_empty() {
            continue;
        }
        let (from, params) = rows_within(session, table, times)?;
        let any = from.clause("SELECT 1 FROM {0} LIMIT 1").statement()?;
        let rows: Vec<_> = planning::query(session, &any, &params).await?.try_collect().await?;
        late.extend(rows.iter().any(|batch| batch.num_rows() > 0).then_some(times));
    }
    Ok(late)
}

fn publishes(session: &Session, table: &TableSchema, operation: Operation) -> bool {
    session.catalog().tenant_by_id(session.identity().tenant).is_some_and(|tenant| {
        tenant
            .publications
            .values()
            .any(|one| one.has(table) && one.operations.contains(&operation))
    })
}

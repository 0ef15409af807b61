//! Writes at times that have expired.
//!
//! Rows past the TTL, and dropped chunks that wait to be downsampled, are stored but hidden. Copies
//! of a table take them along. Invariant: a row that is written after a drop is visible, or refused.

use cluster::{RowChange, UncommittedChange};
use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::min;
use datafusion::arrow::datatypes::TimestampNanosecondType;
use datafusion::arrow::record_batch::RecordBatch;
use expressions::functions::stored::to_stored;
use meta::{Command, ExpiryCommand, Tenant};
use model::schema::time_type;
use model::{ColumnKind, Points, sqlstate};
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::notice::Notice;
use crate::write::points::Target;

/// Returns whether some rows lie at times at which earlier ones have expired.
pub fn are_late(database: &meta::Database, rows: &Points) -> bool {
    database.expired.removed(rows.table).iter().any(|times| times.overlaps(&rows.time_range()))
}

/// Refuses an UPDATE that moves rows into hidden chunks.
pub(super) fn check_visible(database: &meta::Database, rows: &Points) -> Result<()> {
    if Some(rows.time_range().min) < database.expired.hidden_before(rows.table) {
        let message = "a row cannot move into dropped chunks that wait to be downsampled";
        return Err(Error::new(sqlstate::DATETIME_FIELD_OVERFLOW, message)
            .hint("insert it anew, and delete the old one"));
    }
    Ok(())
}

/// Refuses new rows in the hidden chunks of a plain series table. They have no transaction that
/// could show these chunks again.
pub(super) fn refuse_hidden(target: &Target, rows: &Points) -> Result<()> {
    let end = target.database.expired.hidden_before(rows.table);
    if end.is_some_and(|end| target.table.is_plain_series() && rows.time_range().min < end) {
        let message = format!(
            "a row is late for the dropped chunks of \"{}\", which wait to be downsampled",
            target.table.name
        );
        return Err(Error::new(sqlstate::DATETIME_FIELD_OVERFLOW, message)
            .hint("a hypertable takes such rows"));
    }
    Ok(())
}

/// Returns the first time of some whole rows, if it lies in a hidden chunk.
pub(super) fn first_hidden_time(target: &Target, rows: &RecordBatch) -> Result<Option<i64>> {
    let Some(end) = target.database.expired.hidden_before(target.table.id) else { return Ok(None) };
    let time = target.columns.iter().position(|column| column.kind == ColumnKind::Time);
    let Some(time) = time else { return Ok(None) };
    let times = to_stored(rows.column(time), &time_type())?;
    Ok(min(times.as_primitive::<TimestampNanosecondType>()).filter(|first| *first < end))
}

/// Shows the hidden chunks again that whole rows are written to, in the open transaction.
pub(super) async fn reopen_chunks(
    session: &Session,
    target: &Target,
    rows: &RecordBatch,
) -> Result<()> {
    let Some(from) = first_hidden_time(target, rows)? else { return Ok(()) };
    target.check_alive(&[from], session.now_ns())?;
    session.submit_all(vec![Command::Expiry(ExpiryCommand::Reveal(target.table.id, from))]).await?;
    let message = format!(
        "a row is late for the dropped chunks of \"{}\", which wait to be downsampled: their rows from its time on are visible until the next drop",
        target.table.name
    );
    session.notice(Notice::warning(sqlstate::WARNING, message));
    Ok(())
}

/// Warns of an UPDATE of rows that a late one has shown again. Without a key, an Iceberg copy tells
/// them from those that it has kept only by their values.
pub(super) fn warn_of_kept_rows(session: &Session, target: &Target, new: &[Points]) {
    let (ledger, table) = (&target.database.expired, &target.table);
    let has_key = table.hypertable().is_some_and(|own| own.unique_indexes().next().is_some());
    if ledger.has_keeping_copy
        && ledger.hidden_before(table.id).is_some()
        && table.keyless
        && !has_key
        && new.iter().any(|rows| are_late(&target.database, rows))
    {
        session.warn_once(format!(
            "an Iceberg copy with keep_expired will have the changed rows in dropped chunks of \"{}\" twice, unless it has run since they were shown again",
            table.name
        ));
    }
}

/// Returns a transaction's deletes once more for each table whose windows it passes to a successor.
/// Until the commit, only the old id finds these windows.
pub(super) fn deletes_of_kept_windows(
    tenant: &Tenant,
    commands: &[Command],
    changes: &[UncommittedChange],
) -> Vec<UncommittedChange> {
    let mut deletes = Vec::new();
    for command in commands {
        let Command::Expiry(ExpiryCommand::KeepWindows(old, _)) = command else { continue };
        for UncommittedChange { database, change } in changes {
            if let RowChange::DeleteMatching { table, filter, times } = change
                && tenant.successor(*table) == tenant.successor(*old)
            {
                let change = RowChange::DeleteMatching {
                    table: *old,
                    filter: filter.clone(),
                    times: *times,
                };
                deletes.push(UncommittedChange { database: *database, change });
            }
        }
    }
    deletes
}

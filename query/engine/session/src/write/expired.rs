//! Writes at times that have expired.
//!
//! Rows past the TTL, and dropped chunks that wait to be downsampled, are stored but hidden. Copies
//! of a table take them along. A row that is written to such chunks gets a stamp, by which scans
//! tell it from the dropped ones. Invariant: it is visible or refused, and those stay hidden.

use catalog::deferred::catalog_conflict;
use cluster::{PUT_BACK, RowChange, UncommittedChange, add_stamp};
use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::min;
use datafusion::arrow::datatypes::{TimestampNanosecondType, UInt64Type};
use datafusion::arrow::record_batch::RecordBatch;
use execution::table::context::StoredRows;
use expressions::functions::stored::to_stored;
use meta::{Catalog, Command, ExpiryCommand, Stamp, Tenant};
use model::schema::time_type;
use model::{ColumnId, ColumnKind, Points, TableId, sqlstate};
use values::error::{Error, Result};

use crate::state::Session;
use crate::write::points::Target;

/// Returns whether some rows lie at times at which earlier ones have expired.
pub fn are_late(database: &meta::Database, rows: &Points) -> bool {
    database.expired.removed(rows.table).iter().any(|times| times.overlaps(&rows.time_range()))
}

/// Refuses an UPDATE that moves rows into hidden chunks, unless scans look for late rows there.
pub(super) fn check_visible(database: &meta::Database, rows: &Points) -> Result<()> {
    let ledger = &database.expired;
    if Some(rows.time_range().min) < ledger.hidden_before(rows.table)
        && !ledger.has_late_rows(rows.table)
    {
        let message = "a row cannot move into dropped chunks that wait to be downsampled";
        return Err(Error::new(sqlstate::DATETIME_FIELD_OVERFLOW, message)
            .hint("insert it anew, and delete the old one"));
    }
    Ok(())
}

/// Refuses new rows in the hidden chunks of a plain series table. They would merge with the
/// fields of dropped rows.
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

/// Notes in the open transaction that whole rows are written to hidden chunks. Returns whether they are.
pub(super) async fn note_late_rows(
    session: &Session,
    target: &Target,
    rows: &RecordBatch,
) -> Result<bool> {
    let is_late = first_hidden_time(target, rows)?.is_some();
    if is_late {
        note_late_write(session, target).await?;
    }
    Ok(is_late)
}

/// Notes that for rows which are known to be late.
pub(super) async fn note_late_write(session: &Session, target: &Target) -> Result<()> {
    let (ledger, table) = (&target.database.expired, target.table.id);
    let Some(stamp) = ledger.stamp(table) else { return Ok(()) };
    let note = ExpiryCommand::NoteLateRows(table, stamp.number);
    let is_note = |command: &Command| matches!(command, Command::Expiry(own) if *own == note);
    let lacks_note = session.deferred().is_some_and(|held| !held.commands().iter().any(is_note));
    // The number of a transaction's own drop is certain only once the catalog has applied it.
    if !ledger.has_late_rows(table) || lacks_note {
        session.submit_all(vec![Command::Expiry(note)]).await?;
    }
    Ok(())
}

/// Returns rows that are about to be stored, with a stamp if they lie in hidden chunks. That of
/// dropped rows is NULL.
pub(super) fn stamped(session: &Session, target: &Target, mut points: Vec<Points>) -> Vec<Points> {
    let settings = session.settings.lock();
    let own = target.database.expired.stamp(target.table.id);
    let own = own.filter(|_| settings.stored_rows != StoredRows::All);
    if let Some(Stamp { before_ns, number }) = settings.copy_stamp.or(own) {
        let are_late = settings.copy_stamp.is_some() || settings.stored_rows != StoredRows::Dropped;
        let late = points.iter_mut().filter(|rows| rows.time_range().min < before_ns);
        late.for_each(|rows| add_stamp(rows, are_late.then_some(number)));
    }
    points
}

/// Returns the rows of a write without the dropped ones that it only puts back, which no reader needs.
pub fn without_put_back(rows: Points) -> Points {
    let stamps = rows.fields.iter().find(|field| field.id == ColumnId::STAMP);
    let Some(stamps) = stamps.and_then(|field| field.values.as_primitive_opt::<UInt64Type>())
    else {
        return rows;
    };
    let others = (0..).zip(stamps).filter(|(_, stamp)| *stamp != Some(PUT_BACK));
    rows.select(&others.map(|(row, _)| row).collect::<Vec<u32>>())
}

/// While it lives, a copy gives its rows the stamp of the original.
pub(super) struct Stamping<'a>(&'a Session);

impl<'a> Stamping<'a> {
    pub(super) fn begin(session: &'a Session, stamp: Option<Stamp>) -> Self {
        session.settings.lock().copy_stamp = stamp;
        Self(session)
    }
}

impl Drop for Stamping<'_> {
    fn drop(&mut self) {
        self.0.settings.lock().copy_stamp = None;
    }
}

/// Refuses a transaction that writes and rewrites a table in which others have hidden rows since it
/// began. In the copy, the cluster cannot tell its own rows from the dropped ones.
pub(super) fn check_rewritten(table: TableId, first: &Catalog, now: &Catalog) -> Result<()> {
    match now.table_by_id(table).filter(|_| first.late_stamp(table) != now.late_stamp(table)) {
        Some(old) => Err(catalog_conflict(format!("chunks of \"{}\" were dropped", old.name))),
        None => Ok(()),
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

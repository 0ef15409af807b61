//! Reading the expired rows that are still stored, as copies, dumps and the stores of views do.

use execution::table::context::StoredRows;
use meta::Catalog;
use model::{TableSchema, TimeRange};

use crate::state::Session;

/// While it lives, the session's queries see hidden rows, and hypertables take rows past the TTL.
pub struct ReadingExpired<'a> {
    session: &'a Session,
    before: StoredRows,
}

impl<'a> ReadingExpired<'a> {
    /// Begins that.
    pub fn begin(session: &'a Session) -> Self {
        Self::only(session, StoredRows::All)
    }

    /// Begins that for some of the rows.
    pub fn only(session: &'a Session, rows: StoredRows) -> Self {
        let before = std::mem::replace(&mut session.settings.lock().stored_rows, rows);
        Self { session, before }
    }
}

impl Drop for ReadingExpired<'_> {
    fn drop(&mut self) {
        self.session.settings.lock().stored_rows = self.before;
    }
}

/// Divides the rows that a session sees of a table into the kinds that must be written apart, so
/// that dropped rows stay dropped.
pub fn kinds_of_rows(session: &Session, table: &TableSchema) -> Vec<StoredRows> {
    let seen = session.settings.lock().stored_rows;
    match seen == StoredRows::All && session.catalog().late_stamp(table.id).is_some() {
        true => vec![StoredRows::Dropped, StoredRows::Undropped],
        false => vec![seen],
    }
}

/// Returns the times at which a table may store hidden rows; `None` if no bucket has any.
pub fn hidden_times(catalog: &Catalog, table: &TableSchema, now_ns: i64) -> Option<TimeRange> {
    let database = catalog.database_by_id(table.database).filter(|_| table.is_series())?;
    let max = database.visible_from(table.id, now_ns).checked_sub(1)?;
    Some(TimeRange { min: i64::MIN, max })
        .filter(|times| !catalog.buckets(database.id, *times).is_empty())
}

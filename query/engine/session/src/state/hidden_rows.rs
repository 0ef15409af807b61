//! Reading the expired rows that are still stored, as copies, dumps and the stores of views do.

use std::collections::BTreeSet;

use catalog::uses::read_through;
use meta::Catalog;
use model::{DatabaseId, TableId, TableSchema, TimeRange};

use crate::state::Session;

/// While it lives, the session's queries see hidden rows, and hypertables take rows past the TTL.
pub struct ReadingExpired<'a> {
    session: &'a Session,
    before: bool,
}

impl<'a> ReadingExpired<'a> {
    /// Begins that.
    pub fn begin(session: &'a Session) -> Self {
        let before = std::mem::replace(&mut session.settings.lock().reads_expired, true);
        Self { session, before }
    }
}

impl Drop for ReadingExpired<'_> {
    fn drop(&mut self) {
        self.session.settings.lock().reads_expired = self.before;
    }
}

/// Returns the relations whose hidden rows the views of a database read until they seal them.
pub fn relations_with_needed_rows(catalog: &Catalog, database: DatabaseId) -> BTreeSet<TableId> {
    let views = catalog.views(database).filter(|view| catalog.sealed_age(view).is_some());
    views.flat_map(|view| read_through(catalog, view.id)).collect()
}

/// Returns the times at which a table may store hidden rows; `None` if no bucket has any.
pub fn hidden_times(catalog: &Catalog, table: &TableSchema, now_ns: i64) -> Option<TimeRange> {
    let database = catalog.database_by_id(table.database).filter(|_| table.is_series())?;
    let max = database.visible_from(table.id, now_ns).checked_sub(1)?;
    Some(TimeRange { min: i64::MIN, max })
        .filter(|times| !catalog.buckets(database.id, *times).is_empty())
}

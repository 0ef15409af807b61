//! `now()` in a write to a series table is the time of the statement, also within a transaction.
//!
//! Rows with the same time and tags replace each other there, so the time of BEGIN would leave one row of many.

use model::TableSchema;

use crate::state::Session;

/// While it lives, `now()` ignores the time of BEGIN.
#[must_use]
pub struct StatementNow<'a> {
    session: &'a Session,
    before: bool,
}

impl<'a> StatementNow<'a> {
    /// Begins that for a write to a table, if it is a series table.
    pub fn of_table(session: &'a Session, table: &TableSchema) -> Option<Self> {
        table.is_plain_series().then(|| Self::begin(session))
    }

    pub(super) fn begin(session: &'a Session) -> Self {
        let before = std::mem::replace(&mut session.settings.lock().ignores_begin, true);
        Self { session, before }
    }
}

impl Drop for StatementNow<'_> {
    fn drop(&mut self) {
        self.session.settings.lock().ignores_begin = self.before;
    }
}

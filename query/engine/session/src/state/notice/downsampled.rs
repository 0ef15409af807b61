//! Whether a table has downsampled times, and the warnings for exports that may lack them.

use execution::window_states::history;
use model::{TableSchema, TimeRange};
use runtime::access::{Need, Object};

use crate::state::Session;
use crate::state::hidden_rows::hidden_times;
use crate::state::notice::Notice;

/// The most databases that a dump is warned of.
const NAMED_MAX: usize = 10;

impl Session {
    /// Returns the last of some times at which a table has window states instead of rows, if there is one.
    pub fn last_downsampled_time(&self, table: &TableSchema, times: TimeRange) -> Option<i64> {
        history::last_time(&self.catalog(), table, times, self.database().old_by_ns())
    }

    /// Makes warnings of the notices that say what a statement leaves out.
    pub fn warn_of_incomplete(&self) {
        for notice in self.notices.lock().iter_mut().filter(|notice| notice.is_warning()) {
            notice.severity = "WARNING";
        }
    }

    /// Warns `pg_dump` of the databases that have downsampled times. It prints what comes with its first statement,
    /// but later warnings only with `--verbose`.
    pub(in crate::state) fn warn_dump(&self) {
        if !self.setting("application_name").is_ok_and(|name| name == "pg_dump") {
            return;
        }
        let catalog = self.catalog();
        let has_history = |database: &&std::sync::Arc<meta::Database>| {
            let may_have =
                !catalog.retained(database.id).is_empty() || catalog.has_thin_buckets(database.id);
            catalog.tables(database.id).any(|table| {
                (may_have || database.expired.has_state_rows(table.id))
                    && self.check(Need::Read(Object::table(database.id, table.id))).is_ok()
                    && self.last_downsampled_time(table, TimeRange::ALL).is_some()
            })
        };
        let views = catalog.views_of_tenant(self.identity().tenant);
        for message in views.filter_map(|view| self.warning_of_dumped(view)).take(NAMED_MAX) {
            self.notice(Notice::warning("01000", message));
        }
        for database in
            catalog.databases(self.identity().tenant).filter(has_history).take(NAMED_MAX)
        {
            let message = format!(
                "schema \"{}\" has downsampled history, which a dump holds only if it has the tables _downsampled_*",
                database.name
            );
            self.notice(Notice::warning("01000", message));
        }
    }

    fn warning_of_dumped(&self, view: &meta::View) -> Option<String> {
        let (catalog, name) = (self.catalog(), &view.name);
        self.check(Need::Read(Object::database(view.database))).ok()?;
        catalog.sealed_age(view)?;
        let mut tables = catalog.tables(view.database);
        tables.find_map(|table| hidden_times(&catalog, table, self.database().old_by_ns()))?;
        Some(format!(
            "the dump has expired rows that materialized view \"{name}\" needs: restore it with TTL 'INF', and set the TTL afterwards"
        ))
    }
}

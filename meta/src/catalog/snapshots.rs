//! Snapshots, and the other tables that belong to a materialized view.
//!
//! A snapshot is an ordinary table together with a [`View`] of the same id and name, which has its
//! query. Invariant: a lookup by name finds only the table, so no reader runs that query.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{DatabaseId, TableId, TableSchema, TenantId};
use serde::{Deserialize, Serialize};

use super::{Catalog, Schedule, ScheduleKind, View};

const SENT_PREFIX: &str = "_sent_";
/// The tables in which the server keeps the state of its alerts, sources and senders.
const STATE_TABLES: [&str; 6] = [
    TableRole::ALERT_STATES,
    "cnosdb_births",
    "cnosdb_changes_rejects",
    "cnosdb_sender_tables",
    "cnosdb_senders",
    "cnosdb_sources",
];
/// The metrics that alerts write. A Prometheus may write them too.
const ALERT_METRICS: [&str; 2] = ["ALERTS", "ALERTS_FOR_STATE"];

/// What a snapshot adds to its query.
// FORMAT: docs/formats/meta.md, version 6
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// False after `WITH NO DATA`.
    pub is_populated: bool,
    /// The time zone of its query, if that is not the zone of the session that refreshes it.
    pub zone: Option<String>,
}

/// Who fills a table, which decides whether it counts among "all tables".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableRole {
    /// Clients do.
    User,
    /// It is the history of a view, which version 0.3.0 sent like any table.
    History,
    /// It is a snapshot, or has the sealed states of a view.
    OfView,
    /// It has state of this server, which would mislead another one.
    ServerState,
    /// The server creates it to report to people: the history of alerts, or a source's rejects.
    ServerLog,
}

impl TableRole {
    /// The table with the states of a database's alerts.
    // FORMAT: docs/formats/alerts.md, v1
    pub const ALERT_STATES: &str = "ALERTS_STATE";

    /// Returns whether such a table is a part of a materialized view.
    pub fn is_of_view(self) -> bool {
        matches!(self, Self::History | Self::OfView)
    }

    /// Returns whether a reader of all tables gets such a table.
    pub fn is_among_all(self, skips_histories: bool) -> bool {
        matches!(self, Self::User | Self::ServerLog) || (self == Self::History && !skips_histories)
    }
}

impl View {
    /// Returns the name of the snapshot by which a continuous view of some name is sent.
    pub fn sent_name(name: &str) -> String {
        format!("{SENT_PREFIX}{name}")
    }
}

impl Catalog {
    /// Returns the query of a table that is a snapshot.
    pub fn snapshot(&self, id: TableId) -> Option<&Arc<View>> {
        self.view_by_id(id).filter(|view| view.snapshot.is_some())
    }

    /// Finds a snapshot by its name.
    pub fn snapshot_named(&self, database: DatabaseId, name: &str) -> Option<&Arc<View>> {
        self.snapshot(self.relation(database, name)?.id)
    }

    /// Returns whether a table is a snapshot that cannot be read before its next refresh.
    pub fn is_unpopulated(&self, id: TableId) -> bool {
        let snapshot = self.view_by_id(id).and_then(|view| view.snapshot.as_ref());
        snapshot.is_some_and(|one| !one.is_populated)
    }

    /// Returns the schedule that refreshes a snapshot.
    pub fn refresh_schedule(&self, view: &View) -> Option<&Arc<Schedule>> {
        let tenant = self.database_by_id(view.database)?.tenant;
        self.schedule(tenant, Some(view.database), ScheduleKind::Refresh, &view.name)
    }

    /// Returns who fills a table.
    pub fn role_of(&self, table: &TableSchema) -> TableRole {
        if table.hypertable().is_some_and(|one| one.options.contains_key(View::STORED_UNTIL)) {
            return TableRole::History;
        }
        match self.snapshot(table.id).or_else(|| self.view_kept_in(table)) {
            Some(_) => TableRole::OfView,
            None if STATE_TABLES.contains(&table.name.as_str()) => TableRole::ServerState,
            None if self.is_server_log(table) => TableRole::ServerLog,
            None => TableRole::User,
        }
    }

    /// Returns the tables of a tenant that are logs of the server, or become such with an alert.
    pub fn server_logs(&self, tenant: TenantId) -> BTreeSet<(DatabaseId, String)> {
        let tables = self.databases(tenant).flat_map(|database| self.relations(database.id));
        tables
            .filter(|table| {
                ALERT_METRICS.contains(&table.name.as_str()) || self.is_server_log(table)
            })
            .map(|table| (table.database, table.name.clone()))
            .collect()
    }

    fn is_server_log(&self, table: &TableSchema) -> bool {
        let tenant = self.database_by_id(table.database).map(|database| database.tenant);
        let mut schedules = tenant
            .into_iter()
            .flat_map(|tenant| self.schedules_of(tenant))
            .map(|one| &one.definition)
            .filter(|one| one.database == Some(table.database));
        if let Some(source) = table.name.strip_suffix("_rejects") {
            return schedules.any(|one| one.kind == ScheduleKind::Source && one.name == source);
        }
        ALERT_METRICS.contains(&table.name.as_str())
            && (self.table(table.database, TableRole::ALERT_STATES).is_some()
                || schedules.any(|one| one.kind == ScheduleKind::Alert))
    }

    /// Returns the table whose rows subscribers get under a name.
    pub fn sent_table(&self, database: DatabaseId, name: &str) -> Option<&Arc<TableSchema>> {
        let of_view = || self.relation(database, &View::sent_name(name));
        self.relation(database, name)
            .or_else(|| of_view().filter(|one| self.sent_view(one).is_some()))
    }

    /// Returns the continuous view under whose name a table is sent.
    pub fn sent_view(&self, table: &TableSchema) -> Option<&Arc<View>> {
        let name = self.snapshot(table.id)?.name.strip_prefix(SENT_PREFIX)?;
        self.view(table.database, name).filter(|view| view.materialized.is_some())
    }
}

//! Rows that leave a database without being deleted by a user: they expire, or they are lost.
//!
//! A reader remembers only what it may have missed of them. Which times have expired is in the
//! catalog's ledger; the horizons here are those of 0.3.0, and advance only while its log is replayed.
// FORMAT: docs/formats/feeds.md, v1

use std::collections::BTreeMap;

use model::{DatabaseId, TableId};
use serde::{Deserialize, Serialize};

use super::{Journal, JournalKey, Reader, ReaderKind, ReaderState};
use crate::catalog::Catalog;
use crate::command::Formats;

/// The rows that the TTL or a retention policy is about to remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiringRows {
    /// Their database.
    pub database: DatabaseId,
    /// `None` for all its series tables.
    pub table: Option<TableId>,
    /// All are earlier than this.
    pub before_ns: i64,
}

/// What has been removed since a reader was created.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removals {
    databases: BTreeMap<DatabaseId, i64>,
    tables: BTreeMap<TableId, i64>,
    /// Up to this cut, records may be all that is left of some rows before this time.
    only_recorded: Option<(u64, i64)>,
    /// Rows before this time have expired while a copy may have needed them.
    pub uncopied_before_ns: Option<i64>,
    /// How often its databases have lost rows, or were restored.
    pub losses: u64,
}

impl Removals {
    /// Returns the time before which rows of a database or some tables expired without a ledger.
    pub fn expired_before(&self, database: DatabaseId, tables: &[TableId]) -> Option<i64> {
        let own = tables.iter().filter_map(|id| self.tables.get(id));
        own.chain(self.databases.get(&database)).copied().max()
    }

    /// Notes that the records after a cut will never be read.
    pub(super) fn give_up_records(&mut self, position: u64) {
        let unread = self.only_recorded.take().filter(|(cut, _)| *cut > position);
        self.uncopied_before_ns = self.uncopied_before_ns.max(unread.map(|(_, time)| time));
    }
}

impl Reader {
    /// Returns whether it sends the rows of a database to a place that outlasts their expiry.
    pub fn feeds(&self, catalog: &Catalog, database: DatabaseId) -> bool {
        self.name.kind != ReaderKind::Archive && self.scope().covers(catalog, database)
    }

    /// Returns whether its unread records may be all that is left of some rows.
    pub fn has_last_copy(&self) -> bool {
        self.removals.only_recorded.is_some_and(|(cut, _)| cut > self.position)
    }

    /// Returns whether it is going to read stored rows, of which it has no records.
    pub fn needs_stored_rows(&self) -> bool {
        self.name.kind == ReaderKind::Subscription
            && (self.state != ReaderState::Active || !self.has_copied)
    }
}

impl Journal {
    pub(super) fn note_expiry(&mut self, catalog: &Catalog, rows: ExpiringRows) {
        let ExpiringRows { database, table, before_ns } = rows;
        for reader in self.readers.values_mut().filter(|one| one.feeds(catalog, database)) {
            let uncopied = reader.needs_stored_rows().then_some(before_ns);
            let removals = &mut reader.removals;
            removals.uncopied_before_ns = removals.uncopied_before_ns.max(uncopied);
            // A bucket stays until its records are read, but chunks go at once.
            if table.is_some() {
                let earlier_ns = removals.only_recorded.map_or(before_ns, |(_, time)| time);
                removals.only_recorded = Some((self.head.last_cut + 1, earlier_ns.max(before_ns)));
            }
            removals.databases.retain(|id, _| catalog.database_by_id(*id).is_some());
            if let Some(tenant) = reader.name.tenant.and_then(|id| catalog.tenant_by_id(id)) {
                removals
                    .tables
                    .retain(|id, _| catalog.table_by_id(tenant.successor(*id)).is_some());
            }
            if !catalog.uses_formats(Formats::EXPIRY) {
                let known = match table {
                    None => removals.databases.entry(database).or_insert(before_ns),
                    Some(table) => removals.tables.entry(table).or_insert(before_ns),
                };
                *known = before_ns.max(*known);
            }
            self.unsaved.insert(JournalKey::Reader(reader.id));
        }
    }

    pub(super) fn note_loss(&mut self, is_meant: impl Fn(&Reader) -> bool) {
        for reader in self.readers.values_mut().filter(|one| is_meant(one)) {
            reader.removals.losses += 1;
            self.unsaved.insert(JournalKey::Reader(reader.id));
        }
    }
}

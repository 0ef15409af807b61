//! Publications: the tables whose changes PostgreSQL's subscribers get. They lie in their tenant's row.

use std::collections::{BTreeMap, BTreeSet};

use model::{ColumnId, DatabaseId, TableId, TableSchema, UserId};
use serde::{Deserialize, Serialize};

use super::shared_maps::change_values;
use super::{CustomRole, GrantObject, TableRole, Tenant};

/// How many replacements of tables a tenant remembers. One cut must not have more.
const REPLACEMENTS_MAX: usize = 256;
/// How many dropped tables a role remembers. A slot stops at an earlier one.
const DROPPED_TABLES_MAX: usize = 256;

/// What `CREATE PUBLICATION` has said.
// FORMAT: docs/formats/feeds.md, v1
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publication {
    /// When it was created, nanoseconds. A slot that is behind knows it by this under an earlier name.
    pub created_ns: i64,
    /// The user who may alter it, besides the owners of the tenant.
    pub owner: UserId,
    /// Whether it has all tables of the tenant.
    pub has_all_tables: bool,
    /// The databases of which it has all tables.
    pub databases: BTreeSet<DatabaseId>,
    /// Its other tables. Some may have been dropped.
    pub tables: BTreeSet<TableId>,
    /// The changes that it sends.
    pub operations: BTreeSet<Operation>,
    /// The column lists and row filters of some of `tables`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<PublishedPart>,
    /// Whether it sends the history of a view only by name. Those of version 0.3.0 send all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_histories: bool,
    /// The logs of the server that existed when it was created. It sends later ones only by name,
    /// because its subscribers have no table for them. Those of version 0.4.0 send all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_logs: Option<BTreeSet<(DatabaseId, String)>>,
}

/// The columns and rows that are published of a table.
// FORMAT: docs/formats/feeds.md, v1
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedPart {
    /// The table.
    pub table: TableId,
    /// The present names of the columns; empty for all.
    pub columns: Vec<String>,
    /// A condition, which has the current rules although it has no mark.
    pub filter: Option<String>,
    /// The present name of each column, by its name in the filter.
    pub tested: BTreeMap<String, String>,
}

/// A kind of change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Operation {
    /// A new row.
    Insert,
    /// A changed row.
    Update,
    /// A deleted row.
    Delete,
    /// An emptied table.
    Truncate,
}

/// Creates, alters or drops a publication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicationChange {
    /// Its name.
    pub name: String,
    /// What it must still be.
    pub old: Option<Publication>,
    /// What it becomes.
    pub new: Option<Publication>,
}

impl Operation {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Insert, Self::Update, Self::Delete, Self::Truncate];

    /// Returns its word in the option `publish`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Insert => "insert",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::Truncate => "truncate",
        }
    }
}

impl Publication {
    /// Returns the list and the filter of a table that it names.
    pub fn listed_part(&self, table: TableId) -> Option<&PublishedPart> {
        self.parts.iter().find(|part| part.table == table)
    }

    /// Returns them if they take effect, which they do not if it has the whole database.
    pub fn part(&self, table: &TableSchema) -> Option<&PublishedPart> {
        self.listed_part(table.id).filter(|_| !self.databases.contains(&table.database))
    }

    /// Takes a table out. Returns whether it was named.
    pub fn remove_table(&mut self, table: TableId) -> bool {
        self.parts.retain(|part| part.table != table);
        self.tables.remove(&table)
    }

    /// Returns whether it sends a table of its tenant.
    pub fn sends(&self, table: &TableSchema, role: TableRole) -> bool {
        let is_later_log = role == TableRole::ServerLog
            && self
                .server_logs
                .as_ref()
                .is_some_and(|logs| !logs.contains(&(table.database, table.name.clone())));
        let is_unlisted_state = role == TableRole::ServerState && self.server_logs.is_none();
        match is_unlisted_state || (role.is_among_all(self.skips_histories) && !is_later_log) {
            true => self.has(table) && !table.is_partition(),
            false => self.tables.contains(&table.id),
        }
    }

    /// Returns whether it may send a table of its tenant, depending on the table's role.
    pub fn has(&self, table: &TableSchema) -> bool {
        table.sequence().is_none()
            && (self.has_all_tables
                || self.databases.contains(&table.database)
                || self.tables.contains(&table.id))
    }
}

impl Tenant {
    /// Returns the tables that a table has lately replaced, the last one first.
    pub fn predecessors(&self, mut table: TableId) -> impl Iterator<Item = TableId> {
        self.replacements.iter().rev().filter_map(move |&(old, new)| {
            table = (new == table).then_some(old)?;
            Some(old)
        })
    }

    /// Returns the table that has taken the place of one, or else that one.
    pub fn successor(&self, table: TableId) -> TableId {
        self.replacements.iter().fold(table, |id, &(old, new)| if old == id { new } else { id })
    }

    /// Notes which roles may read a table that is being dropped, if slots may still have to send it.
    pub(crate) fn note_dropped(&mut self, table: TableId) {
        if self.publications.is_empty() {
            return;
        }
        let object = GrantObject::Table(table);
        let is_granted = |role: &CustomRole| role.grants.iter().any(|grant| grant.object == object);
        change_values(&mut self.roles, is_granted, |role| {
            role.dropped_tables.insert(0, table);
            role.dropped_tables.truncate(DROPPED_TABLES_MAX);
        });
    }

    /// Returns the tenant with the new names of a table's columns, if its publications name any.
    pub(crate) fn with_renamed_columns(
        &self,
        old: &TableSchema,
        new: &TableSchema,
    ) -> Option<Self> {
        self.publications.values().find_map(|one| one.listed_part(old.id))?;
        let (before, after, mut tenant) = (column_ids(old), column_ids(new), self.clone());
        let parts = tenant.publications.values_mut().flat_map(|one| &mut one.parts);
        for part in parts.filter(|part| part.table == old.id) {
            for name in part.columns.iter_mut().chain(part.tested.values_mut()) {
                let id = before.get(name.as_str()).filter(|_| !after.contains_key(name.as_str()));
                if let Some((renamed, _)) = after.iter().find(|(_, other)| Some(*other) == id) {
                    *name = (*renamed).to_owned();
                }
            }
        }
        (tenant.publications != self.publications).then_some(tenant)
    }

    /// Notes that a rewritten table takes the place of its original, also in publications.
    pub(crate) fn replace_table(&mut self, old: TableId, new: TableId) {
        for publication in self.publications.values_mut().filter(|one| one.tables.contains(&old)) {
            publication.tables.insert(new);
            let copy = publication
                .listed_part(old)
                .map(|part| PublishedPart { table: new, ..part.clone() });
            publication.parts.extend(copy);
        }
        if self.replacements.len() >= REPLACEMENTS_MAX {
            self.replacements.remove(0);
        }
        self.replacements.push((old, new));
    }
}

fn column_ids(table: &TableSchema) -> BTreeMap<&str, ColumnId> {
    match table.ordinary() {
        Some(it) => it.columns.iter().map(|one| (one.name.as_str(), one.id)).collect(),
        None => table.columns.iter().map(|one| (one.name.as_str(), one.id)).collect(),
    }
}

//! Publications: the tables whose changes PostgreSQL's subscribers get. They lie in their tenant's row.

use std::collections::BTreeSet;

use model::{DatabaseId, TableId, TableSchema, UserId};
use serde::{Deserialize, Serialize};

use super::{GrantObject, Tenant};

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
    /// Returns whether it has a table of its tenant.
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
            table = Some(old).filter(|_| new == table)?;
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
        for role in self.roles.values_mut() {
            if role.grants.iter().any(|grant| grant.object == GrantObject::Table(table)) {
                role.dropped_tables.insert(0, table);
                role.dropped_tables.truncate(DROPPED_TABLES_MAX);
            }
        }
    }

    /// Notes that a rewritten table takes the place of its original, also in publications.
    pub(crate) fn replace_table(&mut self, old: TableId, new: TableId) {
        for publication in self.publications.values_mut().filter(|one| one.tables.contains(&old)) {
            publication.tables.insert(new);
        }
        if self.replacements.len() >= REPLACEMENTS_MAX {
            self.replacements.remove(0);
        }
        self.replacements.push((old, new));
    }
}

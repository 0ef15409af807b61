//! What every node must know of the change log: which databases record, and whether the cluster takes writes.

use std::collections::BTreeSet;

use model::{DatabaseId, TenantId};
use serde::{Deserialize, Serialize};

use super::Catalog;
use super::ownership::Ownership;

// FORMAT: docs/formats/meta.md, v1
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogState {
    /// The version of the catalog at which the scope or the role last changed.
    pub(crate) epoch: u64,
    pub(crate) recorded: LogScope,
    pub(crate) role: ClusterRole,
    #[serde(default, skip_serializing_if = "Ownership::is_unset")]
    pub(crate) ownership: Ownership,
}

/// The databases of some readers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogScope {
    pub(crate) is_all: bool,
    pub(crate) tenants: BTreeSet<TenantId>,
    pub(crate) databases: BTreeSet<DatabaseId>,
    /// The databases whose retention policies are included.
    pub(crate) parents: BTreeSet<DatabaseId>,
}

/// Whether a cluster takes writes, and why not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterRole {
    /// It takes writes.
    #[default]
    Primary,
    /// An administrator has stopped its writes.
    Demoted,
    /// It has found that its standby was promoted.
    Fenced,
    /// It follows the archive of another cluster.
    Standby(Standby),
}

/// How far a standby has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standby {
    /// The name of the store in the settings.
    pub store: String,
    /// The log there that it follows.
    pub history: u64,
    /// The last object that it has applied.
    pub object: u64,
    /// The primary's cut that it shows.
    pub cut: u64,
    /// The time that it shows, by the primary's clock.
    pub time_ns: i64,
    /// Why it does not go on.
    pub error: Option<String>,
}

impl LogScope {
    /// Returns whether it includes a database of a catalog.
    pub fn covers(&self, catalog: &Catalog, id: DatabaseId) -> bool {
        self.is_all
            || self.databases.contains(&id)
            || catalog.database_by_id(id).is_some_and(|database| {
                let parent = || catalog.parent_database(database);
                self.tenants.contains(&database.tenant)
                    || parent().is_some_and(|parent| self.parents.contains(&parent.id))
            })
    }
}

impl ClusterRole {
    /// Returns the word that people read.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::Demoted => "demoted",
            Self::Fenced => "fenced",
            Self::Standby(_) => "standby",
        }
    }
}

impl Catalog {
    /// Returns a number that grows when the recorded databases or the role change; 0 if they never did.
    pub fn log_epoch(&self) -> u64 {
        self.log.epoch
    }

    /// Returns whether any reader needs records.
    pub fn has_readers(&self) -> bool {
        self.log.recorded != LogScope::default()
    }

    /// Returns whether a reader needs the records of a database.
    pub fn is_recorded(&self, database: DatabaseId) -> bool {
        self.log.recorded.covers(self, database)
    }

    /// Returns the role of the cluster.
    pub fn role(&self) -> &ClusterRole {
        &self.log.role
    }

    /// Returns whether the cluster refuses writes.
    pub fn is_read_only(&self) -> bool {
        self.log.role != ClusterRole::Primary
    }

    /// Returns the position of a standby.
    pub fn standby(&self) -> Option<&Standby> {
        match &self.log.role {
            ClusterRole::Standby(standby) => Some(standby),
            _ => None,
        }
    }
}

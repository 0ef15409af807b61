//! The versions of the catalog's format.
//!
//! A release uses its own version once all nodes read it, and until then that of the previous release.
//! Earlier versions matter only to apply, which replays the log of an older release under its rules.

use serde::{Deserialize, Serialize};

/// The newest version of each format that a node reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Formats {
    /// The version of the catalog's commands and rows, which [`crate::Command::EnableFormats`] turns on.
    pub catalog: u32,
}

impl Formats {
    /// What this release reads.
    pub const OWN: Self = Self { catalog: Self::AUTO_REPLICAS };
    /// The first version in which the replicas of a database follow the cluster, and its sets follow them.
    pub const AUTO_REPLICAS: u32 = 8;
    /// The first version in which a database is restored with its alerts and rules, and a new schedule can be paused.
    pub const RESTORED_SCHEDULES: u32 = 8;
    /// The first version in which every tenant has PostgreSQL's roles, and a role can be named within one.
    pub const TENANT_ROLES: u32 = 8;
    /// The first version in which labels are renamed, composite types change, and columns are arrays of domains.
    pub const CHANGING_TYPES: u32 = 8;
    /// The first version in which leaders test the keys of new rows.
    pub const TESTED_KEYS: u32 = 8;
    /// The first version in which nodes keep the versions of their vnodes for snapshots.
    pub const SNAPSHOTS: u32 = 8;
    /// The version of 0.5.0, the oldest release whose nodes may run beside this one.
    pub(crate) const PREVIOUS_RELEASE: u32 = 7;
}

/// The versions that decide what a command does.
impl Formats {
    /// Since which version of the catalog there are tables without a key.
    pub(crate) const KEYLESS: u32 = 2;
    /// Since which version of the catalog columns have defaults and fields refuse NULL.
    pub(crate) const CONSTRAINTS: u32 = 3;
    /// The first version with transactions.
    pub(crate) const TRANSACTIONS: u32 = 4;
    /// The first version in which names of tables and columns may contain a slash.
    pub(crate) const SLASHES: u32 = 4;
    /// The first version with retention policies.
    pub(crate) const RETENTION_POLICIES: u32 = 4;
    /// The first version with schedules.
    pub(crate) const SCHEDULES: u32 = 4;
    /// The first version in which a downsampled bucket keeps a window set for some of a view's fields.
    pub(crate) const PARTIAL_SETS: u32 = 5;
    /// The first version in which long buckets do not count against the limit of a minute.
    pub(crate) const LONG_BUCKETS: u32 = 5;
    /// The first version in which only the limit of columns bounds the tags of a table.
    pub(crate) const MANY_TAGS: u32 = 5;
    /// The first version in which nodes are replaced, retire, and return under their old number.
    pub(crate) const SUCCESSION: u32 = 5;
    /// The first version in which a placement policy names the data center of the leaders.
    pub(crate) const LEADER_REGION: u32 = 5;
    /// The first version with hypertables, and with fields of PostgreSQL's other types.
    pub(crate) const HYPERTABLES: u32 = 5;
    /// The first version in which views have owners and follow renames.
    pub(crate) const VIEW_CHANGES: u32 = 5;
    /// The first version with the change log and its readers.
    pub(crate) const CHANGES: u32 = 5;
    /// The first version in which a standby has its primary's readers, and schedules of its own.
    pub(crate) const MIRRORS: u32 = 6;
    /// The first version in which expiry is an operation of its own, with a ledger.
    pub(crate) const EXPIRY: u32 = 6;
    /// The first version with separate databases, procedures, and the settings of functions.
    pub(crate) const POSTGRES_MODE: u32 = 6;
    /// The first version with more than 4,096 columns of a series table and 1,000 schedules.
    pub(crate) const HIGHER_LIMITS: u32 = 7;
    /// The first version with state rows, and in which history outlasts clones, restores and DDL.
    pub(crate) const LASTING_HISTORY: u32 = 7;
    /// The first version that stores the roles of a large tenant, and long lists of grants, in parts.
    pub(crate) const SPLIT_ROWS: u32 = 7;
}

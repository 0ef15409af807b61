//! The catalog and placement service: one Raft group over RocksDB, and a client with a watched cache.
//!
//! | module    | holds                                                                   |
//! |-----------|-------------------------------------------------------------------------|
//! | `catalog` | tenants, users, databases, tables, buckets: the whole state, in memory  |
//! | `command` | what may be asked to change, as versioned bytes                         |
//! | `apply`   | the pure state machine: (catalog, command) → changes and a reply        |
//! | `commits` | the outcomes of two-phase commits                                       |
//! | `receipts` | the outcomes of requests that may be sent again                        |
//! | `journal` | the cuts and readers of the change log                                  |
//! | `store`   | rows, log and state over RocksDB, or over the engine of a simulation    |
//! | `rocks_log` | finds damage that RocksDB would pass over                            |
//! | `verify`  | checks and reads the catalog of a stopped node                          |
//! | `machine` | the state machine over the store                                        |
//! | `backup`  | the catalog of a stopped node as text, and back                         |
//! | `recovery` | the catalog of the only node that is left                              |
//! | `excerpt` | the rows that a backup holds                                            |
//! | `client`  | what the rest of the program talks to                                   |
//! | `lease`   | the lease that keeps a cached catalog current                           |
//! | `node`    | a node's part: a member of the group, or a follower of one              |
//! | `discovery` | whether a node that starts joins a cluster or founds one              |
//! | `votes`   | which members vote                                                      |
//! | `stewardship` | what the leader changes by itself: formats, defaults, lost nodes    |
//! | `upgrade` | the wait of a stopped, older cluster for all of its nodes               |
//! | `service` | what members do for other nodes                                         |
//! | `placement` | which nodes get new vnodes                                            |
//! | `limits`  | what a tenant may have and ask for                                      |
//! | `rates`   | token buckets that nodes share                                          |
//! | `timetable` | which runs of schedules start when, and what is recorded of them     |
//!
//! Invariant: apply asks nobody: no clock, no randomness, no IO decides what a command does.
//! Change an entity: also touch docs/formats/meta.md.

mod apply;
mod backup;
mod catalog;
mod client;
mod command;
mod commits;
mod discovery;
mod error;
mod excerpt;
mod journal;
mod lease;
mod limits;
mod machine;
mod node;
mod placement;
mod rates;
mod receipts;
mod recovery;
mod rocks_log;
mod service;
mod stewardship;
mod store;
mod timetable;
mod upgrade;
mod verify;
mod votes;

pub use apply::expiry::ExpiryCommand;
pub use apply::jobs::JobCommand;
pub use apply::moves::moved_table;
pub use apply::ownership::OwnershipCommand;
pub use apply::scheduled_jobs::ScheduledJobCommand;
pub use apply::standby::RoleCommand;
pub use apply::uses::UsesCommand;
pub use apply::{
    FIRST_DATABASE, FIRST_TENANT, FIRST_USER, POSTGRES, RENAMED_ROLE, SHARDS_MAX, cluster_number,
    pause_before_bucket,
};
pub use apply::{SYSTEM_DATABASES, TEMPORARY_SCHEMA, TemporaryObjects};
pub use backup::{dump, restore};
pub use catalog::TenantVersion;
pub use catalog::uses::texts::{StoredText, TextForm};
pub use catalog::uses::{Dependent, Part, Used, Uses};
pub use catalog::{
    Acl, AclChange, AclItem, AclRefusal, Privileges, Securable, SecurableKind, SecurableName,
};
pub use catalog::{ApiToken, Base, BaseContents, BaseState, ColdOptions, LoginMethod};
pub use catalog::{
    Bucket, Catalog, CustomRole, Database, DatabaseOptions, Grant, GrantObject, Level, MissedName,
    Node, NodeRoles, NodeState, PlacementPolicy, PlacementRule, PlacementTerms, Precision,
    Progress, ReplicaSet, Role, Schedule, ScheduleDefinition, ScheduleKind, Snapshot, SystemRole,
    Table, TableRole, Tenant, User, View, VnodePlace, VnodeState,
};
pub use catalog::{CatalogRow, ClusterRole, DataDirectory, LogScope, Standby};
pub use catalog::{CheckOption, RowPolicy, RowSecurity, ViewSecurity};
pub use catalog::{
    DatabaseTerms, DefaultPrivileges, FIRST_USER_ID, Instance, InstanceRole, PUBLIC_ROLE,
    PostgresMode, PredefinedRole, StoredDialect, StoredSettings,
};
pub use catalog::{
    Downsample, Expiry, LateRows, Materialized, Renamed, Retained, StateLayers, States, Tier,
};
pub use catalog::{DroppedTimes, ExpiryHold, ExpiryLedger, FormerTable, Stamp, TableExpiry};
pub use catalog::{FIRST_POLICY, ReplicaMode, Retention, RetentionPolicy};
pub use catalog::{Job, JobKind, JobPhase, JobProgress};
pub use catalog::{JobInterval, JobPolicy, JobRun, JobSettings, JobState, JobWork, ScheduledJob};
pub use catalog::{Operation, Publication, PublicationChange, PublishedPart};
pub use client::MetaClient;
pub use command::{AclCommand, InstanceCommand, ModeChange, RoleChange, SettingChange};
pub use command::{
    AlterTable, COMMANDS_MAX, ColdCommand, Command, DatabaseChange, Formats, GrantChange,
    NewColumn, NewNode, NewUser, NodeChange, Reply, TenantChange, UserChange, ViewChange,
};
pub use commits::Commit;
pub use discovery::{Discovery, Newcomer, Start};
pub use error::{Error, Result};
pub use excerpt::Excerpt;
pub use journal::{CUTS_SKIPPED, Fork, Mirror, MirroredCut, PrimaryJournal};
pub use journal::{
    CutEntry, CutPart, ExpiringRows, JournalCommand, JournalHead, NewCut, NewReader, Reader,
    ReaderKind, ReaderName, ReaderReport, ReaderState, ReaderUpdate, Readers, Removals, SetBounds,
};
pub use limits::{ObjectLimits, Rate, RateGroup, Rates};
pub use machine::MetaMachine;
pub use node::{MetaNode, fetch_catalog, register};
pub use placement::NodeLoad;
pub use recovery::SurvivingCatalog;
pub use rocks_log::cut;
pub use service::NodeReport;
pub use stewardship::LeaderSettings;
pub use store::MetaStore;
pub use store::engine::{Durability, Edit, Family, StoreEngine};
pub use timetable::{Outcome, Run, Timetable};
pub use upgrade::check_may_join;
pub use verify::{Damage, read_catalog, verify};

//! The whole catalog, in memory. A reader holds an immutable snapshot of it.

mod acl;
mod bucket_index;
mod cold;
mod counters;
mod credentials;
mod downsampling;
mod expiry;
mod instances;
mod jobs;
mod log_state;
mod logged_rows;
mod lookups;
mod nodes;
mod object_ids;
mod old_roles;
mod ownership;
mod partitions;
mod privileges;
mod publications;
mod quotas;
mod references;
mod replica_counts;
mod retention;
mod row_security;
mod rows;
mod scheduled_jobs;
mod schedules;
mod securables;
pub(crate) mod shared_maps;
mod snapshots;
mod stored_dialect;
mod ttl_grace;
pub(crate) mod uses;
mod versions;
mod views;

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::time::Span;
use model::windows::KeptStates;
use model::{
    BaseId, BucketId, DatabaseId, NodeId, PolicyId, ReplicaSetId, ScheduleId, TableId, TableSchema,
    TenantId, TimeRange, UserId, VnodeId,
};
use serde::{Deserialize, Serialize};

use crate::limits::{ObjectLimits, Rates};
pub use acl::{Acl, AclChange, AclItem, AclRefusal};
pub use cold::{Base, BaseContents, BaseState, ColdOptions};
pub(crate) use counters::Counters;
pub use credentials::{ApiToken, LoginMethod};
pub use downsampling::{Downsample, Expiry, Retained, StateLayers, States, Tier};
pub use expiry::{DroppedTimes, ExpiryHold, ExpiryLedger, FormerTable, Stamp, TableExpiry};
pub(crate) use instances::free_name;
pub use instances::{
    DatabaseTerms, DefaultPrivileges, FIRST_USER_ID, Instance, InstanceRole, PUBLIC_ROLE,
    PostgresMode, PredefinedRole, StoredSettings,
};
pub use jobs::{Job, JobKind, JobPhase, JobProgress};
pub(crate) use log_state::LogState;
pub use log_state::{ClusterRole, LogScope, Standby};
pub use logged_rows::CatalogRow;
pub use nodes::{Node, NodeRoles, NodeState, PlacementPolicy, PlacementRule, PlacementTerms};
pub use old_roles::{CustomRole, Grant, GrantObject, Role, SystemRole};
pub use ownership::DataDirectory;
pub use privileges::{Level, Privileges, SecurableKind};
pub use publications::{Operation, Publication, PublicationChange, PublishedPart};
pub use replica_counts::ReplicaMode;
pub use retention::{FIRST_POLICY, Retention, RetentionPolicy};
pub use row_security::{CheckOption, RowPolicy, RowSecurity, ViewSecurity};
pub(crate) use rows::{Change, Entity, Key};
pub use scheduled_jobs::{
    JobInterval, JobPolicy, JobRun, JobSettings, JobState, JobWork, ScheduledJob,
};
pub use schedules::{MissedName, Progress, Schedule, ScheduleDefinition, ScheduleKind};
pub use securables::{Securable, SecurableName};
pub use snapshots::{Snapshot, TableRole};
pub use stored_dialect::StoredDialect;
pub(crate) use ttl_grace::TtlGrace;
pub use versions::TenantVersion;
pub use views::{LateRows, Materialized, Renamed, View};

/// A tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenant {
    /// Its id.
    pub id: TenantId,
    /// Its name, unique.
    pub name: String,
    /// What people say of it.
    pub comment: String,
    /// Its members, until they are converted.
    #[serde(with = "shared_maps")]
    pub members: OrdMap<UserId, Role>,
    /// Its roles by name, until they are converted.
    #[serde(default, with = "shared_maps")]
    pub roles: OrdMap<String, CustomRole>,
    /// How long a dropped tenant is kept where DROP says nothing, nanoseconds.
    #[serde(default)]
    pub drop_after_ns: Option<i64>,
    /// What it may have at most.
    #[serde(default)]
    pub limits: ObjectLimits,
    /// How much it may ask for in a time, by what is counted.
    #[serde(default)]
    pub rates: Rates,
    /// Dropped: nobody enters it, and what it holds goes at this time, nanoseconds since the epoch.
    #[serde(default)]
    pub drop_at: Option<i64>,
    /// Only a node of 0.5.0 acts on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dialect: Option<StoredDialect>,
    /// Whether `CREATE EXTENSION timescaledb` was run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_timescale: bool,
    /// The other extensions that were created.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extensions: Vec<String>,
    /// Its publications, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub publications: BTreeMap<String, Publication>,
    /// The last tables that were rewritten, each with the table that took its place.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replacements: Vec<(TableId, TableId)>,
    /// Its roles and settings. It is missing until `members` and `roles` are converted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub postgres: Option<Box<PostgresMode>>,
}

/// A user of the whole installation, or a role of one instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Its id.
    pub id: UserId,
    /// Its name, unique within its scope.
    pub name: String,
    /// The first tenant of the instance in which alone it has its name. Such a role cannot log in.
    // FORMAT: docs/formats/meta.md, version 8
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<TenantId>,
    /// SCRAM-SHA-256 verifier in PostgreSQL's form; `None`: cannot log in by password.
    pub verifier: Option<String>,
    /// Whether it may do everything everywhere.
    pub admin: bool,
    /// What people say of it.
    pub comment: String,
    /// Whether it may do nothing before it has another password.
    #[serde(default)]
    pub must_change_password: bool,
    /// The public key of the key pair it may log in by, in PEM.
    #[serde(default)]
    pub rsa_public_key: Option<String>,
    /// Only a node of 0.5.0 acts on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dialect: Option<StoredDialect>,
    /// What it must show to log in.
    #[serde(default, skip_serializing_if = "LoginMethod::is_password")]
    pub login: LoginMethod,
    /// Its API tokens, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tokens: Vec<ApiToken>,
    /// Whether it may use replication slots.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replication: bool,
    /// `NOLOGIN`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_login: bool,
    /// When its password expires, in microseconds since the epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid_until_us: Option<i64>,
}

/// The unit that integer times of INSERT are in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Precision {
    /// Milliseconds.
    Ms,
    /// Microseconds.
    Us,
    /// Nanoseconds.
    Ns,
}

impl Precision {
    /// Returns nanoseconds per unit.
    pub fn ns(self) -> i64 {
        match self {
            Self::Ms => 1_000_000,
            Self::Us => 1_000,
            Self::Ns => 1,
        }
    }

    /// Returns the name SQL gives it.
    pub fn sql(self) -> &'static str {
        match self {
            Self::Ms => "MS",
            Self::Us => "US",
            Self::Ns => "NS",
        }
    }
}

/// Options of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseOptions {
    /// How long rows live.
    pub ttl: Span,
    /// Hash shards per bucket.
    pub shards: u32,
    /// Whether `shards` doubles when a shard has too many series.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_shards: bool,
    /// Length of a bucket, nanoseconds.
    pub vnode_duration_ns: i64,
    /// Replicas of each row; 1 in the mode `Auto`. [`Catalog::replicas_of`] has the real number.
    pub replicas: u32,
    /// How that number was chosen.
    #[serde(default, skip_serializing_if = "ReplicaMode::is_unrecorded")]
    pub replica_mode: ReplicaMode,
    /// Whether existing replica sets are still being brought to a new number of replicas.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_resizing: bool,
    /// Unit of integer times.
    pub precision: Precision,
    /// Whether rows of line protocol and the like may make no tables and columns.
    #[serde(default)]
    pub strict_write: bool,
    /// Bytes of memory of a vnode from which on it is flushed; `None`: what the node's configuration says.
    #[serde(default)]
    pub max_memcache_bytes: Option<u64>,
    /// Files that a flush of a vnode writes at once, each of other series; `None`: one.
    #[serde(default)]
    pub memcache_partitions: Option<u32>,
    /// Bytes of the log that a vnode may hold back: with more it is flushed.
    #[serde(default)]
    pub wal_max_file_bytes: Option<u64>,
    /// Whether rows may be acknowledged before the log is synced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wal_sync_off: bool,
    /// Files of a vnode that are kept open; `None`: all.
    #[serde(default)]
    pub max_cache_readers: Option<u32>,
    /// On which nodes replicas may be; `None`: on any, spread over zones.
    #[serde(default)]
    pub placement: Option<PolicyId>,
    /// Whether compaction writes no window states, and queries read rows instead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub windows_off: bool,
    /// The window states that outlive the rows.
    #[serde(default, skip_serializing_if = "Downsample::is_off")]
    pub downsample: Downsample,
    /// The bytes of one replica, above which the oldest buckets expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_size_bytes: Option<u64>,
    /// How far the time of a new row may lie ahead of the clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_future_ns: Option<i64>,
}

/// A database of a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Database {
    /// Its id.
    pub id: DatabaseId,
    /// Its tenant.
    pub tenant: TenantId,
    /// Its name, unique in the tenant.
    pub name: String,
    /// Its options.
    pub options: DatabaseOptions,
    /// Log time at which a minute of bucket creation began, and buckets created in it.
    pub bucket_minute: (i64, u32),
    /// Dropped: it has no name any more, and goes at this time, nanoseconds since the epoch.
    #[serde(default)]
    pub drop_at: Option<i64>,
    /// What InfluxQL has defined about its retention policies.
    #[serde(default, skip_serializing_if = "Retention::is_unset")]
    pub retention: Retention,
    /// What COMMENT ON has said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// The types that CREATE TYPE has defined.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub enums: Vec<model::user_type::UserType>,
    /// Its users' functions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routines: Vec<model::routine::Routine>,
    /// The longer TTL by which buckets still expire for a while.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_grace: Option<TtlGrace>,
    /// When and where its buckets become cold.
    #[serde(default, skip_serializing_if = "ColdOptions::is_unset")]
    pub cold: ColdOptions,
    /// What has expired of its tables.
    #[serde(default, skip_serializing_if = "ExpiryLedger::is_empty")]
    pub expired: Box<ExpiryLedger>,
}

/// A table, with its schema.
pub type Table = TableSchema;

/// A time slice of a database; or, without any time, the place of its ordinary tables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bucket {
    /// Its id.
    pub id: BucketId,
    /// Its database.
    pub database: DatabaseId,
    /// The times whose rows it holds.
    pub times: TimeRange,
    /// One replica set per shard, in order of shard.
    pub replica_sets: Vec<ReplicaSet>,
    /// The last time it shall hold, where it is being ended before its time: its replica sets refuse later
    /// rows, or soon will.
    #[serde(default)]
    pub ending: Option<i64>,
    /// Present once the bucket is downsampled: the states that remain of its rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub thin: Option<KeptStates>,
}

impl Bucket {
    /// Returns whether its one replica set is the table set of its database.
    pub fn holds_tables(&self) -> bool {
        self.times.is_empty()
    }
}

/// The vnodes that hold the same rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSet {
    /// Its id.
    pub id: ReplicaSetId,
    /// Its members.
    pub vnodes: Vec<VnodePlace>,
}

/// A vnode and the node it is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VnodePlace {
    /// The vnode.
    pub id: VnodeId,
    /// The node.
    pub node: NodeId,
    /// How it came to be in its replica set.
    #[serde(default)]
    pub state: VnodeState,
    /// The vnode that leaves once this one has joined.
    #[serde(default)]
    pub replaces: Option<VnodeId>,
}

/// How a vnode came to be in its replica set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum VnodeState {
    /// The replica set began with it.
    #[default]
    Founder,
    /// It was added and is being filled; it does not count yet.
    Joining,
    /// It was added and counts.
    Joined,
    /// It counts, and goes once another has joined in its stead.
    Leaving,
    /// It counts, and goes; then another takes its place on its node.
    Rebuilding,
}

impl VnodeState {
    /// Returns whether the vnode holds its replica set's rows and goes on to.
    pub fn stays(self) -> bool {
        matches!(self, Self::Founder | Self::Joined)
    }

    /// Returns whether the vnode holds its replica set's rows.
    pub fn counts(self) -> bool {
        self != Self::Joining
    }

    /// Returns whether the vnode is on its way out.
    pub fn leaves(self) -> bool {
        matches!(self, Self::Leaving | Self::Rebuilding)
    }

    /// Returns the word people read.
    pub fn name(self) -> &'static str {
        match self {
            Self::Founder | Self::Joined => "joined",
            Self::Joining => "joining",
            Self::Leaving => "leaving",
            Self::Rebuilding => "rebuilding",
        }
    }
}

/// Everything there is, at one version. Maps that can grow large are persistent: a clone shares
/// them, and a change copies one path of each tree.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Catalog {
    pub(crate) counters: Counters,
    pub(crate) log: Arc<LogState>,
    tenants: OrdMap<TenantId, Arc<Tenant>>,
    users: OrdMap<UserId, Arc<User>>,
    databases: OrdMap<DatabaseId, Arc<Database>>,
    tables: OrdMap<TableId, Arc<Table>>,
    buckets: OrdMap<BucketId, Arc<Bucket>>,
    nodes: BTreeMap<NodeId, Arc<Node>>,
    views: OrdMap<TableId, Arc<View>>,
    policies: BTreeMap<PolicyId, Arc<PlacementPolicy>>,
    schedules: OrdMap<ScheduleId, Arc<Schedule>>,
    jobs: OrdMap<TableId, Arc<Job>>,
    pub(crate) uses: uses::UseIndex,
    pub(crate) acls: OrdMap<Securable, Arc<Acl>>,
    bases: OrdMap<BaseId, Arc<Base>>,
    set_bases: OrdSet<(ReplicaSetId, BaseId)>,
    database_names: OrdMap<(TenantId, String), DatabaseId>,
    table_names: OrdMap<(DatabaseId, String), TableId>,
    /// The table of each index.
    index_names: OrdMap<(DatabaseId, String), TableId>,
    /// The present ids of rewritten tables, by their object ids.
    storage_ids: OrdMap<TableId, TableId>,
    /// Buckets of a database by their last instant, so that the one of a time is found by a search.
    bucket_ends: OrdMap<(DatabaseId, i64), BucketId>,
    /// The buckets of table sets, which no search by time finds.
    table_buckets: OrdMap<DatabaseId, BucketId>,
    vnode_buckets: OrdMap<VnodeId, BucketId>,
    set_buckets: OrdMap<ReplicaSetId, BucketId>,
    vnode_counts: BTreeMap<NodeId, usize>,
    /// The user of each API token, by its hash.
    token_users: OrdMap<String, UserId>,
    lookups: lookups::Lookups,
    revisions: versions::Revisions,
}

impl Catalog {
    /// Returns how often the catalog was changed: the same number means the same catalog.
    pub fn version(&self) -> u64 {
        self.counters.version
    }

    /// Returns the number that tells this cluster from others; 0 where it has not begun.
    pub fn cluster(&self) -> u64 {
        self.counters.cluster
    }

    /// Returns a tenant by name.
    pub fn tenant(&self, name: &str) -> Option<&Arc<Tenant>> {
        self.named_tenant(name).filter(|tenant| tenant.drop_at.is_none())
    }

    /// Returns a tenant by id.
    pub fn tenant_by_id(&self, id: TenantId) -> Option<&Arc<Tenant>> {
        self.tenants.get(&id)
    }

    /// Returns all tenants, also those that wait to be dropped.
    pub fn tenants(&self) -> impl Iterator<Item = &Arc<Tenant>> {
        self.tenants.values()
    }

    /// Returns a user or a role by id. That includes `owner` and `member`, which a session can act as.
    pub fn user_by_id(&self, id: UserId) -> Option<&Arc<User>> {
        self.users.get(&id).or_else(|| instances::predefined_user(id))
    }

    /// Returns the users of the whole installation.
    pub fn users(&self) -> impl Iterator<Item = &Arc<User>> {
        self.users_and_roles().filter(|user| user.scope.is_none())
    }

    /// Returns those, and the roles that are named within an instance.
    pub fn users_and_roles(&self) -> impl Iterator<Item = &Arc<User>> {
        self.users.values()
    }

    /// Returns a database of a tenant by name.
    pub fn database(&self, tenant: TenantId, name: &str) -> Option<&Arc<Database>> {
        self.named_database(tenant, name).filter(|database| database.drop_at.is_none())
    }

    /// Returns a database of a tenant by name, also one that waits to be dropped.
    pub fn named_database(&self, tenant: TenantId, name: &str) -> Option<&Arc<Database>> {
        let id = self.database_names.get(&(tenant, name.to_owned()))?;
        self.databases.get(id)
    }

    /// Returns a database by id.
    pub fn database_by_id(&self, id: DatabaseId) -> Option<&Arc<Database>> {
        self.databases.get(&id)
    }

    /// Returns the databases of a tenant, by name.
    pub fn databases(&self, tenant: TenantId) -> impl Iterator<Item = &Arc<Database>> {
        self.named_databases(tenant).filter(|database| database.drop_at.is_none())
    }

    /// Returns the databases of a tenant, also those that wait to be dropped.
    pub fn named_databases(&self, tenant: TenantId) -> impl Iterator<Item = &Arc<Database>> {
        let names = self.database_names.range((tenant, String::new())..);
        let names = names.take_while(move |((of, _), _)| *of == tenant);
        names.filter_map(|(_, id)| self.databases.get(id))
    }

    /// Returns the databases of all tenants.
    pub fn all_databases(&self) -> impl Iterator<Item = &Arc<Database>> {
        self.databases.values().filter(|one| one.id != DatabaseId::TEMPORARY)
    }

    /// Returns a series table of a database by name.
    pub fn table(&self, database: DatabaseId, name: &str) -> Option<&Arc<Table>> {
        self.relation(database, name).filter(|table| table.is_series())
    }

    /// Returns a table of any kind, or a sequence, by name.
    pub fn relation(&self, database: DatabaseId, name: &str) -> Option<&Arc<Table>> {
        self.relation_or_copy(database, name).filter(|table| !table.is_copy())
    }

    /// Finds the unfinished copy of a table too, whose rows may not be committed.
    pub fn relation_or_copy(&self, database: DatabaseId, name: &str) -> Option<&Arc<Table>> {
        let id = self.table_names.get(&(database, name.to_owned()))?;
        self.tables.get(id)
    }

    /// Returns the ordinary table that has an index of this name.
    pub fn table_of_index(&self, database: DatabaseId, index: &str) -> Option<&Arc<Table>> {
        self.tables.get(self.index_names.get(&(database, index.to_owned()))?)
    }

    /// Returns a table of any kind, or a sequence, by id.
    pub fn table_by_id(&self, id: TableId) -> Option<&Arc<Table>> {
        self.tables.get(&id)
    }

    /// Returns whether a table was there and is no more. One that this catalog is too old to know was
    /// not dropped.
    pub fn table_was_dropped(&self, id: TableId) -> bool {
        id.0 <= self.counters.table && !self.tables.contains_key(&id)
    }

    /// Returns whether a vnode was made by this catalog or one before it: where it is not known any more, it was
    /// dropped. Any other was lost with a newer catalog.
    pub fn has_given(&self, vnode: VnodeId) -> bool {
        let skipped = |(before, last)| before < vnode.0 && vnode.0 <= last;
        vnode.0 <= self.counters.vnode && !self.counters.vnodes_skipped.is_some_and(skipped)
    }

    /// Returns the series tables of a database, by name.
    pub fn tables(&self, database: DatabaseId) -> impl Iterator<Item = &Arc<Table>> {
        self.relations(database).filter(|table| table.is_series())
    }

    /// Returns those whose times are instants, which InfluxDB's languages and PromQL can read.
    pub fn measurements(&self, database: DatabaseId) -> impl Iterator<Item = &Arc<Table>> {
        self.tables(database).filter(|table| !table.has_integer_time())
    }

    /// Returns the tables of all kinds and the sequences of a database, by name.
    pub fn relations(&self, database: DatabaseId) -> impl Iterator<Item = &Arc<Table>> {
        self.relations_and_copies(database).filter(|table| !table.is_copy())
    }

    /// Returns the unfinished copies of tables too, which clients and backups must not see.
    pub fn relations_and_copies(&self, database: DatabaseId) -> impl Iterator<Item = &Arc<Table>> {
        let names = self.table_names.range((database, String::new())..);
        let names = names.take_while(move |((of, _), _)| *of == database);
        names.filter_map(|(_, id)| self.tables.get(id))
    }

    /// Returns a view of a database by name.
    pub fn view(&self, database: DatabaseId, name: &str) -> Option<&Arc<View>> {
        self.views(database).find(|view| view.name == name)
    }

    /// Returns the views of a database.
    pub fn views(&self, database: DatabaseId) -> impl Iterator<Item = &Arc<View>> {
        self.views_and_snapshots(database).filter(|view| view.snapshot.is_none())
    }

    /// Returns a bucket by its id.
    pub fn bucket(&self, id: BucketId) -> Option<&Arc<Bucket>> {
        self.buckets.get(&id)
    }

    /// Returns the bucket that holds a time, if it was made.
    pub fn bucket_of(&self, database: DatabaseId, time: i64) -> Option<&Arc<Bucket>> {
        let ((of, _), id) = self.bucket_ends.get_next(&(database, time))?;
        let bucket = self.buckets.get(id)?;
        (*of == database && bucket.times.contains(time)).then_some(bucket)
    }

    /// Returns the buckets of a database that share an instant with `times`, in order of time.
    pub fn buckets(&self, database: DatabaseId, times: TimeRange) -> Vec<Arc<Bucket>> {
        let from = self.bucket_ends.range((database, times.min)..);
        let buckets = from.take_while(|((of, _), _)| *of == database);
        let buckets = buckets.filter_map(|(_, id)| self.buckets.get(id));
        buckets.take_while(|bucket| bucket.times.overlaps(&times)).map(Arc::clone).collect()
    }

    /// Returns the bucket of a database's table set, if it was created.
    pub fn table_bucket(&self, database: DatabaseId) -> Option<&Arc<Bucket>> {
        self.buckets.get(self.table_buckets.get(&database)?)
    }

    /// Returns all buckets of a database: in order of time, then that of its table set.
    pub fn database_buckets(&self, database: DatabaseId) -> Vec<Arc<Bucket>> {
        let mut buckets = self.buckets(database, TimeRange::ALL);
        buckets.extend(self.table_bucket(database).cloned());
        buckets
    }

    /// Returns the buckets of all databases.
    pub fn all_buckets(&self) -> impl Iterator<Item = &Arc<Bucket>> {
        self.buckets.values()
    }

    /// Returns a replica set and its bucket.
    pub fn replica_set(&self, id: ReplicaSetId) -> Option<(&Arc<Bucket>, &ReplicaSet)> {
        let bucket = self.buckets.get(self.set_buckets.get(&id)?)?;
        bucket.replica_sets.iter().find(|set| set.id == id).map(|set| (bucket, set))
    }

    /// Returns the replica sets of all databases, each with its bucket.
    pub fn replica_sets(&self) -> impl Iterator<Item = (&Arc<Bucket>, &ReplicaSet)> {
        self.buckets
            .values()
            .flat_map(|bucket| bucket.replica_sets.iter().map(move |set| (bucket, set)))
    }

    /// Returns the replica set a vnode is in, and its bucket.
    pub fn replica_set_of(&self, vnode: VnodeId) -> Option<(&Arc<Bucket>, &ReplicaSet)> {
        let bucket = self.buckets.get(self.vnode_buckets.get(&vnode)?)?;
        let mut sets = bucket.replica_sets.iter();
        let found = sets.find(|set| set.vnodes.iter().any(|place| place.id == vnode))?;
        Some((bucket, found))
    }

    /// Returns all nodes, by id.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.values()
    }

    /// Returns a node by id.
    pub fn node(&self, id: NodeId) -> Option<&Arc<Node>> {
        self.nodes.get(&id)
    }

    /// Returns all placement policies, by id.
    pub fn policies(&self) -> impl Iterator<Item = &Arc<PlacementPolicy>> {
        self.policies.values()
    }

    /// Returns a placement policy by name.
    pub fn policy(&self, name: &str) -> Option<&Arc<PlacementPolicy>> {
        self.policies.values().find(|policy| policy.name == name)
    }

    /// Returns a placement policy by id.
    pub fn policy_by_id(&self, id: PolicyId) -> Option<&Arc<PlacementPolicy>> {
        self.policies.get(&id)
    }

    /// Returns the placement policy of a database, where it has one.
    pub fn policy_of(&self, database: DatabaseId) -> Option<&Arc<PlacementPolicy>> {
        self.policies.get(&self.database_by_id(database)?.options.placement?)
    }
}

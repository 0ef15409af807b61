//! The versions of formats that a node reads.

use serde::{Deserialize, Serialize};

/// The newest version of each format that a node reads. What older nodes do not read is written only once all
/// nodes do; nodes of package version 0.1.0 say nothing of it, which is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Formats {
    /// Commands of the catalog. 1: CREATE TABLE says where `time` stands. 2: it makes tables without a key; who reads
    /// that reads their rows. 3: columns have defaults, and fields refuse NULL. 4: transactions and ordinary
    /// tables, here and in vnodes. 5 and later: what needs [`crate::Command::EnableFormats`].
    pub catalog: u32,
}

impl Formats {
    /// What this version reads.
    pub const OWN: Self = Self { catalog: Self::AUTO_REPLICAS };
    /// Since which version of the catalog there are tables without a key.
    pub const KEYLESS: u32 = 2;
    /// Since which version of the catalog columns have defaults and fields refuse NULL.
    pub const CONSTRAINTS: u32 = 3;
    /// The first version in which tags and text fields may have another SQL type.
    pub const DECLARED_TYPES: u32 = 4;
    /// The first version with comments.
    pub const COMMENTS: u32 = 4;
    /// The first version with transactions.
    pub const TRANSACTIONS: u32 = 4;
    /// The first version in which names of tables and columns may contain a slash.
    pub const SLASHES: u32 = 4;
    /// The first version with retention policies.
    pub const RETENTION_POLICIES: u32 = 4;
    /// The first version with schedules.
    pub const SCHEDULES: u32 = 4;
    /// The first version with window states, downsampling and materialized views.
    pub const WINDOW_STATES: u32 = 4;
    /// The first version in which a database has a grace period after a shorter TTL.
    pub const TTL_GRACE: u32 = 5;
    /// The first version in which a downsampled bucket keeps a window set for some of a view's fields.
    pub const PARTIAL_SETS: u32 = 5;
    /// The first version in which long buckets do not count against the limit of a minute.
    pub const LONG_BUCKETS: u32 = 5;
    /// The first version in which only the limit of columns bounds the tags of a table.
    pub const MANY_TAGS: u32 = 5;
    /// The first version in which users and tenants have a default dialect.
    pub const DIALECTS: u32 = 5;
    /// The first version whose nodes use TLS. Once it is enabled, plain connections are refused.
    pub const NODE_TLS: u32 = 5;
    /// The first version in which nodes are replaced, retire, and return under their old number.
    pub const SUCCESSION: u32 = 5;
    /// The first version in which a placement policy names the data center of the leaders.
    pub const LEADER_REGION: u32 = 5;
    /// The first version in which users have API tokens and a login method.
    pub const TOKENS: u32 = 5;
    /// The first version whose nodes take part in shuffles.
    pub const SHUFFLES: u32 = 5;
    /// The first version with `SHARD 'auto'`.
    pub const AUTO_SHARDS: u32 = 5;
    /// The first version with hypertables, and with fields of PostgreSQL's other types.
    pub const HYPERTABLES: u32 = 5;
    /// The first version in which views have owners and follow renames.
    pub const VIEW_CHANGES: u32 = 5;
    /// The first version with alerts.
    pub const ALERTS: u32 = 5;
    /// The first version with sources.
    pub const SOURCES: u32 = 5;
    /// The first version with Iceberg schedules, changed times in summaries, and cold storage.
    pub const LAKE: u32 = 5;
    /// The first version with the change log and its readers.
    pub const CHANGES: u32 = 5;
    /// The first version in which an index says how its entries are computed.
    pub const KEY_RULES: u32 = 6;
    /// The first version in which a standby has its primary's readers, and schedules of its own.
    pub const MIRRORS: u32 = 6;
    /// The first version in which a restored or copied cluster pauses its schedules.
    pub const OWNERSHIP: u32 = 6;
    /// The first version in which expiry is an operation of its own, with a ledger.
    pub const EXPIRY: u32 = 6;
    /// The first version whose nodes take series without rows out of the index.
    pub const RETIRED_SERIES: u32 = 6;
    /// The first version in which vnodes keep the history of each table, and the stores of views.
    pub const HISTORIES: u32 = 6;
    /// The first version whose nodes note which rejected changes are outdated.
    pub const TRACKED_REJECTS: u32 = 6;
    /// The first version in which publications have row filters and column lists.
    pub const PUBLISHED_PARTS: u32 = 6;
    /// The first version with cold storage in an encrypted store.
    pub const SEALED_BASES: u32 = 6;
    /// The first version in which requests have receipts.
    pub const RECEIPTS: u32 = 6;
    /// The first version in which sources have queries, upserts and binary formats.
    pub const SOURCE_QUERIES: u32 = 6;
    /// The first version with checks and retention of series tables, and triggers and generated
    /// columns of hypertables.
    pub const TABLE_RULES: u32 = 6;
    /// The first version in which the time of a hypertable may be an integer.
    pub const INTEGER_TIMES: u32 = 6;
    /// The first version with snapshots, and with new names for the columns of views.
    pub const SNAPSHOTS: u32 = 6;
    /// The first version with PostgreSQL mode, procedures, and the settings of functions.
    pub const POSTGRES_MODE: u32 = 6;
    /// The first version with columns of `inet`, `cidr`, `macaddr` and `oid`.
    pub const ADDRESSES: u32 = 6;
    /// The first version with the types of PostGIS, `cube` and `ltree`, and with their extensions.
    pub const EXTENSION_TYPES: u32 = 6;
    /// The first version with domains, composite types, types across schemas and exclusion constraints.
    pub const USER_TYPES: u32 = 6;
    /// The first version with jobs.
    pub const JOBS: u32 = 6;
    /// The first version with scheduled jobs.
    pub const SCHEDULED_JOBS: u32 = 6;
    /// The first version that records what definitions use, and renames databases.
    pub const USES: u32 = 6;
    /// The first version in which all failures between nodes have their reasons.
    pub const REASONS: u32 = 6;
    /// The first version with more than 4,096 columns of a series table and 1,000 schedules.
    pub const HIGHER_LIMITS: u32 = 7;
    /// The first version with policies, grants on columns, and the options of plain views.
    pub const ROW_SECURITY: u32 = 7;
    /// The first version with `WAL_SYNC 'false'`.
    pub const DEFERRED_SYNC: u32 = 7;
    /// The first version in which a table keeps its object id through a rewrite.
    pub const OBJECT_IDS: u32 = 7;
    /// The first version whose nodes take table locks.
    pub const TABLE_LOCKS: u32 = 7;
    /// The first version in which a table declares the columns that name its series.
    pub const DECLARED_SERIES: u32 = 7;
    /// The first version with state rows, and in which history outlasts clones, restores and DDL.
    pub const LASTING_HISTORY: u32 = 7;
    /// The first version in which a database is restored with its alerts and rules, and a new schedule can be paused.
    pub const RESTORED_SCHEDULES: u32 = 8;
    /// The first version with quotas of tables, buckets and disk, CPU weights, `MAX_SIZE` and `MAX_FUTURE`.
    pub const QUOTAS: u32 = 7;
    /// The first version with columns of multiranges, of bit strings, and of arrays of several dimensions.
    pub const FURTHER_TYPES: u32 = 7;
    /// The first version in which an index has `NULLS NOT DISTINCT` and operator classes.
    pub const INDEX_OPTIONS: u32 = 7;
    /// The first version in which a column has a collation.
    pub const COLLATIONS: u32 = 7;
    /// The first version that stores the roles of a large tenant, and long lists of grants, in parts.
    pub const SPLIT_ROWS: u32 = 7;
    /// The first version in which the replicas of a database follow the cluster, and its sets follow them.
    pub const AUTO_REPLICAS: u32 = 8;
    /// The last version that corrected the result of a function or a cast. A release that corrects
    /// one sets this to its own version, and so has all older indexes of expressions rebuilt.
    pub const FUNCTION_RESULTS: u32 = 6;
}

//! What may be asked to change, as versioned bytes, and what is answered.

mod cold;
mod formats;
mod nodes;
mod postgres;
mod tenants;
mod users;
mod views;

use bytes::Bytes;
use model::ordinary::{OrdinaryTable, Relation};
use model::{
    BucketId, Codec, ColumnKind, DatabaseId, NodeId, PolicyId, ReplicaSetId, ScheduleId, Shape,
    TableId, TenantId, TransactionId, UserId, VnodeId,
};
use serde::{Deserialize, Serialize};

use crate::catalog::{
    DatabaseOptions, Downsample, Materialized, PlacementTerms, Progress, ScheduleDefinition,
    TtlGrace,
};
use crate::commits::Commit;
use crate::error::{Error, Result};
use crate::limits::{ObjectLimits, Rates};
use crate::receipts::Ticket;
pub use cold::ColdCommand;
pub use formats::Formats;
pub use nodes::{NewNode, NodeChange};
pub use postgres::{AclCommand, InstanceCommand, ModeChange, RoleChange, SettingChange};
pub use tenants::{GrantChange, TenantChange};
pub use users::{NewUser, UserChange};
pub use views::ViewChange;

const VERSION: u8 = 1;
const VERSION_WITH_TICKET: u8 = 2;
/// The most commands that are done together.
pub const COMMANDS_MAX: usize = 10_000;

/// A command of the catalog's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Does what several commands say in their order, or nothing where one of them is refused.
    All(Vec<Self>),
    /// Makes the first tenant, database and user of an empty catalog; does nothing to another.
    Bootstrap {
        /// The first user's verifier.
        verifier: Option<String>,
    },
    /// Hands out a number that no other session of writers has or will have.
    NewSession,
    /// Turns on version 4 of [`Formats::catalog`]. Only releases up to 0.5.0 send it.
    EnableTransactions,
    /// Turns on a later version, and refuses the nodes that do not read it from now on.
    EnableFormats(u32),
    /// Commits a prepared transaction, unless it was aborted.
    Commit(Commit),
    /// Returns the outcome of a transaction, aborting it if it has none yet.
    Settle(TransactionId),
    /// Hands out the id of a table or view that a transaction will create.
    ReserveTable,
    /// Creates a table or a view with a reserved id.
    WithId {
        /// The id.
        id: TableId,
        /// `CreateTable` or `CreateView`.
        create: Box<Self>,
    },
    /// Changes nothing; refused if the table was changed or dropped.
    ExpectTable {
        /// The table.
        table: TableId,
        /// The version it must have.
        version: u32,
    },
    /// Changes nothing; refused if the database has a newer bucket.
    ExpectBuckets {
        /// The database.
        database: DatabaseId,
        /// The highest id of its known buckets.
        newest: Option<BucketId>,
    },
    /// Gives a table the grants of another.
    CopyGrants {
        /// The table that has them.
        from: TableId,
        /// The table that gets them instead of its own.
        to: TableId,
    },
    /// Gives a table the object id of the dropped one that it replaces.
    KeepObjectId {
        /// The new table.
        table: TableId,
        /// The object id of the old one.
        object_id: TableId,
    },
    /// Makes a tenant.
    CreateTenant {
        /// Its name.
        name: String,
        /// What people say of it.
        comment: String,
        /// How long it is kept once it is dropped, nanoseconds.
        #[serde(default)]
        drop_after_ns: Option<i64>,
        /// What it may have at most.
        #[serde(default)]
        limits: ObjectLimits,
        /// How much it may ask for in a time.
        #[serde(default)]
        rates: Rates,
    },
    /// Changes a tenant.
    AlterTenant {
        /// Which.
        tenant: TenantId,
        /// How.
        change: TenantChange,
    },
    /// Removes a tenant with all it holds.
    DropTenant {
        /// Which.
        tenant: TenantId,
    },
    /// Hides a tenant, and drops it at a time.
    HideTenant {
        /// Which.
        tenant: TenantId,
        /// When it goes, nanoseconds since the epoch.
        drop_at: i64,
    },
    /// Drops a tenant that still waits to be dropped at that time; does nothing to one that was brought
    /// back.
    DropHiddenTenant {
        /// Which.
        tenant: TenantId,
        /// When it was to go.
        drop_at: i64,
    },
    /// Brings back a tenant that waits to be dropped.
    RecoverTenant {
        /// Which.
        tenant: TenantId,
    },
    /// Makes a user.
    CreateUser(NewUser),
    /// Changes a user.
    AlterUser {
        /// Which.
        user: UserId,
        /// How.
        change: UserChange,
    },
    /// Removes a user and its memberships.
    DropUser {
        /// Which.
        user: UserId,
    },
    /// Makes a database.
    CreateDatabase {
        /// In which tenant.
        tenant: TenantId,
        /// Its name.
        name: String,
        /// Its options.
        options: DatabaseOptions,
    },
    /// Changes one option of a database; buckets there are keep theirs.
    AlterDatabase {
        /// Which.
        database: DatabaseId,
        /// How.
        change: DatabaseChange,
    },
    /// Sets what InfluxQL has defined for a database. It goes by name, so that it can follow `CreateDatabase`.
    DefineRetention {
        /// In which tenant.
        tenant: TenantId,
        /// The name of the database.
        database: String,
        /// The definitions.
        retention: crate::Retention,
    },
    /// Removes a database with its tables and rows.
    DropDatabase {
        /// Which.
        database: DatabaseId,
    },
    /// Hides a database, and drops it at a time.
    HideDatabase {
        /// Which.
        database: DatabaseId,
        /// When it goes, nanoseconds since the epoch.
        drop_at: i64,
    },
    /// Drops a database that still waits to be dropped at that time; does nothing to one that was
    /// brought back.
    DropHiddenDatabase {
        /// Which.
        database: DatabaseId,
        /// When it was to go.
        drop_at: i64,
    },
    /// Brings back a database that waits to be dropped.
    RecoverDatabase {
        /// Which.
        database: DatabaseId,
    },
    /// Makes a table.
    CreateTable {
        /// In which database.
        database: DatabaseId,
        /// Its name.
        name: String,
        /// Its columns in order; `time` comes first where it is not among them.
        columns: Vec<NewColumn>,
        /// Whether rows have no key, so that each is kept.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        keyless: bool,
        /// The name of the key, if one is given.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key_name: Option<String>,
    },
    /// Hands out consecutive ids for relations, indexes and constraints. The reply is the first.
    ReserveIds {
        /// How many.
        count: u32,
    },
    /// Hands out consecutive ids for the tables and vnodes of a restore.
    ReserveForRestore {
        /// How many for tables.
        tables: u32,
        /// How many for vnodes.
        vnodes: u32,
    },
    /// Adds the rows of a backup, whose tables and vnodes have reserved ids.
    Restore {
        /// The tenant that gets its databases; `None`: everything is restored, into an empty cluster.
        into: Option<TenantId>,
        /// The rows.
        excerpt: Box<crate::Excerpt>,
    },
    /// Creates an ordinary table or a sequence.
    CreateRelation {
        /// A reserved id.
        id: TableId,
        /// In which database.
        database: DatabaseId,
        /// Its name.
        name: String,
        /// Its definition.
        relation: Box<Relation>,
    },
    /// Notes which ordinary table a series table may still become. It follows the table's `CreateTable`.
    MarkUndecided {
        /// In which database.
        database: DatabaseId,
        /// The name of the series table.
        name: String,
        /// The ordinary table.
        table: Box<OrdinaryTable>,
    },
    /// Changes a table.
    AlterTable {
        /// Which.
        table: TableId,
        /// How.
        change: AlterTable,
    },
    /// Removes a table.
    DropTable {
        /// Which.
        table: TableId,
    },
    /// Makes a view.
    CreateView {
        /// In which database.
        database: DatabaseId,
        /// Its name.
        name: String,
        /// Names and Arrow types of its columns.
        columns: Vec<(String, String)>,
        /// The query.
        definition: String,
        /// Whether it may take the place of a view of that name.
        replace: bool,
        /// Whether it is of files.
        #[serde(default)]
        external: bool,
    },
    /// Creates, replaces or drops a function.
    DefineRoutine {
        /// Its database.
        database: DatabaseId,
        /// What it must be now; `None` if it must not exist.
        old: Option<Box<model::routine::Routine>>,
        /// What it becomes; `None` drops it.
        new: Option<Box<model::routine::Routine>>,
    },
    /// Gives an enum of a database another name: the old one, then the new one.
    RenameEnum(DatabaseId, String, String),
    /// Creates, changes or drops a type.
    DefineEnum {
        /// Its database.
        database: DatabaseId,
        /// Its name.
        name: String,
        /// The labels that it must have now; `None` if it must not exist.
        old: Option<Vec<String>>,
        /// Its new labels, which include the old ones; `None` drops it.
        new: Option<Vec<String>>,
        /// What it becomes, unless it is an enum.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        body: Option<Box<model::user_type::TypeBody>>,
    },
    /// Sets or removes a comment.
    Comment {
        /// The database that it is on, or whose relation it is on.
        database: DatabaseId,
        /// The name of a table, a sequence or a view, and which part of it.
        relation: Option<(String, model::comments::Commented)>,
        /// The comment.
        text: Option<String>,
    },
    /// Makes a view a materialized one, or changes what it keeps.
    Materialize {
        /// In which database.
        database: DatabaseId,
        /// The name of the view.
        name: String,
        /// What it keeps.
        materialized: Materialized,
    },
    /// Changes a view.
    AlterView {
        /// In which database.
        database: DatabaseId,
        /// Its name.
        name: String,
        /// What changes.
        change: ViewChange,
    },
    /// Removes a view.
    DropView {
        /// Which.
        view: TableId,
    },
    /// Makes the bucket that holds a time, if it is not there.
    CreateBucket {
        /// Of which database.
        database: DatabaseId,
        /// A time in it, nanoseconds.
        time: i64,
        /// The nodes that can take vnodes, best first; filled in by the meta member that leads.
        nodes: Vec<NodeId>,
        /// The caller's clock, nanoseconds.
        now: i64,
    },
    /// Creates the replica set of a database's ordinary tables, if it is not there.
    CreateTableSet {
        /// Of which database.
        database: DatabaseId,
        /// As for `CreateBucket`.
        nodes: Vec<NodeId>,
    },
    /// Notes that a bucket shall hold no rows later than this; a later time takes the place of an earlier.
    BeginEnd {
        /// Which.
        bucket: BucketId,
        /// The last time, nanoseconds.
        until: i64,
    },
    /// Ends a bucket, all of whose replica sets refuse later rows and hold none. A bucket that ends before it
    /// begins is removed.
    EndBucket {
        /// Which.
        bucket: BucketId,
        /// The time that `BeginEnd` noted last; where it is another by now nothing is done.
        until: i64,
        /// The replica sets that were told; where they are others by now nothing is done.
        told: Vec<ReplicaSetId>,
    },
    /// Removes a bucket with its rows, unless states may outlive them: then it is left to `ExpireBucket`.
    DropBucket {
        /// Which.
        bucket: BucketId,
    },
    /// Downsamples or removes a bucket, as the settings at the time of applying say.
    ExpireBucket {
        /// Which.
        bucket: BucketId,
        /// The caller's clock, nanoseconds.
        now: i64,
    },
    /// Puts an empty replica set in the place of one whose rows are given up.
    ResetReplicaSet {
        /// Which.
        replica_set: ReplicaSetId,
        /// The nodes that can take vnodes, best first; filled in by the meta member that leads.
        nodes: Vec<NodeId>,
    },
    /// Changes cold storage.
    Cold(ColdCommand),
    /// Changes cuts or readers.
    Journal(crate::JournalCommand),
    /// Changes the role of the cluster, or advances a standby.
    Role(crate::RoleCommand),
    /// Notes that the cluster was moved or copied.
    Ownership(crate::OwnershipCommand),
    /// Begins, advances or ends a job.
    Job(crate::JobCommand),
    /// Changes a scheduled job, or records its run.
    ScheduledJob(crate::ScheduledJobCommand),
    /// Records or checks what definitions use.
    Uses(crate::UsesCommand),
    /// Changes the ledger of expiry.
    Expiry(crate::ExpiryCommand),
    /// Changes the owner or the grants of an object.
    Acl(crate::SecurableName, AclCommand),
    /// Changes the databases or the roles of an instance.
    Instance(InstanceCommand),
    /// Makes a placement policy.
    CreatePolicy {
        /// Its name.
        name: String,
        /// What it asks for.
        terms: PlacementTerms,
    },
    /// Changes what a placement policy asks for, of buckets and vnodes to come.
    AlterPolicy {
        /// Which.
        policy: PolicyId,
        /// What it asks for from now on.
        terms: PlacementTerms,
    },
    /// Removes a placement policy that no database has.
    DropPolicy {
        /// Which.
        policy: PolicyId,
    },
    /// Creates a schedule.
    CreateSchedule {
        /// What it runs, and when.
        definition: ScheduleDefinition,
        /// The caller's clock, nanoseconds: the first run is due after this time.
        now: i64,
    },
    /// Removes a schedule.
    DropSchedule {
        /// Which.
        schedule: ScheduleId,
    },
    /// Records how far schedules have run. Dropped schedules are ignored.
    RecordProgress(Vec<(ScheduleId, Progress)>),
    /// Gives up that a vnode which is being filled takes the place of another, or comes at all.
    GiveUpVnode {
        /// The vnode that is being filled.
        vnode: VnodeId,
    },
    /// Takes a node in; one that is known by its identity gets its address and labels.
    RegisterNode(NewNode),
    /// The same for a node that replaces the one with its name and address, if there is one.
    RegisterSuccessor(NewNode),
    /// Sets `REPLICA` of the databases that are created without one.
    SetDefaultReplicas(u32),
    /// Changes a node.
    AlterNode {
        /// Which.
        node: NodeId,
        /// How.
        change: NodeChange,
    },
    /// Removes a node that holds no vnode any more.
    RemoveNode {
        /// Which.
        node: NodeId,
    },
    /// Adds a vnode to a replica set; it does not count before it has joined.
    AddVnode {
        /// To which.
        replica_set: ReplicaSetId,
        /// On which node.
        node: NodeId,
        /// Which vnode leaves once it has joined.
        replaces: Option<VnodeId>,
    },
    /// Lets a vnode that was added count.
    VnodeJoined {
        /// Which.
        vnode: VnodeId,
    },
    /// Has a vnode leave its replica set: whoever leads the set lets it go, then it is removed. The last
    /// one that counts stays.
    LeaveVnode {
        /// Which.
        vnode: VnodeId,
    },
    /// Has a vnode made anew on its node, from the others of its replica set: it leaves, and another comes in
    /// its place.
    RebuildVnode {
        /// Which.
        vnode: VnodeId,
    },
    /// Puts a vnode first in its replica set: the lead goes back to the first whenever it can.
    PreferVnode {
        /// Which.
        vnode: VnodeId,
    },
    /// Removes a vnode that its replica set has let go.
    RemoveVnode {
        /// Which.
        vnode: VnodeId,
    },
}

impl Command {
    /// Returns whether it creates the table with a reserved id.
    pub fn creates_table(&self, table: TableId) -> bool {
        match self {
            Self::WithId { id, .. } | Self::CreateRelation { id, .. } => *id == table,
            Self::All(commands) => commands.iter().any(|command| command.creates_table(table)),
            _ => false,
        }
    }

    /// Returns whether it makes room on disks.
    pub(crate) fn frees_space(&self) -> bool {
        // The transaction may be a DELETE, and its replica sets wait for the outcome.
        if let Self::Commit(Commit { catalog: all, .. }) | Self::All(all) = self {
            return all.iter().all(Self::frees_space);
        }
        // A retention policy has to begin before it can drop chunks.
        if let Self::ScheduledJob(command) = self {
            return command.is_of_run() || matches!(command, crate::ScheduledJobCommand::Delete(_));
        }
        matches!(
            self,
            Self::DropTenant { .. }
                | Self::HideTenant { .. }
                | Self::DropHiddenTenant { .. }
                | Self::DropDatabase { .. }
                | Self::HideDatabase { .. }
                | Self::DropHiddenDatabase { .. }
                | Self::DropTable { .. }
                | Self::DropSchedule { .. }
                | Self::EnableTransactions
                | Self::EnableFormats(_)
                | Self::SetDefaultReplicas(_)
                | Self::Settle(_)
                | Self::ExpectTable { .. }
                | Self::Uses(crate::UsesCommand::Expect(..))
                | Self::ExpectBuckets { .. }
                | Self::DropBucket { .. }
                | Self::ExpireBucket { .. }
                | Self::Expiry(_)
                | Self::Cold(_)
                | Self::Journal(_)
                | Self::Ownership(_)
                | Self::Job(crate::JobCommand::Undo(_))
                | Self::RemoveVnode { .. }
        )
    }
}

/// A change of a database's options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DatabaseChange {
    /// Another name, also for its retention policies.
    Name(String),
    /// Another life time of rows.
    Ttl(model::time::Span),
    /// A longer TTL that protects buckets for a while.
    TtlGrace(TtlGrace),
    /// Another, fixed number of shards in new buckets.
    Shards(u32),
    /// Lets the number of shards grow by itself.
    AutoShards,
    /// At least so many shards in new buckets, unless the number is fixed.
    GrowShards(u32),
    /// Another length of new buckets.
    VnodeDuration(i64),
    /// Another, fixed number of replicas.
    Replicas(u32),
    /// A fixed number that may be only a default of its sender. Existing replica sets stay as they are.
    /// Needs [`Formats::AUTO_REPLICAS`].
    UnrecordedReplicas(u32),
    /// Lets the number of replicas follow the cluster. Needs [`Formats::AUTO_REPLICAS`].
    AutoReplicas,
    /// Notes that all replica sets have so many replicas. Needs [`Formats::AUTO_REPLICAS`].
    Resized(u32),
    /// Whether rows may make no tables and columns.
    StrictWrite(bool),
    /// Other bytes of memory from which on vnodes are flushed.
    MaxMemcache(u64),
    /// Other bytes of the log that vnodes may hold back.
    WalMaxFile(u64),
    /// Whether the log is synced before each acknowledgement.
    WalSync(bool),
    /// Another placement policy, of new vnodes, or none.
    Placement(Option<PolicyId>),
    /// Whether window states are written and used.
    Windows(bool),
    /// Other states that outlive the rows.
    Downsample(Downsample),
    /// Another size by which the oldest buckets expire, or none.
    MaxSize(Option<u64>),
    /// Another limit for times in the future, or none.
    MaxFuture(Option<i64>),
}

/// A column to be made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewColumn {
    /// Its name.
    pub name: String,
    /// Tag or field.
    pub kind: ColumnKind,
    /// Whether NULL is refused.
    pub not_null: bool,
    /// Which encodings its pages may have.
    #[serde(default)]
    pub codec: Codec,
    /// What shapes its texts are.
    #[serde(default)]
    pub shape: Option<Shape>,
    /// The type that its texts stand for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declared: Option<model::DeclaredType>,
    /// PostgreSQL's type, if the field follows its rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exact_type: Option<model::ordinary::ColumnType>,
    /// The SQL expression that fills it where a new row leaves it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default: Option<String>,
}

impl From<model::Column> for NewColumn {
    fn from(column: model::Column) -> Self {
        let model::Column {
            name, kind, not_null, codec, shape, declared, exact_type, default, ..
        } = column;
        Self { name, kind, not_null, codec, shape, declared, exact_type, default }
    }
}

/// A change of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlterTable {
    /// Another definition of an ordinary table or a sequence. An undecided table becomes ordinary.
    Define(Box<Relation>),
    /// One column more.
    Add(NewColumn),
    /// One field less.
    Drop(String),
    /// Another name of a column.
    RenameColumn {
        /// From.
        from: String,
        /// To.
        to: String,
    },
    /// Another name of the table.
    Rename(String),
    /// Another codec of a column, for what is written from now on.
    Codec {
        /// The column.
        column: String,
        /// Its codec.
        codec: Codec,
    },
    /// Whether a column refuses NULL.
    NotNull {
        /// The column.
        column: String,
        /// Whether it does.
        not_null: bool,
    },
    /// Another default of a column, or none.
    Default {
        /// The column.
        column: String,
        /// A SQL expression.
        default: Option<String>,
    },
    /// Other checks or another retention of a series table.
    Rules(model::schema::SeriesRules),
}

/// What a command answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// It is done.
    Done,
    /// A number that was handed out.
    Session(u64),
    /// The bucket that holds the time asked for.
    Bucket(BucketId),
    /// A node that was taken in.
    Node(NodeId),
    /// A vnode that was added.
    Vnode(VnodeId),
    /// A reserved id.
    Table(TableId),
    /// The first ids that were reserved for a restore.
    Reserved(TableId, VnodeId),
    /// The transaction is committed.
    Committed,
    /// It is committed, under this number in the change log.
    CommittedAs(u64),
    /// The number of a cut.
    Cut(u64),
    /// The id of a reader.
    Reader(u64),
    /// The transaction is aborted, or finished and forgotten.
    Aborted,
}

impl Command {
    /// Returns whether a second application does no harm, so that it needs no receipt.
    pub(crate) fn is_repeatable(&self) -> bool {
        matches!(
            self,
            Self::Bootstrap { .. }
                | Self::NewSession
                | Self::EnableTransactions
                | Self::EnableFormats(_)
                | Self::Commit(_)
                | Self::Settle(_)
                | Self::ReserveTable
                | Self::ReserveIds { .. }
                | Self::ReserveForRestore { .. }
                | Self::CreateBucket { .. }
                | Self::CreateTableSet { .. }
                | Self::DropBucket { .. }
                | Self::ExpireBucket { .. }
                | Self::Cold(_)
                | Self::Journal(_)
                | Self::Job(crate::JobCommand::Advance(..) | crate::JobCommand::Undo(_))
                | Self::BeginEnd { .. }
                | Self::EndBucket { .. }
                | Self::RegisterNode(_)
                | Self::RegisterSuccessor(_)
                | Self::SetDefaultReplicas(_)
                | Self::AlterNode { .. }
                | Self::VnodeJoined { .. }
                | Self::LeaveVnode { .. }
                | Self::RebuildVnode { .. }
                | Self::GiveUpVnode { .. }
                | Self::AlterPolicy { .. }
                | Self::DropSchedule { .. }
                | Self::RecordProgress(_)
                | Self::PreferVnode { .. }
                | Self::RemoveVnode { .. }
                | Self::DropHiddenTenant { .. }
                | Self::DropHiddenDatabase { .. }
        )
    }
}

// FORMAT: docs/formats/meta.md, v1
pub(crate) fn encode(ticket: Option<Ticket>, command: &Command) -> Result<Bytes> {
    let (version, json) = match ticket {
        None => (VERSION, serde_json::to_vec(command)),
        Some(ticket) => (VERSION_WITH_TICKET, serde_json::to_vec(&(ticket, command))),
    };
    let json = json.map_err(|error| Error::Corrupt(error.to_string()))?;
    Ok([&[version][..], &json].concat().into())
}

pub(crate) fn decode(bytes: &[u8]) -> Result<(Option<Ticket>, Command)> {
    let decoded = match bytes.split_first() {
        Some((&VERSION, json)) => serde_json::from_slice(json).map(|command| (None, command)),
        Some((&VERSION_WITH_TICKET, json)) => serde_json::from_slice(json),
        other => {
            let version = other.map(|(version, _)| *version);
            return Err(Error::Corrupt(format!(
                "command version {version:?}; this program reads up to {VERSION_WITH_TICKET}"
            )));
        }
    };
    decoded.map_err(|error| Error::Corrupt(error.to_string()))
}

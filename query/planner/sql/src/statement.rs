//! What can be asked for, by who answers it.

pub mod backups;
pub mod definition;
pub mod feeds;
pub mod ordinary;
pub mod partitions;
pub mod policies;
pub mod postgres;
pub mod routines;
pub mod sources;
pub mod timescale;

use datafusion::common::format::ExplainStatementOptions;
use std::sync::Arc;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;

use crate::tree::Tree;

pub use definition::{
    AlterDatabaseOption, Definition, NewExternal, TableLike, TenantAction, TenantOptions,
    UserOptions,
};

/// What is done with a savepoint, by its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Savepoint {
    /// SAVEPOINT.
    Set(String),
    /// RELEASE SAVEPOINT.
    Release(String),
    /// ROLLBACK TO SAVEPOINT.
    BackTo(String),
}

impl Savepoint {
    /// Returns the statement's words.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Set(_) => "SAVEPOINT",
            Self::Release(_) => "RELEASE SAVEPOINT",
            Self::BackTo(_) => "ROLLBACK TO SAVEPOINT",
        }
    }
}

/// A statement, by who handles it.
#[derive(Clone, Debug)]
pub enum Statement {
    /// TimescaleDB's extension.
    Timescale(timescale::Timescale),
    /// DO, or a change of functions or extensions.
    Routine(Box<routines::RoutineStatement>),
    /// Gives rows: SELECT, VALUES, EXPLAIN.
    Query(Tree<DfStatement>),
    /// Adds rows.
    Insert(Tree<ast::Insert>),
    /// Deletes rows.
    Delete(Tree<ast::Delete>),
    /// Changes rows.
    Update(Tree<ast::Update>),
    /// Makes several changes at once: MERGE, or a statement with changes within its WITH.
    Compound(Box<ast::Query>),
    /// Deletes all rows of tables.
    Truncate(Box<ast::Truncate>),
    /// Takes, lists, verifies, drops or restores backups.
    Backup(Box<backups::BackupStatement>),
    /// Compacts files.
    Compact(Compacted),
    /// Stops a statement, on the node that is named or else on this one.
    Kill(u64, Option<u64>),
    /// Changes nodes, and which of them hold what.
    Nodes(NodeStatement),
    /// Moves rows in or out.
    Copy(Box<Copy>),
    /// Moves rows between tables and files.
    CopyInto(Box<CopyInto>),
    /// Changes the catalog.
    Definition(Box<Definition>),
    /// Makes a table of the session.
    CreateTemporary(Box<NewTemporary>),
    /// Makes a table of a query's rows.
    CreateTableAs(Box<TableAs>),
    /// Shows the catalog.
    Show(Show),
    /// Changes a setting; `None` is its default.
    Set(String, Option<String>),
    /// Looks names without a database up in this one, which must exist.
    Use(String),
    /// Changes a setting until the end of the block of statements.
    SetLocal(String, Option<String>),
    /// All settings to their defaults.
    ResetAll,
    /// BEGIN, with its command tag.
    Begin(&'static str, Modes),
    /// SET TRANSACTION.
    SetTransaction(Modes),
    /// SET SESSION CHARACTERISTICS AS TRANSACTION.
    SetTransactionDefaults(Modes),
    /// SET CONSTRAINTS; no names mean all.
    SetConstraints { names: Vec<Vec<String>>, is_deferred: bool },
    /// COMMIT or END.
    Commit,
    /// ROLLBACK.
    Rollback,
    /// One of these two with AND CHAIN.
    Chain(Box<Statement>),
    /// PREPARE TRANSACTION, which only rolls back.
    PrepareTransaction,
    /// SAVEPOINT, RELEASE SAVEPOINT, ROLLBACK TO SAVEPOINT.
    Savepoint(Savepoint),
    /// Keeps a statement: its name, the types of its parameters, what it is, and the text that it came in.
    Prepare(String, Vec<ast::DataType>, Box<Statement>, Arc<str>),
    /// Runs a kept statement with arguments.
    Execute(String, Vec<ast::Expr>),
    /// Forgets a kept statement, or all.
    Deallocate(Option<String>),
    /// Opens a cursor.
    Declare(String, CursorOptions, Box<Statement>, Arc<str>),
    /// Takes rows of a cursor.
    Fetch(String, FetchCount),
    /// Passes over rows of a cursor.
    Move(String, FetchCount),
    /// Closes a cursor, or all.
    Close(Option<String>),
    /// DISCARD ALL.
    DiscardAll,
    /// EXPLAIN of a prepared statement or of a write.
    Explain(Box<Explain>),
    /// TRY SOURCE.
    TrySource(Box<sources::SourceTrial>),
    /// LOCK TABLE.
    Lock(TableLock),
    /// VACUUM or ANALYZE: its tag, and the tables that it names.
    Maintain(&'static str, Vec<Vec<String>>),
    /// LISTEN, UNLISTEN, NOTIFY.
    Channel(ChannelAction),
    /// DISCARD TEMP and the like: its tag.
    Discard(&'static str),
}

/// LOCK TABLE.
#[derive(Clone, Debug)]
pub struct TableLock {
    pub tables: Vec<Vec<String>>,
    pub mode: model::TableLockMode,
    pub is_nowait: bool,
}

/// What is done with a channel of notifications.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChannelAction {
    /// LISTEN.
    Listen(String),
    /// UNLISTEN, of all channels where none is named.
    Unlisten(Option<String>),
    /// NOTIFY: the channel, and what is told.
    Notify(String, String),
}

/// Rows to be moved between a table or a query and the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copy {
    pub source: ast::CopySource,
    /// Whether the client gets the rows.
    pub to: bool,
    /// By name, in lower case, in the order they are given.
    pub options: Vec<(String, CopyOption)>,
    /// The condition of the rows that COPY FROM stores.
    pub filter: Option<ast::Expr>,
}

/// What an option of COPY says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyOption {
    /// Nothing but that it is there.
    Given,
    Value(String),
    Columns(Vec<String>),
    /// `*`.
    AllColumns,
}

impl std::fmt::Display for Copy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.source {
            ast::CopySource::Table { table_name, .. } => write!(f, "COPY {table_name} ")?,
            ast::CopySource::Query(query) => write!(f, "COPY ({query}) ")?,
        }
        f.write_str(if self.to { "TO STDOUT" } else { "FROM STDIN" })
    }
}

impl Statement {
    /// Does [`Tree::derived`] for a query or a write. For other statements it computes each time.
    pub fn derived<D: Send + Sync + 'static>(&self, derive: impl FnOnce() -> D) -> Arc<D> {
        match self {
            Self::Query(tree) => tree.derived(|_| derive()),
            Self::Insert(tree) => tree.derived(|_| derive()),
            Self::Update(tree) => tree.derived(|_| derive()),
            Self::Delete(tree) => tree.derived(|_| derive()),
            _ => Arc::new(derive()),
        }
    }

    /// Returns a copy with a syntax tree of its own.
    #[must_use]
    pub fn unshared(&self) -> Self {
        match self {
            Self::Query(tree) => Self::Query(tree.as_ref().clone().into()),
            Self::Insert(tree) => Self::Insert(tree.as_ref().clone().into()),
            Self::Update(tree) => Self::Update(tree.as_ref().clone().into()),
            Self::Delete(tree) => Self::Delete(tree.as_ref().clone().into()),
            other => other.clone(),
        }
    }

    /// Returns whether it is a CREATE TOKEN that returns a secret.
    pub fn generates_token(&self) -> bool {
        let Self::Definition(definition) = self else { return false };
        matches!(&**definition, Definition::CreateToken(new) if new.hash.is_none())
    }

    /// Returns whether it shows the plan of a query.
    pub fn is_explain(&self) -> bool {
        matches!(self, Self::Query(query) if matches!(**query, DfStatement::Explain(_)))
            || matches!(self, Self::Explain(explain) if !matches!(explain.statement, Self::Execute(..)))
    }
}

/// What a block of statements may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// READ ONLY.
    Read,
    /// READ WRITE.
    Write,
}

impl Access {
    /// Returns the value of the settings that say so.
    pub fn read_only(self) -> &'static str {
        if self == Self::Read { "on" } else { "off" }
    }
}

/// The modes of a transaction, as far as a statement names them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Modes {
    /// Whether it may write.
    pub access: Option<Access>,
    /// The isolation level, as a value of the setting [`ISOLATION`].
    pub isolation: Option<&'static str>,
    /// DEFERRABLE, as a value of its setting. It has no effect.
    pub deferrable: Option<&'static str>,
    /// Whether it asks for the snapshot of another transaction.
    pub imports_snapshot: bool,
    /// The number of that snapshot, if a replication slot has exported it.
    pub slot_snapshot: Option<u64>,
}

impl Modes {
    /// The setting of each mode, and the one that it starts from.
    pub const SETTINGS: [(&str, &str); 3] = [
        (READ_ONLY, READ_ONLY_DEFAULT),
        (ISOLATION, ISOLATION_DEFAULT),
        ("transaction_deferrable", "default_transaction_deferrable"),
    ];

    /// Returns the values of these settings.
    pub fn values(self) -> [Option<&'static str>; 3] {
        [self.access.map(Access::read_only), self.isolation, self.deferrable]
    }
}

/// A table to be made of a query's rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableAs {
    pub name: Vec<String>,
    pub if_not_exists: bool,
    /// Which of its columns become tags.
    pub tags: Vec<String>,
    /// What USING asks for.
    pub kind: Option<ordinary::TableKind>,
    /// Other names for the first columns of the query.
    pub columns: Vec<String>,
    pub query: Box<ast::Query>,
    /// Whether it gets the rows too.
    pub with_data: bool,
}

/// A table of the session, to be made.
#[derive(Clone, Debug, PartialEq)]
pub struct NewTemporary {
    pub name: Vec<String>,
    pub if_not_exists: bool,
    pub contents: TemporaryContents,
    pub on_commit: OnCommit,
}

/// What COMMIT does to a temporary table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnCommit {
    #[default]
    PreserveRows,
    DeleteRows,
    Drop,
}

/// What a table of the session is made of.
#[derive(Clone, Debug, PartialEq)]
pub enum TemporaryContents {
    /// Columns and constraints.
    Columns(ordinary::NewTable),
    /// The rows of a query.
    Query(TableAs),
    /// The columns of another table.
    Like(TableLike),
}

/// Options by name, in lower case, in the order they are given.
pub type FileOptions = Vec<(String, String)>;

/// Rows to be moved between a table and files.
#[derive(Clone)]
pub struct CopyInto {
    pub url: String,
    pub what: CopyIntoWhat,
    /// How the store is reached; it may hold keys.
    pub connection: FileOptions,
    pub format: FileOptions,
    pub options: FileOptions,
}

impl std::fmt::Debug for CopyInto {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The connection's keys must reach no log.
        f.debug_struct("CopyInto")
            .field("url", &self.url)
            .field("what", &self.what)
            .field("format", &self.format)
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

/// Which way rows go.
#[derive(Clone, Debug)]
pub enum CopyIntoWhat {
    /// Into a table, in the columns named.
    Table { table: Vec<String>, columns: Vec<String> },
    /// Into files, the rows of a query.
    Location(Box<Statement>),
    /// Into a database, from the files of InfluxDB.
    Database(String),
    /// Into a file of line protocol, the rows that meet a condition.
    Lines { of: LinesOf, selection: Option<Box<ast::Expr>> },
    /// Into Iceberg tables.
    Iceberg(IcebergCopy),
}

/// What is copied to Iceberg tables, and when.
#[derive(Clone, Debug)]
pub struct IcebergCopy {
    pub of: LinesOf,
    /// Whether the URL is the name of a store in the settings.
    pub is_store: bool,
    /// The interval, if a schedule is created.
    pub every_ns: Option<i64>,
}

/// What is written as line protocol or to Iceberg.
#[derive(Clone, Debug)]
pub enum LinesOf {
    Database(String),
    Table(Vec<String>),
}

/// What is to be compacted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Compacted {
    /// The vnodes of a database.
    Database(String),
    /// Some vnodes of the tenant.
    Vnodes(Vec<u64>),
}

/// A node, as a statement names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeRef {
    /// By its number.
    Number(model::NodeId),
    /// By its `cluster.name`.
    Name(String),
}

impl std::fmt::Display for NodeRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Number(number) => write!(f, "{number}"),
            Self::Name(name) => f.write_str(&values::quoting::text(name)),
        }
    }
}

/// What is to be done with nodes and the vnodes on them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeStatement {
    /// ALTER NODE: whether it gets and keeps vnodes.
    State(NodeRef, meta::NodeState),
    /// ALTER NODE … ADDRESS: where others reach it.
    Address(NodeRef, String),
    /// ALTER NODE … RETIRE: it is drained and removed.
    Retire { node: NodeRef, if_exists: bool },
    /// REMOVE NODE.
    Remove(NodeRef),
    /// MOVE VNODE … TO NODE.
    Move(u64, NodeRef),
    /// COPY VNODE … TO NODE: one replica more.
    Copy(u64, NodeRef),
    /// DROP VNODE: one replica less.
    Drop(u64),
    /// REPLICA ADD: one replica more of a replica set, on a node.
    Add(u32, NodeRef),
    /// REPLICA REMOVE: the replica of a replica set on a node goes.
    RemoveReplica(u32, NodeRef),
    /// REPLICA PROMOTE: the replica on a node leads.
    Promote(u32, NodeRef),
    /// CHECKSUM GROUP.
    Checksum(u32),
    /// REPLICA DESTROY: the rows of a replica set are given up; an empty one takes its place.
    Destroy(u32),
    /// REPLICA REPAIR: replicas are compared, and one that differs is made anew.
    Repair(u32),
    /// TRUNCATE SHARDS: the buckets of now and later end, those of a database or all.
    TruncateShards(Option<String>),
    /// REPLICA GROW: the replica sets of a database, or of all, get the replicas that they lack.
    Grow(Option<String>),
    /// ALTER SYSTEM CONFIRM CLOCK: what the nodes' clocks show is right.
    ConfirmClock,
    /// ALTER SYSTEM DEMOTE.
    DemoteCluster,
    /// ALTER SYSTEM PROMOTE.
    PromoteCluster(backups::Promotion),
    /// ALTER SYSTEM RESUME.
    ResumeCluster,
    /// KILL JOB.
    KillJob(String),
    /// CREATE PLACEMENT POLICY.
    CreatePolicy { name: String, if_not_exists: bool, terms: meta::PlacementTerms },
    /// ALTER PLACEMENT POLICY.
    AlterPolicy { name: String, if_exists: bool, terms: meta::PlacementTerms },
    /// DROP PLACEMENT POLICY.
    DropPolicy { name: String, if_exists: bool },
}

/// How many rows are to be fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchCount {
    /// So many of the next.
    Rows(usize),
    /// All that are left.
    All,
    /// So many of those before the present one.
    Backward(usize),
    /// The row of a number, which counts from the end if it is negative.
    Absolute(isize),
    /// The row at a distance from the present one.
    Relative(isize),
}

/// The options of DECLARE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CursorOptions {
    /// WITH HOLD.
    pub is_held: bool,
    /// SCROLL or NO SCROLL, if one is written.
    pub scrolls: Option<bool>,
}

/// Which series are to be shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeriesShown {
    pub database: Option<String>,
    pub table: Vec<String>,
    pub selection: Option<ast::Expr>,
    pub order_by: Option<ast::OrderBy>,
    pub limit: Option<ast::LimitClause>,
}

/// Which tags are meant: those named, or all others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagKeys {
    pub names: Vec<String>,
    pub others: bool,
}

/// What is to be shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Show {
    /// The statements that make some tenants, or all, and what is in them.
    Ddl(Vec<String>),
    /// Databases of the tenant.
    Databases,
    /// Tables of a database, else of the session's.
    Tables(Option<String>),
    /// The same with their kinds.
    FullTables(Option<String>),
    /// The subscriptions with destinations of a database.
    Subscriptions(String),
    /// The answer to a function that creates or drops a replication slot.
    Slot(feeds::SlotCall),
    /// Tenants.
    Tenants,
    /// Users.
    Users,
    /// API tokens, of the user that is named.
    Tokens(Option<String>),
    /// A database's options.
    Database(String),
    /// A table's columns.
    Table(Vec<String>),
    /// The statements that make a table or a view.
    CreateTable(Vec<String>),
    /// Statements that run.
    Queries,
    /// Statements that run on any node.
    AllQueries,
    /// Schedules of the tenant.
    Schedules,
    /// SHOW READERS.
    Readers,
    /// Alerts of the tenant, with their instances.
    Alerts,
    /// Sources of the tenant.
    Sources,
    /// The series of a table.
    Series(Box<SeriesShown>),
    /// The values of some tags of a table.
    TagValues(Box<SeriesShown>, TagKeys),
    /// The tags of the tables of a database, or of one.
    TagKeys(Option<String>, Option<Vec<String>>),
    /// The fields of the tables of a database, or of one.
    FieldKeys(Option<String>, Option<Vec<String>>),
    /// Files and compactions of the tenant's vnodes.
    Compactions,
    /// Nodes of the cluster.
    Nodes,
    /// Replica sets of the tenant.
    Replicas,
    /// Vnodes of the tenant that are open, as they see their groups.
    Vnodes,
    /// The bases of the tenant, and the replica sets that will get one.
    ColdStorage,
    /// What is being done in the background.
    Jobs,
    /// Placement policies.
    Policies,
    /// A setting.
    Setting(String),
    /// All settings.
    Settings,
}

/// Whether the block of statements may change nothing.
pub const READ_ONLY: &str = "transaction_read_only";

/// The same of blocks to come.
pub const READ_ONLY_DEFAULT: &str = "default_transaction_read_only";

/// The setting with the isolation level of the current transaction.
pub const ISOLATION: &str = "transaction_isolation";

/// The setting with the isolation level of later transactions.
pub const ISOLATION_DEFAULT: &str = "default_transaction_isolation";

/// `EXPLAIN (options)` that DataFusion does not plan.
#[derive(Clone, Debug)]
pub struct Explain {
    pub options: ExplainStatementOptions,
    pub notation: Notation,
    /// An EXECUTE, a write, or a query whose plan is not written in JSON.
    pub statement: Statement,
}

/// How EXPLAIN writes a plan that it has as a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notation {
    Json,
    Yaml,
    Xml,
}

//! Statements that change the catalog, as parsed.

use std::collections::BTreeMap;

use datafusion::sql::sqlparser::ast;
use model::time::Span;

use crate::marks::Mark;
use crate::statement::ordinary::{CreateTable, Ddl, TableAction};

/// A statement that changes the catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Definition {
    CreateTenant {
        name: String,
        if_not_exists: bool,
        options: TenantOptions,
    },
    AlterTenant {
        name: String,
        action: TenantAction,
    },
    DropTenant {
        name: String,
        if_exists: bool,
        /// Whether its folder of files is deleted too.
        cascade: bool,
        /// How long it can be brought back, nanoseconds.
        after: Option<i64>,
    },
    RecoverTenant {
        name: String,
        if_exists: bool,
    },
    CreateRule(Box<NewRule>),
    DropRule {
        name: Vec<String>,
        if_exists: bool,
    },
    Source(Box<super::sources::SourceStatement>),
    Feed(Box<super::feeds::FeedStatement>),
    ApplyRejects(super::feeds::ApplyRejects),
    CreateAlert(Box<NewAlert>),
    DropAlert {
        name: Vec<String>,
        if_exists: bool,
    },
    DropSchedule {
        database: Option<String>,
        name: String,
        if_exists: bool,
    },
    CreateToken(NewToken),
    DropToken {
        name: String,
        user: Option<String>,
        if_exists: bool,
    },
    CreateExternal(NewExternal),
    CreateView {
        name: Vec<String>,
        columns: Vec<String>,
        replace: bool,
        /// The mark before the query.
        mark: Option<Mark>,
        /// The user that a note of a dump names.
        owner: Option<String>,
        security: meta::ViewSecurity,
        query: Box<ast::Query>,
    },
    DropView {
        names: Vec<Vec<String>>,
        if_exists: bool,
        cascade: bool,
    },
    Materialized(MaterializedView),
    Postgres(Box<super::postgres::PostgresDefinition>),
    Database(Box<DatabaseReadings>),
    CreateDatabase {
        name: String,
        if_not_exists: bool,
        options: Vec<AlterDatabaseOption>,
    },
    AlterDatabase {
        name: String,
        option: AlterDatabaseOption,
    },
    DropDatabase {
        name: String,
        if_exists: bool,
        spelling: DropSpelling,
        /// How long it can be brought back, nanoseconds.
        after: Option<i64>,
    },
    RecoverDatabase {
        name: String,
        if_exists: bool,
    },
    CreateTable(Box<CreateTable>),
    /// DDL that only ordinary tables, indexes and sequences have.
    Ordinary(Ddl),
    /// CREATE TABLE with the columns of another.
    CreateTableLike {
        name: Vec<String>,
        if_not_exists: bool,
        like: TableLike,
    },
    /// Changes a table, all of it or nothing; or gives a view another name.
    AlterTable {
        name: Vec<String>,
        if_exists: bool,
        has_only: bool,
        actions: Vec<TableAction>,
    },
    RenameDatabase {
        name: String,
        to: String,
        tag: &'static str,
    },
    SetSchema(SetSchema),
    /// CREATE, ALTER or DROP TYPE.
    Enum {
        names: Vec<Vec<String>>,
        action: EnumAction,
    },
    /// COMMENT ON; `None` removes the comment.
    Comment {
        on: CommentedOn,
        text: Option<String>,
    },
    DropTable {
        names: Vec<Vec<String>>,
        if_exists: bool,
        cascade: bool,
    },
}

/// ALTER … SET SCHEMA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetSchema {
    pub kind: Moved,
    pub name: Vec<String>,
    pub if_exists: bool,
    pub schema: String,
}

/// The kind of object that it names; for a function, with the types of its inputs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Moved {
    Table,
    View,
    Sequence,
    Type,
    Function(Option<Vec<String>>),
}

impl SetSchema {
    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self.kind {
            Moved::Table => "ALTER TABLE",
            Moved::View => "ALTER VIEW",
            Moved::Sequence => "ALTER SEQUENCE",
            Moved::Type => "ALTER TYPE",
            Moved::Function(_) => "ALTER FUNCTION",
        }
    }
}

/// What is done with an enum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EnumAction {
    Create {
        labels: Vec<String>,
        if_not_exists: bool,
    },
    /// CREATE DOMAIN, as a table with the column `value`, or else a composite type.
    Define {
        table: Box<super::ordinary::NewTable>,
        is_domain: bool,
    },
    /// ADD VALUE: at the end, or beside a label, after it if the flag is set.
    Add {
        label: String,
        if_not_exists: bool,
        beside: Option<(String, bool)>,
    },
    Alter(TypeAlteration),
    Rename(String),
    /// OWNER TO, which changes nothing.
    Owner,
    Drop {
        if_exists: bool,
        cascade: bool,
    },
}

/// A change of a type that its stored values, or the SQL that uses it, must follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TypeAlteration {
    RenameValue { from: String, to: String },
    RenameAttribute { from: String, to: String },
    AddAttributes(Vec<super::ordinary::NewColumn>),
}

impl EnumAction {
    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Define { is_domain: true, .. } => "CREATE DOMAIN",
            Self::Create { .. } | Self::Define { .. } => "CREATE TYPE",
            Self::Add { .. } | Self::Alter(_) | Self::Rename(_) | Self::Owner => "ALTER TYPE",
            Self::Drop { .. } => "DROP TYPE",
        }
    }
}

/// What COMMENT ON names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommentedOn {
    /// Dumps have these. They are not stored.
    Extension(String),
    Database(String),
    Function(super::routines::Signature),
    Index(Vec<String>),
    /// A table, a view or a sequence, or a part of it.
    Relation(Vec<String>, model::comments::Commented),
}

/// How the drop of a database is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropSpelling {
    /// `DROP DATABASE`.
    Database,
    /// `DROP SCHEMA`.
    Schema,
    /// Either, with `CASCADE`.
    Cascade,
    /// Either, with `RESTRICT`.
    Restrict,
}

/// Files that are to be read as a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewExternal {
    pub name: Vec<String>,
    pub if_not_exists: bool,
    /// None where the files tell them.
    pub columns: Vec<ast::ColumnDef>,
    pub url: String,
    /// How the files are written.
    pub format: Vec<(String, String)>,
    /// Columns that the names of folders hold.
    pub partitions: Vec<String>,
    /// How the store is reached; no keys.
    pub options: Vec<(String, String)>,
}

/// The two meanings of a statement about a `DATABASE`, or why it cannot have one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseReadings {
    pub as_schema: Result<Definition, values::error::Error>,
    pub as_separate: Result<Definition, values::error::Error>,
}

impl DatabaseReadings {
    /// Returns its meaning in a tenant.
    pub fn meant(&self, has_separate_databases: bool) -> values::error::Result<&Definition> {
        let meant = if has_separate_databases { &self.as_separate } else { &self.as_schema };
        meant.as_ref().map_err(Clone::clone)
    }
}

/// A change of a tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TenantAction {
    Set(TenantOptions),
    /// Takes the limits and rates away.
    UnsetLimits,
    /// Takes the limit of this name away.
    UnsetLimit(String),
    UnsetDropAfter,
    AddUser {
        user: String,
        role: String,
        /// `SET USER`: the user loses its other roles.
        replaces_roles: bool,
    },
    RemoveUser(String),
}

/// Options of a tenant; what is `None` stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantOptions {
    pub comment: Option<String>,
    /// How long it can be brought back once it is dropped, nanoseconds.
    pub drop_after: Option<i64>,
    /// Limits to be set beside those there are.
    pub limits: Option<meta::ObjectLimits>,
    /// Whether the other limits go instead, as with the document of `_limiter`.
    pub replaces_limits: bool,
    /// Rates to be set beside those there are; an empty map takes all away.
    pub rates: Option<meta::Rates>,
    /// `mode = 'postgresql'`.
    pub has_separate_databases: bool,
    /// A value for `cnosdb.dialect`, which is checked but not stored.
    pub removed_setting: Option<String>,
}

/// An API token to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewToken {
    pub name: String,
    /// `None` is the session's user.
    pub user: Option<String>,
    pub if_not_exists: bool,
    pub valid_until: Option<String>,
    /// The hash of a secret that exists already, as a dump has it.
    pub hash: Option<String>,
}

/// Options of a user; what is `None` stays as it is.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct UserOptions {
    pub password: Option<String>,
    /// A verifier in PostgreSQL's form, as a dump has it.
    pub verifier: Option<String>,
    pub comment: Option<String>,
    pub admin: Option<bool>,
    pub replication: Option<bool>,
    pub must_change_password: Option<bool>,
    /// A public key in PEM; an empty text takes it away.
    pub rsa_public_key: Option<String>,
    pub login: Option<meta::LoginMethod>,
    /// A value for `cnosdb.dialect`, which is checked but not stored.
    pub removed_setting: Option<String>,
}

impl std::fmt::Debug for UserOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The password must reach no log.
        f.debug_struct("UserOptions")
            .field("password", &self.password.as_ref().map(|_| "***"))
            .field("verifier", &self.verifier.as_ref().map(|_| "***"))
            .field("comment", &self.comment)
            .field("admin", &self.admin)
            .field("replication", &self.replication)
            .field("must_change_password", &self.must_change_password)
            .field("rsa_public_key", &self.rsa_public_key)
            .field("login", &self.login)
            .field("removed_setting", &self.removed_setting)
            .finish()
    }
}

/// A statement about materialized views.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MaterializedView {
    Create {
        name: Vec<String>,
        columns: Vec<String>,
        if_not_exists: bool,
        or_replace: bool,
        /// False after `WITH NO DATA`.
        with_data: bool,
        options: ViewOptions,
        /// The mark before the query.
        mark: Option<Mark>,
        /// The user that a note of a dump names.
        owner: Option<String>,
        query: Box<ast::Query>,
    },
    /// Keeps those windows of `_history_VIEW` that the rows do not give.
    AttachHistory {
        name: Vec<String>,
    },
    /// `SET (…)` or `RESET (…)`.
    Alter {
        name: Vec<String>,
        if_exists: bool,
        options: ViewOptions,
    },
    Drop {
        names: Vec<Vec<String>>,
        if_exists: bool,
        cascade: bool,
    },
    /// REFRESH, or TimescaleDB's CALL for it.
    Refresh {
        name: Vec<String>,
        tag: &'static str,
        is_concurrent: bool,
        with_data: bool,
    },
}

/// The options of a materialized view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ViewOptions {
    /// The age up to which its states outlive the rows; `Some(None)` resets it.
    pub ttl: Option<Option<Span>>,
    /// Whether anything was said of when it is filled or refreshed.
    pub names_refresh: bool,
    /// Whether it has an option of TimescaleDB's continuous aggregates.
    pub is_continuous: bool,
    /// Those options without their prefix, each with its value. They are only checked.
    pub ignored: Vec<(String, String)>,
    /// What becomes of rows for sealed times; `Some(None)` resets it.
    pub late_rows: Option<Option<String>>,
    /// The value of `keep_pruned`, if it is named.
    pub keep_pruned: Option<bool>,
    /// The statements that make its policies, which `pg_dump` writes only for tables.
    pub policies: Option<String>,
    /// The option `timezone`.
    pub zone: Option<String>,
    /// The interval between the refreshes of a snapshot, which is infinite for `'manual'`.
    pub refresh: Option<Span>,
}

impl MaterializedView {
    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Create { .. } => "CREATE MATERIALIZED VIEW",
            Self::Alter { .. } | Self::AttachHistory { .. } => "ALTER MATERIALIZED VIEW",
            Self::Drop { .. } => "DROP MATERIALIZED VIEW",
            Self::Refresh { tag, .. } => tag,
        }
    }
}

/// An option of a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlterDatabaseOption {
    Ttl(Span),
    Shard(u32),
    AutoShards,
    VnodeDuration(i64),
    /// `None` is `REPLICA 'auto'`.
    Replica(Option<u32>),
    Precision(meta::Precision),
    StrictWrite(bool),
    MaxMemcacheSize(u64),
    MemcachePartitions(u32),
    WalMaxFileSize(u64),
    MaxCacheReaders(u32),
    /// The name of a placement policy; empty: none.
    Placement(String),
    /// The name of the retention policy that InfluxQL sees in the database's own tables, or none.
    RetentionPolicy(Option<String>),
    /// The name of the retention policy that InfluxDB's clients use if they name none.
    DefaultRetentionPolicy(String),
    /// Whether window states are written and used.
    Windows(bool),
    Downsample(meta::Downsample),
    /// In nanoseconds; `None` is `'off'`.
    ColdAfter(Option<i64>),
    ColdStore(String),
    WalSync(bool),
    /// In bytes; `None` is `'off'`.
    MaxSize(Option<u64>),
    /// In nanoseconds; `None` is `'off'`.
    MaxFuture(Option<i64>),
}

/// A table whose columns another gets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableLike {
    pub table: Vec<String>,
    /// Whether the columns keep their defaults.
    pub defaults: bool,
    /// Whether the table keeps its key and its indexes.
    pub key: bool,
    /// Whether it keeps its CHECK constraints.
    pub checks: bool,
    /// Whether identity columns stay so, with sequences of their own.
    pub identity: bool,
    /// Whether generated columns keep their expressions.
    pub generated: bool,
    /// Whether the columns keep their comments.
    pub comments: bool,
}

/// An alert to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewAlert {
    /// Its name, with or without its database.
    pub name: Vec<String>,
    pub if_not_exists: bool,
    pub replace: bool,
    pub every_ns: i64,
    pub delay_ns: i64,
    pub for_ns: i64,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    pub receivers: Vec<String>,
    /// The label `alertname`, if it is not the name.
    pub named: Option<String>,
    pub keep_firing_ns: i64,
    pub limit: Option<u32>,
    pub is_like_prometheus: bool,
    pub external_labels: BTreeMap<String, String>,
    pub external_url: String,
    pub query: AlertQuery,
}

/// The query of an alert.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlertQuery {
    Promql(String),
    Sql {
        /// The mark before the query.
        mark: Option<Mark>,
        query: Box<ast::Query>,
    },
}

/// A recording rule to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewRule {
    /// Its name, with or without its database.
    pub name: Vec<String>,
    pub if_not_exists: bool,
    pub replace: bool,
    pub every_ns: i64,
    pub delay_ns: i64,
    /// The metric that it writes, if it is not the name.
    pub named: Option<String>,
    pub labels: BTreeMap<String, String>,
    pub limit: Option<u32>,
    /// PromQL.
    pub expression: String,
}

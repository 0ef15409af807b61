//! DDL of tables, indexes and sequences, as parsed.

use std::fmt;

use datafusion::sql::sqlparser::ast;
use model::ordinary::{Action, ColumnType, KeyOrder, Timing};
use values::quoting::{self, dotted};

use crate::marks::Mark;
use crate::statement::routines::TriggerAction;

/// A statement about ordinary tables, indexes or sequences.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ddl {
    /// CREATE TABLE of a hypertable.
    CreateHypertable(NewTable, HypertableOptions),
    /// `create_hypertable`.
    MakeHypertable {
        /// A table of either kind.
        name: Vec<String>,
        /// Its settings.
        options: HypertableOptions,
    },
    CreateTable(NewTable),
    /// One action of an ALTER TABLE.
    AlterTable {
        name: Vec<String>,
        action: TableAction,
    },
    CreateIndex(NewIndex),
    /// REINDEX of an index, or of all of a table.
    Reindex {
        kind: ObjectKind,
        name: Vec<String>,
        cause: ReindexCause,
    },
    RenameIndex {
        name: Vec<String>,
        if_exists: bool,
        to: String,
    },
    CreateSequence {
        name: Vec<String>,
        if_not_exists: bool,
        options: SequenceOptions,
    },
    AlterSequence {
        name: Vec<String>,
        if_exists: bool,
        options: SequenceOptions,
    },
    RenameSequence {
        name: Vec<String>,
        if_exists: bool,
        to: String,
    },
    Drop {
        kind: ObjectKind,
        names: Vec<Vec<String>>,
        if_exists: bool,
        cascade: bool,
    },
    Truncate {
        names: Vec<Vec<String>>,
        restarts: bool,
        cascade: bool,
    },
}

/// What DROP removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    Table,
    Index,
    Sequence,
}

/// What `USING` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableKind {
    Ordinary,
    Series,
}

/// CREATE TABLE with columns, before its kind is chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateTable {
    pub table: NewTable,
    pub kind: Option<TableKind>,
    /// Whether it says `USING auto`, as old dumps do for some series tables.
    pub is_auto: bool,
    /// `WITH (tsdb.hypertable, …)`.
    pub hypertable: Option<HypertableOptions>,
    /// Whether it has options of a hypertable, but not `tsdb.hypertable`.
    pub has_stray_options: bool,
    /// `WITH (drop_after = …, chunk_interval = …)`.
    pub retention: Option<HypertableOptions>,
}

/// The name, the columns and the constraints of a new table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTable {
    pub name: Vec<String>,
    pub if_not_exists: bool,
    pub columns: Vec<NewColumn>,
    /// Those of the columns too, in the order in which they are written.
    pub constraints: Vec<Constraint>,
}

/// A column of CREATE TABLE or ADD COLUMN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewColumn {
    pub name: String,
    pub column_type: ColumnType,
    /// The schema that is written before the type.
    pub type_schema: Option<String>,
    /// The mark before the type.
    pub type_mark: Option<Mark>,
    pub second_digits: Option<u8>,
    pub collation: Option<String>,
    pub not_null: bool,
    pub default: Option<NewDefault>,
    /// Whether `DEFAULT NULL` is written, which goes before the default of a domain.
    pub has_null_default: bool,
    /// `None` for a tag without a type, and where no statement has written the column.
    pub written: Option<Box<WrittenType>>,
    pub spelling: Spelling,
    pub codec: model::Codec,
}

/// A type as it is written. Series tables have their own meanings for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrittenType {
    pub sql: ast::DataType,
    /// Why ordinary tables lack it. The `ColumnType` beside it then means nothing.
    pub refusal: Option<values::error::Error>,
}

/// What the words of a column say about the kind of its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spelling {
    Neutral,
    /// `TAGS(…)` or `ADD TAG`.
    Tag,
    /// `ADD FIELD` or `CODEC(…)`.
    Field,
}

/// `ALTER COLUMN … TYPE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypeChange {
    pub column_type: ColumnType,
    /// The schema that is written before the type.
    pub type_schema: Option<String>,
    pub second_digits: Option<u8>,
    pub collation: Option<String>,
    pub written: Box<WrittenType>,
    pub using: Option<Box<ast::Expr>>,
}

/// What fills a column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewDefault {
    /// An SQL expression.
    Expression(String),
    Serial,
    /// `GENERATED ALWAYS AS (…) STORED`.
    Generated(Box<ast::Expr>),
    Identity {
        is_always: bool,
        options: SequenceOptions,
    },
}

/// A constraint, with its name if one is given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Constraint {
    pub name: Option<String>,
    pub rule: Rule,
    /// The columns of a key's INCLUDE.
    pub included: Vec<String>,
    /// NULLS NOT DISTINCT.
    pub nulls_are_equal: bool,
    /// NOT VALID, which only ALTER TABLE heeds.
    pub is_unvalidated: bool,
    /// Whether a key stands in the definition of a column.
    pub is_of_column: bool,
}

/// What a constraint demands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rule {
    PrimaryKey(Vec<String>),
    Unique(Vec<String>),
    Check(Box<ast::Expr>),
    ForeignKey(Reference),
    Exclusion(Exclusion),
}

/// An exclusion constraint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exclusion {
    pub keys: Vec<ast::Expr>,
    /// The position of the key whose operator is `&&`. The others have `=`.
    pub overlap: Option<usize>,
    pub predicate: Option<Box<ast::Expr>>,
}

/// A foreign key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    pub columns: Vec<String>,
    pub parent: Vec<String>,
    /// Empty for the primary key.
    pub parent_columns: Vec<String>,
    pub on_delete: Action,
    /// The columns of `ON DELETE SET NULL (…)`.
    pub set_on_delete: Vec<String>,
    /// MATCH FULL of several columns.
    pub is_full: bool,
    pub on_update: Action,
    pub timing: Timing,
}

/// CREATE INDEX.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewIndex {
    /// The method that USING names, unless a B-tree does its work.
    pub method: Option<String>,
    pub name: Option<String>,
    pub if_not_exists: bool,
    pub table: Vec<String>,
    pub is_unique: bool,
    pub is_concurrent: bool,
    /// Columns or expressions.
    pub keys: Vec<(ast::Expr, KeyOrder)>,
    /// The operator class behind each key.
    pub classes: Vec<Option<String>>,
    /// NULLS NOT DISTINCT.
    pub nulls_are_equal: bool,
    /// The columns of INCLUDE.
    pub included: Vec<String>,
    pub predicate: Option<Box<ast::Expr>>,
    /// What its expressions are computed with, if not the settings of the session.
    pub settings: Option<model::ordinary::KeySettings>,
}

/// Why an index is built again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReindexCause {
    /// A user has asked for it.
    Statement,
    /// An earlier version has computed its entries. Nothing is done if that is no longer so.
    Upgrade,
    /// The same, and rows that share a key stay.
    UpgradeWithDuplicates,
}

/// Options of a sequence. `None`: not given. `Some(None)`: NO MINVALUE, RESTART without a number, OWNED BY NONE.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SequenceOptions {
    pub column_type: Option<ColumnType>,
    pub increment: Option<i64>,
    pub min: Option<Option<i64>>,
    pub max: Option<Option<i64>>,
    pub start: Option<i64>,
    pub restart: Option<Option<i64>>,
    pub cycles: Option<bool>,
    /// A table and a column.
    pub owner: Option<Option<(Vec<String>, String)>>,
    /// SEQUENCE NAME of an identity.
    pub name: Option<Vec<String>>,
}

/// An action of ALTER TABLE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TableAction {
    /// REPLICA IDENTITY, with its index if it names one.
    ReplicaIdentity(Option<String>),
    /// SET or RESET of TimescaleDB's options.
    Options(HypertableOptions),
    AddColumn {
        column: Box<NewColumn>,
        /// `ADD tag text` gives a series table a tag of this name instead.
        or_tag: Option<String>,
        constraints: Vec<Constraint>,
        if_not_exists: bool,
    },
    DropColumn {
        name: String,
        if_exists: bool,
        cascade: bool,
    },
    AlterColumn(String, ColumnAction),
    AddConstraint(Constraint),
    ValidateConstraint(String),
    AlterConstraint(String, Timing),
    /// `ADD PRIMARY KEY | UNIQUE USING INDEX`.
    AdoptIndex {
        name: Option<String>,
        index: String,
        is_primary: bool,
    },
    /// Advice for PostgreSQL's storage, which changes nothing.
    Storage,
    Trigger(TriggerAction),
    DropConstraint {
        name: String,
        if_exists: bool,
        cascade: bool,
    },
    RenameColumn(String, String),
    RenameConstraint(String, String),
    Rename(String),
    /// OWNER TO, which changes nothing.
    Owner,
}

/// An action of ALTER COLUMN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ColumnAction {
    /// TYPE, with the expression of USING.
    Type(TypeChange),
    /// An SQL expression, or none.
    Default(Option<String>),
    NotNull(bool),
    Codec(model::Codec),
    DropExpression {
        if_exists: bool,
    },
    AddIdentity {
        is_always: bool,
        options: SequenceOptions,
    },
    SetIdentity {
        is_always: Option<bool>,
        options: SequenceOptions,
    },
    DropIdentity {
        if_exists: bool,
    },
}

/// TimescaleDB's settings of a table. What is `None` stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HypertableOptions {
    /// The time column of a new hypertable; by default its first timestamp.
    pub time: Option<String>,
    /// Whether no statement has asked for the new hypertable.
    pub is_implied: bool,
    /// The length of a chunk as it is written. The type of the time decides what a number means.
    pub chunk_interval: Option<String>,
    /// The columns of `segmentby`, or `Some(None)` to reset it.
    pub segment_by: Option<Option<Vec<String>>>,
    /// The columns of `series`, or `Some(None)` to reset it.
    pub series: Option<Option<Vec<String>>>,
    /// The tag that an index gave to a dumped table. The index itself follows the rows.
    pub indexed_series: Option<String>,
    /// The interval of the retention policy, or `Some(None)` to remove it.
    pub drop_after: Option<Option<String>>,
    /// Options without an effect, each with its value unless it is reset.
    pub others: Vec<(String, Option<String>)>,
}

impl Ddl {
    /// Returns the first relation or index that it names.
    pub fn first_name(&self) -> &[String] {
        match self {
            Self::CreateTable(NewTable { name, .. })
            | Self::CreateHypertable(NewTable { name, .. }, _)
            | Self::MakeHypertable { name, .. }
            | Self::AlterTable { name, .. }
            | Self::CreateIndex(NewIndex { table: name, .. })
            | Self::RenameIndex { name, .. }
            | Self::Reindex { name, .. }
            | Self::CreateSequence { name, .. }
            | Self::AlterSequence { name, .. }
            | Self::RenameSequence { name, .. } => name,
            Self::Drop { names, .. } | Self::Truncate { names, .. } => {
                names.first().map_or(&[], Vec::as_slice)
            }
        }
    }

    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::CreateTable(_) | Self::CreateHypertable(..) => "CREATE TABLE",
            Self::AlterTable {
                action: TableAction::Trigger(TriggerAction::Create { .. }), ..
            } => "CREATE TRIGGER",
            Self::AlterTable {
                action: TableAction::Trigger(TriggerAction::Drop { .. }), ..
            } => "DROP TRIGGER",
            Self::AlterTable { .. } | Self::MakeHypertable { .. } => "ALTER TABLE",
            Self::CreateIndex(_) => "CREATE INDEX",
            Self::RenameIndex { .. } => "ALTER INDEX",
            Self::Reindex { .. } => "REINDEX",
            Self::CreateSequence { .. } => "CREATE SEQUENCE",
            Self::AlterSequence { .. } | Self::RenameSequence { .. } => "ALTER SEQUENCE",
            Self::Drop { kind: ObjectKind::Table, .. } => "DROP TABLE",
            Self::Drop { kind: ObjectKind::Index, .. } => "DROP INDEX",
            Self::Drop { kind: ObjectKind::Sequence, .. } => "DROP SEQUENCE",
            Self::Truncate { .. } => "TRUNCATE TABLE",
        }
    }
}

impl ObjectKind {
    /// Returns its word in messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Table => "table",
            Self::Index => "index",
            Self::Sequence => "sequence",
        }
    }
}

impl NewColumn {
    /// Returns one without options.
    pub fn new(name: String, column_type: ColumnType) -> Self {
        Self {
            name,
            column_type,
            type_schema: None,
            type_mark: None,
            second_digits: None,
            collation: None,
            not_null: false,
            default: None,
            has_null_default: false,
            written: None,
            spelling: Spelling::Neutral,
            codec: model::Codec::Default,
        }
    }

    /// Returns a tag without a type.
    pub fn tag(name: String) -> Self {
        Self { spelling: Spelling::Tag, ..Self::new(name, ColumnType::Text) }
    }

    /// Returns why only a series table could have it.
    pub fn refusal(&self) -> Option<values::error::Error> {
        match self.spelling {
            Spelling::Tag | Spelling::Field => Some(only_of_series(&self.name)),
            Spelling::Neutral => self.written.as_ref()?.refusal.clone(),
        }
    }
}

impl Constraint {
    /// Returns one without options.
    pub fn new(name: Option<String>, rule: Rule) -> Self {
        Self {
            name,
            rule,
            included: Vec::new(),
            nulls_are_equal: false,
            is_unvalidated: false,
            is_of_column: false,
        }
    }
}

impl Rule {
    /// Returns the columns of a primary key or a unique constraint.
    pub fn key(&self) -> Option<&[String]> {
        match self {
            Self::PrimaryKey(columns) | Self::Unique(columns) => Some(columns),
            Self::Check(_) | Self::ForeignKey(_) | Self::Exclusion(_) => None,
        }
    }
}

/// The summary for the audit log.
impl fmt::Display for Ddl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.tag())?;
        match self {
            Self::CreateTable(NewTable { name, .. })
            | Self::CreateHypertable(NewTable { name, .. }, _)
            | Self::MakeHypertable { name, .. }
            | Self::CreateSequence { name, .. }
            | Self::Reindex { name, .. }
            | Self::AlterSequence { name, .. } => f.write_str(&dotted(name)),
            Self::AlterTable { name, action } => write!(f, "{} {action}", dotted(name)),
            Self::CreateIndex(NewIndex { name, table, .. }) => {
                name.iter().try_for_each(|name| write!(f, "{} ", quoting::name(name)))?;
                write!(f, "ON {}", dotted(table))
            }
            Self::RenameIndex { name, to, .. } | Self::RenameSequence { name, to, .. } => {
                write!(f, "{} RENAME TO {}", dotted(name), quoting::name(to))
            }
            Self::Drop { names, .. } | Self::Truncate { names, .. } => {
                f.write_str(&names.iter().map(|name| dotted(name)).collect::<Vec<_>>().join(", "))
            }
        }
    }
}

/// The summary for the audit log.
impl fmt::Display for TableAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = quoting::name;
        match self {
            Self::AddColumn { column, or_tag, .. } => {
                write!(f, "ADD {}", quoted(or_tag.as_ref().unwrap_or(&column.name)))
            }
            Self::Options(_) => f.write_str("SET (timescaledb.…)"),
            Self::DropColumn { name, .. } => write!(f, "DROP {}", quoted(name)),
            Self::AlterColumn(name, action) => write!(f, "ALTER {} {action}", quoted(name)),
            Self::ValidateConstraint(name) => write!(f, "VALIDATE CONSTRAINT {}", quoted(name)),
            Self::AddConstraint(Constraint { name, rule, .. }) => {
                f.write_str("ADD ")?;
                name.iter().try_for_each(|name| write!(f, "CONSTRAINT {} ", quoted(name)))?;
                match rule {
                    Rule::PrimaryKey(key) => write!(f, "PRIMARY KEY ({})", key.join(", ")),
                    Rule::Unique(key) => write!(f, "UNIQUE ({})", key.join(", ")),
                    Rule::Exclusion(_) => f.write_str("EXCLUDE"),
                    Rule::Check(condition) => write!(f, "CHECK ({condition})"),
                    Rule::ForeignKey(key) => write!(f, "REFERENCES {}", dotted(&key.parent)),
                }
            }
            Self::DropConstraint { name, .. } => write!(f, "DROP CONSTRAINT {}", quoted(name)),
            Self::RenameColumn(from, to) => {
                write!(f, "RENAME COLUMN {} TO {}", quoted(from), quoted(to))
            }
            Self::RenameConstraint(from, to) => {
                write!(f, "RENAME CONSTRAINT {} TO {}", quoted(from), quoted(to))
            }
            Self::Rename(to) => write!(f, "RENAME TO {}", quoted(to)),
            Self::Trigger(TriggerAction::Create { trigger, .. }) => {
                f.write_str(&quoted(&trigger.name))
            }
            Self::Trigger(TriggerAction::Drop { name, .. }) => f.write_str(&quoted(name)),
            Self::Trigger(TriggerAction::Enable { is_enabled, .. }) => {
                f.write_str(if *is_enabled { "ENABLE TRIGGER" } else { "DISABLE TRIGGER" })
            }
            Self::Owner => f.write_str("OWNER"),
            Self::ReplicaIdentity(_) => f.write_str("REPLICA IDENTITY"),
            Self::Storage => f.write_str("SET (…)"),
            Self::AlterConstraint(name, _) => write!(f, "ALTER CONSTRAINT {}", quoted(name)),
            Self::AdoptIndex { index, .. } => {
                write!(f, "ADD CONSTRAINT USING INDEX {}", quoted(index))
            }
        }
    }
}

impl fmt::Display for ColumnAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Codec(_) => f.write_str("SET CODEC"),
            Self::Type(change) if change.written.refusal.is_some() => {
                write!(f, "TYPE {}", change.written.sql)
            }
            Self::Type(change) => write!(f, "TYPE {}", change.column_type.sql()),
            Self::Default(Some(default)) => write!(f, "SET DEFAULT {default}"),
            Self::Default(None) => f.write_str("DROP DEFAULT"),
            Self::NotNull(true) => f.write_str("SET NOT NULL"),
            Self::NotNull(false) => f.write_str("DROP NOT NULL"),
            Self::AddIdentity { .. } => f.write_str("ADD IDENTITY"),
            Self::SetIdentity { .. } => f.write_str("SET IDENTITY"),
            Self::DropExpression { .. } => f.write_str("DROP EXPRESSION"),
            Self::DropIdentity { .. } => f.write_str("DROP IDENTITY"),
        }
    }
}

/// Returns whether a type is `GEOMETRY(shape [, 0])`, in which series tables keep well-known text.
pub fn is_series_geometry(written: &ast::DataType) -> bool {
    let ast::DataType::Custom(name, arguments) = written else { return false };
    let [shape, system @ ..] = arguments.as_slice() else { return false };
    name.to_string().eq_ignore_ascii_case("geometry")
        && model::Shape::named(shape).is_some()
        && (system.is_empty() || system == ["0"])
}

/// Returns the error of a type that no column of an ordinary table can have.
pub fn unknown_type(name: impl fmt::Display) -> values::error::Error {
    let hint = "ordinary tables have boolean, numbers, texts, bytea, date, time, timestamp, interval, uuid, json, \
                inet, cidr, macaddr, oid, bit, ranges, point, geometry, geography, cube, ltree, citext, hstore, tsvector, \
                tsquery, arrays of these, and the enums, domains and composite types of their database";
    values::error::Error::unsupported(format!("type {name}")).hint(hint)
}

/// Returns the error of TAG, FIELD or CODEC in another kind of table.
pub fn only_of_series(column: &str) -> values::error::Error {
    let message = format!("column \"{column}\": only series tables have tags, fields and codecs");
    values::error::Error::syntax(message).hint("write its name and its type alone")
}

/// Returns the error of a column whose enum is not in the schema of its table.
pub fn enum_of_other_schema(name: &str) -> values::error::Error {
    let what = format!("a column of the enum \"{name}\" of another schema");
    values::error::Error::unsupported(what).hint("create the type in the table's schema")
}

impl HypertableOptions {
    /// Returns those of a table that is a hypertable only because it has a timestamp `time`.
    pub fn implied() -> Self {
        Self { time: Some("time".to_owned()), is_implied: true, ..Self::default() }
    }
}

/// The name of the type that is a `numeric` of any digits, whatever its mark is.
pub const FREE_NUMERIC: &str = "cnosdb_numeric";
/// Names the wide form of `timestamp`, whatever its mark is.
pub const WIDE_TIMESTAMP: &str = "cnosdb_timestamp";
/// Names the wide form of `timestamptz`, whatever its mark is.
pub const WIDE_TIMESTAMPTZ: &str = "cnosdb_timestamptz";

//! The definitions of ordinary tables, which have no `time`, and of their sequences.
//!
//! Rows and each index lie in a key space of their own. A change that rewrites them takes a new space; compaction
//! removes the spaces that a definition has left.
// FORMAT: docs/formats/meta.md, v1

use arrow::datatypes::DataType;
use serde::{Deserialize, Serialize};

use crate::extension_type::ExtensionType;
use crate::hypertable::Hypertable;
use crate::ids::{ColumnId, TableId};
use crate::partitions::Partitioning;
use crate::routine::Trigger;
use crate::schema::ValueType;
use crate::user_type::UserType;

/// The most digits of a `numeric` that a series table stores as an integer.
const SCALED_DIGITS_MAX: u8 = 18;

/// What a relation is, if it is not simply a series table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Relation {
    /// An ordinary table.
    Table(OrdinaryTable),
    /// A sequence.
    Sequence(Sequence),
    /// A series table of 0.5.0 or earlier, with the columns that were declared. A task gives it a kind.
    Undecided(OrdinaryTable),
    /// A hypertable.
    Hypertable(Hypertable),
}

impl Relation {
    /// Returns the definition of an ordinary table or a hypertable.
    pub fn definition_mut(&mut self) -> Option<&mut OrdinaryTable> {
        match self {
            Self::Table(definition) | Self::Hypertable(Hypertable { definition, .. }) => {
                Some(definition)
            }
            Self::Sequence(_) | Self::Undecided(_) => None,
        }
    }
}

/// The keys of a table's rows, or of one of its indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SpaceId(pub u32);

/// An ordinary table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrdinaryTable {
    /// Grows with each change of the definition, from 1 on. The store has it too, and refuses writers with another.
    pub epoch: u32,
    /// Where the rows are.
    pub rows: SpaceId,
    /// The next id of a space. Ids are never used twice.
    pub next_space: u32,
    /// The next id of a column. Ids are never used twice.
    pub next_column: u32,
    /// In the order of `SELECT *`.
    pub columns: Vec<OrdinaryColumn>,
    /// The primary key and unique constraints are among them.
    pub indexes: Vec<Index>,
    /// Its CHECK constraints.
    pub checks: Vec<Check>,
    /// Its references to tables of the same database.
    pub foreign_keys: Vec<ForeignKey>,
    /// Its triggers, in the order of their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<Trigger>,
    /// Whether changes of its rows pass foreign keys by: `DISABLE TRIGGER ALL`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_foreign_keys: bool,
    /// Its key and its partitions, if it is partitioned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitioning: Option<Box<Partitioning>>,
    /// Whether it is a partition, whose rows another table stores.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_partition: bool,
}

/// A column of an ordinary table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrdinaryColumn {
    /// Stable over renames.
    pub id: ColumnId,
    /// The present name.
    pub name: String,
    /// The type of its values.
    pub column_type: ColumnType,
    /// Whether NULL is refused.
    pub not_null: bool,
    /// What fills it where a new row leaves it out; `None`: NULL.
    pub default: Option<ColumnDefault>,
    /// The cell of the stored rows that are older than the column; `None`: they have NULL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<Vec<u8>>,
    /// The `p` of `timestamp(p)` and `time(p)`: values are rounded to so many digits of a second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_digits: Option<u8>,
    /// The domain that it was declared with, or its elements were.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain: Option<Box<UserType>>,
    /// The collation that it was declared with, unless that is the default one. All compare bytes.
    // FORMAT: docs/formats/meta.md, version 7
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub collation: Option<String>,
}

impl OrdinaryColumn {
    /// Returns the expression of a generated column.
    pub fn generated(&self) -> Option<&str> {
        match &self.default {
            Some(ColumnDefault::Generated(text)) => Some(text),
            _ => None,
        }
    }

    /// Returns its type as SQL, with the digits of a second.
    pub fn type_sql(&self) -> String {
        let name = self.column_type.sql();
        match (self.second_digits, name.split_once(' ')) {
            (Some(digits), Some((word, zone))) => format!("{word}({digits}) {zone}"),
            _ => name,
        }
    }

    /// Returns whether it has fewer digits of a second than the values of another column may have.
    pub fn rounds(&self, other: &Self) -> bool {
        self.second_digits.is_some_and(|own| own < other.second_digits.unwrap_or(SECOND_DIGITS_MAX))
    }
}

/// The digits of a second that times have in ordinary tables.
pub const SECOND_DIGITS_MAX: u8 = 6;

/// What fills a column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ColumnDefault {
    /// An SQL expression.
    Expression(String),
    /// `GENERATED ALWAYS AS (…) STORED`: an SQL expression of the other columns.
    Generated(String),
    /// `serial`, or `DEFAULT nextval(…)`.
    Serial(TableId),
    /// `GENERATED … AS IDENTITY`.
    Identity {
        /// Its sequence.
        sequence: TableId,
        /// Whether a value that an INSERT gives is refused.
        is_always: bool,
    },
}

/// The type of a column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ColumnType {
    /// `boolean`.
    Bool,
    /// `smallint`.
    I16,
    /// `integer`.
    I32,
    /// `bigint`.
    I64,
    /// `real`.
    F32,
    /// `double precision`.
    F64,
    /// `numeric`, with its precision and scale if they were given.
    Numeric(Option<(u8, i8)>),
    /// `text`.
    Text,
    /// `character varying`, with its most characters if they were given.
    Varchar(Option<u32>),
    /// `character`, with its most characters. Values are stored without blanks at their end.
    Char(u32),
    /// `bytea`.
    Bytes,
    /// `date`.
    Date,
    /// `time`.
    Time,
    /// `timestamp`.
    Timestamp,
    /// `timestamptz`.
    TimestampTz,
    /// `interval`.
    Interval,
    /// `uuid`.
    Uuid,
    /// `json`.
    Json,
    /// `jsonb`.
    Jsonb,
    /// An array. One of arrays holds values of two dimensions, and so on.
    Array(Box<ColumnType>),
    /// An enum or a composite type, as the catalog has it now. Values are stored as their texts.
    Enum(Box<UserType>),
    /// `numeric` whose values have their own scale, or digits that [`Self::Numeric`] cannot have.
    FreeNumeric(Option<(u16, i16)>),
    /// Any other type of a query, such as `BIGINT UNSIGNED`. Only temporary tables have it, so it is never stored.
    Native(#[serde(skip, default = "no_type")] DataType),
    /// `timestamp` of any year, or infinite.
    WideTimestamp,
    /// `timestamptz` of any year, or infinite.
    WideTimestampTz,
    /// `inet`.
    Inet,
    /// `cidr`.
    Cidr,
    /// `macaddr`.
    Macaddr,
    /// `oid`, up to 2^31 - 1.
    Oid,
    /// A range, a `point`, or a type of an extension.
    Extension(ExtensionType),
}

/// An index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    /// From the counter of tables, so that it has an OID.
    pub id: TableId,
    /// Also the name of its constraint.
    pub name: String,
    /// Where its entries are.
    pub space: SpaceId,
    /// What it enforces.
    pub kind: IndexKind,
    /// Entries are in ascending order of these, whatever order was asked for.
    pub keys: Vec<IndexKey>,
    /// The SQL condition of a partial index.
    pub predicate: Option<String>,
    /// The orders that were asked for, unless the keys tell them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub orders: Vec<KeyOrder>,
    /// The columns of `INCLUDE`. Entries do not hold them: each scan reads the row.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub included: Vec<ColumnId>,
    /// How its entries are computed, if it has expressions. Versions up to 0.3.0 do not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_rules: Option<Box<KeyRules>>,
    /// Whether NULLs are equal in a unique key: `NULLS NOT DISTINCT`.
    // FORMAT: docs/formats/meta.md, version 7
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub nulls_are_equal: bool,
    /// The operator class that was written behind each key, if any was. It changes no entry.
    // FORMAT: docs/formats/meta.md, version 7
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub classes: Vec<Option<String>>,
}

/// All that decides the entries of an index with expressions, besides the rows.
// FORMAT: docs/formats/meta.md, version 6
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRules {
    /// [`Self::VERSION`] of the release that built the index. It stands for the results that
    /// functions had then.
    pub version: u32,
    /// What all writers compute with, instead of their own settings.
    pub settings: KeySettings,
    /// Whether a rebuild found rows that share a key of this unique index.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_duplicates: bool,
}

impl KeyRules {
    /// The last version of the catalog that corrected the result of a function or a cast. A release that
    /// corrects one sets this to its own version, and so has all older indexes of expressions rebuilt.
    /// That rebuild must then wait until all nodes compute the new results.
    pub const VERSION: u32 = 8;
}

/// The settings of a session that can change the value of an expression.
// FORMAT: docs/formats/meta.md, version 6
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeySettings {
    /// A zone of the IANA database, or an offset ahead of UTC such as `+02:00`.
    pub time_zone: String,
    /// `MDY`, `DMY` or `YMD`.
    pub date_order: String,
    /// A value of `IntervalStyle`.
    pub interval_style: String,
}

impl Default for KeySettings {
    fn default() -> Self {
        Self {
            time_zone: crate::schema::TIME_ZONE.to_owned(),
            date_order: crate::calendar::DateOrder::MonthFirst.name().to_owned(),
            interval_style: "postgres".to_owned(),
        }
    }
}

/// What follows a key in `CREATE INDEX`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyOrder {
    /// `DESC`.
    pub is_descending: bool,
    /// `NULLS FIRST`, which `DESC` implies.
    pub has_nulls_first: bool,
}

/// What an index enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexKind {
    /// Nothing.
    Plain,
    /// Nothing. It finds the rows of a foreign key that has no other index, and clients are not shown it.
    Hidden,
    /// `CREATE UNIQUE INDEX`.
    Unique,
    /// A `UNIQUE` constraint.
    UniqueConstraint,
    /// The primary key.
    PrimaryKey,
    /// `EXCLUDE`, with the position of the key whose operator is `&&`. The others have `=`.
    Exclusion(Option<usize>),
}

impl IndexKind {
    /// Returns whether it is listed as a constraint.
    pub fn is_constraint(self) -> bool {
        matches!(self, Self::PrimaryKey | Self::UniqueConstraint | Self::Exclusion(_))
    }
}

/// A part of an index's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexKey {
    /// A column, and whether `DESC` was written behind it.
    Column(ColumnId, bool),
    /// An SQL expression of the table's columns.
    Expression(String),
}

/// A CHECK constraint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// From the counter of tables, so that it has an OID.
    pub id: TableId,
    /// Its name.
    pub name: String,
    /// An SQL expression of the table's columns.
    pub condition: String,
    /// The column from whose domain it comes. Such a check is not listed as the table's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain_column: Option<ColumnId>,
    /// Whether older rows may violate it: `NOT VALID`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unvalidated: bool,
}

/// A foreign key. Its table always has an index that begins with its columns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignKey {
    /// From the counter of tables, so that it has an OID.
    pub id: TableId,
    /// Its name.
    pub name: String,
    /// The referring columns, in the order of the keys of `parent_index`.
    pub columns: Vec<ColumnId>,
    /// The table that it refers to.
    pub parent: TableId,
    /// The unique index of that table.
    pub parent_index: TableId,
    /// What happens to rows whose parent is deleted.
    pub on_delete: Action,
    /// The positions in `columns` that `ON DELETE` assigns; empty for all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set_on_delete: Vec<usize>,
    /// Whether its columns are NULL all or none: `MATCH FULL`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_full: bool,
    /// What happens to rows whose parent gets another key.
    pub on_update: Action,
    /// When it is checked.
    pub timing: Timing,
    /// Whether older rows may violate it: `NOT VALID`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unvalidated: bool,
}

impl ForeignKey {
    /// Returns the positions in `columns` that the action of a delete, or else of an update, assigns.
    pub fn assigned(&self, is_delete: bool) -> impl Iterator<Item = usize> {
        let is_all = !is_delete || self.set_on_delete.is_empty();
        (0..self.columns.len()).filter(move |at| is_all || self.set_on_delete.contains(at))
    }
}

/// What happens to the rows that refer to a key which goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// They are an error when the constraint is checked.
    NoAction,
    /// They are an error at once.
    Restrict,
    /// They are deleted, or get the new key.
    Cascade,
    /// They get NULL.
    SetNull,
    /// They get their default.
    SetDefault,
}

/// When a constraint is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Timing {
    /// After each statement.
    NotDeferrable,
    /// After each statement, unless `SET CONSTRAINTS` defers it.
    Immediate,
    /// At COMMIT, unless `SET CONSTRAINTS` asks for it earlier.
    Deferred,
}

/// A sequence. Its present number is in the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sequence {
    /// `I16`, `I32` or `I64`.
    pub column_type: ColumnType,
    /// The first number.
    pub start: i64,
    /// Never 0.
    pub increment: i64,
    /// The lowest number.
    pub min: i64,
    /// The highest number.
    pub max: i64,
    /// Whether it starts again at its end.
    pub cycles: bool,
    /// The column that it is dropped with.
    pub owner: Option<(TableId, ColumnId)>,
}

impl OrdinaryTable {
    /// Returns the position and the column of a name.
    pub fn column(&self, name: &str) -> Option<(usize, &OrdinaryColumn)> {
        self.columns.iter().enumerate().find(|(_, column)| column.name == name)
    }

    /// Returns the position of a column.
    pub fn position(&self, id: ColumnId) -> Option<usize> {
        self.columns.iter().position(|column| column.id == id)
    }

    /// Returns the primary key.
    pub fn primary_key(&self) -> Option<&Index> {
        self.indexes.iter().find(|index| index.kind == IndexKind::PrimaryKey)
    }

    /// Returns a unique index of all rows whose key has only chosen columns. Values of these then
    /// name one row at most. `is_chosen` gets the position of a column.
    pub fn unique_index_within(&self, is_chosen: impl Fn(usize) -> bool) -> Option<&Index> {
        let is_within = |key: &IndexKey| match key {
            IndexKey::Column(id, _) => self.position(*id).is_some_and(&is_chosen),
            IndexKey::Expression(_) => false,
        };
        self.indexes.iter().find(|index| {
            index.is_unique() && index.predicate.is_none() && index.keys.iter().all(is_within)
        })
    }

    /// Returns the checks that do not come from domains.
    pub fn own_checks(&self) -> impl Iterator<Item = &Check> {
        self.checks.iter().filter(|check| check.domain_column.is_none())
    }

    /// Returns the SQL of all its defaults, checks and indexes.
    pub fn expressions(&self) -> impl Iterator<Item = &String> {
        let defaults = self.columns.iter().filter_map(|column| match column.default.as_ref()? {
            ColumnDefault::Expression(text) | ColumnDefault::Generated(text) => Some(text),
            ColumnDefault::Serial(_) | ColumnDefault::Identity { .. } => None,
        });
        let indexes = self.indexes.iter().flat_map(Index::expressions);
        defaults.chain(indexes).chain(self.checks.iter().map(|one| &one.condition))
    }

    /// Returns the ids of the checks and foreign keys that all its rows satisfy.
    pub fn validated(&self) -> impl Iterator<Item = TableId> {
        let checks = self.checks.iter().filter(|one| !one.is_unvalidated).map(|one| one.id);
        checks.chain(self.foreign_keys.iter().filter(|one| !one.is_unvalidated).map(|one| one.id))
    }

    /// Returns whether rows have to be checked against a constraint, when this definition follows another.
    pub fn validates(&self, old: &Self, constraint: TableId) -> bool {
        self.validated().any(|id| id == constraint) && old.validated().all(|id| id != constraint)
    }

    /// Gives the rows and all indexes new spaces.
    pub fn leave_spaces(&mut self) {
        self.rows = self.new_space();
        for at in 0..self.indexes.len() {
            self.indexes[at].space = self.new_space();
            if let Some(rules) = &mut self.indexes[at].key_rules {
                rules.has_duplicates = false;
            }
        }
        self.columns.iter_mut().for_each(|column| column.missing = None);
    }

    /// Hands out a space.
    pub fn new_space(&mut self) -> SpaceId {
        self.next_space += 1;
        SpaceId(self.next_space - 1)
    }

    /// Returns whether keys of a space are still wanted. One that this definition is too old to know is.
    pub fn keeps(&self, space: SpaceId) -> bool {
        space.0 >= self.next_space
            || space == self.rows
            || self.indexes.iter().any(|index| index.space == space)
    }
}

impl Index {
    /// Makes an index of all rows with no options.
    pub fn new(
        id: TableId,
        name: String,
        space: SpaceId,
        kind: IndexKind,
        keys: Vec<IndexKey>,
    ) -> Self {
        Self {
            id,
            name,
            space,
            kind,
            keys,
            predicate: None,
            orders: Vec::new(),
            included: Vec::new(),
            key_rules: None,
            nulls_are_equal: false,
            classes: Vec::new(),
        }
    }

    /// Returns the keys with their orders, as the catalog lists them.
    pub fn ordered_keys(&self) -> impl Iterator<Item = (&IndexKey, KeyOrder)> {
        self.keys.iter().enumerate().map(|(at, key)| {
            let is_descending = matches!(key, IndexKey::Column(_, true));
            let implied = KeyOrder { is_descending, has_nulls_first: is_descending };
            (key, self.orders.get(at).copied().unwrap_or(implied))
        })
    }

    /// Returns the operator class of a key, unless that is the default one.
    pub fn class(&self, key: usize) -> Option<&str> {
        self.classes.get(key)?.as_deref()
    }

    /// Returns the SQL of the expressions among its keys, and of its predicate.
    pub fn expressions(&self) -> impl Iterator<Item = &String> {
        let keys = self.keys.iter().filter_map(|key| match key {
            IndexKey::Expression(text) => Some(text),
            IndexKey::Column(..) => None,
        });
        keys.chain(&self.predicate)
    }

    /// Returns whether its entries were computed by functions that have been corrected since.
    pub fn is_outdated(&self) -> bool {
        self.expressions().next().is_some()
            && self.key_rules.as_ref().is_none_or(|rules| rules.version < KeyRules::VERSION)
    }

    /// Returns whether older rows may share a key although it is unique.
    pub fn has_duplicates(&self) -> bool {
        self.key_rules.as_ref().is_some_and(|rules| rules.has_duplicates)
    }

    /// Returns whether two rows may not share a key. One with a NULL counts only if `nulls_are_equal`.
    pub fn is_unique(&self) -> bool {
        !matches!(self.kind, IndexKind::Plain | IndexKind::Hidden | IndexKind::Exclusion(_))
    }

    /// Returns whether it is that of an exclusion constraint, whose entries serve no query.
    pub fn is_exclusion(&self) -> bool {
        matches!(self.kind, IndexKind::Exclusion(_))
    }

    /// Returns the columns that its entries begin with.
    pub fn leading_columns(&self) -> impl Iterator<Item = ColumnId> {
        self.keys.iter().map_while(|key| match key {
            IndexKey::Column(id, _) if !self.is_exclusion() => Some(*id),
            _ => None,
        })
    }
}

impl ColumnDefault {
    /// Returns the sequence that gives the values.
    pub fn sequence(&self) -> Option<TableId> {
        match self {
            Self::Expression(_) | Self::Generated(_) => None,
            Self::Serial(sequence) | Self::Identity { sequence, .. } => Some(*sequence),
        }
    }
}

impl ColumnType {
    /// Returns the type in which a field of a series table stores its values.
    // FORMAT: docs/formats/points.md, v1
    pub fn stored(&self) -> ValueType {
        match self {
            Self::Bool => ValueType::Bool,
            Self::F32 | Self::F64 => ValueType::F64,
            Self::I16 | Self::I32 | Self::I64 | Self::Oid => ValueType::I64,
            Self::Date | Self::Time | Self::Timestamp | Self::TimestampTz => ValueType::I64,
            // These count microseconds.
            Self::WideTimestamp | Self::WideTimestampTz => ValueType::I64,
            Self::Numeric(Some((..=SCALED_DIGITS_MAX, _))) => ValueType::I64,
            _ => ValueType::Str,
        }
    }

    /// Returns the type with timestamps between the years 1677 and 2262 in the place of wide ones.
    #[must_use]
    pub fn narrow(&self) -> Self {
        match self {
            Self::WideTimestamp => Self::Timestamp,
            Self::WideTimestampTz => Self::TimestampTz,
            Self::Array(element) => Self::Array(Box::new(element.narrow())),
            other => other.clone(),
        }
    }

    /// Returns the enum or the composite type that it is, or that its elements are.
    pub fn enum_type(&self) -> Option<&UserType> {
        match self {
            Self::Enum(own) => Some(own),
            Self::Array(element) => element.enum_type(),
            _ => None,
        }
    }

    /// Does [`Self::enum_type`] for a change.
    pub fn enum_type_mut(&mut self) -> Option<&mut UserType> {
        match self {
            Self::Enum(own) => Some(own),
            Self::Array(element) => element.enum_type_mut(),
            _ => None,
        }
    }

    /// Returns the type of its innermost elements, or itself if it is no array.
    pub fn element(&self) -> &Self {
        if let Self::Array(item) = self { item.element() } else { self }
    }

    /// Returns the dimensions of its values: 0 unless it is an array.
    pub fn dimensions(&self) -> usize {
        if let Self::Array(item) = self { 1 + item.dimensions() } else { 0 }
    }

    /// Returns the type of arrays of it that have some dimensions.
    #[must_use]
    pub fn with_dimensions(self, dimensions: usize) -> Self {
        (0..dimensions).fold(self, |item, _| Self::Array(Box::new(item)))
    }

    /// Returns whether it is `smallint`, `integer` or `bigint`.
    pub fn is_integer(&self) -> bool {
        matches!(self, Self::I16 | Self::I32 | Self::I64)
    }

    /// Returns whether it is `inet`, `cidr` or `macaddr`.
    pub fn is_address(&self) -> bool {
        matches!(self, Self::Inet | Self::Cidr | Self::Macaddr)
    }

    /// Returns the type of its values or their elements, if that is one of an extension.
    pub fn extension_type(&self) -> Option<ExtensionType> {
        match self {
            Self::Array(element) => element.extension_type(),
            Self::Extension(own) => Some(*own),
            _ => None,
        }
    }

    /// Returns the precision and the scale of a `numeric` that was declared with them.
    pub fn digits(&self) -> Option<(i32, i32)> {
        match *self {
            Self::Numeric(Some((precision, scale))) => Some((precision.into(), scale.into())),
            Self::FreeNumeric(Some((precision, scale))) => Some((precision.into(), scale.into())),
            _ => None,
        }
    }

    /// Returns whether equal values may be stored as different strings.
    pub fn has_spellings(&self) -> bool {
        self.extension_type().is_some_and(ExtensionType::has_spellings)
            || self.enum_type().is_some_and(|own| own.body.is_some())
    }

    /// Returns whether a tag of a hypertable can have it.
    pub fn fits_tag(&self) -> bool {
        self.is_integer()
            || self.is_address()
            || *self == Self::Extension(ExtensionType::Ltree)
            || matches!(self, Self::Text | Self::Varchar(_) | Self::Char(_) | Self::Uuid)
            || matches!(self, Self::Enum(own) if own.body.is_none())
    }

    /// Returns the type as PostgreSQL's `format_type` spells it.
    pub fn sql(&self) -> String {
        match self {
            Self::Bool => "boolean",
            Self::I16 => "smallint",
            Self::I32 => "integer",
            Self::I64 => "bigint",
            Self::F32 => "real",
            Self::F64 => "double precision",
            Self::Numeric(None) | Self::FreeNumeric(None) => "numeric",
            Self::FreeNumeric(Some((precision, scale))) => {
                return format!("numeric({precision},{scale})");
            }
            Self::Numeric(Some((precision, scale))) => {
                return format!("numeric({precision},{scale})");
            }
            Self::Text => "text",
            Self::Varchar(None) => "character varying",
            Self::Varchar(Some(length)) => return format!("character varying({length})"),
            Self::Char(length) => return format!("character({length})"),
            Self::Bytes => "bytea",
            Self::Date => "date",
            Self::Time => "time without time zone",
            Self::Timestamp | Self::WideTimestamp => "timestamp without time zone",
            Self::TimestampTz | Self::WideTimestampTz => "timestamp with time zone",
            Self::Interval => "interval",
            Self::Uuid => "uuid",
            Self::Inet => "inet",
            Self::Cidr => "cidr",
            Self::Macaddr => "macaddr",
            Self::Oid => "oid",
            Self::Extension(own) => return own.to_string(),
            Self::Json => "json",
            Self::Jsonb => "jsonb",
            Self::Native(DataType::UInt64) => "bigint unsigned",
            Self::Native(other) => return other.to_string(),
            Self::Enum(own) => {
                let quoted = |name: &String| format!("\"{}\"", name.replace('"', "\"\""));
                let path: Vec<_> = own.database.iter().chain([&own.name]).map(quoted).collect();
                return path.join(".");
            }
            Self::Array(element) => return format!("{}[]", element.sql()),
        }
        .to_owned()
    }
}

fn no_type() -> DataType {
    DataType::Null
}

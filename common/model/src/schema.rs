//! Columns and tables. A table has a time, tags and fields; columns are told apart by stable ids.

use std::borrow::Cow;

use arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use serde::{Deserialize, Serialize};

use crate::codec::Codec;
use crate::comments::{Commented, Comments};
use crate::hypertable::{DEFAULT_CHUNK_NS, Hypertable};
use crate::ids::{ColumnId, DatabaseId, NodeId, TableId};
use crate::ordinary::{
    Check, ColumnDefault, ColumnType, IndexKind, OrdinaryColumn, OrdinaryTable, Relation, Sequence,
};
use crate::shape::Shape;

/// The most columns of an ordinary table or a hypertable, dropped ones not counted.
pub const COLUMNS_MAX: usize = 4_096;
/// The most columns of a series table, which may have a sparse field for each metric of a fleet.
pub const SERIES_COLUMNS_MAX: usize = 16_384;
/// The most tags a table may have before version 5 of the catalog.
pub const TAGS_MAX: usize = 256;
/// The zone that times are held in, as Arrow spells it.
pub const TIME_ZONE: &str = "+00:00";
/// The longest name of an object, in bytes.
pub const NAME_BYTES_MAX: usize = 255;

/// The type of a field's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ValueType {
    /// 64-bit signed integer, SQL `BIGINT`.
    I64,
    /// 64-bit unsigned integer, SQL `BIGINT UNSIGNED`.
    U64,
    /// IEEE 754 double, SQL `DOUBLE`.
    F64,
    /// SQL `BOOLEAN`.
    Bool,
    /// UTF-8 text, SQL `STRING`.
    Str,
}

impl ValueType {
    /// Returns the Arrow type values of this type are held in.
    pub fn arrow(self) -> DataType {
        match self {
            Self::I64 => DataType::Int64,
            Self::U64 => DataType::UInt64,
            Self::F64 => DataType::Float64,
            Self::Bool => DataType::Boolean,
            Self::Str => DataType::Utf8,
        }
    }

    /// Returns the number that stands for this type in files and messages.
    // FORMAT: docs/formats/points.md, v1
    pub fn code(self) -> u8 {
        match self {
            Self::I64 => 1,
            Self::U64 => 2,
            Self::F64 => 3,
            Self::Bool => 4,
            Self::Str => 5,
        }
    }

    /// Returns the type a number stands for.
    pub fn from_code(code: u8) -> Option<Self> {
        [Self::I64, Self::U64, Self::F64, Self::Bool, Self::Str]
            .into_iter()
            .find(|t| t.code() == code)
    }

    /// Returns the type as SQL spells it.
    pub fn sql(self) -> &'static str {
        match self {
            Self::I64 => "BIGINT",
            Self::U64 => "BIGINT UNSIGNED",
            Self::F64 => "DOUBLE",
            Self::Bool => "BOOLEAN",
            Self::Str => "STRING",
        }
    }
}

/// What a column is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ColumnKind {
    /// The instant of a row.
    Time,
    /// A part of the series key; text.
    Tag,
    /// A value.
    Field(ValueType),
}

/// The SQL type of a tag or a text field. Its values are stored as texts, one spelling for each value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeclaredType {
    /// `BIGINT`, as `-12`. Only tags have it.
    Integer,
    /// `DATE`, as `2026-01-31`.
    Date,
    /// `UUID`, in lower case with four hyphens.
    Uuid,
}

/// A column of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    /// Stable over renames.
    pub id: ColumnId,
    /// The present name.
    pub name: String,
    /// What the column is for.
    pub kind: ColumnKind,
    /// Whether NULL is refused.
    #[serde(default)]
    pub not_null: bool,
    /// Which encodings its pages may have.
    #[serde(default)]
    pub codec: Codec,
    /// What shapes its texts are; `None`: texts of any kind.
    #[serde(default)]
    pub shape: Option<Shape>,
    /// The type that its texts stand for; `None`: they are texts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declared: Option<DeclaredType>,
    /// PostgreSQL's type, if values follow its rules. A field stores them as [`ColumnType::stored`] says.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exact_type: Option<ColumnType>,
    /// The SQL expression that fills the column where a new row leaves it out; `None`: NULL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default: Option<String>,
}

/// A table's schema at one version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSchema {
    /// The id under which its rows are stored. A rewrite gives it another one.
    pub id: TableId,
    /// The id that it had before its first rewrite: see [`Self::object_id`].
    // FORMAT: docs/formats/meta.md, version 7
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_id: Option<TableId>,
    /// The database the table is in.
    pub database: DatabaseId,
    /// The present name.
    pub name: String,
    /// Grows by one with each change.
    pub version: u32,
    /// The next column id to hand out.
    pub next_column: u32,
    /// In the order of `SELECT *`.
    pub columns: Vec<Column>,
    /// Whether rows have no key, so that each is kept. Else `time` and the tags are the key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keyless: bool,
    /// What it is besides or instead of a series table. An ordinary table and a sequence have no `columns`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relation: Option<Box<Relation>>,
    /// The name that `CONSTRAINT name PRIMARY KEY` gave the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_name: Option<String>,
    /// The id under which its series are hashed to shards, if it was restored under another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placed_as: Option<TableId>,
    /// What COMMENT ON has said.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub comments: Comments,
    /// The checks and the retention of a series table. Other tables have theirs in `relation`.
    #[serde(default, skip_serializing_if = "SeriesRules::is_empty")]
    pub rules: SeriesRules,
}

/// Which rows a series table takes, how long it keeps them, and what names a device.
// FORMAT: docs/formats/meta.md, version 6
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SeriesRules {
    /// Its CHECK constraints.
    pub checks: Vec<Check>,
    /// The length of a chunk, if one was set.
    pub chunk_ns: Option<i64>,
    /// The interval after which its retention policy drops a chunk.
    pub drop_after: Option<String>,
    /// The columns of the option `series`, which name a device.
    // FORMAT: docs/formats/meta.md, version 7
    #[serde(skip_serializing_if = "Option::is_none")]
    pub series: Option<Vec<String>>,
}

impl SeriesRules {
    /// Returns whether nothing is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl TableSchema {
    /// What the name of each copy begins with.
    pub const COPY_PREFIX: &str = "__rewrite_";

    /// Returns the name of a *copy*: a series table that a job fills ahead of the commit that names it.
    pub fn copy_name(id: TableId, node: NodeId, start: u64) -> String {
        format!("{}{}_{}_{start}", Self::COPY_PREFIX, id.0, node.0)
    }

    /// Returns the id that clients know it by. Unlike [`Self::id`], it outlasts rewrites.
    pub fn object_id(&self) -> TableId {
        self.first_id.unwrap_or(self.id)
    }

    /// Returns whether it is a [copy](Self::copy_name).
    pub fn is_copy(&self) -> bool {
        let Some(numbers) = self.name.strip_prefix(Self::COPY_PREFIX) else { return false };
        let numbers: Vec<_> = numbers.split('_').map(str::parse::<u64>).collect();
        matches!(numbers[..], [Ok(id), Ok(_), _, ..] if id == u64::from(self.id.0))
            && self.is_series()
    }

    /// Returns whether its rows are series.
    pub fn is_series(&self) -> bool {
        matches!(
            self.relation.as_deref(),
            None | Some(Relation::Undecided(_) | Relation::Hypertable(_))
        )
    }

    /// Returns its settings if it is a hypertable.
    pub fn hypertable(&self) -> Option<&Hypertable> {
        match self.relation.as_deref()? {
            Relation::Hypertable(table) => Some(table),
            _ => None,
        }
    }

    /// Returns its definition if it is an ordinary table or a hypertable.
    pub fn definition(&self) -> Option<&OrdinaryTable> {
        self.ordinary().or(self.hypertable().map(|table| &table.definition))
    }

    /// Returns whether it is a series table and no hypertable.
    pub fn is_plain_series(&self) -> bool {
        self.is_series() && self.hypertable().is_none()
    }

    /// Returns the definition of a table of any kind. That of a plain series table is derived: it
    /// has the table's column ids, types that hold all its values, and no index for its key.
    pub fn as_defined(&self) -> Option<Cow<'_, OrdinaryTable>> {
        if !self.is_plain_series() {
            return self.definition().map(Cow::Borrowed);
        }
        Some(Cow::Owned(OrdinaryTable {
            next_space: 1,
            next_column: self.next_column,
            columns: self.columns.iter().map(Column::as_defined).collect(),
            checks: self.rules.checks.clone(),
            ..OrdinaryTable::default()
        }))
    }

    /// Returns the CHECK constraints of a table of any kind.
    pub fn checks(&self) -> &[Check] {
        self.definition().map_or(&self.rules.checks, |table| &table.checks)
    }

    /// Returns the length of a chunk of a series table or a hypertable.
    pub fn chunk_ns(&self) -> i64 {
        let own = self.hypertable().map(|table| table.chunk_ns);
        own.or(self.rules.chunk_ns).unwrap_or(DEFAULT_CHUNK_NS)
    }

    /// Returns the age at which its retention policy drops a chunk, if it has a policy.
    pub fn drop_after(&self) -> Option<&str> {
        self.hypertable().map_or(&self.rules.drop_after, |table| &table.drop_after).as_deref()
    }

    /// Returns the columns that name a series in `consumption` and its relatives, if it declares them.
    pub fn declared_series(&self) -> Option<Vec<String>> {
        let Some(table) = self.hypertable() else { return self.rules.series.clone() };
        Some(table.names(table.series.as_ref()?).into_iter().map(str::to_owned).collect())
    }

    /// Sets what it is. The columns of a hypertable follow from that.
    pub fn define(&mut self, relation: Relation) {
        (self.columns, self.keyless) = match &relation {
            Relation::Hypertable(table) => {
                self.next_column = table.definition.next_column;
                (table.columns(), !table.layout.is_keyed)
            }
            _ => (Vec::new(), false),
        };
        self.relation = Some(Box::new(relation));
        self.rules = SeriesRules::default();
    }

    /// Returns the name of the time column of a series table.
    pub fn time_name(&self) -> &str {
        let time = self.columns.iter().find(|column| column.kind == ColumnKind::Time);
        time.map_or("time", |column| &column.name)
    }

    /// Returns whether it is a hypertable whose time is a number, and no instant.
    pub fn has_integer_time(&self) -> bool {
        self.hypertable().is_some_and(Hypertable::has_integer_time)
    }

    /// Returns its definition if it is an ordinary table.
    pub fn ordinary(&self) -> Option<&OrdinaryTable> {
        match self.relation.as_deref()? {
            Relation::Table(table) => Some(table),
            _ => None,
        }
    }

    /// Returns the columns that CREATE TABLE declared, if it is [undecided](Relation::Undecided).
    pub fn declared(&self) -> Option<&OrdinaryTable> {
        match self.relation.as_deref()? {
            Relation::Undecided(table) => Some(table),
            _ => None,
        }
    }

    /// Returns the names of its indexes, which no other relation of the database may have.
    pub fn index_names(&self) -> impl Iterator<Item = &str> {
        let indexes = self.definition().into_iter().flat_map(|table| &table.indexes);
        indexes.filter(|index| index.kind != IndexKind::Hidden).map(|index| index.name.as_str())
    }

    /// Returns what can have a comment, each with a number that a change of its name keeps.
    pub fn commentable(&self) -> Vec<(Commented, u32)> {
        let mut all = vec![(Commented::Itself, 0)];
        let Some(table) = self.as_defined() else { return all };
        all.extend(table.columns.iter().map(|one| (Commented::Column(one.name.clone()), one.id.0)));
        for index in table.indexes.iter().filter(|index| index.kind != IndexKind::Hidden) {
            all.push((Commented::Index(index.name.clone()), index.id.0));
            if index.kind.is_constraint() {
                all.push((Commented::Constraint(index.name.clone()), index.id.0));
            }
        }
        let checks = table.own_checks().map(|check| (&check.name, check.id));
        let others = checks.chain(table.foreign_keys.iter().map(|key| (&key.name, key.id)));
        all.extend(others.map(|(name, id)| (Commented::Constraint(name.clone()), id.0)));
        all
    }

    /// Returns its definition if it is a sequence.
    pub fn sequence(&self) -> Option<&Sequence> {
        match self.relation.as_deref()? {
            Relation::Sequence(sequence) => Some(sequence),
            _ => None,
        }
    }

    /// Returns the column of a name.
    pub fn column(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| column.name == name)
    }

    /// Returns whether the table has a key of this name, given or by default.
    pub fn is_key_named(&self, name: &str) -> bool {
        match &self.key_name {
            Some(given) => given == name,
            None => !self.keyless && name.strip_suffix("_pkey") == Some(self.name.as_str()),
        }
    }

    /// Returns the tags in order.
    pub fn tags(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| column.kind == ColumnKind::Tag)
    }

    /// Returns the fields in order, each with its type.
    pub fn fields(&self) -> impl Iterator<Item = (&Column, ValueType)> {
        self.columns.iter().filter_map(|column| match column.kind {
            ColumnKind::Field(value_type) => Some((column, value_type)),
            ColumnKind::Time | ColumnKind::Tag => None,
        })
    }

    /// Returns the fields that InfluxDB's languages see, which call the time column `time`, each with
    /// the type that they see.
    pub fn measured_fields(&self) -> impl Iterator<Item = (&Column, ValueType)> {
        let fields = self.fields().filter(|(column, _)| column.name != "time");
        fields.map(|(column, stored)| match &column.exact_type {
            Some(ColumnType::Numeric(_) | ColumnType::FreeNumeric(_)) => (column, ValueType::F64),
            _ if column.stores_its_values() => (column, stored),
            _ => (column, ValueType::Str),
        })
    }

    /// Returns whether it has a check, a column with a default, or a field that refuses NULL.
    pub fn has_constraints(&self) -> bool {
        !self.checks().is_empty()
            || self.columns.iter().any(|column| {
                column.default.is_some()
                    || (column.not_null && matches!(column.kind, ColumnKind::Field(_)))
            })
    }

    /// Returns the columns that refuse NULL or have a default now, but did not when rows were made for an older version.
    /// The time column stands for a new check, and for any new constraint or trigger of a hypertable.
    pub fn stricter_than<'a>(&'a self, old: &'a Self) -> impl Iterator<Item = &'a Column> {
        let changed = if self.version > old.version { self.columns.as_slice() } else { &[] };
        let is_constrained = |(new, old): (&Hypertable, _)| new.is_stricter_than(old);
        changed.iter().filter(move |new| match old.columns.iter().find(|old| old.id == new.id) {
            _ if new.kind == ColumnKind::Time => {
                self.checks().iter().any(|new| old.checks().iter().all(|old| old.id != new.id))
                    || self.hypertable().zip(old.hypertable()).is_some_and(is_constrained)
            }
            Some(old) => new.not_null && !old.not_null,
            None => new.not_null || new.default.is_some(),
        })
    }

    /// Returns the Arrow schema that rows are stored in.
    pub fn arrow(&self) -> SchemaRef {
        let fields: Vec<Field> = self.columns.iter().map(Column::arrow).collect();
        SchemaRef::new(Schema::new(fields))
    }
}

impl Column {
    /// Returns it as a column of a definition, with a type that holds all its values.
    pub fn as_defined(&self) -> OrdinaryColumn {
        let widest = match (self.kind, self.declared) {
            (ColumnKind::Time, _) => ColumnType::TimestampTz,
            (_, Some(DeclaredType::Date)) => ColumnType::Date,
            (_, Some(DeclaredType::Uuid)) => ColumnType::Uuid,
            (ColumnKind::Field(ValueType::I64), _) | (_, Some(DeclaredType::Integer)) => {
                ColumnType::I64
            }
            (ColumnKind::Field(ValueType::U64), _) => ColumnType::Numeric(Some((20, 0))),
            (ColumnKind::Field(ValueType::F64), _) => ColumnType::F64,
            (ColumnKind::Field(ValueType::Bool), _) => ColumnType::Bool,
            (ColumnKind::Field(ValueType::Str) | ColumnKind::Tag, None) => ColumnType::Text,
        };
        OrdinaryColumn {
            id: self.id,
            name: self.name.clone(),
            column_type: self.exact_type.clone().unwrap_or(widest),
            not_null: self.not_null,
            default: self.default.clone().map(ColumnDefault::Expression),
            missing: None,
            second_digits: None,
            collation: None,
            domain: None,
        }
    }

    /// Returns whether a stored number or truth value is the value itself, unlike a date or a scaled `numeric`.
    pub fn stores_its_values(&self) -> bool {
        self.exact_type.as_ref().is_none_or(|exact| {
            exact.is_integer()
                || matches!(exact, ColumnType::F32 | ColumnType::F64 | ColumnType::Bool)
        })
    }

    /// Returns the type as SQL spells it.
    pub fn sql(&self) -> String {
        if let Some(exact) = &self.exact_type {
            return exact.sql();
        }
        match (self.kind, self.shape) {
            _ if self.declared == Some(DeclaredType::Integer) => "BIGINT".to_owned(),
            _ if self.declared == Some(DeclaredType::Date) => "DATE".to_owned(),
            _ if self.declared == Some(DeclaredType::Uuid) => "UUID".to_owned(),
            (_, Some(shape)) => format!("GEOMETRY({}, 0)", shape.name()),
            (ColumnKind::Time, None) => "TIMESTAMP".to_owned(),
            (ColumnKind::Tag, None) => "STRING".to_owned(),
            (ColumnKind::Field(value_type), None) => value_type.sql().to_owned(),
        }
    }

    /// Returns the Arrow field rows of this column are held in.
    pub fn arrow(&self) -> Field {
        match self.kind {
            ColumnKind::Time => Field::new(&self.name, time_type(), false),
            // Also where NULL is refused: rows from before the constraint may have one.
            ColumnKind::Tag => Field::new(&self.name, DataType::Utf8, true),
            ColumnKind::Field(value_type) => Field::new(&self.name, value_type.arrow(), true),
        }
    }
}

/// Returns the Arrow type of `time`: an instant in UTC, to the nanosecond.
pub fn time_type() -> DataType {
    DataType::Timestamp(TimeUnit::Nanosecond, Some(TIME_ZONE.into()))
}

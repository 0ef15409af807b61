//! What a receiver must know of a table: its columns, their types, and its key.
// FORMAT: docs/formats/feeds.md, v1

use std::collections::{BTreeMap, HashMap};

use datafusion::arrow::datatypes::Field;
use model::ordinary::{ColumnType, OrdinaryColumn};
use model::{Codec, Column, ColumnId, ColumnKind, DeclaredType, TableId, TableSchema, ValueType};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TableShape {
    pub(crate) name: String,
    pub(crate) kind: TableKind,
    pub(crate) columns: Vec<ColumnShape>,
    /// The columns by which a delete names rows.
    pub(crate) key: Vec<String>,
    /// Whether several rows may be equal in those.
    pub(crate) is_keyless: bool,
    /// Only in a body.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<Origin>,
}

/// What a table is at its sender, whatever it and its columns are called.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// It changes when the sender's database is restored or loses rows.
    pub(crate) epoch: u64,
    /// The table's id, and those that it had before rewrites.
    pub(crate) ids: Vec<TableId>,
    /// The columns of the key, up to the tags.
    pub(crate) key: Vec<ColumnId>,
    /// What the subscription adds to each row.
    pub(crate) tags: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TableKind {
    Series,
    Hypertable,
    Ordinary,
}

/// A column. Those of an ordinary table are fields with an exact type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ColumnShape {
    pub(crate) name: String,
    pub(crate) kind: ColumnKind,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) declared: Option<DeclaredType>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) exact_type: Option<ColumnType>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) geometry: Option<model::Shape>,
}

impl TableShape {
    pub(crate) fn of(table: &TableSchema) -> Self {
        let name = table.name.clone();
        if let Some(ordinary) = table.ordinary() {
            let columns: Vec<_> = ordinary.columns.iter().map(ColumnShape::of_ordinary).collect();
            let places: Vec<_> = match ordinary.primary_key() {
                Some(key) => key.leading_columns().filter_map(|id| ordinary.position(id)).collect(),
                None => (0..columns.len()).collect(),
            };
            let key = places.into_iter().map(|at| columns[at].name.clone()).collect();
            return Self {
                name,
                kind: TableKind::Ordinary,
                columns,
                key,
                is_keyless: ordinary.primary_key().is_none(),
                origin: None,
            };
        }
        let columns: Vec<_> = table.columns.iter().map(ColumnShape::of_series).collect();
        let key =
            columns.iter().filter(|one| !one.is_field()).map(|one| one.name.clone()).collect();
        let kind =
            if table.hypertable().is_some() { TableKind::Hypertable } else { TableKind::Series };
        Self { name, kind, columns, key, is_keyless: table.keyless, origin: None }
    }

    pub(crate) fn column(&self, name: &str) -> Option<&ColumnShape> {
        self.columns.iter().find(|column| column.name == name)
    }

    pub(crate) fn time(&self) -> Option<&ColumnShape> {
        self.columns.iter().find(|column| column.kind == ColumnKind::Time)
    }

    pub(crate) fn has_integer_time(&self) -> bool {
        self.time().is_some_and(|time| time.column_type().is_integer())
    }

    /// Adds a column of text to the key.
    pub(crate) fn add_tag(&mut self, name: &str) {
        let has_tags = self.kind == TableKind::Hypertable
            || (self.kind == TableKind::Series && !self.is_keyless);
        let kind = if has_tags { ColumnKind::Tag } else { ColumnKind::Field(ValueType::Str) };
        let exact_type = (self.kind != TableKind::Series).then_some(ColumnType::Text);
        self.columns.push(ColumnShape {
            name: name.to_owned(),
            kind,
            declared: None,
            exact_type,
            geometry: None,
        });
        self.key.push(name.to_owned());
    }
}

impl ColumnShape {
    pub(crate) fn is_field(&self) -> bool {
        matches!(self.kind, ColumnKind::Field(_))
    }

    /// Returns the type of its values in a body.
    pub(crate) fn value_type(&self) -> ValueType {
        match self.kind {
            ColumnKind::Time => ValueType::I64,
            ColumnKind::Tag => ValueType::Str,
            ColumnKind::Field(value_type) => value_type,
        }
    }

    /// Returns the field that queries give for it.
    pub(crate) fn field(&self) -> Field {
        let Self { name, kind, declared, exact_type, geometry } = self.clone();
        let (id, codec) = (ColumnId::default(), Codec::Default);
        values::declared::field(&Column {
            id,
            name,
            kind,
            not_null: false,
            codec,
            shape: geometry,
            declared,
            exact_type,
            default: None,
        })
    }

    /// Returns its type in an ordinary table or a hypertable.
    pub(crate) fn column_type(&self) -> ColumnType {
        self.exact_type.clone().unwrap_or(match (self.declared, self.value_type()) {
            _ if self.kind == ColumnKind::Time => ColumnType::TimestampTz,
            (Some(DeclaredType::Date), _) => ColumnType::Date,
            (Some(DeclaredType::Uuid), _) => ColumnType::Uuid,
            (Some(DeclaredType::Integer), _) | (_, ValueType::I64) => ColumnType::I64,
            (_, ValueType::U64) => ColumnType::Numeric(Some((20, 0))),
            (_, ValueType::F64) => ColumnType::F64,
            (_, ValueType::Bool) => ColumnType::Bool,
            (_, ValueType::Str) => ColumnType::Text,
        })
    }

    fn of_series(column: &Column) -> Self {
        let exact_type = column.exact_type.as_ref().map(without_enums);
        let kind = match (column.kind, &exact_type) {
            (ColumnKind::Field(_), Some(exact)) => ColumnKind::Field(sent_type(exact)),
            (kind, _) => kind,
        };
        Self {
            name: column.name.clone(),
            kind,
            declared: column.declared,
            exact_type,
            geometry: column.shape,
        }
    }

    fn of_ordinary(column: &OrdinaryColumn) -> Self {
        let (kind, exact_type) = (
            ColumnKind::Field(sent_type(&column.column_type)),
            Some(without_enums(&column.column_type)),
        );
        Self { name: column.name.clone(), kind, declared: None, exact_type, geometry: None }
    }
}

/// Returns the type in which a body has the values of a field.
pub(crate) fn sent_type(exact: &ColumnType) -> ValueType {
    match exact {
        ColumnType::WideTimestamp | ColumnType::WideTimestampTz => ValueType::Str,
        _ => exact.stored(),
    }
}

pub(crate) fn column_names(table: &TableSchema) -> HashMap<ColumnId, &str> {
    match table.ordinary() {
        Some(it) => it.columns.iter().map(|one| (one.id, one.name.as_str())).collect(),
        None => table.columns.iter().map(|one| (one.id, one.name.as_str())).collect(),
    }
}

pub(crate) fn column_ids(table: &TableSchema, names: &[String]) -> Vec<ColumnId> {
    let ids: HashMap<_, _> = column_names(table).into_iter().map(|(id, name)| (name, id)).collect();
    names.iter().map_while(|name| ids.get(name.as_str()).copied()).collect()
}

/// Returns a type that every database has.
pub(crate) fn without_enums(column_type: &ColumnType) -> ColumnType {
    match column_type {
        ColumnType::Enum(_) => ColumnType::Text,
        ColumnType::Array(element) => ColumnType::Array(Box::new(without_enums(element))),
        other => other.clone(),
    }
}

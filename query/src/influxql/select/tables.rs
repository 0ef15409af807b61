//! Finds the tables that a SELECT names, and their tags and fields by the names that writers gave them.

use std::collections::BTreeSet;
use std::sync::Arc;

use influxql::{DataType, Measurement, Select, Table};
use model::ordinary::ColumnType;
use model::{Column, ColumnKind, TableSchema, ValueType};
use runtime::access::{Need, Object};
use session::Session;
use sql::fragment::Fragment;
use values::error::Result;

use crate::influxql::policies;

/// The tables of a statement.
#[derive(Default)]
pub(super) struct Tables {
    /// What the planner knows of them.
    pub(super) schemas: Vec<Table>,
    /// The same tables as they are stored.
    pub(super) stored: Vec<StoredTable>,
}

pub(crate) struct StoredTable {
    pub(crate) database: String,
    pub(crate) schema: Arc<TableSchema>,
}

impl Tables {
    /// A table that may not be read is an error if it is named, and left out if a pattern matches it.
    pub(super) async fn find(session: &Session, select: &Select) -> Result<Self> {
        let mut tables = Self::default();
        let mut seen = BTreeSet::new();
        let mut is_refreshed = false;
        for source in select.measurements() {
            let database = policies::resolve(session, &source.database, Some(&source.policy))?;
            let mut found = readable(session, &database, source)?;
            if found.is_empty() && !std::mem::replace(&mut is_refreshed, true) {
                // Another node may just have created it.
                session.database().meta().refresh().await;
                found = readable(session, &database, source)?;
            }
            if found.is_empty() {
                session.check(Need::Read(Object::database(database.id)))?;
            }
            for schema in found {
                if seen.insert((&source.database, &source.policy, schema.id)) {
                    tables.schemas.push(planned(source, &schema));
                    tables.stored.push(StoredTable { database: database.name.clone(), schema });
                }
            }
        }
        Ok(tables)
    }
}

impl StoredTable {
    /// Returns the table's name in SQL.
    pub(super) fn name(&self) -> Fragment {
        session::planning::measurement::source(&self.database, &self.schema)
    }

    /// Returns the SQL for the tag with a key.
    pub(super) fn tag(&self, key: &str) -> Fragment {
        self.column(key, self.schema.tags())
    }

    /// Returns the SQL for the field with a key.
    pub(super) fn field(&self, key: &str) -> Fragment {
        self.column(key, self.schema.measured_fields().map(|(column, _)| column))
    }

    /// Returns the names in SQL of all tags.
    pub(super) fn all_tags(&self) -> Vec<Fragment> {
        self.schema.tags().map(|tag| Fragment::name(&tag.name)).collect()
    }

    /// Returns whether some of these times are downsampled.
    pub(crate) fn has_history(&self, session: &Session, times: influxql::TimeRange) -> bool {
        session
            .last_downsampled_time(
                &self.schema,
                model::TimeRange { min: times.min, max: times.max },
            )
            .is_some()
    }

    /// Returns whether a series has at most one row for each time.
    pub(crate) fn has_key(&self) -> bool {
        !self.schema.keyless
    }

    fn column<'a>(&self, key: &str, mut columns: impl Iterator<Item = &'a Column>) -> Fragment {
        let found = columns
            .find(|column| column.name.starts_with(key) && key_of(&self.schema, column) == key);
        let name = Fragment::name(found.map_or(key, |column| &column.name));
        if found.is_some_and(needs_cast_to_text) { name.clause("CAST({0} AS text)") } else { name }
    }
}

/// Returns whether SQL gives a column another type than `text`, although InfluxQL sees the texts
/// that it is stored as: those of BIGINT, DATE or UUID, labels of an enum, or `char` without padding.
pub(crate) fn needs_cast_to_text(column: &Column) -> bool {
    let is_exact = matches!(column.exact_type, Some(ColumnType::Enum(_) | ColumnType::Char(_)));
    column.declared.is_some() || (is_exact && column.kind == ColumnKind::Tag)
}

fn readable(
    session: &Session,
    database: &meta::Database,
    source: &Measurement,
) -> Result<Vec<Arc<TableSchema>>> {
    let catalog = session.catalog();
    let check = |table: &TableSchema| {
        session.check(Need::Read(Object::table(database.id, table.id)))?;
        values::declared::check_instants(table, "InfluxQL")
    };
    if source.pattern.is_none() {
        let table = session::partitions::measurement(&catalog, database.id, &source.name)?;
        return table.into_iter().map(|table| check(table).map(|()| Arc::clone(table))).collect();
    }
    let tables = catalog.tables(database.id);
    Ok(tables
        .filter(|table| source.matches(&table.name) && check(table).is_ok())
        .cloned()
        .collect())
}

pub(crate) fn planned(source: &Measurement, schema: &TableSchema) -> Table {
    let data_type = |value_type| match value_type {
        ValueType::F64 => DataType::Float,
        ValueType::I64 => DataType::Integer,
        ValueType::U64 => DataType::Unsigned,
        ValueType::Str => DataType::String,
        ValueType::Bool => DataType::Boolean,
    };
    let key = |column| key_of(schema, column).to_owned();
    let mut table = Table {
        database: source.database.clone(),
        policy: source.policy.clone(),
        name: schema.name.clone(),
        tags: schema.tags().map(key).collect(),
        fields: schema
            .measured_fields()
            .map(|(column, stored)| (key(column), data_type(stored)))
            .collect(),
    };
    table.tags.sort();
    table.fields.sort();
    table
}

/// Returns a column's key. Line protocol adds a suffix where a tag and a field have the same key.
pub(crate) fn key_of<'a>(schema: &TableSchema, column: &'a Column) -> &'a str {
    let is_tag = column.kind == ColumnKind::Tag;
    let short = column.name.strip_suffix(if is_tag { "::tag" } else { "::field" });
    let is_free = |short: &&str| match schema.column(short).map(|other| other.kind) {
        Some(ColumnKind::Tag) => !is_tag,
        Some(ColumnKind::Field(_)) => is_tag,
        Some(ColumnKind::Time) => false,
        None => true,
    };
    short.filter(is_free).unwrap_or(&column.name)
}

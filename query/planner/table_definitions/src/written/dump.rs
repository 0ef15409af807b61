//! The statements that make the ordinary tables and the sequences of a database, and the lines of DESCRIBE TABLE.
//!
//! The statements may be run again. Foreign keys come last, so that tables may refer to each other.

use std::collections::HashMap;

use meta::Catalog;
use model::hypertable::Hypertable;
use model::ordinary::{ColumnDefault, IndexKind, OrdinaryColumn, OrdinaryTable, Sequence};
use model::partitions::Strategy;
use model::user_type::UserType;
use model::{DatabaseId, TableId, TableSchema};
use values::quoting;

use super::{Writer, generation, keeping_mark, listed_type, next_value};

/// The `last_value` and `is_called` of sequences.
pub type Numbers = HashMap<TableId, (i64, bool)>;

/// Returns the statements, in the order in which they must run.
pub fn statements(catalog: &Catalog, database: DatabaseId, numbers: &Numbers) -> Vec<String> {
    let relations = || catalog.relations(database).filter(|one| catalog.snapshot(one.id).is_none());
    let tables = || relations().filter_map(|one| Some((one, one.definition()?)));
    let sequences = || relations().filter_map(|one| Some((one, one.sequence()?)));
    let defaults = tables().flat_map(|(_, table)| &table.columns).flat_map(|one| &one.default);
    let identities = defaults.filter(|default| generation(default).is_some());
    let identities: Vec<TableId> = identities.filter_map(ColumnDefault::sequence).collect();
    let separate = || sequences().filter(|(one, _)| !identities.contains(&one.id));
    let mut lines = Vec::new();
    for (one, sequence) in separate() {
        let (name, of_type) = (full_name(catalog, one.id), sequence.column_type.sql());
        lines.push(format!(
            "CREATE SEQUENCE IF NOT EXISTS {name} AS {of_type} {}",
            options(sequence)
        ));
    }
    for (one, table) in tables() {
        table_statements(catalog, one.id, table, &mut lines);
    }
    for (one, sequence) in separate() {
        if let Some((owner, column)) = sequence.owner
            && let Some(table) = ordinary(catalog, owner)
        {
            let (name, owner) = (full_name(catalog, one.id), full_name(catalog, owner));
            let column = writer(table).columns([column]);
            lines.push(format!("ALTER SEQUENCE {name} OWNED BY {owner}.{column}"));
        }
    }
    for (one, sequence) in sequences() {
        let unused = (sequence.start, false);
        if let Some((value, is_called)) = numbers.get(&one.id).filter(|state| **state != unused) {
            // A sequence that is in use there is not set back.
            let name = full_name(catalog, one.id);
            let set = format!("setval({}, {value}, {is_called})", quoting::text(&name));
            lines.push(format!("SELECT {set} FROM {name} WHERE NOT is_called"));
        }
    }
    for (one, table) in relations().filter_map(|one| Some((one, one.as_defined()?))) {
        later_parts(catalog, one.id, &table, &mut lines);
    }
    lines
}

/// Returns the statements that make one table with its indexes and foreign keys.
pub fn statements_of_table(catalog: &Catalog, table: &TableSchema) -> Vec<String> {
    let (id, mut lines) = (table.id, Vec::new());
    if let Some(defined) = table.definition() {
        table_statements(catalog, id, defined, &mut lines);
    } else {
        let (name, rest) = (full_name(catalog, id), super::series::definition(table));
        lines.push(format!("CREATE TABLE IF NOT EXISTS {name} {rest}"));
    }
    later_parts(catalog, id, &table.as_defined().unwrap_or_default(), &mut lines);
    lines
}

/// Returns the statement that makes a type of a database.
pub fn statement_of_type(catalog: &Catalog, database: &str, own: &UserType) -> String {
    let name = quoting::dotted(&[database.to_owned(), own.name.clone()]);
    let written = |column| column_type(catalog, column, |text| keeping_mark(text, |_| None));
    if let Some((value, table)) = own.domain() {
        let parts: Vec<_> = [written(value)].into_iter().chain(valid_checks(table)).collect();
        return format!("CREATE DOMAIN IF NOT EXISTS {name} AS {}", parts.join(" "));
    }
    let (kind, parts): (_, Vec<_>) = match own.fields() {
        Some(fields) => (
            "",
            fields
                .iter()
                .map(|one| format!("{} {}", quoting::name(&one.name), written(one)))
                .collect(),
        ),
        None => ("ENUM ", own.labels.iter().map(|label| quoting::text(label)).collect()),
    };
    format!("CREATE TYPE IF NOT EXISTS {name} AS {kind}({})", parts.join(", "))
}

/// Returns the options of CREATE TABLE that make a hypertable again.
pub fn hypertable_options(table: &Hypertable) -> Vec<(String, String)> {
    let length = match table.has_integer_time() {
        true => table.chunk_ns.to_string(),
        false => format!("{} microseconds", table.chunk_ns / 1_000),
    };
    let mut options = vec![
        ("hypertable", "true".to_owned()),
        ("partition_column", table.names(&[table.time]).concat()),
        ("chunk_interval", length),
    ];
    for (option, ids) in [("segmentby", &table.segment_by), ("series", &table.series)] {
        options.extend(ids.as_ref().map(|ids| {
            let names: Vec<String> = table.names(ids).into_iter().map(quoting::name).collect();
            (option, names.join(", "))
        }));
    }
    options
        .extend(crate::define::indexed_tag(table).map(|tag| ("indexed_series", tag.name.clone())));
    options.extend(table.drop_after.clone().map(|age| ("drop_after", age)));
    // Dimensions name columns by their ids, which a restore does not keep. The other is no option.
    let unlisted = [crate::listed_options::DIMENSIONS, crate::define::implied::NULLABLE_TIME];
    let others = table.options.iter().filter(|(name, _)| !unlisted.contains(&name.as_str()));
    options.extend(others.map(|(name, value)| (name.as_str(), value.clone())));
    options.into_iter().map(|(name, value)| (format!("timescaledb.{name}"), value)).collect()
}

/// Returns the name, the type with its constraints, and the kind of each column.
pub fn described(catalog: &Catalog, table: &OrdinaryTable) -> Vec<[String; 3]> {
    let line = |column: &OrdinaryColumn| {
        let written = column_type(catalog, column, |text| writer(table).expression(text));
        [column.name.clone(), written, column_kind(table, column).to_owned()]
    };
    table.columns.iter().map(line).collect()
}

/// Returns what stands where a series table has TIME, TAG or FIELD.
pub fn column_kind(table: &OrdinaryTable, column: &OrdinaryColumn) -> &'static str {
    let key = table.primary_key();
    let is_key = key.is_some_and(|key| key.leading_columns().any(|id| id == column.id));
    if is_key { "KEY" } else { "COLUMN" }
}

fn writer(table: &OrdinaryTable) -> Writer<'_> {
    Writer { table, is_plain: |_| false, is_pretty: true }
}

fn ordinary(catalog: &Catalog, id: TableId) -> Option<&OrdinaryTable> {
    catalog.table_by_id(id)?.definition()
}

fn full_name(catalog: &Catalog, id: TableId) -> String {
    let name = |relation: &TableSchema| {
        let database = catalog.database_by_id(relation.database)?;
        Some(format!("{}.{}", quoting::name(&database.name), quoting::name(&relation.name)))
    };
    catalog.table_by_id(id).and_then(|relation| name(relation)).unwrap_or_default()
}

fn options(sequence: &Sequence) -> String {
    let Sequence { start, increment, min, max, cycles, .. } = sequence;
    let cycle = if *cycles { " CYCLE" } else { "" };
    format!("START WITH {start} INCREMENT BY {increment} MINVALUE {min} MAXVALUE {max}{cycle}")
}

fn column_type(
    catalog: &Catalog,
    column: &OrdinaryColumn,
    expression: impl Fn(&str) -> String,
) -> String {
    let default = column.own_default().map(|default| match default {
        ColumnDefault::Expression(text) => format!(" DEFAULT {}", expression(text)),
        ColumnDefault::Generated(text) => {
            format!(" GENERATED ALWAYS AS ({}) STORED", expression(text))
        }
        ColumnDefault::Serial(id) => format!(" DEFAULT {}", next_value(&full_name(catalog, *id))),
        ColumnDefault::Identity { .. } => {
            format!(" GENERATED {} AS IDENTITY", generation(default).unwrap_or_default())
        }
    });
    let not_null = if column.not_null { " NOT NULL" } else { "" };
    let written = match column.domain {
        Some(_) => column.declared_type().sql(),
        None => {
            let column_type = listed_type(&column.column_type);
            with_type_schema(OrdinaryColumn { column_type, ..column.clone() }.type_sql())
        }
    };
    let collation =
        column.collation.as_ref().map(|name| format!(" COLLATE {}", quoting::name(name)));
    let written = written + &collation.unwrap_or_default();
    format!("{written}{not_null}{}", default.unwrap_or_default())
}

/// Qualifies `geometry(Point)`, which may mean the type of well-known texts without its schema.
pub(super) fn with_type_schema(written: String) -> String {
    let is_ambiguous = written.starts_with("geometry(") && !written.contains(',');
    if is_ambiguous { format!("public.{written}") } else { written }
}

/// Returns the clause of CREATE TABLE that makes a hypertable again.
pub fn hypertable_clause(table: &Hypertable) -> String {
    let option = |(name, value): (String, String)| format!("{name} = {}", quoting::text(&value));
    let options: Vec<String> = hypertable_options(table).into_iter().map(option).collect();
    format!("WITH ({})", options.join(", "))
}

fn table_statements(
    catalog: &Catalog,
    id: TableId,
    table: &OrdinaryTable,
    lines: &mut Vec<String>,
) {
    let (name, writer) = (full_name(catalog, id), writer(table));
    let column = |column: &OrdinaryColumn| {
        let written = column_type(catalog, column, |text| writer.expression(text));
        let text = format!("{} {written}", writer.name(&column.name));
        if let Some(ColumnDefault::Identity { sequence: id, .. }) = column.default
            && let Some(sequence) = catalog.table_by_id(id).and_then(|one| one.sequence())
        {
            return format!(
                "{text} (SEQUENCE NAME {} {})",
                full_name(catalog, id),
                options(sequence)
            );
        }
        text
    };
    let keys =
        table.indexes.iter().filter_map(|one| Some((&one.name, writer.key_constraint(one)?)));
    let keys = keys.map(|(name, text)| format!("CONSTRAINT {} {text}", writer.name(name)));
    let parts: Vec<String> =
        table.columns.iter().map(column).chain(keys).chain(valid_checks(table)).collect();
    let hypertable = catalog.table_by_id(id).and_then(|one| one.hypertable());
    let kind = hypertable.map_or_else(|| "USING heap".to_owned(), hypertable_clause);
    let partitioned = table.partitioning.as_ref().zip(table.partition_key()).map(|(own, key)| {
        let strategy = if own.strategy == Strategy::Range { "RANGE" } else { "LIST" };
        format!(" PARTITION BY {strategy} ({})", writer.name(&key.name))
    });
    let (parts, partitioned) = (parts.join(", "), partitioned.unwrap_or_default());
    lines.push(format!("CREATE TABLE IF NOT EXISTS {name} ({parts}) {kind}{partitioned}"));
    index_statements(&name, table, lines);
}

/// Returns the statements that give a snapshot its key and its indexes; none for a view.
pub fn statements_of_snapshot(catalog: &Catalog, id: TableId) -> Vec<String> {
    let (name, mut lines) = (full_name(catalog, id), Vec::new());
    let Some(table) = ordinary(catalog, id) else { return lines };
    lines.extend(table.primary_key().and_then(|key| {
        let (own, text) = (quoting::name(&key.name), writer(table).key_constraint(key)?);
        Some(format!(
            "ALTER TABLE {name} DROP CONSTRAINT IF EXISTS {own}, ADD CONSTRAINT {own} {text}"
        ))
    }));
    index_statements(&name, table, &mut lines);
    lines
}

fn index_statements(name: &str, table: &OrdinaryTable, lines: &mut Vec<String>) {
    let writer = writer(table);
    for index in &table.indexes {
        let kind = match index.kind {
            IndexKind::Plain => "INDEX",
            IndexKind::Unique => "UNIQUE INDEX",
            IndexKind::Hidden
            | IndexKind::UniqueConstraint
            | IndexKind::Exclusion(_)
            | IndexKind::PrimaryKey => continue,
        };
        let (own, keys) = (writer.name(&index.name), writer.index(index));
        lines.push(format!("CREATE {kind} IF NOT EXISTS {own} ON {name} {keys}"));
    }
}

/// Returns the checks that stand among the columns of CREATE TABLE.
pub(super) fn valid_checks(table: &OrdinaryTable) -> impl Iterator<Item = String> {
    let (writer, valid) = (writer(table), table.own_checks().filter(|one| !one.is_unvalidated));
    valid.map(move |one| format!("CONSTRAINT {} {}", writer.name(&one.name), writer.check(one)))
}

fn later_parts(catalog: &Catalog, id: TableId, table: &OrdinaryTable, lines: &mut Vec<String>) {
    let (name, writer) = (full_name(catalog, id), writer(table));
    let database = catalog.table_by_id(id).and_then(|one| catalog.database_by_id(one.database));
    for trigger in &table.triggers {
        let function = quoting::dotted(&[
            trigger
                .function_database
                .as_ref()
                .or(database.map(|one| &one.name))
                .cloned()
                .unwrap_or_default(),
            trigger.function.clone(),
        ]);
        lines.push(format!("CREATE OR REPLACE {}", writer.trigger(trigger, [&name, &function])));
        if !trigger.is_enabled {
            lines
                .push(format!("ALTER TABLE {name} DISABLE TRIGGER {}", writer.name(&trigger.name)));
        }
    }
    let checks = table
        .checks
        .iter()
        .filter(|check| check.is_unvalidated)
        .map(|check| (&check.name, writer.check(check)));
    let keys = table.foreign_keys.iter().filter_map(|key| {
        let halves = writer.foreign_key(key, ordinary(catalog, key.parent)?);
        Some((&key.name, halves.join(&full_name(catalog, key.parent))))
    });
    for (own, text) in checks.chain(keys) {
        let own = writer.name(own);
        lines.push(format!(
            "ALTER TABLE {name} DROP CONSTRAINT IF EXISTS {own}, ADD CONSTRAINT {own} {text}"
        ));
    }
}

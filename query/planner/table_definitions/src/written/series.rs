//! The definitions of series tables that are no hypertables, as dumps and SHOW CREATE TABLE write them.

use model::ordinary::{ColumnType, OrdinaryColumn};
use model::time::MICROSECOND_NS;
use model::{Codec, Column, ColumnKind, TableSchema, ValueType};
use values::quoting;

use super::dump::{own_spelling, valid_checks};
use crate::define::undecided::lacks_time;

/// Returns what follows the name of a series table in CREATE TABLE.
///
/// A table whose tags do not all stand before its fields is made as in PostgreSQL, where the order of columns is
/// that in which they are written; so is one without a key, which has `time` among its columns.
pub fn definition(table: &TableSchema) -> String {
    // Otherwise such a field or a check would make a hypertable or an ordinary table.
    let is_exact = table.columns.iter().any(|column| column.exact_type.is_some());
    if is_exact || !table.rules.is_empty() {
        with_kind(table)
    } else {
        format!("({})", elements(table))
    }
}

/// Returns the same for an undecided table, with the types that it has if it becomes an ordinary one.
/// `None` for other tables, and if these are the types of its fields.
pub fn declared_definition(table: &TableSchema) -> Option<String> {
    use ColumnType::{Bool, F64, I64, Text};
    let columns = undecided_columns(table)?;
    let differs = columns.iter().any(|one| !matches!(one.column_type, Bool | F64 | I64 | Text));
    differs.then(|| format!("({})", declared_list(columns)))
}

/// Returns the definition for a note of `pg_dump`, if PostgreSQL's types and keys would give another table.
pub fn noted_definition(table: &TableSchema) -> Option<String> {
    if let Some(columns) = undecided_columns(table) {
        return Some(format!("({}) USING auto", declared_list(columns)));
    }
    let is_own = |column: &Column| {
        column.exact_type.is_some()
            || column.declared.is_some()
            || column.shape.is_some()
            || column.codec != Codec::Default
            || column.kind == ColumnKind::Field(ValueType::U64)
    };
    (table.columns.iter().any(is_own) || !table.rules.is_empty()).then(|| with_kind(table))
}

/// Returns the definition that names the kind of the table.
pub fn with_kind(table: &TableSchema) -> String {
    let length = table
        .rules
        .chunk_ns
        .map(|ns| format!("chunk_interval = '{} microseconds'", ns / MICROSECOND_NS));
    let age = table.drop_after().map(|age| format!("drop_after = {}", quoting::text(age)));
    let series = table.rules.series.as_ref().map(|names| {
        let names = Vec::from_iter(names.iter().map(|name| quoting::name(name)));
        format!("series = {}", quoting::text(&names.join(", ")))
    });
    let options =
        length.into_iter().chain(age).chain(series).reduce(|all, next| format!("{all}, {next}"));
    let with = options.map(|options| format!(" WITH ({options})")).unwrap_or_default();
    format!("({}) USING series{with}", elements(table))
}

/// Returns the declared columns of an undecided table without `time`, if they would make such a table again.
fn undecided_columns(table: &TableSchema) -> Option<&[OrdinaryColumn]> {
    let columns = &table.undecided().filter(|_| lacks_time(table))?.columns;
    let is_bare = |column: &OrdinaryColumn| column.default.is_none() && !column.not_null;
    columns.iter().all(is_bare).then_some(columns.as_slice())
}

fn declared_list(columns: &[OrdinaryColumn]) -> String {
    let column = |one: &OrdinaryColumn| format!("{} {}", quoting::name(&one.name), one.type_sql());
    columns.iter().map(column).collect::<Vec<_>>().join(", ")
}

fn elements(table: &TableSchema) -> String {
    let tags: Vec<&Column> = table.tags().collect();
    let named: Vec<String> = tags.iter().map(|tag| quoting::name(&tag.name)).collect();
    let fields = table.fields().map(|(field, _)| field_text(field));
    let mut parts = Vec::new();
    let rank = |column: &Column| match column.kind {
        ColumnKind::Time => 0,
        ColumnKind::Tag => 1,
        ColumnKind::Field(_) => 2,
    };
    let is_usual = table.columns.is_sorted_by_key(rank);
    let is_more = |column: &&Column| match column.kind {
        ColumnKind::Time => column.default.is_some(),
        ColumnKind::Tag => column.not_null || column.default.is_some() || column.declared.is_some(),
        // Without a tag or a key, such a field would make an ordinary table.
        ColumnKind::Field(_) => {
            tags.is_empty()
                && (column.not_null || column.default.is_some() || column.declared.is_some())
        }
    };
    if table.keyless {
        parts.extend(table.columns.iter().map(field_text));
    } else if !is_usual
        || table.key_name.is_some()
        || table.columns.iter().any(|column| is_more(&column))
    {
        let is_written =
            |one: &&Column| !is_usual || one.kind != ColumnKind::Time || one.default.is_some();
        parts.extend(table.columns.iter().filter(is_written).map(field_text));
        let key = std::iter::once("time".to_owned()).chain(named);
        let constraint = table.key_name.as_deref().map(quoting::name);
        let constraint = constraint.map(|name| format!("CONSTRAINT {name} ")).unwrap_or_default();
        parts.push(format!("{constraint}PRIMARY KEY ({})", key.collect::<Vec<_>>().join(", ")));
    } else {
        parts.extend(fields);
        if !named.is_empty() {
            parts.push(format!("TAGS({})", named.join(", ")));
        }
    }
    parts.extend(valid_checks(&table.as_defined().unwrap_or_default()));
    parts.join(", ")
}

fn field_text(column: &Column) -> String {
    let codec = match column.codec {
        Codec::Default => String::new(),
        codec => format!(" CODEC({codec})"),
    };
    let exact = column.exact_type.as_ref().map(|exact| own_spelling(exact, exact.sql()));
    let of_type = exact.unwrap_or_else(|| column.sql());
    format!("{} {of_type}{codec}{}", quoting::name(&column.name), constraints(column))
}

/// Writes what stands behind a column's type; `time` is never NULL without a word.
pub fn constraints(column: &Column) -> String {
    let not_null =
        if column.not_null && column.kind != ColumnKind::Time { " NOT NULL" } else { "" };
    let default = column.default.as_ref().map(|default| format!(" DEFAULT {default}"));
    format!("{not_null}{}", default.unwrap_or_default())
}

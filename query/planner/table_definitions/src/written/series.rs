//! The definitions of series tables that are no hypertables, as dumps and SHOW CREATE TABLE write them.

use model::time::MICROSECOND_NS;
use model::{Codec, Column, ColumnKind, TableSchema};
use sql::marks::{is_old, unmarked};
use values::quoting;

use super::dump::{valid_checks, with_type_schema};
use super::listed_type;

/// Returns what follows the name of a series table in CREATE TABLE. It has `TAGS` or `USING series`.
///
/// A table whose tags do not all stand before its fields is made as in PostgreSQL, where the order of columns is
/// that in which they are written; so is one without a key, which has `time` among its columns.
pub fn definition(table: &TableSchema) -> String {
    let has_tags = lists_only_fields(table) && table.tags().next().is_some();
    if has_tags && table.rules.is_empty() {
        format!("({})", elements(table))
    } else {
        with_kind(table)
    }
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

/// Returns whether `time` can be left out of the definition, and the tags need only their names.
fn lists_only_fields(table: &TableSchema) -> bool {
    let is_bare = |column: &Column| match column.kind {
        ColumnKind::Time => column.default.is_none(),
        ColumnKind::Tag => {
            !column.not_null && column.default.is_none() && column.declared.is_none()
        }
        ColumnKind::Field(_) => true,
    };
    !table.keyless
        && table.key_name.is_none()
        && has_usual_order(table)
        && table.columns.iter().all(is_bare)
}

/// Returns whether `time` comes first, and the tags stand before the fields.
fn has_usual_order(table: &TableSchema) -> bool {
    table.columns.is_sorted_by_key(|column| match column.kind {
        ColumnKind::Time => 0,
        ColumnKind::Tag => 1,
        ColumnKind::Field(_) => 2,
    })
}

fn elements(table: &TableSchema) -> String {
    let tags: Vec<String> = table.tags().map(|tag| quoting::name(&tag.name)).collect();
    let mut parts = Vec::new();
    if table.keyless {
        parts.extend(table.columns.iter().map(field_text));
    } else if lists_only_fields(table) {
        parts.extend(table.fields().map(|(field, _)| field_text(field)));
        if !tags.is_empty() {
            parts.push(format!("TAGS({})", tags.join(", ")));
        }
    } else {
        let is_usual = has_usual_order(table);
        let is_written =
            |one: &&Column| !is_usual || one.kind != ColumnKind::Time || one.default.is_some();
        parts.extend(table.columns.iter().filter(is_written).map(field_text));
        let key = std::iter::once("time".to_owned()).chain(tags);
        let constraint = table.key_name.as_deref().map(quoting::name);
        let constraint = constraint.map(|name| format!("CONSTRAINT {name} ")).unwrap_or_default();
        parts.push(format!("{constraint}PRIMARY KEY ({})", key.collect::<Vec<_>>().join(", ")));
    }
    parts.extend(valid_checks(&table.as_defined().unwrap_or_default()));
    parts.join(", ")
}

fn field_text(column: &Column) -> String {
    let codec = match column.codec {
        Codec::Default => String::new(),
        codec => format!(" CODEC({codec})"),
    };
    let of_type = with_type_schema(type_name(column));
    format!("{} {of_type}{codec}{}", quoting::name(&column.name), constraints(column))
}

/// Writes the type of a column.
pub fn type_name(column: &Column) -> String {
    column.exact_type.as_ref().map_or_else(|| column.sql(), |exact| listed_type(exact).sql())
}

/// Returns the default of a column as clients get it. Without a mark, it has the current rules.
pub fn shown_default(column: &Column) -> Option<&str> {
    let stored = column.default.as_deref()?;
    Some(if is_old(stored) { stored } else { unmarked(stored) })
}

/// Writes what stands behind a column's type; `time` is never NULL without a word.
pub fn constraints(column: &Column) -> String {
    let not_null =
        if column.not_null && column.kind != ColumnKind::Time { " NOT NULL" } else { "" };
    let default = shown_default(column).map(|default| format!(" DEFAULT {default}"));
    format!("{not_null}{}", default.unwrap_or_default())
}

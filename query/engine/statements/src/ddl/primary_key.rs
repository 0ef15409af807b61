//! ALTER TABLE … ADD PRIMARY KEY of a series table: a table whose key columns are tags replaces it.

use std::sync::Arc;

use futures::future::BoxFuture;
use meta::Formats;
use model::{Codec, Column, ColumnKind, TableSchema, ValueType};
use runtime::access::{Need, Object};
use session::Session;
use session::write::ordinary::atomically;
use session::write::rewrite::Rewrite;
use values::error::{Error, Result};

use super::replacement::replace;
use super::tables::require_transactions;

pub(super) async fn add_primary_key(
    session: &Arc<Session>,
    name: &[String],
    key_name: Option<&String>,
    key: &[String],
) -> Result<()> {
    let work = || -> BoxFuture<'_, _> {
        Box::pin(async move {
            let (database, old) = session.user_table(name)?;
            session.check(Need::Define(Object::database(database.id)))?;
            let columns = keyed_columns(&old, key)?;
            require_transactions(session, "ADD PRIMARY KEY")?;
            let key_name = checked_key_name(session, (&database, &old.name), key_name.cloned())?;
            let mut new =
                TableSchema { columns, keyless: false, key_name, ..TableSchema::clone(&old) };
            // Older nodes would take a table with a key for an undecided one.
            if !session.database().cluster().enable_formats(Formats::HYPERTABLES).await {
                new.relation = None;
            }
            replace(session, Rewrite { old: &old, new: &new, using: &[] }).await
        })
    };
    atomically(session, session.user_table(name)?.0.id, work).await
}

/// Returns the name to store for the key of a table: none if it is the default, which follows the table's name.
/// Refuses a name that another key was given.
pub(super) fn checked_key_name(
    session: &Session,
    (database, table): (&meta::Database, &str),
    given: Option<String>,
) -> Result<Option<String>> {
    let Some(name) = given.filter(|name| name.strip_suffix("_pkey") != Some(table)) else {
        return Ok(None);
    };
    let has_name = |other: &Arc<TableSchema>| other.key_name.as_ref() == Some(&name);
    if session.catalog().tables(database.id).any(has_name) {
        let error = Error::new("42P07", format!("relation \"{name}\" already exists"));
        return Err(error.hint("give the key another name"));
    }
    Ok(Some(name))
}

/// Returns the columns of a table in their order, with those of the key as tags.
fn keyed_columns(table: &TableSchema, key: &[String]) -> Result<Vec<Column>> {
    if !table.keyless {
        return Err(Error::new(
            "42P16",
            format!("multiple primary keys for table \"{}\" are not allowed", table.name),
        ));
    }
    for name in key {
        let missing =
            || Error::new("42703", format!("column \"{name}\" named in key does not exist"));
        let column = table.column(name).ok_or_else(missing)?;
        let fits = matches!(
            column.kind,
            ColumnKind::Time | ColumnKind::Field(ValueType::Str | ValueType::I64)
        );
        if !fits || column.shape.is_some() {
            return Err(values::types::no_tag_type(name));
        }
    }
    if !key.iter().any(|name| name == "time") {
        return Err(
            Error::unsupported("a primary key without \"time\"").hint("add time to the key")
        );
    }
    if table.fields().all(|(field, _)| key.contains(&field.name)) {
        return Err(Error::unsupported("a primary key of all columns")
            .hint("a table needs one field: add a column"));
    }
    let mut columns = table.columns.clone();
    let is_tag =
        |column: &&mut Column| column.kind != ColumnKind::Time && key.contains(&column.name);
    for tag in columns.iter_mut().filter(is_tag) {
        let is_integer = tag.kind == ColumnKind::Field(ValueType::I64);
        tag.declared = tag.declared.or(is_integer.then_some(model::DeclaredType::Integer));
        (tag.kind, tag.codec) = (ColumnKind::Tag, Codec::Default);
    }
    Ok(columns)
}

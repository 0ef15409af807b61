//! Creates the tables and columns that rows name, all in one change of the catalog.

use std::collections::BTreeMap;
use std::sync::Arc;

use meta::{AlterTable, COMMANDS_MAX, Catalog, Command, NewColumn, Privileges};
use model::{Codec, ColumnKind, RowBatch, TableSchema};
use values::error::{Error, Result};

use super::batch::{column_name, takes, value_type};
use crate::state::Session;
use model::sqlstate;
use runtime::access::{Need, Object};

/// How often the tables are looked at again when others change them meanwhile.
const ATTEMPTS: usize = 16;

/// Returns the table of each batch, with all columns that it names.
pub(super) async fn grown_tables(
    session: &Session,
    database: &meta::Database,
    batches: &[&RowBatch],
) -> Result<Vec<Arc<TableSchema>>> {
    for _ in 0..ATTEMPTS {
        let catalog = session.database().catalog();
        let mut commands = changes(session, &catalog, database, batches)?;
        if commands.is_empty() {
            let table = |batch: &&RowBatch| {
                let table = catalog.table(database.id, &batch.table).map(Arc::clone);
                table.ok_or_else(|| Error::internal("a table that is missing is created"))
            };
            return batches.iter().map(table).collect();
        }
        commands.truncate(COMMANDS_MAX);
        match session.submit_all(commands).await {
            Ok(()) => {}
            // Another writer was quicker: look again.
            Err(error)
                if [sqlstate::DUPLICATE_TABLE, sqlstate::DUPLICATE_COLUMN]
                    .contains(&error.sqlstate) => {}
            // Too many tags: unlike a rate, this limit does not pass, so senders must not repeat.
            Err(error)
                if error.sqlstate == sqlstate::CONFIGURATION_LIMIT_EXCEEDED
                    && !error.is_of_rows() =>
            {
                return Err(Error::new("22023", error.message));
            }
            Err(error) => return Err(error),
        }
    }
    Err(Error::new("55006", "the tables of these rows are being changed by others"))
}

/// Checks that the session may write the batches, and returns what the catalog lacks for them.
pub(super) fn changes(
    session: &Session,
    catalog: &Catalog,
    database: &meta::Database,
    batches: &[&RowBatch],
) -> Result<Vec<Command>> {
    let mut missing: BTreeMap<&str, Vec<NewColumn>> = BTreeMap::new();
    for batch in batches {
        let table = catalog.table(database.id, &batch.table).map(AsRef::as_ref);
        // Who may write to the database may have a table made by its rows.
        let object = Object { database: database.id, table: table.map(|table| table.id) };
        session.check(Need::insert(object))?;
        if table.is_none() && catalog.view(database.id, &batch.table).is_some() {
            let message =
                format!("\"{}\" is a view or an external table, which is read only", batch.table);
            return Err(Error::new("42809", message));
        }
        if table.is_none() && catalog.relation(database.id, &batch.table).is_some() {
            let message = format!(
                "\"{}\" is an ordinary table or a sequence, not a series table",
                batch.table
            );
            return Err(
                Error::new("42809", message).hint("write to it with SQL, or use another name")
            );
        }
        let mut columns = missing.remove(batch.table.as_str()).unwrap_or_default();
        add_missing(table, batch, catalog.series_columns_max(), &mut columns)?;
        if table.is_some()
            && !columns.is_empty()
            && session.check(Need::Filtered(object, Privileges::EXTEND)).is_err()
        {
            session.check(Need::Define(object)).map_err(|error| {
                error.hint("these rows would add columns to it, which WRITE allows too")
            })?;
        }
        if database.options.strict_write {
            check_strict(table, &columns, batch)?;
        }
        if table.is_none() || !columns.is_empty() {
            missing.insert(&batch.table, columns);
        }
    }
    let mut commands = Vec::new();
    for (name, columns) in missing {
        match catalog.table(database.id, name) {
            Some(table) => commands.extend(columns.into_iter().map(|column| Command::AlterTable {
                table: table.id,
                change: AlterTable::Add(column),
            })),
            None => {
                let (database, name) = (database.id, name.to_owned());
                commands.push(Command::CreateTable {
                    database,
                    name,
                    columns,
                    keyless: false,
                    key_name: None,
                });
            }
        }
    }
    Ok(commands)
}

/// Adds the columns that rows name and a table lacks, tags first; checks the types of the others.
fn add_missing(
    table: Option<&TableSchema>,
    batch: &RowBatch,
    columns_max: usize,
    missing: &mut Vec<NewColumn>,
) -> Result<()> {
    let mut need = |name: &str, kind: ColumnKind, in_words: &str| {
        let kind_of = |name: &str| {
            let known = table.and_then(|table| table.column(name)).map(|column| column.kind);
            known.or_else(|| missing.iter().find(|new| new.name == name).map(|new| new.kind))
        };
        if kind_of(name) == Some(kind) {
            return Ok(());
        }
        let name = column_name(name, kind, kind_of).into_owned();
        let known = table.and_then(|table| table.column(&name));
        match kind_of(&name) {
            // Its values are converted, or refused, one by one.
            Some(_) if known.is_some_and(|column| column.exact_type.is_some()) => Ok(()),
            Some(known) if takes(known, kind) => Ok(()),
            Some(_) => {
                let message = format!("column \"{name}\" of \"{}\" is not {in_words}", batch.table);
                Err(Error::new("42804", message))
            }
            // The time is a column too.
            None if table.map_or(1, |table| table.columns.len()) + missing.len() >= columns_max => {
                let message =
                    format!("table \"{}\" can have at most {columns_max} columns", batch.table);
                Err(Error::new("22023", message))
            }
            None => {
                let codec = Codec::Default;
                missing.push(NewColumn {
                    name,
                    kind,
                    not_null: false,
                    codec,
                    shape: None,
                    declared: None,
                    exact_type: None,
                    default: None,
                });
                Ok(())
            }
        }
    };
    // Most series have the tags of the one before.
    let mut checked: Vec<&str> = Vec::new();
    for (place, (name, _)) in batch.series.iter().flat_map(|tags| tags.iter().enumerate()) {
        if checked.get(place) != Some(&name) {
            need(name, ColumnKind::Tag, "a tag")?;
            checked.truncate(place);
            checked.push(name);
        }
    }
    for (name, values) in &batch.fields {
        let value_type = value_type(values.data_type())?;
        need(name, ColumnKind::Field(value_type), value_type.sql())?;
    }
    Ok(())
}

/// Refuses what STRICT_WRITE does not let rows make.
fn check_strict(
    table: Option<&TableSchema>,
    missing: &[NewColumn],
    batch: &RowBatch,
) -> Result<()> {
    let error = match (table, missing.first()) {
        (None, _) => Error::new("42P01", format!("relation \"{}\" does not exist", batch.table)),
        (Some(table), Some(column)) => {
            let message =
                format!("column \"{}\" of relation \"{}\" does not exist", column.name, table.name);
            Error::new("42703", message)
        }
        (Some(_), None) => return Ok(()),
    };
    Err(error.hint("the database has STRICT_WRITE: tables and columns are made by SQL"))
}

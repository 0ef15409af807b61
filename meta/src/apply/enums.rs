//! Enum types. Invariant: each column of one has the definition that its database has.

use std::collections::BTreeSet;

use model::ordinary::{EnumType, Relation};
use model::{DatabaseId, ErrorKind, TableSchema};

use crate::catalog::{Catalog, Entity};
use crate::error::{Error, Result};

use super::databases::database_of;
use super::{Changes, check_name};

/// The most enums of a database.
const ENUMS_MAX: u16 = 1_000;
/// The most labels of an enum.
const LABELS_MAX: usize = 1_000;
/// The longest label, as in PostgreSQL.
const LABEL_BYTES_MAX: usize = 63;
/// The most bytes of all labels of a database. Each change of the database logs them.
const DATABASE_BYTES_MAX: usize = 256 << 10;

type Labels = Option<Vec<String>>;

pub(super) fn define_enum(
    catalog: &Catalog,
    (database, name): (DatabaseId, String),
    (old, new): (Labels, Labels),
    changes: &mut Changes,
) -> Result<()> {
    check_name("type", &name)?;
    let mut database = database_of(catalog, database)?.clone();
    let found = database.enums.extract_if(.., |one| one.name == name).next();
    if found.as_ref().map(|found| &found.labels) != old.as_ref() {
        let message = format!("type \"{name}\" was changed meanwhile");
        return Err(Error::refused(ErrorKind::Conflict, message));
    }
    if let Some(labels) = new {
        check_labels(&labels)?;
        let is_free = |number: &u16| database.enums.iter().all(|one| one.number != *number);
        let number = found.map(|found| found.number).or_else(|| (0..ENUMS_MAX).find(is_free));
        let number = number.ok_or_else(|| limit(format!("a database has {ENUMS_MAX} types")))?;
        database.enums.push(EnumType { name: name.clone(), number, labels });
    }
    let labels = database.enums.iter().flat_map(|one| &one.labels);
    if labels.map(String::len).sum::<usize>() > DATABASE_BYTES_MAX {
        return Err(limit("the labels of a database's types are longer than 256 KiB".to_owned()));
    }
    for table in catalog.relations_and_copies(database.id) {
        if table.definition().is_some_and(|table| table.column_of_enum(&name).is_some()) {
            // Rows stay valid, so the epoch stays and writers go on.
            let mut table = TableSchema { version: table.version + 1, ..TableSchema::clone(table) };
            resolve(&mut table, &database.enums)?;
            changes.put(Entity::Table(table));
        }
    }
    changes.put(Entity::Database(database));
    Ok(())
}

pub(super) fn rename(
    catalog: &Catalog,
    database: DatabaseId,
    (from, to): (&str, &str),
    changes: &mut Changes,
) -> Result<()> {
    check_name("type", to)?;
    let mut database = database_of(catalog, database)?.clone();
    if database.enums.iter().any(|one| one.name == to) {
        return Err(Error::exists("type", to));
    }
    let Some(found) = database.enums.iter_mut().find(|one| one.name == from) else {
        let message = format!("type \"{from}\" was changed meanwhile");
        return Err(Error::refused(ErrorKind::Conflict, message));
    };
    to.clone_into(&mut found.name);
    for table in catalog.relations_and_copies(database.id) {
        if table.definition().is_some_and(|table| table.column_of_enum(from).is_some()) {
            let mut table = TableSchema { version: table.version + 1, ..TableSchema::clone(table) };
            if let Some(defined) = table.relation.as_deref_mut().and_then(Relation::definition_mut)
            {
                defined.rename_enum(from, to);
            }
            resolve(&mut table, &database.enums)?;
            changes.put(Entity::Table(table));
        }
    }
    changes.put(Entity::Database(database));
    Ok(())
}

/// Gives a table the present definitions of its enums.
pub(super) fn resolve(table: &mut TableSchema, types: &[EnumType]) -> Result<()> {
    let defined = table.relation.as_deref_mut().and_then(Relation::definition_mut);
    let Some(defined) = defined else { return Ok(()) };
    defined.resolve_enums(types).map_err(|missing| {
        let message = format!("table \"{}\" needs the type \"{missing}\"", table.name);
        Error::refused(ErrorKind::Conflict, message)
    })?;
    if let Some(hypertable) = table.hypertable() {
        table.columns = hypertable.columns();
    }
    Ok(())
}

fn check_labels(labels: &[String]) -> Result<()> {
    if labels.len() > LABELS_MAX {
        return Err(limit(format!("an enum has at most {LABELS_MAX} labels")));
    }
    let mut seen = BTreeSet::new();
    for label in labels {
        if label.len() > LABEL_BYTES_MAX || label.contains(char::is_control) {
            let message =
                format!("label {label:?} has over {LABEL_BYTES_MAX} bytes, or a control character");
            return Err(Error::refused(ErrorKind::InvalidInput, message));
        }
        if !seen.insert(label) {
            return Err(Error::exists("label", label));
        }
    }
    Ok(())
}

fn limit(message: String) -> Error {
    Error::refused(ErrorKind::LimitReached, message)
}

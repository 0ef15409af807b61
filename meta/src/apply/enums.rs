//! Users' types. Invariant: each column or field of one has the definition that its database has.

use std::collections::BTreeSet;

use model::ordinary::Relation;
use model::user_type::TypeBody;
use model::user_type::UserType;
use model::{DatabaseId, ErrorKind, TableId, TableSchema};

use crate::Formats;
use crate::catalog::{Catalog, Database, Entity};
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
/// The most bytes of all domains and composite types of a database, with the copies within them.
const BODIES_BYTES_MAX: usize = 1 << 20;
/// The most types that lie within each other.
const DEPTH_MAX: usize = 6;

type Labels = Option<Vec<String>>;

pub(super) fn define_enum(
    catalog: &Catalog,
    (database, name): (DatabaseId, String),
    (old, new): (Labels, Labels),
    body: Option<Box<TypeBody>>,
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
        database.enums.push(UserType { name: name.clone(), number, labels, body, database: None });
    }
    let labels = database.enums.iter().flat_map(|one| &one.labels);
    if labels.map(String::len).sum::<usize>() > DATABASE_BYTES_MAX {
        return Err(limit("the labels of a database's types are longer than 256 KiB".to_owned()));
    }
    follow(catalog, database, [&name, &name], changes)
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
    follow(catalog, database, [from, to], changes)
}

/// Stores the types of a database, of which one may have a new name, and renews all their copies.
fn follow(
    catalog: &Catalog,
    mut database: Database,
    [from, to]: [&str; 2],
    changes: &mut Changes,
) -> Result<()> {
    follow_in_types(&mut database.enums, [from, to])?;
    for id in catalog.referring_databases(database.id) {
        let place = (id != database.id).then_some(database.name.as_str());
        let has_types = |table: &TableSchema| {
            table.definition().is_some_and(|own| own.user_types().next().is_some())
        };
        for old in catalog.relations_and_copies(id).filter(|table| has_types(table)) {
            // Rows stay valid, so the epoch stays and writers go on.
            let mut table = TableSchema { version: old.version + 1, ..TableSchema::clone(old) };
            let defined = table.relation.as_deref_mut().and_then(Relation::definition_mut);
            if let Some(defined) = defined.filter(|_| from != to) {
                defined.rename_type(place, from, to);
            }
            resolve_in(&mut table, place, &database.enums)?;
            if table.relation != old.relation {
                changes.put(Entity::Table(table));
            }
        }
    }
    changes.put(Entity::Database(database));
    Ok(())
}

/// Renews the copies within domains and composite types, the innermost first.
fn follow_in_types(types: &mut [UserType], [from, to]: [&str; 2]) -> Result<()> {
    let (mut order, mut total_bytes): (Vec<_>, _) = ((0..types.len()).collect(), 0);
    order.sort_by_cached_key(|at| types[*at].depth());
    for at in order {
        let Some(mut body) = types[at].body.take() else { continue };
        if from != to {
            body.table.rename_type(None, from, to);
        }
        body.table.resolve_types(None, types).map_err(|missing| {
            let message = format!("type \"{}\" needs the type \"{missing}\"", types[at].name);
            Error::refused(ErrorKind::Conflict, message)
        })?;
        total_bytes += serde_json::to_vec(&body).map_or(0, |bytes| bytes.len());
        types[at].body = Some(body);
        if total_bytes > BODIES_BYTES_MAX {
            return Err(limit("the types of a database take more than 1 MiB".to_owned()));
        }
        if types[at].depth() > DEPTH_MAX {
            return Err(limit(format!("types are nested more than {DEPTH_MAX} deep")));
        }
    }
    Ok(())
}

/// Gives a table the present definitions of its types.
pub(super) fn resolve(catalog: &Catalog, table: &mut TableSchema) -> Result<()> {
    for id in catalog.referring_databases(table.database) {
        let database = database_of(catalog, id)?;
        let place = (id != table.database).then_some(database.name.as_str());
        if catalog.uses_formats(Formats::CHANGING_TYPES) {
            check_values(table, place, &database.enums)?;
        }
        resolve_in(table, place, &database.enums)?;
    }
    Ok(())
}

/// Refuses a table that was defined before a type lost a label or got a field, as in a backup or in
/// an open transaction. Its rows may have values that the type no longer has.
fn check_values(table: &TableSchema, place: Option<&str>, types: &[UserType]) -> Result<()> {
    let copies = table.definition().into_iter().flat_map(|own| own.user_types());
    for copy in copies.filter(|copy| copy.database.as_deref() == place) {
        if types.iter().any(|now| now.name == copy.name && !has_values_of(now, copy)) {
            let message = format!("type \"{}\" has changed since the table was defined", copy.name);
            return Err(Error::refused(ErrorKind::Conflict, message));
        }
    }
    Ok(())
}

/// Returns whether each stored value of an earlier definition of a type is valid in a later one.
fn has_values_of(later: &UserType, earlier: &UserType) -> bool {
    let Some((new, old)) = later.body.as_ref().zip(earlier.body.as_ref()) else {
        let labels: BTreeSet<_> = later.labels.iter().collect();
        return earlier.labels.iter().all(|label| labels.contains(label));
    };
    let mut inner = new.table.user_types().zip(old.table.user_types());
    new.table.columns.len() == old.table.columns.len()
        && inner.all(|(later, earlier)| has_values_of(later, earlier))
}

/// Applies [`super::uses::UsesCommand::ExpectTypes`].
pub(super) fn expect(
    catalog: &Catalog,
    database: DatabaseId,
    types: &[UserType],
    tables: &BTreeSet<TableId>,
) -> Result<()> {
    let database = database_of(catalog, database)?;
    let Some(name) = types.iter().min_by_key(|own| own.depth()).map(|own| &own.name) else {
        return Ok(());
    };
    let has_other_table = |id: DatabaseId| {
        let place = (id != database.id).then_some(database.name.as_str());
        let others = catalog.relations(id).filter(|table| !tables.contains(&table.id));
        let mut copies = others.filter_map(|it| it.definition()).flat_map(|it| it.user_types());
        copies.any(|copy| copy.database.as_deref() == place && copy.contains(name))
    };
    if database.enums.iter().filter(|own| own.contains(name)).ne(types)
        || catalog.referring_databases(database.id).any(has_other_table)
    {
        let message = format!("type \"{name}\" was changed or newly used meanwhile");
        return Err(Error::refused(ErrorKind::Conflict, message));
    }
    Ok(())
}

fn resolve_in(table: &mut TableSchema, place: Option<&str>, types: &[UserType]) -> Result<()> {
    let defined = table.relation.as_deref_mut().and_then(Relation::definition_mut);
    let Some(defined) = defined else { return Ok(()) };
    defined.resolve_types(place, types).map_err(|missing| {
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

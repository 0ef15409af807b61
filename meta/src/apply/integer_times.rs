//! Keeps integer times out of the databases whose buckets age by the clock.
//!
//! Storage holds such a time as nanoseconds since 1970, so a TTL would drop new rows at once. The
//! check sees the outcome of every command, whichever of the table and the option comes first.

use model::time::Span;
use model::{ErrorKind, TableSchema};

use crate::catalog::{Catalog, Change, Database, Entity};
use crate::error::{Error, Result};

pub(super) fn check(catalog: &Catalog, changes: &[Change]) -> Result<()> {
    let (mut databases, mut tables) = (Vec::new(), Vec::new());
    for change in changes {
        let Change::Put(entity) = change else { continue };
        match entity.as_ref() {
            Entity::Database(database) => databases.push(database),
            Entity::Table(table) if table.has_integer_time() => tables.push(table),
            _ => {}
        }
    }
    for table in tables {
        let changed = databases.iter().copied().rfind(|one| one.id == table.database);
        let database = changed.or(catalog.database_by_id(table.database).map(AsRef::as_ref));
        database.map_or(Ok(()), |database| check_pair(database, table))?;
    }
    for database in databases {
        let table = catalog.relations_and_copies(database.id).find(|one| one.has_integer_time());
        table.map_or(Ok(()), |table| check_pair(database, table))?;
    }
    Ok(())
}

fn check_pair(database: &Database, table: &TableSchema) -> Result<()> {
    let option = match (database.options.ttl, database.cold.after_ns) {
        _ if database.options.max_size_bytes.is_some() => "MAX_SIZE",
        _ if database.options.max_future_ns.is_some() => "MAX_FUTURE",
        (Span::Infinite, None) => return Ok(()),
        (Span::Infinite, Some(_)) => "COLD_AFTER",
        (Span::Ns(_), _) => "a TTL",
    };
    let (database, time) = (&database.name, table.time_name());
    let name = if table.is_copy() { String::new() } else { format!(" of \"{}\"", table.name) };
    let message = format!(
        "database \"{database}\" cannot have both {option} and the integer time \"{time}\"{name}, which tells no age: keep the table in another database"
    );
    Err(Error::refused(ErrorKind::InvalidInput, message))
}

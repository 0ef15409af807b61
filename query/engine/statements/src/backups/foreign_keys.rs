//! The foreign keys of a restored table.
//!
//! A table that gets its own name again takes the place of the original, and so gets its keys. A
//! copy under another name gets none, as with `CREATE TABLE … LIKE`, because its rows would keep
//! the parents' rows from being deleted.

use std::sync::Arc;

use meta::{Excerpt, Table};
use model::ordinary::ForeignKey;
use model::sqlstate::{FOREIGN_KEY_VIOLATION, QUERY_CANCELED, UNDEFINED_TABLE};
use session::Session;
use session::state::notice::Notice;
use sql::parser::parse_one;
use sql::statement::Statement;
use table_definitions::written::Writer;
use values::error::{Error, Result};
use values::quoting;

use crate::ddl;

/// Gives the table `new` the foreign keys of the saved table `old`, and names those that it cannot.
pub(super) async fn restore(
    session: &Arc<Session>,
    saved: &Excerpt,
    old: &Table,
    new: &[String],
) -> Result<()> {
    let (database, name) = session.split_table(new)?;
    let keys = old.definition().into_iter().flat_map(|table| &table.foreign_keys);
    for key in keys.filter(|_| name == old.name) {
        match add(session, &database, saved, old, key).await {
            Ok(()) => {}
            Err(error) if error.sqlstate == QUERY_CANCELED => return Err(error),
            Err(error) => {
                let outcome = match error.sqlstate {
                    FOREIGN_KEY_VIOLATION => "is NOT VALID, and so checks only new rows",
                    _ => "is not restored",
                };
                let message = format!("foreign key \"{}\" {outcome}: {}", key.name, error.message);
                session.notice(Notice::plain(message));
            }
        }
    }
    Ok(())
}

/// Adds a key, and then validates it, so that it holds for new rows even if a parent's row is gone.
async fn add(
    session: &Arc<Session>,
    database: &str,
    saved: &Excerpt,
    old: &Table,
    key: &ForeignKey,
) -> Result<()> {
    let definition = unvalidated_definition(database, saved, old, key)
        .ok_or_else(|| Error::new(UNDEFINED_TABLE, "the backup lacks its parent table"))?;
    let (table, name) = (dotted(database, &old.name), quoting::name(&key.name));
    define(session, &format!("ALTER TABLE {table} ADD CONSTRAINT {name} {definition}")).await?;
    if key.is_unvalidated {
        return Ok(());
    }
    define(session, &format!("ALTER TABLE {table} VALIDATE CONSTRAINT {name}")).await
}

/// Writes a key for a table in `database`. A parent that was beside the table is looked for there.
fn unvalidated_definition(
    database: &str,
    saved: &Excerpt,
    old: &Table,
    key: &ForeignKey,
) -> Option<String> {
    let parent = saved.tables.iter().find(|table| table.id == key.parent)?;
    let home = saved.databases.iter().find(|one| one.id == parent.database)?;
    let home = if parent.database == old.database { database } else { &home.name };
    let writer = Writer { table: old.definition()?, is_plain: |_| false, is_pretty: false };
    let key = ForeignKey { is_unvalidated: true, ..key.clone() };
    let [start, end] = writer.foreign_key(&key, parent.definition()?);
    Some(format!("{start}{}{end}", dotted(home, &parent.name)))
}

fn dotted(database: &str, table: &str) -> String {
    format!("{}.{}", quoting::name(database), quoting::name(table))
}

async fn define(session: &Arc<Session>, text: &str) -> Result<()> {
    let Some(Statement::Definition(definition)) = parse_one(text)? else {
        return Err(Error::internal("ALTER TABLE is a definition"));
    };
    ddl::define(session, &definition).await.map(drop)
}

//! LOCK TABLE … IN ACCESS SHARE MODE, as pg_dump sends it. It checks that the tables can be read. Readers hold no locks:
//! a table that is dropped later fails the statement that reads it.

use values::error::{Error, Result};

use crate::statements::ddl::tables;
use crate::statements::output::Output;
use instance::access::{Need, Object};
use session::Session;

pub(super) fn lock(session: &Session, names: &[Vec<String>]) -> Result<Output> {
    for name in names.iter().filter(|name| session.temporary.named(name).is_none()) {
        session.check(Need::Read(relation_object(session, name)?))?;
    }
    if !session.is_in_block() {
        return Err(Error::new("25P01", "LOCK TABLE can only be used in transaction blocks"));
    }
    Ok(Output::Done("LOCK TABLE"))
}

/// Finds a table, a view or an external table, as privileges name it.
pub(super) fn relation_object(session: &Session, name: &[String]) -> Result<Object> {
    if let Some(view) = tables::stored_view(session, name)? {
        return Ok(Object::table(view.database, view.id));
    }
    if let Some(relation) = session.relation_named(name) {
        return Ok(Object::table(relation.database, relation.id));
    }
    session.user_table(name).map(|(database, table)| Object::table(database.id, table.id))
}

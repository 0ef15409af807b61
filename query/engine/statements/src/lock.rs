//! Statements that only check that their tables can be read: LOCK TABLE … IN ACCESS SHARE MODE, VACUUM and ANALYZE.
//!
//! Readers hold no locks: a table that is dropped later fails the statement that reads it. Compaction frees space by
//! itself, and the planner asks storage how many rows there are.

use datafusion::common::TableReference;
use values::error::{Error, Result};

use crate::ddl::tables;
use crate::output::Output;
use catalog::SYSTEM_SCHEMAS;
use runtime::access::{Need, Object};
use session::Session;

pub(super) fn lock(session: &Session, names: &[Vec<String>]) -> Result<Output> {
    check_readable(session, names)?;
    if !session.is_in_block() {
        return Err(Error::new("25P01", "LOCK TABLE can only be used in transaction blocks"));
    }
    Ok(Output::Done("LOCK TABLE"))
}

pub(super) fn maintain(
    session: &Session,
    tag: &'static str,
    names: &[Vec<String>],
) -> Result<Output> {
    session.check(Need::See)?;
    let mut stored = Vec::new();
    for name in names {
        let (schema, table) = session.locate(name)?;
        if !SYSTEM_SCHEMAS.contains(&schema.as_str()) {
            stored.push(name.clone());
            continue;
        }
        // vacuumdb names each table of pg_class.
        let found = session.state()?.schema_for_ref(TableReference::partial(&*schema, table))?;
        if !found.table_exist(table) {
            let message = format!("relation \"{schema}.{table}\" does not exist");
            return Err(Error::new("42P01", message));
        }
    }
    check_readable(session, &stored).map(|()| Output::Done(tag))
}

fn check_readable(session: &Session, names: &[Vec<String>]) -> Result<()> {
    names.iter().try_for_each(|name| session.check(Need::Read(relation_object(session, name)?)))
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

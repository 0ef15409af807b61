//! LOCK TABLE; and VACUUM and ANALYZE, which only check that their tables can be read.
//!
//! Queries hold no locks: a table that is dropped later fails the statement that reads it. Compaction frees space by
//! itself, and the planner asks storage how many rows there are.

use std::sync::Arc;

use datafusion::common::TableReference;
use meta::Privileges;
use model::{TableLockMode, TableSchema};
use session::state::table_locks::LockPurpose;
use sql::statement::TableLock;
use values::error::{Error, Result};

use crate::ddl::tables;
use crate::output::Output;
use catalog::SYSTEM_SCHEMAS;
use runtime::access::{Need, Object};
use session::Session;

pub(super) async fn lock(session: &Arc<Session>, asked: &TableLock) -> Result<Output> {
    let TableLock { tables, mode, is_nowait } = asked;
    let tables: Vec<_> =
        tables.iter().map(|name| crate::downsampled::locked_name(session, name)).collect();
    tables.iter().try_for_each(|name| check_privileges(session, name, *mode))?;
    if !session.is_in_block() {
        return Err(Error::new("25P01", "LOCK TABLE can only be used in transaction blocks"));
    }
    let is_reader = *mode == TableLockMode::AccessShare;
    for name in tables.iter().filter(|name| !session.is_temporary(name)) {
        let find = || -> Result<Vec<Arc<TableSchema>>> {
            check_privileges(session, name, *mode)?;
            match session.relation_named(name).filter(|table| table.sequence().is_none()) {
                None if !is_reader => Err(unsupported(name, "is no table")),
                table => Ok(Vec::from_iter(table)),
            }
        };
        let purpose = LockPurpose::Explicit { mode: *mode, is_nowait: *is_nowait };
        // The transaction has the lock.
        drop(session.lock_tables(purpose, &find).await?);
    }
    if mode.excludes_writers() {
        session.witness_locked_tables().await?;
    }
    Ok(Output::Done("LOCK TABLE"))
}

fn check_privileges(session: &Session, name: &[String], mode: TableLockMode) -> Result<()> {
    let privileges: &[_] = match mode {
        TableLockMode::AccessShare => &[Privileges::SELECT],
        TableLockMode::RowShare | TableLockMode::RowExclusive => {
            &[Privileges::INSERT, Privileges::UPDATE, Privileges::DELETE, Privileges::TRUNCATE]
        }
        _ => &[Privileges::UPDATE, Privileges::DELETE, Privileges::TRUNCATE],
    };
    let object = relation_object(session, name)?;
    let checked = privileges.iter().map(|one| session.check(Need::Filtered(object, *one)));
    checked.reduce(Result::or).unwrap_or(Ok(()))
}

fn unsupported(name: &[String], reason: &str) -> Error {
    Error::unsupported(format!("this LOCK of \"{}\", which {reason},", name.join(".")))
        .hint("use pg_advisory_xact_lock")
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
    names.iter().try_for_each(|name| {
        session.check(Need::Filtered(relation_object(session, name)?, Privileges::SELECT))
    })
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

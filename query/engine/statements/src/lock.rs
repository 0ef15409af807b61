//! LOCK TABLE; and VACUUM and ANALYZE, which only check that their tables can be read.
//!
//! Queries hold no locks: a table that is dropped later fails the statement that reads it. Compaction frees space by
//! itself, and the planner asks storage how many rows there are.

use std::sync::Arc;

use cluster::{LockKey, LockMode, RowLockMode};
use datafusion::common::TableReference;
use meta::Privileges;
use model::{TableLockMode, TableSchema};
use runtime::database::advisory_locks::{IfBusy, Until};
use session::state::table_locks::{LockPurpose, not_available};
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
    // Dumps ask for the first mode, and keep out DDL only if their sessions are strict.
    if is_reader && !(session.has_strict_transactions() && session.has_table_locks()) {
        return Ok(Output::Done("LOCK TABLE"));
    }
    for name in tables.iter().filter(|name| !session.is_temporary(name)) {
        if !session.has_table_locks() {
            lock_beside_older_nodes(session, name, asked).await?;
            continue;
        }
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

/// Locks as nodes up to 0.4.0 do, whose writers heed only the fence of an ordinary table.
async fn lock_beside_older_nodes(
    session: &Arc<Session>,
    name: &[String],
    asked: &TableLock,
) -> Result<()> {
    let excludes_writers = asked.mode.excludes_writers();
    let stored = |one: Arc<TableSchema>| session.catalog().parent_of(&one).cloned().unwrap_or(one);
    let table = session.relation_named(name).map(stored);
    let table =
        table.filter(|one| one.ordinary().is_some() || (one.is_series() && !excludes_writers));
    let table = table.ok_or_else(|| unsupported(name, "is no ordinary table"))?;
    crate::nodes::require_formats(session, meta::Formats::POSTGRES_MODE, "this mode of LOCK")
        .await?;
    let (owner, limit) = (&session.actor.owner, session.settings.lock().lock_timeout());
    let if_busy = if asked.is_nowait { IfBusy::GiveUp } else { IfBusy::Wait(limit) };
    if !asked.mode.is_weak()
        && !owner
            .lock(LockKey::Table(table.id), LockMode::Exclusive, Until::BlockEnds, if_busy)
            .await?
    {
        return Err(not_available(&table));
    }
    let mode = if excludes_writers { RowLockMode::Update } else { RowLockMode::Share };
    let limit = if asked.is_nowait { Some(std::time::Duration::ZERO) } else { limit };
    session.lock_fence(table.id, mode, limit).await?;
    if excludes_writers {
        session::write::ordinary::pause_writers(session, &table).await?;
    }
    Ok(())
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

//! LOCK TABLE; and VACUUM and ANALYZE, which only check that their tables can be read.
//!
//! Readers hold no locks: a table that is dropped later fails the statement that reads it. Compaction frees space by
//! itself, and the planner asks storage how many rows there are.

use std::sync::Arc;

use cluster::{LockKey, LockMode};
use datafusion::common::TableReference;
use meta::Privileges;
use runtime::database::advisory_locks::{IfBusy, Until};
use sql::statement::{LockLevel, TableLock};
use values::error::{Error, Result};

use crate::ddl::tables;
use crate::output::Output;
use catalog::SYSTEM_SCHEMAS;
use runtime::access::{Need, Object};
use session::Session;

pub(super) async fn lock(session: &Arc<Session>, asked: &TableLock) -> Result<Output> {
    let privileges: &[_] = match asked.level {
        LockLevel::Reader => &[Privileges::SELECT],
        LockLevel::Writer => {
            &[Privileges::INSERT, Privileges::UPDATE, Privileges::DELETE, Privileges::TRUNCATE]
        }
        _ => &[Privileges::UPDATE, Privileges::DELETE, Privileges::TRUNCATE],
    };
    for name in &asked.tables {
        let object = relation_object(session, name)?;
        privileges
            .iter()
            .map(|one| session.check(Need::Hold(object, *one)))
            .reduce(Result::or)
            .transpose()?;
    }
    if !session.is_in_block() {
        return Err(Error::new("25P01", "LOCK TABLE can only be used in transaction blocks"));
    }
    for name in &asked.tables {
        if asked.level != LockLevel::Reader && !session.is_temporary(name) {
            lock_table(session, name, asked).await?;
        }
    }
    Ok(Output::Done("LOCK TABLE"))
}

async fn lock_table(session: &Arc<Session>, name: &[String], asked: &TableLock) -> Result<()> {
    let stored =
        |one: Arc<model::TableSchema>| session.catalog().parent_of(&one).cloned().unwrap_or(one);
    let table = session.relation_named(name).map(stored).filter(|one| {
        one.ordinary().is_some() || (one.is_series() && asked.level != LockLevel::Exclusive)
    });
    let table = table.ok_or_else(|| {
        Error::unsupported(format!(
            "this LOCK of \"{}\", which is no ordinary table,",
            name.join(".")
        ))
        .hint("use pg_advisory_xact_lock")
    })?;
    crate::nodes::require_formats(session, meta::Formats::POSTGRES_MODE, "this mode of LOCK")
        .await?;
    let (owner, limit) = (&session.actor.owner, session.settings.lock().lock_timeout());
    let if_busy = if asked.is_nowait { IfBusy::GiveUp } else { IfBusy::Wait(limit) };
    if asked.level > LockLevel::Writer
        && !owner
            .lock(LockKey::Table(table.id), LockMode::Exclusive, Until::BlockEnds, if_busy)
            .await?
    {
        return Err(Error::new(
            model::sqlstate::LOCK_NOT_AVAILABLE,
            format!("could not obtain lock on relation \"{}\"", table.name),
        ));
    }
    let mode =
        if asked.level == LockLevel::Exclusive { LockMode::Exclusive } else { LockMode::Shared };
    let limit = if asked.is_nowait { Some(std::time::Duration::ZERO) } else { limit };
    owner.lock_rows(&[cluster::fence_key(table.id)], mode, limit, false).await?;
    if asked.level == LockLevel::Exclusive {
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

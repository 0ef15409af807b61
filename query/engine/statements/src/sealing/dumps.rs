//! Keeps seals and `pg_dump` apart. It reads a view's states and its rows at two moments, so it would
//! miss the rows that a seal moves from one to the other, or have them twice.
//!
//! Invariant: a dump has its locks before it lists the tables, because a first seal creates one.

use std::sync::Arc;
use std::time::Duration;

use catalog::pg_catalog::ShownSettings;
use catalog::uses::read_through;
use cluster::{LockKey, LockMode};
use meta::View;
use model::sqlstate;
use runtime::access::{Need, Object};
use runtime::database::advisory_locks::{IfBusy, Until};
use session::Session;
use values::error::{Error, Result};

/// If the open transaction is that of a dump, holds back the seals of the tables that it may read.
pub(crate) async fn begin_dump(session: &Session) -> Result<()> {
    if !(session.settings.is_dumping()
        && session.is_in_block()
        && session.settings.lock().is_read_only())
    {
        return Ok(());
    }
    let catalog = session.catalog();
    session.transaction.lock().dump_catalog.get_or_insert_with(|| Arc::clone(&catalog));
    let start = (Arc::clone(&catalog), session.database().old_by_ns());
    session.system.transaction.lock().dump_start.get_or_insert(start);
    let is_dumped = |id| {
        let table = catalog.table_by_id(id).filter(|table| table.is_series());
        table.is_some_and(|one| session.check(Need::Read(Object::table(one.database, id))).is_ok())
    };
    let mut views = Vec::from_iter(catalog.views_of_tenant(session.identity().tenant));
    views.retain(|view| {
        view.materialized.is_some() && read_through(&catalog, view.id).into_iter().any(is_dumped)
    });
    let limit = session.settings.lock().lock_timeout();
    for view in views {
        lock(session, view, LockMode::Shared, limit).await?;
    }
    Ok(())
}

/// Waits until no dump reads a view, and keeps new ones out until the transaction ends.
pub(crate) async fn exclude_dumps(
    session: &Session,
    view: &View,
    limit: Option<Duration>,
) -> Result<()> {
    lock(session, view, LockMode::Exclusive, limit).await.map_err(|error| match error.sqlstate {
        sqlstate::LOCK_NOT_AVAILABLE => {
            let message = format!("{}: pg_dump is reading them", view.unsealed_reason());
            Error::new(error.sqlstate, message).hint("pg_stat_activity shows that session")
        }
        _ => error,
    })
}

async fn lock(
    session: &Session,
    view: &View,
    mode: LockMode,
    limit: Option<Duration>,
) -> Result<()> {
    // A standby cannot hold its primary back.
    if session.catalog().is_read_only() {
        return Ok(());
    }
    let (owner, key) = (&session.actor.owner, LockKey::View(view.id));
    owner.lock(key, mode, Until::BlockEnds, IfBusy::Wait(limit)).await.map(drop)
}

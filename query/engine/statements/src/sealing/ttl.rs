//! The task that seals the buckets past the TTL, and removes the sealed windows that are past their age.
//!
//! Invariant: the ledger says that a view has sealed a bucket only after all its states are committed.
//! The bucket waits for that. A crash repeats the work, which then adds nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use catalog::uses::read_through;
use cluster::ChangeLog;
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use meta::{Bucket, Catalog, Command, Database, ExpiryCommand, ExpiryHold, View};
use model::time::{DAY_NS, Span};
use model::windows::window_of;
use model::{DatabaseId, TableId, TimeRange, sqlstate};
use runtime::database::QueryRuntime;
use runtime::database::supervisor::{Attempt, Place, Task};
use session::Session;
use session::state::notice::Notice;
use session::write::aggregates::{Aggregate, unsealed};
use session::write::ordinary::atomically;
use session::write::watched_times::watch;
use tokio::time::{Instant, timeout_at};
use values::error::Result;

use super::dumps::exclude_dumps;
use super::{DUMP_WAIT_MAX, Removal, Slices, remove_windows, seal, write};
use crate::supervision::Supervision;

const ROUND: Duration = Duration::from_secs(30);
/// The pause between two looks at a changing catalog.
const WATCH_PAUSE: Duration = Duration::from_millis(50);

/// Does both for all databases.
#[derive(Debug)]
pub struct SealTask;

/// Whether the buckets within the grace period of a shortened TTL are sealed too.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Grace {
    Kept,
    Ended,
}

/// How far a view has expired.
#[derive(PartialEq)]
struct Horizon {
    /// The first window that it keeps.
    windows: Option<i64>,
    /// The times whose rows the TTL has removed.
    rows: Vec<TimeRange>,
}

impl SealTask {
    /// Returns the task, if a catalog may have work for it.
    pub fn due(catalog: &Catalog) -> Option<Arc<dyn Task>> {
        let mut views = catalog.materialized_views().filter(|view| view.snapshot.is_none());
        let seals = |view: &Arc<View>| {
            catalog.sealed_of(view).is_some() || catalog.sealed_age(view).is_some()
        };
        (!catalog.is_read_only() && views.any(seals)).then(|| Arc::new(Self) as _)
    }
}

impl Task for SealTask {
    fn key(&self) -> String {
        "sealed states of materialized views".to_owned()
    }

    fn place(&self) -> Place {
        Place::OneNode(self.key())
    }

    fn run<'a>(&'a self, attempt: &'a Attempt) -> BoxFuture<'a, Result<()>> {
        Box::pin(attempt.until_stopped(Box::pin(async move {
            let (runtime, mut removed) = (&attempt.runtime, BTreeMap::new());
            let (mut known, mut next_round) = (Arc::<Catalog>::default(), Instant::now() + ROUND);
            loop {
                let moved = timeout_at(next_round, moved_horizons(runtime, &mut known)).await;
                let catalog = runtime.catalog();
                let mut due = moved.unwrap_or_default();
                if next_round <= Instant::now() {
                    removed.retain(|id, _| catalog.view_by_id(*id).is_some());
                    due.extend(catalog.materialized_views().map(|view| view.database));
                    next_round = Instant::now() + ROUND;
                }
                let grace = if ChangeLog::new(runtime.cluster()).is_expiry_urgent() { Grace::Ended } else { Grace::Kept };
                for id in due {
                    let Some(database) = catalog.database_by_id(id) else { continue };
                    if let Err(error) = expire(runtime, database.id, grace, &mut removed).await {
                        tracing::warn!(database = database.name, %error, "expiry waits for a materialized view");
                    }
                }
            }
        })))
    }
}

/// Follows the catalog from `known` on, until more of some databases has expired by their size.
/// Returns those. Writers may be waiting for these rows to go.
async fn moved_horizons(runtime: &QueryRuntime, known: &mut Arc<Catalog>) -> BTreeSet<DatabaseId> {
    let mut catalogs = runtime.meta().watch();
    let horizon = |catalog: &Catalog, id| catalog.database_by_id(id)?.expired.size_horizon_ns;
    loop {
        let catalog = Arc::clone(&catalogs.borrow_and_update());
        let older = std::mem::replace(known, Arc::clone(&catalog));
        let moved: BTreeSet<_> = (older.tenants_changed_in(&catalog).into_iter())
            .flat_map(|tenant| catalog.named_databases(tenant))
            .map(|database| database.id)
            .filter(|id| horizon(&older, *id) != horizon(&catalog, *id))
            .collect();
        if !moved.is_empty() {
            return moved;
        }
        tokio::time::sleep(WATCH_PAUSE).await;
        if catalogs.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// Does the task's work for COMPACT DATABASE, which ends a grace period. Returns whether it could.
pub(crate) async fn seal_now(session: &Session, database: DatabaseId) -> bool {
    let outcome = expire(session.database(), database, Grace::Ended, &mut BTreeMap::new()).await;
    let Err(error) = outcome else { return true };
    let message = match error.sqlstate {
        sqlstate::LOCK_NOT_AVAILABLE => {
            "expired rows stay while pg_dump reads them, or a transaction has locked their windows"
                .to_owned()
        }
        other => format!("expired rows stay, because a materialized view fails ({other})"),
    };
    session.notice(Notice::warning(sqlstate::WARNING, message));
    false
}

/// `removed` has, for each view, how far its old states were last removed.
fn expire<'a>(
    runtime: &'a Arc<QueryRuntime>,
    database: DatabaseId,
    grace: Grace,
    removed: &'a mut BTreeMap<TableId, Horizon>,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let (catalog, now) = (runtime.catalog(), runtime.old_by_ns());
        let may_expire = !catalog.is_read_only() && !runtime.cluster().clock_in_doubt();
        let Some(database) =
            catalog.database_by_id(database).filter(|one| may_expire && one.drop_at.is_none())
        else {
            return Ok(());
        };
        let mut due = catalog.buckets(database.id, TimeRange { max: now, ..TimeRange::ALL });
        due.retain(|bucket| {
            catalog.expiry(bucket, now).is_some()
                && (grace == Grace::Ended || !database.is_recoverable(bucket, now))
        });
        for bucket in &due {
            for view in Vec::from_iter(catalog.unsealed_views(bucket)) {
                removed.remove(&view.id);
                Box::pin(seal_bucket(runtime, database, bucket, view)).await?;
            }
        }
        let catalog = runtime.catalog();
        for view in Vec::from_iter(catalog.views(database.id)) {
            let horizon = Horizon {
                windows: oldest_window(&catalog, view, now),
                rows: database.expired.removed(view.id),
            };
            let has_work = horizon.windows.is_some() || !horizon.rows.is_empty();
            if has_work
                && catalog.sealed_of(view).is_some()
                && removed.get(&view.id) != Some(&horizon)
            {
                let session = expiry_session(runtime, database)?;
                let work = atomically(&session, database.id, || {
                    Box::pin(remove_old(&session, view, horizon.windows))
                });
                supervision(&session, view)?
                    .run(None, Box::pin(session.computing_view(view, work)))
                    .await?;
                removed.insert(view.id, horizon);
            }
        }
        Ok(())
    })
}

/// Removes the windows before a time, and the spans of the buckets that are gone.
async fn remove_old(session: &Arc<Session>, view: &View, end: Option<i64>) -> Result<()> {
    if let Some(max) = end.map(|end| end.saturating_sub(1)) {
        remove_windows(session, view, TimeRange { max, ..TimeRange::ALL }, &[]).await?;
    }
    let Some(own) = Aggregate::open(session, view).await? else { return Ok(()) };
    let edit = own.sealed.forget_removed_rows().await?;
    if !edit.is_empty() {
        // A dump may have these rows already, and then needs their spans.
        exclude_dumps(session, view, Some(DUMP_WAIT_MAX)).await?;
    }
    write(session, &own, edit).await
}

/// Returns the day before which a view needs no sealed windows. It keeps them as long as anything
/// below it keeps its rows.
fn oldest_window(catalog: &Catalog, view: &View, now: i64) -> Option<i64> {
    catalog.sealed_of(view)?;
    let start_of = |age| if let Span::Ns(age) = age { now.saturating_sub(age) } else { i64::MIN };
    let starts =
        read_through(catalog, view.id).into_iter().filter_map(|id| match catalog.table_by_id(id) {
            Some(table) => {
                let database =
                    catalog.database_by_id(table.database).filter(|_| table.is_series())?;
                let by_size = database.expired.size_horizon_ns.unwrap_or(i64::MIN);
                Some(start_of(database.recoverable_ttl(now)).max(by_size))
            }
            None => catalog.sealed_age(catalog.view_by_id(id)?).map(start_of),
        });
    let start = starts.min().filter(|start| *start > i64::MIN)?;
    Some(window_of(start, DAY_NS).min)
}

/// Seals a bucket and notes that in the ledger, or else notes the error there.
async fn seal_bucket(
    runtime: &Arc<QueryRuntime>,
    database: &Database,
    bucket: &Bucket,
    view: &View,
) -> Result<()> {
    let session = &expiry_session(runtime, database)?;
    let outcome = supervision(session, view)?
        .run(None, Box::pin(seal_times(session, view, bucket.times)))
        .await;
    let command = match outcome.clone() {
        Ok(()) if database.is_expired_by_size(bucket) => {
            ExpiryCommand::SealedBySize(bucket.id, view.id)
        }
        Ok(()) => ExpiryCommand::Sealed(bucket.id, view.id, database.options.ttl),
        Err(error) => {
            let reason = unsealed(view, error).message;
            let since_ns = match database.expired.hold(None) {
                Some(hold) if hold.reason == reason => return outcome,
                hold => hold.map_or(runtime.now_ns(), |hold| hold.since_ns),
            };
            ExpiryCommand::Hold(database.id, None, Some(ExpiryHold { reason, since_ns }))
        }
    };
    runtime.meta().submit(&Command::Expiry(command)).await.map_err(storage_error)?;
    outcome
}

async fn seal_times(session: &Arc<Session>, view: &View, times: TimeRange) -> Result<()> {
    let table = &Aggregate::sealing(session, view, None).await?.table()?;
    let mut slices = Slices { open: vec![times], ..Slices::default() };
    while let Some(slice) = slices.pop() {
        let work = || -> BoxFuture<'_, _> {
            Box::pin(async move {
                watch(session, table, slice).await?;
                seal(session, view, slice, Removal::WithBucket).await
            })
        };
        atomically(session, view.database, work)
            .await
            .or_else(|error| slices.halve(slice, error))?;
    }
    Ok(())
}

/// Its waits are limited, because one task serves all tenants.
fn expiry_session(runtime: &Arc<QueryRuntime>, database: &Database) -> Result<Arc<Session>> {
    let session = Session::of_administrator(runtime, database.id)?;
    session.set("lock_timeout", Some("10s"))?;
    Ok(session)
}

fn supervision(session: &Arc<Session>, view: &View) -> Result<Supervision> {
    Supervision::begin(
        session,
        "EXPIRE",
        format!("expiry under materialized view {}", values::quoting::name(&view.name)),
    )
}

//! Drops chunks, for a call or for a retention policy, once all who need their rows have them.
//!
//! Invariant: no row is removed that a subscription still has to copy, or that a regular Iceberg
//! copy with `keep_expired` lacks, unless the disk of this node is filling.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use catalog::descriptions::time_text;
use cluster::ChangeLog;
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use meta::{Command, Excerpt, ExpiringRows, ExpiryCommand};
use model::time::{DAY_NS, SECOND_NS};
use model::{TableSchema, TimeRange, sqlstate};
use session::Session;
use session::state::notice::Notice;
use session::timescale::chunks::{Selection, retained_from};
use session::timescale::drops::{ChunkDrop, outliving_states};
use session::write::aggregates::{frozen_windows, views_over};
use session::write::ordinary::atomically;
use session::write::watched_times::watch;
use tokio::time::Instant;
use values::error::{Error, Result};

use crate::iceberg;
use crate::sealing::constraints::check_hidden_rows_since;
use crate::sealing::dumps::exclude_dumps;
use crate::sealing::{Removal, Slices, drop_windows, is_too_large, seal};

/// How long a call waits for a subscription, and how often it looks.
const CALL_WAIT_MAX: Duration = Duration::from_secs(5);
const CALL_POLL: Duration = Duration::from_millis(500);
/// The attempt in which a drop that meets late rows makes their writers wait.
const LOCKED_ATTEMPT: u32 = 3;
/// How long the retention policy of a restored table rests.
const GRACE_NS: i64 = DAY_NS;

enum Outcome {
    /// The chunks of these times are gone.
    Dropped(BTreeSet<i64>),
    /// All stay, for this reason.
    Held(String),
}

/// How a drop meets the rows that others write to its chunks before it commits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LateRows {
    /// They go too, unless a view or a copy would miss them, or the chunks are only hidden.
    Expire,
    /// They make COMMIT fail.
    Conflict,
    /// Their writers wait.
    Wait,
}

/// Applies the retention policies of the session's database that are no jobs of their own.
///
/// # Errors
/// The first error of a table. The other tables get their turn all the same.
pub fn apply_retention(session: &Arc<Session>) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        let _all_rows = session.begin_maintenance();
        let (catalog, database) =
            (session.catalog(), session.user_database(&session.database_name())?);
        check_clock(session)?;
        let mut outcome = Ok(());
        for table in catalog.tables(database.id) {
            let has_job =
                || catalog.policy_jobs(meta::JobPolicy::Retention, table.id).next().is_some();
            let Some(age) = table.drop_after().filter(|_| !has_job()) else { continue };
            outcome = outcome.and(Box::pin(apply_policy(session, &database, table, age)).await);
        }
        outcome
    })
}

/// Like the TTL, a retention policy waits while the clocks are in doubt.
pub(crate) fn check_clock(session: &Session) -> Result<()> {
    if session.database().cluster().clock_in_doubt() {
        let message = "the clock of this node is in doubt";
        return Err(Error::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .hint("run ALTER SYSTEM CONFIRM CLOCK if it is right"));
    }
    Ok(())
}

/// Runs `drop_chunks`. Returns a time or more of each dropped chunk.
pub(crate) async fn drop_chunks(
    session: &Arc<Session>,
    chosen: &Selection,
) -> Result<BTreeSet<i64>> {
    match expire(session, chosen, CALL_WAIT_MAX).await? {
        Outcome::Dropped(times) => Ok(times),
        Outcome::Held(reason) => {
            let message = format!(
                "no chunk of \"{}\" is dropped, because {reason}. DELETE does not wait",
                chosen.table().name
            );
            session.notice(Notice::warning(sqlstate::WARNING, message));
            Ok(BTreeSet::new())
        }
    }
}

/// Expires the rows of a dropped or detached partition, in the open transaction.
pub(crate) async fn drop_partition(session: &Arc<Session>, rows: &ChunkDrop) -> Result<()> {
    let Some(reason) = remove(session, rows, LateRows::Conflict, CALL_WAIT_MAX).await? else {
        return Ok(());
    };
    let message = format!(
        "cannot drop or detach a partition of \"{}\" now, because {reason}",
        rows.table.name
    );
    Err(Error::new(sqlstate::OBJECT_IN_USE, message)
        .hint("try again later, or TRUNCATE it first to delete its rows everywhere"))
}

/// Ends the grace period and the hold of a retention policy that is set or removed.
pub(crate) async fn reset_policy(session: &Session, table: &TableSchema) -> Result<()> {
    let catalog = session.catalog();
    let entry = catalog.database_by_id(table.database).and_then(|one| one.expired.table(table.id));
    let reset = entry.map(|_| Command::Expiry(ExpiryCommand::ResetPolicy(table.id)));
    session.submit_all(Vec::from_iter(reset)).await
}

/// Tells what DOWNSAMPLE means for the retention policy of a table.
pub(crate) fn tell_of_downsampling(session: &Session, table: &TableSchema) {
    let (catalog, name) = (session.catalog(), &table.name);
    let Some(database) = catalog.database_by_id(table.database) else { return };
    if !outliving_states(&catalog, table).is_empty() {
        let late = match table.is_plain_series() {
            true => "rows of such times are refused",
            false => "a late row counts in them too, and replaces a dropped one with its key",
        };
        session.notice(Notice::plain(format!(
            "the dropped chunks of \"{name}\" keep their downsampled windows, and their disk space until the TTL: {late}"
        )));
    } else if !database.expires_rows() && !database.options.downsample.is_off() {
        let message =
            format!("the dropped chunks of \"{name}\" leave no windows: DOWNSAMPLE needs a TTL");
        session.notice(Notice::warning(sqlstate::WARNING, message));
    }
}

/// Starts a grace period for each restored table whose retention policy may find rows to drop.
/// Returns the warnings for the time after the commit.
pub(crate) fn protect_restored(session: &Session, excerpt: &mut Excerpt) -> Vec<String> {
    let (now_ns, mut warnings) = (session.database().old_by_ns(), Vec::new());
    for table in &excerpt.tables {
        let database = excerpt.databases.iter_mut().find(|one| one.id == table.database);
        let Some((database, max)) = database.zip(retained_from(table, now_ns)) else { continue };
        let due = TimeRange { min: i64::MIN, max };
        if !excerpt
            .buckets
            .iter()
            .any(|one| one.database == database.id && one.times.overlaps(&due))
        {
            continue;
        }
        database.expired.start_grace(table.id, now_ns - now_ns % SECOND_NS + GRACE_NS);
        warnings.push(format!(
            "restored rows of \"{}.{}\" may be past its retention policy. It drops none for at least one day, unless it is added again or the disk is filling: remove_retention_policy keeps them",
            database.name, table.name
        ));
    }
    warnings
}

pub(crate) async fn apply_policy(
    session: &Arc<Session>,
    database: &meta::Database,
    table: &Arc<TableSchema>,
    age: &str,
) -> Result<()> {
    let (log, now_ns) =
        (ChangeLog::new(session.database().cluster()), session.database().old_by_ns());
    let grace = database.expired.table(table.id).and_then(|entry| entry.grace_until_ns);
    let hold = match grace.filter(|until| now_ns < *until && !log.is_expiry_urgent()) {
        Some(until) => Some(format!("restored rows stay until {} UTC", time_text(until))),
        None => {
            let chosen = Selection::of_policy(session, Arc::clone(table), age).await?;
            match expire(session, &chosen, Duration::ZERO).await {
                Ok(Outcome::Dropped(_)) => None,
                Ok(Outcome::Held(reason)) => Some(reason),
                Err(error) if error.sqlstate == sqlstate::LOCK_NOT_AVAILABLE => Some(error.message),
                Err(error) => {
                    log.note_hold(database.id, table.id, Some(error.message.clone()))
                        .await
                        .map_err(storage_error)?;
                    return Err(error);
                }
            }
        }
    };
    log.note_hold(database.id, table.id, hold).await.map_err(storage_error)
}

/// Drops chunks in one transaction, or in several if their sealed states are too large for one.
async fn expire(session: &Arc<Session>, chosen: &Selection, wait: Duration) -> Result<Outcome> {
    chosen.check_drop(session)?;
    let error = match expire_until(session, chosen, i64::MAX, wait).await {
        Err(error) if !session.is_in_block() && is_too_large(&error) => error,
        outcome => return outcome,
    };
    let occupied = Box::pin(chosen.occupied(session)).await?;
    let Some((&min, last)) = occupied.first().zip(occupied.last()) else { return Err(error) };
    let all = TimeRange { min, max: last.saturating_add(chosen.table().chunk_ns()) };
    let (mut slices, mut dropped) = (Slices::default(), BTreeSet::new());
    slices.halve(all, error)?;
    while let Some(slice) = slices.pop() {
        match expire_until(session, chosen, slice.max, wait).await {
            Ok(Outcome::Dropped(times)) => dropped.extend(times),
            Ok(held) if dropped.is_empty() => return Ok(held),
            Ok(Outcome::Held(_)) => break,
            Err(error) => slices.halve(slice, error)?,
        }
    }
    Ok(Outcome::Dropped(dropped))
}

async fn expire_until(
    session: &Arc<Session>,
    chosen: &Selection,
    max: i64,
    wait: Duration,
) -> Result<Outcome> {
    let (attempts, is_in_block) = (AtomicU32::new(0), session.is_in_block());
    let work = || -> BoxFuture<'_, _> {
        let attempt = attempts.fetch_add(1, Ordering::Relaxed) + 1;
        let late = match attempt {
            _ if is_in_block => LateRows::Conflict,
            LOCKED_ATTEMPT => LateRows::Wait,
            _ => LateRows::Expire,
        };
        Box::pin(async move {
            // Only a call waits for a whole dump, and only while it holds no writer back.
            if attempt == 1 && !wait.is_zero() {
                Box::pin(wait_for_dumps(session, chosen)).await?;
            }
            let (slice, mut dropped) = (TimeRange { max, ..TimeRange::ALL }, BTreeSet::new());
            // Without its history, a view would hide the earlier windows from those on top of it.
            let [earlier, later] = Box::pin(around_history(session, chosen, slice)).await?;
            if let Some(view) = chosen.view().filter(|_| !earlier.is_empty()) {
                dropped.extend(Box::pin(drop_windows(session, view, earlier)).await?);
            }
            if chosen.has_table()
                && let Some(mut chunks) = Box::pin(ChunkDrop::plan(session, chosen.clone())).await?
                && chunks.times.overlaps(&slice)
            {
                chunks.times = chunks.times.intersect(&slice);
                if let Some(reason) = Box::pin(remove(session, &chunks, late, wait)).await? {
                    return Ok(Outcome::Held(reason));
                }
                dropped.extend(chunks.starts.into_iter().filter(|start| *start <= max));
            }
            if let Some(view) = chosen.view() {
                dropped.extend(Box::pin(drop_windows(session, view, later)).await?);
            }
            Ok(Outcome::Dropped(dropped))
        })
    };
    atomically(session, chosen.table().database, work).await
}

/// Returns the chosen times within a slice that lie before the history of their view, and all others
/// that are not in it.
async fn around_history(
    session: &Arc<Session>,
    chosen: &Selection,
    slice: TimeRange,
) -> Result<[TimeRange; 2]> {
    let times = chosen.times().intersect(&slice);
    let frozen = match chosen.view() {
        Some(view) => frozen_windows(session, view).await?,
        None => TimeRange::EMPTY,
    };
    if frozen.is_empty() {
        return Ok([TimeRange::EMPTY, times]);
    }
    let earlier = TimeRange { max: frozen.min.saturating_sub(1), ..TimeRange::ALL };
    let later = TimeRange { min: frozen.max.saturating_add(1), ..TimeRange::ALL };
    Ok([earlier, later].map(|side| side.intersect(&times)))
}

/// Waits for the dumps of the views that would seal some chunks, if any of those has rows.
async fn wait_for_dumps(session: &Arc<Session>, chosen: &Selection) -> Result<()> {
    let views = views_over(session, chosen.view().map_or(chosen.table().id, |view| view.id));
    if views.is_empty() || chosen.occupied(session).await?.is_empty() {
        return Ok(());
    }
    let limit = session.settings.lock().lock_timeout();
    for view in &views {
        exclude_dumps(session, view, limit).await?;
    }
    session.confirm_catalog().await
}

/// Removes the rows of chunks in the open transaction. Returns the reason if they must stay.
async fn remove(
    session: &Arc<Session>,
    chunks: &ChunkDrop,
    late: LateRows,
    wait: Duration,
) -> Result<Option<String>> {
    let (log, table) = (ChangeLog::new(session.database().cluster()), &chunks.table);
    if let Some(reason) = chunks.downsampling_hold(session).or(chunks.sealing_hold(session)) {
        return Ok(Some(reason));
    }
    let copies = iceberg::keeping_copies(session, table)?;
    if late == LateRows::Wait {
        chunks.lock(session).await?;
    } else if late == LateRows::Conflict
        || chunks.hides_rows()
        || chunks.layers(&session.catalog()).is_some()
        || !chunks.sealing_views().is_empty()
        || !copies.is_empty()
    {
        watch(session, table, chunks.times).await?;
    }
    for copy in &copies {
        let Err(error) = Box::pin(copy.update(session, chunks.times)).await else { continue };
        let schedule = &copy.schedule.definition.name;
        tracing::warn!(schedule, table = table.name, %error, "an Iceberg copy lacks expired rows");
        if !log.is_expiry_urgent() {
            return Ok(Some(format!(
                "schedule \"{schedule}\" cannot copy the rows ({})",
                error.sqlstate
            )));
        }
    }
    let rows = ExpiringRows {
        database: table.database,
        table: Some(table.id),
        before_ns: chunks.times.max + 1,
    };
    let deadline = Instant::now() + wait;
    while session.catalog().log_epoch() > 0
        && let Some(reason) =
            Box::pin(log.admit_expiry(&session.catalog(), rows)).await.map_err(storage_error)?
    {
        if Instant::now() >= deadline {
            return Ok(Some(reason));
        }
        tokio::time::sleep(CALL_POLL).await;
    }
    let before = session.catalog();
    // The chunks of a history reach beyond its windows, into those that its view computes.
    let times = match before.view_kept_in(table) {
        Some(lower) => chunks.times.intersect(&Box::pin(frozen_windows(session, lower)).await?),
        None => chunks.times,
    };
    for view in chunks.sealing_views() {
        let times = times.intersect(&chunks.removed_times());
        seal(session, view, times, Removal::InCommit).await?;
    }
    Box::pin(chunks.remove(session)).await?;
    check_hidden_rows_since(session, table.database, &before).await.map(|()| None)
}

//! A standby: a restore that keeps following the log, one object in each commit.
//!
//! Promotion appends an end marker. Objects are created only if absent, so the primary either was
//! first, and its object is applied, or it meets the marker and stops.

use std::sync::Arc;
use std::time::Duration;

use cluster::StandbyCommit;
use futures::future::BoxFuture;
use meta::{Catalog, CatalogRow, ClusterRole, Command, RoleCommand, Standby};
use model::ErrorKind;
use tokio::time::{Instant, sleep};
use tskv::records::decode_block;

use super::mirror::{self, RecordCounts};
use super::ranges::{RangeEnd, RestoreRange, restore_ranges};
use super::recovery::{Recovery, Target};
use super::{History, Log, LogObject, name_of, rejoin};
use crate::error::{Error, Result};
use crate::list::{List, Scope};
use crate::restore::Restore;
use crate::store::Store;
use crate::{Job, blocking};

/// How often the store is asked for the next object.
const POLL: Duration = Duration::from_millis(200);
/// While none comes, the log is listed this often: the next one may have been removed.
const LIST_EVERY: Duration = Duration::from_secs(15);
/// How often the primary may be faster than an end marker.
const MARKER_ATTEMPTS_MAX: u32 = 100;

/// What a standby remembers between its steps, until one fails.
#[derive(Default)]
struct Follower {
    listed_at: Option<Instant>,
    probed_epoch: u64,
}

/// What makes a cluster a standby.
#[derive(Debug)]
pub enum StandbyStart {
    /// A backup that replaces all its data.
    Load(Box<Restore>),
    /// A step after which it follows with the data that it has.
    Rejoin(Box<RoleCommand>),
}

/// Prepares to follow the newest log of a whole cluster. Also returns its last object, which the
/// standby has yet to reach if it begins earlier for the primary's readers.
///
/// # Errors
/// `OutsideLog` if there is no log to follow; as [`Restore::stage`].
pub fn stage_standby<'a>(
    job: &'a Job,
    store: &'a Store,
    backup: Option<&'a str>,
) -> BoxFuture<'a, Result<(StandbyStart, u64)>> {
    Box::pin(async move {
        let catalog = job.meta.catalog();
        let is_wanted = |list: &List| {
            list.scope == Scope::All
                && list.cluster != catalog.identity()
                && backup.is_none_or(|name| name == list.name)
        };
        let ranges = restore_ranges(store, &is_wanted).await?;
        let problem = match ranges.last() {
            Some(range) if range.end == RangeEnd::Open => {
                range.check_has_no_rival(ranges.iter())?;
                let start = match Box::pin(rejoin::first_step(job, range)).await {
                    Ok(Some(step)) if backup.is_none() => StandbyStart::Rejoin(Box::new(step)),
                    Ok(_) | Err(Error::LogDamaged(_) | Error::Damaged { .. }) => {
                        StandbyStart::Load(Box::new(stage_for_readers(job, range).await?))
                    }
                    Err(error) => return Err(error),
                };
                return Ok((start, range.last.number));
            }
            Some(_) => "no backup since its last gap or promotion yet",
            None => "no backup of another cluster that BACKUP ALL … LOG took",
        };
        Err(Error::OutsideLog(format!("store \"{}\" has {problem}", store.name())))
    })
}

/// Applies the log for as long as the cluster is a standby of this store.
pub fn follow<'a>(job: &'a Job, store: &'a Store) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let mut follower = Follower::default();
        loop {
            let catalog = job.meta.catalog();
            let Some(standby) = catalog.standby().filter(|one| one.store == store.name()) else {
                return Ok(());
            };
            let log = Log::new(store, History(standby.history));
            match Box::pin(step(job, &log, standby, &mut follower)).await {
                Err(Error::LogDamaged(reason)) => {
                    Box::pin(reload(job, &log, standby, &reason)).await?
                }
                stepped => stepped?,
            }
        }
    })
}

/// Lets `SHOW READERS` say why the standby does not go on; `None` if it does.
pub async fn note_standby_error(job: &Job, error: Option<String>) -> Result<()> {
    let catalog = job.meta.catalog();
    if let Some(standby) = catalog.standby().filter(|standby| standby.error != error) {
        let (from, to) = (catalog.role().clone(), Standby { error, ..standby.clone() });
        let step = RoleCommand::Advance { from, to, rows: Vec::new(), mirror: None };
        job.meta.submit(&Command::Role(step)).await?;
    }
    Ok(())
}

/// Ends the log. The standby becomes the primary when [`follow`] reaches the marker.
///
/// # Errors
/// `OutsideLog` if it cannot get there, or another standby was first.
pub async fn end_log(job: &Job, store: &Store, standby: &Standby) -> Result<()> {
    let (log, cluster) = (Log::new(store, History(standby.history)), job.meta.catalog().identity());
    let last = log.last(standby.object).await?.filter(|last| last.number >= standby.object);
    let mut last = last.ok_or_else(|| log.damaged(&name_of(standby.object), "is missing"))?;
    for _ in 0..MARKER_ATTEMPTS_MAX {
        if let Some(promoted) = last.ended_by {
            return if promoted == cluster { Ok(()) } else { Err(other_standby()) };
        }
        if last.span_start > standby.object {
            return Err(Error::OutsideLog(
                "the log has a gap that the standby has not passed".to_owned(),
            ));
        }
        let marker = LogObject { ended_by: Some(cluster), ..last.next() };
        last = if log.append(&marker).await? { marker } else { log.read(marker.number).await? };
    }
    Err(Error::of_cluster(
        ErrorKind::Unavailable,
        "the primary was faster each time: demote it first",
    ))
}

fn other_standby() -> Error {
    Error::OutsideLog(
        "another standby was promoted: follow it with RESTORE ALL … FOLLOW".to_owned(),
    )
}

async fn stage_for_readers(job: &Job, range: &RestoreRange) -> Result<Restore> {
    let earlier = async {
        let Some(cut) = mirror::backlog_start(range).await? else { return Ok(None) };
        stage(job, range, Target::Cut(cut)).await.map(Some)
    };
    match Box::pin(earlier).await {
        Ok(Some(staged)) => return Ok(staged),
        Ok(None) => {}
        Err(error @ (Error::OutsideLog(_) | Error::LogDamaged(_) | Error::Damaged { .. })) => {
            tracing::warn!(%error, "the standby begins without the unread changes of its primary");
        }
        Err(error) => return Err(error),
    }
    stage(job, range, Target::Latest).await
}

async fn stage(job: &Job, range: &RestoreRange, target: Target) -> Result<Restore> {
    let recovery = Recovery::within(job, range, target).await?;
    let last = range.log.read(recovery.last_object).await?;
    let to = Standby {
        store: range.log.store.name().to_owned(),
        history: range.log.history.0,
        object: recovery.last_object,
        cut: recovery.point.cut,
        time_ns: last.until_ns.max(recovery.point.time_ns),
        error: None,
    };
    let catalog = job.meta.catalog();
    // A cluster that is not empty is refused before any record is read.
    let from = catalog.role().clone();
    catalog.with(&Command::Role(RoleCommand::Load {
        from: from.clone(),
        to: to.clone(),
        rows: Vec::new(),
        mirror: None,
    }))?;
    let (rows, excerpt) = (recovery.catalog.logged_rows(), recovery.backup().catalog().clone());
    let backup = Box::pin(recovery.load(job, &excerpt)).await?;
    let mut mirror = mirror::of_readers(&last);
    // The objects of 0.3.0 do not name their cluster.
    mirror.primary.cluster = backup.list.cluster;
    let load = |rows| RoleCommand::Load { from, to, rows, mirror: Some(mirror) };
    Box::pin(Restore::stage_rows(job, &backup, rows, load)).await
}

async fn step(
    job: &Job,
    log: &Log,
    standby: &Standby,
    Follower { listed_at, probed_epoch }: &mut Follower,
) -> Result<()> {
    let (next, from) = (standby.object + 1, ClusterRole::Standby(standby.clone()));
    let object = match log.read_if_there(next).await? {
        Some(object) => object,
        None if listed_at.is_some_and(|at| at.elapsed() < LIST_EVERY) => {
            sleep(POLL).await;
            return Ok(());
        }
        None if log
            .last(standby.object)
            .await?
            .is_some_and(|last| last.number == standby.object) =>
        {
            *listed_at = Some(Instant::now());
            return note_standby_error(job, None).await;
        }
        None => log.read(next).await?,
    };
    *listed_at = listed_at.map(|_| Instant::now());
    match object.ended_by {
        Some(cluster) if cluster == job.meta.catalog().identity() => {
            rejoin::start_archive(job, log, standby).await;
            job.meta.submit(&Command::Role(RoleCommand::Promote { from })).await?;
            Ok(())
        }
        Some(_) => Err(other_standby()),
        None if object.reader == 0 => {
            Err(Error::LogDamaged("the primary has dropped its archive".to_owned()))
        }
        None if object.span_start > standby.object => {
            Err(Error::LogDamaged("the log has a gap".to_owned()))
        }
        None => apply(job, log, standby, &object, probed_epoch).await,
    }
}

/// Replaces everything by a backup from after a gap. Until then, queries see the rows from before.
async fn reload(job: &Job, log: &Log, standby: &Standby, reason: &str) -> Result<()> {
    let is_later = |list: &List| {
        list.log.is_some_and(|start| start.history == log.history && start.object > standby.object)
    };
    let Some(range) = restore_ranges(&log.store, &is_later).await?.pop() else {
        return Err(Error::OutsideLog(format!("{reason}: the standby waits for the next backup")));
    };
    tracing::warn!(reason, "the standby loads a newer backup");
    note_standby_error(job, Some(format!("{reason}: the standby loads a newer backup"))).await?;
    stage_for_readers(job, &range).await?.commit().await
}

/// Passes an object that is too large for a commit as a restore does, which applies it in steps.
async fn restore_past(job: &Job, log: &Log, object: &LogObject) -> Result<()> {
    let is_of_span = |list: &List| {
        list.log.is_some_and(|start| (start.history, start.reader) == (log.history, object.reader))
    };
    let range = restore_ranges(&log.store, &is_of_span).await?.pop();
    let range = range.ok_or_else(|| log.damaged(&name_of(object.number), "has no backup"))?;
    tracing::warn!(
        object = object.number,
        "changes exceed storage.memcache_bytes: the standby loads them with a backup"
    );
    stage(job, &range, Target::Latest).await?.commit().await
}

async fn apply(
    job: &Job,
    log: &Log,
    standby: &Standby,
    object: &LogObject,
    probed_epoch: &mut u64,
) -> Result<()> {
    let (catalog, from) = (job.meta.catalog(), ClusterRole::Standby(standby.clone()));
    let mut rows = CatalogRow::latest(object.cuts.iter().flat_map(|cut| cut.rows.clone()));
    check_cold_stores(job, &catalog, &mut rows).await?;
    if rows
        .iter_mut()
        .filter_map(CatalogRow::bucket_mut)
        .any(|bucket| catalog.bucket(bucket.id).is_none())
    {
        let (from, rows, ready) = (from.clone(), rows.clone(), job.cluster.ready_nodes().await?);
        job.meta.submit(&Command::Role(RoleCommand::Place { from, rows, ready })).await?;
    }
    let (after, mut commit) = (catalog.with_rows(&rows), StandbyCommit::new(&job.cluster));
    let mut counts = RecordCounts::default();
    for piece in &object.pieces {
        for (block, bytes) in piece.blocks.iter().zip(log.read_blocks(object, piece).await?) {
            if after.bucket(block.bucket).is_some() {
                let records = blocking(move || decode_block(&bytes)).await?;
                let records = records
                    .map_err(|_| log.damaged(&name_of(object.number), "has a malformed block"))?;
                let set = commit.push(block.bucket, block.shard, &records).await?;
                counts.add(set, block, &records);
            }
            if commit.is_too_large() {
                drop(commit);
                return Box::pin(restore_past(job, log, object)).await;
            }
        }
    }
    let LogObject { number, last_cut: cut, until_ns: time_ns, .. } = *object;
    let to = Standby { object: number, cut, time_ns, error: None, ..standby.clone() };
    let mirror = Some(Box::pin(counts.mirror(job, standby, object, probed_epoch)).await?);
    Ok(commit.commit(RoleCommand::Advance { from, to, rows, mirror }).await?)
}

/// A database keeps its rows on the disks if this cluster lacks its cold store.
async fn check_cold_stores(
    job: &Job,
    catalog: &Arc<Catalog>,
    rows: &mut [CatalogRow],
) -> Result<()> {
    for row in rows {
        let Some(database) = row.database_mut() else { continue };
        let own = catalog.database_by_id(database.id).and_then(|own| own.cold.store.as_ref());
        let Some(store) = database.cold.store.as_ref().filter(|store| own != Some(store)) else {
            continue;
        };
        match job.cold.as_ref().filter(|tier| tier.has_store(store)) {
            Some(tier) => tier.check_store(store).await?,
            None => database.cold = Default::default(),
        }
    }
    Ok(())
}

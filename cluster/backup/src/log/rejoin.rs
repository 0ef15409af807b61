//! Lets an old primary follow its successor from the cut of the switch, with the data that it has.
//!
//! A backup has no records, so a standby that loads one lacks what slots and subscriptions have not read.
//! Invariant: a log whose first object is at the cut of a fork has every change since that fork.

use std::time::Duration;

use meta::{
    ClusterRole, Command, CutEntry, Fork, Reader, ReaderKind, ReaderName, ReaderState, Readers,
    RoleCommand, Standby,
};
use tokio::time::timeout;

use super::mirror::{self, BACKLOG_OBJECTS_MAX, RecordCounts};
use super::ranges::RestoreRange;
use super::{History, Log, LogObject};
use crate::Job;
use crate::error::Result;

/// How long a promotion waits for all replica sets to record.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts the archive of a standby that is about to be promoted, if it has slots or subscriptions.
/// A failure holds up no promotion: the archive then starts later, and the old primary loads a backup.
pub(super) async fn start_archive(job: &Job, log: &Log, standby: &Standby) {
    let started = timeout(START_TIMEOUT, Box::pin(add_reader(job, log, standby))).await;
    if !matches!(started, Ok(Ok(()))) {
        tracing::warn!(?started, "the new log does not begin at the switch");
    }
}

/// Returns whether an archive's reader is still where [`start_archive`] has put it.
pub(super) async fn is_at_fork(job: &Job, reader: &Reader) -> Result<bool> {
    let fork = job.meta.readers().await?.forks.pop();
    Ok(reader.state == ReaderState::Active && fork.is_some_and(|it| it.last_cut == reader.position))
}

/// Returns the step that makes a fenced cluster a standby, if a log continues exactly its data.
pub(super) async fn first_step(job: &Job, range: &RestoreRange) -> Result<Option<RoleCommand>> {
    let (catalog, log) = (job.meta.catalog(), &range.log);
    if *catalog.role() != ClusterRole::Fenced
        || range.last.span_start != 1
        || range.last.number > BACKLOG_OBJECTS_MAX
        // Its replicas may refuse rows that the successor has taken.
        || catalog.replica_sets().any(|(bucket, _)| bucket.ending.is_some())
    {
        return Ok(None);
    }
    let (Some(first), Some(second)) = (log.read_if_there(1).await?, log.read_if_there(2).await?)
    else {
        return Ok(None);
    };
    let (own, cut) = (job.meta.readers().await?, first.last_cut);
    let fork = Fork { cluster: catalog.identity(), history: own.history, last_cut: cut };
    let mirror = mirror::of_readers(&second);
    if mirror.primary.forks.last() != Some(&fork) || !is_unchanged_since(job, &own, cut).await? {
        return Ok(None);
    }
    let (store, history) = (log.store.name().to_owned(), log.history.0);
    let to = Standby { store, history, object: 1, cut, time_ns: first.until_ns, error: None };
    let (rows, mirror) = (Vec::new(), Some(mirror));
    Ok(Some(RoleCommand::Advance { from: ClusterRole::Fenced, to, rows, mirror }))
}

/// Takes an empty step of the standby, in which the primary's archive is among the readers.
async fn add_reader(job: &Job, log: &Log, standby: &Standby) -> Result<()> {
    let (mut last, catalog) = (log.read(standby.object).await?, job.meta.catalog());
    let Some(mut journal) = last.journal.take() else { return Ok(()) };
    let name = catalog
        .schedules()
        .map(|one| one.definition.name.clone())
        .map(|name| ReaderName { tenant: None, kind: ReaderKind::Archive, name })
        .find(|name| History::of(journal.history, name) == log.history);
    let Some(name) = name.filter(|_| !journal.readers.iter().all(Reader::is_lost)) else {
        return Ok(());
    };
    journal.readers.push(Reader {
        is_ending: false,
        id: last.reader,
        name,
        databases: None,
        note: String::new(),
        position: standby.cut,
        ahead: 0,
        state: ReaderState::Active,
        last_error: None,
        has_copied: false,
        removals: Box::default(),
    });
    let empty = LogObject { journal: Some(journal), ..last.next() };
    let mirror = Some(RecordCounts::default().mirror(job, standby, &empty, &mut 0).await?);
    let (from, to) = (ClusterRole::Standby(standby.clone()), standby.clone());
    job.meta
        .submit(&Command::Role(RoleCommand::Advance { from, to, rows: Vec::new(), mirror }))
        .await?;
    Ok(())
}

/// Returns whether all later cuts of this cluster are known, and empty.
async fn is_unchanged_since(job: &Job, own: &Readers, cut: u64) -> Result<bool> {
    let keeps_them =
        |one: &&Reader| one.name.tenant.is_none() && !one.is_lost() && one.position <= cut;
    let Some(archive) = own.readers.iter().map(|one| &one.reader).find(keeps_them) else {
        return Ok(false);
    };
    let cuts = job.meta.cuts_after(archive, archive.position).await?;
    Ok(cuts.last().map_or(archive.position, |last| last.number) >= own.last_cut
        && cuts.iter().filter(|one| one.number > cut).all(CutEntry::is_empty))
}

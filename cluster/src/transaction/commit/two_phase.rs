//! Two-phase commit, as its coordinator runs it: prepare in each replica set, decide in the catalog, resolve.
//!
//! Invariant: once the catalog was asked to commit, only the catalog says what the outcome is, and the transaction counts
//! as unfinished until every replica set has applied that outcome.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{OptionFuture, join};
use futures::{StreamExt, TryStreamExt, stream};
use meta::{Command, Commit, Reply};
use model::{ErrorKind, ReplicaSetId, TransactionId};
use parking_lot::Mutex;
use tokio::time::Instant;
use tskv::{CommitStamp, Prepare, Resolve, encode_prepare, encode_resolve};

use super::{Applied, Decision, PART_BYTES};
use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::versions::Stamp;
use crate::transaction::change_locks::ChangeLock;
use crate::transaction::write_set::{Encoded, Placed, SetChanges, load};
use crate::write::messages::ProposeOptions;

/// The most unfinished transactions of one coordinator.
const UNFINISHED_MAX: usize = 4_096;
/// Replica sets that are asked at once.
pub(super) const ASKED_AT_ONCE: usize = 32;
/// For this long after a decision, the catalog is assumed to be available.
const CATALOG_TRUST: Duration = Duration::from_millis(200);
/// A spilled part up to this size is read while the one before it is logged.
const READ_AHEAD_BYTES_MAX: usize = 8 << 20;
/// How long an abort is tried before it is left to recovery.
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The decision of the catalog, and the place of a commit among all others. Recovery does not know that place.
type Outcome = (Reply, Option<CommitStamp>);

/// The two-phase commits of this node.
#[derive(Debug, Default)]
pub(crate) struct Coordinator(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    next: u64,
    unfinished: BTreeMap<u64, Unfinished>,
    last_decision: Option<Instant>,
}

#[derive(Debug)]
struct Unfinished {
    /// The replica sets that may still need the commit record.
    sets: Vec<ReplicaSetId>,
    is_running: bool,
}

/// Leaves a transaction to recovery when dropped, unless it is finished.
struct Running<'a> {
    coordinator: &'a Coordinator,
    number: u64,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if let Some(unfinished) = self.coordinator.0.lock().unfinished.get_mut(&self.number) {
            unfinished.is_running = false;
        }
    }
}

impl Coordinator {
    fn begin(&self, sets: Vec<ReplicaSetId>) -> Result<Running<'_>> {
        let mut state = self.0.lock();
        if state.unfinished.len() >= UNFINISHED_MAX {
            let message = format!("{UNFINISHED_MAX} commits of this node are unfinished");
            return Err(Error::of_kind(ErrorKind::LimitReached, message));
        }
        let number = state.next;
        state.next += 1;
        state.unfinished.insert(number, Unfinished { sets, is_running: true });
        Ok(Running { coordinator: self, number })
    }

    /// Notes replica sets that no longer need the commit record.
    pub(super) fn note_resolved(&self, number: u64, resolved: &Applied) {
        let mut state = self.0.lock();
        let Some(unfinished) = state.unfinished.get_mut(&number) else { return };
        unfinished.sets.retain(|set| resolved.iter().all(|(done, _)| done != set));
        if unfinished.sets.is_empty() {
            state.unfinished.remove(&number);
        }
    }

    /// Returns the transactions that were left to recovery.
    pub(super) fn abandoned(&self) -> Vec<(u64, Vec<ReplicaSetId>)> {
        let state = self.0.lock();
        let abandoned = state.unfinished.iter().filter(|(_, one)| !one.is_running);
        abandoned.map(|(number, one)| (*number, one.sets.clone())).collect()
    }

    fn request(
        &self,
        transaction: TransactionId,
        sets: &[ReplicaSetId],
        decision: Decision<'_>,
    ) -> Command {
        let state = self.0.lock();
        let unfinished = state.unfinished.keys().copied().collect();
        Command::Commit(Commit {
            transaction,
            catalog: decision.ddl.to_vec(),
            next: state.next,
            unfinished,
            sets: sets.to_vec(),
            lock_term: decision.lock_term,
        })
    }
}

impl Cluster {
    /// Returns whether this node is still working on a commit.
    pub(crate) fn is_committing(&self, transaction: TransactionId) -> bool {
        let state = self.coordinator.0.lock();
        transaction.session == self.vnodes.session()
            && state.unfinished.get(&transaction.number).is_some_and(|one| one.is_running)
    }

    pub(super) fn transaction_id(&self, number: u64) -> TransactionId {
        TransactionId { node: self.config.node, session: self.vnodes.session(), number }
    }

    pub(super) async fn commit_two_phases(
        &self,
        placed: &Placed,
        decision: Decision<'_>,
        lock: Option<&ChangeLock>,
    ) -> Result<Applied> {
        // Prepared changes that cannot be decided would block the readers of their tables.
        let last_decision = self.coordinator.0.lock().last_decision;
        if last_decision.is_none_or(|time| time.elapsed() > CATALOG_TRUST) {
            self.meta.wait_for_majority().await?;
        }
        // A snapshot that has one part must know the buckets of the others.
        self.meta.publish().await;
        let sets: Vec<ReplicaSetId> = placed.keys().copied().collect();
        let running = self.coordinator.begin(sets.clone())?;
        let transaction = self.transaction_id(running.number);
        let decided = match self.prepare(transaction, placed, lock).await {
            Ok(stamp) => self.decide(transaction, &sets, decision, stamp).await,
            Err(error) => Err(error),
        };
        match decided {
            Ok(outcome) => {
                // A replica set that misses this makes readers wait, so the client may be told of success.
                let applied = self.resolve(transaction, outcome, &sets).await;
                self.coordinator.note_resolved(running.number, &applied);
                Ok(applied)
            }
            Err(error @ Error::CommitUnknown(_)) => Err(error),
            Err(error) => {
                self.coordinator.0.lock().unfinished.remove(&running.number);
                let aborted = self.resolve(transaction, (Reply::Aborted, None), &sets);
                if tokio::time::timeout(ABORT_TIMEOUT, aborted).await.is_err() {
                    tracing::debug!(?transaction, "an abort is left to recovery");
                }
                Err(error)
            }
        }
    }

    /// Returns its place among other commits, unless a node has told no stamp.
    async fn prepare(
        &self,
        transaction: TransactionId,
        placed: &Placed,
        lock: Option<&ChangeLock>,
    ) -> Result<Option<CommitStamp>> {
        // Readers wait from the last part on, so no replica set gets it before all have the others.
        let early = placed
            .values()
            .map(|changes| self.prepare_parts(transaction, changes, lock, Parts::Early));
        let early = stream::iter(early.map(Box::pin).collect::<Vec<_>>());
        early.buffer_unordered(ASKED_AT_ONCE).try_collect::<Vec<_>>().await?;
        let last = placed
            .values()
            .map(|changes| self.prepare_parts(transaction, changes, lock, Parts::Last));
        let last = stream::iter(last.map(Box::pin).collect::<Vec<_>>());
        // All are awaited: one that the abort overtakes would make readers wait for recovery.
        let results: Vec<_> = last.buffer_unordered(ASKED_AT_ONCE).collect().await;
        let stamps: Option<Vec<Stamp>> =
            results.into_iter().collect::<Result<Vec<_>>>()?.into_iter().collect();
        Ok(stamps.map(|stamps| CommitStamp {
            stamp: stamps.iter().map(|(stamp, _)| *stamp).max().unwrap_or(0),
            sessions: stamps.iter().map(|(_, session)| *session).collect(),
            catalog_versions: None,
        }))
    }

    /// Returns the stamp of the last of them.
    async fn prepare_parts(
        &self,
        transaction: TransactionId,
        changes: &SetChanges,
        lock: Option<&ChangeLock>,
        which: Parts,
    ) -> Result<Option<Stamp>> {
        let is_locked = lock.is_some_and(|lock| lock.holds(changes.set.id));
        // Other tables may have prepared transactions beside a lock of some.
        let is_exclusive = lock.is_some_and(|lock| lock.holds_whole(changes.set.id));
        let part = Prepare { transaction, is_last: which == Parts::Last, is_exclusive };
        let parts = pack(&changes.commands);
        let (early, last) = parts.split_at(parts.len().saturating_sub(1));
        let (parts, mut read_ahead) = (if part.is_last { last } else { early }, None);
        let mut stamp = None;
        for (number, commands) in parts.iter().enumerate() {
            let commands = match read_ahead.take() {
                Some(loaded) => loaded,
                None => load(commands).await,
            }?;
            let id = self.vnodes.next_write(changes.set.id);
            let command = encode_prepare(id, self.clock.now_ns(), part, &commands);
            drop(commands);
            let next = parts.get(number + 1).copied().filter(|next| {
                next.iter().map(Encoded::len).sum::<usize>() <= READ_AHEAD_BYTES_MAX
            });
            let proposing = self.propose_under(lock, changes, command);
            let (proposed, loaded) = join(proposing, OptionFuture::from(next.map(load))).await;
            read_ahead = loaded;
            let entry = proposed.map_err(|error| match error {
                // Whether or not it is prepared, it will be aborted and can be tried again.
                Error::Partial { .. } => Error::Busy,
                Error::Unanswered(_) if is_locked => Error::LockLost,
                error => self.ended_if_gone(changes, error),
            })?;
            stamp = entry.stamp;
        }
        Ok(stamp)
    }

    /// Writes the commit record. After any error but `CommitUnknown`, the transaction is aborted.
    async fn decide(
        &self,
        transaction: TransactionId,
        sets: &[ReplicaSetId],
        decision: Decision<'_>,
        stamp: Option<CommitStamp>,
    ) -> Result<Outcome> {
        let request = self.coordinator.request(transaction, sets, decision);
        let lacking = self.meta.catalog().version();
        let (outcome, reason) = match self.meta.submit(&request).await {
            // The request may have been sent twice, and the other copy may fare better.
            Err(refusal @ meta::Error::Refused { .. }) => {
                (self.meta.submit(&Command::Settle(transaction)).await, refusal.into())
            }
            outcome => (outcome, Error::Busy),
        };
        let outcome = outcome.map_err(|error| Error::CommitUnknown(error.to_string()))?;
        self.coordinator.0.lock().last_decision = Some(Instant::now());
        commit_of(outcome).ok_or(reason)?;
        let mut catalog_versions = None;
        if !decision.ddl.is_empty() {
            catalog_versions = Some((lacking, self.meta.catalog().version()));
            // A snapshot that has the resolved rows must have that version.
            self.meta.publish().await;
        }
        Ok((outcome, stamp.map(|stamp| CommitStamp { catalog_versions, ..stamp })))
    }

    /// Tells replica sets the outcome. Returns those that have applied it or no longer exist.
    pub(super) async fn resolve(
        &self,
        transaction: TransactionId,
        (outcome, stamp): Outcome,
        sets: &[ReplicaSetId],
    ) -> Applied {
        let (catalog, stamp) = (&self.meta.catalog(), &stamp);
        let (is_committed, commit) = commit_of(outcome).map_or((false, 0), |number| (true, number));
        let resolve =
            Resolve { transaction, is_committed, catalog_version: catalog.version(), commit };
        let told = sets.iter().copied().map(|id| async move {
            let Some((bucket, set)) = catalog.replica_set(id) else { return Some((id, 0)) };
            loop {
                let (write, now) = (self.vnodes.next_write(id), self.clock.now_ns());
                let command = encode_resolve(write, now, resolve);
                let options = ProposeOptions { commit: stamp.clone(), ..ProposeOptions::default() };
                match self.propose_with((bucket, set), &command, options, &|| Ok(None)).await {
                    Ok(entry) => return Some((id, entry.index)),
                    // One step of a large transaction is applied, so this ends.
                    Err(Error::Busy) => {}
                    Err(error) => {
                        tracing::warn!(replica_set = %id, %error, "a transaction is not resolved yet");
                        return None;
                    }
                }
            }
        });
        let told = stream::iter(told.map(Box::pin).collect::<Vec<_>>());
        let told: Vec<_> = told.buffer_unordered(ASKED_AT_ONCE).collect().await;
        told.into_iter().flatten().collect()
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Parts {
    Early,
    Last,
}

/// Groups commands into parts of at most [`PART_BYTES`]; a larger one is a part by itself. There is always a part.
fn pack(mut commands: &[Encoded]) -> Vec<&[Encoded]> {
    let mut parts = Vec::new();
    while !commands.is_empty() || parts.is_empty() {
        let mut bytes = 0;
        let fitting = commands.iter().take_while(|command| {
            bytes += command.len();
            bytes <= PART_BYTES
        });
        let (part, rest) = commands.split_at(fitting.count().max(1).min(commands.len()));
        parts.push(part);
        commands = rest;
    }
    parts
}

/// Returns the number of a commit, which is 0 outside of the change log; `None` for an abort.
fn commit_of(outcome: Reply) -> Option<u64> {
    match outcome {
        Reply::Committed => Some(0),
        Reply::CommittedAs(number) => Some(number),
        _ => None,
    }
}

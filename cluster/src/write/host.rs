//! The leader's side of a write: admits a command, orders it among the change locks, and proposes it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use model::BucketId;
use replication::transport::transfer_time;
use replication::{Bounds, told};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tskv::{CommitStep, Outcome, RowCommit, commit_step};

use crate::Cluster;
use crate::change_log::host as log_host;
use crate::error::{Error, Result};
use crate::maintenance::flushes;
use crate::replicas::change_queue::ChangeScope;
use crate::replicas::replica_set::only_new_rows;
use crate::replicas::vnodes::HostedVnode;
use crate::replicas::waits::{APPLY_TIMEOUT, LOCK_TIMEOUT, wait_for_resolved};
use crate::rpc::service::Handler;
use crate::rpc::{Answered, Response};
use crate::transaction::change_locks::host::{HeldLock, exclude_writers};
use crate::write::messages::{ProposeOptions, WriteReply, WriteRequest};
use crate::write::schema_check::OUTDATED;

/// How long a `prepare` waits for a lock. Not long: the holder may be waiting for it in another replica set.
const PREPARE_TIMEOUT: Duration = Duration::from_millis(20);
/// How long an impatient command waits for one.
const IMPATIENT_TIMEOUT: Duration = Duration::from_millis(250);
/// How long a group may take to answer a proposal, apart from the time for its bytes.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// A proposal under way in a task of its own.
struct Apart {
    proposed: oneshot::Receiver<replication::Result<(Bytes, u64)>>,
    task: AbortHandle,
}

/// Breaks a task off when it is dropped, unless it shall go on.
struct BrokenOff(Option<AbortHandle>);

impl BrokenOff {
    fn go_on(mut self) {
        self.0 = None;
    }
}

impl Drop for BrokenOff {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

impl ProposeOptions {
    fn bounds(&self, term: Option<u64>, guard: impl Send + 'static) -> Bounds {
        let precondition = only_new_rows(&self.new_rows);
        Bounds { term, guard: Some(Box::new(guard)), durable: None, precondition }
    }
}

impl Handler for WriteRequest {
    async fn answer(self, cluster: &Arc<Cluster>, payload: Bytes) -> Answered<WriteReply> {
        let response = match self {
            Self::Propose { vnode, bucket, options } => {
                let hosted = cluster.vnode_by_id(vnode).await?;
                cluster.propose_here(&hosted, bucket, &options, payload).await?
            }
            Self::Applied { vnode, index } => {
                let hosted = cluster.vnode_by_id(vnode).await?;
                hosted.group.wait_for_applied(index, APPLY_TIMEOUT).await?;
                Response::Done
            }
            Self::HandedOff => Response::Reply(WriteReply::HandedOff(cluster.handed_off_here())),
            Self::CheckSeries { vnode, pending } => {
                let hosted = cluster.vnode_by_id(vnode).await?;
                cluster.check_series(&hosted, &payload, &pending).await?
            }
        };
        Ok((response, Bytes::new()))
    }
}

impl Cluster {
    /// Proposes a command to a replica set that a vnode here leads, and returns the answer for its writer.
    pub(crate) fn propose_here<'a>(
        &'a self,
        hosted: &'a Arc<HostedVnode>,
        bucket: BucketId,
        options: &'a ProposeOptions,
        command: Bytes,
    ) -> BoxFuture<'a, Result<Response<WriteReply>>> {
        Box::pin(async move {
            // Its vnode may be open only for a snapshot.
            self.check_not_dropped(bucket)?;
            if let Some(commit) = &options.commit
                && let Some(transaction) = tskv::resolved_transaction(&command)
            {
                hosted.replica.vnode.note_commit_stamp(transaction, commit.clone());
            }
            let is_prepare = commit_step(&command) == Some(CommitStep::Prepare);
            let (outcome, index) = self.propose_in_order(hosted, bucket, options, command).await?;
            let mut response = self.proposed(outcome, index);
            if is_prepare && let Response::Proposed { stamp, .. } = &mut response {
                *stamp = Some((hosted.replica.stamps.last_stamp(), self.vnodes.session()));
            }
            Ok(response)
        })
    }

    /// Returns the code of a command's outcome and the index of its entry. Where it is enough that the command is
    /// durable here, it returns before anybody knows what becomes of it.
    async fn propose_in_order(
        &self,
        hosted: &Arc<HostedVnode>,
        bucket: BucketId,
        options: &ProposeOptions,
        command: Bytes,
    ) -> Result<(u8, u64)> {
        let &ProposeOptions { lock, only_durable, checked, .. } = options;
        let _arriving = self.admit_command(&command).map_err(|refusal| match lock {
            _ if hosted.group.leads() => refusal,
            // The disk of a follower is no reason to refuse a write.
            None => replication::Error::NotLeader { leader: hosted.group.status().leader }.into(),
            Some(_) => Error::LockLost,
        })?;
        let step = commit_step(&command);
        // Readers and writers wait for a `resolve`, so it waits for no lock, and for memory only if it has much to apply.
        if step == Some(CommitStep::Resolve) {
            let _turn = match hosted.replica.vnode.resolves_much(&command) {
                true => Some(Box::pin(self.turn_to_resolve()).await?),
                false => None,
            };
            return self.propose_bounded(hosted, (bucket, false), Bounds::default(), command).await;
        }
        log_host::follow_catalog(self, hosted).await?;
        if !flushes::may_use_headroom(self, hosted.replica.vnode.id()) {
            self.wait_for_memory().await?;
        }
        // On the heap: few tenants have this limit, and its state would make every write's future large.
        let series = Box::pin(self.reserve_series(hosted, &command)).await?;
        if let Some(lock) = lock {
            let HeldLock { hosted: locked, term, guard, .. } = self.held.locks.renewed(lock)?;
            if locked.replica.vnode.id() != hosted.replica.vnode.id() {
                return Err(Error::LockLost);
            }
            let bounds = options.bounds(Some(term), (guard, series));
            return match self.propose_bounded(hosted, (bucket, false), bounds, command).await {
                Err(Error::Replication(replication::Error::NotLeader { .. })) => {
                    Err(Error::LockLost)
                }
                proposed => proposed,
            };
        }
        let row_commit = tskv::row_commit(&command);
        if row_commit == Some(RowCommit::ControlKeys) {
            return Box::pin(self.propose_past_lock(hosted, bucket, command)).await;
        }
        // Kept until the command is applied, even where the writer waits no longer: who changes rows must see it.
        let shared = hosted.replica.changes.admit(&command);
        let is_prepare = step == Some(CommitStep::Prepare);
        let shared = if is_prepare || options.is_impatient {
            let limit = if is_prepare { PREPARE_TIMEOUT } else { IMPATIENT_TIMEOUT };
            tokio::time::timeout(limit, shared).await.ok()
        } else {
            Some(shared.await)
        };
        let Some(shared) = shared else { return Ok((Outcome::Busy.code(), 0)) };
        if self.is_outdated(hosted, checked) {
            return Ok((OUTDATED, 0));
        }
        self.refuse_dropped_tables(hosted, &command, checked).await?;
        let bounds = options.bounds(None, (shared, series));
        let proposed =
            self.propose_bounded(hosted, (bucket, only_durable), bounds, command.clone()).await?;
        if proposed.0 != Outcome::Busy.code() || is_prepare || options.is_impatient {
            return Ok(proposed);
        }
        // Without the lock, so that a transaction that is stuck does not stop other writers.
        let prepared = hosted.replica.vnode.prepared(Duration::ZERO);
        Box::pin(wait_for_resolved(hosted, &prepared)).await?;
        if row_commit.is_some() {
            // Its coordinator repeats it under a new id: other commits may have pushed this one out of the session's window.
            return Ok(proposed);
        }
        Box::pin(self.propose_alone(hosted, bucket, options, command)).await
    }

    /// Proposes under the change lock, so that a stream of transactions cannot starve a write.
    async fn propose_alone(
        &self,
        hosted: &Arc<HostedVnode>,
        bucket: BucketId,
        options: &ProposeOptions,
        command: Bytes,
    ) -> Result<(u8, u64)> {
        let checked = options.checked;
        let series = Box::pin(self.reserve_series(hosted, &command)).await?;
        let (guard, term) =
            Box::pin(exclude_writers(hosted, ChangeScope::of_command(&command))).await?;
        if self.is_outdated(hosted, checked) {
            return Ok((OUTDATED, 0));
        }
        self.refuse_dropped_tables(hosted, &command, checked).await?;
        let bounds = options.bounds(Some(term), (guard, series));
        self.propose_bounded(hosted, (bucket, false), bounds, command).await
    }

    /// Lets the replica sets of a large transaction fill the memcaches one at a time.
    async fn turn_to_resolve(&self) -> Result<tokio::sync::MutexGuard<'_, ()>> {
        let turn = self.resolving.lock().await;
        self.wait_for_memory().await.map(|()| turn)
    }

    /// Proposes without the change lock, whose holder may be waiting for this command to advance a sequence. Conditions
    /// keep both correct.
    async fn propose_past_lock(
        &self,
        hosted: &Arc<HostedVnode>,
        bucket: BucketId,
        command: Bytes,
    ) -> Result<(u8, u64)> {
        let deadline = Instant::now() + LOCK_TIMEOUT;
        loop {
            let proposed = self
                .propose_bounded(hosted, (bucket, false), Bounds::default(), command.clone())
                .await?;
            if proposed.0 != Outcome::Busy.code() || Instant::now() >= deadline {
                return Ok(proposed);
            }
            wait_for_resolved(hosted, &hosted.replica.vnode.prepared(Duration::ZERO)).await?;
        }
    }

    pub(crate) async fn propose_bounded(
        &self,
        hosted: &Arc<HostedVnode>,
        (bucket, only_durable): (BucketId, bool),
        mut bounds: Bounds,
        command: Bytes,
    ) -> Result<(u8, u64)> {
        // Where its bucket is ending nobody knows yet whether it will be taken.
        let is_ending =
            || self.meta.catalog().bucket(bucket).is_some_and(|bucket| bucket.ending.is_some());
        let vnode = &hosted.replica.vnode;
        let may_be_busy =
            || !vnode.prepared(Duration::ZERO).is_empty() || vnode.log_switch().is_read_only;
        let patience = PROPOSAL_TIMEOUT + transfer_time(command.len());
        let proposed = if only_durable && !is_ending() && !may_be_busy() {
            let (told_durable, durable) = oneshot::channel();
            bounds.durable = Some(told_durable);
            let Apart { mut proposed, task } = self.propose_apart(hosted, bounds, command);
            let broken_off = BrokenOff(Some(task));
            let proposed = tokio::select! {
                proposed = tokio::time::timeout(patience, &mut proposed) => proposed,
                () = told(Some(durable)) => {
                    self.flush_if_full(hosted);
                    self.note_catalog_version(hosted.replica.vnode.catalog_version());
                    broken_off.go_on();
                    proposed.close();
                    match proposed.try_recv() {
                        Ok(proposed) => Ok(Ok(proposed)),
                        Err(_) => return Ok((Outcome::Applied.code(), 0)),
                    }
                }
            };
            let gone = |_| Err(replication::Error::Stopped("the proposal broke off".to_owned()));
            proposed.map(|proposed| proposed.unwrap_or_else(gone))
        } else {
            let proposed = hosted.group.propose_within(command, bounds).map(Ok);
            // It may have been applied before its bucket was dropped.
            let unknown = |error: Error| Err(replication::Error::Stopped(error.to_string()));
            let proposed = tokio::time::timeout(patience, self.unless_dropped(bucket, proposed));
            proposed.await.map(|proposed| proposed.unwrap_or_else(unknown))
        };
        let late = |_| {
            let seconds = patience.as_secs();
            let message = format!("bucket {bucket}: no quorum answered within {seconds} s");
            replication::Error::NotReady(message)
        };
        let (reply, index) = proposed.map_err(late)??;
        self.note_catalog_version(hosted.replica.vnode.catalog_version());
        self.flush_if_full(hosted);
        Ok((reply.first().copied().unwrap_or(u8::MAX), index))
    }

    /// Proposes in a task of its own, for a writer who may be told before anybody knows what becomes of the
    /// command. Where it is refused then, for its bucket ends, it waits in the hand-off queue, which finds the
    /// bucket it belongs to.
    fn propose_apart(&self, hosted: &Arc<HostedVnode>, bounds: Bounds, command: Bytes) -> Apart {
        let (tell, proposed) = oneshot::channel();
        let (hosted, queue) = (Arc::clone(hosted), Arc::clone(&self.hand_off));
        let now = self.clock.now_ns();
        let catalog = self.meta.catalog();
        let set = catalog.replica_set_of(hosted.replica.vnode.id()).map(|(_, set)| set.id);
        let task = tokio::spawn(async move {
            let outcome = hosted.group.propose_within(command.clone(), bounds).await;
            // Who waits for it is told; whoever was told before hears no more.
            let Err(Ok((reply, _))) = tell.send(outcome) else { return };
            let outcome = reply.first().copied().and_then(Outcome::from_code);
            if !matches!(outcome, Some(Outcome::Ended | Outcome::Busy | Outcome::ReadOnly)) {
                return;
            }
            let vnode = hosted.replica.vnode.id();
            let Some(set) = set else { return };
            if let Err(error) = queue.keep_for(set, now, command).await {
                tracing::error!(%vnode, %error, "a write that was only durable is lost");
            }
        });
        Apart { proposed, task: task.abort_handle() }
    }
}

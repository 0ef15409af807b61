//! What a node does for the rows of others: takes their commands, pins and reads scans.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arrow::ipc::reader::StreamReader;
use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use futures::stream::{self, StreamExt};
use meta::{Bucket, ReplicaSet};
use model::wire::Reader;
use model::{BucketId, ErrorKind, TimeRange, TransactionId, VnodeId};
use parking_lot::Mutex;
use replication::transport::{Answer, Answers, CallError, Service, transfer_time};
use replication::{Bounds, HoldsGroup, Members, told};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tskv::{CommitStep, Outcome, RowCommit, ScanColumn, ScanRequest, VnodeScan, commit_step};

use crate::Cluster;
use crate::backup::pins::HeldPins;
use crate::census;
use crate::change_log::host as log_host;
use crate::error::{Error, Result, SentFailure};
use crate::maintenance::end_bucket::last_time;
use crate::read::moments::scan_snapshot;
use crate::read::states::StateReport;
use crate::read::table_snapshot::host::HeldSnapshots;
use crate::read::wire_batch;
use crate::read::{Scan, SetScan, UNCONFIRMED};
use crate::replicas::vnodes::HostedVnode;
use crate::rpc::client::{self, LockId, PinnedScan, Request, Response, ScanInfo, WireScan, failed};
use crate::transaction::change_locks::host::{HeldLock, HeldLocks, exclude_writers};
use crate::write::schema_check::OUTDATED;

/// The name of these messages in `log.filter`.
const LOG_TARGET: &str = "cluster::service";

/// How long one waits for writes and other changes to end.
pub(crate) const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a `prepare` waits for a lock. Not long: the holder may be waiting for it in another replica set.
const PREPARE_TIMEOUT: Duration = Duration::from_millis(20);
/// A scan nobody reads is let go of after so long.
pub(crate) const SCAN_LEASE: Duration = Duration::from_secs(120);
/// The most scans pinned for others.
const SCANS_MAX: usize = 10_000;
/// How long a group may take to answer a proposal, apart from the time for its bytes.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a member may take to apply what others have.
pub(crate) const APPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Batches a reader may lag behind.
const BATCHES_AHEAD: usize = 4;

/// What is held for others, and for statements of this node.
#[derive(Debug, Default)]
pub(crate) struct PinnedResources {
    next: AtomicU64,
    pub(crate) locks: HeldLocks,
    scans: Mutex<HashMap<u64, HeldScan>>,
    pub(crate) snapshots: HeldSnapshots,
    pub(crate) pins: HeldPins,
}

#[derive(Debug)]
struct HeldScan {
    scan: VnodeScan,
    until: Instant,
}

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

impl PinnedResources {
    /// Numbers differ by session: after a restart, an old scan's number must not name a new scan.
    pub(crate) fn new(session: u64) -> Self {
        Self { next: AtomicU64::new(session << 40), ..Self::default() }
    }

    pub(crate) fn number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Lets go of what nobody asked about for long.
    pub(crate) fn expire(&self) {
        let now = Instant::now();
        self.locks.expire(now);
        self.scans.lock().retain(|_, scan| scan.until > now);
        self.snapshots.expire(now);
        self.pins.expire(now);
    }

    /// Returns whether a scan is pinned for another node.
    pub(crate) fn has_scans(&self) -> bool {
        !self.scans.lock().is_empty()
    }

    /// Lets go of everything.
    pub(crate) fn clear(&self) {
        self.locks.clear();
        self.scans.lock().clear();
        self.snapshots.clear();
        self.pins.clear();
    }

    fn renewed_scan(&self, scan: u64) -> Result<VnodeScan> {
        let mut scans = self.scans.lock();
        let held = scans.get_mut(&scan).ok_or_else(|| {
            Error::of_kind(ErrorKind::Unavailable, "the scan is not open any more")
        })?;
        held.until = Instant::now() + SCAN_LEASE;
        Ok(held.scan.clone())
    }

    /// Returns an id for a lock, which no other lock of any node has.
    pub(crate) fn lock_id(&self, session: u64) -> LockId {
        LockId { session, number: self.number() }
    }
}

impl Cluster {
    /// Proposes a command to a replica set that a vnode here leads. Returns the outcome's code and the index
    /// of its entry; where it is enough that the command is durable here, before anybody knows what becomes
    /// of it.
    pub(crate) async fn propose_here(
        &self,
        hosted: &Arc<HostedVnode>,
        (bucket, lock, only_durable, checked): (BucketId, Option<LockId>, bool, Option<u64>),
        command: Bytes,
    ) -> Result<(u8, u64)> {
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
        self.wait_for_memory().await?;
        // On the heap: few tenants have this limit, and its state would make every write's future large.
        let series = Box::pin(self.reserve_series(hosted, &command)).await?;
        if let Some(lock) = lock {
            let HeldLock { hosted: locked, term, guard, .. } = self.held.locks.renewed(lock)?;
            if locked.replica.vnode.id() != hosted.replica.vnode.id() {
                return Err(Error::LockLost);
            }
            let bounds =
                Bounds { term: Some(term), guard: Some(Box::new((guard, series))), durable: None };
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
        let shared = Arc::clone(&hosted.replica.changes).read_owned();
        let is_prepare = step == Some(CommitStep::Prepare);
        let shared = if is_prepare {
            tokio::time::timeout(PREPARE_TIMEOUT, shared).await.ok()
        } else {
            Some(shared.await)
        };
        let Some(shared) = shared else { return Ok((Outcome::Busy.code(), 0)) };
        if self.is_outdated(hosted, checked) {
            return Ok((OUTDATED, 0));
        }
        self.refuse_dropped_tables(&command, checked)?;
        let bounds = Bounds { guard: Some(Box::new((shared, series))), ..Bounds::default() };
        let proposed =
            self.propose_bounded(hosted, (bucket, only_durable), bounds, command.clone()).await?;
        if proposed.0 != Outcome::Busy.code() || is_prepare {
            return Ok(proposed);
        }
        // Without the lock, so that a transaction that is stuck does not stop other writers.
        let prepared = hosted.replica.vnode.prepared(Duration::ZERO);
        Box::pin(wait_for_resolved(hosted, &prepared)).await?;
        if row_commit.is_some() {
            // Its coordinator repeats it under a new id: other commits may have pushed this one out of the session's window.
            return Ok(proposed);
        }
        Box::pin(self.propose_alone(hosted, bucket, checked, command)).await
    }

    /// Proposes under the change lock, so that a stream of transactions cannot starve a write.
    async fn propose_alone(
        &self,
        hosted: &Arc<HostedVnode>,
        bucket: BucketId,
        checked: Option<u64>,
        command: Bytes,
    ) -> Result<(u8, u64)> {
        let series = Box::pin(self.reserve_series(hosted, &command)).await?;
        let (guard, term) = Box::pin(exclude_writers(hosted)).await?;
        if self.is_outdated(hosted, checked) {
            return Ok((OUTDATED, 0));
        }
        let bounds =
            Bounds { term: Some(term), guard: Some(Box::new((guard, series))), durable: None };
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
            let proposed = hosted.group.propose_within(command, bounds);
            tokio::time::timeout(patience, proposed).await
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
                tracing::error!(target: LOG_TARGET, %vnode, %error, "a write that was only durable is lost");
            }
        });
        Apart { proposed, task: task.abort_handle() }
    }

    /// Pins what a scan of a vnode here sees, which leads. Where there are few series, on this thread.
    pub(crate) async fn open_scan_here(
        &self,
        hosted: &HostedVnode,
        request: SetScan<'_>,
    ) -> Result<VnodeScan> {
        hosted.group.read_barrier().await?;
        let vnode = &hosted.replica.vnode;
        wait_for_commits(hosted, request).await?;
        if request.opens_quickly(vnode.series()) {
            return Ok(vnode.scan_with(request.request.clone(), request.held)?);
        }
        Self::pin(hosted, request).await
    }

    /// Pins what a scan of this node's vnode of a replica set sees, leader or not, once it lacks nothing
    /// that was acknowledged longer ago than `stale`.
    pub(crate) async fn open_scan_follower(
        &self,
        (bucket, set): (&Bucket, &ReplicaSet),
        stale: Duration,
        request: SetScan<'_>,
    ) -> Result<VnodeScan> {
        if stale == UNCONFIRMED {
            return Self::pin(&*self.called_vnode(bucket, set).await?, request).await;
        }
        let hosted = self.vnode(bucket, set).await?;
        let known = *hosted.replica.fresh.lock();
        let index = match known.filter(|(at, _)| at.elapsed() <= stale) {
            Some((_, index)) => index,
            None => {
                // Before it is asked: what is acknowledged meanwhile may be missing.
                let at = Instant::now();
                let index = self.read_index(bucket, set).await?;
                *hosted.replica.fresh.lock() = Some((at, index));
                index
            }
        };
        hosted.group.wait_for_applied(index, APPLY_TIMEOUT).await?;
        if stale.is_zero() {
            wait_for_commits(&hosted, request).await?;
        }
        Self::pin(&hosted, request).await
    }

    async fn open_scan_for_others(
        &self,
        vnode: VnodeId,
        stale_ms: Option<u64>,
        scan: WireScan,
        payload: &Bytes,
    ) -> Result<(Response, Bytes)> {
        let (asked, held) = request_of(scan, payload)?;
        let request = SetScan { request: &asked, held: &held };
        let scan = if let Some(ms) = stale_ms {
            let (bucket, set) = self.set_here(vnode)?;
            self.open_scan_follower((&bucket, &set), Duration::from_millis(ms), request).await?
        } else {
            self.open_scan_here(&*self.vnode_by_id(vnode).await?, request).await?
        };
        self.hold_scan(scan, &asked.columns)
    }

    async fn open_scan_at(
        &self,
        earlier: u64,
        scan: WireScan,
        payload: &Bytes,
    ) -> Result<(Response, Bytes)> {
        let (request, held) = request_of(scan, payload)?;
        let (earlier, scan) =
            (self.held.renewed_scan(earlier)?, SetScan { request: &request, held: &held });
        match scan_snapshot(earlier.snapshot(), scan).await? {
            Some(scan) => self.hold_scan(scan, &request.columns),
            None => Ok((Response::Busy, Bytes::new())),
        }
    }

    /// Returns the index that holds all that a replica set has acknowledged.
    async fn read_index(&self, bucket: &Bucket, set: &ReplicaSet) -> Result<u64> {
        let here = |hosted: Arc<HostedVnode>| async move {
            Ok((self.proposed(0, read_index(&hosted).await?), Bytes::new()))
        };
        let request = |vnode| Request::ReadIndex { vnode };
        match self.ask_leader((bucket, set), request, &[], here).await?.1 {
            Response::Proposed { index, .. } => Ok(index),
            other => Err(other.into_error()),
        }
    }

    async fn pin(hosted: &HostedVnode, request: SetScan<'_>) -> Result<VnodeScan> {
        let vnode = Arc::clone(&hosted.replica.vnode);
        let (request, held) = (request.request.clone(), request.held.to_vec());
        let scan = tokio::task::spawn_blocking(move || vnode.scan_with(request, &held));
        Ok(scan.await.map_err(Error::internal)??)
    }

    fn hold_scan(&self, scan: VnodeScan, columns: &[ScanColumn]) -> Result<(Response, Bytes)> {
        let number = self.held.number();
        let info = ScanInfo {
            scan: number,
            counts: scan.counts(),
            rows_about: scan.rows_about(),
            ordered: scan.is_ordered(),
            exact: scan.exact(),
            commits: scan.seen_commits(),
            states: Some(StateReport::of(&scan, columns)),
            keeps_snapshot: true,
            has_typed_scans: true,
            position: Some(Box::new(scan.position())),
            times: Some(scan.times_held().unwrap_or(TimeRange::EMPTY)),
        };
        let rows = wire_batch::encode_few(&scan).unwrap_or_default();
        let mut scans = self.held.scans.lock();
        if scans.len() >= SCANS_MAX {
            return Err(Error::of_kind(
                ErrorKind::LimitReached,
                format!("{SCANS_MAX} scans of other nodes are open"),
            ));
        }
        scans.insert(number, HeldScan { scan, until: Instant::now() + SCAN_LEASE });
        Ok((Response::Scan(Box::new(info)), rows))
    }

    /// Returns this node's vnode by its id.
    pub(crate) async fn vnode_by_id(&self, vnode: VnodeId) -> Result<Arc<HostedVnode>> {
        let (bucket, set) = self.set_here(vnode)?;
        self.vnode(&bucket, &set).await
    }

    /// Returns the replica set of a vnode of this node.
    pub(crate) fn set_here(&self, vnode: VnodeId) -> Result<(Arc<Bucket>, ReplicaSet)> {
        let catalog = self.meta.catalog();
        let Some((bucket, set)) = catalog.replica_set_of(vnode) else {
            let message = format!("vnode {vnode} is not known here");
            return Err(replication::Error::NotReady(message).into());
        };
        let here = |place: &&meta::VnodePlace| place.id == vnode && place.node == self.config.node;
        if !set.vnodes.iter().any(|place| here(&place)) {
            let message = format!("vnode {vnode} is not on this node");
            return Err(replication::Error::NotReady(message).into());
        }
        Ok((Arc::clone(bucket), set.clone()))
    }

    async fn checksum_for_others(&self, vnode: VnodeId, index: u64) -> Result<Response> {
        match self.checksum_here(vnode, index).await {
            Ok(checksum) => Ok(Response::Checksum(checksum)),
            // Who asks wants to know of this replica, and would ask another.
            Err(error) if error.kind() == ErrorKind::Corrupt => Ok(Response::refusal(&error)),
            Err(error) => Err(error),
        }
    }

    async fn applied_here(&self, vnode: VnodeId, index: u64) -> Result<()> {
        Ok(self.vnode_by_id(vnode).await?.group.wait_for_applied(index, APPLY_TIMEOUT).await?)
    }

    fn commit_state(&self, transaction: TransactionId) -> Response {
        if self.is_committing(transaction) { Response::Busy } else { Response::Done }
    }

    async fn answer(
        self: &Arc<Self>,
        request: Request,
        payload: Bytes,
    ) -> Result<(Response, Bytes)> {
        let done = |result: Result<()>| result.map(|()| Response::Done);
        let index_of = |vnode| async move { read_index(&*self.vnode_by_id(vnode).await?).await };
        let response = match request {
            Request::Tables(request) => return self.answer_tables(request, &payload).await,
            Request::Log(request) => return log_host::answer(self, request).await,
            Request::Backup(request) => return self.answer_backup(request, payload).await,
            Request::Propose { vnode, bucket, lock, only_durable, checked } => {
                let hosted = self.vnode_by_id(vnode).await?;
                let how = (bucket, lock, only_durable, checked);
                let (outcome, index) = self.propose_here(&hosted, how, payload).await?;
                self.proposed(outcome, index)
            }
            Request::Lock { vnode, lock, lease, renews_while_waiting } => {
                self.lock_here(self.vnode_by_id(vnode).await?, lock, lease, renews_while_waiting)
                    .await?
            }
            Request::CheckLock { lock } => done(self.check_lock_here(lock).await)?,
            Request::FindWrite { vnode, id } => self.find_write_here(vnode, id).await?,
            Request::Committing { transaction } => self.commit_state(transaction),
            Request::PauseCommits { pause, tables, lease } => {
                self.gate.pause(pause, tables, lease).await;
                Response::Done
            }
            Request::ResumeCommits { pause } => {
                self.gate.leave(pause);
                Response::Done
            }
            Request::Applied { vnode, index } => done(self.applied_here(vnode, index).await)?,
            Request::ReadIndex { vnode } => self.proposed(0, index_of(vnode).await?),
            Request::LastTime { vnode } => {
                Response::LastTime(last_time(&*self.vnode_by_id(vnode).await?).await?)
            }
            Request::Lead { vnode } => done(index_of(vnode).await.map(drop))?,
            Request::Renew { lock } => done(self.held.locks.renew(lock))?,
            Request::Unlock { lock } => {
                self.held.locks.unlock(lock);
                Response::Done
            }
            Request::OpenScan { vnode, scan, stale_ms } => {
                return self.open_scan_for_others(vnode, stale_ms, scan, &payload).await;
            }
            Request::OpenScanAt { earlier, scan } => {
                return self.open_scan_at(earlier, scan, &payload).await;
            }
            Request::ChangedTimes { scan, since } => {
                Response::Times(self.held.renewed_scan(scan)?.changed_since(since))
            }
            Request::CloseScan { scan } => {
                self.held.scans.lock().remove(&scan);
                Response::Done
            }
            Request::Compact { vnode } => {
                done(self.compact_whole(&*self.vnode_by_id(vnode).await?).await.map(drop))?
            }
            Request::Files => Response::Files(self.files_here().await),
            Request::Census(request) => census::answer(self, request).await?,
            Request::HandedOff => Response::HandedOff(self.handed_off_here()),
            Request::Groups => Response::Groups(self.groups_here().await),
            Request::Checksum { vnode, index } => self.checksum_for_others(vnode, index).await?,
            Request::Leader { vnode } => known_leader(&*self.vnode_by_id(vnode).await?),
            Request::Sleep { vnode, term, index } => {
                done(self.sleep_apart(vnode, (term, index)).await)?
            }
            Request::HandOver { vnode, to } => {
                done(self.hand_over_here(&*self.vnode_by_id(vnode).await?, to, LOCK_TIMEOUT).await)?
            }
        };
        Ok((response, Bytes::new()))
    }

    /// Returns a scan that is pinned here for another node. It does not end with its lease.
    ///
    /// # Errors
    /// One that nobody read for long.
    pub fn pinned_scan(&self, pinned: &PinnedScan) -> Result<Scan> {
        Ok(Scan::Here(Box::new(self.held_scan(pinned)?)))
    }

    fn held_scan(&self, pinned: &PinnedScan) -> Result<VnodeScan> {
        let scan = self.held.renewed_scan(pinned.scan)?;
        let scan = scan.split(pinned.parts).into_iter().nth(pinned.part);
        let mut scan = scan.ok_or_else(|| Error::internal("a part of a scan that has fewer"))?;
        if let Some(times) = pinned.times {
            scan.narrow(times);
        }
        if let Some(wanted) = pinned.top_times {
            scan.only_top_times(wanted);
        }
        if let Some(seek) = &pinned.seek {
            scan.seek(Arc::new(seek.clone()));
        }
        Ok(match &pinned.states {
            Some(states) => scan.only_states(states),
            None if pinned.last_rows => scan.only_last_rows(),
            None => scan,
        })
    }

    fn stream_scan(&self, pinned: &PinnedScan) -> Result<Answers> {
        let (mut scan, catalog) = (self.held_scan(pinned)?, self.meta.catalog());
        let (sender, mut answers) = mpsc::channel(BATCHES_AHEAD);
        tokio::task::spawn_blocking(move || {
            let mut encoder = wire_batch::Encoder::default();
            loop {
                let message = match scan.next_batch() {
                    Ok(Some(batch)) => encoder.batch(&batch),
                    Ok(None) => Ok(encoder.end(&scan.counts())),
                    Err(error) => Ok(encoder.failure(&SentFailure::of(&error.into(), &catalog))),
                };
                let ended = encoder.has_ended();
                let message = message.map_err(|error| CallError::Refused(error.to_string()));
                if sender.blocking_send(message).is_err() || ended {
                    return;
                }
            }
        });
        Ok(stream::poll_fn(move |context| answers.poll_recv(context)).boxed())
    }
}

/// Returns the index that holds all that was acknowledged, of a vnode that leads.
async fn read_index(hosted: &HostedVnode) -> Result<u64> {
    hosted.group.read_barrier().await?;
    Ok(hosted.group.status().applied.unwrap_or(0))
}

fn known_leader(hosted: &HostedVnode) -> Response {
    Response::NotLeader { leader: hosted.group.status().leader.map(|(_, node)| node) }
}

/// Waits for the transactions that may have committed before a scan arrived.
async fn wait_for_commits(hosted: &HostedVnode, scan: SetScan<'_>) -> Result<()> {
    wait_for_resolved(hosted, &hosted.replica.vnode.in_doubt(scan.request.table)).await
}

pub(crate) async fn wait_for_resolved(
    hosted: &HostedVnode,
    transactions: &[TransactionId],
) -> Result<()> {
    if transactions.is_empty() {
        return Ok(());
    }
    let vnode = &hosted.replica.vnode;
    loop {
        let applied = vnode.applied_parts(transactions);
        match tokio::time::timeout(LOCK_TIMEOUT, vnode.wait_for_resolved(transactions)).await {
            Ok(()) => return Ok(()),
            // A large transaction is being applied.
            Err(_) if vnode.applied_parts(transactions) > applied => {}
            Err(_) => return Err(Error::Busy),
        }
    }
}

/// Returns a request and its held changes.
fn request_of(scan: WireScan, payload: &Bytes) -> Result<(ScanRequest, Vec<Bytes>)> {
    let WireScan { table, columns, times, filter, values, lookups, order, held } = scan;
    let mut reader = Reader::new(payload);
    let held = (0..held).map(|_| Ok(payload.slice_ref(reader.bytes().map_err(Error::internal)?)));
    let held = held.collect::<Result<_>>()?;
    let schema = StreamReader::try_new(&payload[reader.position()..], None);
    let schema = schema.map_err(Error::internal)?.schema();
    Ok((ScanRequest { table, columns, schema, times, filter, values, lookups, order }, held))
}

/// The cluster as a service. It does not keep the cluster alive.
pub(crate) struct RowsService(pub(crate) Weak<Cluster>);

fn stopping() -> CallError {
    CallError::Refused("the node is stopping".to_owned())
}

impl Service for RowsService {
    fn call(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Answer> {
        async move {
            let cluster = self.0.upgrade().ok_or_else(stopping)?;
            let (request, payload) = client::decode(&request)?;
            let answer = cluster.answer(request, payload).await;
            let (response, payload) = answer.unwrap_or_else(|error| (failed(&error), Bytes::new()));
            Ok(client::encode(&response, &payload))
        }
        .boxed()
    }

    fn stream(self: Arc<Self>, request: Bytes) -> Answers {
        let answers = || {
            let cluster = self.0.upgrade().ok_or_else(stopping)?;
            let (read, _) = client::decode(&request)?;
            cluster.stream_scan(&read).map_err(|error| CallError::Refused(error.to_string()))
        };
        answers().unwrap_or_else(|error| stream::once(async { Err(error) }).boxed())
    }
}

/// The vnodes of a node as members of their groups.
pub(crate) struct VnodeMembers(pub(crate) Weak<Cluster>);

impl Members for VnodeMembers {
    fn member(&self, member: u64) -> BoxFuture<'_, replication::Result<Arc<dyn HoldsGroup>>> {
        async move {
            let stopping = || replication::Error::NotReady("the node is stopping".to_owned());
            let cluster = self.0.upgrade().ok_or_else(stopping)?;
            let called = async {
                let (bucket, set) = cluster.set_here(VnodeId(member))?;
                cluster.called_vnode(&bucket, &set).await
            };
            match called.await {
                Ok(hosted) => Ok(hosted as Arc<dyn HoldsGroup>),
                Err(Error::Replication(error)) => Err(error),
                Err(error) => Err(replication::Error::NotReady(error.to_string())),
            }
        }
        .boxed()
    }

    fn admit(&self) -> replication::Result<()> {
        let admitted = self.0.upgrade().map_or(Ok(()), |cluster| cluster.wal.admit());
        admitted.map_err(|error| replication::Error::NotReady(error.to_string()))
    }

    fn may_lead(&self) -> bool {
        self.0.upgrade().is_some_and(|cluster| !cluster.signals.is_stopping())
    }
}

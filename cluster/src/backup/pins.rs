//! The files of a vnode, flushed and kept readable for a backup under a lease.
//! Invariant: they hold all that the replica set had acknowledged before the pin was asked for.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt, Shared};
use meta::{Bucket, ReplicaSet, VnodePlace};
use model::{ErrorKind, ReplicaSetId, VnodeId};
use parking_lot::Mutex;
use replication::Purge;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tskv::PinnedFiles;

use super::{
    BackupEnvelope, BackupReply, BackupRequest, LEASE, RENEWAL, TIMEOUT, blocking, unavailable,
};
use crate::Cluster;
use crate::error::{Error, Result, SentFailure};
use crate::replicas::vnodes::{HostedVnode, backdate_use};
use crate::rpc::{Answered, LockId, Response};

/// The most vnodes of a node that are pinned at once.
const PINS_MAX: usize = 10_000;
/// The most vnodes that stay open because a backup has opened them. Each holds several files.
const OPENED_MAX: usize = 64;
/// How long a replica that does not lead may take; then the leader is pinned.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a flush may take.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(600);

/// Files that are written by now, or will be.
type Flush = Shared<BoxFuture<'static, std::result::Result<Arc<PinnedFiles>, SentFailure>>>;

/// What backups hold on this node.
#[derive(Debug, Default)]
pub(crate) struct HeldPins {
    /// The pins, each with the end of its lease.
    leases: Mutex<HashMap<LockId, (Flush, Instant)>>,
    /// The vnodes that were closed until a backup asked for them, the oldest first.
    opened: Mutex<Vec<VnodeId>>,
}

/// The pinned files of a replica set, released when it is dropped.
#[derive(Debug)]
pub struct PinnedSet {
    /// The replica set.
    pub set: ReplicaSetId,
    /// The vnode whose files they are.
    pub place: VnodePlace,
    cluster: Arc<Cluster>,
    pin: LockId,
    renewal: JoinHandle<()>,
}

/// What is pinned.
#[derive(Clone, Debug)]
pub struct PinnedImage {
    /// Names the files: see [`tskv::image_files`].
    pub manifest: Bytes,
    /// The log index that they stand for.
    pub index: u64,
    /// Whether a transaction was prepared there, whose changes they lack.
    pub has_prepared: bool,
}

impl HeldPins {
    pub(crate) fn expire(&self, now: Instant) {
        self.leases.lock().retain(|_, (_, until)| *until > now);
    }

    pub(crate) fn clear(&self) {
        self.leases.lock().clear();
    }

    pub(super) fn remove(&self, pin: LockId) {
        self.leases.lock().remove(&pin);
    }

    pub(super) fn renew(&self, pin: LockId) -> Result<Flush> {
        let mut held = self.leases.lock();
        let lost = || unavailable("the node that held files for the backup has lost them");
        let (flush, until) = held.get_mut(&pin).ok_or_else(lost)?;
        *until = Instant::now() + LEASE;
        Ok(flush.clone())
    }

    pub(super) async fn files(&self, pin: LockId) -> Result<Arc<PinnedFiles>> {
        self.renew(pin)?.await.map_err(SentFailure::into_error)
    }
}

impl Cluster {
    /// Returns the log index that holds all that a replica set has acknowledged.
    ///
    /// # Errors
    /// A replica set that nobody leads, or that was dropped.
    pub fn acknowledged_index(&self, id: ReplicaSetId) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move {
            let (bucket, set) = self.living_set(id)?;
            Ok(self.leader_and_index(&bucket, &set).await?.1)
        })
    }

    /// Pins the files of a replica set: those of the `preferred` vnode if it answers, else the leader's.
    ///
    /// # Errors
    /// As [`Self::acknowledged_index`]; a disk without room for the flush.
    pub fn pin_set(
        self: &Arc<Self>,
        id: ReplicaSetId,
        preferred: Option<VnodeId>,
    ) -> BoxFuture<'_, Result<PinnedSet>> {
        Box::pin(async move {
            let (bucket, set) = self.living_set(id)?;
            let (leader, index) = self.leader_and_index(&bucket, &set).await?;
            let is_wanted = |place: &&VnodePlace| Some(place.id) == preferred && **place != leader;
            if let Some(follower) = set.vnodes.iter().find(is_wanted) {
                let pinned = self.pin_vnode(id, *follower, index);
                match tokio::time::timeout(FOLLOWER_TIMEOUT, pinned).await {
                    Ok(Ok(pinned)) => return Ok(pinned),
                    _ => tracing::debug!(replica_set = %id, "the leader is backed up instead"),
                }
            }
            self.pin_vnode(id, leader, index).await
        })
    }

    pub(super) fn living_set(&self, id: ReplicaSetId) -> Result<(Arc<Bucket>, ReplicaSet)> {
        let catalog = self.meta.catalog();
        let found = catalog.replica_set(id).map(|(bucket, set)| (Arc::clone(bucket), set.clone()));
        found.ok_or_else(|| unavailable(format!("replica set {id} was dropped")))
    }

    async fn leader_and_index(
        &self,
        bucket: &Bucket,
        set: &ReplicaSet,
    ) -> Result<(VnodePlace, u64)> {
        if let Some(own) = set.vnodes.iter().find(|place| place.node == self.config.node) {
            self.before_opening(own.id).await;
        }
        let here = |hosted: Arc<HostedVnode>| async move { self.index_here(&hosted).await };
        let request = |vnode| BackupEnvelope::Backup(BackupRequest::Index { vnode });
        let (node, response, _) = self.ask_leader((bucket, set), request, &[], here).await?;
        match (set.vnodes.iter().find(|place| place.node == node), response) {
            (Some(leader), Response::Proposed { index, .. }) => Ok((*leader, index)),
            (_, other) => Err(other.into_error()),
        }
    }

    /// Notes that a backup is about to use a vnode, and closes the oldest of those that backups
    /// have opened. Pinned files stay readable.
    pub(crate) async fn before_opening(&self, vnode: VnodeId) {
        if self.vnodes.open_one(vnode).await.is_some() {
            return;
        }
        let oldest: Vec<_> = {
            let mut opened = self.held.pins.opened.lock();
            opened.push(vnode);
            if opened.len() <= OPENED_MAX {
                return;
            }
            opened.drain(..OPENED_MAX / 2).collect()
        };
        for vnode in oldest {
            let hosted = self.vnodes.open_one(vnode).await;
            // One that has rows in memory has got writers since.
            if let Some(hosted) = hosted.filter(|one| one.replica.vnode.memcache_bytes() == 0) {
                backdate_use(&hosted, self.config.idle_after);
            }
        }
        Box::pin(self.close_idle()).await;
    }

    /// Asks the vnode itself: what Raft reports may lag behind an acknowledgement.
    pub(super) async fn index_here(&self, hosted: &HostedVnode) -> Answered<BackupReply> {
        hosted.group.read_barrier().await?;
        let index = hosted.replica.vnode.progress().map_or(0, |progress| progress.applied);
        Ok((self.proposed(0, index), Bytes::new()))
    }

    async fn pin_vnode(
        self: &Arc<Self>,
        set: ReplicaSetId,
        place: VnodePlace,
        index: u64,
    ) -> Result<PinnedSet> {
        let (pin, cluster) = (self.held.lock_id(self.vnodes.session()), Arc::clone(self));
        let renewal = tokio::spawn(async move {
            loop {
                tokio::time::sleep(RENEWAL).await;
                let renew = BackupRequest::RenewPin { pin };
                Arc::clone(&cluster).tell_for_backup(place.node, renew).await;
            }
        });
        let pinned = PinnedSet { set, place, cluster: Arc::clone(self), pin, renewal };
        pinned.ask(BackupRequest::Pin { vnode: place.id, index, pin }, TIMEOUT).await?;
        Ok(pinned)
    }

    pub(super) async fn pin_here(&self, vnode: VnodeId, index: u64, pin: LockId) -> Result<()> {
        if self.held.pins.leases.lock().len() >= PINS_MAX {
            let message = format!("{PINS_MAX} vnodes of a node are being backed up");
            return Err(Error::of_kind(ErrorKind::LimitReached, message));
        }
        let hosted = self.vnode_by_id(vnode).await?;
        hosted.group.wait_for_applied(index, FOLLOWER_TIMEOUT).await?;
        self.check_room_to_flush(vnode, hosted.replica.vnode.memcache_bytes())?;
        let (tell, frozen) = oneshot::channel();
        let flush = tokio::spawn(flush_and_pin(hosted, tell)).map(|flushed| {
            let flushed = flushed.map_err(Error::internal).and_then(|flushed| flushed);
            flushed.map(Arc::new).map_err(|error| SentFailure::of(&error))
        });
        self.held.pins.leases.lock().insert(pin, (flush.boxed().shared(), Instant::now() + LEASE));
        match frozen.await {
            Ok(()) => Ok(()),
            Err(_) => self.held.pins.files(pin).await.map(drop),
        }
    }
}

async fn flush_and_pin(
    hosted: Arc<HostedVnode>,
    frozen: oneshot::Sender<()>,
) -> Result<PinnedFiles> {
    let vnode = Arc::clone(&hosted.replica.vnode);
    let pinned =
        blocking(move || vnode.flush_and_pin(|| frozen.send(()).unwrap_or_default())).await;
    // A failed flush must stop the group, which then starts again from its log.
    if pinned.is_err()
        && let Err(error) = hosted.group.snapshot(Purge::Replicated).await
    {
        tracing::error!(vnode = %hosted.replica.vnode.id(), %error, "flush failed");
    }
    pinned
}

impl PinnedSet {
    /// Waits until the files are written.
    ///
    /// # Errors
    /// The flush failed, or the node was lost.
    pub async fn image(&self) -> Result<PinnedImage> {
        match self.ask(BackupRequest::Describe { pin: self.pin }, FLUSH_TIMEOUT).await? {
            (Response::Reply(BackupReply::Pinned { index, has_prepared }), manifest) => {
                Ok(PinnedImage { manifest, index, has_prepared })
            }
            (other, _) => Err(other.into_error()),
        }
    }

    /// Reads `len` bytes of a file.
    ///
    /// # Errors
    /// The disk failed, or the node was lost.
    pub async fn read(&self, file: u64, offset: u64, len: usize) -> Result<Bytes> {
        let mut bytes = Vec::with_capacity(len);
        for done in (0..len).step_by(tskv::PIECE_BYTES_MAX as usize) {
            let (offset, left) = (offset + done as u64, len - done);
            let len = u32::try_from(left).unwrap_or(u32::MAX);
            let read = BackupRequest::Read { pin: self.pin, file, offset, len };
            bytes.extend_from_slice(&self.ask(read, TIMEOUT).await?.1);
        }
        if bytes.len() != len {
            return Err(Error::internal(format!("{} of {len} bytes were read", bytes.len())));
        }
        Ok(bytes.into())
    }

    async fn ask(&self, request: BackupRequest, patience: Duration) -> Answered<BackupReply> {
        self.cluster.ask_for_backup(self.place.node, (request, Bytes::new()), patience).await
    }
}

impl Drop for PinnedSet {
    fn drop(&mut self) {
        self.renewal.abort();
        let unpin = BackupRequest::Unpin { pin: self.pin };
        tokio::spawn(Arc::clone(&self.cluster).tell_for_backup(self.place.node, unpin));
    }
}

//! Change locks, as the leader of a replica set keeps them: each on a lease that its owner renews.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use model::{ErrorKind, VnodeId};
use parking_lot::Mutex;
use tokio::time::Instant;
use tskv::{Outcome, WriteId};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::change_queue::{ChangeGuard, ChangeScope};
use crate::replicas::vnodes::HostedVnode;
use crate::replicas::waits::LOCK_TIMEOUT;
use crate::rpc::{LockId, NoReply, Response};

/// The lease of a lock whose request names none.
const LOCK_LEASE: Duration = Duration::from_secs(30);
/// The most locks that a node keeps.
const LOCKS_MAX: usize = 10_000;

/// The locks that this node has granted, and the requests that wait for one.
#[derive(Debug, Default)]
pub(crate) struct HeldLocks {
    granted: Mutex<HashMap<LockId, HeldLock>>,
    /// When the owner of each waiting request was last heard from.
    waiting: Mutex<HashMap<LockId, Instant>>,
}

#[derive(Clone, Debug)]
pub(crate) struct HeldLock {
    pub(crate) hosted: Arc<HostedVnode>,
    /// The term in which the rows were read: in another one others may have written.
    pub(crate) term: u64,
    pub(crate) guard: Arc<ChangeGuard>,
    pub(crate) lease: Duration,
    pub(crate) until: Instant,
}

/// Ends the wait of a request, also of one that is cancelled.
struct Waiting<'a>(&'a HeldLocks, LockId);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.lock().remove(&self.1);
    }
}

impl HeldLocks {
    pub(crate) fn expire(&self, now: Instant) {
        self.granted.lock().retain(|_, lock| lock.until > now);
    }

    pub(crate) fn clear(&self) {
        self.granted.lock().clear();
    }

    /// Releases the locks on a vnode that is to be removed.
    pub(crate) fn unlock_vnode(&self, vnode: VnodeId) {
        self.granted.lock().retain(|_, lock| lock.hosted.replica.vnode.id() != vnode);
    }

    pub(crate) fn unlock(&self, lock: LockId) {
        self.granted.lock().remove(&lock);
    }

    /// Renews the lease of a lock, or of a request that waits for it.
    pub(crate) fn renew(&self, lock: LockId) -> Result<()> {
        let is_waiting = self.waiting.lock().get_mut(&lock).map(|heard| *heard = Instant::now());
        self.renewed(lock).map(drop).or_else(|lost| is_waiting.ok_or(lost))
    }

    /// Renews a lock and returns it.
    pub(crate) fn renewed(&self, lock: LockId) -> Result<HeldLock> {
        let mut granted = self.granted.lock();
        let held = granted.get_mut(&lock).ok_or(Error::LockLost)?;
        held.until = Instant::now() + held.lease;
        Ok(held.clone())
    }
}

impl Cluster {
    /// Holds back the writers of a vnode's replica set, which it leads. A repetition finds the lock
    /// that is held already.
    ///
    /// An owner on another node names a `lease`, which counts from its last renewal. So the queued
    /// requests of a node that stands still all end together, instead of one lease after another.
    pub(crate) async fn lock_here(
        &self,
        hosted: Arc<HostedVnode>,
        lock: LockId,
        scope: ChangeScope,
        lease: Option<Duration>,
    ) -> Result<Response<NoReply>> {
        let locks = &self.held.locks;
        if locks.renewed(lock).is_ok() {
            return Ok(Response::Done);
        }
        let _waiting = lease.is_some().then(|| {
            locks.waiting.lock().insert(lock, Instant::now());
            Waiting(locks, lock)
        });
        let is_partial = !scope.is_all();
        let (mut guard, term) = match exclude_writers(&hosted, scope).await {
            Err(Error::Locked { .. }) if lease.is_some() => return Ok(Response::Busy),
            excluded => excluded?,
        };
        if is_partial {
            guard.admit_other_tables();
        }
        let (lease, now) = (lease.unwrap_or(LOCK_LEASE), Instant::now());
        let until = locks.waiting.lock().get(&lock).copied().unwrap_or(now) + lease;
        if until <= now {
            return Ok(Response::Busy);
        }
        let mut granted = locks.granted.lock();
        if granted.len() >= LOCKS_MAX {
            return Err(Error::of_kind(
                ErrorKind::LimitReached,
                format!("{LOCKS_MAX} replica sets are locked"),
            ));
        }
        granted.insert(lock, HeldLock { hosted, term, guard: Arc::new(guard), lease, until });
        Ok(Response::Done)
    }

    /// Answers whether a write is among all that its replica set has committed so far.
    pub(crate) async fn find_write_here(
        &self,
        vnode: VnodeId,
        id: WriteId,
    ) -> Result<Response<NoReply>> {
        let hosted = self.vnode_by_id(vnode).await?;
        hosted.group.read_barrier().await?;
        let vnode = &hosted.replica.vnode;
        let has_applied = vnode.has_applied(id);
        let index = vnode.progress().map_or(0, |progress| progress.applied);
        Ok(match has_applied {
            Some(true) => self.proposed(Outcome::AppliedBefore.code(), index),
            Some(false) => Response::LockLost,
            None => self.proposed(Outcome::Unknown.code(), index),
        })
    }

    /// Confirms that nobody else has written to a replica set since it was locked.
    pub(crate) async fn check_lock_here(&self, lock: LockId) -> Result<()> {
        let HeldLock { hosted, term, .. } = self.held.locks.renewed(lock)?;
        let leads = hosted.group.read_barrier().await.is_ok();
        if leads && hosted.group.status().term == term { Ok(()) } else { Err(Error::LockLost) }
    }
}

/// Takes the change lock of a vnode that leads, and waits until nothing is prepared there. Also returns the term.
pub(crate) async fn exclude_writers(
    hosted: &HostedVnode,
    scope: ChangeScope,
) -> Result<(ChangeGuard, u64)> {
    let excluded = async {
        let guard = hosted.replica.changes.lock(scope).await;
        // Before the barrier: a term that begins later is another one.
        let term = hosted.group.status().term;
        hosted.group.read_barrier().await?;
        let vnode = &hosted.replica.vnode;
        vnode.wait_for_resolved(&vnode.prepared(Duration::ZERO)).await;
        Ok((guard, term))
    };
    let excluded = tokio::time::timeout(LOCK_TIMEOUT, excluded).await;
    excluded.map_err(|_| Error::Locked { seconds: LOCK_TIMEOUT.as_secs() })?
}

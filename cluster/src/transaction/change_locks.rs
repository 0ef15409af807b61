//! Change locks, as their owner sees them.
//!
//! Whoever reads rows to change them holds the replica sets' change locks from before the reading
//! until the change is applied, so that nothing written in between is lost. Writers of the tables
//! in its scope wait meanwhile.

pub(crate) mod host;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};
use meta::{Bucket, Catalog, ReplicaSet};
use model::{DatabaseId, NodeId, ReplicaSetId, TimeRange, VnodeId};
use parking_lot::Mutex;
use replication::transport::{CallError, transfer_time};
use tokio::task::JoinHandle;
use tskv::WriteId;

use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::change_queue::ChangeScope;
use crate::replicas::leader::Search;
use crate::replicas::vnodes::HostedVnode;
use crate::replicas::waits::LOCK_TIMEOUT;
use crate::rpc::{LockId, Response, done, failed, not_answered};
use crate::transaction::messages::TransactionRequest;
use crate::transaction::write_set::{Placed, SetChanges, UncommittedChange, changes_of};
use crate::write::messages::{ProposeOptions, WriteReply, WriteRequest};
use crate::write::{AppliedEntry, applied, fits_an_entry};

/// A lock whose owner is gone ends after this long.
const LEASE: Duration = Duration::from_secs(4);
/// How often a lock is renewed.
const RENEWAL: Duration = Duration::from_secs(1);
/// How long the node that leads may take to apply a change.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a node may take to say that it keeps a lock or lets go of it, or that it has a write.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The right to change rows of some replica sets; writers wait until it is dropped.
#[derive(Debug)]
pub struct ChangeLock {
    /// The times that are read under it.
    read: Vec<(DatabaseId, TimeRange)>,
    scope: ChangeScope,
    sets: BTreeMap<ReplicaSetId, LockedSet>,
}

/// The lock of one replica set, renewed until it is dropped.
#[derive(Debug)]
struct LockedSet {
    holder: Holder,
    renewal: JoinHandle<()>,
}

/// The leader that granted a lock.
#[derive(Clone, Debug)]
struct Holder {
    cluster: Arc<Cluster>,
    node: NodeId,
    vnode: VnodeId,
    lock: LockId,
}

impl Cluster {
    /// Holds back the writers of all replica sets that may have rows of these times.
    ///
    /// # Errors
    /// `Locked` where others do not let go in time.
    pub fn lock_for_change(
        self: &Arc<Self>,
        database: DatabaseId,
        times: TimeRange,
    ) -> BoxFuture<'_, Result<ChangeLock>> {
        Box::pin(async move {
            self.lock_sets(&[(database, times)], &Placed::new(), ChangeScope::All, None).await
        })
    }

    /// Locks the replica sets that may have rows of the times in `read`, and those that `held` changes.
    ///
    /// # Errors
    /// `Locked` if one of them is not free within `timeout`.
    pub fn lock_for_commit<'a>(
        self: &'a Arc<Self>,
        read: &'a [(DatabaseId, TimeRange)],
        held: &'a [UncommittedChange],
        scope: ChangeScope,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<ChangeLock>> {
        Box::pin(async move {
            let (_, written) = self.place_changes(held).await?;
            self.lock_sets(read, &written, scope, Some(timeout)).await
        })
    }

    pub(crate) async fn lock_sets(
        self: &Arc<Self>,
        read: &[(DatabaseId, TimeRange)],
        written: &Placed,
        scope: ChangeScope,
        timeout: Option<Duration>,
    ) -> Result<ChangeLock> {
        let mut sets = sets_of(&self.meta.catalog(), read);
        sets.extend(written.values().map(|one| (Arc::clone(&one.bucket), one.set.clone())));
        // In one order everywhere, so that two changes never wait for each other.
        sets.sort_by_key(|(bucket, set)| {
            let shard = bucket.replica_sets.iter().position(|other| other.id == set.id);
            (bucket.database, bucket.times.min, shard, set.id)
        });
        sets.dedup_by_key(|(_, set)| set.id);
        let mut lock =
            ChangeLock { read: read.to_vec(), scope: scope.clone(), sets: BTreeMap::new() };
        for (bucket, set) in sets {
            let locked = async {
                loop {
                    // In a task, so that a lock granted after the caller gave up is released at once.
                    let asked =
                        Arc::clone(self).lock_set(Arc::clone(&bucket), set.clone(), scope.clone());
                    match tokio::spawn(asked).await.map_err(Error::internal)? {
                        Err(Error::Locked { .. }) if timeout.is_some() => {}
                        locked => return locked,
                    }
                }
            };
            let limit = timeout.unwrap_or(Duration::MAX);
            let locked = pin!(locked);
            let locked = tokio::time::timeout(limit, self.unless_dropped(bucket.id, locked)).await;
            match locked.map_err(|_| Error::Locked { seconds: limit.as_secs() })? {
                // It has no rows left to read.
                Err(Error::BucketDropped { .. }) if !written.contains_key(&set.id) => {}
                locked => drop(lock.sets.insert(set.id, locked?)),
            }
        }
        Ok(lock)
    }

    async fn lock_set(
        self: Arc<Self>,
        bucket: Arc<Bucket>,
        set: ReplicaSet,
        scope: ChangeScope,
    ) -> Result<LockedSet> {
        let scope = &scope;
        let (cluster, lock) = (&self, self.held.lock_id(self.vnodes.session()));
        let here = |hosted: Arc<HostedVnode>| async move {
            Ok((cluster.lock_here(hosted, lock, scope.clone(), None).await?, Bytes::new()))
        };
        let asked = Mutex::new(None);
        let request = |vnode| {
            *asked.lock() =
                set.vnodes.iter().find(|place| place.id == vnode).map(|place| place.node);
            TransactionRequest::Lock {
                vnode,
                lock,
                lease: LEASE,
                renews_while_waiting: true,
                scope: scope.clone(),
            }
        };
        let (node, response, _) = tokio::select! {
            biased;
            answer = self.ask_leader((&bucket, &set), request, &[], here) => answer?,
            never = Box::pin(self.renew_request(lock, &asked)) => match never {},
        };
        if matches!(response, Response::Busy) {
            return Err(Error::Locked { seconds: LOCK_TIMEOUT.as_secs() });
        }
        done(response)?;
        let place = set.vnodes.iter().find(|place| place.node == node);
        let vnode = place.ok_or_else(|| Error::internal("the leader is no member"))?.id;
        let holder = Holder { cluster: self, node, vnode, lock };
        Ok(LockedSet { renewal: tokio::spawn(holder.clone().renew()), holder })
    }

    /// Tells the node that was `asked` for a lock that its owner still waits.
    async fn renew_request(&self, lock: LockId, asked: &Mutex<Option<NodeId>>) -> Infallible {
        loop {
            tokio::time::sleep(RENEWAL).await;
            let node = *asked.lock();
            if let Some((peers, node)) = self.peers.as_ref().zip(node)
                && let Err(error) =
                    peers.ask(node, &TransactionRequest::Renew { lock }, &[], RENEWAL).await
            {
                tracing::debug!(%error, "a request for a lock was not renewed");
            }
        }
    }

    /// Proposes a command. If its replica set is locked, only where the lock is held: elsewhere others may have written.
    ///
    /// # Errors
    /// After `Unanswered` and `Partial` it may have been applied.
    pub(crate) async fn propose_under(
        &self,
        lock: Option<&ChangeLock>,
        SetChanges { bucket, set, options, .. }: &SetChanges,
        command: Bytes,
    ) -> Result<AppliedEntry> {
        let Some(LockedSet { holder, .. }) = lock.and_then(|lock| lock.sets.get(&set.id)) else {
            // With a newer catalog, the commit places its changes again.
            let (set, recheck) = ((&**bucket, set), || Err(Error::Busy));
            return Box::pin(self.propose_with(set, &command, options.clone(), &recheck)).await;
        };
        fits_an_entry(&command)?;
        let options = ProposeOptions { lock: Some(holder.lock), checked: None, ..options.clone() };
        let response: Response<WriteReply> = if holder.is_here() {
            let hosted = self.vnode(bucket, set).await?;
            match self.propose_here(&hosted, bucket.id, &options, command).await {
                Ok(response) => response,
                Err(error @ Error::Replication(_)) => failed(&error),
                Err(error) => return Err(error),
            }
        } else {
            let peers = self.peers.as_ref().ok_or_else(|| Error::internal("no other nodes"))?;
            let request = WriteRequest::Propose { vnode: holder.vnode, bucket: bucket.id, options };
            let search = Search::new(self, bucket, set);
            let answer = tokio::select! {
                answer = peers.ask(holder.node, &request, &command, PROPOSE_TIMEOUT + 2 * transfer_time(command.len())) => answer,
                // Readers of the transaction's other replica sets must not wait for a node that is cut off.
                leader = Box::pin(search.other_leader(peers, holder.node)) => {
                    return Err(Error::Unanswered(format!("node {leader} took over the lead")));
                }
            };
            match answer {
                Ok((response, _)) => response,
                // It was not sent, and the lock is with a node that is away.
                Err(CallError::Unreachable { .. }) => Response::LockLost,
                Err(error) => Response::Unknown { reason: error.to_string() },
            }
        };
        match response {
            Response::Unknown { reason } => Err(Error::Unanswered(reason)),
            response => {
                self.note_answer(&response);
                applied(bucket.id, response)
            }
        }
    }

    /// Learns the outcome of a proposal that got no answer; `None` if it stays unknown.
    ///
    /// Under a lock it is valid only in the term of that. So what a later leader lacks will never be applied.
    pub(crate) async fn find_write(
        &self,
        lock: Option<&ChangeLock>,
        SetChanges { bucket, set, .. }: &SetChanges,
        id: WriteId,
    ) -> Option<Result<AppliedEntry>> {
        if set.vnodes.len() == 1 {
            return None;
        }
        let holder = lock.and_then(|lock| lock.sets.get(&set.id)).map(|locked| locked.holder.node);
        let here = |hosted: Arc<HostedVnode>| async move {
            Ok((self.find_write_here(hosted.replica.vnode.id(), id).await?, Bytes::new()))
        };
        let request = |vnode| TransactionRequest::FindWrite { vnode, id };
        let asked = self.ask_leader((bucket, set), request, &[], here);
        let (leader, response, _) = tokio::time::timeout(TIMEOUT, asked).await.ok()?.ok()?;
        self.note_answer(&response);
        match response {
            Response::LockLost => (leader != holder?).then_some(Err(Error::LockLost)),
            response => applied(bucket.id, response).ok().map(Ok),
        }
    }
}

impl ChangeLock {
    pub(crate) fn holds(&self, set: ReplicaSetId) -> bool {
        self.sets.contains_key(&set)
    }

    /// Returns whether it keeps out the writers of all tables of a replica set.
    pub(crate) fn holds_whole(&self, set: ReplicaSetId) -> bool {
        self.scope.is_all() && self.holds(set)
    }

    /// Returns whether no replica set was added to the times that were read.
    pub(crate) fn covers(&self, catalog: &Catalog) -> bool {
        sets_of(catalog, &self.read).iter().all(|(_, set)| self.holds(set.id))
    }

    /// Adds the locked replica sets that have no changes.
    pub(crate) fn add_unwritten(&self, catalog: &Catalog, placed: &mut Placed) {
        for (bucket, set) in self.sets.keys().filter_map(|id| catalog.replica_set(*id)) {
            changes_of(placed, bucket, set);
        }
    }

    /// Confirms the locks of replica sets that were only read. A proposal confirms the others.
    pub(crate) async fn check_unwritten(&self, written: &Placed) -> Result<()> {
        let unwritten = self.sets.iter().filter(|(id, _)| !written.contains_key(id));
        let checks: Vec<_> = unwritten.map(|(_, set)| set.holder.check()).collect();
        try_join_all(checks).await.map(drop).map_err(|_| Error::LockLost)
    }
}

impl Holder {
    fn is_here(&self) -> bool {
        self.node == self.cluster.config.node
    }

    async fn ask(&self, request: TransactionRequest) -> Result<()> {
        let peers = self.cluster.peers.as_ref().ok_or_else(|| Error::internal("no other nodes"))?;
        let asked = peers.ask(self.node, &request, &[], TIMEOUT).await;
        done(asked.map_err(|error| not_answered(&error))?.0)
    }

    async fn check(&self) -> Result<()> {
        if self.is_here() {
            return self.cluster.check_lock_here(self.lock).await;
        }
        self.ask(TransactionRequest::CheckLock { lock: self.lock }).await
    }

    /// Keeps the lock until told to stop. One that is lost shows itself when it is used.
    async fn renew(self) {
        loop {
            tokio::time::sleep(RENEWAL).await;
            let renewed = if self.is_here() {
                self.cluster.held.locks.renew(self.lock)
            } else if self.cluster.health.disabling_ailment().is_some() {
                // Its owner may hang on this node, and would hold up the healthy ones.
                self.ask(TransactionRequest::Unlock { lock: self.lock }).await
            } else {
                self.ask(TransactionRequest::Renew { lock: self.lock }).await
            };
            if let Err(error) = renewed {
                tracing::debug!(%error, "a lock was not renewed");
            }
        }
    }
}

impl Drop for LockedSet {
    fn drop(&mut self) {
        self.renewal.abort();
        if self.holder.is_here() {
            return self.holder.cluster.held.locks.unlock(self.holder.lock);
        }
        let holder = self.holder.clone();
        tokio::spawn(async move {
            if let Err(error) = holder.ask(TransactionRequest::Unlock { lock: holder.lock }).await {
                tracing::warn!(%error, "a lock ends by itself, later");
            }
        });
    }
}

fn sets_of(catalog: &Catalog, read: &[(DatabaseId, TimeRange)]) -> Vec<(Arc<Bucket>, ReplicaSet)> {
    let mut sets = Vec::new();
    for bucket in read.iter().flat_map(|(database, times)| catalog.buckets(*database, *times)) {
        sets.extend(bucket.replica_sets.iter().map(|set| (Arc::clone(&bucket), set.clone())));
    }
    sets
}

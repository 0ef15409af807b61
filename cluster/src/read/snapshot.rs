//! Takes a snapshot of a tenant: one stamp, up to which each node with replicas of it can show its vnodes.
//!
//! The reader *marks* those nodes, takes its catalog, and *releases* them. Between the last mark and the first release,
//! no node acknowledges an entry above the stamp. So whatever is acknowledged before an entry of the snapshot began is
//! in the snapshot too. The wall clock only proposes the stamp, and a node refuses one that is too low.
//!
//! - `messages`, `host`: the requests, and what a node does with them
//! - `versions`: scans of the versions that the nodes keep

pub(crate) mod host;
pub(crate) mod messages;
mod versions;

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use meta::Catalog;
use model::{ErrorKind, NodeId, TenantId};
use parking_lot::Mutex;
use replication::transport::CallError;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::read::snapshot::messages::{SnapshotReply, SnapshotRequest};
use crate::replicas::versions::{Mark, Release};
use crate::rpc::{LockId, Response};

/// A near and fast node that has not answered for so long is silent.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const ROUNDS_MAX: u32 = 24;
/// How far above a refused stamp the next one lies, at first. Stamps count nanoseconds.
const MARGIN: u64 = 1_000_000;
const MARGIN_MAX: u64 = 10_000_000_000;
/// The pause between two calls of a silent node, and between two looks at a large commit.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a snapshot that cannot be taken again waits for large commits.
const LARGE_COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A snapshot, which ends on all nodes when it is dropped.
#[derive(Debug)]
pub(crate) struct Snapshot {
    cluster: Weak<Cluster>,
    pub(crate) id: LockId,
    pub(crate) tenant: TenantId,
    pub(crate) catalog: Arc<Catalog>,
    /// Whether it may have a commit that is too large to be shown before it is applied.
    pub(crate) has_large_commit: bool,
    /// The other nodes that were asked to take part.
    others: Vec<NodeId>,
    runtime: Handle,
}

/// What this node knows about those that it marks.
#[derive(Debug, Default)]
pub(crate) struct Participants {
    /// The nodes with replicas of each tenant, in one version of the catalog.
    of_tenants: Mutex<(u64, HashMap<TenantId, BTreeSet<NodeId>>)>,
    /// They are left out until they answer.
    silent: Mutex<BTreeSet<NodeId>>,
}

/// How one attempt to take a snapshot has ended.
enum Round {
    Taken(Snapshot),
    /// A node has applied an entry with a higher stamp, and would accept this one.
    Refused(u64),
    /// A hold has run out.
    TooSlow,
    /// A node has fallen silent.
    Incomplete,
}

type Answer = std::result::Result<Response<SnapshotReply>, CallError>;

impl Snapshot {
    /// Takes a snapshot. One that `is_lasting` serves scans whose statement cannot begin again.
    ///
    /// # Errors
    /// Nodes that answer too slowly, again and again; a catalog that lags behind theirs.
    pub(crate) async fn take(
        cluster: &Cluster,
        tenant: TenantId,
        is_lasting: bool,
    ) -> Result<Self> {
        let began = Instant::now();
        loop {
            let snapshot = match &cluster.peers {
                None => Self::take_alone(cluster, tenant),
                Some(peers) => {
                    let hold = 2 * peers.0.round_trip().duration();
                    Box::pin(Self::take_together(cluster, tenant, hold)).await?
                }
            };
            if !(is_lasting && snapshot.has_large_commit && began.elapsed() < LARGE_COMMIT_TIMEOUT)
            {
                return Ok(snapshot);
            }
            drop(snapshot);
            Box::pin(sleep(PAUSE)).await;
        }
    }

    fn begin(cluster: &Cluster, tenant: TenantId) -> Self {
        Self {
            cluster: Weak::clone(&cluster.this),
            id: cluster.held.lock_id(cluster.vnodes.session()),
            tenant,
            catalog: cluster.meta.catalog(),
            has_large_commit: false,
            others: Vec::new(),
            runtime: Handle::current(),
        }
    }

    fn take_alone(cluster: &Cluster, tenant: TenantId) -> Self {
        let mut snapshot = Self::begin(cluster, tenant);
        (snapshot.catalog, snapshot.has_large_commit) =
            cluster.versions.take_alone(snapshot.id, tenant, || cluster.meta.catalog());
        snapshot
    }

    async fn take_together(
        cluster: &Cluster,
        tenant: TenantId,
        mut hold: Duration,
    ) -> Result<Self> {
        let (mut lowest, mut margin) = (0, MARGIN);
        for _ in 0..ROUNDS_MAX {
            let (now, began) = (cluster.now_ns().max(0).unsigned_abs(), Instant::now());
            let stamp = cluster.versions.next_stamp().max(now).max(lowest);
            match Self::try_round(cluster, Mark { tenant, stamp, hold }).await? {
                Round::Taken(snapshot) => return Ok(snapshot),
                Round::Refused(accepted) => {
                    (lowest, margin) = (accepted + margin, (4 * margin).min(MARGIN_MAX));
                }
                Round::TooSlow => hold = (2 * began.elapsed()).min(2 * patience(cluster)).max(hold),
                Round::Incomplete => {}
            }
        }
        let message =
            format!("the nodes did not agree on a snapshot in {ROUNDS_MAX} rounds: try again");
        Err(Error::of_kind(ErrorKind::Unavailable, message))
    }

    async fn try_round(cluster: &Cluster, mark: Mark) -> Result<Round> {
        let mut snapshot = Self::begin(cluster, mark.tenant);
        snapshot.others = cluster.participants.others(cluster, &snapshot.catalog, mark.tenant);
        let (id, asked) = (snapshot.id, snapshot.nodes(cluster));
        let answers = ask_all(cluster, &asked, &SnapshotRequest::Mark { id, mark }).await;
        let (mut marked, mut sessions, mut newest, mut refusal) = (Vec::new(), Vec::new(), 0, None);
        for (node, answer) in asked.into_iter().zip(answers) {
            match answer {
                Ok(Response::Reply(SnapshotReply::Marked(reply))) => {
                    marked.push(node);
                    sessions.push(reply.session);
                    newest = reply.catalog_version.max(newest);
                    snapshot.has_large_commit |= reply.has_large_commit;
                }
                Ok(Response::Reply(SnapshotReply::TooLow(stamp))) => {
                    refusal = refusal.max(Some(stamp));
                }
                Err(CallError::Unknown { .. }) => {
                    cluster.participants.leave_out(cluster, node);
                    return Ok(Round::Incomplete);
                }
                // It is down, so its replicas will refuse the scans.
                Ok(_) | Err(_) => snapshot.others.retain(|other| *other != node),
            }
        }
        if let Some(stamp) = refusal {
            return Ok(Round::Refused(stamp));
        }
        // A marked node may have rows in buckets that this one does not know yet.
        cluster.meta.wait_for_version(newest).await?;
        snapshot.catalog = cluster.meta.catalog();
        let release =
            Release { stamp: mark.stamp, catalog_version: snapshot.catalog.version(), sessions };
        let answers = ask_all(cluster, &marked, &SnapshotRequest::Release { id, release }).await;
        if answers.iter().any(std::result::Result::is_err) {
            return Ok(Round::Incomplete);
        }
        let has_held = answers.iter().all(|answer| matches!(answer, Ok(Response::Done)));
        Ok(if has_held { Round::Taken(snapshot) } else { Round::TooSlow })
    }

    /// Its own node always takes part, so that it knows of the snapshot's buckets when they are dropped.
    fn nodes(&self, cluster: &Cluster) -> Vec<NodeId> {
        self.others.iter().copied().chain([cluster.node()]).collect()
    }

    /// Extends its leases. Returns whether all nodes have room for what it keeps.
    pub(crate) async fn renew(&self, cluster: &Cluster) -> bool {
        let request = SnapshotRequest::RenewSnapshot { id: self.id };
        let answers = ask_all(cluster, &self.nodes(cluster), &request).await;
        !answers.iter().any(|answer| matches!(answer, Ok(Response::Busy)))
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        self.end();
    }
}

impl Snapshot {
    /// Lets all nodes drop what they keep for it.
    pub(crate) fn end(&self) {
        let Some(cluster) = self.cluster.upgrade() else { return };
        cluster.versions.close(self.id);
        let Some(peers) = cluster.peers.clone().filter(|_| !self.others.is_empty()) else { return };
        let (request, others) =
            (SnapshotRequest::CloseSnapshot { id: self.id }, self.others.clone());
        self.runtime.spawn(async move {
            let closed = others.iter().map(|node| peers.ask(*node, &request, &[], ANSWER_TIMEOUT));
            if let Some(error) = join_all(closed).await.into_iter().find_map(|it| it.err()) {
                tracing::debug!(%error, "a snapshot ends with its lease");
            }
        });
    }
}

impl Participants {
    /// Returns the other nodes that have replicas of a tenant, and are not silent.
    fn others(&self, cluster: &Cluster, catalog: &Catalog, tenant: TenantId) -> Vec<NodeId> {
        let (version, of_tenants) = &mut *self.of_tenants.lock();
        if std::mem::replace(version, catalog.version()) != catalog.version() {
            of_tenants.clear();
        }
        let nodes = of_tenants.entry(tenant).or_insert_with(|| {
            let databases = catalog.named_databases(tenant);
            let buckets = databases.flat_map(|database| catalog.database_buckets(database.id));
            let mut nodes = BTreeSet::new();
            for bucket in buckets {
                let places = bucket.replica_sets.iter().flat_map(|set| &set.vnodes);
                nodes.extend(places.map(|place| place.node));
            }
            nodes
        });
        let silent = self.silent.lock();
        nodes.difference(&silent).copied().filter(|node| *node != cluster.node()).collect()
    }

    /// Leaves a node out of snapshots, and calls it until it answers or is known to be down.
    fn leave_out(&self, cluster: &Cluster, node: NodeId) {
        let Some(peers) = cluster.peers.clone().filter(|_| self.silent.lock().insert(node)) else {
            return;
        };
        let id = cluster.held.lock_id(cluster.vnodes.session());
        let (cluster, request) =
            (Weak::clone(&cluster.this), SnapshotRequest::CloseSnapshot { id });
        tokio::spawn(async move {
            loop {
                let answer = peers.ask(node, &request, &[], ANSWER_TIMEOUT).await;
                let Some(cluster) = cluster.upgrade() else { return };
                if answer.is_ok() || cluster.catalog().node(node).is_none() {
                    cluster.participants.silent.lock().remove(&node);
                    return;
                }
                drop(cluster);
                sleep(PAUSE).await;
            }
        });
    }
}

/// Returns how long a node may take to answer.
fn patience(cluster: &Cluster) -> Duration {
    cluster.peers.as_ref().map_or(ANSWER_TIMEOUT, |peers| {
        peers.0.round_trip().stretch(ANSWER_TIMEOUT) + peers.0.vitals().slack()
    })
}

async fn ask_all(cluster: &Cluster, nodes: &[NodeId], request: &SnapshotRequest) -> Vec<Answer> {
    let patience = patience(cluster);
    let asked = nodes.iter().map(|node| async move {
        match cluster.peers.as_ref().filter(|_| *node != cluster.node()) {
            Some(peers) => {
                match timeout(patience, peers.ask(*node, request, &[], patience)).await {
                    Ok(answer) => answer.map(|(response, _)| response),
                    Err(late) => Err(CallError::Unknown { node: *node, reason: late.to_string() }),
                }
            }
            None => Ok(cluster.answer_about_snapshot(request.clone())),
        }
    });
    join_all(asked.map(Box::pin).collect::<Vec<_>>()).await
}

//! A node's lease on its cached catalog (Gray and Cheriton, 1989).
//!
//! While a node holds a lease, no change of the catalog is acknowledged before that node has it. So
//! a statement that starts under a lease sees every acknowledged change without asking another node.
//! A node asks for a lease only when it has statements to run: an idle node delays nothing.
//!
//! Invariant: a lease counts from the moment it was requested, and is used only once the cache has
//! the version that the leader had when it granted the lease.
// FORMAT: docs/formats/rpc.md, v1

pub(crate) mod grants;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};
use model::NodeId;
use replication::Group;
use replication::transport::{Answer, CallError, Service};
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::catalog::Catalog;
use crate::client::MetaClient;
use crate::command::Command;
use crate::service::{LeaseRequest, Request, Response, decode};

/// The service that answers once a node's cache has a version.
pub(crate) const CACHE: &str = "meta-cache";
/// How long a node relies on a lease.
const LEASE: Duration = Duration::from_secs(2);
/// How long others honour it. The difference allows for clocks that run at different rates.
const LEASE_HONOURED: Duration = Duration::from_millis(2_200);
/// After so long without an answer, the leader is asked once more.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// How long statements wait for a renewal. It outlasts an election.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(4);
/// How long they wait if a leader answers, but this node's cache lags behind it.
const SLOW_RENEWAL_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a statement that would be refused waits once renewals have failed for that long.
const LAST_RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The pause between renewals that no statement waits for.
const FAILING_PAUSE: Duration = Duration::from_millis(250);

/// What a node knows about how current its own cache is, and those of the other nodes.
#[derive(Debug, Default)]
pub(crate) struct Lease {
    state: watch::Sender<State>,
    renewal_wanted: Notify,
    /// Every node with a lease has this version.
    published: AtomicU64,
    /// Held while the leader is asked to publish, so that one request serves all writers.
    publishing: Mutex<()>,
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    /// The cache has every change that is acknowledged before this time.
    valid_until: Option<Instant>,
    /// Whether renewals have failed for [`RENEWAL_TIMEOUT`]. Statements do not wait for them then.
    is_failing: bool,
}

impl State {
    fn is_valid_at(&self, time: Instant) -> bool {
        self.valid_until.is_some_and(|until| time <= until)
    }

    fn needs_renewal(&self, now: Instant) -> bool {
        !self.is_valid_at(now + LEASE / 2)
    }
}

impl MetaClient {
    /// Waits until the cached catalog has every change that was acknowledged before the call.
    /// Returns false if that cannot be confirmed, because no leader of the catalog answers. One of
    /// two voters needs no leader, because the catalog cannot change without it.
    pub async fn confirm(&self) -> bool {
        self.hold_lease().await || self.group().is_some_and(Group::has_all_acknowledged)
    }

    /// Waits a little longer after [`Self::confirm`] has failed, because a leader may just have returned.
    pub async fn confirm_again(&self) -> bool {
        let (since, mut state) = (Instant::now(), self.lease.state.subscribe());
        self.lease.renewal_wanted.notify_one();
        let renewed = state.wait_for(|state| state.is_valid_at(since));
        timeout(LAST_RENEWAL_TIMEOUT, renewed).await.is_ok_and(|renewed| renewed.is_ok())
    }

    /// Returns whether renewals of the lease keep failing, because no leader answers.
    pub fn has_lost_leader(&self) -> bool {
        self.lease.state.borrow().is_failing
    }

    async fn hold_lease(&self) -> bool {
        if self.transport.is_none() {
            return true;
        }
        let (now, state) = (Instant::now(), *self.lease.state.borrow());
        if state.needs_renewal(now) {
            self.lease.renewal_wanted.notify_one();
        }
        state.is_valid_at(now) || Box::pin(self.wait_for_renewal(now)).await
    }

    async fn wait_for_renewal(&self, since: Instant) -> bool {
        let mut state = self.lease.state.subscribe();
        let decided = state.wait_for(|state| state.is_valid_at(since) || state.is_failing).await;
        decided.is_ok_and(|state| state.is_valid_at(since))
    }

    /// Waits until every node with a lease has the catalog that this node has now. Whatever relies
    /// on a new definition or bucket is acknowledged only after that.
    pub async fn publish(&self) {
        if self.transport.is_none() {
            return;
        }
        let version = self.catalog.borrow().version();
        if self.lease.published.load(Ordering::Acquire) >= version {
            return;
        }
        // Leases that were granted before this version have all ended after that time.
        if timeout(LEASE_HONOURED, Box::pin(self.ask_to_publish(version))).await.is_err() {
            tracing::debug!(version, "the leases of older catalogs were waited out");
        }
        self.lease.published.fetch_max(version, Ordering::AcqRel);
    }

    async fn ask_to_publish(&self, version: u64) {
        let _turn = self.lease.publishing.lock().await;
        while self.lease.published.load(Ordering::Acquire) < version {
            match self.ask(request(LeaseRequest::Publish)).await {
                Ok(Response::Version(published)) => {
                    self.lease.published.fetch_max(published, Ordering::AcqRel);
                    return;
                }
                _ => sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Renews the lease of `node` whenever statements need that.
    pub(crate) async fn keep_lease(self, node: NodeId) {
        let _stopping = FailOnDrop(&self.lease);
        loop {
            self.lease.renewal_wanted.notified().await;
            if self.lease.state.borrow().needs_renewal(Instant::now()) {
                self.renew(node).await;
            }
        }
    }

    /// Repeats the request until one is granted. Earlier ones stay open, because a busy leader or a
    /// slow disk may delay every answer beyond the next request.
    async fn renew(&self, node: NodeId) {
        let (was_granted, mut waited) = (AtomicBool::new(false), Duration::ZERO);
        let mut requests = FuturesUnordered::new();
        loop {
            let sent = Instant::now();
            let slack = self.transport.as_ref().map_or(Duration::ZERO, |way| way.vitals().slack());
            requests.push(timeout(SLOW_RENEWAL_TIMEOUT, self.ask_for_lease(node, &was_granted)));
            if let Ok(Some(Ok(Some(end)))) = timeout(REQUEST_TIMEOUT + slack, requests.next()).await
            {
                let state = State { valid_until: Some(end), is_failing: false };
                if self.lease.state.send_replace(state).is_failing {
                    tracing::info!("the catalog of this node is confirmed again");
                }
                return;
            }
            self.ask_another_member_first();
            sleep(if waited < RENEWAL_TIMEOUT { RETRY_PAUSE } else { FAILING_PAUSE }).await;
            // Time in which the process stood still says nothing about the leader.
            waited += sent.elapsed().min(REQUEST_TIMEOUT);
            let is_slow = was_granted.load(Ordering::Relaxed);
            let patience = if is_slow { SLOW_RENEWAL_TIMEOUT } else { RENEWAL_TIMEOUT };
            if waited >= patience && self.lease.fail() {
                tracing::warn!("no leader of the catalog answers: this node has lost its lease");
            }
        }
    }

    /// Returns the end of a lease that the leader has granted, once the cache is as new as its catalog.
    async fn ask_for_lease(&self, node: NodeId, was_granted: &AtomicBool) -> Option<Instant> {
        let sent = Instant::now();
        let answer = self.ask(request(LeaseRequest::Grant(node))).await.ok()?;
        let Response::Leased(version) = answer else { return None };
        was_granted.store(true, Ordering::Relaxed);
        self.wait_for(version, sent + SLOW_RENEWAL_TIMEOUT).await.ok().map(|()| sent + LEASE)
    }
}

fn request(lease: LeaseRequest) -> Request {
    Request::Version { passed_on: false, lease: Some(lease) }
}

impl Lease {
    /// Stops statements from waiting for a renewal. Returns whether they did so far.
    fn fail(&self) -> bool {
        self.state.send_if_modified(|state| !std::mem::replace(&mut state.is_failing, true))
    }
}

/// Releases the statements that wait for a renewal when the node stops.
struct FailOnDrop<'a>(&'a Lease);

impl Drop for FailOnDrop<'_> {
    fn drop(&mut self) {
        self.0.fail();
    }
}

impl Command {
    /// Returns whether all nodes must have the result before the command is acknowledged. No
    /// statement depends on the others; new buckets are published together with their first rows.
    pub(crate) fn is_published(&self) -> bool {
        match self {
            Self::Commit(commit) => !commit.catalog.is_empty(),
            Self::Journal(command) => matches!(command, crate::JournalCommand::CreateReader { .. }),
            Self::ScheduledJob(command) => !command.is_of_run(),
            Self::Bootstrap { .. }
            | Self::RegisterNode(_)
            | Self::NewSession
            | Self::EnableTransactions
            | Self::Settle(_)
            | Self::ReserveTable
            | Self::ReserveIds { .. }
            | Self::ReserveForRestore { .. }
            | Self::CreateBucket { .. }
            | Self::CreateTableSet { .. }
            | Self::RecordProgress(_) => false,
            _ => true,
        }
    }
}

/// Answers a version once the cache of this node has it.
pub(crate) struct CacheService(pub(crate) watch::Receiver<Arc<Catalog>>);

impl Service for CacheService {
    fn call(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Answer> {
        async move {
            let (version, mut catalog): (u64, _) = (decode(&request)?, self.0.clone());
            let reached = catalog.wait_for(|catalog| catalog.version() >= version);
            // Otherwise the cache is closed, or all leases from before that version have ended.
            if timeout(LEASE_HONOURED, reached).await.is_err() {
                return Err(CallError::Refused(format!("version {version} has not arrived")));
            }
            Ok(Bytes::new())
        }
        .boxed()
    }
}

//! The table locks of this node's sessions: one task reports them to the keeper, and sessions wait
//! for its answers. `table_queues` has the rules.
//!
//! Invariant: the node adopts an answer only once it has the keeper's catalog. So a session that
//! gets a lock sees the DDL of its last holder.
// FORMAT: docs/formats/rpc.md, v1

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use model::{NodeId, TenantId};
use parking_lot::Mutex;
use replication::transport::{Answer, Service};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::coordination::keeper::{Request, Response};
use crate::coordination::link::{DEADLINE, KeeperLink, RETRY_DELAY, no_keeper, until_answered};
use crate::coordination::lock_table::{LockOutcome, LockOwner, SessionWait};
use crate::coordination::node_claims::NodeClaims;
use crate::coordination::stamp::Stamp;
use crate::coordination::table_queues::{Report, Status, TableRequest, WRITER_LEASE};
use crate::error::Result;
use crate::rpc::{decode, encode};

/// The service by which a node lists its table locks.
pub(super) const TABLE_LOCKS: &str = "table-locks";
/// A node gives up its lease when it has had no writer for so long.
const IDLE_AFTER: Duration = Duration::from_secs(15);
/// Writers go on without a keeper that is silent for so long. It outlasts an election.
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// How often a waiter looks at its limits.
const TICK: Duration = Duration::from_millis(25);
/// The shortest wait: a release that was acknowledged on another node may be on its way.
const WAIT_MIN: Duration = Duration::from_millis(50);
/// How long a listing waits for a node.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);

/// Takes and releases table locks for the sessions of this node.
#[derive(Debug)]
pub struct TableLocks {
    link: Arc<KeeperLink>,
    state: Mutex<State>,
    has_changed: Notify,
    was_answered: Notify,
}

/// A table lock, or its place in the queue. It is released when it is dropped.
#[derive(Debug)]
pub struct TableLock {
    locks: Arc<TableLocks>,
    id: u64,
    /// Whether the node has granted it without the keeper.
    is_immediate: bool,
}

/// A table lock as `pg_locks` shows it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ListedTableLock {
    /// What is locked, how, and by whom.
    pub request: TableRequest,
    /// False while its session waits for another.
    pub is_granted: bool,
    /// Whether only its node knows it.
    pub is_local: bool,
}

/// Whether some locks have kept all writers out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// They have, and will while the catalog's leader has this term. A single server needs none.
    Intact(Option<u64>),
    /// A node that was cut off has written beside the lock at this position.
    Breached(usize),
    /// The lock at this position has ended with its keeper or its lease.
    Lost(usize),
}

#[derive(Debug)]
struct State {
    claims: NodeClaims,
    /// The term of the keeper that has last answered.
    term: u64,
    last_request: Option<Instant>,
    /// Whether a session has waited for `SILENCE_MAX` since the last answer. Others do not wait then.
    is_failing: bool,
}

impl TableLocks {
    pub(super) fn new(link: Arc<KeeperLink>, stamp: Stamp) -> Self {
        let claims = NodeClaims::new(stamp);
        let state = Mutex::new(State { claims, term: 0, last_request: None, is_failing: false });
        Self { link, state, has_changed: Notify::new(), was_answered: Notify::new() }
    }

    fn is_in_cluster(&self) -> bool {
        self.link.transport.is_some()
    }

    /// Asks for a lock. The caller must wait for it unless it is immediate.
    pub fn request(self: &Arc<Self>, request: TableRequest) -> TableLock {
        let (mut state, now) = (self.state.lock(), Instant::now());
        let may_grant = !self.is_in_cluster() || state.claims.has_lease(now);
        let claim = state.claims.add(request, may_grant);
        state.last_request = Some(now);
        drop(state);
        let is_immediate = claim.status == Status::Granted;
        if !is_immediate {
            self.has_changed.notify_one();
        }
        TableLock { locks: Arc::clone(self), id: claim.id, is_immediate }
    }

    /// Asks the keeper whether the locks of a commit have kept writers out.
    ///
    /// # Errors
    /// No meta member leads.
    pub fn confirm<'a>(
        &'a self,
        locks: &'a [Arc<TableLock>],
    ) -> BoxFuture<'a, Result<Confirmation>> {
        let confirmed = async move {
            let change = self.state.lock().claims.ask_again();
            self.has_changed.notify_one();
            loop {
                let answered = self.was_answered.notified();
                match self.confirmation(locks, change) {
                    Some(confirmation) => return confirmation,
                    None => answered.await,
                }
            }
        };
        Box::pin(
            async move { timeout(DEADLINE, confirmed).await.map_err(|_| no_keeper("table locks")) },
        )
    }

    fn confirmation(&self, locks: &[Arc<TableLock>], change: u64) -> Option<Confirmation> {
        let state = self.state.lock();
        for (position, lock) in locks.iter().enumerate() {
            match state.claims.status(lock.id) {
                Status::Granted => {}
                Status::Breached => return Some(Confirmation::Breached(position)),
                _ => return Some(Confirmation::Lost(position)),
            }
        }
        let term = self.is_in_cluster().then_some(state.term);
        state.claims.is_answered(change).then_some(Confirmation::Intact(term))
    }

    /// Waits until appends have waited too long for the locks of a session.
    pub async fn until_overdue(&self, owner: LockOwner) {
        loop {
            let answered = self.was_answered.notified();
            if self.state.lock().claims.is_holder_overdue(owner) {
                return;
            }
            answered.await;
        }
    }

    /// Lists the table locks of a tenant on all nodes that answer.
    pub fn list(&self, tenant: TenantId) -> BoxFuture<'_, Vec<ListedTableLock>> {
        Box::pin(async move {
            let mut all = self.list_here(tenant);
            if self.is_in_cluster() {
                let catalog = self.link.here.meta.catalog();
                let others = catalog.nodes().map(|node| node.id);
                let others = others.filter(|node| *node != self.link.here.node);
                let asked: Vec<_> = others.map(|node| self.list_on(node, tenant)).collect();
                all.extend(join_all(asked).await.into_iter().flatten().flatten());
            }
            all
        })
    }

    async fn list_on(&self, node: NodeId, tenant: TenantId) -> Option<Vec<ListedTableLock>> {
        let transport = self.link.transport.as_ref()?;
        let asked = transport.call(node, TABLE_LOCKS, encode(&tenant, &[]), LIST_TIMEOUT);
        let answer = timeout(LIST_TIMEOUT, asked).await.ok()?.and_then(|answer| decode(&answer));
        let logged = answer.inspect_err(|error| tracing::debug!(%error, "a node lists no locks"));
        Some(logged.ok()?.0)
    }

    fn list_here(&self, tenant: TenantId) -> Vec<ListedTableLock> {
        let state = self.state.lock();
        let own = state.claims.all().filter(|claim| claim.request.table.tenant == tenant);
        own.filter(|claim| !matches!(claim.status, Status::Asked | Status::Deadlock | Status::Lost))
            .map(|claim| ListedTableLock {
                request: claim.request,
                is_granted: claim.status.is_held(),
                is_local: !state.claims.is_reported(claim),
            })
            .collect()
    }

    /// Lists who waits for whom in a tenant, for locks of all kinds.
    ///
    /// # Errors
    /// No meta member leads.
    pub fn waits(&self, tenant: TenantId) -> BoxFuture<'_, Result<Vec<SessionWait>>> {
        let asked = until_answered(move || async move {
            match self.link.ask(&Request::Waits(tenant)).await? {
                Response::Waits(waits) => Some(waits),
                _ => None,
            }
        });
        Box::pin(async move { asked.await.map_err(|_| no_keeper("lists of waits")) })
    }

    /// Reports the claims of this node for as long as it has any, or has had writers lately.
    pub(super) async fn report(self: Arc<Self>) {
        loop {
            let Some(report) = self.next_report() else {
                self.has_changed.notified().await;
                continue;
            };
            let (is_urgent, request) = (report.is_urgent, Request::Tables(report));
            let adopted = tokio::select! {
                biased;
                () = self.has_changed.notified(), if !is_urgent => continue,
                adopted = Box::pin(self.exchange(&request)) => adopted,
            };
            if adopted.is_none() {
                sleep(RETRY_DELAY).await;
            }
        }
    }

    fn next_report(&self) -> Option<Report> {
        let (mut state, node) = (self.state.lock(), self.link.here.node);
        let has_writers = state.claims.all().next().is_some()
            || state.last_request.is_some_and(|time| time.elapsed() < IDLE_AFTER);
        if state.claims.needs_keeper() || (has_writers && self.is_in_cluster()) {
            return Some(state.claims.report(node));
        }
        state.is_failing = false;
        state.claims.leave(node).filter(|_| self.is_in_cluster())
    }

    /// Sends a report, and adopts its answer. Returns `None` if none came in time.
    async fn exchange(&self, request: &Request) -> Option<()> {
        let lease_end = Instant::now() + WRITER_LEASE;
        let response = self.link.ask(request).await?;
        let (Request::Tables(report), Response::Tables { view, term, catalog_version }) =
            (request, response)
        else {
            return None;
        };
        if !report.wants_lease {
            return Some(());
        }
        let caught_up = self.link.here.meta.wait_for_version(catalog_version);
        timeout_at(lease_end, caught_up).await.ok()?.ok()?;
        let mut state = self.state.lock();
        if lease_end < Instant::now() {
            return None;
        }
        state.claims.adopt(report, view, lease_end);
        (state.term, state.is_failing) = (term, false);
        drop(state);
        self.was_answered.notify_waiters();
        Some(())
    }

    /// Returns whether no answer of a keeper is to be expected, after a silence of this length.
    fn is_cut_off(&self, silence: Duration) -> bool {
        let mut state = self.state.lock();
        if state.claims.has_lease(Instant::now()) {
            return false;
        }
        state.is_failing |= silence >= SILENCE_MAX;
        // The statement may have waited for the leader of the catalog already.
        state.is_failing || self.link.here.meta.has_lost_leader()
    }
}

impl TableLock {
    /// Returns whether the node has granted it at once.
    pub fn is_immediate(&self) -> bool {
        self.is_immediate
    }

    /// Returns whether appends have been queued behind it for too long.
    pub fn is_overdue(&self) -> bool {
        self.locks.state.lock().claims.is_request_overdue(self.id)
    }

    /// Waits until it is granted. `Busy`: other sessions were in its way for `limit`, or it is overdue.
    /// Without a keeper, a weak lock counts as granted.
    ///
    /// # Errors
    /// No meta member leads, and the request cannot go on without one.
    pub fn wait(&self, limit: Option<Duration>) -> BoxFuture<'_, Result<LockOutcome>> {
        Box::pin(async move {
            // Ticks are counted, because time in which the process stood still says nothing.
            let (locks, begun, mut silence) = (&*self.locks, Instant::now(), Duration::ZERO);
            loop {
                let answered = locks.was_answered.notified();
                let status = locks.state.lock().claims.status(self.id);
                let is_late = limit.is_some_and(|limit| begun.elapsed() >= limit.max(WAIT_MIN));
                match status {
                    _ if status.is_held() => return Ok(LockOutcome::Granted),
                    Status::Deadlock => return Ok(LockOutcome::Deadlock),
                    Status::Blocked if is_late || self.is_overdue() => {
                        return Ok(LockOutcome::Busy);
                    }
                    _ if locks.is_cut_off(silence) && locks.state.lock().claims.force(self.id) => {
                        return Ok(LockOutcome::Granted);
                    }
                    _ if silence >= DEADLINE => return Err(no_keeper("table locks")),
                    _ => {}
                }
                silence = timeout(TICK, answered).await.map_or(silence + TICK, |()| Duration::ZERO);
            }
        })
    }
}

impl Drop for TableLock {
    fn drop(&mut self) {
        if self.locks.state.lock().claims.remove(self.id) {
            self.locks.has_changed.notify_one();
        }
    }
}

impl Service for TableLocks {
    fn call(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Answer> {
        async move { Ok(encode(&self.list_here(decode(&request)?.0), &[])) }.boxed()
    }
}

//! The leading meta member keeps all locks in memory, on leases (Gray and Cheriton, 1989).
//!
//! Invariant: a lock goes to another session only after its holder's node has given it up or has seen its lease end.
//! So a lease is renewed only while a majority confirms the leader, and a new leader first lets all leases run out.
//! Meanwhile, nodes whose lease still runs reclaim their locks from it, as in the grace period of NFS.
//! Locks of tables and rows are granted without that grace, and are not reclaimed: a commit that relies on one asks
//! whether it is still held.
// FORMAT: docs/formats/rpc.md, v1

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use meta::MetaClient;
use model::{NodeId, TenantId};
use parking_lot::Mutex;
use replication::transport::{Answer, Service};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use crate::coordination::lock_table::{
    Claim, LockKey, LockOutcome, LockOwner, LockTable, Renewal, SessionWait,
};
use crate::coordination::row_queues::{RowOutcome, RowRequest};
use crate::coordination::stamp::Stamp;
use crate::coordination::table_queues::{NodeView, Report, TableQueues};
use crate::rpc::{decode, encode};

/// The service's name.
pub(super) const LOCKS: &str = "locks";
/// How often leases are renewed and checked, and waiters look for deadlocks.
pub(super) const ROUND: Duration = Duration::from_secs(1);
/// A node relies on its locks for so long after it sent a renewal.
pub(super) const LEASE: Duration = Duration::from_secs(5);
/// The keeper honours a lease for so long: the node needs a round to notice its end, and time to end sessions.
const LEASE_KEPT: Duration = Duration::from_secs(7);
/// A report without news is answered after so long, which renews the lease of the node's writers.
const REPORT_HELD: Duration = Duration::from_millis(500);
/// How often the requests of a held report are decided again, because leases and timeouts run out.
const DECIDE_AFTER: Duration = Duration::from_millis(25);

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Apply the renewal, then grant the claim if it is free.
    Renew(Renewal, Option<Claim>),
    /// Answer when the claim is free, or after a round.
    Wait(Claim),
    List(TenantId),
    /// Open a lease with the locks that an earlier keeper has granted.
    Reclaim(Renewal, Vec<Claim>),
    /// Replace the table locks of a node.
    Tables(Report),
    Waits(TenantId),
    /// Grant the rows that are free, and queue for the others.
    LockRows(RowClaim),
    /// Answer when all rows of a claim are granted, or after a round.
    AwaitRows {
        id: Stamp,
        wide: Option<Stamp>,
        owner: LockOwner,
    },
    ReleaseRows(Vec<Stamp>),
    RenewRows(RowRenewal),
    ConfirmRows(Vec<Stamp>),
}

impl Request {
    /// Returns whether the answer is always small. The others may list any number of locks.
    pub(super) fn has_small_reply(&self) -> bool {
        !matches!(self, Self::List(_) | Self::Reclaim(..) | Self::Tables(_) | Self::Waits(_))
    }
}

/// A request for rows.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RowClaim {
    pub(super) id: Stamp,
    pub(super) request: RowRequest,
    /// The lock that it joins if it is widened.
    pub(super) wide: Option<Stamp>,
    /// Locks of its node that are released first.
    pub(super) released: Vec<Stamp>,
}

/// Renews the lease of a node's row locks, and releases those before `stamp` that are not `live`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RowRenewal {
    pub(super) node: NodeId,
    pub(super) stamp: Stamp,
    pub(super) live: BTreeSet<Stamp>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Response {
    /// Without an outcome if nothing was claimed, or if leases of an earlier leader may still run.
    Renewed(Option<LockOutcome>),
    LeaseLost,
    Waited {
        is_deadlocked: bool,
    },
    Claims(Vec<(Claim, bool)>),
    /// The lease is open, with all locks but these.
    Reclaimed(Vec<Claim>),
    Tables {
        view: NodeView,
        term: u64,
        catalog_version: u64,
    },
    Waits(Vec<SessionWait>),
    /// Without an outcome if nothing was claimed, or if the claim was released meanwhile.
    Rows(Option<RowOutcome>),
    RowsConfirmed {
        term: Option<u64>,
        /// The position of the first lock that the keeper does not have.
        lost: Option<usize>,
    },
    NotLeader,
}

/// Answers requests for locks while this node leads the meta group.
#[derive(Debug)]
pub(super) struct Keeper {
    pub(super) node: NodeId,
    pub(super) meta: MetaClient,
    state: Mutex<State>,
    released: Notify,
    tables_changed: Notify,
    rows_released: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The last term in which this node led.
    term: Option<u64>,
    grants_from: Option<Instant>,
    table: LockTable,
}

/// Ends a wait, also one that is cancelled.
struct Waiting<'a>(&'a Keeper, Claim);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.state.lock().table.end_wait(self.1);
    }
}

impl Keeper {
    pub(super) fn new(node: NodeId, meta: MetaClient) -> Self {
        let (state, released, tables_changed, rows_released) = Default::default();
        Self { node, meta, state, released, tables_changed, rows_released }
    }

    pub(super) fn is_alone(&self) -> bool {
        self.meta.catalog().nodes().all(|node| node.id == self.node)
    }

    /// Notices a new term early, so that the first request for a lock need not wait for old leases.
    pub(super) async fn watch_term(self: Arc<Self>) {
        loop {
            let known = self.state.lock().term;
            if self.meta.leading_term() > known {
                self.confirm_term().await;
            }
            sleep(ROUND).await;
        }
    }

    /// Returns whether a majority confirms this node as leader. A new term starts without locks.
    async fn confirm_term(&self) -> bool {
        let term = self.meta.leading_term();
        if term.is_none() || !self.meta.confirms_lead().await || self.meta.leading_term() != term {
            return false;
        }
        let mut state = self.state.lock();
        if term > state.term {
            let (catalog, now) = (self.meta.catalog(), Instant::now());
            let grants_from = (!self.is_alone()).then(|| now + LEASE_KEPT);
            let nodes = catalog.nodes().map(|node| node.id).filter(|_| grants_from.is_some());
            let table = LockTable::new(TableQueues::after_election(nodes, now));
            *state = State { term, grants_from, table };
        }
        state.table.expire(Instant::now());
        if state.table.rows.expire(Instant::now()) {
            self.rows_released.notify_waiters();
        }
        true
    }

    pub(super) async fn answer(&self, request: &Request) -> Response {
        let arrived = Instant::now();
        // Rows that a deposed leader grants are found lost at COMMIT, so no majority is asked.
        let is_unconfirmed = matches!(request, Request::LockRows(_) | Request::ReleaseRows(_))
            && self.meta.leading_term().is_some_and(|term| self.state.lock().term == Some(term));
        if !is_unconfirmed && !self.confirm_term().await {
            return Response::NotLeader;
        }
        match request {
            Request::Renew(renewal, claim) => self.renew(renewal, *claim),
            Request::Reclaim(renewal, claims) => self.reclaim(renewal, claims),
            Request::Wait(claim) => self.wait(*claim).await,
            Request::List(tenant) => Response::Claims(self.state.lock().table.claims(*tenant)),
            Request::Tables(report) => self.answer_report(report, arrived + REPORT_HELD).await,
            Request::Waits(tenant) => Response::Waits(self.state.lock().table.waits(*tenant)),
            Request::LockRows(claim) => Response::Rows(self.lock_rows(claim)),
            Request::AwaitRows { id, wide, owner } => {
                Response::Rows(self.await_rows(*id, *wide, *owner).await)
            }
            Request::ReleaseRows(ids) => {
                self.release_rows(ids);
                Response::Rows(None)
            }
            Request::RenewRows(RowRenewal { node, stamp, live }) => {
                self.renew_rows(*node);
                let forgotten = self.state.lock().table.rows.forgotten(*node, *stamp, live);
                self.release_rows(&forgotten);
                Response::Rows(None)
            }
            Request::ConfirmRows(ids) => {
                let state = self.state.lock();
                let lost = ids.iter().position(|id| !state.table.rows.has(*id));
                Response::RowsConfirmed { term: state.term, lost }
            }
        }
    }

    /// Returns whether it had any of these locks.
    pub(super) fn release_rows(&self, ids: &[Stamp]) -> bool {
        let had_any = self.state.lock().table.rows.release(ids);
        if had_any {
            self.rows_released.notify_waiters();
        }
        had_any
    }

    fn renew_rows(&self, node: NodeId) {
        if node != self.node {
            self.state.lock().table.rows.renew(node, Instant::now() + LEASE_KEPT);
        }
    }

    fn lock_rows(&self, claim: &RowClaim) -> Option<RowOutcome> {
        self.release_rows(&claim.released);
        self.renew_rows(claim.request.owner.node);
        let rows = &mut self.state.lock().table.rows;
        // A client that only skips locked rows would never see those of a lost node freed.
        if rows.expire(Instant::now()) {
            self.rows_released.notify_waiters();
        }
        rows.request(claim.id, &claim.request);
        rows.outcome(claim.id, claim.wide)
    }

    async fn await_rows(
        &self,
        id: Stamp,
        wide: Option<Stamp>,
        owner: LockOwner,
    ) -> Option<RowOutcome> {
        let deadline = Instant::now() + ROUND;
        // Made before each check, so that no release is missed.
        let mut released = self.rows_released.notified();
        let mut outcome = self.state.lock().table.rows.outcome(id, wide)?;
        while outcome == RowOutcome::Waiting {
            if Instant::now() >= deadline || timeout_at(deadline, released).await.is_err() {
                if self.state.lock().table.break_row_deadlock(id, owner) {
                    self.rows_released.notify_waiters();
                    outcome = RowOutcome::Deadlock;
                }
                break;
            }
            released = self.rows_released.notified();
            outcome = self.state.lock().table.rows.outcome(id, wide)?;
        }
        Some(outcome)
    }

    async fn answer_report(&self, report: &Report, deadline: Instant) -> Response {
        let received = Instant::now();
        let kept_until = (report.node != self.node).then(|| received + LEASE_KEPT);
        if !self.state.lock().table.tables.apply(report, received, kept_until) {
            return Response::LeaseLost;
        }
        self.tables_changed.notify_waiters();
        let has_waiters = report.claims.iter().any(|claim| !claim.status.is_held());
        loop {
            // Made before the check, so that no change is missed.
            let changed = self.tables_changed.notified();
            if let Some(response) = self.news_for(report, deadline) {
                return response;
            }
            let next = if has_waiters { Instant::now() + DECIDE_AFTER } else { deadline };
            timeout_at(next, changed).await.unwrap_or_default();
        }
    }

    /// Returns the answer to a report, unless it has no news and may still be held.
    fn news_for(&self, report: &Report, deadline: Instant) -> Option<Response> {
        let (mut state, now) = (self.state.lock(), Instant::now());
        if state.table.advance_tables(now) {
            self.tables_changed.notify_waiters();
        }
        let Some((view, term)) = state.table.tables.view(report).zip(state.term) else {
            return Some(Response::LeaseLost);
        };
        (report.is_urgent || deadline <= now || !report.knows(&view)).then(|| Response::Tables {
            view,
            term,
            catalog_version: self.meta.catalog().version(),
        })
    }

    fn renew(&self, renewal: &Renewal, claim: Option<Claim>) -> Response {
        let (mut state, now) = (self.state.lock(), Instant::now());
        // This node's sessions cannot be cut off from it.
        let until = (renewal.node != self.node).then(|| now + LEASE_KEPT);
        if !state.table.renew(renewal, until) {
            return Response::LeaseLost;
        }
        if !renewal.released.is_empty() {
            self.released.notify_waiters();
        }
        let are_old_leases_over = state.grants_from.is_none_or(|from| from <= now);
        let claim =
            claim.filter(|claim| are_old_leases_over || matches!(claim.key, LockKey::Row(_)));
        Response::Renewed(claim.map(|claim| state.table.take(claim)))
    }

    fn reclaim(&self, renewal: &Renewal, claims: &[Claim]) -> Response {
        let (mut state, now) = (self.state.lock(), Instant::now());
        let until = (renewal.node != self.node).then(|| now + LEASE_KEPT);
        // Afterwards another session may have held one of them.
        let is_in_grace = state.grants_from.is_some_and(|from| now < from);
        if !is_in_grace || !state.table.renew(renewal, until) {
            return Response::LeaseLost;
        }
        let mut lost = claims.to_vec();
        lost.retain(|claim| state.table.take(*claim) != LockOutcome::Granted);
        Response::Reclaimed(lost)
    }

    async fn wait(&self, claim: Claim) -> Response {
        let deadline = Instant::now() + ROUND;
        self.state.lock().table.begin_wait(claim);
        let _waiting = Waiting(self, claim);
        loop {
            // Made before the check, so that no release is missed.
            let released = self.released.notified();
            if !self.state.lock().table.is_blocked(claim) {
                return Response::Waited { is_deadlocked: false };
            }
            if timeout_at(deadline, released).await.is_err() {
                // In one step, so that a cycle has one victim.
                let mut state = self.state.lock();
                state.table.end_wait(claim);
                return Response::Waited { is_deadlocked: state.table.is_deadlocked(claim) };
            }
        }
    }
}

impl Service for Keeper {
    fn call(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Answer> {
        async move { Ok(encode(&self.answer(&decode(&request)?.0).await, &[])) }.boxed()
    }
}

//! The advisory locks of this node's sessions: taken from the keeper under one lease, which is renewed while any is held.
//!
//! Invariant: each lock that the keeper may have granted to this node is in `held` or in `released`. So a request that is
//! cancelled, or whose answer is lost, leaves no lock behind.

use std::collections::{HashMap, HashSet};
use std::fmt::Debug;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::TenantId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::coordination::keeper::{LEASE, ROUND, Request, Response};
use crate::coordination::link::{KeeperLink, RETRY_DELAY, TIMEOUT, until_answered};
use crate::coordination::lock_table::{Claim, LockOutcome, LockOwner, Renewal};
use crate::coordination::stamp::Stamp;
use crate::error::Result;

/// Is called when a lock is lost with its lease.
pub type OnLockLost = Arc<dyn Fn() + Send + Sync>;

/// Takes and releases advisory locks for the sessions of this node.
pub struct AdvisoryLocks {
    link: Arc<KeeperLink>,
    state: Mutex<State>,
    /// Held during a renewal: the keeper applies them in order.
    turn: tokio::sync::Mutex<()>,
    has_released: Notify,
}

#[derive(Default)]
struct State {
    stamp: Stamp,
    /// The stamp that opened the lease, and its end.
    lease: Option<(Stamp, Instant)>,
    held: HashMap<Claim, OnLockLost>,
    /// What the next renewal releases.
    released: HashSet<Claim>,
}

impl State {
    fn lose_lease(&mut self) {
        if !self.held.is_empty() {
            tracing::warn!(locks = self.held.len(), "advisory locks are lost: their sessions end");
        }
        self.lease = None;
        for (claim, on_lost) in self.held.drain() {
            on_lost();
            self.released.insert(claim);
        }
    }
}

impl Debug for AdvisoryLocks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AdvisoryLocks").finish_non_exhaustive()
    }
}

impl AdvisoryLocks {
    pub(super) fn new(link: Arc<KeeperLink>, stamp: Stamp) -> Self {
        let state = Mutex::new(State { stamp, ..State::default() });
        Self { link, state, turn: Default::default(), has_released: Notify::new() }
    }

    /// Makes the identity under which a session takes locks.
    pub fn new_owner(&self, pid: i32) -> LockOwner {
        LockOwner { node: self.link.here.node, id: self.state.lock().stamp.advance(), pid }
    }

    /// Takes a lock that its owner does not hold yet, unless another session is in the way.
    ///
    /// # Errors
    /// No meta member leads.
    pub fn try_take<'a>(
        &'a self,
        claim: Claim,
        on_lost: &'a OnLockLost,
    ) -> BoxFuture<'a, Result<LockOutcome>> {
        Box::pin(until_answered(move || self.send_renewal(Some((claim, on_lost)))))
    }

    /// Takes a lock that its owner does not hold yet, and waits for the sessions in the way.
    ///
    /// # Errors
    /// No meta member leads.
    pub fn take<'a>(
        &'a self,
        claim: Claim,
        on_lost: &'a OnLockLost,
    ) -> BoxFuture<'a, Result<LockOutcome>> {
        Box::pin(async move {
            loop {
                let outcome = self.try_take(claim, on_lost).await?;
                if outcome != LockOutcome::Busy {
                    return Ok(outcome);
                }
                let waited = self.link.ask(&Request::Wait(claim)).await;
                if matches!(waited, Some(Response::Waited { is_deadlocked: true })) {
                    return Ok(LockOutcome::Deadlock);
                }
            }
        })
    }

    /// Releases a lock. Sessions of this node see that at once, others soon, and after [`Self::flush`] at the latest.
    pub fn release(&self, claim: Claim) {
        let mut state = self.state.lock();
        if state.held.remove(&claim).is_some() {
            state.released.insert(claim);
            self.has_released.notify_one();
        }
    }

    /// Tries once to send all releases to the keeper. If that fails, a later renewal sends them.
    pub fn flush(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if !self.state.lock().released.is_empty()
                && timeout(TIMEOUT, self.send_renewal(None)).await.is_err()
            {
                tracing::debug!("advisory locks are released later");
            }
        })
    }

    /// Lists the claims of a tenant on all nodes, and whether each is granted.
    ///
    /// # Errors
    /// No meta member leads.
    pub fn claims(&self, tenant: TenantId) -> BoxFuture<'_, Result<Vec<(Claim, bool)>>> {
        Box::pin(until_answered(move || async move {
            self.flush().await;
            match self.link.ask(&Request::List(tenant)).await? {
                Response::Claims(claims) => Some(claims),
                _ => None,
            }
        }))
    }

    /// Renews the lease each round, and sends releases as they come.
    pub(super) async fn renew(self: Arc<Self>) {
        loop {
            // The lease runs out while a new keeper is looked for.
            let is_searching = !self.link.knows_keeper() && !self.state.lock().held.is_empty();
            tokio::select! {
                () = sleep(if is_searching { RETRY_DELAY } else { ROUND }) => {}
                () = self.has_released.notified() => {}
            }
            self.send_renewal(None).await;
        }
    }

    /// Gives up all locks when the lease ends. It runs apart from renewals, which may hang.
    pub(super) async fn watch_lease(self: Arc<Self>) {
        loop {
            sleep(ROUND).await;
            let mut state = self.state.lock();
            if state.lease.is_some_and(|(_, end)| end <= Instant::now())
                && !self.link.here.is_alone()
            {
                state.lose_lease();
            }
        }
    }

    /// Returns the outcome of the claim, if there is one and the keeper decided it.
    async fn send_renewal(&self, wanted: Option<(Claim, &OnLockLost)>) -> Option<LockOutcome> {
        let _turn = self.turn.lock().await;
        let claim = wanted.map(|(claim, _)| claim);
        let renewal = self.next_renewal(claim)?;
        let (opened, released) = (renewal.opened, renewal.released.clone());
        let end = Instant::now() + LEASE;
        let response = self.link.ask(&Request::Renew(renewal, claim)).await?;
        let Response::Renewed(outcome) = response else {
            if Box::pin(self.reclaim()).await.is_none() {
                self.state.lock().lose_lease();
            }
            return None;
        };
        let mut state = self.state.lock();
        if end <= Instant::now() {
            // The process stood still: the answer proves nothing now.
            return None;
        }
        state.lease = Some((opened, end));
        for settled in released.iter().chain(&claim) {
            state.released.remove(settled);
        }
        if let (Some((claim, on_lost)), Some(LockOutcome::Granted)) = (wanted, outcome) {
            state.held.insert(claim, Arc::clone(on_lost));
        }
        outcome
    }

    /// Moves the lease and its locks to a new keeper. Returns `None` if that fails.
    async fn reclaim(&self) -> Option<()> {
        let (stamp, old_end, held) = {
            let mut state = self.state.lock();
            let (_, end) = state.lease.filter(|_| !state.held.is_empty())?;
            (state.stamp.advance(), end, state.held.keys().copied().collect())
        };
        let renewal =
            Renewal { node: self.link.here.node, stamp, opened: stamp, released: Vec::new() };
        let end = Instant::now() + LEASE;
        let Response::Reclaimed(lost) = self.link.ask(&Request::Reclaim(renewal, held)).await?
        else {
            return None;
        };
        let mut state = self.state.lock();
        // The two leases must overlap, or a keeper in between may have granted the locks.
        if old_end <= Instant::now() {
            return None;
        }
        state.lease = Some((stamp, end));
        lost.iter().filter_map(|claim| state.held.remove(claim)).for_each(|on_lost| on_lost());
        Some(())
    }

    /// Returns `None` if there is nothing to take, keep or release.
    fn next_renewal(&self, claim: Option<Claim>) -> Option<Renewal> {
        let mut state = self.state.lock();
        if claim.is_none() && state.held.is_empty() && state.released.is_empty() {
            return None;
        }
        let stamp = state.stamp.advance();
        let opened = state.lease.map_or(stamp, |(opened, _)| opened);
        let released = state.released.iter().copied().collect();
        // Until the answer has come.
        state.released.extend(claim);
        Some(Renewal { node: self.link.here.node, stamp, opened, released })
    }
}

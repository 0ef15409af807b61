//! The row locks of this node's sessions: their requests to the keeper, and their lease.
//! `row_queues` has the rules.
//!
//! Invariant: each renewal lists all locks of the node, and the keeper drops the others. So a request
//! that is cancelled, late or unanswered leaves no lock behind.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::coordination::keeper::{ROUND, Request, Response, RowClaim, RowRenewal};
use crate::coordination::link::{KeeperLink, no_keeper, until_answered};
use crate::coordination::row_queues::{RowOutcome, RowRequest};
use crate::coordination::stamp::Stamp;
use crate::coordination::table_locks::Confirmation;
use crate::error::Result;

/// Takes and releases row locks for the sessions of this node.
#[derive(Debug)]
pub struct RowLocks {
    link: Arc<KeeperLink>,
    state: Mutex<State>,
    has_released: Notify,
}

/// The lock of some rows, or its place in their queues. It is released when it is dropped.
#[derive(Debug)]
pub struct RowLock {
    locks: Arc<RowLocks>,
    id: Stamp,
}

#[derive(Debug, Default)]
struct State {
    stamp: Stamp,
    live: BTreeSet<Stamp>,
    /// Each request repeats these until the keeper has them, so that no session waits for them.
    released: BTreeSet<Stamp>,
    /// Whether the keeper may have a lock that is not live.
    needs_renewal: bool,
}

impl RowLocks {
    pub(super) fn new(link: Arc<KeeperLink>, stamp: Stamp) -> Self {
        let state = Mutex::new(State { stamp, ..State::default() });
        Self { link, state, has_released: Notify::new() }
    }

    /// Returns a lock that has no rows yet.
    pub fn begin(self: &Arc<Self>) -> RowLock {
        let mut state = self.state.lock();
        let id = state.stamp.advance();
        state.live.insert(id);
        RowLock { locks: Arc::clone(self), id }
    }

    /// Asks the keeper whether it still has some locks.
    ///
    /// # Errors
    /// No meta member leads.
    pub fn confirm<'a>(&'a self, locks: &'a [Arc<RowLock>]) -> BoxFuture<'a, Result<Confirmation>> {
        Box::pin(async move {
            if self.link.transport.is_none() {
                return Ok(Confirmation::Intact(None));
            }
            let request = &Request::ConfirmRows(locks.iter().map(|lock| lock.id).collect());
            let asked = until_answered(move || async move {
                let Response::RowsConfirmed { term, lost } = self.link.ask(request).await? else {
                    return None;
                };
                Some(lost.map_or(Confirmation::Intact(term), Confirmation::Lost))
            });
            asked.await.map_err(|_| no_keeper("row locks"))
        })
    }

    /// Tries once to send all releases to the keeper. If that fails, a renewal makes up for it.
    pub fn flush(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let released = self.released();
            if !released.is_empty() {
                self.link.ask(&Request::ReleaseRows(released.clone())).await;
                self.state.lock().released.retain(|id| released.binary_search(id).is_err());
            }
        })
    }

    fn released(&self) -> Vec<Stamp> {
        self.state.lock().released.iter().copied().collect()
    }

    /// Sends releases as they come, and renews the lease each round.
    pub(super) async fn renew(self: Arc<Self>) {
        loop {
            let due = Instant::now() + ROUND;
            while Instant::now() < due
                && timeout_at(due, self.has_released.notified()).await.is_ok()
            {
                self.flush().await;
            }
            let Some(renewal) = self.next_renewal() else { continue };
            if self.link.ask(&Request::RenewRows(renewal)).await.is_none() {
                self.state.lock().needs_renewal = true;
            }
        }
    }

    fn next_renewal(&self) -> Option<RowRenewal> {
        let (mut state, node) = (self.state.lock(), self.link.here.node);
        let is_due = std::mem::take(&mut state.needs_renewal) || !state.live.is_empty();
        is_due.then(|| RowRenewal { node, stamp: state.stamp.advance(), live: state.live.clone() })
    }
}

impl RowLock {
    /// Takes the rows that are free, and queues for the others. `wide` is a widened lock of the same
    /// mode that outlives this one.
    ///
    /// # Errors
    /// No meta member leads.
    pub fn request<'a>(
        &'a self,
        request: &'a RowRequest,
        wide: Option<&'a Self>,
    ) -> BoxFuture<'a, Result<RowOutcome>> {
        let asked = until_answered(move || {
            let (wide, released) = (wide.map(|lock| lock.id), self.locks.released());
            self.ask(Request::LockRows(RowClaim {
                id: self.id,
                request: request.clone(),
                wide,
                released,
            }))
        });
        Box::pin(async move { asked.await.map_err(|_| no_keeper("row locks")) })
    }

    /// Waits for about a second. If the keeper does not know the request, it is made again.
    ///
    /// # Errors
    /// No meta member leads.
    pub fn wait<'a>(
        &'a self,
        request: &'a RowRequest,
        wide: Option<&'a Self>,
    ) -> BoxFuture<'a, Result<RowOutcome>> {
        Box::pin(async move {
            let (id, owner) = (self.id, request.owner);
            match self.ask(Request::AwaitRows { id, wide: wide.map(|lock| lock.id), owner }).await {
                Some(outcome) => Ok(outcome),
                None => self.request(request, wide).await,
            }
        })
    }

    async fn ask(&self, request: Request) -> Option<RowOutcome> {
        match self.locks.link.ask(&request).await? {
            Response::Rows(outcome) => outcome,
            _ => None,
        }
    }
}

impl Drop for RowLock {
    fn drop(&mut self) {
        let RowLocks { link, state, has_released } = &*self.locks;
        let was_here = link.here.release_rows(&[self.id]);
        let mut state = state.lock();
        state.live.remove(&self.id);
        state.needs_renewal = true;
        if !was_here && link.transport.is_some() {
            state.released.insert(self.id);
            has_released.notify_one();
        }
    }
}

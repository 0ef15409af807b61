//! Lets a reader pause the commits that this node coordinates, while it opens its scans.
//!
//! Commits and pauses queue in order of arrival, and each waits only for earlier ones of the other kind that share a
//! table, so neither starves. The gate is only for progress: `read_view` checks what was read in any case.

use std::collections::BTreeSet;
use std::time::Duration;

use model::TableId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::rpc::LockId;

/// How long a pause waits for earlier commits; they may be waiting for a lock that the reader holds.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_millis(250);
/// With this many places taken, further pauses are ignored.
const PLACES_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(crate) struct CommitGate {
    queue: Mutex<Vec<Place>>,
    left: Notify,
}

#[derive(Debug)]
struct Place {
    id: LockId,
    tables: BTreeSet<TableId>,
    /// When a pause ends by itself; `None` for a commit.
    until: Option<Instant>,
}

/// A commit's place, given up when dropped.
pub(crate) struct Turn<'a>(&'a CommitGate, LockId);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.leave(self.1);
    }
}

impl CommitGate {
    /// Waits until a commit to these tables may start.
    pub(crate) async fn enter(&self, id: LockId, tables: BTreeSet<TableId>) -> Turn<'_> {
        self.queue.lock().push(Place { id, tables, until: None });
        let turn = Turn(self, id);
        self.wait(id).await;
        turn
    }

    /// Starts or extends a pause, and waits for earlier commits.
    pub(crate) async fn pause(&self, id: LockId, tables: Vec<TableId>, lease: Duration) {
        let place =
            Place { id, tables: tables.into_iter().collect(), until: Some(Instant::now() + lease) };
        {
            let mut queue = self.queue.lock();
            match queue.iter().position(|place| place.id == id) {
                Some(at) => queue[at] = place,
                None if queue.len() < PLACES_MAX => queue.push(place),
                None => {}
            }
        }
        if tokio::time::timeout(DRAIN_TIMEOUT, self.wait(id)).await.is_err() {
            tracing::debug!("a reader goes on beside a slow commit");
        }
    }

    pub(crate) fn leave(&self, id: LockId) {
        self.queue.lock().retain(|place| place.id != id);
        self.left.notify_waiters();
    }

    async fn wait(&self, id: LockId) {
        loop {
            let left = self.left.notified();
            match self.blocker(id) {
                None => return,
                Some(None) => left.await,
                Some(Some(until)) => tokio::time::timeout_at(until, left).await.unwrap_or_default(),
            }
        }
    }

    /// Returns `until` of the first place that this one has to wait for.
    fn blocker(&self, id: LockId) -> Option<Option<Instant>> {
        let (mut queue, now) = (self.queue.lock(), Instant::now());
        queue.retain(|place| place.until.is_none_or(|until| until > now));
        let at = queue.iter().position(|place| place.id == id)?;
        let own = &queue[at];
        let blocks = |other: &&Place| {
            other.until.is_some() != own.until.is_some() && !other.tables.is_disjoint(&own.tables)
        };
        queue[..at].iter().find(blocks).map(|place| place.until)
    }
}

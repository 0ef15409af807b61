//! Orders the writes of a vnode among its change locks, table by table.
//!
//! A write shares the *latch* until it is applied. A lock takes its place in the queue, and then the
//! latch, which drains the writes under way. A lock of some tables gives the latch back, so that only
//! their writers wait.
//!
//! Invariant: no command is under way beside a lock of one of its tables, except those of its holder.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::TableId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};
use tokio::time::{Instant, timeout};

/// Requests may pass one that waits for a lock which has been held for so long.
const PASS_AFTER: Duration = Duration::from_millis(250);

/// The tables whose writers a change lock holds back.
// FORMAT: docs/formats/rpc.md, v1
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeScope {
    /// All of its replica sets.
    #[default]
    All,
    /// These series tables. Its commit must have no DDL.
    Tables(BTreeSet<TableId>),
}

/// The locks of a vnode, and the writes that wait for one.
#[derive(Debug, Default)]
pub(crate) struct ChangeQueue {
    latch: Arc<RwLock<()>>,
    /// In the order of their arrival.
    entries: Mutex<Vec<Entry>>,
    left: Notify,
}

/// Keeps writers out until it is dropped.
#[derive(Debug)]
pub(crate) struct ChangeGuard {
    latch: Option<OwnedRwLockWriteGuard<()>>,
    _ticket: Ticket,
}

#[derive(Debug)]
struct Entry {
    number: u64,
    scope: ChangeScope,
    purpose: Purpose,
    granted: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    Write,
    Lock,
}

/// Removes an entry when it is dropped.
#[derive(Debug)]
struct Ticket(Arc<ChangeQueue>, u64);

impl ChangeScope {
    /// Returns the scope of one table.
    pub fn of_table(table: TableId) -> Self {
        Self::Tables(BTreeSet::from([table]))
    }

    pub(crate) fn of_command(command: &[u8]) -> Self {
        tskv::tables_changed(command)
            .map_or(Self::All, |tables| Self::Tables(BTreeSet::from_iter(tables)))
    }

    pub(crate) fn is_all(&self) -> bool {
        *self == Self::All
    }
}

impl ChangeQueue {
    /// Waits until a command may be proposed. It is decoded only while some lock exists.
    pub(crate) async fn admit(self: &Arc<Self>, command: &[u8]) -> OwnedRwLockReadGuard<()> {
        let shared = Arc::clone(&self.latch).read_owned().await;
        // A lock of all tables keeps the latch, and one that is not granted yet will drain this write.
        let is_partial = |entry: &Entry| {
            entry.purpose == Purpose::Lock && entry.granted.is_some() && !entry.scope.is_all()
        };
        if !self.entries.lock().iter().any(is_partial) {
            return shared;
        }
        drop(shared);
        let _ticket = Box::pin(self.enter(ChangeScope::of_command(command), Purpose::Write)).await;
        Arc::clone(&self.latch).read_owned().await
    }

    /// Waits for the locks of the same tables, and for all writes under way.
    pub(crate) async fn lock(self: &Arc<Self>, scope: ChangeScope) -> ChangeGuard {
        let ticket = self.enter(scope, Purpose::Lock).await;
        ChangeGuard { latch: Some(Arc::clone(&self.latch).write_owned().await), _ticket: ticket }
    }

    async fn enter(self: &Arc<Self>, scope: ChangeScope, purpose: Purpose) -> Ticket {
        let ticket = {
            let mut entries = self.entries.lock();
            let number = entries.last().map_or(0, |last| last.number + 1);
            entries.push(Entry { number, scope, purpose, granted: None });
            Ticket(Arc::clone(self), number)
        };
        loop {
            // Made before the check, so that no departure is missed.
            let left = self.left.notified();
            if self.try_grant(ticket.1) {
                return ticket;
            }
            timeout(PASS_AFTER, left).await.unwrap_or_default();
        }
    }

    fn try_grant(&self, number: u64) -> bool {
        let (mut entries, now) = (self.entries.lock(), Instant::now());
        let position = entries.partition_point(|entry| entry.number < number);
        let is_blocked_for = |entry: &Entry, time: Duration| {
            let mut holders =
                entries.iter().filter(|held| held.granted.is_some_and(|since| since + time <= now));
            holders.any(|held| held.conflicts_with(entry))
        };
        let own = &entries[position];
        let is_ahead =
            |other: &Entry| other.conflicts_with(own) && !is_blocked_for(other, PASS_AFTER);
        if is_blocked_for(own, Duration::ZERO) || entries[..position].iter().any(is_ahead) {
            return false;
        }
        entries[position].granted = Some(now);
        true
    }
}

impl ChangeGuard {
    /// Lets the writers go on that are outside of its scope, which must name tables.
    pub(crate) fn admit_other_tables(&mut self) {
        self.latch.take();
    }
}

impl Entry {
    fn conflicts_with(&self, other: &Self) -> bool {
        match (&self.scope, &other.scope) {
            _ if self.purpose == Purpose::Write && other.purpose == Purpose::Write => false,
            (ChangeScope::Tables(own), ChangeScope::Tables(other)) => !own.is_disjoint(other),
            _ => true,
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.0.entries.lock().retain(|entry| entry.number != self.1);
        self.0.left.notify_waiters();
    }
}

//! The slots of a port: one for each open connection.
//!
//! When all are taken, the connection that has been idle longest is asked to close.
//! Invariant: a connection with a running request is never asked.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// A new connection counts as idle only after this time, because its first request is on its way.
const FIRST_REQUEST_GRACE: Duration = Duration::from_secs(2);
/// How long a connection may take to close before the next one is asked too.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);
/// How often a full port looks for an idle connection.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The tokens that close idle connections, by the start of their idleness and their id.
type IdleConnections = Mutex<BTreeMap<(Instant, u64), CancellationToken>>;

pub(crate) struct Slots {
    free: Arc<Semaphore>,
    idle: Arc<IdleConnections>,
    last_id: u64,
    stop: CancellationToken,
}

/// The right of one connection to be open.
pub(crate) struct Slot {
    /// Is cancelled when the port stops or needs the slot.
    pub(crate) close: CancellationToken,
    id: u64,
    activity: Mutex<Activity>,
    idle: Arc<IdleConnections>,
    _permit: OwnedSemaphorePermit,
}

/// Keeps a connection from counting as idle.
pub(crate) struct BusyGuard(Arc<Slot>);

struct Activity {
    guard_count: usize,
    idle_since: Instant,
}

impl Slots {
    pub(crate) fn new(count: usize, stop: CancellationToken) -> Self {
        let free = Arc::new(Semaphore::new(count.min(Semaphore::MAX_PERMITS)));
        Self { free, idle: Arc::default(), last_id: 0, stop }
    }

    pub(crate) fn are_all_taken(&self) -> bool {
        self.free.available_permits() == 0
    }

    /// Returns a slot, unless all connections stay busy for `wait_max`.
    pub(crate) async fn acquire(&mut self, wait_max: Duration) -> Option<Arc<Slot>> {
        let deadline = Instant::now() + wait_max;
        let mut permit = Arc::clone(&self.free).try_acquire_owned().ok();
        while permit.is_none() && Instant::now() < deadline {
            let pause = if self.close_longest_idle() { CLOSE_TIMEOUT } else { RETRY_INTERVAL };
            permit = timeout(pause, Arc::clone(&self.free).acquire_owned())
                .await
                .ok()
                .and_then(Result::ok);
        }
        self.last_id += 1;
        let idle_since = Instant::now() + FIRST_REQUEST_GRACE;
        let slot = Slot {
            _permit: permit?,
            close: self.stop.child_token(),
            id: self.last_id,
            activity: Mutex::new(Activity { guard_count: 0, idle_since }),
            idle: Arc::clone(&self.idle),
        };
        self.idle.lock().insert((idle_since, slot.id), slot.close.clone());
        Some(Arc::new(slot))
    }

    /// Returns whether any connection was idle.
    fn close_longest_idle(&self) -> bool {
        let mut idle = self.idle.lock();
        let Some(longest) = idle.first_entry().filter(|entry| entry.key().0 <= Instant::now())
        else {
            return false;
        };
        longest.remove().cancel();
        true
    }
}

impl Slot {
    pub(crate) fn mark_busy(self: &Arc<Self>) -> BusyGuard {
        let mut activity = self.activity.lock();
        activity.guard_count += 1;
        self.idle.lock().remove(&(activity.idle_since, self.id));
        BusyGuard(Arc::clone(self))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.idle.lock().remove(&(self.activity.get_mut().idle_since, self.id));
    }
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        let (slot, mut activity) = (&self.0, self.0.activity.lock());
        activity.guard_count -= 1;
        if activity.guard_count == 0 {
            activity.idle_since = Instant::now();
            slot.idle.lock().insert((activity.idle_since, slot.id), slot.close.clone());
        }
    }
}

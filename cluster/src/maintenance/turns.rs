//! Decides which rewrites of files run at once: one, because reads and writes come first.
//!
//! While that one takes long, small merges of other vnodes pass it in a side lane. Otherwise one
//! tenant's `COMPACT` would let the files of all others pile up.
//! Invariant: a vnode has at most one turn at a time.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use model::{TenantId, VnodeId};
use parking_lot::Mutex;
use tokio::sync::{Mutex as Lane, OwnedMutexGuard};
use tokio::time::Instant;

/// The side lane opens once a rewrite has run for so long.
const LONG_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Turns {
    main_lane: Arc<Lane<()>>,
    side_lane: Arc<Lane<()>>,
    /// The queues of the tenants that demand compactions now.
    demands: Mutex<HashMap<TenantId, Weak<Lane<()>>>>,
    running: Arc<Mutex<HashMap<VnodeId, Rewrite>>>,
    is_stopped: AtomicBool,
}

/// The right to rewrite the files of a vnode. Blocking work holds it too, as it outlives a cancel.
pub(super) struct Turn {
    /// Set when the vnode is dropped or the node stops.
    pub(super) stop: Arc<AtomicBool>,
    vnode: VnodeId,
    running: Arc<Mutex<HashMap<VnodeId, Rewrite>>>,
    _lane: OwnedMutexGuard<()>,
}

#[derive(Debug)]
struct Rewrite {
    stop: Arc<AtomicBool>,
    began: Instant,
}

impl Turns {
    /// Waits for the main lane, in the order of arrival.
    pub(super) async fn take(&self, vnode: VnodeId) -> Arc<Turn> {
        let lane = Arc::clone(&self.main_lane).lock_owned().await;
        // The side lane may still work on this vnode.
        let _side_lane = self.side_lane.lock().await;
        self.begin(vnode, lane)
    }

    /// Waits until a tenant's earlier `COMPACT` statements have done one vnode each. So a tenant
    /// has one place in the main lane, however many sessions it has.
    pub(super) async fn queue_demand(&self, tenant: TenantId) -> OwnedMutexGuard<()> {
        let queue = {
            let mut demands = self.demands.lock();
            demands.retain(|_, queue| queue.strong_count() > 0);
            let queue = demands.get(&tenant).and_then(Weak::upgrade).unwrap_or_default();
            demands.insert(tenant, Arc::downgrade(&queue));
            queue
        };
        queue.lock_owned().await
    }

    /// Returns whether a rewrite keeps the others waiting.
    pub(super) fn is_congested(&self) -> bool {
        self.running.lock().values().any(|rewrite| rewrite.began.elapsed() >= LONG_AFTER)
    }

    /// Takes the side lane, if it is open and free, and the vnode has no turn.
    pub(super) fn try_pass(&self, vnode: VnodeId) -> Option<Arc<Turn>> {
        let lane = Arc::clone(&self.side_lane).try_lock_owned().ok()?;
        let has_turn = self.running.lock().contains_key(&vnode);
        (!has_turn && self.is_congested()).then(|| self.begin(vnode, lane))
    }

    /// Stops the rewrite of a vnode. Returns whether one still runs.
    pub(super) fn cancel(&self, vnode: VnodeId) -> bool {
        let running = self.running.lock();
        running.get(&vnode).inspect(|rewrite| rewrite.stop.store(true, Ordering::Release)).is_some()
    }

    /// Stops all rewrites, also later ones.
    pub(super) fn stop(&self) {
        let running = self.running.lock();
        self.is_stopped.store(true, Ordering::Release);
        running.values().for_each(|rewrite| rewrite.stop.store(true, Ordering::Release));
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }

    fn begin(&self, vnode: VnodeId, lane: OwnedMutexGuard<()>) -> Arc<Turn> {
        let mut running = self.running.lock();
        let stop = Arc::new(AtomicBool::new(self.is_stopped()));
        running.insert(vnode, Rewrite { stop: Arc::clone(&stop), began: Instant::now() });
        Arc::new(Turn { stop, vnode, running: Arc::clone(&self.running), _lane: lane })
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.running.lock().remove(&self.vnode);
    }
}

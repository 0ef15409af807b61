//! All that this node holds on leases, for other nodes and for its own statements. Upkeep ends them.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::time::Instant;

use crate::backup::pins::HeldPins;
use crate::read::host::HeldScans;
use crate::read::pinned_memory::PinnedMemory;
use crate::read::table_snapshot::host::HeldSnapshots;
use crate::rpc::LockId;
use crate::transaction::change_locks::host::HeldLocks;

/// What is held for others, and for statements of this node.
#[derive(Debug, Default)]
pub(crate) struct PinnedResources {
    next: AtomicU64,
    pub(crate) locks: HeldLocks,
    pub(crate) scans: HeldScans,
    pub(crate) snapshots: HeldSnapshots,
    pub(crate) pins: HeldPins,
    pub(crate) memory: PinnedMemory,
}

impl PinnedResources {
    /// Numbers differ by session: after a restart, an old scan's number must not name a new scan.
    pub(crate) fn new(session: u64) -> Self {
        Self { next: AtomicU64::new(session << 40), ..Self::default() }
    }

    pub(crate) fn number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Lets go of what nobody asked about for long.
    pub(crate) fn expire(&self) {
        let now = Instant::now();
        self.locks.expire(now);
        self.scans.expire(now);
        self.snapshots.expire(now);
        self.pins.expire(now);
    }

    /// Lets go of everything.
    pub(crate) fn clear(&self) {
        self.locks.clear();
        self.scans.clear();
        self.snapshots.clear();
        self.pins.clear();
    }

    /// Returns an id for a lock, which no other lock of any node has.
    pub(crate) fn lock_id(&self, session: u64) -> LockId {
        LockId { session, number: self.number() }
    }
}

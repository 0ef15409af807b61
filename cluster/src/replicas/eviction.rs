//! Keeps the open vnodes within their share of memory, by closing the least recently used ones.
//!
//! A scan pins files and not the vnode, so a query may read more vnodes than can be open at once.
//! The limit is soft, and fails no request: a vnode stays open while it is in use, locked or
//! prepared, and a replica set closes only when its leader reaches all members (`quiesce`).

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use model::{TableId, TimeRange, VnodeId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tskv::reopening::{Carryover, has_pins};
use tskv::{FooterBudget, Vnode};

use crate::Cluster;
use crate::replicas::vnodes::idle;

/// The memory of an open vnode without rows: 56 KiB measured for one replica, and room for followers.
const VNODE_BYTES: usize = 128 << 10;
/// A query opens half as many at once.
const OPEN_MIN: usize = 32;
/// A pass makes room for at most so many more vnodes.
const BATCH: usize = 16;
/// While memory is short, the limit is divided by this.
const SHORTAGE_DIVISOR: usize = 3;
/// After this long, a request opens its vnode beyond the limit.
const ROOM_TIMEOUT: Duration = Duration::from_secs(2);
/// A follower with rows in memory flushes them, and closes when it is asked again.
const ATTEMPTS_MAX: usize = 4;
/// The pause between those attempts, and after a pass that has closed nothing.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The most tables whose changes in closed vnodes wait to be taken.
const WRITTEN_TABLES_MAX: usize = 65_536;

/// What the open vnodes of a node may hold together.
#[derive(Clone, Copy, Debug)]
pub struct OpenLimits {
    /// The memory of their Raft groups.
    pub vnode_bytes: usize,
    /// The memory of their files' footers. Further ones are read from the disk.
    pub footer_bytes: usize,
    /// File descriptors. Further files are opened when they are read.
    pub files_count: usize,
}

impl Default for OpenLimits {
    fn default() -> Self {
        Self { vnode_bytes: 192 << 20, footer_bytes: 256 << 20, files_count: 4_096 }
    }
}

/// Counts the open vnodes, and keeps what closed ones leave behind.
#[derive(Debug)]
pub struct VnodeBudget {
    open_max: usize,
    /// Each open vnode holds a clone.
    tickets: Arc<()>,
    footers: Arc<FooterBudget>,
    pass_wanted: Notify,
    pass_ended: Notify,
    is_memory_short: AtomicBool,
    /// Whether the last pass could close nothing, so that waiting is of no use.
    is_stuck: AtomicBool,
    /// At most one for each vnode of this node.
    carryovers: Mutex<HashMap<VnodeId, Carryover>>,
    written: Mutex<BTreeMap<TableId, TimeRange>>,
}

impl VnodeBudget {
    /// Returns the budget of a node.
    pub fn from_cluster(cluster: &Cluster) -> Arc<Self> {
        Arc::clone(&cluster.vnodes.budget)
    }

    /// Starts to close vnodes, because statements need memory. Returns the bytes of those beyond the
    /// limit: they close as soon as they are unused.
    pub fn release_memory(&self) -> usize {
        if self.open_count() > self.open_max_in_shortage() {
            self.is_memory_short.store(true, Ordering::Relaxed);
            self.pass_wanted.notify_one();
        }
        self.open_count().saturating_sub(self.open_max) * VNODE_BYTES
    }

    pub(crate) fn new(limits: OpenLimits) -> Self {
        Self {
            open_max: (limits.vnode_bytes / VNODE_BYTES).max(OPEN_MIN),
            tickets: Arc::default(),
            footers: FooterBudget::new(limits.footer_bytes),
            pass_wanted: Notify::new(),
            pass_ended: Notify::new(),
            is_memory_short: AtomicBool::new(false),
            is_stuck: AtomicBool::new(false),
            carryovers: Mutex::default(),
            written: Mutex::default(),
        }
    }

    pub(crate) fn footers(&self) -> Arc<FooterBudget> {
        Arc::clone(&self.footers)
    }

    /// Returns how many vnodes one write may use at once.
    pub(crate) fn written_at_once(&self) -> usize {
        self.open_max / 2
    }

    pub(crate) fn is_full(&self) -> bool {
        self.open_count() >= self.open_max
    }

    /// Counts a vnode as open until the ticket is dropped.
    pub(super) fn take_ticket(&self) -> Arc<()> {
        let ticket = Arc::clone(&self.tickets);
        if self.is_full() {
            self.pass_wanted.notify_one();
        }
        ticket
    }

    pub(super) async fn wait_for_room(&self) {
        let room = async {
            loop {
                let pass_ended = self.pass_ended.notified();
                if !self.is_full() || self.is_stuck.load(Ordering::Relaxed) {
                    return;
                }
                self.pass_wanted.notify_one();
                pass_ended.await;
            }
        };
        if timeout(ROOM_TIMEOUT, room).await.is_err() {
            tracing::debug!("a vnode opens beyond the limit, because others close too slowly");
        }
    }

    pub(super) fn keep_carryover(&self, vnode: &Vnode) {
        let carryover = Carryover::from_vnode(vnode);
        self.carryovers.lock().insert(vnode.id(), carryover);
    }

    pub(crate) fn take_carryover(&self, vnode: VnodeId) -> Option<Carryover> {
        self.carryovers.lock().remove(&vnode)
    }

    /// Collects the tables that a vnode has changed within the times of its bucket.
    pub(crate) fn collect_written(&self, vnode: &Vnode, bucket: TimeRange) {
        let (tables, mut written) = (vnode.take_written(), self.written.lock());
        if written.len() < WRITTEN_TABLES_MAX {
            for (table, times) in tables {
                let hull = written.entry(table).or_insert(TimeRange::EMPTY);
                *hull = hull.hull(&times.intersect(&bucket));
            }
        }
    }

    pub(crate) fn take_written(&self) -> BTreeMap<TableId, TimeRange> {
        std::mem::take(&mut self.written.lock())
    }

    fn open_count(&self) -> usize {
        Arc::strong_count(&self.tickets) - 1
    }

    fn open_max_in_shortage(&self) -> usize {
        (self.open_max / SHORTAGE_DIVISOR).max(OPEN_MIN)
    }
}

/// Closes vnodes whenever there are too many. It runs until it is aborted.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let budget = &cluster.vnodes.budget;
    loop {
        if !budget.is_full() {
            budget.pass_wanted.notified().await;
        }
        let is_short = budget.is_memory_short.swap(false, Ordering::Relaxed);
        let is_stuck = (is_short || budget.is_full()) && !evict(&cluster).await;
        budget.is_stuck.store(is_stuck, Ordering::Relaxed);
        budget.pass_ended.notify_waiters();
        if is_stuck {
            sleep(RETRY_PAUSE).await;
            budget.is_stuck.store(false, Ordering::Relaxed);
        }
    }
}

/// Closes a batch of the least recently used vnodes. Returns whether it has closed any.
async fn evict(cluster: &Cluster) -> bool {
    let mut victims = choose_victims(cluster);
    let mut has_closed = false;
    for attempt in 0..ATTEMPTS_MAX {
        if victims.is_empty() {
            break;
        }
        if attempt > 0 {
            sleep(RETRY_PAUSE).await;
        }
        let outcome = cluster.put_to_sleep(victims).await;
        has_closed |= outcome.has_closed;
        victims = outcome.refused;
    }
    has_closed
}

fn choose_victims(cluster: &Cluster) -> Vec<VnodeId> {
    let mut candidates = Vec::new();
    for (member, hosted) in cluster.vnodes.open_now() {
        // The host and this loop hold it.
        let is_unused = Arc::strong_count(&hosted) == 2 && hosted.replica.may_close();
        if is_unused && hosted.group.leads() && !has_pins(&hosted.replica.vnode) {
            candidates.push((Reverse(idle(&hosted)), VnodeId(member)));
        }
    }
    candidates.sort_unstable();
    // If followers or transactions fill the limit, the busiest of the other vnodes still stay.
    candidates.truncate(candidates.len().saturating_sub(BATCH / 2).min(BATCH));
    candidates.into_iter().map(|(_, vnode)| vnode).collect()
}

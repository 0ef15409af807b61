//! Limits on copying replicas: how many copies a node takes part in, and how fast it fetches files.
//!
//! Invariant: a copy that cannot end does not keep others from starting.

use std::collections::BTreeMap;
use std::time::Duration;

use meta::{Catalog, ReplicaSet, VnodeState};
use model::{NodeId, VnodeId};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::replicas::lacks_majority;

/// A copy that takes longer may be stuck, and no longer counts against the limit.
const COUNTED_TIME_MAX: Duration = Duration::from_secs(30 * 60);

/// The settings that limit moves and rebuilds.
#[derive(Clone, Copy, Debug)]
pub struct CopyLimits {
    /// How many replicas a node sends or receives at once.
    pub per_node: usize,
    /// How fast a node fetches the files of replicas; 0 is unlimited.
    pub bytes_per_second: u64,
}

impl Default for CopyLimits {
    fn default() -> Self {
        Self { per_node: 4, bytes_per_second: 0 }
    }
}

/// The copies under way, as the catalog's leader counts them.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    per_node_max: usize,
    started: BTreeMap<VnodeId, Instant>,
    by_node: BTreeMap<NodeId, usize>,
}

impl Copies {
    /// Counts the vnodes that are being filled and can make progress.
    pub(crate) fn recount(
        &mut self,
        catalog: &Catalog,
        limits: CopyLimits,
        is_up: impl Fn(NodeId) -> bool,
    ) {
        let earlier = std::mem::take(self).started;
        self.per_node_max = limits.per_node;
        for (_, set) in catalog.replica_sets() {
            for place in set.vnodes.iter().filter(|place| place.state == VnodeState::Joining) {
                let started = earlier.get(&place.id).copied().unwrap_or_else(Instant::now);
                self.started.insert(place.id, started);
                let can_end = is_up(place.node) && !lacks_majority(set, &is_up);
                if can_end && started.elapsed() < COUNTED_TIME_MAX {
                    for node in sender(set, &is_up).into_iter().chain([place.node]) {
                        *self.by_node.entry(node).or_default() += 1;
                    }
                }
            }
        }
    }

    /// Returns whether a node may take part in one more copy.
    pub(crate) fn has_room(&self, node: NodeId) -> bool {
        self.by_node.get(&node).is_none_or(|count| *count < self.per_node_max)
    }
}

/// Returns the node that is expected to lead a set, and so to send its rows.
pub(crate) fn sender(set: &ReplicaSet, is_up: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    set.vnodes
        .iter()
        .find(|place| place.state.counts() && is_up(place.node))
        .map(|place| place.node)
}

/// Paces all fetches of a node, which take turns. Idle time earns no burst.
#[derive(Debug, Default)]
pub(crate) struct FetchPacer {
    bytes_per_second: u64,
    next_start: Mutex<Option<Instant>>,
}

impl FetchPacer {
    pub(crate) fn new(limits: CopyLimits) -> Self {
        Self { bytes_per_second: limits.bytes_per_second, next_start: Mutex::default() }
    }

    /// Waits until a piece may be fetched.
    pub(crate) async fn admit(&self, size_bytes: u32) {
        if self.bytes_per_second == 0 {
            return;
        }
        let mut next_start = self.next_start.lock().await;
        let start = next_start.unwrap_or_else(Instant::now).max(Instant::now());
        sleep_until(start).await;
        let seconds = f64::from(size_bytes) / self.bytes_per_second as f64;
        *next_start = Some(start + Duration::from_secs_f64(seconds));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn fetches_share_the_rate_and_idle_time_earns_no_burst() {
        let pacer = FetchPacer::new(CopyLimits { per_node: 4, bytes_per_second: 1_000 });
        for _ in 0..2 {
            let start = Instant::now();
            futures::future::join_all((0..9).map(|_| pacer.admit(500))).await;
            assert_eq!(start.elapsed().as_secs(), 4);
            tokio::time::advance(Duration::from_secs(60)).await;
        }
    }
}

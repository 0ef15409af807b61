//! Limits the memory that lasting snapshots keep from being freed on this node.
//!
//! A snapshot costs nothing until a flush or a merge replaces the runs that it has pinned. Each one
//! reports regularly. If all together keep more than the budget, the largest is told to end.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Cluster;
use crate::rpc::LockId;

/// How often a snapshot reports.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// A snapshot that has not reported for so long has ended.
const REPORT_AGE_MAX: Duration = Duration::from_secs(3);

/// The sizes of runs, by their addresses.
pub(crate) type MemoryRuns = HashMap<usize, usize>;

/// The last report of each snapshot: its time, and the runs that no memcache has any more.
#[derive(Debug, Default)]
pub(crate) struct PinnedMemory(Mutex<HashMap<LockId, (Instant, MemoryRuns)>>);

impl PinnedMemory {
    /// Notes the runs of a snapshot. Returns whether it may keep them.
    pub(crate) fn admit(&self, cluster: &Cluster, snapshot: LockId, mut runs: MemoryRuns) -> bool {
        for (_, hosted) in cluster.vnodes.open_now() {
            for (address, _) in hosted.replica.vnode.memory_runs() {
                runs.remove(&address);
            }
        }
        let bytes = |runs: &MemoryRuns| runs.values().sum::<usize>();
        let mut reports = self.0.lock();
        reports.retain(|id, (time, _)| *id != snapshot && time.elapsed() < REPORT_AGE_MAX);
        let mut all = runs.clone();
        reports.values().for_each(|(_, other)| all.extend(other));
        // The rows of one moment have fitted the memcaches, so a lone dump never fails.
        let is_admitted = bytes(&all) <= cluster.config.memcache_bytes_max.max(bytes(&runs))
            || reports.values().any(|(_, other)| bytes(other) > bytes(&runs));
        if is_admitted {
            reports.insert(snapshot, (Instant::now(), runs));
        }
        is_admitted
    }
}

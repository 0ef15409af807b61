//! Flushes the vnodes that are large or slow to read, the largest if memory or disk is short,
//! and those that keep old segments of the log. Tenants take turns.
//!
//! Invariant: this task waits for no compaction and no removal, because all writers wait for it.

use std::collections::HashMap;
use std::sync::Arc;

use model::VnodeId;
use replication::Purge;
use tokio::sync::watch;
use tokio::time::Instant;
use tskv::Vnode;

use super::fair_rounds::{FairRound, TenantVnode};
use crate::Cluster;
use crate::replicas::vnodes::HostedVnode;

/// Tenants that hold little may exceed the limit of all memcaches by that limit divided by this.
const HEADROOM_DIVISOR: usize = 8;
/// During a large commit, a vnode holds so many times `flush_bytes`, unless memory is short.
const COMMITTING_FACTOR: usize = 4;

/// Returns whether a write may go on although the memcaches are full, because another tenant holds
/// at least twice as much in them.
pub(crate) fn may_use_headroom(cluster: &Cluster, vnode: VnodeId) -> bool {
    let bytes_max = cluster.config.memcache_bytes_max;
    let headroom = bytes_max..bytes_max.saturating_add(bytes_max / HEADROOM_DIVISOR);
    if !headroom.contains(&cluster.gauge.bytes()) {
        return false;
    }
    let (catalog, mut totals) = (cluster.meta.catalog(), HashMap::<_, usize>::new());
    for (member, hosted) in cluster.vnodes.open_now() {
        let tenant = TenantVnode::new(&catalog, VnodeId(member)).tenant;
        *totals.entry(tenant).or_default() += hosted.replica.vnode.memcache_bytes();
    }
    let own = totals.remove(&TenantVnode::new(&catalog, vnode).tenant).unwrap_or(0);
    totals.into_values().any(|bytes| bytes / 2 > own)
}

/// Runs a round whenever one is wanted, until the sender of `stop` is dropped.
pub(super) async fn run(cluster: Arc<Cluster>, mut stop: watch::Receiver<()>) {
    loop {
        tokio::select! {
            biased;
            _ = stop.changed() => return,
            () = cluster.signals.wanted.notified() => {}
        }
        cluster.space.keep_reserve();
        for holder in cluster.wal.holders_of_oldest(cluster.config.wal_segments_max) {
            if stop.has_changed().is_err() {
                return;
            }
            flush_holder(&cluster, holder).await;
            // There may be thousands of holders.
            if cluster.gauge.bytes() >= cluster.config.memcache_bytes_max {
                flush_large(&cluster).await;
            }
        }
        flush_large(&cluster).await;
        // The rows that a writer waits for may have left with a closed or a dropped vnode.
        if cluster.gauge.bytes() < cluster.config.memcache_bytes_max {
            cluster.signals.done.notify_waiters();
        }
    }
}

/// Makes a vnode let go of the oldest segment, whatever other replicas lack.
async fn flush_holder(cluster: &Cluster, vnode: VnodeId) {
    let hosted = match cluster.vnodes.open_one(vnode).await {
        Some(hosted) => Ok(hosted),
        // It is being removed.
        None if cluster.set_here(vnode).is_err() => return,
        None => cluster.vnode_by_id(vnode).await,
    };
    match hosted {
        Ok(hosted) => flush(cluster, hosted, Purge::Covered).await,
        Err(error) => {
            tracing::error!(%vnode, %error, "a vnode that holds the log does not open");
        }
    }
}

fn due_vnodes(cluster: &Cluster) -> Vec<TenantVnode> {
    let mut due = cluster.vnodes.open_now();
    let sizes = due.iter().map(|(_, hosted)| hosted.replica.vnode.memcache_bytes());
    let largest = sizes.max().unwrap_or(0);
    let is_short = cluster.gauge.bytes() >= cluster.config.memcache_bytes_max / 2
        || cluster.space.gains_by_flush(largest);
    due.retain(|(_, hosted)| {
        let vnode = &hosted.replica.vnode;
        is_full(cluster, vnode)
            || vnode.has_costly_memcache()
            || (is_short && vnode.memcache_bytes() >= largest.max(1))
    });
    let catalog = cluster.meta.catalog();
    due.iter().map(|(member, _)| TenantVnode::new(&catalog, VnodeId(*member))).collect()
}

async fn flush_large(cluster: &Cluster) {
    let mut round = FairRound::new(due_vnodes(cluster));
    while let Some(next) = round.next(|| due_vnodes(cluster)) {
        let began = Instant::now();
        if let Some(hosted) = cluster.vnodes.open_one(next.vnode).await {
            flush(cluster, hosted, Purge::Replicated).await;
        }
        round.charge(next, began.elapsed());
    }
}

async fn flush(cluster: &Cluster, hosted: Arc<HostedVnode>, purge: Purge) {
    let vnode = hosted.replica.vnode.id();
    if cluster.check_room_to_flush(vnode, hosted.replica.vnode.memcache_bytes()).is_err() {
        return;
    }
    let flushing = cluster.space.flushing.lock().await;
    let flushed = hosted.group.snapshot(purge).await;
    drop((flushing, hosted));
    if let Err(error) = flushed {
        tracing::error!(vnode = vnode.0, %error, "flush failed");
        cluster.vnodes.discard_failed(vnode.0).await;
    }
    cluster.signals.done.notify_waiters();
    cluster.signals.files_added.notify_one();
}

/// Returns whether a vnode holds so much in memory, or back from the log, that it is to be flushed.
fn is_full(cluster: &Cluster, vnode: &Vnode) -> bool {
    let (bytes, options) = (vnode.bytes_toward_flush(), cluster.options_of(vnode.id()));
    let factor = if vnode.is_committing_much() { COMMITTING_FACTOR } else { 1 };
    let most = options.and_then(|options| options.max_memcache_bytes);
    let most = most.map_or(usize::MAX, |most| usize::try_from(most).unwrap_or(usize::MAX));
    let log = options.and_then(|options| options.wal_max_file_bytes);
    bytes >= most.min(cluster.config.flush_bytes.saturating_mul(factor))
        || (bytes > 0 && log.is_some_and(|most| cluster.wal.log(vnode.id()).bytes() > most))
}

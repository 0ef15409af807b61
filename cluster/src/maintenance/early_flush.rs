//! Flushes a vnode before it is measured, because its rows take far more bytes in memory than in files.

use model::VnodeId;

use super::compaction::flush_for_rewrite;
use crate::Cluster;

/// Flushes a vnode that is open and has at least so many bytes in memory.
pub(crate) async fn flush_from(cluster: &Cluster, vnode: VnodeId, bytes_min: u64) {
    let Some(hosted) = cluster.vnodes.open_one(vnode).await else { return };
    let is_due = hosted.replica.vnode.memcache_bytes() as u64 >= bytes_min.max(1);
    let Some(cluster) = cluster.this.upgrade().filter(|_| is_due) else { return };
    // In a task of its own, because other flushes wait for it, and a statement may lose its turn.
    let flushed = tokio::spawn(async move {
        if let Err(error) = Box::pin(flush_for_rewrite(&cluster, &hosted)).await {
            tracing::debug!(%vnode, %error, "a vnode is measured with its rows in memory");
        }
        cluster.signals.done.notify_waiters();
        cluster.signals.files_added.notify_one();
    });
    if let Err(error) = flushed.await {
        tracing::error!(%vnode, %error, "a flush has not ended");
    }
}

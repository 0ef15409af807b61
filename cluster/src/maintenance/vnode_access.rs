//! Lets the crate `cold` work on the vnodes of this node.
//!
//! A vnode is held only while a closure runs. A dropped vnode stays on disk while it is held, so
//! none may be held through an upload.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::BoxFuture;
use model::VnodeId;
use replication::Purge;
use tskv::Vnode;

use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::waits::APPLY_TIMEOUT;

struct StopOnDrop(Arc<AtomicBool>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

impl Cluster {
    /// Runs blocking work on a vnode.
    pub fn with_vnode<T: Send + 'static>(
        &self,
        vnode: VnodeId,
        work: impl FnOnce(&Vnode) -> tskv::Result<T> + Send + 'static,
    ) -> BoxFuture<'_, Result<T>> {
        Box::pin(async move {
            self.before_opening(vnode).await;
            let hosted = self.vnode_by_id(vnode).await?;
            let done = tokio::task::spawn_blocking(move || work(&hosted.replica.vnode));
            Ok(done.await.map_err(Error::internal)??)
        })
    }

    /// Flushes a vnode once it has applied a log index.
    pub fn flush_vnode(&self, vnode: VnodeId, index: u64) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.before_opening(vnode).await;
            let hosted = self.vnode_by_id(vnode).await?;
            hosted.group.wait_for_applied(index, APPLY_TIMEOUT).await?;
            let _flushing = self.space.flushing.lock().await;
            self.check_room_to_flush(vnode, hosted.replica.vnode.memcache_bytes())?;
            Ok(hosted.group.snapshot(Purge::Replicated).await?)
        })
    }

    /// Runs work that writes about so many bytes, in the turn of a compaction. Its flag is set when
    /// the vnode or this future is dropped.
    pub async fn rewrite_vnode<T: Send + 'static>(
        &self,
        vnode: VnodeId,
        bytes: u64,
        work: impl FnOnce(&Vnode, &AtomicBool) -> tskv::Result<T> + Send + 'static,
    ) -> Result<T> {
        let turn = self.compactions.turns.take(vnode).await;
        if !self.has_room_to_compact(bytes) {
            let folder = self.config.data_dir.clone();
            return Err(Error::DiskFull {
                free_mib: self.disk.space(&folder).map_or(0, |(free, _)| free >> 20),
                folder,
            });
        }
        let flushed = self
            .with_vnode(vnode, |vnode| Ok(vnode.flushed().map_or(0, |one| one.applied)))
            .await?;
        let trusted = if self.meta.catch_up().await { flushed } else { 0 };
        let (_guard, mut catalogs) = (StopOnDrop(Arc::clone(&turn.stop)), self.meta.watch());
        let work = self.with_vnode(vnode, move |vnode| {
            vnode.trust_catalog_until(trusted);
            work(vnode, &turn.stop)
        });
        let dropped = async {
            catalogs.wait_for(|catalog| catalog.replica_set_of(vnode).is_none()).await.is_ok()
        };
        tokio::select! {
            outcome = work => outcome,
            _ = dropped => Err(tskv::Error::Stopped(format!("vnode {vnode} was dropped")).into()),
        }
    }

    /// Returns the size of the data directory's disk, or 0 while that disk is nearly full.
    pub fn disk_bytes_unless_filling(&self) -> u64 {
        if self.space.is_filling() {
            return 0;
        }
        self.disk_space().map_or(u64::MAX, |(_, size)| size)
    }
}

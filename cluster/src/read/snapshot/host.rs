//! Answers the requests that take, keep and end a snapshot.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};

use crate::Cluster;
use crate::read::snapshot::messages::{Marked, SnapshotReply, SnapshotRequest};
use crate::replicas::vnodes::HostedVnode;
use crate::rpc::service::Handler;
use crate::rpc::{Answered, LockId, Response};

/// Vnodes whose leads are confirmed at once.
const PROVED_AT_ONCE: usize = 16;

impl Handler for SnapshotRequest {
    async fn answer(self, cluster: &Arc<Cluster>, _payload: Bytes) -> Answered<SnapshotReply> {
        Ok((cluster.answer_about_snapshot(self), Bytes::new()))
    }
}

impl Cluster {
    pub(crate) fn answer_about_snapshot(
        &self,
        request: SnapshotRequest,
    ) -> Response<SnapshotReply> {
        let is_done = match request {
            SnapshotRequest::Mark { id, mark } => {
                let marked = self.versions.mark(id, mark, self.meta.catalog());
                // Read after the mark, so that it has the buckets of all rows up to there.
                let (catalog_version, session) = (self.catalog().version(), self.vnodes.session());
                return Response::Reply(match marked {
                    Ok(has_large_commit) => {
                        SnapshotReply::Marked(Marked { session, catalog_version, has_large_commit })
                    }
                    Err(stamp) => SnapshotReply::TooLow(stamp),
                });
            }
            SnapshotRequest::Release { id, release } => self.versions.release(id, release),
            SnapshotRequest::RenewSnapshot { id } => self.renew_snapshot(id),
            SnapshotRequest::CloseSnapshot { id } => {
                self.versions.close(id);
                true
            }
        };
        if is_done { Response::Done } else { Response::Busy }
    }

    /// Returns whether the snapshot may go on.
    fn renew_snapshot(&self, id: LockId) -> bool {
        let kept = self.versions.renew(id);
        let runs = kept.iter().flat_map(|version| version.memory_runs()).collect();
        if !self.held.memory.admit(self, id, runs) {
            self.versions.close(id);
            return false;
        }
        // A snapshot that lasts may outlast these leads.
        if let Some(cluster) = self.this.upgrade().filter(|_| self.peers.is_some()) {
            let mut led = self.vnodes.open_now();
            led.retain(|(_, hosted)| {
                hosted.group.leads() && self.versions.unproved(&hosted.replica.stamps).contains(&id)
            });
            tokio::spawn(stream::iter(led).for_each_concurrent(
                PROVED_AT_ONCE,
                move |(_, hosted)| {
                    let cluster = Arc::clone(&cluster);
                    async move { cluster.prove_versions(&hosted).await }
                },
            ));
        }
        true
    }

    /// Proves the versions of a vnode that leads in all snapshots, so that it can serve them under another leader.
    pub(crate) async fn prove_versions(&self, hosted: &HostedVnode) {
        let (stamps, vnode) = (&hosted.replica.stamps, &hosted.replica.vnode);
        let unproved = self.versions.unproved(stamps);
        if !unproved.is_empty() && hosted.group.read_barrier().await.is_ok() {
            for id in unproved {
                self.versions.prove(id, (stamps, vnode), u64::MAX).await;
            }
        }
    }
}

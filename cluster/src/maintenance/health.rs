//! Measurements for a node's probes: which nodes answer, and whether its replicas have caught up.
//!
//! They use only requests that older releases answer, and open no vnode.

use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use model::NodeId;
use tokio::time::Instant;

use crate::Cluster;
use crate::maintenance::disk_space::space;
use crate::rpc::client::{GroupReport, Request};

/// How long a node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a replica may take to apply what its leader had applied.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster {
    /// Returns the other nodes that answer now, each with the time that its answer took.
    pub fn round_trips(&self) -> BoxFuture<'_, Vec<(NodeId, Duration)>> {
        Box::pin(async move {
            let Some(peers) = &self.peers else { return Vec::new() };
            let catalog = self.meta.catalog();
            let others = catalog.nodes().map(|node| node.id).filter(|id| *id != self.config.node);
            let asked = others.map(|node| async move {
                let begun = Instant::now();
                // Any request that is answered from memory would do.
                peers.ask(node, &Request::HandedOff, &[], ANSWER_TIMEOUT).await.ok()?;
                Some((node, begun.elapsed()))
            });
            join_all(asked).await.into_iter().flatten().collect()
        })
    }

    /// Returns how many replicas of this node lack entries that their leaders have applied. Replica
    /// sets that sleep do not count, and neither do replicas that are being filled or removed.
    pub fn lagging_replicas(&self) -> BoxFuture<'_, usize> {
        Box::pin(async move {
            let groups = self.groups().await;
            let leaders = groups.iter().filter(|group| {
                group.leader == Some(group.vnode) && group.node != self.config.node
            });
            let lags = join_all(leaders.map(|leader| self.lags_behind(leader))).await;
            lags.into_iter().filter(|lags| *lags).count()
        })
    }

    /// Returns the free bytes and the size of the disk that holds the data directory.
    pub fn disk_space(&self) -> Option<(u64, u64)> {
        space(&self.config.data_dir)
    }

    async fn lags_behind(&self, leader: &GroupReport) -> bool {
        let catalog = self.meta.catalog();
        let own = catalog.replica_set_of(leader.vnode).and_then(|(_, set)| {
            set.vnodes.iter().find(|place| place.node == self.config.node && place.state.stays())
        });
        let Some(own) = own else { return false };
        // The leader's next heartbeat opens it.
        let Some(hosted) = self.vnodes.open_one(own.id).await else { return true };
        hosted.group.wait_for_applied(leader.applied, CATCH_UP_TIMEOUT).await.is_err()
    }
}

//! Measurements for a node's probes: its disk space, and whether its replicas have caught up.
//!
//! They open no vnode.

use std::time::Duration;

use futures::future::{BoxFuture, join_all};

use crate::Cluster;
use crate::replicas::messages::GroupReport;

/// How long a replica may take to apply what its leader had applied.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster {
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
        self.disk.space(&self.config.data_dir)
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

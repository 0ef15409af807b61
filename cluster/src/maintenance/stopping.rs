//! Prepares a node's stop: it takes no more leads, and gives away those that it has.
//!
//! A node that stops sends no more heartbeats, so that others offer it no leads and avoid it for new
//! vnodes. Every step may fail: an election then does the work once the node is gone.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use model::NodeId;
use tokio::time::{sleep, timeout};

use crate::Cluster;
use crate::health::leadership::{WhileLocked, count_leads, hand_over_all};

/// How long the catalog's leader may take to say which nodes are alive.
const REPORTS_TIMEOUT: Duration = Duration::from_millis(500);
/// A node whose last heartbeat is older gets no lead.
const HEARTBEAT_AGE_MAX: Duration = Duration::from_secs(2);
/// How often a node that stops looks whether others still read from it.
const SCANS_POLL: Duration = Duration::from_millis(20);

impl Cluster {
    /// Gives away the lead of every open replica set, and then that of the catalog. From now on the
    /// node refuses leads. Returns how many it still has.
    pub fn hand_over_leads(&self) -> BoxFuture<'_, usize> {
        Box::pin(async move {
            if self.peers.is_none() {
                return 0;
            }
            self.signals.begin_stopping();
            hand_over_all(self, &self.nodes_unfit_to_lead().await, WhileLocked::Keep).await;
            count_leads(self)
        })
    }

    /// Returns once no query of another node reads from this one.
    pub fn wait_for_remote_scans(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            while !self.held.scans.is_empty() {
                sleep(SCANS_POLL).await;
            }
        })
    }

    /// Returns the nodes that are known to be silent or full.
    async fn nodes_unfit_to_lead(&self) -> BTreeSet<NodeId> {
        let Ok(Ok((_, reports))) = timeout(REPORTS_TIMEOUT, self.meta.nodes()).await else {
            return BTreeSet::new();
        };
        let unfit = reports
            .iter()
            .filter(|one| !one.was_heard_within(HEARTBEAT_AGE_MAX) || one.load.is_full());
        unfit.map(|one| one.node).collect()
    }
}

//! Prepares a node's stop: it takes no more leads, and gives away those that it has.
//!
//! A node that stops sends no more heartbeats, so that others offer it no leads and avoid it for new
//! vnodes. Every step may fail: an election then does the work once the node is gone.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, StreamExt};
use model::{NodeId, VnodeId};
use replication::GroupStatus;
use tokio::time::{sleep, timeout};

use crate::Cluster;
use crate::replicas::vnodes::HostedVnode;

/// How many leads are handed over at once.
const HAND_OVERS_MAX: usize = 16;
/// How long a hand-over waits for an UPDATE or DELETE of the replica set to end.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the catalog's leader may take to say which nodes are alive.
const REPORTS_TIMEOUT: Duration = Duration::from_millis(500);
/// A node whose last heartbeat is older gets no lead.
const HEARTBEAT_AGE_MAX: Duration = Duration::from_secs(2);
/// A member that lacks more entries gets no lead, because writes wait until it has them all.
const LAG_ENTRIES_MAX: u64 = 64;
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
            let unfit = self.nodes_unfit_to_lead().await;
            let mut led = self.vnodes.open_now();
            led.retain(|(_, hosted)| hosted.group.leads());
            let hand_overs: Vec<_> =
                led.iter().map(|(_, hosted)| self.hand_over_set(hosted, &unfit)).collect();
            stream::iter(hand_overs).for_each_concurrent(HAND_OVERS_MAX, |one| one).await;
            self.hand_over_catalog(&unfit).await;
            let sets = led.iter().filter(|(_, hosted)| hosted.group.leads()).count();
            sets + usize::from(self.meta.leading_term().is_some())
        })
    }

    /// Returns once no query of another node reads from this one.
    pub fn wait_for_remote_scans(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            while self.held.has_scans() {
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

    async fn hand_over_set(&self, hosted: &HostedVnode, unfit: &BTreeSet<NodeId>) {
        let vnode = hosted.replica.vnode.id();
        let catalog = self.meta.catalog();
        let Some((_, set)) = catalog.replica_set_of(vnode) else { return };
        let fit = successors(&hosted.group.status(), self.config.node, unfit);
        // In the order of the catalog, because balancing returns a lead to the first replica.
        let staying = set.vnodes.iter().filter(|place| !place.state.leaves());
        let heirs: Vec<VnodeId> =
            staying.map(|place| place.id).filter(|id| fit.contains(&id.0)).collect();
        for heir in heirs {
            match self.hand_over_here(hosted, heir, CHANGE_TIMEOUT).await {
                Ok(()) => return,
                Err(error) => tracing::debug!(%vnode, %heir, %error, "a lead was not taken"),
            }
        }
    }

    async fn hand_over_catalog(&self, unfit: &BTreeSet<NodeId>) {
        let led = self.meta.member().filter(|_| self.meta.leading_term().is_some());
        let Some((status, _)) = led else { return };
        for heir in successors(&status, self.config.node, unfit) {
            match self.meta.hand_over_lead(NodeId(heir)).await {
                Ok(()) => return,
                Err(error) => tracing::debug!(heir, %error, "the catalog's lead was not taken"),
            }
        }
    }
}

/// Returns the voters on other nodes that could lead at once.
fn successors(status: &GroupStatus, own: NodeId, unfit: &BTreeSet<NodeId>) -> Vec<u64> {
    let last = status.last_index.unwrap_or(0);
    let fit = status.members.iter().filter(|one| {
        let is_current = one.matched.is_some_and(|matched| matched + LAG_ENTRIES_MAX >= last);
        one.votes && is_current && one.node != own && !unfit.contains(&one.node)
    });
    fit.map(|one| one.member).collect()
}

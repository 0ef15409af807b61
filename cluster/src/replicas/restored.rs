//! The vnodes of a node that has started on a copy of its data directory.
//!
//! Each opens as a restored member, which does not vote until it has caught up. The catalog names
//! the voters to ask, because the members in the copy may have left since.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{Catalog, ReplicaSet};
use model::{NodeId, VnodeId};
use parking_lot::Mutex;
use replication::{Group, Witnesses};
use tokio::time::sleep;

use crate::Cluster;

/// So many idle vnodes are opened at once, so that they catch up.
const OPENED_AT_ONCE: usize = 16;
const ROUND: Duration = Duration::from_millis(250);

/// The vnodes that have not caught up yet.
#[derive(Debug, Default)]
pub(crate) struct RestoredVnodes(Mutex<BTreeSet<VnodeId>>);

impl RestoredVnodes {
    /// Adds all vnodes of a node that have other replicas.
    pub(crate) fn add_all(&self, catalog: &Catalog, node: NodeId) {
        let sets = catalog.replica_sets().filter(|(_, set)| set.vnodes.len() > 1);
        let own = sets.flat_map(|(_, set)| &set.vnodes).filter(|place| place.node == node);
        self.0.lock().extend(own.map(|place| place.id));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Returns the voters that a vnode must ask when it opens, if it must.
    pub(crate) fn witnesses(&self, set: &ReplicaSet, vnode: VnodeId) -> Option<Witnesses> {
        let others = set.vnodes.iter().filter(|place| place.id != vnode && place.state.counts());
        let listed = || Witnesses::Listed(others.map(|place| (place.node, place.id.0)).collect());
        self.0.lock().contains(&vnode).then(listed)
    }
}

/// Returns once the catalog and all vnodes of a restored node have caught up.
pub fn catch_up_restored(cluster: &Cluster) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        let pending = &cluster.vnodes.restored;
        while !pending.is_empty() || cluster.meta.group().is_some_and(Group::is_restoring) {
            let batch: Vec<VnodeId> =
                pending.0.lock().iter().take(OPENED_AT_ONCE).copied().collect();
            for vnode in batch {
                let is_done = cluster.set_here(vnode).is_err()
                    || cluster
                        .vnode_by_id(vnode)
                        .await
                        .is_ok_and(|hosted| !hosted.group.is_restoring());
                if is_done {
                    pending.0.lock().remove(&vnode);
                }
            }
            sleep(ROUND).await;
        }
    })
}

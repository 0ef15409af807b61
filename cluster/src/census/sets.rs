//! Measures the replica sets of some databases, for `MAX_SIZE` and `max_disk_bytes`.
//!
//! A set is as large as its largest replica that answers. Dropped tables do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{join, join_all};
use model::{DatabaseId, ReplicaSetId, VnodeId};
use serde::{Deserialize, Serialize};

use super::{CensusReply, CensusRequest, ask, owner, placements, vnodes};
use crate::Cluster;
use crate::maintenance::early_flush::flush_from;

/// How long another node may take. Writers may be waiting.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The size of one replica of a set.
// FORMAT: docs/formats/rpc.md, v3
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SetSize {
    pub(crate) disk_bytes: u64,
    pub(crate) cold_bytes: u64,
    pub(crate) memory_bytes: u64,
    /// False once its files are known to have only the states of a downsampled bucket.
    pub(crate) may_have_rows: bool,
}

/// Measures on all nodes, which first flush the vnodes that have `flush_bytes` in memory.
pub(crate) async fn measure(
    cluster: &Cluster,
    databases: &[DatabaseId],
    flush_bytes: u64,
) -> BTreeMap<ReplicaSetId, SetSize> {
    let placed = placements(&cluster.catalog(), databases);
    let mut others: BTreeSet<_> = placed.into_iter().flat_map(|(place, _)| place.nodes).collect();
    others.retain(|node| *node != cluster.node() && !cluster.health.is_unreached(*node));
    let asked = join_all(others.into_iter().map(|node| async move {
        let request = CensusRequest::Sets { databases: databases.to_vec(), flush_bytes };
        match tokio::time::timeout(ANSWER_TIMEOUT, ask(cluster, node, request)).await {
            Ok(Some(CensusReply::Sets(sizes))) => sizes,
            _ => Vec::new(),
        }
    }));
    let (own, answers) = join(measure_here(cluster, databases, flush_bytes), asked).await;
    let mut sets = BTreeMap::<_, SetSize>::new();
    for (set, size) in answers.into_iter().flatten().chain(own) {
        let largest = sets.entry(set).or_default();
        largest.disk_bytes = largest.disk_bytes.max(size.disk_bytes);
        largest.cold_bytes = largest.cold_bytes.max(size.cold_bytes);
        largest.memory_bytes = largest.memory_bytes.max(size.memory_bytes);
        largest.may_have_rows |= size.may_have_rows;
    }
    sets
}

pub(super) async fn measure_here(
    cluster: &Cluster,
    databases: &[DatabaseId],
    flush_bytes: u64,
) -> Vec<(ReplicaSetId, SetSize)> {
    let catalog = cluster.catalog();
    let members = placements(&catalog, databases).into_iter().flat_map(|(_, members)| members);
    let own: Vec<VnodeId> =
        members.filter(|place| place.node == cluster.node()).map(|place| place.id).collect();
    // Read before the sizes, which may still be those of the rows.
    let thin: BTreeSet<VnodeId> = own.iter().copied().filter(|id| cluster.thin.has(*id)).collect();
    for vnode in own {
        flush_from(cluster, vnode, flush_bytes).await;
    }
    let mut sizes = Vec::new();
    vnodes::each(cluster, databases, &mut |_, vnode, census| {
        let Some((bucket, set)) = catalog.replica_set_of(vnode) else { return };
        let mut sum = SetSize { may_have_rows: !thin.contains(&vnode), ..SetSize::default() };
        for ((table, space), size) in census {
            if owner(&catalog, table.owner(), *space).is_some()
                || catalog.keeps_former_table(bucket, *table)
            {
                sum.disk_bytes += size.disk_bytes();
                sum.cold_bytes += size.cold_bytes;
                sum.memory_bytes += size.memory_bytes;
            }
        }
        sizes.push((set.id, sum));
    })
    .await;
    sizes
}

//! The sizes of tables on this node and in the cluster.
//!
//! `vnodes` measures the vnodes of a node, `directory` the rest of its data directory, and `activity`
//! counts the scans and writes of tables. `sets` has the bytes that limits count, and `usage` carries
//! the questions of a bill. A node adds up its buckets before it answers, so an answer
//! does not grow with their number.

mod activity;
mod directory;
pub(crate) mod sets;
mod usage;
pub(crate) mod vnodes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join, join_all};
use meta::Catalog;
use model::ordinary::SpaceId;
use model::{DatabaseId, NodeId, TableId, VnodeId};
use serde::{Deserialize, Serialize};

pub use activity::{Activity, TableActivity, TableCounters};
pub use directory::{DirectoryUsage, directories, tenant_bytes_here};
pub use tskv::census::TableSize;
pub use usage::{UsageSource, ask_for_usage};

use crate::Cluster;
use crate::rpc::service::Handler;
use crate::rpc::{Answered, Request, Response};

/// How long another node may take.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// Sizes by the id of a table, a materialized view or an index. A table's size includes its indexes.
pub type TableSizes = BTreeMap<TableId, TableSize>;

/// The sizes of the tables of some databases.
#[derive(Debug, Default)]
pub struct Census {
    /// One replica of each row. The series are those of the fullest bucket.
    pub tables: TableSizes,
    /// The sums over all replicas.
    pub replicas: TableSizes,
    /// The nodes that did not answer, or could not read a vnode.
    pub missing_nodes: BTreeSet<NodeId>,
    /// Whether some rows were measured on none of their nodes.
    pub lacks_rows: bool,
}

/// What a node is asked to measure.
// FORMAT: docs/formats/rpc.md, v3
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CensusRequest {
    Tables(Vec<DatabaseId>),
    Directory,
    /// The node first flushes the vnodes that have so many bytes in memory.
    Sets {
        databases: Vec<DatabaseId>,
        flush_bytes: u64,
    },
    Usage(String),
}

/// These requests share one name in the service `rows`.
// FORMAT: docs/formats/rpc.md, v3
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CensusEnvelope {
    Census(CensusRequest),
}

/// The replies that only these requests have.
// FORMAT: docs/formats/rpc.md, v3
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CensusReply {
    Census(NodeCensus),
    Directory(DirectoryUsage),
    Sets(Vec<(model::ReplicaSetId, sets::SetSize)>),
    /// `None` while the node starts.
    Usage(Option<String>),
}

impl Request for CensusEnvelope {
    type Reply = CensusReply;
}

/// The answer of one node.
// FORMAT: docs/formats/rpc.md, v3
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct NodeCensus {
    shards: Vec<(Placement, TableSizes)>,
    is_partial: bool,
}

/// The replica sets that are the same shard of their buckets, and lie on the same nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Placement {
    shard: usize,
    nodes: BTreeSet<NodeId>,
}

impl Census {
    /// Measures the vnodes of this node.
    pub fn of_node<'a>(cluster: &'a Cluster, databases: &'a [DatabaseId]) -> BoxFuture<'a, Self> {
        Box::pin(async move {
            Self::of_answers(vec![(cluster.node(), Some(census_here(cluster, databases).await))])
        })
    }

    /// Measures the vnodes of all nodes.
    pub fn of_cluster<'a>(
        cluster: &'a Cluster,
        databases: &'a [DatabaseId],
    ) -> BoxFuture<'a, Self> {
        Box::pin(async move {
            let placed = placements(&cluster.catalog(), databases);
            let others = placed.iter().flat_map(|(placement, _)| &placement.nodes).copied();
            let others: BTreeSet<_> = others.filter(|node| *node != cluster.node()).collect();

            let asked = join_all(others.into_iter().map(|node| async move {
                match ask(cluster, node, CensusRequest::Tables(databases.to_vec())).await {
                    Some(CensusReply::Census(answer)) => (node, Some(answer)),
                    _ => (node, None),
                }
            }));
            let (own, mut answers) = join(census_here(cluster, databases), asked).await;
            answers.push((cluster.node(), Some(own)));
            let census = Self::of_answers(answers);
            let lacks_rows =
                placed.iter().any(|(one, _)| one.nodes.is_subset(&census.missing_nodes));
            Self { lacks_rows, ..census }
        })
    }

    fn of_answers(answers: Vec<(NodeId, Option<NodeCensus>)>) -> Self {
        let (mut census, mut placed) = (Self::default(), BTreeMap::<_, TableSizes>::new());
        for (node, answer) in answers {
            if answer.as_ref().is_none_or(|answer| answer.is_partial) {
                census.missing_nodes.insert(node);
                census.lacks_rows = true;
            }
            for (placement, sizes) in answer.unwrap_or_default().shards {
                merge(&mut census.replicas, &sizes, TableSize::add);
                merge(placed.entry(placement).or_default(), &sizes, TableSize::widen);
            }
        }
        let mut shards = BTreeMap::<_, TableSizes>::new();
        for (placement, sizes) in placed {
            merge(shards.entry(placement.shard).or_default(), &sizes, add_bucket);
        }
        shards.values().for_each(|sizes| merge(&mut census.tables, sizes, TableSize::add));
        census
    }
}

/// Returns the size of each vnode that some databases have on this node.
pub fn vnode_sizes<'a>(
    cluster: &'a Cluster,
    databases: &'a [DatabaseId],
) -> BoxFuture<'a, BTreeMap<VnodeId, TableSize>> {
    Box::pin(async move {
        let mut all = BTreeMap::<_, TableSize>::new();
        vnodes::each(cluster, databases, &mut |_, vnode, census| {
            let sum = all.entry(vnode).or_default();
            census.values().for_each(|size| sum.add(size));
        })
        .await;
        all
    })
}

impl Handler for CensusEnvelope {
    async fn answer(self, cluster: &Arc<Cluster>, _payload: Bytes) -> Answered<CensusReply> {
        let reply = match self {
            Self::Census(CensusRequest::Tables(databases)) => {
                CensusReply::Census(census_here(cluster, &databases).await)
            }
            Self::Census(CensusRequest::Directory) => {
                CensusReply::Directory(directory::directory_here(cluster).await?)
            }
            Self::Census(CensusRequest::Sets { databases, flush_bytes }) => {
                CensusReply::Sets(sets::measure_here(cluster, &databases, flush_bytes).await)
            }
            Self::Census(CensusRequest::Usage(question)) => {
                CensusReply::Usage(cluster.usage_source.answer(question).await)
            }
        };
        Ok((Response::Reply(reply), Bytes::new()))
    }
}

async fn census_here(cluster: &Cluster, databases: &[DatabaseId]) -> NodeCensus {
    let (catalog, mut shards) = (cluster.catalog(), BTreeMap::<_, TableSizes>::new());
    let is_whole = vnodes::each(cluster, databases, &mut |placement, _, census| {
        let sizes = shards.entry(placement).or_default();
        let mut add = |id, size: &TableSize| add_bucket(sizes.entry(id).or_default(), size);
        for ((table, space), size) in census {
            match owner(&catalog, *table, *space) {
                Some(Owner::Rows(id)) => add(id, size),
                Some(Owner::Index(id)) => {
                    let (index_bytes, memory_bytes) = (size.data_bytes, size.memory_bytes);
                    add(*table, &TableSize { index_bytes, memory_bytes, ..TableSize::default() });
                    add(id, size);
                }
                None => {}
            }
        }
    })
    .await;
    NodeCensus { shards: shards.into_iter().collect(), is_partial: !is_whole }
}

enum Owner {
    Rows(TableId),
    Index(TableId),
}

/// Returns the relation that some stored keys belong to, unless it was dropped or is unfinished.
fn owner(catalog: &Catalog, table: TableId, space: Option<SpaceId>) -> Option<Owner> {
    if table == rowstore::VIEW_STORES {
        return catalog.view_by_id(TableId(space?.0)).map(|view| Owner::Rows(view.id));
    }
    let schema = catalog.table_by_id(table).filter(|schema| !schema.is_copy())?;
    let Some(space) = space else { return Some(Owner::Rows(table)) };
    let definition = schema.definition()?;
    if space == definition.rows {
        return Some(Owner::Rows(table));
    }
    definition.indexes.iter().find(|index| index.space == space).map(|index| Owner::Index(index.id))
}

/// Lists the replica sets of some databases, each with its members that hold all its rows.
fn placements(
    catalog: &Catalog,
    databases: &[DatabaseId],
) -> Vec<(Placement, Vec<meta::VnodePlace>)> {
    let (wanted, mut all) = (BTreeSet::from_iter(databases), Vec::new());
    for bucket in wanted.into_iter().flat_map(|database| catalog.database_buckets(*database)) {
        for (shard, set) in bucket.replica_sets.iter().enumerate() {
            let members: Vec<_> =
                set.vnodes.iter().filter(|one| one.state.counts()).copied().collect();
            all.push((
                Placement { shard, nodes: members.iter().map(|one| one.node).collect() },
                members,
            ));
        }
    }
    all
}

/// Returns `None` for a node that does not answer.
async fn ask(cluster: &Cluster, node: NodeId, request: CensusRequest) -> Option<CensusReply> {
    let request = CensusEnvelope::Census(request);
    let answer = cluster.peers.as_ref()?.ask(node, &request, &[], ANSWER_TIMEOUT).await;
    let answer =
        answer.inspect_err(|error| tracing::debug!(%node, %error, "a node is not measured"));
    match answer.ok()? {
        (Response::Reply(reply), _) => Some(reply),
        _ => None,
    }
}

fn merge(all: &mut TableSizes, more: &TableSizes, combine: fn(&mut TableSize, &TableSize)) {
    more.iter().for_each(|(id, size)| combine(all.entry(*id).or_default(), size));
}

/// Buckets have different rows, but mostly the same series.
fn add_bucket(sum: &mut TableSize, bucket: &TableSize) {
    let series_count = sum.series_count.max(bucket.series_count);
    sum.add(bucket);
    sum.series_count = series_count;
}

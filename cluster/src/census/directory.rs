//! Measures data directories as `du` does, and tells how much of them the tables take.

use std::collections::BTreeMap;
use std::fs::read_dir;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use futures::future::{BoxFuture, join_all};
use model::{NodeId, TenantId};
use serde::{Deserialize, Serialize};

use super::{CensusReply, CensusRequest, ask, owner, vnodes};
use crate::Cluster;
use crate::error::{Error, Result};

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// The contents of one data directory.
// FORMAT: docs/formats/rpc.md, v3
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct DirectoryUsage {
    /// The allocated bytes of each entry, with all below it. A tenant's entry is named by its id.
    pub entries: BTreeMap<String, u64>,
    /// The bytes of each tenant's tables and indexes.
    pub tables: BTreeMap<TenantId, u64>,
    /// The bytes of each tenant's tables and indexes that are dropped or unfinished.
    pub dropped: BTreeMap<TenantId, u64>,
}

/// Measures the directory of each node. A node that does not answer has none.
pub fn directories(cluster: &Cluster) -> BoxFuture<'_, Vec<(NodeId, Option<DirectoryUsage>)>> {
    let measure = move |node| async move {
        if node == cluster.node() {
            let usage = directory_here(cluster).await;
            return (
                node,
                usage
                    .inspect_err(
                        |error| tracing::warn!(%error, "the data directory cannot be measured"),
                    )
                    .ok(),
            );
        }
        match ask(cluster, node, CensusRequest::Directory).await {
            Some(CensusReply::Directory(usage)) => (node, Some(usage)),
            _ => (node, None),
        }
    };
    let nodes: Vec<_> = cluster.catalog().nodes().map(|node| node.id).collect();
    Box::pin(join_all(nodes.into_iter().map(measure)))
}

/// Returns the allocated bytes of some tenants in this node's directory. It opens no vnode.
pub fn tenant_bytes_here(
    cluster: &Cluster,
    tenants: Vec<TenantId>,
) -> BoxFuture<'static, Vec<(TenantId, u64)>> {
    let directory = cluster.config.data_dir.clone();
    let measure =
        move |tenant: TenantId| (tenant, allocated_bytes(directory.join(tenant.0.to_string())));
    Box::pin(async move {
        let measured = tokio::task::spawn_blocking(move || {
            tenants.into_iter().map(measure).collect::<Vec<_>>()
        });
        measured.await.unwrap_or_default()
    })
}

pub(super) async fn directory_here(cluster: &Cluster) -> Result<DirectoryUsage> {
    let (catalog, mut usage) = (cluster.catalog(), DirectoryUsage::default());
    let databases: Vec<_> = catalog.all_databases().map(|database| database.id).collect();
    vnodes::each(cluster, &databases, &mut |_, vnode, census| {
        let database = catalog.replica_set_of(vnode).map(|(bucket, _)| bucket.database);
        let Some(database) = database.and_then(|id| catalog.database_by_id(id)) else { return };
        for ((table, space), size) in
            census.iter().filter(|((table, _), _)| *table != rowstore::CONTROL_TABLE)
        {
            let is_live = database.drop_at.is_none() && owner(&catalog, *table, *space).is_some();
            let sums = if is_live { &mut usage.tables } else { &mut usage.dropped };
            *sums.entry(database.tenant).or_default() += size.disk_bytes();
        }
    })
    .await;
    let directory = cluster.config.data_dir.clone();
    let entries = tokio::task::spawn_blocking(move || entries_of(&directory)).await;
    usage.entries = entries.map_err(Error::internal)?.map_err(Error::internal)?;
    Ok(usage)
}

fn entries_of(directory: &Path) -> std::io::Result<BTreeMap<String, u64>> {
    let entries = read_dir(directory)?.flatten();
    Ok(entries
        .map(|one| (one.file_name().to_string_lossy().into_owned(), allocated_bytes(one.path())))
        .collect())
}

/// Follows no links. Files that vanish meanwhile, or that may not be read, count as empty.
fn allocated_bytes(root: PathBuf) -> u64 {
    let (mut bytes, mut pending) = (0, vec![root]);
    while let Some(path) = pending.pop() {
        let Ok(metadata) = path.symlink_metadata() else { continue };
        bytes += metadata.blocks() * BLOCK_BYTES;
        if metadata.is_dir()
            && let Ok(entries) = read_dir(&path)
        {
            pending.extend(entries.flatten().map(|entry| entry.path()));
        }
    }
    bytes
}

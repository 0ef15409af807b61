//! Releases the records that all readers are past, and gives up a reader whose records do not fit.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use meta::{Catalog, JournalCommand};
use model::{DatabaseId, VnodeId};

use super::submit;
use crate::Cluster;
use crate::error::{Error, Result};

const RELEASE_EVERY: Duration = Duration::from_millis(500);
/// Without a setting, records may take this share of the disk.
const DISK_SHARE: u64 = 10;
/// On a full disk, records may take this share of their limit. Fewer are not the cause.
const FULL_DISK_SHARE: u64 = 100;

/// Runs until the node stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let (mut unopened, mut has_warned) = (may_keep_records(&cluster).await, false);
    loop {
        // Their gauges show nothing before that, so no round would look for their last records.
        for vnode in std::mem::take(&mut unopened) {
            let is_there = cluster.catalog().replica_set_of(vnode).is_some();
            if is_there
                && cluster
                    .with_vnode(vnode, |_| Ok(()))
                    .await
                    .is_err_and(|error| error.kind() != model::ErrorKind::Corrupt)
            {
                unopened.push(vnode);
            }
        }
        let kept = async {
            release(&cluster).await?;
            keep_within_limit(&cluster, &mut has_warned).await
        };
        if let Err(error) = kept.await {
            tracing::debug!(%error, "records are released later");
        }
        tokio::time::sleep(RELEASE_EVERY).await;
    }
}

pub(super) fn bytes_max(cluster: &Cluster) -> u64 {
    match cluster.config.records_bytes_max {
        0 => cluster.disk_space().map_or(u64::MAX, |(_, size)| size / DISK_SHARE),
        bytes => bytes,
    }
}

/// Returns the vnodes that have entries in the log, or files of records.
async fn may_keep_records(cluster: &Arc<Cluster>) -> Vec<VnodeId> {
    let cluster = Arc::clone(cluster);
    let found = tokio::task::spawn_blocking(move || {
        let (catalog, logged) =
            (cluster.catalog(), BTreeSet::from_iter(cluster.wal.vnodes_with_entries()));
        let own = catalog.replica_sets().filter_map(|(bucket, set)| {
            let vnode = set.vnodes.iter().find(|place| place.node == cluster.node())?.id;
            let folder = cluster.folder(bucket, set, vnode).ok()?;
            let may_replay = logged.contains(&vnode) && catalog.is_recorded(bucket.database);
            (may_replay || tskv::records::has_files(&*cluster.disk, &folder)).then_some(vnode)
        });
        own.collect()
    });
    found.await.unwrap_or_default()
}

async fn release(cluster: &Cluster) -> Result<()> {
    let kept = cluster.records.kept();
    if kept.is_empty() {
        return Ok(());
    }
    let read = cluster.meta.records_read(kept.iter().map(|one| one.set).collect()).await?;
    for (one, read) in kept.into_iter().zip(read) {
        // Later records may be for a reader that was created since.
        let upto = read.min(one.extent.last);
        if one.extent.releasable_at.is_some_and(|number| number <= upto)
            && let Err(error) =
                cluster.with_vnode(one.vnode, move |vnode| vnode.release_records(upto)).await
        {
            tracing::debug!(vnode = %one.vnode, %error, "records stay for now");
        }
    }
    Ok(())
}

async fn keep_within_limit(cluster: &Cluster, has_warned: &mut bool) -> Result<()> {
    let (kept, catalog, bytes_max) =
        (cluster.records.kept(), cluster.catalog(), bytes_max(cluster));
    let bytes: u64 = kept.iter().map(|one| one.extent.file_bytes).sum();
    if !std::mem::replace(has_warned, bytes > bytes_max / 2) && *has_warned {
        tracing::warn!(
            bytes,
            bytes_max,
            "unread records take half of changes.bytes_max: see SHOW READERS"
        );
    }
    let reason = if bytes > bytes_max {
        format!("unread records exceeded changes.bytes_max on node {}", cluster.node())
    } else if cluster.space.is_full() && bytes > bytes_max / FULL_DISK_SHARE {
        format!("the disk of node {} was full", cluster.node())
    } else {
        return Ok(());
    };
    let in_files = kept.iter().filter(|one| one.extent.file_bytes > 0);
    let databases = in_files.filter_map(|one| Some(catalog.replica_set(one.set)?.0.database));
    lose_slowest(cluster, &catalog, &databases.collect(), reason).await
}

async fn lose_slowest(
    cluster: &Cluster,
    catalog: &Catalog,
    databases: &BTreeSet<DatabaseId>,
    reason: String,
) -> Result<()> {
    let file_bytes = || cluster.records.kept().iter().map(|one| one.extent.file_bytes).sum::<u64>();
    let (before, reports) = (file_bytes(), cluster.meta.readers().await?.readers);
    // Another node may have just given up a reader, and that may be enough.
    release(cluster).await?;
    let holders = reports.into_iter().filter(|one| {
        !one.reader.is_lost() && databases.iter().any(|id| one.reader.scope().covers(catalog, *id))
    });
    let slowest = holders.max_by_key(|one| one.kept_bytes).filter(|_| file_bytes() >= before);
    let Some(reader) = slowest.map(|one| one.reader) else { return Ok(()) };
    tracing::error!(reader = reader.name.name, reason, "a reader of the change log is lost");
    submit(cluster, JournalCommand::LoseReader(reader.id, reason))
        .await
        .map(drop)
        .map_err(Error::from)
}

//! `WAL_SYNC 'false'`: which entries of the log may be acknowledged early, and when they are synced.
//!
//! Invariant: only plain writes are deferred, and only while nothing else remembers positions in their
//! log. After a crash other entries get the indexes of the lost ones, and would be taken for known.

use std::sync::Arc;
use std::time::Duration;

use meta::{Catalog, ScheduleKind};
use model::{DatabaseId, VnodeId};
use tskv::wal::VnodeLog;

use crate::Cluster;

/// The first round of upkeep after this time syncs a deferred entry.
const SYNC_AFTER: Duration = Duration::from_secs(9);

/// Returns the log of a vnode, which follows the option of its database.
pub(crate) fn log_of(cluster: &Cluster, database: DatabaseId, vnode: VnodeId) -> VnodeLog {
    let meta = cluster.meta.clone();
    cluster.wal.log(vnode).deferring(move |entry| {
        may_defer(&meta.catalog(), database, vnode)
            && replication::commands_of(entry).is_ok_and(|commands| {
                !commands.is_empty() && commands.iter().all(|command| tskv::is_plain_write(command))
            })
    })
}

pub(super) fn is_due(cluster: &Cluster) -> bool {
    cluster.wal.has_deferred_for(SYNC_AFTER)
}

pub(super) async fn run(cluster: Arc<Cluster>) {
    if let Err(error) = tokio::task::spawn_blocking(move || cluster.wal.write_deferred()).await {
        tracing::error!(%error, "deferred entries of the log are not synced");
    }
}

fn may_defer(catalog: &Catalog, database: DatabaseId, vnode: VnodeId) -> bool {
    catalog.database_by_id(database).is_some_and(|database| database.options.wal_sync_off)
        && catalog.replica_set_of(vnode).is_some_and(|(_, set)| set.vnodes.len() == 1)
        && !catalog.is_recorded(database)
        && !catalog.is_read_only()
        && catalog.jobs().next().is_none()
        && catalog.schedules_of_kind(ScheduleKind::Iceberg).next().is_none()
}

//! Removes the files and log entries of the vnodes that the catalog has dropped or moved away.
//!
//! A rewrite of such a vnode is cancelled. A statement that still holds it delays only its removal, and so does a
//! snapshot that has its bucket.
//! What is left when the node stops is removed at the next start.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use meta::{Bucket, Catalog};
use model::VnodeId;
use tokio::sync::watch;

use super::quarantine::put_folder_aside;
use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::vnodes::folder;

/// The pause between two attempts to close a dropped vnode that is in use.
const CLOSE_PAUSE: Duration = Duration::from_millis(20);

/// Follows the catalog from `known` on, until the sender of `stop` is dropped.
pub(super) async fn run(
    cluster: Arc<Cluster>,
    mut known: Arc<Catalog>,
    mut stop: watch::Receiver<()>,
) {
    let (mut catalogs, mut pending) = (cluster.meta.watch(), BTreeMap::new());
    let mut parents = BTreeSet::new();
    loop {
        let fresh = Arc::clone(&catalogs.borrow_and_update());
        if !Arc::ptr_eq(&known, &fresh) {
            pending.extend(forget_dropped(&cluster, &known, &fresh));
            parents.extend(dropped_parents(&cluster, &known, &fresh));
            known = fresh;
        }
        for (vnode, directory) in std::mem::take(&mut pending) {
            cluster.held.locks.unlock_vnode(vnode);
            cluster.versions.forget_commits(vnode);
            if cluster.compactions.turns.cancel(vnode)
                || cluster.versions.retaining(&known, vnode).is_some()
                || !cluster.vnodes.close(vnode).await
            {
                pending.insert(vnode, directory);
            } else if let Err(error) = remove_closed(&cluster, vnode, directory).await {
                tracing::error!(%vnode, %error, "a dropped vnode is left on disk");
            }
        }
        if pending.is_empty() && !parents.is_empty() {
            let (disk, parents) = (Arc::clone(&cluster.disk), std::mem::take(&mut parents));
            if let Err(error) =
                tokio::task::spawn_blocking(move || remove_empty(&*disk, &parents)).await
            {
                tracing::debug!(%error, "empty directories stay");
            }
        }
        tokio::select! {
            biased;
            _ = stop.changed() => return,
            Ok(()) = catalogs.changed() => {}
            () = tokio::time::sleep(CLOSE_PAUSE), if !pending.is_empty() => {}
        }
    }
}

/// Forgets the replica sets that only the older catalog has. Returns the vnodes that have left this node.
fn forget_dropped(
    cluster: &Cluster,
    older: &Catalog,
    newer: &Catalog,
) -> BTreeMap<VnodeId, PathBuf> {
    let changed = older.buckets_changed_in(newer);
    // Only what is known to be dropped: a set may be made, and written to, after this catalog.
    for set in changed.iter().flat_map(|bucket| &bucket.replica_sets) {
        if newer.replica_set(set.id).is_none() {
            cluster.vnodes.forget(set.id);
        }
    }
    let kept = places(newer, changed.iter().filter_map(|old| newer.bucket(old.id)), cluster);
    let mut dropped = places(older, changed.iter(), cluster);
    dropped.retain(|vnode, _| !kept.contains_key(vnode) && newer.has_given(*vnode));
    dropped
}

/// Returns the directories of the tenants, databases, buckets and replica sets that only the older
/// catalog has.
fn dropped_parents(cluster: &Cluster, older: &Catalog, newer: &Catalog) -> Vec<PathBuf> {
    let directory = |ids: &[u32]| {
        ids.iter().fold(cluster.config.data_dir.clone(), |path, id| path.join(id.to_string()))
    };
    let mut parents = Vec::new();
    for tenant in older.tenants_changed_in(newer) {
        parents.extend(newer.tenant_by_id(tenant).is_none().then(|| directory(&[tenant.0])));
        let databases = older.named_databases(tenant).map(|database| database.id);
        let dropped = databases.filter(|id| newer.database_by_id(*id).is_none());
        parents.extend(dropped.map(|id| directory(&[tenant.0, id.0])));
    }
    for bucket in older.buckets_changed_in(newer) {
        let Some(database) = older.database_by_id(bucket.database) else { continue };
        let own = directory(&[database.tenant.0, database.id.0, bucket.id.0]);
        let dropped = bucket.replica_sets.iter().filter(|set| newer.replica_set(set.id).is_none());
        parents.extend(dropped.map(|set| own.join(set.id.to_string())));
        parents.extend(newer.bucket(bucket.id).is_none().then_some(own));
    }
    parents
}

/// Removes those of some directories that are empty, each before its parent. It can lose no file.
fn remove_empty(disk: &dyn tskv::disk::Disk, directories: &BTreeSet<PathBuf>) {
    // A simulated disk has no empty directories.
    for directory in directories.iter().rev().filter(|_| disk.blocks()) {
        if let Err(error) = std::fs::remove_dir(directory)
            && error.kind() != ErrorKind::NotFound
        {
            tracing::debug!(directory = %directory.display(), %error, "a directory stays");
        }
    }
}

async fn remove_closed(cluster: &Cluster, vnode: VnodeId, directory: PathBuf) -> Result<()> {
    cluster.records.forget(vnode);
    cluster.thin.forget(vnode);
    cluster.versions.forget(vnode);
    cluster.vnodes.sizes.forget(vnode);
    cluster.vnodes.budget.take_carryover(vnode);
    cluster.compactions.deferred.lock().remove(&vnode);
    cluster.wal.forget(vnode).await?;
    let disk = Arc::clone(&cluster.disk);
    let removed = tokio::task::spawn_blocking(move || disk.remove_folder(&directory)).await;
    // A full disk may have room for a flush and for the reserve again.
    cluster.signals.flush_wanted();
    removed.map_err(Error::internal)?.map_err(Error::internal)
}

impl Cluster {
    /// Removes folders and log entries of vnodes that were dropped while this node was down, or whose removal
    /// was interrupted. Those that the catalog should know and does not are put aside.
    pub(crate) async fn remove_strangers(&self) -> Result<()> {
        let catalog = self.meta.catalog();
        let known = places(&catalog, catalog.all_buckets(), self);
        let strangers = self.wal.vnodes_with_entries().into_iter();
        let strangers = strangers.filter(|vnode| !known.contains_key(vnode));
        let (dropped, lost): (Vec<_>, Vec<_>) =
            strangers.partition(|vnode| catalog.has_given(*vnode));
        for vnode in dropped {
            self.wal.forget(vnode).await?;
        }
        self.put_logs_aside(&lost).await?;
        let known: BTreeSet<PathBuf> = known.into_values().collect();
        let (disk, root) = (Arc::clone(&self.disk), self.config.data_dir.clone());
        let removed = tokio::task::spawn_blocking(move || {
            let (folders, mut parents) = vnode_folders(&*disk, root.clone())?;
            for folder in folders {
                if known.contains(&folder) {
                    continue;
                }
                let name = folder.file_name().unwrap_or_default().to_string_lossy();
                if name.parse().is_ok_and(|vnode| catalog.has_given(VnodeId(vnode))) {
                    tracing::info!(folder = %folder.display(), "remove a dropped vnode");
                    disk.remove_folder(&folder)?;
                } else {
                    put_folder_aside(&*disk, &root, &folder)?;
                }
            }
            for parent in known.iter().flat_map(|folder| folder.ancestors()) {
                parents.remove(parent);
            }
            remove_empty(&*disk, &parents);
            Ok::<_, std::io::Error>(())
        });
        removed.await.map_err(Error::internal)?.map_err(Error::internal)
    }
}

/// Returns the vnodes that this node has in some buckets, and their folders.
fn places<'a>(
    catalog: &Catalog,
    buckets: impl Iterator<Item = &'a Arc<Bucket>>,
    cluster: &Cluster,
) -> BTreeMap<VnodeId, PathBuf> {
    let mut places = BTreeMap::new();
    for bucket in buckets {
        let Some(database) = catalog.database_by_id(bucket.database) else { continue };
        for set in &bucket.replica_sets {
            for place in set.vnodes.iter().filter(|place| place.node == cluster.config.node) {
                let ids = [
                    u64::from(database.tenant.0),
                    u64::from(database.id.0),
                    u64::from(bucket.id.0),
                    u64::from(set.id.0),
                    place.id.0,
                ];
                places.insert(place.id, folder(&cluster.config, ids));
            }
        }
    }
    places
}

/// Lists the folders of vnodes: five levels of numbers below the data directory. Then lists the
/// directories of the four levels above them.
fn vnode_folders(
    disk: &dyn tskv::disk::Disk,
    root: PathBuf,
) -> std::io::Result<(Vec<PathBuf>, BTreeSet<PathBuf>)> {
    let (mut level, mut parents) = (vec![root], BTreeSet::new());
    for depth in 0..5 {
        if depth > 0 {
            parents.extend(level.iter().cloned());
        }
        let mut below = Vec::new();
        for folder in level {
            for name in disk.list(&folder)? {
                if name.bytes().all(|byte| byte.is_ascii_digit()) {
                    below.push(folder.join(name));
                }
            }
        }
        level = below;
    }
    Ok((level, parents))
}

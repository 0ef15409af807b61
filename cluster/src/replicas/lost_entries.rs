//! Vnodes whose log lost entries when a damaged log was repaired (`cnosdb repair --cut-log`).
//!
//! In a replica set of three or more such a vnode stays closed until the others have rebuilt it: it could vote for a
//! leader that lacks rows which it had acknowledged itself. Alone, or with one other, it opens with what is left: then no
//! leader is elected without the other, which has all.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Result};
use std::path::Path;
use std::sync::Arc;

use meta::{Catalog, Command, JournalCommand, MetaClient};
use model::{NodeId, VnodeId};
use serde::{Deserialize, Serialize};
use tskv::disk::{Disk, read_file, replace_file};

use crate::{ClusterConfig, Error};

/// The file in the data directory that names them.
const FILE: &str = "lost_entries";

/// What the file says.
// FORMAT: docs/formats/data_directory.md, v1
#[derive(Debug, Default, Serialize, Deserialize)]
struct Noted {
    /// `None`: perhaps all vnodes of the node.
    vnodes: Option<BTreeSet<VnodeId>>,
    /// Whether the catalog has forgotten its last changes, and with them cuts of the change log.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_catalog_cut: bool,
}

fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Noted>> {
    match read_file(disk, path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        // If the file is damaged, any vnode may be meant.
        other => Ok(Some(serde_json::from_slice(&other?).unwrap_or_default())),
    }
}

fn write(disk: &dyn Disk, path: &Path, noted: &Noted) -> Result<()> {
    replace_file(disk, path, &serde_json::to_vec(noted)?)
}

/// Adds vnodes to the file; `None`: all.
pub(crate) fn note(
    disk: &dyn Disk,
    data_dir: &Path,
    more: Option<BTreeSet<VnodeId>>,
) -> Result<()> {
    let path = data_dir.join(FILE);
    let before = read_or_empty(disk, &path)?;
    let vnodes = before.vnodes.zip(more).map(|(before, more)| &before | &more);
    write(disk, &path, &Noted { vnodes, is_catalog_cut: before.is_catalog_cut })
}

/// Makes the next start of a stopped node give up all readers of the change log.
pub fn note_cut_catalog(disk: &dyn Disk, data_dir: &Path) -> Result<()> {
    let path = data_dir.join(FILE);
    write(disk, &path, &Noted { is_catalog_cut: true, ..read_or_empty(disk, &path)? })
}

fn read_or_empty(disk: &dyn Disk, path: &Path) -> Result<Noted> {
    Ok(read(disk, path)?.unwrap_or(Noted { vnodes: Some(BTreeSet::new()), is_catalog_cut: false }))
}

/// Gives up the readers of the vnodes that open with what is left. Returns those that stay closed.
pub(crate) async fn at_start(
    disk: &Arc<dyn Disk>,
    config: &ClusterConfig,
    meta: &MetaClient,
) -> crate::Result<BTreeSet<VnodeId>> {
    let (files, path) = (Arc::clone(disk), config.data_dir.join(FILE));
    let noted =
        tokio::task::spawn_blocking(move || read(&*files, &path)).await.map_err(Error::internal)?;
    let Some(Noted { vnodes, is_catalog_cut }) = noted.map_err(Error::internal)? else {
        return Ok(BTreeSet::new());
    };
    let (catalog, node, mut databases) = (meta.catalog(), config.node, BTreeSet::new());
    for (bucket, set) in catalog.replica_sets().filter(|(_, set)| set.vnodes.len() <= 2) {
        let own = set.vnodes.iter().find(|place| place.node == node);
        if own.is_some_and(|own| vnodes.as_ref().is_none_or(|vnodes| vnodes.contains(&own.id))) {
            databases.insert(bucket.database);
        }
    }
    databases.extend(catalog.all_databases().filter(|_| is_catalog_cut).map(|one| one.id));
    if catalog.has_readers() {
        let reason = format!("a damaged log of node {node} was cut");
        meta.submit(&Command::Journal(JournalCommand::LoseReadersOf(databases, reason))).await?;
    }
    let (files, data) = (Arc::clone(disk), config.data_dir.clone());
    let found = tokio::task::spawn_blocking(move || closed(&*files, &data, (&catalog, node)));
    found.await.map_err(Error::internal)?.map_err(Error::internal)
}

/// Returns the vnodes of a node that stay closed, and forgets the others.
fn closed(
    disk: &dyn Disk,
    data_dir: &Path,
    (catalog, node): (&Catalog, NodeId),
) -> Result<BTreeSet<VnodeId>> {
    let path = data_dir.join(FILE);
    let Some(noted) = read(disk, &path)? else { return Ok(BTreeSet::new()) };
    let sets = catalog.replica_sets().filter(|(_, set)| set.vnodes.len() > 2);
    let places = sets.flat_map(|(_, set)| &set.vnodes).filter(|place| place.node == node);
    let is_noted = |id: &VnodeId| noted.vnodes.as_ref().is_none_or(|vnodes| vnodes.contains(id));
    let closed: BTreeSet<VnodeId> = places.map(|place| place.id).filter(is_noted).collect();
    if closed.is_empty() {
        disk.remove(&path)?;
    } else {
        write(disk, &path, &Noted { vnodes: Some(closed.clone()), is_catalog_cut: false })?;
    }
    Ok(closed)
}

#[cfg(test)]
mod tests {
    use tskv::disk::SimDisk;

    use super::*;

    #[test]
    fn repairs_add_up_and_a_node_alone_forgets_them() {
        let (disk, folder) = (SimDisk::default(), Path::new("data"));
        disk.make_folders(folder).unwrap();
        let noted = || read(&disk, &folder.join(FILE)).unwrap().map(|noted| noted.vnodes);
        note(&disk, folder, Some([VnodeId(1)].into())).unwrap();
        note(&disk, folder, Some([VnodeId(2)].into())).unwrap();
        assert_eq!(noted(), Some(Some([VnodeId(1), VnodeId(2)].into())));
        note(&disk, folder, None).unwrap();
        note(&disk, folder, Some([VnodeId(3)].into())).unwrap();
        assert_eq!(noted(), Some(None));
        let closed = closed(&disk, folder, (&Catalog::default(), NodeId(1))).unwrap();
        assert!(closed.is_empty() && noted().is_none());
    }
}

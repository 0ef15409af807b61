//! Vnodes whose log lost entries when a damaged log was repaired (`cnosdb repair --cut-log`).
//!
//! In a replica set of three or more such a vnode stays closed until the others have rebuilt it: it could vote for a
//! leader that lacks rows which it had acknowledged itself. Alone, or with one other, it opens with what is left: then no
//! leader is elected without the other, which has all.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Result};
use std::path::Path;

use meta::Catalog;
use model::{NodeId, VnodeId};
use serde::{Deserialize, Serialize};
use tskv::disk::{Disk, read_file, replace_file};

/// The file in the data directory that names them.
const FILE: &str = "lost_entries";

/// What the file says.
// FORMAT: docs/formats/data_directory.md, v1
#[derive(Debug, Default, Serialize, Deserialize)]
struct Noted {
    /// `None`: perhaps all vnodes of the node.
    vnodes: Option<BTreeSet<VnodeId>>,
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
    let before = read(disk, &path)?.map(|noted| noted.vnodes);
    let before = before.unwrap_or_else(|| Some(BTreeSet::new()));
    let vnodes = before.zip(more).map(|(before, more)| &before | &more);
    write(disk, &path, &Noted { vnodes })
}

/// Returns the vnodes of a node that stay closed, and forgets the others.
pub(crate) fn closed(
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
        write(disk, &path, &Noted { vnodes: Some(closed.clone()) })?;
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

//! The file that says which node of which cluster a data directory belongs to.

use std::path::Path;

use model::NodeId;
use model::series_key::hash_bytes;
use replication::grpc::NodeNumber;
use ring::rand::SecureRandom;
use serde::{Deserialize, Serialize};
use tskv::disk::{Disk, read_file, replace_file};

/// The file of a data directory that says whose it is.
const NODE: &str = "node";
/// The directory that takes the data of a node that was removed.
const REMOVED: &str = "removed";
/// What holds the replicas and the catalog of a node, apart from the numbered directories of tenants.
/// Writes that were handed off stay, because they are still to be delivered.
const OWN_FILES: [&str; 6] = ["clock", "lost_entries", "meta", "restore", "wal", "wal.repaired"];

/// Who a data directory belongs to.
// FORMAT: docs/formats/data_directory.md, v1
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// A random number, made with the directory.
    pub(crate) identity: String,
    /// What the cluster calls it; `None` before it has joined.
    pub(super) node: Option<NodeId>,
    /// Which cluster; 0 where that is not known.
    #[serde(default)]
    pub(super) cluster: u64,
    /// Set while the node founds a cluster, so that it goes on with that after a crash.
    #[serde(default, rename = "founding", skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_founding: bool,
    /// XXH3-64 of the others, so that a damaged file does not make the node another one; package version 0.1.0 wrote
    /// none.
    #[serde(default)]
    checksum: Option<u64>,
}

impl Identity {
    /// Reads the file, or creates it.
    pub(super) fn of(disk: &dyn Disk, data_dir: &Path) -> Result<Self, String> {
        if let Some(known) = Self::read(disk, data_dir)? {
            return Ok(known);
        }
        let mut random = [0; 16];
        let filled = ring::rand::SystemRandom::new().fill(&mut random);
        filled.map_err(|_| "no randomness".to_owned())?;
        let identity = format!("{:032x}", u128::from_be_bytes(random));
        let fresh = Self { identity, node: None, cluster: 0, is_founding: false, checksum: None };
        // Before anybody hears of it: a node that joined must find itself again.
        fresh.write(disk, &data_dir.join(NODE))?;
        Ok(fresh)
    }

    /// Returns what a data directory says; `None` where it says nothing yet.
    pub(crate) fn read(disk: &dyn Disk, data_dir: &Path) -> Result<Option<Self>, String> {
        let path = data_dir.join(NODE);
        let at = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
        match read_file(disk, &path) {
            Ok(bytes) => {
                let read: Self = serde_json::from_slice(&bytes).map_err(|error| at(&error))?;
                match read.checksum {
                    Some(checksum) if checksum != read.sum() => {
                        Err(at(&"is damaged: copy it back from a backup of this node"))
                    }
                    _ => Ok(Some(read)),
                }
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(at(&error)),
        }
    }

    /// Records the node's numbers, and whether it founds its cluster.
    pub(crate) fn update(
        &mut self,
        disk: &dyn Disk,
        data_dir: &Path,
        NodeNumber { cluster, node }: NodeNumber,
        is_founding: bool,
    ) -> Result<(), String> {
        if (self.node, self.cluster, self.is_founding) == (Some(node), cluster, is_founding) {
            return Ok(());
        }
        (self.node, self.cluster, self.is_founding) = (Some(node), cluster, is_founding);
        self.write(disk, &data_dir.join(NODE))
    }

    fn sum(&self) -> u64 {
        let node = self.node.map_or(0, |node| node.0);
        hash_bytes(format!("{} {node} {}", self.identity, self.cluster).as_bytes())
    }

    fn write(&self, disk: &dyn Disk, path: &Path) -> Result<(), String> {
        let at = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
        let checked = Self { checksum: Some(self.sum()), ..self.clone() };
        let bytes = serde_json::to_vec(&checked).map_err(|error| at(&error))?;
        replace_file(disk, path, &bytes).map_err(|error| at(&error))
    }
}

/// Moves the data of a removed node into `removed/N`, which leaves an empty node. Returns that path.
pub(super) fn put_aside(disk: &dyn Disk, data_dir: &Path) -> std::io::Result<std::path::PathBuf> {
    let removed = data_dir.join(REMOVED);
    disk.make_folders(&removed)?;
    let numbers = disk.list(&removed)?.into_iter().filter_map(|name| name.parse::<u32>().ok());
    let target = removed.join((u64::from(numbers.max().unwrap_or(0)) + 1).to_string());
    disk.make_folders(&target)?;
    let is_own = |name: &String| {
        OWN_FILES.contains(&name.as_str()) || name.bytes().all(|byte| byte.is_ascii_digit())
    };
    let names: Vec<String> = disk.list(data_dir)?.into_iter().filter(is_own).collect();
    // The identity goes last: after a crash the node is refused again, and moves the rest.
    for name in names.iter().map(String::as_str).chain([NODE]) {
        disk.rename(&data_dir.join(name), &target.join(name))?;
        disk.sync_folder(&target)?;
        disk.sync_folder(data_dir)?;
    }
    Ok(target)
}

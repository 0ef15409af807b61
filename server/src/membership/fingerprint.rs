//! Recognizes that a node of a cluster starts on a copy of its data directory.
//!
//! A file holds the fingerprint of the directory in which it was written, so it is wrong in a copy.
//! It is renewed only once the node has caught up, because the node may restart before that.
// FORMAT: docs/formats/data_directory.md, v1

use std::io::{ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster::Cluster;
use model::NodeId;
use tskv::disk::{Disk, OsDisk, read_file, replace_file};

use crate::catalog::FOLDER;

const FILE: &str = "fingerprint";
/// The word by which the operator says that a copy lacks nothing.
const DECLARED_CURRENT: &[u8] = b"current";

/// Returns whether the directory of a node is a copy. One without the file gets it.
pub(super) fn is_copy(disk: &dyn Disk, data_dir: &Path, node: Option<NodeId>) -> Result<bool> {
    let (path, own) = (data_dir.join(FILE), line(data_dir)?);
    let is_copy = match read_file(disk, &path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let original = node.and_then(|node| noted_in_catalog(data_dir, node));
            replace_file(disk, &path, original.as_ref().unwrap_or(&own).as_bytes())?;
            original.is_some_and(|original| original != own)
        }
        Ok(recorded) if recorded.trim_ascii() == DECLARED_CURRENT => {
            return record(disk, data_dir).map(|()| false);
        }
        recorded => recorded? != own.as_bytes(),
    };
    if is_copy {
        tracing::warn!(
            "the data directory is a copy: this node waits for most of the other replicas, and \
             does not vote until it has caught up with them"
        );
    }
    Ok(is_copy)
}

/// Makes a copy the original once all its replicas have caught up.
pub(crate) async fn adopt_copy(cluster: Arc<Cluster>, data_dir: PathBuf) {
    cluster::catch_up_restored(&cluster).await;
    let recorded = tokio::task::spawn_blocking(move || record(&OsDisk, &data_dir)).await;
    match recorded.map_err(std::io::Error::other).and_then(|recorded| recorded) {
        Ok(()) => tracing::info!("the copy of the data directory has caught up"),
        Err(error) => tracing::warn!(%error, "the next start takes the directory for a copy again"),
    }
}

/// Release 0.4.0 has no such file, but its catalog may have noted the fingerprint.
fn noted_in_catalog(data_dir: &Path, node: NodeId) -> Option<String> {
    let catalog = meta::read_catalog(&data_dir.join(FOLDER)).ok()?;
    Some(format!("{}\n", catalog.data_directory(node)?.fingerprint))
}

fn record(disk: &dyn Disk, data_dir: &Path) -> Result<()> {
    replace_file(disk, &data_dir.join(FILE), line(data_dir)?.as_bytes())
}

fn line(data_dir: &Path) -> Result<String> {
    Ok(format!("{}\n", query::data_directory(data_dir)?.fingerprint))
}

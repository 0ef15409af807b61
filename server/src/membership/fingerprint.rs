//! Recognizes that a node of a cluster starts on a copy of its data directory.
//!
//! A file holds its own creation time, so it is wrong in a copy. The node replaces the file when it
//! starts, when it stops, and while its logs grow. So an older state that is restored over the
//! directory brings a wrong file too. If the node was killed before the file was replaced, the
//! restored logs still show it: they are older than their files.
//!
//! Invariant: a copy stays marked until it has caught up, because the node may restart before that.
// FORMAT: docs/formats/data_directory.md, v1

use std::fs::{File, Metadata};
use std::io::{ErrorKind, Result};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cluster::Cluster;
use model::NodeId;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tskv::disk::{Disk, OsDisk, read_file, replace_file};

use crate::catalog::FOLDER;

const FILE: &str = "fingerprint";
/// The word by which the operator says that a copy lacks nothing.
const DECLARED_CURRENT: &[u8] = b"current";
/// The content of the file while a copy has not caught up.
const MARKED_AS_COPY: &[u8] = b"copy";
/// The directories with the votes and entries that a node must not forget.
const LOGS: [&str; 2] = ["wal", FOLDER];
/// How often the file is replaced while the logs grow.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

/// The file `fingerprint` of a data directory.
pub(crate) struct Fingerprint {
    data_dir: PathBuf,
    /// Its lock is also held while the file is replaced.
    is_copy: Mutex<bool>,
}

impl Fingerprint {
    /// Finds out whether the directory of a node is a copy. It must run before the logs are opened.
    pub(super) fn check(data_dir: &Path, node: Option<NodeId>) -> Result<Self> {
        let path = data_dir.join(FILE);
        let recorded = match read_file(&OsDisk, &path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            recorded => Some(recorded?),
        };
        let recorded = recorded.as_deref().map(<[u8]>::trim_ascii);
        // Releases up to 0.5.0 record the creation of the file `format`.
        let of_directory = creation_of(&data_dir.join("format").metadata()?);
        let is_copy = match recorded {
            None => node
                .and_then(|node| noted_in_catalog(data_dir, node))
                .is_some_and(|original| original != of_directory),
            Some(DECLARED_CURRENT) => false,
            Some(recorded) => {
                let file = path.metadata()?;
                let originals = [creation_of(&file), of_directory];
                !originals.iter().any(|original| original.as_bytes() == recorded)
                    || has_restored_log(data_dir, &file)
            }
        };
        let fingerprint = Self { data_dir: data_dir.to_owned(), is_copy: Mutex::new(is_copy) };
        if is_copy {
            tracing::warn!(
                "the data directory is a copy: this node waits for most of the other replicas, and \
                 does not vote until it has caught up with them"
            );
        }
        if is_copy && recorded != Some(MARKED_AS_COPY) {
            replace_file(&OsDisk, &path, MARKED_AS_COPY)?;
        }
        fingerprint.renew();
        Ok(fingerprint)
    }

    /// Returns whether the directory is a copy that has not caught up.
    pub(super) fn is_copy(&self) -> bool {
        *self.is_copy.lock()
    }

    /// Makes a copy the original once all its replicas have caught up. Then replaces the file
    /// whenever the logs have grown, until the future is dropped.
    pub(crate) async fn keep_current(self: Arc<Self>, cluster: &Cluster) {
        if self.is_copy() {
            cluster::catch_up_restored(cluster).await;
            *self.is_copy.lock() = false;
            Arc::clone(&self).renew_in_background().await;
            tracing::info!("the copy of the data directory has caught up");
        }
        let mut last_write = None;
        loop {
            let data_dir = self.data_dir.clone();
            let newest = move || log_files(&data_dir).filter_map(|it| it.modified().ok()).max();
            let newest = spawn_blocking(newest).await.ok().flatten();
            if last_write.replace(newest).is_some_and(|last| last != newest) {
                Arc::clone(&self).renew_in_background().await;
            }
            tokio::time::sleep(RENEWAL_INTERVAL).await;
        }
    }

    /// Replaces the file on a thread that may block.
    pub(super) async fn renew_in_background(self: Arc<Self>) {
        if let Err(error) = spawn_blocking(move || self.renew()).await {
            tracing::debug!(%error, "the file fingerprint stays as it is");
        }
    }

    /// Replaces the file, unless it marks a copy. A full disk must not stop the node.
    fn renew(&self) {
        let is_copy = self.is_copy.lock();
        if !*is_copy && let Err(error) = replace(&self.data_dir) {
            tracing::warn!(%error, "the file fingerprint in the data directory was not replaced");
        }
    }
}

/// Replaces the file by one that holds its own creation time. A crash leaves the old or the new one.
fn replace(data_dir: &Path) -> Result<()> {
    let path = data_dir.join(FILE);
    let fresh = path.with_extension("new");
    match OsDisk.remove(&fresh) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let file = OsDisk.create(&fresh)?;
    file.write_at(0, format!("{}\n", creation_of(&fresh.metadata()?)).as_bytes())?;
    // rsync skips a file that has the same size and was modified in the same second.
    let previous = path.metadata().and_then(|old| old.modified()).unwrap_or(UNIX_EPOCH);
    let modified = fresh.metadata()?.modified()?.max(previous + Duration::from_secs(1));
    File::options().write(true).open(&fresh)?.set_modified(modified)?;
    file.sync()?;
    OsDisk.rename(&fresh, &path)?;
    OsDisk.sync_folder(data_dir)
}

/// Returns the creation time of a file in nanoseconds, or else its inode.
fn creation_of(file: &Metadata) -> String {
    let created = file.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    created.map_or(file.ino().into(), |time| time.as_nanos()).to_string()
}

/// Returns whether a log file with content from before its own creation is newer than the fingerprint.
fn has_restored_log(data_dir: &Path, fingerprint: &Metadata) -> bool {
    let is_restored = |file: Metadata| -> Result<bool> {
        let created: SystemTime = file.created()?;
        Ok(file.modified()? < created && created >= fingerprint.created()?)
    };
    log_files(data_dir).any(|file| is_restored(file).unwrap_or(false))
}

fn log_files(data_dir: &Path) -> impl Iterator<Item = Metadata> {
    let entries =
        LOGS.into_iter().flat_map(|name| std::fs::read_dir(data_dir.join(name))).flatten();
    entries.filter_map(|entry| entry.ok()?.metadata().ok()).filter(Metadata::is_file)
}

/// Release 0.4.0 has no such file, but its catalog may have noted the fingerprint.
fn noted_in_catalog(data_dir: &Path, node: NodeId) -> Option<String> {
    let catalog = meta::read_catalog(&data_dir.join(FOLDER)).ok()?;
    Some(catalog.data_directory(node)?.fingerprint.to_string())
}

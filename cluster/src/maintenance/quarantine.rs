//! Vnodes that the catalog does not know and has not dropped: it lost its newest part, or an older one was restored. What they
//! hold is put aside, never removed.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::VnodeId;
use tskv::disk::Disk;
use tskv::wal::{Wal, WalConfig, WalWriter};

use crate::Cluster;
use crate::error::{Error, Result};

/// The folder in the data directory.
const FOLDER: &str = "quarantine";

impl Cluster {
    /// Copies the log entries of lost vnodes into a log of their own, then takes them out of the node's.
    pub(crate) async fn put_logs_aside(&self, lost: &[VnodeId]) -> Result<()> {
        if lost.is_empty() {
            return Ok(());
        }
        let root = self.config.data_dir.join(FOLDER);
        let disk = Arc::clone(&self.disk);
        let config = WalConfig { writer: WalWriter::Caller, ..self.config.wal.clone() };
        let opened = tokio::task::spawn_blocking(move || {
            let folder = unused(&*disk, &root, "wal").map_err(Error::internal)?;
            let aside = Wal::open(Arc::clone(&disk), &folder, &config)?;
            Ok::<_, Error>((folder, aside))
        });
        let (folder, aside) = opened.await.map_err(Error::internal)??;
        for vnode in lost {
            self.wal.log(*vnode).copy_to(&aside.log(*vnode)).await?;
            tracing::error!(
                %vnode, folder = %folder.display(),
                "the catalog has lost a vnode: the rows that only its log holds are put aside"
            );
        }
        aside.close().await;
        for vnode in lost {
            self.wal.forget(*vnode).await?;
        }
        Ok(())
    }
}

/// Moves the folder of a lost vnode away; blocks on the disk.
pub(crate) fn put_folder_aside(
    disk: &dyn Disk,
    data_dir: &Path,
    folder: &Path,
) -> std::io::Result<()> {
    let within = folder.strip_prefix(data_dir).map_err(std::io::Error::other)?;
    let (above, name) = (within.parent(), within.file_name().unwrap_or_default());
    let above = data_dir.join(FOLDER).join(above.unwrap_or(Path::new("")));
    disk.make_folders(&above)?;
    let kept = unused(disk, &above, &name.to_string_lossy())?;
    disk.rename(folder, &kept)?;
    disk.sync_folder(&above)?;
    if let Some(before) = folder.parent() {
        disk.sync_folder(before)?;
    }
    tracing::error!(
        folder = %folder.display(), kept = %kept.display(),
        "the catalog has lost a vnode: its files are put aside"
    );
    Ok(())
}

/// Returns a path in the quarantine that nothing has, and makes its folder.
pub(crate) fn place(disk: &dyn Disk, data_dir: &Path, name: &str) -> std::io::Result<PathBuf> {
    let root = data_dir.join(FOLDER);
    disk.make_folders(&root)?;
    unused(disk, &root, name)
}

/// Returns a path in `folder` that nothing has: `name`, or that and a number.
fn unused(disk: &dyn Disk, folder: &Path, name: &str) -> std::io::Result<PathBuf> {
    let names = match disk.list(folder) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        other => other?,
    };
    let mut wanted = name.to_owned();
    let mut number = 1;
    while names.contains(&wanted) {
        number += 1;
        wanted = format!("{name}.{number}");
    }
    Ok(folder.join(wanted))
}

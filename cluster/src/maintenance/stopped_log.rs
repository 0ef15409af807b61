//! The log of a node that is stopped: rows that no file holds yet, and what can be saved of a damaged log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{NodeId, VnodeId};
use tskv::disk::Disk;
use tskv::inspect::CommandSummary;
use tskv::wal::{Covered, LogDamage, LostEntries, ReadableLog, Wal, WalConfig};

use crate::error::{Error, Result};
use crate::maintenance::disk_space::segment_bytes;
use crate::replicas::replica_set::VnodeLogStore;
use crate::{maintenance::quarantine, replicas::lost_entries};

/// The folder in the data directory in which the new log is written.
pub(crate) const REPAIRED: &str = "wal.repaired";
/// What the damaged one is called in the quarantine.
const DAMAGED: &str = "damaged_wal";

/// The log of a stopped node, as far as it can be read.
#[derive(Debug)]
pub struct StoppedLog {
    disk: Arc<dyn Disk>,
    data_dir: PathBuf,
    log: ReadableLog,
    /// Up to where the files of vnodes hold the log.
    covered: BTreeMap<VnodeId, Covered>,
    folders: BTreeMap<VnodeId, PathBuf>,
}

impl StoppedLog {
    /// Reads the log of a data directory; `None` if there is none.
    ///
    /// # Errors
    /// What the disk says.
    pub fn read(disk: Arc<dyn Disk>, data_dir: &Path) -> Result<Option<Self>> {
        let folder = data_dir.join(tskv::wal::FOLDER);
        if disk.list(&folder).is_err() {
            return Ok(None);
        }
        let log = ReadableLog::read(&*disk, &folder)?;
        let flushed = tskv::inspect::flushed(&*disk, data_dir)?;
        let folders = flushed.iter().map(|(vnode, folder, _)| (*vnode, folder.clone())).collect();
        let covered = flushed.into_iter().filter_map(|(vnode, _, progress)| {
            let last = replication::last_entry_of(&progress.raft_state).ok()??;
            Some((vnode, last))
        });
        let covered = covered.collect();
        Ok(Some(Self { disk, data_dir: data_dir.to_path_buf(), log, covered, folders }))
    }

    fn covered(&self, vnode: VnodeId) -> Option<u64> {
        self.covered.get(&vnode).map(|(upto, _)| *upto)
    }

    /// Returns what cannot be read.
    pub fn damages(&self) -> &[LogDamage] {
        self.log.damages()
    }

    /// Returns which vnodes are known to have lost entries, and whether others may have lost their newest.
    pub fn lost(&self) -> (Vec<LostEntries>, bool) {
        let covered = |vnode| self.covered(vnode);
        (self.log.lost(covered), self.log.may_lack_more(covered))
    }

    /// Counts the rows of each vnode that are written, and in no file yet. Rows that replace one another count each.
    ///
    /// # Errors
    /// A log that cannot be read.
    pub fn rows(&self) -> Result<BTreeMap<VnodeId, u64>> {
        let mut rows = BTreeMap::new();
        for vnode in self.log.vnodes() {
            for entry in self.log.entries(vnode, self.covered(vnode)) {
                for command in replication::commands_of(&entry?).map_err(Error::internal)? {
                    let written = tskv::rows_written(&command).map_err(Error::internal)?;
                    let count: usize = written.iter().map(model::Points::rows).sum();
                    *rows.entry(vnode).or_default() += count as u64;
                }
            }
        }
        rows.retain(|_, count| *count > 0);
        Ok(rows)
    }

    /// Summarizes the commands of a vnode that no file holds yet.
    pub(crate) fn commands(&self, vnode: VnodeId) -> Result<Vec<CommandSummary>> {
        let mut summaries = Vec::new();
        for entry in self.log.entries(vnode, self.covered(vnode)) {
            for command in replication::commands_of(&entry?).map_err(Error::internal)? {
                summaries.push(tskv::inspect::command(&command)?);
            }
        }
        Ok(summaries)
    }

    /// Returns when the files of a vnode last changed, if it has any.
    pub(crate) fn flushed_ns(&self, vnode: VnodeId) -> Option<i64> {
        let modified =
            self.folders.get(&vnode)?.join("summary").metadata().ok()?.modified().ok()?;
        i64::try_from(modified.duration_since(std::time::UNIX_EPOCH).ok()?.as_nanos()).ok()
    }

    /// Makes each of these vnodes the only voter of its group, on the node with this number.
    pub(crate) async fn force_sole_voters(&self, vnodes: &[VnodeId], node: NodeId) -> Result<()> {
        let mut config = WalConfig::default();
        config.segment_bytes = segment_bytes(&*self.disk, &self.data_dir, config.segment_bytes);
        let wal =
            Wal::open(Arc::clone(&self.disk), &self.data_dir.join(tskv::wal::FOLDER), &config)?;
        for vnode in vnodes {
            let flushed = self.covered.get(vnode).map(|(_, log_id)| &log_id[..]);
            replication::force_sole_voter(&VnodeLogStore(wal.log(*vnode)), flushed, vnode.0, node)
                .await
                .map_err(Error::internal)?;
        }
        wal.close().await;
        Ok(())
    }

    /// Puts a log of all that can be applied in the place of this one, which is moved to the quarantine. Returns where it
    /// is now.
    ///
    /// # Errors
    /// What the disk says: the log is then as it was.
    pub async fn cut(&self) -> Result<PathBuf> {
        let folder = self.data_dir.join(tskv::wal::FOLDER);
        let fresh = self.data_dir.join(REPAIRED);
        // Of a repair that failed.
        self.disk.remove_folder(&fresh).map_err(Error::internal)?;
        let covered = |vnode| self.covered.get(&vnode).cloned();
        self.log.write_to(&self.disk, &fresh, covered).await?;
        let (lost, others_may) = self.lost();
        let lost: BTreeSet<VnodeId> = lost.iter().map(|one| one.vnode).collect();
        // Before the new log is in use: these vnodes must not vote.
        lost_entries::note(&*self.disk, &self.data_dir, (!others_may).then_some(lost))
            .map_err(Error::internal)?;
        let kept =
            quarantine::place(&*self.disk, &self.data_dir, DAMAGED).map_err(Error::internal)?;
        self.disk.rename(&folder, &kept).map_err(Error::internal)?;
        self.disk.rename(&fresh, &folder).map_err(Error::internal)?;
        self.disk.sync_folder(&self.data_dir).map_err(Error::internal)?;
        Ok(kept)
    }
}

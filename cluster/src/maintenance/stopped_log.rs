//! The log of a node that is stopped: rows that no file holds yet, and what can be saved of a damaged log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::VnodeId;
use tskv::disk::Disk;
use tskv::wal::{Covered, LogDamage, LostEntries, ReadableLog};

use crate::error::{Error, Result};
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
        let flushed = tskv::inspect::flushed(&*disk, data_dir)?.into_iter();
        let covered = flushed.filter_map(|(vnode, _, progress)| {
            let last = replication::last_entry_of(&progress.raft_state).ok()??;
            Some((vnode, last))
        });
        let covered = covered.collect();
        Ok(Some(Self { disk, data_dir: data_dir.to_path_buf(), log, covered }))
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

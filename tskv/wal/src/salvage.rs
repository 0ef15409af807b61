//! What a damaged log still holds of each vnode, and a new log made of it.
//!
//! Entries can be applied only one after another. So a vnode keeps those up to the first that is missing; entries that
//! its files hold already are left out.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use model::VnodeId;

use crate::format::Record;
use crate::readable::{Found, LogDamage, read_all};
use crate::recovery::open_files;
use crate::segments::{Position, path_of, read_entry};
use crate::{BATCH_BYTES_MAX, VnodeLog, Wal, WalConfig, WalWriter, awaited, stopped};
use disk::error::{Error, Result};
use disk::{Disk, DiskFile};

/// The last entry that the files of a vnode hold: its index and its log id.
pub type Covered = (u64, Bytes);

/// A log, as far as it can be read.
pub struct ReadableLog {
    files: BTreeMap<u64, Arc<dyn DiskFile>>,
    folder: std::path::PathBuf,
    damages: Vec<LogDamage>,
    vnodes: BTreeMap<VnodeId, Records>,
}

/// What the log of a vnode holds.
#[derive(Default)]
struct Records {
    vote: Option<Bytes>,
    purged: Option<Covered>,
    entries: BTreeMap<u64, Position>,
}

/// Entries that a vnode has lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostEntries {
    /// The vnode.
    pub vnode: VnodeId,
    /// The first that is missing.
    pub from: u64,
    /// How many come after it that can be read, but not be applied.
    pub after: usize,
}

impl std::fmt::Debug for ReadableLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReadableLog").field("folder", &self.folder).finish_non_exhaustive()
    }
}

impl Records {
    fn replay(&mut self, record: Record, position: Position) {
        match record {
            Record::Entry { index, .. } => {
                drop(self.entries.split_off(&index));
                self.entries.insert(index, position);
            }
            Record::Vote { vote, .. } => self.vote = Some(vote),
            Record::Truncate { from, .. } => drop(self.entries.split_off(&from)),
            Record::Purge { upto, log_id, .. } => {
                self.entries = self.entries.split_off(&upto.saturating_add(1));
                if self.purged.as_ref().is_none_or(|(before, _)| *before < upto) {
                    self.purged = Some((upto, log_id));
                }
            }
            Record::Forget { .. } => *self = Self::default(),
            // It is found out again.
            Record::Committed { .. } => {}
        }
    }

    /// Returns the entry that comes after all that files hold.
    fn first(&self, covered: Option<u64>) -> u64 {
        let purged = self.purged.as_ref().map(|(upto, _)| *upto);
        purged.max(covered).map_or(0, |upto| upto.saturating_add(1))
    }

    /// Returns the entries that can be applied, in order.
    fn usable(&self, covered: Option<u64>) -> Vec<(u64, Position)> {
        let first = self.first(covered);
        let entries = (first..).zip(self.entries.range(first..));
        let follow = entries.take_while(|(expected, (index, _))| expected == *index);
        follow.map(|(index, (_, position))| (index, *position)).collect()
    }
}

impl ReadableLog {
    /// Reads a log.
    ///
    /// # Errors
    /// What the disk says of the folder.
    pub fn read(disk: &dyn Disk, folder: &Path) -> Result<Self> {
        let mut damages = Vec::new();
        let mut vnodes = BTreeMap::<VnodeId, Records>::new();
        read_all(disk, folder, &mut |found| match found {
            Found::Damage(damage) => damages.push(damage),
            Found::Record(record, position, _) => {
                vnodes.entry(record.vnode()).or_default().replay(record, position);
            }
        })?;
        let files = open_files(disk, folder)?;
        Ok(Self { files, folder: folder.to_path_buf(), damages, vnodes })
    }

    /// Returns what cannot be read.
    pub fn damages(&self) -> &[LogDamage] {
        &self.damages
    }

    /// Returns the vnodes that the log has records of.
    pub fn vnodes(&self) -> impl Iterator<Item = VnodeId> {
        self.vnodes.keys().copied()
    }

    /// Returns which vnodes are known to have lost entries. `covered` tells up to which index their files hold all.
    pub fn lost(&self, covered: impl Fn(VnodeId) -> Option<u64>) -> Vec<LostEntries> {
        let lost = self.vnodes.iter().filter_map(|(vnode, records)| {
            let covered = covered(*vnode);
            let from = records.first(covered) + records.usable(covered).len() as u64;
            let after = records.entries.range(from..).count();
            let is_named = self.damages.iter().any(|one| one.entry == Some((*vnode, from)));
            (after > 0 || is_named).then_some(LostEntries { vnode: *vnode, from, after })
        });
        lost.collect()
    }

    /// Returns whether other vnodes than [`Self::lost`] tells may have lost their newest entries: not all that is
    /// damaged is known to be an entry that was lost, or replaced since.
    pub fn may_lack_more(&self, covered: impl Fn(VnodeId) -> Option<u64>) -> bool {
        let lost = self.lost(&covered);
        !self.damages.iter().all(|damage| {
            damage.entry.is_some_and(|(vnode, index)| {
                let records = self.vnodes.get(&vnode);
                let is_there = records.is_some_and(|records| {
                    index < records.first(covered(vnode)) || records.entries.contains_key(&index)
                });
                is_there || lost.iter().any(|one| one.vnode == vnode && one.from == index)
            })
        })
    }

    /// Returns the entries of a vnode that can be applied and that no file holds.
    pub fn entries(
        &self,
        vnode: VnodeId,
        covered: Option<u64>,
    ) -> impl Iterator<Item = Result<Bytes>> {
        let usable = self.vnodes.get(&vnode).map(|records| records.usable(covered));
        usable.unwrap_or_default().into_iter().map(move |(_, at)| self.payload(at))
    }

    fn payload(&self, at: Position) -> Result<Bytes> {
        let path = path_of(&self.folder, at.segment);
        let file = self.files.get(&at.segment);
        let file = file.ok_or_else(|| Error::corrupt(&path, 0, "segment is gone"))?;
        read_entry(&path, &**file, at)
    }

    /// Writes a log that opens into a folder that is not there yet.
    ///
    /// # Errors
    /// What the disk says.
    pub async fn write_to(
        &self,
        disk: &Arc<dyn Disk>,
        folder: &Path,
        covered: impl Fn(VnodeId) -> Option<Covered>,
    ) -> Result<()> {
        let sizes = self.files.values().filter_map(|file| file.size().ok());
        let segment_bytes = sizes.max().unwrap_or(WalConfig::default().segment_bytes);
        let config = WalConfig { segment_bytes, writer: WalWriter::Caller, ..WalConfig::default() };
        let fresh = Wal::open(Arc::clone(disk), folder, &config)?;
        for (vnode, records) in &self.vnodes {
            let held = records.purged.clone().max(covered(*vnode));
            let usable = records.usable(held.as_ref().map(|(upto, _)| *upto));
            if held.is_none() && usable.is_empty() {
                // Nothing is left of it: it begins anew.
                continue;
            }
            let log = fresh.log(*vnode);
            if let Some(vote) = &records.vote {
                log.save_vote(vote.clone()).await?;
            }
            if let Some((upto, log_id)) = held {
                log.purge(upto, log_id).await?;
            }
            self.copy(&usable, &log).await?;
        }
        fresh.close().await;
        Ok(())
    }

    async fn copy(&self, entries: &[(u64, Position)], to: &VnodeLog) -> Result<()> {
        let (mut piece, mut bytes) = (Vec::new(), 0);
        for (at, (index, position)) in entries.iter().enumerate() {
            let payload = self.payload(*position)?;
            bytes += payload.len();
            piece.push((*index, payload));
            if bytes < BATCH_BYTES_MAX && at + 1 < entries.len() {
                continue;
            }
            let (done, outcome) = awaited();
            to.append(std::mem::take(&mut piece), done).await;
            outcome.await.unwrap_or_else(|_| Err(stopped()))?;
            to.evict(*index);
            bytes = 0;
        }
        Ok(())
    }
}

//! Free space on the disk. New rows are refused while there is still enough for the next segment of the log and for
//! the rows in memory, so that reads, deletes, flushes and compactions go on.
//!
//! A vnode that cannot be flushed would stop its group. If other programs fill the disk, deletes and compactions use
//! the space of a reserve file, which is created again once there is space.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use model::VnodeId;
use parking_lot::Mutex;
use tokio::time::Instant;
use tskv::disk::Disk;
use tskv::{CommitStep, commit_step};

use crate::Cluster;
use crate::error::{Error, Result};

/// The file in reserve.
const RESERVE: &str = "reserve";
/// It takes no more than this share of the disk.
const SHARE: u64 = 100;
/// Nor does a segment of the log take more than this share: there are two of them before the first row is written.
const SEGMENT_SHARE: u64 = 16;
/// The smallest segment.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;
/// A start needs no more than this.
const START_BYTES: u64 = 64 << 20;
/// A disk is filling if less than this share of it is free, and less than [`FILLING_BYTES`].
const FILLING_SHARE: u64 = 10;
const FILLING_BYTES: u64 = 10 << 30;
/// A measurement of the free space is reused for so long, but only if it leaves [`MARGIN_BYTES`] to spare. That is more
/// than a disk can write meanwhile. A disk with less room is measured for each write.
const MEASUREMENT_AGE_MAX: Duration = Duration::from_millis(100);
const MARGIN_BYTES: u64 = 2 << 30;
/// A `prepare` of this size needs room for all prepared rows too.
const COUNTED_PREPARE_BYTES_MIN: usize = 64 << 10;

/// What a node knows of the room on its disk.
#[derive(Debug)]
pub(crate) struct DiskSpace {
    folder: PathBuf,
    disk: Arc<dyn Disk>,
    reserve_max: u64,
    /// Whether rows were refused last, so that each change is said once.
    is_full: AtomicBool,
    /// The bytes of the last rows if they were refused, else 0.
    refused_bytes: AtomicUsize,
    has_reserve: AtomicBool,
    /// Bytes of the rows that were admitted and are not in a memcache yet.
    arriving_bytes: AtomicUsize,
    last_measurement: Mutex<Option<Measurement>>,
    /// Held during a flush, whose rows count twice meanwhile: as rows in memory and as used space.
    pub(crate) flushing: tokio::sync::Mutex<()>,
}

/// The free space at some moment, less what a missing reserve will take.
#[derive(Clone, Copy, Debug)]
struct Measurement {
    time: Instant,
    usable_bytes: u64,
}

impl Measurement {
    /// Returns whether the disk can be taken to have room for so many bytes without another measurement.
    fn shows_room_for(self, bytes: u64, now: Instant) -> bool {
        now < self.time + MEASUREMENT_AGE_MAX
            && self.usable_bytes >= bytes.saturating_add(MARGIN_BYTES)
    }
}

/// Counts rows as arriving until it is dropped.
pub(crate) struct Arriving<'a> {
    space: &'a DiskSpace,
    bytes: usize,
}

impl Drop for Arriving<'_> {
    fn drop(&mut self) {
        self.space.arriving_bytes.fetch_sub(self.bytes, Ordering::AcqRel);
    }
}

/// Gives the reserve to a node that starts on a full disk. The start writes to the catalog and begins a segment of the log.
pub fn make_room_to_start(disk: &dyn Disk, folder: &Path) {
    if disk.space(folder).is_some_and(|(free, _)| free < START_BYTES)
        && disk.remove(&folder.join(RESERVE)).is_ok()
    {
        tracing::warn!("the disk is nearly full: the start uses its reserve");
    }
}

/// Returns the size of the log's segments: the one that is wanted, or less on a small disk.
pub(crate) fn segment_bytes(disk: &dyn Disk, folder: &Path, wanted: u64) -> u64 {
    let most = disk.space(folder).map_or(u64::MAX, |(_, size)| size / SEGMENT_SHARE);
    wanted.min(most.max(SEGMENT_BYTES_MIN))
}

impl DiskSpace {
    pub(crate) fn new(folder: PathBuf, disk: Arc<dyn Disk>, reserve_max: u64) -> Self {
        let has_reserve = AtomicBool::new(disk.open(&folder.join(RESERVE)).is_ok());
        let (is_full, refused_bytes, arriving_bytes, flushing) = Default::default();
        Self {
            folder,
            disk,
            reserve_max,
            is_full,
            refused_bytes,
            has_reserve,
            arriving_bytes,
            last_measurement: Mutex::new(None),
            flushing,
        }
    }

    /// Returns whether the disk is full and a flush of so many bytes can help: it frees segments of the log.
    pub(crate) fn gains_by_flush(&self, bytes: usize) -> bool {
        self.is_full.load(Ordering::Acquire) && bytes as u64 >= SEGMENT_BYTES_MIN
    }

    /// Returns whether the disk is full or soon may be, so that nothing is kept that is not needed.
    pub(crate) fn is_filling(&self) -> bool {
        let is_short = |(free, size): (u64, u64)| free < FILLING_BYTES.min(size / FILLING_SHARE);
        self.is_full.load(Ordering::Acquire) || self.disk.space(&self.folder).is_some_and(is_short)
    }

    /// Returns the free bytes. A disk that does not say has no limit.
    pub(super) fn free_bytes(&self) -> u64 {
        self.disk.space(&self.folder).map_or(u64::MAX, |(free, _)| free)
    }

    /// Returns whether the last rows were refused.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Acquire)
    }

    fn reserve(&self, size: u64) -> u64 {
        self.reserve_max.min(size / SHARE)
    }

    /// Returns the free bytes if they are fewer than these and the reserve.
    fn lacks(&self, bytes: u64) -> Option<u64> {
        let now = Instant::now();
        if self.last_measurement.lock().is_some_and(|last| last.shows_room_for(bytes, now)) {
            return None;
        }
        let (free, size) = self.disk.space(&self.folder)?;
        let held = if self.has_reserve.load(Ordering::Acquire) { 0 } else { self.reserve(size) };
        let usable_bytes = free.saturating_sub(held);
        *self.last_measurement.lock() = Some(Measurement { time: now, usable_bytes });
        (free < held + bytes).then_some(free)
    }

    fn full(&self, free: u64) -> Error {
        Error::DiskFull { folder: self.folder.clone(), free_mib: free >> 20 }
    }

    /// Makes the reserve again where there is space for twice as much.
    pub(crate) fn keep_reserve(&self) {
        let Some((free, size)) = self.disk.space(&self.folder) else { return };
        let wanted = self.reserve(size);
        if wanted == 0 || self.has_reserve.load(Ordering::Acquire) || free < 2 * wanted {
            return;
        }
        let path = self.folder.join(RESERVE);
        let made = self.disk.create(&path).and_then(|file| file.allocate(wanted));
        match made {
            Ok(()) => self.has_reserve.store(true, Ordering::Release),
            Err(error) => {
                tracing::debug!(%error, "no bytes are in reserve");
                self.let_go();
            }
        }
    }

    /// Gives the bytes in reserve back.
    fn let_go(&self) {
        self.has_reserve.store(false, Ordering::Release);
        if let Err(error) = self.disk.remove(&self.folder.join(RESERVE)) {
            tracing::debug!(%error, "the reserve is gone already");
        }
    }
}

impl Cluster {
    /// Refuses rows if the disk has no room for them, for the rows in memory or on their way there, and for the next
    /// segment of the log: the log may begin it with these rows, and what frees space would lack it.
    ///
    /// # Errors
    /// `DiskFull`.
    pub(crate) fn admit_rows(&self, bytes: usize) -> Result<Arriving<'_>> {
        self.admit_beside(bytes, 0)
    }

    /// Does the same beside prepared rows, which nothing can refuse when they are resolved.
    fn admit_beside(&self, bytes: usize, prepared_bytes: usize) -> Result<Arriving<'_>> {
        let arriving = Arriving { space: &self.space, bytes };
        let bytes =
            self.space.arriving_bytes.fetch_add(bytes, Ordering::AcqRel) + bytes + prepared_bytes;
        // Twice: rows that are longer than a segment make it larger, and then they are in memory.
        let wanted = (self.gauge.bytes() + 2 * bytes) as u64 + self.config.wal.segment_bytes;
        let lacks = self.space.lacks(wanted);
        self.space.refused_bytes.store(lacks.map_or(0, |_| bytes), Ordering::Relaxed);
        if self.space.is_full.swap(lacks.is_some(), Ordering::AcqRel) != lacks.is_some() {
            match lacks {
                Some(free) => {
                    self.signals.flush_wanted();
                    let free_mib = free >> 20;
                    tracing::error!(
                        free_mib,
                        "the disk is full: rows are refused until there is space"
                    );
                }
                None => {
                    tracing::info!("the disk has space again: rows are taken")
                }
            }
        }
        lacks.map_or(Ok(arriving), |free| Err(self.space.full(free)))
    }

    /// Refuses a command for which the disk or the log has no room.
    pub(crate) fn admit_command(&self, command: &[u8]) -> Result<Option<Arriving<'_>>> {
        let arriving = if tskv::adds_rows(command) {
            Some(self.admit_beside(command.len(), self.prepared_bytes_with(command))?)
        } else {
            self.make_room();
            None
        };
        self.wal.admit()?;
        Ok(arriving)
    }

    /// Returns the bytes that are prepared on this node after a large `prepare`. Any other command is spared the count.
    fn prepared_bytes_with(&self, command: &[u8]) -> usize {
        if command.len() < COUNTED_PREPARE_BYTES_MIN
            || commit_step(command) != Some(CommitStep::Prepare)
        {
            return 0;
        }
        let open = self.vnodes.open_now();
        open.iter().map(|(_, hosted)| hosted.replica.vnode.prepared_bytes()).sum::<usize>()
            + command.len()
    }

    /// Returns whether there is no room for any rows, or still none for those that were refused last.
    pub(crate) fn would_refuse_rows(&self) -> bool {
        let refused = self.space.refused_bytes.load(Ordering::Relaxed) as u64;
        !self.has_room_to_compact(2 * refused + 1) || self.wal.admit().is_err()
    }

    /// Returns whether a compaction can write so many bytes and leave the room that rows in memory and the log need.
    pub fn has_room_to_compact(&self, bytes: u64) -> bool {
        bytes == 0
            || self
                .space
                .lacks(bytes + self.gauge.bytes() as u64 + self.config.wal.segment_bytes)
                .is_none()
    }

    /// Gives the reserve to what frees space, if there is no other.
    pub(crate) fn make_room(&self) {
        if self.space.lacks(self.gauge.bytes() as u64).is_some() {
            self.space.let_go();
        }
    }

    /// Refuses to flush a vnode whose rows the disk has no room for: one that fails stops its group.
    ///
    /// # Errors
    /// `DiskFull`.
    pub(crate) fn check_room_to_flush(&self, vnode: VnodeId, bytes: usize) -> Result<()> {
        let Some((free, _)) = self.disk_space() else { return Ok(()) };
        if free >= bytes as u64 {
            return Ok(());
        }
        tracing::debug!(%vnode, "it stays in memory: the disk is full");
        Err(self.space.full(free))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_measurement_with_room_to_spare_is_reused() {
        let time = Instant::now();
        let measurement = Measurement { time, usable_bytes: MARGIN_BYTES + 100 };
        assert!(measurement.shows_room_for(100, time + MEASUREMENT_AGE_MAX / 2));
        assert!(!measurement.shows_room_for(101, time));
        assert!(!measurement.shows_room_for(100, time + MEASUREMENT_AGE_MAX));
    }
}

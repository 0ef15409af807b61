//! The time that scans of window states have lost for want of a flush or a merge.
//!
//! Either is due once scans have lost as much time as it takes. So a vnode that nobody aggregates
//! writes nothing more, and one that dashboards ask soon answers as after a compaction.
//! Times are estimated from counts of rows instead of a clock, so that a simulation can repeat them.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::version::VersionFile;

/// The time to fold a row where it lies in memory.
pub(crate) const FOLDED_ROW_NS: u64 = 4;
/// The time to read a row out of several sources, and to fold it.
pub(crate) const MERGED_ROW_NS: u64 = 30;
/// The time to look into a row group, however few of its rows are wanted.
pub(crate) const OPENED_GROUP_NS: u64 = 50_000;
/// The time to make a file durable.
const NEW_FILE_NS: u64 = 10_000_000;
/// What an early flush adds for a byte of the memcache. It is little, because the flush would come anyway.
const FLUSHED_BYTE_NS: u64 = 1;
/// The time to rewrite a row in a merge.
const REWRITTEN_ROW_NS: u64 = 100;
/// The same for a byte, if that comes to more. A scan reads few columns of a wide row, and a merge all.
const REWRITTEN_BYTE_NS: u64 = 30;

/// The time that one scan has lost.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LostTime {
    /// To rows in memory.
    pub(crate) unflushed_ns: u64,
    /// To files without states, and to replaced and deleted rows of files.
    pub(crate) unmerged_ns: u64,
}

/// The time that all scans of a vnode have lost, and that no flush or merge has made up for.
#[derive(Debug, Default)]
pub(crate) struct ReadCost {
    unflushed_ns: AtomicU64,
    unmerged_ns: AtomicU64,
}

impl LostTime {
    /// Adds a time of which a share, from 0 to 1, is due to rows in memory.
    pub(crate) fn add(&mut self, time_ns: u64, memory_share: f64) {
        let unflushed_ns = ((time_ns as f64 * memory_share) as u64).min(time_ns);
        self.unflushed_ns += unflushed_ns;
        self.unmerged_ns += time_ns - unflushed_ns;
    }
}

impl ReadCost {
    pub(crate) fn add(&self, lost: LostTime) {
        self.unflushed_ns.fetch_add(lost.unflushed_ns, Ordering::Relaxed);
        self.unmerged_ns.fetch_add(lost.unmerged_ns, Ordering::Relaxed);
    }

    pub(crate) fn justifies_flush(&self, memcache_bytes: usize) -> bool {
        let flush_ns = NEW_FILE_NS + memcache_bytes as u64 * FLUSHED_BYTE_NS;
        memcache_bytes > 0 && self.unflushed_ns.load(Ordering::Relaxed) >= flush_ns
    }

    pub(crate) fn justifies_merge(&self, files: &[VersionFile]) -> bool {
        self.unmerged_ns.load(Ordering::Relaxed) >= merge_ns(files)
    }

    pub(crate) fn note_flush(&self) {
        self.unflushed_ns.store(0, Ordering::Relaxed);
    }

    /// A merge of the newest files leaves the causes in the older ones, so it makes up only for its own time.
    pub(crate) fn note_merge(&self, files: &[VersionFile], is_of_all_files: bool) {
        let lost_ns = self.unmerged_ns.load(Ordering::Relaxed);
        let left_ns = if is_of_all_files { 0 } else { lost_ns.saturating_sub(merge_ns(files)) };
        self.unmerged_ns.store(left_ns, Ordering::Relaxed);
    }
}

fn merge_ns(files: &[VersionFile]) -> u64 {
    let rows = files.iter().flat_map(|stored| stored.file.rows_by_table()).map(|(_, rows)| rows);
    let rows_ns = rows.sum::<u64>().saturating_mul(REWRITTEN_ROW_NS);
    let bytes: u64 = files.iter().map(|stored| stored.file.bytes()).sum();
    rows_ns.max(bytes.saturating_mul(REWRITTEN_BYTE_NS)).saturating_add(NEW_FILE_NS)
}

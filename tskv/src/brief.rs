//! Entries that take less time to apply than to pass to a thread that may block.

use bytes::Bytes;

use crate::command::{Change, Outcome};
use crate::error::Result;
use crate::vnode::{Progress, Vnode, decode_all};

/// The most bytes of such an entry.
const ENTRY_BYTES_MAX: usize = 1 << 10;
/// The most keys of ordinary tables that it reads or writes. Each may need a block of a file.
const KEYS_MAX: usize = 8;
/// The most bytes of ordinary tables that it causes to be merged in memory.
const MERGED_BYTES_MAX: usize = 64 << 10;

impl Vnode {
    /// Does [`Self::apply`] for a few rows, if that waits for no lock and reads no series from the disk.
    /// Otherwise it returns `None`, and has changed nothing.
    pub fn apply_if_brief(
        &self,
        progress: &Progress,
        commands: &[Bytes],
    ) -> Option<Result<Vec<Outcome>>> {
        if commands.iter().map(Bytes::len).sum::<usize>() > ENTRY_BYTES_MAX {
            return None;
        }
        let decoded = decode_all(commands).ok()?;
        let (_applying, state) = (self.applying.try_lock()?, self.state.try_lock()?);
        let batches: Vec<_> = decoded.iter().flat_map(|one| one.change.row_batches()).collect();
        let keys_count: usize =
            batches.iter().map(|batch| batch.keys_count()).sum::<Option<_>>()?;
        let written_bytes = batches.iter().map(|batch| batch.written_bytes()).sum();
        let is_brief = decoded.iter().all(|one| self.is_plain_write(&one.change))
            && keys_count <= KEYS_MAX
            && state.mutable.rows.bytes_merged_with(written_bytes) <= MERGED_BYTES_MAX;
        is_brief.then(|| self.apply_decoded(state, progress.clone(), decoded, commands))
    }

    fn is_plain_write(&self, change: &Change) -> bool {
        match change {
            Change::Write(batches) => {
                batches.iter().all(|points| self.series.are_cached(&points.series))
            }
            Change::Rows(_) => true,
            Change::Transaction { changes, .. } => {
                changes.iter().all(|one| self.is_plain_write(one))
            }
            _ => false,
        }
    }
}

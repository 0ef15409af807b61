//! Entries that take less time to apply than to pass to a thread that may block.
//!
//! The limits count work instead of reading a clock, because an apply cannot stop halfway.

use bytes::Bytes;

use crate::command::{Change, CommitStep, Outcome, commit_step, row_commit};
use crate::error::Result;
use crate::vnode::{Progress, Vnode, decode_all};

/// The most bytes of such an entry.
const ENTRY_BYTES_MAX: usize = 16 << 10;
/// The same if it writes ordinary tables. A larger one would mostly be decoded only to find too many keys.
const ORDINARY_BYTES_MAX: usize = 1 << 10;
/// The most bytes for each of its rows of series. An entry may cause thousands of such rows to be merged.
const ROW_BYTES_MAX: usize = 1 << 10;
/// The most batches of points. Each becomes a run of its own.
const BATCHES_MAX: usize = 32;
/// The most keys of ordinary tables that it reads or writes. Each may need a block of a file.
const KEYS_MAX: usize = 8;
/// The most bytes of ordinary tables that it causes to be merged in memory.
const MERGED_BYTES_MAX: usize = 64 << 10;

impl Vnode {
    /// Does [`Self::apply`] for a small entry, if that waits for no lock and reads no series from the disk.
    /// Otherwise it returns `None`, and has changed nothing.
    pub fn apply_if_brief(
        &self,
        progress: &Progress,
        commands: &[Bytes],
    ) -> Option<Result<Vec<Outcome>>> {
        let bytes: usize = commands.iter().map(Bytes::len).sum();
        if !may_be_brief(commands, bytes) {
            return None;
        }
        let decoded = decode_all(commands).ok()?;
        let (_applying, state) = (self.applying.try_lock()?, self.state.try_lock()?);
        let batches: Vec<_> = decoded.iter().flat_map(|one| one.change.row_batches()).collect();
        let keys_count: usize =
            batches.iter().map(|batch| batch.keys_count()).sum::<Option<_>>()?;
        let written_bytes = batches.iter().map(|batch| batch.written_bytes()).sum();
        let points: Vec<_> = decoded.iter().flat_map(|one| one.change.batches()).collect();
        let rows_count: usize = points.iter().map(|batch| batch.rows()).sum();
        let is_brief = points.len() <= BATCHES_MAX
            && bytes <= ROW_BYTES_MAX * rows_count.max(1)
            && decoded.iter().all(|one| self.is_plain_write(&one.change))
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

/// Rules out what it can without decoding the commands, which the other thread would do again.
fn may_be_brief(commands: &[Bytes], bytes: usize) -> bool {
    bytes <= ENTRY_BYTES_MAX
        && commands.iter().all(|command| {
            matches!(commit_step(command), None | Some(CommitStep::Whole))
                && (bytes <= ORDINARY_BYTES_MAX || row_commit(command).is_none())
        })
}

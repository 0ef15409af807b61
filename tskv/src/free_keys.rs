//! Tests whether the rows of a command have keys that no other row has, before the command enters the log.
//!
//! Only the leader tests, and replicas apply what has passed. A test at apply would need the same verdict from each of
//! them, although they compact dropped tables and move rows to cold stores at different times.
//!
//! Invariant: a key that is taken is never called free. The reverse may happen, so a refusal proves nothing.

use std::sync::Arc;

use bytes::Bytes;
use foldhash::HashSet;
use model::series_key::hash_bytes;
use model::{Points, TableId, TimeRange};

use crate::changed_times::ranges_of;
use crate::command::{Command, Outcome};
use crate::error::{Error, Result};
use crate::reader::{RowReader, RowRequest};
use crate::sessions::Seen;
use crate::snapshot::Sources;
use crate::version::SuperVersion;
use crate::vnode::Vnode;

/// An entry waits for its test, which therefore reads no more rows than these.
const READ_ROWS_MAX: usize = 1 << 18;
/// The same for a thread that must not block, which also decodes no more bytes than these.
const BRIEF_ROWS_MAX: usize = 1 << 12;
const BRIEF_BYTES_MAX: usize = 64 << 10;

/// A command of the next entry.
#[derive(Debug)]
pub struct Candidate {
    /// The command.
    pub command: Bytes,
    /// The tables in which it must write only new rows.
    pub new_rows: Vec<TableId>,
}

/// Whether a test may read from the disk, or take long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocking {
    /// It may.
    Allowed,
    /// It ends without a verdict instead.
    Refused,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Keys {
    Free,
    MaybeTaken,
    WouldBlock,
}

impl Vnode {
    /// Returns the outcome of each command that must stay out of the next entry. All earlier entries must be applied.
    /// Returns `None` only if it would block and must not.
    ///
    /// # Errors
    /// Bytes that are no command.
    pub fn test_keys(
        &self,
        entry: &[Candidate],
        blocking: Blocking,
    ) -> Result<Option<Vec<Option<Outcome>>>> {
        let bytes: usize = entry.iter().map(|one| one.command.len()).sum();
        if blocking == Blocking::Refused && bytes > BRIEF_BYTES_MAX {
            return Ok(None);
        }
        let tested: HashSet<TableId> =
            entry.iter().flat_map(|one| &one.new_rows).copied().collect();
        // A series counts by the hash of its key, which includes the table.
        let (mut written, mut admitted) = (HashSet::default(), Vec::new());
        let (mut refusals, mut rows_read) = (Vec::with_capacity(entry.len()), 0);
        for Candidate { command, new_rows } in entry {
            let Command { id, change, .. } = Command::decode(command).map_err(Error::Command)?;
            let state = self.state.lock();
            // Apply answers a retry, whose keys its first copy has taken.
            if state.sessions.seen(id) != Seen::Never || admitted.contains(&id) {
                refusals.push(None);
                continue;
            }
            // This entry may commit a prepared transaction, whose rows cannot be read yet.
            let is_busy = !new_rows.is_empty() && state.prepared.blocks(&change);
            let sources = Sources::of(&state);
            drop(state);
            let mut refusal = is_busy.then_some(Outcome::Busy);
            for points in change.written().into_iter().filter(|it| tested.contains(&it.table)) {
                let is_repeated = !note_keys(&mut written, points);
                let keys = match refusal.is_none() && new_rows.contains(&points.table) {
                    false => continue,
                    true if is_repeated => Keys::MaybeTaken,
                    // Its writer then reads the rows itself, and gets the error.
                    true => self
                        .stored_keys(&sources.pin(points.table), points, blocking, &mut rows_read)
                        .unwrap_or(Keys::MaybeTaken),
                };
                match keys {
                    Keys::Free => {}
                    Keys::MaybeTaken => refusal = Some(Outcome::ConditionFailed),
                    Keys::WouldBlock => return Ok(None),
                }
            }
            admitted.extend(refusal.is_none().then_some(id));
            refusals.push(refusal);
        }
        Ok(Some(refusals))
    }

    /// Looks for the keys of some rows among the stored ones.
    fn stored_keys(
        &self,
        pinned: &SuperVersion,
        points: &Points,
        blocking: Blocking,
        rows_read: &mut usize,
    ) -> Result<Keys> {
        let reader_of = |series: Vec<u32>, times: TimeRange| {
            let all = RowRequest::all(points.table, Vec::new(), series);
            RowReader::new(pinned, RowRequest { times, ..all })
        };
        // Rows that come in the order of time meet no others.
        if reader_of(Vec::new(), points.time_range()).times_held().is_none() {
            return Ok(Keys::Free);
        }
        if blocking == Blocking::Refused && !self.series.are_cached(&points.series) {
            return Ok(Keys::WouldBlock);
        }
        let known = self.known_rows(points)?;
        for times in ranges_of(&points.times) {
            let within = known.iter().filter(|(_, time)| times.contains(*time));
            let mut series: Vec<u32> = within.map(|(series, _)| *series).collect();
            series.dedup();
            if series.is_empty() {
                continue;
            }
            let reader = reader_of(series, times);
            let rows_after = *rows_read + reader.rows_expected();
            if reader.reads_cold_rows() || rows_after > READ_ROWS_MAX {
                return Ok(Keys::MaybeTaken);
            }
            *rows_read = rows_after;
            let is_brief = reader.counts().files == 0 && rows_after <= BRIEF_ROWS_MAX;
            if blocking == Blocking::Refused && !is_brief {
                return Ok(Keys::WouldBlock);
            }
            if self.damage.note(has_any(reader.with_cache(Arc::clone(&self.decoded)), &known))? {
                return Ok(Keys::MaybeTaken);
            }
        }
        Ok(Keys::Free)
    }
}

/// Adds the keys of some rows to a set. Returns whether all were new to it.
fn note_keys(keys: &mut HashSet<(u64, i64)>, points: &Points) -> bool {
    let hashes: Vec<u64> = points.series.iter().map(|key| hash_bytes(key)).collect();
    let series = points.row_series.iter().map(|number| hashes[*number as usize]);
    let count_before = keys.len();
    keys.extend(series.zip(points.times.iter().copied()));
    keys.len() - count_before == points.rows()
}

/// Returns whether a reader yields a row with one of some keys, which are sorted.
fn has_any(mut reader: RowReader, keys: &[(u32, i64)]) -> Result<bool> {
    while let Some(run) = reader.next_run()? {
        // A run numbers series by their places in the reader.
        let ids = run.series.iter().map(|place| reader.series()[*place as usize]);
        if ids.zip(run.times.iter().copied()).any(|key| keys.binary_search(&key).is_ok()) {
            return Ok(true);
        }
    }
    Ok(false)
}

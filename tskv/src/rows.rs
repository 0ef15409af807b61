//! The rows of ordinary tables: the vnode's ordered map (`rowstore`), its conditions at apply, and its snapshots.
//!
//! Invariant: a condition has the same result on every replica and at every replay, whatever was flushed or compacted.

pub(crate) mod files;

use std::sync::Arc;

use bytes::Bytes;
use model::{TimeRange, TransactionId};
use parking_lot::MutexGuard;
use rowstore::{CONTROL_TABLE, Direction, Estimate, KeyRange, Memtable, Page, Segment, Snapshot};

use crate::command::Change;
use crate::commit_times::SeenCommits;
use crate::damage::Damage;
use crate::error::{Error, Result};
use crate::vnode::{State, Vnode};

/// The map of a vnode at one moment. It keeps its files readable. Reads block on the disk.
#[derive(Clone, Debug, Default)]
pub struct RowSnapshot {
    snapshot: Snapshot,
    damage: Damage,
}

impl RowSnapshot {
    /// Returns the map as it is after some changes.
    pub(crate) fn after(&self, changes: &[Change]) -> Self {
        let mut newer = Memtable::default();
        for batch in changes.iter().flat_map(Change::row_batches) {
            newer.push(batch);
        }
        Self { snapshot: self.snapshot.clone().with_writes(&newer), damage: self.damage.clone() }
    }

    /// See [`Snapshot::memory_runs`].
    pub fn memory_runs(&self) -> impl Iterator<Item = (usize, usize)> {
        self.snapshot.memory_runs()
    }

    /// See [`Snapshot::segments`].
    pub fn segments(&self, space: &KeyRange) -> Vec<Segment> {
        self.snapshot.segments(space)
    }

    /// See [`Snapshot::estimate`].
    pub fn estimate(&self, ranges: &[KeyRange]) -> Estimate {
        self.snapshot.estimate(ranges)
    }

    /// See [`Snapshot::for_each`].
    ///
    /// # Errors
    /// A damaged file, or a failed read.
    pub fn for_each(&self, range: &KeyRange, visit: impl FnMut(&[u8], &[u8])) -> Result<()> {
        self.damage.note(self.snapshot.for_each(range, visit).map_err(Error::from))
    }

    /// See [`Snapshot::get`].
    ///
    /// # Errors
    /// A damaged file, or a failed read.
    pub fn get(&self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        self.damage.note(self.snapshot.get(keys).map_err(Error::from))
    }

    /// See [`Snapshot::scan`].
    ///
    /// # Errors
    /// A damaged file, or a failed read.
    pub fn scan(&self, range: &KeyRange, entries_max: usize) -> Result<Page> {
        self.damage.note(self.snapshot.scan(range, entries_max).map_err(Error::from))
    }

    /// See [`Snapshot::scan_within`].
    ///
    /// # Errors
    /// A damaged file, or a failed read.
    pub fn scan_within(
        &self,
        range: (&KeyRange, Direction),
        entries_max: usize,
        steps_max: usize,
    ) -> Result<Option<Page>> {
        let page = self.snapshot.scan_within(range, entries_max, steps_max);
        self.damage.note(page.map_err(Error::from))
    }
}

impl Vnode {
    /// Pins the map as it is now. Also returns when transactions last changed it.
    pub fn row_snapshot(&self) -> (RowSnapshot, SeenCommits) {
        let state = self.state.lock();
        let applied = state.progress.as_ref().map_or(0, |progress| progress.applied);
        let commits = state.commits.last.of(CONTROL_TABLE, TimeRange::ALL, applied).seen_now();
        (self.rows_of(&state), commits)
    }

    pub(crate) fn rows_of(&self, state: &State) -> RowSnapshot {
        RowSnapshot { snapshot: self.cached_rows(state), damage: self.damage.clone() }
    }

    fn cached_rows(&self, state: &State) -> Snapshot {
        state.pin_rows().with_cache(Arc::clone(&self.decoded) as _)
    }

    /// Returns the prepared transactions that write to the map and may have committed already.
    pub fn rows_in_doubt(&self) -> Vec<TransactionId> {
        self.in_doubt(CONTROL_TABLE)
    }

    /// Tests all conditions of a change. Readers go on meanwhile; the caller holds `applying`.
    pub(crate) fn conditions_hold(
        &self,
        state: &mut MutexGuard<'_, State>,
        change: &Change,
    ) -> Result<bool> {
        let batches = change.row_batches();
        if batches.is_empty() {
            return Ok(true);
        }
        let snapshot = self.cached_rows(state);
        MutexGuard::unlocked(state, || {
            for batch in batches {
                if !self.damage.note(snapshot.satisfies(batch).map_err(Error::from))? {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }
}

/// Merges the runs in memory. Readers go on meanwhile; the caller holds `applying`.
pub(crate) fn merge_runs(state: &mut MutexGuard<'_, State>) {
    if !state.mutable.rows.is_empty() {
        let runs = state.mutable.rows.clone();
        state.mutable.rows = MutexGuard::unlocked(state, || runs.merged());
    }
}

impl State {
    pub(crate) fn pin_rows(&self) -> Snapshot {
        let memcaches = [self.frozen.as_deref(), Some(&self.mutable)].into_iter().flatten();
        Snapshot::new(files::open_files(&self.version.row_files), memcaches.map(|one| &one.rows))
    }
}

//! Notes what takes effect in a vnode whose database has readers, and serves these records.
//!
//! Invariant: a flush stores the records that are still kept in the same edit as their rows.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use records::{Bounds, LogGauge, LogSwitch, NewRows, Record, RecordLog, file_path};
use rowstore::wire::encode_list;
use rowstore::{Batch, Snapshot};

use crate::command::{Change, recorded_form};
use crate::error::{Error, Result};
use crate::summary::VersionEdit;
use crate::vnode::{State, Vnode};

#[derive(Debug, Default)]
pub(crate) struct Recorder {
    pub(crate) log: RecordLog,
    /// Present from the first recorded change until the next switch or image.
    pub(crate) new_rows: Option<NewRows>,
    /// The marks of the change that is being applied.
    pub(crate) marks: Vec<u8>,
    /// The ordinary tables before the transaction that is being applied. It writes no key twice.
    pub(crate) rows_before: Option<Snapshot>,
}

impl Vnode {
    /// Returns whether it records.
    pub fn log_switch(&self) -> LogSwitch {
        self.state.lock().recorder.log.switch()
    }

    /// Returns the gauge of the records that it keeps.
    pub fn log_gauge(&self) -> LogGauge {
        self.state.lock().recorder.log.gauge()
    }

    /// Returns the bytes that make a flush due: those of its rows or of its records, whichever are
    /// more. Their sum would halve the files of a database with readers, and add compactions.
    pub fn bytes_toward_flush(&self) -> usize {
        let state = self.state.lock();
        let frozen = state.frozen.as_ref().map_or(0, |frozen| frozen.bytes());
        (state.mutable.bytes() + frozen).max(state.recorder.log.memory_bytes())
    }

    /// Returns how far its records go, for a cut that ends with a commit. Blocks on the disk.
    pub fn record_bounds(&self, commit: u64) -> Result<Bounds> {
        let (bounds, source) = self.state.lock().recorder.log.bounds(commit);
        let later = source.first_later(&*self.disk, &self.folder, commit)?;
        Ok(Bounds { upto: later.map_or(bounds.last, |number| number - 1), ..bounds })
    }

    /// Returns some records that follow a number: `None` if there are none yet, and an empty list
    /// if they were released. Blocks on the disk.
    pub fn records_after(&self, number: u64) -> Result<Option<Vec<Record>>> {
        let source = self.state.lock().recorder.log.after(number);
        Ok(source.map(|source| source.read_after(&*self.disk, &self.folder, number)).transpose()?)
    }

    /// Drops the records up to a number, except in a file that has later ones. Blocks on the disk.
    pub fn release_records(&self, upto: u64) -> Result<()> {
        let mut summary = self.summary.lock();
        let mut records = summary.whole().records.clone();
        let removed = records.as_mut().map(|log| log.release(upto)).unwrap_or_default();
        if !removed.is_empty() {
            let edit = VersionEdit { records, ..self.edit_without_progress(summary.whole()) };
            summary.append(edit)?;
        }
        self.follow_summary(summary.whole(), upto);
        self.remove_merged(removed.into_iter().map(|number| file_path(&self.folder, number)));
        Ok(())
    }

    /// Frees the memory of the records that are flushed or released. The caller holds the summary.
    pub(crate) fn follow_summary(&self, whole: &VersionEdit, released: u64) {
        let freed = self.state.lock().recorder.log.follow(whole.records.as_ref(), released);
        self.gauge.0.fetch_sub(freed, Ordering::AcqRel);
    }

    /// Applies a change, which is `command` decoded, and records it if the switch is on.
    pub(crate) fn apply_recorded(
        &self,
        state: &mut State,
        index: u64,
        commit: u64,
        change: Change,
        command: &[u8],
    ) -> Result<()> {
        if !state.recorder.log.switch().is_on || !change.is_recorded() {
            return self.apply_change(state, index, change);
        }
        if state.recorder.new_rows.is_none() {
            state.recorder.new_rows = Some(self.bounds_of_series(state));
        }
        // The commit of a standby has no number, and is made of many that may write the same key.
        if commit == 0 && state.recorder.rows_before.take().is_some() {
            state.mutable.rows = state.mutable.rows.merged();
        }
        let former = match &change {
            Change::Rows(batch) => Some(self.damage.note(former_values(state, batch))?),
            _ => None,
        };
        self.apply_change(state, index, change)?;
        let Recorder { log, marks, .. } = &mut state.recorder;
        let (notes, held) =
            (former.unwrap_or_else(|| std::mem::take(marks).into()), log.memory_bytes());
        log.push(index, commit, recorded_form(command).map_err(Error::Command)?, notes);
        self.gauge.0.fetch_add(log.memory_bytes() - held, Ordering::AcqRel);
        Ok(())
    }

    fn bounds_of_series(&self, state: &State) -> NewRows {
        let groups = state.version.files.iter().flat_map(|one| one.file.groups());
        let memcaches = [state.frozen.as_deref(), Some(&state.mutable)].into_iter().flatten();
        let runs = memcaches.flat_map(|one| one.tables.values()).flat_map(|rows| &rows.runs);
        let runs = runs.map(|one| (one.extent.series, one.extent.times.max));
        NewRows::new(self.series.len(), groups.map(|one| (one.series, one.times.max)).chain(runs))
    }
}

fn former_values(state: &mut State, batch: &Batch) -> Result<Bytes> {
    let before = state.recorder.rows_before.take().unwrap_or_else(|| state.pin_rows());
    let keys: Vec<Bytes> = batch.writes().map(|(key, _)| key).collect();
    let mut values = Vec::with_capacity(keys.len());
    while values.len() < keys.len() {
        values.extend(before.get(&keys[values.len()..])?);
    }
    state.recorder.rows_before = Some(before);
    Ok(encode_list(values.iter().map(Option::as_ref)))
}

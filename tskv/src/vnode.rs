//! One replica's storage: opens, and applies commands in log order.
//!
//! Write path: `apply` → series ids → sorted run or tombstone → memcache. Flush (`flush`) turns the
//! memcache into a file, compaction (`compaction`) files into fewer. Read path: `snapshot`, `scan`.
//! Invariant: replay and live apply are the same function, and a flush records the applied index
//! with the rows, so that nothing is applied twice and nothing is skipped.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use model::series_key::hash_bytes;
use model::windows::KeptStates;
use model::{Points, TableId, TimeRange, VnodeId};
use parking_lot::{Mutex, MutexGuard};
use runs::Run;
use tokio::sync::Notify;

use crate::changed_times::ranges_of;
use crate::checksum::PinnedRows;
use crate::cold::{Bases, Cut};
use crate::command::{Change, Command, CommitStep, Outcome, Resolve, changes_of};
use crate::commit_times::CommitTimes;
use crate::compaction::CompactionTotals;
use crate::damage::Damage;
use crate::decoded::DecodedCache;
use crate::disk::{Disk, FewOpen};
use crate::error::{Context, Error, Result};
use crate::image::{self, PinnedImage};
use crate::index::{SeriesCache, SeriesIndex};
use crate::memcache::Memcache;
use crate::prepared::{Logged, Prepared};
use crate::read_cost::ReadCost;
use crate::reader::survivors;
use crate::reclaim::{self, shorten};
use crate::recording::Recorder;
use crate::rows;
use crate::scan::{ScanRequest, VnodeScan};
use crate::schemas::Schemas;
use crate::sessions::{Seen, Sessions, WriteId};
use crate::snapshot::Sources;
use crate::summary::{self, Summary, VersionEdit};
use crate::tombstone::{Deleted, Masks, Tombstone};
use crate::tsm::FooterBudget;
use crate::version::{Version, remove_orphans};

/// A change of rows without a key looks through so many times as many rows in memory for those that it replaces.
const REWRITTEN_SHARE: usize = 8;
/// It counts for so many at least.
const REWRITTEN_MIN: usize = 1_024;

/// Bytes of rows in the memcaches of all vnodes that share it.
#[derive(Debug, Default)]
pub struct MemcacheGauge(pub(crate) AtomicUsize);

impl MemcacheGauge {
    /// Returns the bytes held now.
    pub fn bytes(&self) -> usize {
        self.0.load(Ordering::Acquire)
    }
}

/// What a vnode is opened with.
#[derive(Clone, Debug)]
pub struct VnodeConfig {
    /// Where its files are.
    pub disk: Arc<dyn Disk>,
    /// Its folder there.
    pub folder: PathBuf,
    /// Counts the bytes of rows in memory.
    pub gauge: Arc<MemcacheGauge>,
    /// The ids of series met lately.
    pub cache: Arc<SeriesCache>,
    /// Rows of files, decoded.
    pub decoded: Arc<DecodedCache>,
    /// Bounds the footers in memory.
    pub footers: Arc<FooterBudget>,
    /// What the catalog knows of tables.
    pub schemas: Schemas,
    /// Reads the rows that lie in cold stores.
    pub bases: Bases,
    /// Files that a flush writes at once.
    pub partitions: usize,
    /// Files that are kept open; `None`: all.
    pub readers_max: Option<usize>,
}

/// The storage of one replica.
#[derive(Debug)]
pub struct Vnode {
    id: VnodeId,
    pub(crate) folder: PathBuf,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) gauge: Arc<MemcacheGauge>,
    pub(crate) schemas: Schemas,
    pub(crate) bases: Bases,
    pub(crate) cut: Mutex<Weak<Cut>>,
    pub(crate) partitions: usize,
    pub(crate) cache: Arc<SeriesCache>,
    pub(crate) decoded: Arc<DecodedCache>,
    pub(crate) footers: Arc<FooterBudget>,
    pub(crate) series: Arc<SeriesIndex>,
    pub(crate) state: Mutex<State>,
    /// Held through an entry, during which `state` may be unlocked: no flush sees a part of it. Taken before `state`.
    pub(crate) applying: Mutex<()>,
    /// Held through a flush, so that flushes follow one another, and while an edit is appended.
    pub(crate) summary: Mutex<Summary>,
    /// Held through a compaction.
    pub(crate) compacting: Mutex<()>,
    pub(crate) next_file: AtomicU64,
    pub(crate) totals: CompactionTotals,
    pub(crate) pinned_images: Mutex<Vec<PinnedImage>>,
    pub(crate) pinned_rows: Mutex<Option<PinnedRows>>,
    pub(crate) damage: Damage,
    pub(crate) read_cost: Arc<ReadCost>,
    /// Wakes those who wait for prepared transactions.
    pub(crate) resolved: Notify,
}

#[derive(Debug)]
pub(crate) struct State {
    pub(crate) mutable: Memcache,
    pub(crate) frozen: Option<Arc<Memcache>>,
    pub(crate) version: Arc<Version>,
    pub(crate) sessions: Sessions,
    pub(crate) prepared: Prepared,
    pub(crate) commits: CommitTimes,
    pub(crate) recorder: Recorder,
    /// No row is later, where the vnode was ended.
    pub(crate) until: Option<i64>,
    /// What stays, if the vnode was closed.
    pub(crate) closed: Option<Arc<KeptStates>>,
    pub(crate) progress: Option<Progress>,
    /// An entry was applied in part: what is in memory is no state of the log, and never flushed.
    pub(crate) is_halfway: bool,
    /// Numbers what arrives in memory, from 1 on.
    pub(crate) arrivals: u64,
}

#[derive(Clone, Copy)]
struct Commit {
    step: CommitStep,
    catalog_version: u64,
    number: u64,
}

/// How far the log was applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The Raft index applied last.
    pub applied: u64,
    /// What Raft wants back at start: last log id and membership, opaque here.
    pub raft_state: Bytes,
}

/// What a vnode holds, for people.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct VnodeSize {
    /// TSM files, and files of ordinary tables.
    pub files: usize,
    /// Their bytes.
    pub file_bytes: u64,
    /// Recorded deletes not yet worked into files.
    pub tombstones: usize,
    /// Bytes of rows not yet in a file.
    pub memcache_bytes: usize,
    /// Series.
    pub series: usize,
}

pub(crate) fn decode_all(commands: &[Bytes]) -> Result<Vec<Command>> {
    commands.iter().map(|command| Command::decode(command).map_err(Error::Command)).collect()
}

impl Vnode {
    /// Opens the vnode of a folder, or begins an empty one there.
    ///
    /// # Errors
    /// Files the summary names that are missing or damaged: `Corrupt`, naming the file.
    pub fn open(config: VnodeConfig, id: VnodeId) -> Result<Self> {
        let VnodeConfig { disk, folder, gauge, cache, decoded, footers, schemas, bases, .. } =
            config;
        let disk: Arc<dyn Disk> = match config.readers_max {
            Some(max) => Arc::new(FewOpen::new(disk, max)),
            None => disk,
        };
        for part in ["tsm", "index"] {
            let folder = folder.join(part);
            disk.make_folders(&folder).context("make", &folder)?;
        }
        shorten::finish(&disk, &folder)?;
        let summary = Summary::open(Arc::clone(&disk), &folder.join(summary::NAME))?;
        let whole = summary.whole().clone();
        let (version, series) = image::load(&*disk, &folder, &whole, &cache, &bases, &footers)?;
        let prepared = Prepared::load(&*disk, &folder, &whole)?;
        let commits = CommitTimes::new(&whole);
        let mut recorder = Recorder::default();
        recorder.log.load(whole.records.as_ref());
        schemas.note_commit(whole.catalog_version);
        let progress = (!whole.raft_state.is_empty())
            .then_some(Progress { applied: whole.applied, raft_state: whole.raft_state });
        let state = State {
            mutable: Memcache::default(),
            frozen: None,
            version: Arc::new(version),
            sessions: whole.sessions,
            prepared,
            recorder,
            commits,
            until: whole.until,
            closed: whole.closed,
            progress,
            is_halfway: false,
            arrivals: 0,
        };
        Ok(Self {
            id,
            folder,
            disk,
            gauge,
            schemas,
            bases,
            cut: Mutex::default(),
            partitions: config.partitions.max(1),
            cache,
            decoded,
            footers,
            series: Arc::new(series),
            state: Mutex::new(state),
            applying: Mutex::new(()),
            summary: Mutex::new(summary),
            compacting: Mutex::new(()),
            next_file: AtomicU64::new(whole.next_file),
            totals: CompactionTotals::default(),
            pinned_images: Mutex::default(),
            pinned_rows: Mutex::default(),
            damage: Damage::default(),
            read_cost: Arc::default(),
            resolved: Notify::new(),
        })
    }

    /// Returns the vnode's id.
    pub fn id(&self) -> VnodeId {
        self.id
    }

    /// Returns whether a file was found damaged by who read it since the vnode was opened.
    pub fn is_damaged(&self) -> bool {
        self.damage.was_found()
    }

    /// Returns whether its disk may take long.
    pub fn blocks(&self) -> bool {
        self.disk.blocks()
    }

    /// Returns how far the log was applied, `None` for a new vnode.
    pub fn progress(&self) -> Option<Progress> {
        self.state.lock().progress.clone()
    }

    /// Returns whether a write was applied; `None` if it is too old to tell.
    pub fn has_applied(&self, id: WriteId) -> Option<bool> {
        let seen = self.state.lock().sessions.seen(id);
        (seen != Seen::TooLongAgo).then_some(seen == Seen::Before)
    }

    /// Returns how far the log is covered by files.
    pub fn flushed(&self) -> Option<Progress> {
        let summary = self.summary.lock();
        let whole = summary.whole();
        (!whole.raft_state.is_empty())
            .then(|| Progress { applied: whole.applied, raft_state: whole.raft_state.clone() })
    }

    /// Checks that files hold all that was purged from the log up to index `purged`, and only then removes files that
    /// the summary does not name: of a damaged one they may be what is left.
    ///
    /// # Errors
    /// `Corrupt` where rows are in neither: the summary was damaged or replaced.
    pub fn check_covers(&self, purged: u64) -> Result<()> {
        let summary = self.summary.lock();
        let applied = summary.whole().applied;
        if purged <= applied {
            return remove_strangers(&*self.disk, &self.folder, summary.whole());
        }
        let reason = format!("the log was purged up to {purged}, files hold up to {applied}");
        Err(Error::corrupt(&self.folder.join(summary::NAME), 0, reason))
    }

    /// Applies the commands of one log entry and notes the progress that comes with them.
    ///
    /// # Errors
    /// Bytes that are no command: the replica must stop, for its log is not what was proposed. Series
    /// that cannot be looked up: it must stop as well.
    pub fn apply(&self, progress: Progress, commands: &[Bytes]) -> Result<Vec<Outcome>> {
        let decoded = decode_all(commands)?;
        // Series that are known are looked up before anything changes, and before others wait.
        // All at once, because a request for many metrics has only a few keys in each batch.
        let batches = decoded.iter().flat_map(|command| command.change.batches());
        self.series.find(&Vec::from_iter(batches.flat_map(|points| &points.series)))?;
        let _applying = self.applying.lock();
        self.apply_decoded(self.state.lock(), progress, decoded, commands)
    }

    /// The caller holds `applying`.
    pub(crate) fn apply_decoded(
        &self,
        mut state: MutexGuard<'_, State>,
        progress: Progress,
        decoded: Vec<Command>,
        commands: &[Bytes],
    ) -> Result<Vec<Outcome>> {
        let mut outcomes = Vec::with_capacity(decoded.len());
        let held = state.mutable.bytes();
        for command in decoded.into_iter().zip(commands) {
            match self.apply_command(&mut state, progress.applied, command) {
                Ok(outcome) => outcomes.push(outcome),
                Err(error) => {
                    state.is_halfway = true;
                    self.gauge.0.fetch_add(state.mutable.bytes() - held, Ordering::AcqRel);
                    return Err(error);
                }
            }
        }
        self.gauge.0.fetch_add(state.mutable.bytes() - held, Ordering::AcqRel);
        let before = state.progress.as_ref().map_or(0, |before| before.applied);
        assert!(before <= progress.applied, "apply went back from {before}: {progress:?}");
        state.progress = Some(progress);
        Ok(outcomes)
    }

    /// Applies a command, unless it is a retry or is refused. A refused command is not noted in its session.
    fn apply_command(
        &self,
        state: &mut MutexGuard<'_, State>,
        index: u64,
        (Command { id, time_ns, change }, bytes): (Command, &Bytes),
    ) -> Result<Outcome> {
        state.commits.begin_command(bytes);
        if state.sessions.seen(id) == Seen::Never {
            if state.closed.as_ref().is_some_and(|kept| !change.suits(kept)) {
                return Ok(Outcome::Closed);
            }
            if state.recorder.log.switch().is_read_only && change.is_recorded() {
                return Ok(Outcome::ReadOnly);
            }
            if state.until.is_some_and(|until| change.is_later_than(until)) {
                return Ok(Outcome::Ended);
            }
            if state.prepared.blocks(&change) {
                return Ok(Outcome::Busy);
            }
            if !self.conditions_hold(state, &change)? {
                return Ok(Outcome::ConditionFailed);
            }
            if let Change::Resolve(resolve @ Resolve { is_committed: true, .. }) = &change
                && let Some(parts) = state.prepared.take_step(resolve.transaction, bytes)
            {
                // Busy: the coordinator sends it again, for the next step.
                return self.commit_parts(state, index, &parts, resolve).map(|()| Outcome::Busy);
            }
        }
        match state.sessions.note(id, time_ns) {
            Seen::Before => return Ok(Outcome::AppliedBefore),
            Seen::TooLongAgo => return Ok(Outcome::Unknown),
            Seen::Never => {}
        }
        if let Change::Prepare { part, changes } = &change {
            state.prepared.add(*part, changes, bytes);
            state.mutable.hold(bytes.len());
        }
        if let Change::Transaction { catalog_version, changes } = change {
            let commit = Commit { step: CommitStep::Whole, catalog_version, number: 0 };
            self.commit(state, index, commit, changes, bytes)?;
        } else {
            self.apply_recorded(state, index, 0, change, bytes)?;
        }
        state.recorder.rows_before = None;
        rows::merge_runs(state);
        Ok(Outcome::Applied)
    }

    /// Does what a command says.
    pub(crate) fn apply_change(&self, state: &mut State, index: u64, change: Change) -> Result<()> {
        match change {
            Change::Write(batches) => {
                for points in batches {
                    let times = ranges_of(&points.times);
                    let (table, run, of_series) = self.run_of(points, &mut state.recorder)?;
                    let order = state.arrive(table, index, &times);
                    state.mutable.push(table, order, run);
                    state.mutable.hold(of_series);
                }
            }
            Change::DeleteRows(points) => {
                self.delete_rows(state, index, &points)?;
            }
            Change::Move { deleted, written } => {
                let masks = Masks::from([self.delete_rows(state, index, &deleted)?]);
                if written.keyless {
                    // Change after change writes the same rows anew: what is dead in memory is let go of soon.
                    let rows_max = REWRITTEN_SHARE * written.rows().max(REWRITTEN_MIN);
                    let left_of = |run: &Run| survivors(run, &masks);
                    state.mutable.thin_out(deleted.table, rows_max, left_of);
                }
                self.apply_change(state, index, Change::Write(vec![written]))?;
            }
            Change::Rows(batch) => {
                batch.tables().for_each(|id| state.commits.note_written(id, TimeRange::EMPTY));
                let bytes = state.mutable.rows.push(&batch);
                state.mutable.hold(bytes);
            }
            Change::Transaction { .. } => unreachable!("transactions are not nested"),
            Change::SwitchLog(switch) => {
                state.recorder.log.set_switch(switch);
                state.recorder.new_rows = None;
            }
            // `apply` has kept its bytes.
            Change::Prepare { part, changes } => {
                state.prepared.note_new_series(part.transaction, self.unknown_series(&changes)?);
            }
            Change::Resolve(resolve) => self.resolve(state, index, resolve)?,
            Change::Retire { after, series } => {
                reclaim::series::retire(state, &self.series, after..index, &series);
            }
            Change::Checksum => {
                self.pin_for_checksum(state, index);
            }
            Change::End { until } => {
                state.until = Some(state.until.map_or(until, |before| before.max(until)));
            }
            Change::Close(wanted) => state.close(wanted),
            Change::Fill { table, fill } => {
                state.mask(TimeRange::ALL, Tombstone { index, table, rows: Deleted::Filled(fill) });
            }
            Change::Expire { table, times } if state.closed.is_none() => {
                state.mask(times, Tombstone { index, table, rows: Deleted::All(times) });
            }
            Change::Expire { .. } | Change::Copied { .. } => {}
            Change::DeleteMatching { table, filter, times } => {
                let rows = if filter.is_empty() {
                    Deleted::All(times)
                } else {
                    Deleted::Series(self.series.matching(table, &filter)?, times)
                };
                state.mask(times, Tombstone { index, table, rows });
            }
        }
        Ok(())
    }

    fn commit(
        &self,
        state: &mut State,
        index: u64,
        Commit { step, catalog_version, number }: Commit,
        changes: Vec<Change>,
        command: &[u8],
    ) -> Result<()> {
        self.schemas.note_commit(catalog_version);
        let encoded = if changes.is_empty() { Ok(Vec::new()) } else { changes_of(command) };
        for (change, encoded) in changes.into_iter().zip(encoded.map_err(Error::Command)?) {
            state.commits.note(&change, step, catalog_version);
            self.apply_recorded(state, index, number, change, encoded)?;
        }
        Ok(())
    }

    fn resolve(&self, state: &mut State, index: u64, resolve: Resolve) -> Result<()> {
        let parts = state.prepared.take(&resolve);
        if resolve.is_committed {
            self.commit_parts(state, index, &parts, &resolve)?;
        }
        self.resolved.notify_waiters();
        Ok(())
    }

    fn commit_parts(
        &self,
        state: &mut State,
        index: u64,
        parts: &[Logged],
        resolve: &Resolve,
    ) -> Result<()> {
        let Resolve { catalog_version, commit: number, .. } = *resolve;
        let commit = Commit { step: CommitStep::Resolve, catalog_version, number };
        for part in parts {
            let (command, changes) = self.damage.note(self.changes_of_part(part))?;
            self.commit(state, index, commit, changes, &command)?;
        }
        Ok(())
    }

    fn delete_rows(
        &self,
        state: &mut State,
        index: u64,
        points: &Points,
    ) -> Result<Arc<Tombstone>> {
        let rows = Deleted::Rows(self.known_rows(points)?);
        let tombstone = Arc::new(Tombstone { index, table: points.table, rows });
        let order = state.arrive(points.table, index, &ranges_of(&points.times));
        state.mutable.delete(order, Arc::clone(&tombstone));
        Ok(tombstone)
    }

    /// Returns the table and the rows of a batch, and the bytes its new series take.
    fn run_of(&self, points: Points, recorder: &mut Recorder) -> Result<(TableId, Run, usize)> {
        let (ids, bytes) = self.series.give_ids(&points.series)?;
        let series: Vec<_> = points.row_series.iter().map(|number| ids[*number as usize]).collect();
        if let Some(new_rows) = recorder.new_rows.as_mut().filter(|_| !points.keyless) {
            new_rows.mark(&series, &points.times, &mut recorder.marks);
        }
        let run = Run::arrived(series, points.times, &points.fields, points.keyless);
        Ok((points.table, run, bytes))
    }

    /// Returns the rows a batch names, of series there are, sorted.
    pub(crate) fn known_rows(&self, points: &Points) -> Result<Vec<(u32, i64)>> {
        let ids = self.series.find(&points.series)?;
        let rows = points.row_series.iter().zip(&points.times);
        let mut rows: Vec<(u32, i64)> =
            rows.filter_map(|(number, time)| Some((ids[*number as usize]?, *time))).collect();
        rows.sort_unstable();
        rows.dedup();
        Ok(rows)
    }

    /// Returns the bytes of rows not yet in a file.
    pub fn memcache_bytes(&self) -> usize {
        let state = self.state.lock();
        let frozen = state.frozen.as_ref().map_or(0, |frozen| frozen.bytes());
        state.mutable.bytes() + frozen + state.recorder.log.memory_bytes()
    }

    /// Returns a time that no row is later than, of those it holds and, where it was ended, of those it takes;
    /// `None` where there never was a row. Of rows that were deleted since some may count.
    pub fn last_time(&self) -> Option<i64> {
        let state = self.state.lock();
        let in_files = state.version.files.iter().flat_map(|one| one.file.groups());
        let states = state.version.files.iter().flat_map(|one| one.file.table_states());
        let layers = states.flat_map(|states| &states.layers).map(|layer| layer.times.max);
        let in_files = in_files.map(|group| group.times.max).chain(layers);
        let memcaches = [state.frozen.as_deref(), Some(&state.mutable)];
        let in_memory = memcaches.into_iter().flatten().filter_map(Memcache::last_time);
        in_files.chain(in_memory).chain(state.prepared.last_time()).chain(state.until).max()
    }

    /// Returns the hull of each table's changes since the last call. An ordinary table's is empty.
    pub fn take_written(&self) -> BTreeMap<TableId, TimeRange> {
        std::mem::take(&mut self.state.lock().commits.written)
    }

    /// Returns the number of series.
    pub fn series(&self) -> usize {
        self.series.live_count()
    }

    /// Returns how many series the rows of a command would make. Blocks on the disk.
    ///
    /// # Errors
    /// Bytes that are no command; a damaged segment of the index, what the disk says.
    pub fn new_series(&self, command: &Bytes) -> Result<usize> {
        let command = Command::decode(command).map_err(Error::Command)?;
        let unknown = self.unknown_series(&[command.change])?;
        let state = self.state.lock();
        Ok(unknown.into_iter().filter(|hash| !state.prepared.will_create(*hash)).count())
    }

    /// Returns the hashes of the written series that the index does not have.
    fn unknown_series(&self, changes: &[Change]) -> Result<HashSet<u64>> {
        let mut fresh = HashSet::new();
        for points in changes.iter().flat_map(Change::written) {
            let found = self.series.find(&points.series)?;
            let keys = points.series.iter().zip(found);
            fresh.extend(keys.filter(|(_, id)| id.is_none()).map(|(key, _)| hash_bytes(key)));
        }
        Ok(fresh)
    }

    /// Returns what the vnode holds.
    pub fn size(&self) -> VnodeSize {
        let memcache_bytes = self.memcache_bytes();
        let version = Arc::clone(&self.state.lock().version);
        let row_bytes = version.row_files.iter().map(|(_, file)| file.bytes());
        VnodeSize {
            files: version.files.len() + version.row_files.len(),
            file_bytes: version.files.iter().map(|one| one.file.bytes()).chain(row_bytes).sum(),
            tombstones: version.tombstones.len(),
            memcache_bytes,
            series: self.series.live_count(),
        }
    }

    /// Pins what is visible now and prepares to read it. Blocks on the disk.
    ///
    /// # Errors
    /// A damaged segment of the index, what the disk says.
    pub fn scan(&self, request: ScanRequest) -> Result<VnodeScan> {
        self.scan_with(request, &[])
    }

    /// Reads and checks every byte of every file.
    ///
    /// # Errors
    /// `Corrupt`, naming file and offset.
    pub fn verify(&self) -> Result<()> {
        let version = Arc::clone(&self.state.lock().version);
        version.files.iter().try_for_each(|one| one.file.verify())?;
        version.row_files.iter().try_for_each(|(_, file)| file.verify())?;
        self.series.segments().iter().try_for_each(|segment| segment.verify())
    }
}

impl State {
    fn close(&mut self, wanted: KeptStates) {
        let narrowed = self.closed.as_ref().map(|kept| kept.narrowed(&wanted));
        self.closed = Some(Arc::new(narrowed.unwrap_or(wanted)));
        for table in Sources::of(self).tables() {
            self.commits.note_written(table, TimeRange::ALL);
        }
    }

    /// Adds a tombstone that changes rows within some times.
    fn mask(&mut self, times: TimeRange, tombstone: Tombstone) {
        let order = self.arrive(tombstone.table, tombstone.index, &[times]);
        self.mutable.delete(order, Arc::new(tombstone));
    }

    fn arrive(&mut self, table: TableId, index: u64, times: &[TimeRange]) -> u64 {
        self.commits.note_change(table, index, times);
        self.arrivals += 1;
        self.arrivals
    }
}

impl Drop for Vnode {
    fn drop(&mut self) {
        // What is still in the memcache is in the log; only the count of it ends here.
        self.gauge.0.fetch_sub(self.memcache_bytes(), Ordering::AcqRel);
    }
}

/// Removes the files that no version has: of a flush or compaction that a crash interrupted.
fn remove_strangers(disk: &dyn Disk, folder: &Path, whole: &VersionEdit) -> Result<()> {
    let known = image::paths_of(folder, whole);
    remove_orphans(disk, &folder.join("tsm"), &known)?;
    let incoming = folder.join("incoming");
    disk.remove_folder(&incoming).context("remove", &incoming)?;
    remove_orphans(disk, &folder.join("index"), &known)
}

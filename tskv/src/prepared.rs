//! Prepared transactions: replicated and durable, but invisible until they are resolved.
//!
//! Their commands count as memcache until a flush moves them to files (`file`). A large transaction is applied in steps,
//! between which the memcache can be flushed; it stays prepared, and its readers wait, until the last step.
//! Invariant: nothing that conflicts with a prepared transaction is applied or prepared, so the order in which
//! transactions are resolved does not change any value.

pub(crate) mod file;
pub(crate) mod in_doubt;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::series_key::hash_bytes;
use model::{Points, TableId, TimeRange, TransactionId};
use rowstore::{Batch, CONTROL_TABLE};
use tokio::time::Instant;

use crate::command::{Change, Command, Prepare, Resolve, prepare_of};
use crate::disk::Disk;
use crate::error::{Error, Result};
use crate::summary::VersionEdit;
use crate::version::prepared_path;
use crate::vnode::Vnode;
use file::Stored;
use in_doubt::{CommitStamp, Ending, EndingCell, InDoubt};

/// With this many bytes of ordinary tables prepared by others, a further part is refused as busy: they stay in memory.
/// Replicas must agree on it.
const PREPARED_BYTES_MAX: usize = 256 << 20;
/// One `resolve` applies parts until they have this many bytes. Replicas must agree on it.
const STEP_BYTES: usize = 8 << 20;
/// A part of this size is kept without a copy.
const SHARED_BYTES_MIN: usize = 1 << 20;
/// A transaction up to this size is applied even if the memcaches are full.
const SMALL_BYTES_MAX: usize = 256 << 10;

/// The prepared transactions of a vnode.
#[derive(Debug, Default)]
pub(crate) struct Prepared(BTreeMap<TransactionId, Parts>);

#[derive(Debug)]
struct Parts {
    /// The `prepare` commands, then the `resolve` commands of the steps so far. Applied parts stay: a replica that loads
    /// them must arrive at the same footprint.
    commands: Vec<Logged>,
    /// How many of the commands are applied.
    applied: usize,
    newest: Prepare,
    footprint: Footprint,
    /// Hashes of the series that it will create, for limits only. A file does not keep them.
    new_series: HashSet<u64>,
    /// Only tells recovery when to ask for the outcome.
    since: Instant,
    /// Its `prepare` commands, which snapshots show, also after a flush. `None` if it is large, or was loaded from files.
    shown: Option<Vec<Bytes>>,
    ending: Arc<EndingCell>,
}

/// A command of a prepared transaction.
#[derive(Clone, Debug)]
pub(crate) struct Logged {
    place: Place,
    /// The length of a `prepare`; 0 for a `resolve`.
    part_bytes: usize,
}

#[derive(Clone, Debug)]
enum Place {
    Memory(Bytes),
    File(Stored),
}

/// What a flush keeps of a transaction.
pub(crate) struct Unflushed {
    transaction: TransactionId,
    /// The files that have its earlier commands.
    pub(crate) files: Vec<u64>,
    pub(crate) commands: Vec<Bytes>,
}

/// Which rows some changes may touch.
#[derive(Debug, Default)]
struct Footprint {
    tables: BTreeSet<TableId>,
    /// Tables with a delete by filter or a fill, which may touch any series.
    filtered: BTreeSet<TableId>,
    /// By the hash of a series key: its times, and whether rows are only appended to a table without a key.
    series: HashMap<u64, (TimeRange, bool)>,
    last_written: Option<i64>,
    /// Conditions and writes of ordinary tables. With writes, the control table is among `tables`.
    rows: Vec<Arc<Batch>>,
}

impl Vnode {
    /// Returns the transactions that have been prepared for at least this long.
    pub fn prepared(&self, age: Duration) -> Vec<TransactionId> {
        self.state.lock().prepared.ids(|parts| parts.since.elapsed() >= age)
    }

    /// Returns the prepared transactions that change a table and may have committed already.
    pub fn in_doubt(&self, table: TableId) -> Vec<TransactionId> {
        let state = self.state.lock();
        state.prepared.ids(|parts| parts.newest.is_last && parts.footprint.tables.contains(&table))
    }

    /// Returns the prepared transactions of any table that may have committed already.
    pub fn all_in_doubt(&self) -> Vec<TransactionId> {
        self.state.lock().prepared.ids(|parts| parts.newest.is_last)
    }

    /// Tells the snapshots that have a transaction in doubt that it has committed.
    pub fn note_commit_stamp(&self, transaction: TransactionId, stamp: CommitStamp) {
        if let Some(parts) = self.state.lock().prepared.0.get(&transaction) {
            parts.ending.tell(Ending::Committed(stamp));
        }
    }

    /// Returns whether a transaction is in doubt that no snapshot could show.
    pub fn has_large_in_doubt(&self) -> bool {
        let state = self.state.lock();
        state.prepared.0.values().any(|parts| parts.newest.is_last && parts.shown.is_none())
    }

    /// Returns whether a command is the last `prepare` of such a transaction.
    pub fn completes_large(&self, command: &[u8]) -> bool {
        let Some(part) = prepare_of(command).filter(|part| part.is_last) else { return false };
        let state = self.state.lock();
        let earlier = state.prepared.0.get(&part.transaction);
        earlier.map_or(command.len() > STEP_BYTES, |parts| parts.is_large_with(command.len()))
    }

    /// Returns the newest version of the catalog that a committed transaction names.
    pub fn catalog_version(&self) -> u64 {
        self.schemas.committed_version()
    }

    /// Returns how many series the prepared transactions will create.
    pub fn prepared_series(&self) -> usize {
        self.state.lock().prepared.0.values().map(|parts| parts.new_series.len()).sum()
    }

    /// Returns the bytes of the prepared commands that are yet to be applied.
    pub fn prepared_bytes(&self) -> usize {
        self.state.lock().prepared.0.values().map(Parts::unapplied_bytes).sum()
    }

    /// Returns a number that grows with each step in which a large transaction is applied.
    pub fn applied_parts(&self, transactions: &[TransactionId]) -> usize {
        let state = self.state.lock();
        transactions.iter().filter_map(|id| state.prepared.0.get(id)).map(|one| one.applied).sum()
    }

    /// Returns whether a command is a `resolve` that puts more than a small transaction into the memcache.
    pub fn resolves_much(&self, command: &[u8]) -> bool {
        let Ok(Command { change: Change::Resolve(resolve), .. }) = Command::decode(command) else {
            return false;
        };
        let state = self.state.lock();
        let parts = state.prepared.0.get(&resolve.transaction).filter(|_| resolve.is_committed);
        parts.is_some_and(|parts| parts.unapplied_bytes() > SMALL_BYTES_MAX)
    }

    /// Returns a command with its changes, of which a `resolve` has none.
    pub(crate) fn changes_of_part(&self, logged: &Logged) -> Result<(Bytes, Vec<Change>)> {
        let command = match &logged.place {
            Place::Memory(command) => command.clone(),
            Place::File(stored) => stored.read(&*self.disk, &self.folder)?,
        };
        match Command::decode(&command).map_err(Error::Command)?.change {
            Change::Prepare { changes, .. } => Ok((command, changes)),
            _ => Ok((command, Vec::new())),
        }
    }

    /// Waits until none of these transactions is prepared here.
    pub async fn wait_for_resolved(&self, transactions: &[TransactionId]) {
        loop {
            let resolved = self.resolved.notified();
            if !transactions.iter().any(|id| self.state.lock().prepared.0.contains_key(id)) {
                return;
            }
            resolved.await;
        }
    }
}

impl Prepared {
    /// Reads what was prepared at the last flush.
    pub(crate) fn load(disk: &dyn Disk, folder: &Path, whole: &VersionEdit) -> Result<Self> {
        let mut prepared = Self::default();
        for number in &whole.prepared {
            let path = prepared_path(folder, *number);
            file::read(disk, &path, *number, |stored, len, change| {
                let place = Place::File(stored);
                match change {
                    Change::Prepare { part, changes } => {
                        prepared.push(part, &changes, Logged { place, part_bytes: len });
                    }
                    Change::Resolve(resolve) => drop(prepared.step(resolve.transaction, place)),
                    _ => {}
                }
            })?;
        }
        Ok(prepared)
    }

    /// Returns whether a change has to wait for a prepared transaction.
    pub(crate) fn blocks(&self, change: &Change) -> bool {
        let part = match change {
            Change::Checksum | Change::End { .. } | Change::Resolve(_) => return false,
            Change::SwitchLog(_) | Change::Retire { .. } => return false,
            Change::Close(_) => return !self.0.is_empty(),
            Change::Prepare { part, .. } => Some(part),
            _ => None,
        };
        let own = part.map(|part| part.transaction);
        let mut others = self.0.values().filter(|parts| Some(parts.newest.transaction) != own);
        if others.clone().next().is_none() {
            return false;
        }
        let in_memory = others.clone().filter(|parts| !parts.footprint.rows.is_empty());
        let bytes: usize = in_memory.map(Parts::unapplied_bytes).sum();
        if part.is_some_and(|part| part.is_exclusive || bytes >= PREPARED_BYTES_MAX) {
            return true;
        }
        let mut footprint = Footprint::default();
        footprint.add(change);
        others.any(|parts| parts.newest.is_exclusive || footprint.conflicts(&parts.footprint))
    }

    /// Keeps a part; `changes` are those of `command`.
    pub(crate) fn add(&mut self, part: Prepare, changes: &[Change], command: &Bytes) {
        // A small part would keep the other commands of its entry in memory.
        let is_shared = command.len() >= SHARED_BYTES_MIN;
        let place = Place::Memory(if is_shared {
            command.clone()
        } else {
            Bytes::copy_from_slice(command)
        });
        self.push(part, changes, Logged { place, part_bytes: command.len() });
    }

    fn push(&mut self, part: Prepare, changes: &[Change], logged: Logged) {
        let parts = self.0.entry(part.transaction).or_insert_with(|| Parts {
            commands: Vec::new(),
            applied: 0,
            newest: part,
            footprint: Footprint::default(),
            new_series: HashSet::new(),
            since: Instant::now(),
            shown: Some(Vec::new()),
            ending: Arc::default(),
        });
        parts.newest = part;
        let is_large = parts.is_large_with(logged.part_bytes);
        match (&mut parts.shown, &logged.place) {
            (Some(shown), Place::Memory(command)) if !is_large => shown.push(command.clone()),
            (shown, _) => *shown = None,
        }
        parts.commands.push(logged);
        changes.iter().for_each(|change| parts.footprint.add(change));
    }

    pub(crate) fn note_new_series(&mut self, transaction: TransactionId, hashes: HashSet<u64>) {
        if let Some(parts) = self.0.get_mut(&transaction) {
            parts.new_series.extend(hashes);
        }
    }

    pub(crate) fn will_create(&self, hash: u64) -> bool {
        self.0.values().any(|parts| parts.new_series.contains(&hash))
    }

    /// Returns the parts that a `resolve` applies, if they are not the last ones. The transaction stays prepared.
    pub(crate) fn take_step(&mut self, id: TransactionId, resolve: &[u8]) -> Option<Vec<Logged>> {
        let parts = self.0.get(&id)?;
        // A flush must not divide the writes to ordinary tables from their fences.
        if parts.unapplied_bytes() <= STEP_BYTES || !parts.footprint.rows.is_empty() {
            return None;
        }
        self.step(id, Place::Memory(Bytes::copy_from_slice(resolve)))
    }

    fn step(&mut self, id: TransactionId, resolve: Place) -> Option<Vec<Logged>> {
        let (parts, mut bytes) = (self.0.get_mut(&id)?, 0);
        let next = parts.commands[parts.applied..].iter().take_while(|logged| {
            let has_room = bytes < STEP_BYTES;
            bytes += logged.part_bytes;
            has_room
        });
        let next: Vec<Logged> = next.cloned().collect();
        parts.applied += next.len();
        parts.commands.push(Logged { place: resolve, part_bytes: 0 });
        Some(next)
    }

    /// Removes a transaction and returns the parts that are not applied yet.
    pub(crate) fn take(&mut self, resolve: &Resolve) -> Vec<Logged> {
        let Some(mut parts) = self.0.remove(&resolve.transaction) else { return Vec::new() };
        if !resolve.is_committed {
            parts.ending.tell(Ending::Aborted);
        }
        parts.commands.drain(parts.applied..).filter(|logged| logged.part_bytes > 0).collect()
    }

    /// Returns the bytes of the parts that are in no file.
    pub(crate) fn memory_bytes(&self) -> usize {
        let commands = self.0.values().flat_map(|parts| &parts.commands);
        let in_memory = commands.filter(|logged| matches!(logged.place, Place::Memory(_)));
        in_memory.map(|logged| logged.part_bytes).sum()
    }

    pub(crate) fn unflushed(&self) -> Vec<Unflushed> {
        let of = |(id, parts): (&TransactionId, &Parts)| {
            let mut one = Unflushed { transaction: *id, files: Vec::new(), commands: Vec::new() };
            for logged in &parts.commands {
                match &logged.place {
                    Place::Memory(command) => one.commands.push(command.clone()),
                    Place::File(stored) => one.files.push(stored.file),
                }
            }
            one.files.dedup();
            one
        };
        self.0.iter().map(of).collect()
    }

    /// Lets go of the commands that a flush has stored.
    pub(crate) fn flushed(&mut self, written: &Unflushed, stored: &[Stored]) {
        let Some(parts) = self.0.get_mut(&written.transaction) else { return };
        let in_memory = |logged: &&mut Logged| matches!(logged.place, Place::Memory(_));
        let unflushed = parts.commands.iter_mut().filter(in_memory);
        for (logged, (command, stored)) in unflushed.zip(written.commands.iter().zip(stored)) {
            // After an abort, a late part can begin the same transaction again.
            if matches!(&logged.place, Place::Memory(own) if own.as_ptr() == command.as_ptr()) {
                logged.place = Place::File(*stored);
            }
        }
    }

    /// Returns the latest time of a row that may yet be written.
    pub(crate) fn last_time(&self) -> Option<i64> {
        self.0.values().filter_map(|parts| parts.footprint.last_written).max()
    }

    /// Returns the transactions that may have committed already.
    pub(crate) fn in_doubt(&self) -> Vec<InDoubt> {
        let whole = self.0.values().filter(|parts| parts.newest.is_last);
        let in_doubt = whole.map(|parts| InDoubt {
            transaction: parts.newest.transaction,
            tables: parts.footprint.tables.clone(),
            parts: parts.shown.clone(),
            ending: Arc::clone(&parts.ending),
        });
        in_doubt.collect()
    }

    fn ids(&self, keep: impl Fn(&Parts) -> bool) -> Vec<TransactionId> {
        self.0.iter().filter(|(_, parts)| keep(parts)).map(|(id, _)| *id).collect()
    }
}

impl Parts {
    fn unapplied_bytes(&self) -> usize {
        self.commands[self.applied..].iter().map(|logged| logged.part_bytes).sum()
    }

    /// Returns whether it is large, or would be with a further part.
    fn is_large_with(&self, bytes: usize) -> bool {
        self.shown.is_none() || self.unapplied_bytes() + bytes > STEP_BYTES
    }
}

impl Drop for Parts {
    fn drop(&mut self) {
        self.ending.tell(Ending::Untold);
    }
}

impl Footprint {
    fn add(&mut self, change: &Change) {
        match change {
            Change::Transaction { changes, .. } | Change::Prepare { changes, .. } => {
                changes.iter().for_each(|change| self.add(change));
            }
            Change::DeleteMatching { table, .. }
            | Change::Expire { table, .. }
            | Change::Fill { table, .. } => {
                self.tables.insert(*table);
                self.filtered.insert(*table);
            }
            Change::Rows(batch) => {
                self.tables.extend(batch.has_writes().then_some(CONTROL_TABLE));
                self.rows.push(Arc::clone(batch));
            }
            _ => {
                change.batches().into_iter().for_each(|points| self.add_rows(points));
                let times = change.written().into_iter().flat_map(|points| &points.times);
                self.last_written = self.last_written.max(times.max().copied());
            }
        }
    }

    fn add_rows(&mut self, points: &Points) {
        self.tables.insert(points.table);
        let mut ranges = vec![TimeRange::EMPTY; points.series.len()];
        for (series, time) in points.row_series.iter().zip(&points.times) {
            let range = &mut ranges[*series as usize];
            *range = range.hull(&TimeRange { min: *time, max: *time });
        }
        for (key, range) in points.series.iter().zip(ranges) {
            let (times, appends) =
                self.series.entry(hash_bytes(key)).or_insert((TimeRange::EMPTY, true));
            *times = times.hull(&range);
            // Rows to delete are never decoded as keyless.
            *appends &= points.keyless;
        }
    }

    fn conflicts(&self, other: &Self) -> bool {
        !self.filtered.is_disjoint(&other.tables)
            || !other.filtered.is_disjoint(&self.tables)
            || self.rows.iter().any(|own| other.rows.iter().any(|batch| own.conflicts(batch)))
            || self.series.iter().any(|(hash, (times, appends))| {
                let found = other.series.get(hash);
                found.is_some_and(|(others, too)| times.overlaps(others) && !(*appends && *too))
            })
    }
}

//! Prepared transactions: replicated and durable, but invisible until they are resolved.
//!
//! A flush writes them to a file, so that the log can be purged and an image has them.
//! Invariant: nothing that conflicts with a prepared transaction is applied or prepared, so the order in which
//! transactions are resolved does not change any value.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::series_key::hash_bytes;
use model::wire::{Decoded, Write, malformed};
use model::{Points, TableId, TimeRange, TransactionId};
use rowstore::{Batch, CONTROL_TABLE};
use tokio::time::Instant;

use crate::command::{Change, Command, Prepare};
use crate::disk::{Disk, read_file, write_new_file};
use crate::error::{Context, Error, Result};
use crate::sealed;
use crate::summary::VersionEdit;
use crate::version::prepared_path;
use crate::vnode::Vnode;

const MAGIC: &[u8; 8] = b"CNOSPRE\0";
const VERSION: u32 = 1;
/// With this many bytes prepared by others, a further part is refused as busy. Replicas must agree on it.
const PREPARED_BYTES_MAX: usize = 256 << 20;

/// The prepared transactions of a vnode.
#[derive(Debug, Default)]
pub(crate) struct Prepared(BTreeMap<TransactionId, Parts>);

#[derive(Debug)]
struct Parts {
    /// The `prepare` commands, as they were logged.
    commands: Vec<Bytes>,
    newest: Prepare,
    footprint: Footprint,
    /// Hashes of the series that it will create, for limits only. A file does not keep them.
    new_series: HashSet<u64>,
    /// Only tells recovery when to ask for the outcome.
    since: Instant,
}

/// Which rows some changes may touch.
#[derive(Debug, Default)]
struct Footprint {
    tables: BTreeSet<TableId>,
    /// Tables with a delete by filter, which may touch any series.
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

    /// Returns the newest version of the catalog that a committed transaction names.
    pub fn catalog_version(&self) -> u64 {
        self.schemas.committed_version()
    }

    /// Returns how many series the prepared transactions will create.
    pub fn prepared_series(&self) -> usize {
        self.state.lock().prepared.0.values().map(|parts| parts.new_series.len()).sum()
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
        match whole.prepared {
            Some(number) => read(disk, &prepared_path(folder, number)),
            None => Ok(Self::default()),
        }
    }

    /// Returns whether a change has to wait for a prepared transaction.
    pub(crate) fn blocks(&self, change: &Change) -> bool {
        let part = match change {
            Change::Checksum | Change::End { .. } | Change::Resolve(_) => return false,
            Change::Close(_) => return !self.0.is_empty(),
            Change::Prepare { part, .. } => Some(part),
            _ => None,
        };
        let own = part.map(|part| part.transaction);
        let mut others = self.0.values().filter(|parts| Some(parts.newest.transaction) != own);
        if others.clone().next().is_none() {
            return false;
        }
        let bytes: usize = others.clone().flat_map(|parts| &parts.commands).map(Bytes::len).sum();
        if part.is_some_and(|part| part.is_exclusive || bytes >= PREPARED_BYTES_MAX) {
            return true;
        }
        let mut footprint = Footprint::default();
        footprint.add(change);
        others.any(|parts| parts.newest.is_exclusive || footprint.conflicts(&parts.footprint))
    }

    /// Keeps a part; `changes` are those of `command`.
    pub(crate) fn add(&mut self, part: Prepare, changes: &[Change], command: &[u8]) {
        let parts = self.0.entry(part.transaction).or_insert_with(|| Parts {
            commands: Vec::new(),
            newest: part,
            footprint: Footprint::default(),
            new_series: HashSet::new(),
            since: Instant::now(),
        });
        parts.newest = part;
        parts.commands.push(Bytes::copy_from_slice(command));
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

    /// Removes a transaction and returns its commands.
    pub(crate) fn take(&mut self, transaction: TransactionId) -> Vec<Bytes> {
        self.0.remove(&transaction).map(|parts| parts.commands).unwrap_or_default()
    }

    pub(crate) fn commands(&self) -> Vec<Bytes> {
        self.0.values().flat_map(|parts| parts.commands.clone()).collect()
    }

    /// Returns the latest time of a row that may yet be written.
    pub(crate) fn last_time(&self) -> Option<i64> {
        self.0.values().filter_map(|parts| parts.footprint.last_written).max()
    }

    fn ids(&self, keep: impl Fn(&Parts) -> bool) -> Vec<TransactionId> {
        self.0.iter().filter(|(_, parts)| keep(parts)).map(|(id, _)| *id).collect()
    }
}

impl Footprint {
    fn add(&mut self, change: &Change) {
        match change {
            Change::Transaction { changes, .. } | Change::Prepare { changes, .. } => {
                changes.iter().for_each(|change| self.add(change));
            }
            Change::DeleteMatching { table, .. } => {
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

/// Writes `prepare` commands to a new, durable file.
// FORMAT: docs/formats/prepared.md, v1
pub(crate) fn write(disk: &dyn Disk, path: &Path, commands: &[Bytes]) -> Result<()> {
    let mut out = sealed::begin(MAGIC, VERSION);
    out.put_varint(commands.len() as u64);
    commands.iter().for_each(|command| out.put_bytes(command));
    write_new_file(disk, path, &sealed::seal(out)).context("write", path)
}

pub(crate) fn read(disk: &dyn Disk, path: &Path) -> Result<Prepared> {
    let bytes = read_file(disk, path).context("read", path)?;
    decode(&bytes).map_err(|error| Error::corrupt(path, 0, error))
}

pub(crate) fn decode(bytes: &[u8]) -> Decoded<Prepared> {
    let mut reader = sealed::open(bytes, MAGIC, VERSION)?;
    let mut prepared = Prepared::default();
    for _ in 0..reader.count(1)? {
        let command = reader.bytes()?;
        let (part, changes) = decode_part(command)?;
        prepared.add(part, &changes, command);
    }
    reader.finish()?;
    Ok(prepared)
}

pub(crate) fn decode_part(command: &[u8]) -> Decoded<(Prepare, Vec<Change>)> {
    match Command::decode(command)?.change {
        Change::Prepare { part, changes } => Ok((part, changes)),
        _ => malformed("not a prepare command"),
    }
}

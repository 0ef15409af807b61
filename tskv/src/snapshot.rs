//! All tables of a vnode at one moment, so that the scans of a statement agree.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use model::series_key::hash_bytes;
use model::windows::KeptStates;
use model::{TableId, TimeRange};
use rowstore::CONTROL_TABLE;

use crate::changed_times::{join_ranges, ranges_of};
use crate::command::Change;
use crate::commit_times::{SeenCommits, TableCommits};
use crate::damage::Damage;
use crate::decoded::DecodedCache;
use crate::error::Result;
use crate::held;
use crate::history::Position;
use crate::index::{Salt, SeriesIndex, SeriesView};
use crate::live_series::live_series;
use crate::memcache::{TableRows, Tables};
use crate::prepared::in_doubt::InDoubt;
use crate::read_cost::ReadCost;
use crate::rows::RowSnapshot;
use crate::scan::{ScanRequest, VnodeScan};
use crate::version::{SuperVersion, Version};
use crate::vnode::{State, Vnode};

/// Files and rows in memory. Taking it copies nothing.
#[derive(Clone, Debug)]
pub(crate) struct Sources {
    pub(crate) version: Arc<Version>,
    /// Oldest first.
    memcaches: [Option<Tables>; 2],
    arrivals: u64,
    closed: Option<Arc<KeptStates>>,
}

/// What a vnode held at one moment.
#[derive(Clone, Debug)]
pub struct Snapshot {
    sources: Sources,
    rows: RowSnapshot,
    applied: u64,
    commits: TableCommits,
    /// The transactions that other vnodes may show already.
    in_doubt: Vec<InDoubt>,
    /// The table for which the first scan has found out which of those count, and these.
    settled: Option<(TableId, Vec<InDoubt>)>,
    series: Arc<SeriesIndex>,
    salt: Salt,
    pub(crate) decoded: Arc<DecodedCache>,
    pub(crate) damage: Damage,
    pub(crate) read_cost: Arc<ReadCost>,
}

impl Sources {
    pub(crate) fn of(state: &State) -> Self {
        let memcaches = [state.frozen.as_deref(), Some(&state.mutable)];
        let memcaches = memcaches.map(|memcache| memcache.map(|one| Arc::clone(&one.tables)));
        Self {
            version: Arc::clone(&state.version),
            memcaches,
            arrivals: state.arrivals,
            closed: state.closed.clone(),
        }
    }

    /// Returns the sources of a vnode that is not open.
    pub(crate) fn of_files(version: Version) -> Self {
        Self {
            closed: version.closed.clone(),
            version: Arc::new(version),
            memcaches: [None, None],
            arrivals: 0,
        }
    }

    pub(crate) fn in_memory(&self) -> impl Iterator<Item = &Arc<TableRows>> {
        self.memcaches.iter().flatten().flat_map(|tables| tables.values())
    }

    fn memory_runs(&self) -> impl Iterator<Item = (usize, usize)> {
        let runs = self.in_memory().flat_map(|rows| &rows.runs);
        runs.map(|held| (Arc::as_ptr(&held.run).addr(), held.run.bytes()))
    }

    pub(crate) fn tables(&self) -> BTreeSet<TableId> {
        let in_memory = self.memcaches.iter().flatten().flat_map(|tables| tables.keys().copied());
        let in_files = self.version.files.iter().flat_map(|one| one.file.tables());
        in_memory.chain(in_files.map(|(table, _)| table)).collect()
    }

    pub(crate) fn pin(&self, table: TableId) -> SuperVersion {
        let rows = || self.memcaches.iter().flatten().filter_map(|tables| tables.get(&table));
        SuperVersion {
            version: Arc::clone(&self.version),
            runs: rows().flat_map(|rows| rows.runs.clone()).collect(),
            tombstones: rows().flat_map(|rows| rows.tombstones.clone()).collect(),
            arrivals: self.arrivals,
            closed: self.closed.clone(),
        }
    }
}

impl Vnode {
    /// Returns the address and the size of each run in its memcaches.
    pub fn memory_runs(&self) -> Vec<(usize, usize)> {
        self.snapshot().memory_runs().collect()
    }

    /// Like [`Self::scan`], as if the encoded writes and deletes in `held` had just been applied.
    ///
    /// # Errors
    /// Also bytes that are not such commands.
    pub fn scan_with(&self, request: ScanRequest, held: &[Bytes]) -> Result<VnodeScan> {
        let snapshot = Snapshot { settled: Some((request.table, Vec::new())), ..self.snapshot() };
        Arc::new(snapshot).open(request, Vec::new(), held)
    }

    /// Pins all tables as they are now.
    pub fn snapshot(&self) -> Snapshot {
        let state = self.state.lock();
        Snapshot {
            sources: Sources::of(&state),
            rows: self.rows_of(&state),
            applied: state.progress.as_ref().map_or(0, |progress| progress.applied),
            commits: state.commits.last.clone(),
            in_doubt: state.prepared.in_doubt(),
            settled: None,
            series: Arc::clone(&self.series),
            salt: self.series.salt(),
            decoded: Arc::clone(&self.decoded),
            damage: self.damage.clone(),
            read_cost: Arc::clone(&self.read_cost),
        }
    }
}

impl Snapshot {
    /// Opens a scan of any table. Returns `None` if a transaction on that table was prepared at the
    /// time of the snapshot: other vnodes may show it already. Blocks on the disk.
    pub fn scan(
        self: Arc<Self>,
        request: ScanRequest,
        held: &[Bytes],
    ) -> Option<Result<VnodeScan>> {
        let table = request.table;
        let committed = match &self.settled {
            Some((settled, committed)) if *settled == table => committed.as_slice(),
            _ if self.in_doubt(table).next().is_none() => &[],
            _ => return None,
        };
        let changes = changes_to(table, committed);
        Some(changes.and_then(|(changes, _)| self.open(request, changes, held)))
    }

    /// Returns the transactions on a table that were prepared and not resolved. `CONTROL_TABLE` stands for all
    /// ordinary tables.
    pub fn in_doubt(&self, table: TableId) -> impl Iterator<Item = &InDoubt> {
        self.in_doubt.iter().filter(move |one| one.changes_table(table))
    }

    /// Opens a scan as if some of those transactions, and then the held changes, were applied. Blocks on the disk.
    ///
    /// # Errors
    /// As [`Vnode::scan_with`]; a large transaction.
    pub fn scan_after(
        mut self: Arc<Self>,
        request: ScanRequest,
        committed: &[InDoubt],
        held: &[Bytes],
    ) -> Result<VnodeScan> {
        let table = request.table;
        let (changes, ranges) = changes_to(table, committed)?;
        if self.in_doubt(table).next().is_some() {
            let Self { commits, applied, settled, .. } = Arc::make_mut(&mut self);
            *settled = Some((table, committed.to_vec()));
            if !ranges.is_empty() {
                // No log leads to this position, so whoever stores it must compute this bucket again.
                Arc::make_mut(&mut commits.history).note(table, *applied, &ranges, rand::random());
            }
        }
        self.open(request, changes, held)
    }

    /// Returns the ordinary tables as if some of those transactions were applied.
    ///
    /// # Errors
    /// A large transaction.
    pub fn rows_after(&self, committed: &[InDoubt]) -> Result<(RowSnapshot, SeenCommits)> {
        let commits = self.commits.of(CONTROL_TABLE, TimeRange::ALL, self.applied).seen_now();
        Ok((self.rows.after(&changes_of(committed)?), commits))
    }

    /// Returns the address and the size of each run that it keeps in memory.
    pub fn memory_runs(&self) -> impl Iterator<Item = (usize, usize)> {
        self.sources.memory_runs().chain(self.rows.memory_runs())
    }

    /// Returns the log index that it stands for.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// Returns how many series the vnode has.
    pub fn series(&self) -> usize {
        self.series.len()
    }

    /// Closing changes what every table shows, although it writes to none.
    fn form(&self, table: TableId) -> u64 {
        let mut bytes = table.0.to_le_bytes().to_vec();
        if let Some(kept) = &self.sources.closed {
            kept.encode(&mut bytes);
        }
        hash_bytes(&bytes)
    }

    fn open(
        self: Arc<Self>,
        request: ScanRequest,
        committed: Vec<Change>,
        held: &[Bytes],
    ) -> Result<VnodeScan> {
        let commits = self.commits.of(request.table, request.times, self.applied);
        let mut pinned = self.sources.pin(request.table);
        // After the pin: rows pinned have their series already.
        let mut series = SeriesView::new(&self.series, self.salt);
        held::overlay(&mut pinned, &mut series, request.table, committed, held)?;
        let cell = OnceCell::new();
        let live = || cell.get_or_init(|| live_series(&pinned, &request, &self.decoded)).as_ref();
        let ids = self.damage.note(series.matching(request.table, &request.filter, &live))?;
        VnodeScan::new(pinned, (ids, series), request, self, commits)
    }
}

fn changes_of(transactions: &[InDoubt]) -> Result<Vec<Change>> {
    let mut all = Vec::new();
    for transaction in transactions {
        all.extend(transaction.changes()?);
    }
    Ok(all)
}

/// Returns the changes of some transactions to a table, and the times that these touch.
fn changes_to(table: TableId, transactions: &[InDoubt]) -> Result<(Vec<Change>, Vec<TimeRange>)> {
    let (mut changes, mut ranges) = (changes_of(transactions)?, Vec::new());
    changes.retain(|change| {
        let changed = changed_times(change, table);
        ranges.extend_from_slice(&changed);
        !changed.is_empty()
    });
    join_ranges(&mut ranges, 1);
    Ok((changes, ranges))
}

/// Returns ranges that hold all rows of a table which a change touches.
fn changed_times(change: &Change, table: TableId) -> Vec<TimeRange> {
    match change {
        Change::DeleteMatching { table: own, times, .. } | Change::Expire { table: own, times } => {
            Vec::from_iter((*own == table && !times.is_empty()).then_some(*times))
        }
        Change::Fill { table: own, .. } => {
            Vec::from_iter((*own == table).then_some(TimeRange::ALL))
        }
        _ => {
            let batches = change.batches().into_iter().filter(|points| points.table == table);
            batches.flat_map(|points| ranges_of(&points.times)).collect()
        }
    }
}

impl VnodeScan {
    /// Returns the position of its table, without held changes.
    pub fn position(&self) -> Position {
        let (snapshot, table) = (self.snapshot(), self.request().table);
        snapshot.commits.history.position(table, snapshot.form(table))
    }

    /// Returns the times of its table that have changed since a position, or ever.
    /// For a position that does not lie in the past of this scan, these are all times.
    pub fn changed_since(&self, since: Option<Position>) -> Vec<TimeRange> {
        let (snapshot, table) = (self.snapshot(), self.request().table);
        snapshot.commits.history.since(table, snapshot.form(table), since)
    }
}

//! All series tables of a vnode at one moment, so that the scans of a statement agree.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use model::series_key::hash_bytes;
use model::windows::KeptStates;
use model::{TableId, TimeRange};

use crate::commit_times::TableCommits;
use crate::damage::Damage;
use crate::decoded::DecodedCache;
use crate::error::Result;
use crate::held;
use crate::history::Position;
use crate::index::{Salt, SeriesIndex, SeriesView};
use crate::live_series::live_series;
use crate::memcache::{TableRows, Tables};
use crate::read_cost::ReadCost;
use crate::scan::{ScanRequest, VnodeScan};
use crate::version::{SuperVersion, Version};
use crate::vnode::{State, Vnode};

/// Files and rows in memory. Taking it copies nothing.
#[derive(Debug)]
pub(crate) struct Sources {
    pub(crate) version: Arc<Version>,
    /// Oldest first.
    memcaches: [Option<Tables>; 2],
    arrivals: u64,
    closed: Option<Arc<KeptStates>>,
}

/// What a vnode held when a scan was opened.
#[derive(Debug)]
pub struct Snapshot {
    sources: Sources,
    applied: u64,
    commits: TableCommits,
    /// Other tables than that of the first scan, for which a committed transaction may be missing.
    in_doubt: BTreeSet<TableId>,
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
        let series = Sources::of(&self.state.lock());
        series.memory_runs().chain(self.row_snapshot().0.memory_runs()).collect()
    }

    /// Like [`Self::scan`], as if the encoded writes and deletes in `held` had just been applied.
    ///
    /// # Errors
    /// Also bytes that are not such commands.
    pub fn scan_with(&self, request: ScanRequest, held: &[Bytes]) -> Result<VnodeScan> {
        let state = self.state.lock();
        let applied = state.progress.as_ref().map_or(0, |progress| progress.applied);
        let snapshot = Snapshot {
            sources: Sources::of(&state),
            applied,
            commits: state.commits.last.clone(),
            in_doubt: state.prepared.in_doubt().filter(|table| *table != request.table).collect(),
            series: Arc::clone(&self.series),
            salt: self.series.salt(),
            decoded: Arc::clone(&self.decoded),
            damage: self.damage.clone(),
            read_cost: Arc::clone(&self.read_cost),
        };
        drop(state);
        Arc::new(snapshot).open(request, held)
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
        (!self.in_doubt.contains(&request.table)).then(|| self.open(request, held))
    }

    /// Returns the address and the size of each run that it keeps in memory.
    pub fn memory_runs(&self) -> impl Iterator<Item = (usize, usize)> {
        self.sources.memory_runs()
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

    fn open(self: Arc<Self>, request: ScanRequest, held: &[Bytes]) -> Result<VnodeScan> {
        let commits = self.commits.of(request.table, request.times, self.applied);
        let mut pinned = self.sources.pin(request.table);
        // After the pin: rows pinned have their series already.
        let mut series = SeriesView::new(&self.series, self.salt);
        held::overlay(&mut pinned, &mut series, request.table, held)?;
        let cell = OnceCell::new();
        let live = || cell.get_or_init(|| live_series(&pinned, &request, &self.decoded)).as_ref();
        let ids = self.damage.note(series.matching(request.table, &request.filter, &live))?;
        VnodeScan::new(pinned, (ids, series), request, self, commits)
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

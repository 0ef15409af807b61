//! When transactions last changed each table of a vnode. Readers use it to notice commits that overlap the opening of
//! their scans. It is not replicated state: apply records the time and decides nothing by it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::series_key::hash_bytes;
use model::{TableId, TimeRange};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::command::{Change, CommitStep};
use crate::history::History;
use crate::summary::VersionEdit;

/// So many bytes tell a command from all others: they begin with its id and its writer's clock.
const HASHED_BYTES_MAX: usize = 240;
/// The most tables whose changes wait to be taken.
const WRITTEN_TABLES_MAX: usize = 16_384;

/// The newest transactions that a scan sees. Ages, unlike times, mean the same on every node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenCommits {
    /// How long ago a transaction of this replica set alone changed the table.
    pub one_phase: Option<Duration>,
    /// How long ago a prepared transaction did.
    pub two_phase: Option<Duration>,
    /// An older catalog may lack tables or buckets of these transactions.
    pub catalog_version: u64,
    /// The log index that the scan was pinned at.
    pub applied: u64,
    /// No write or delete of any kind has changed the scanned times of the table after this index.
    pub changed: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LastCommits {
    one_phase: Option<Instant>,
    two_phase: Option<Instant>,
    catalog_version: u64,
    applied: u64,
    changed: u64,
}

/// The last transactions of all tables at one moment.
#[derive(Clone, Debug)]
pub(crate) struct TableCommits {
    /// Stands for the transactions in the files that were loaded.
    loaded: LastCommits,
    tables: Arc<BTreeMap<TableId, LastCommits>>,
    pub(crate) history: Arc<History>,
}

#[derive(Debug)]
pub(crate) struct CommitTimes {
    pub(crate) last: TableCommits,
    /// The hash of the command that is being applied.
    command: u64,
    /// The hull of each table's changes since these were last taken.
    pub(crate) written: BTreeMap<TableId, TimeRange>,
}

impl CommitTimes {
    /// Starts from files. If they hold any transaction, it may have committed just now.
    pub(crate) fn new(whole: &VersionEdit) -> Self {
        let VersionEdit { catalog_version, applied, .. } = *whole;
        let two_phase = (catalog_version > 0).then(Instant::now);
        let loaded =
            LastCommits { one_phase: None, two_phase, catalog_version, applied, changed: applied };
        let history = Arc::new(History::of(whole).opened());
        let last = TableCommits { loaded, tables: Arc::default(), history };
        Self { last, command: 0, written: BTreeMap::new() }
    }

    pub(crate) fn begin_command(&mut self, bytes: &[u8]) {
        self.command = hash_bytes(&bytes[..bytes.len().min(HASHED_BYTES_MAX)]);
    }

    pub(crate) fn note(&mut self, change: &Change, step: CommitStep, catalog_version: u64) {
        let tables = match change {
            Change::DeleteMatching { table, .. }
            | Change::Expire { table, .. }
            | Change::Fill { table, .. } => vec![*table],
            Change::Rows(batch) if batch.has_writes() => vec![rowstore::CONTROL_TABLE],
            _ => change.batches().iter().map(|points| points.table).collect(),
        };
        for table in tables {
            let last =
                Arc::make_mut(&mut self.last.tables).entry(table).or_insert(self.last.loaded);
            let time =
                if step == CommitStep::Whole { &mut last.one_phase } else { &mut last.two_phase };
            *time = Some(Instant::now());
            last.catalog_version = last.catalog_version.max(catalog_version);
        }
    }

    pub(crate) fn note_change(&mut self, table: TableId, index: u64, ranges: &[TimeRange]) {
        let hull = ranges.iter().fold(TimeRange::EMPTY, |hull, times| hull.hull(times));
        if !hull.is_empty() {
            Arc::make_mut(&mut self.last.history).note(table, index, ranges, self.command);
            self.note_written(table, hull);
        }
    }

    pub(crate) fn note_written(&mut self, table: TableId, times: TimeRange) {
        let is_table = table != rowstore::CONTROL_TABLE && table != rowstore::VIEW_STORES;
        if is_table && self.written.len() < WRITTEN_TABLES_MAX {
            self.written.entry(table).and_modify(|hull| *hull = hull.hull(&times)).or_insert(times);
        }
    }
}

impl TableCommits {
    /// Returns when the last transaction of any table was applied.
    pub(crate) fn newest(&self) -> Option<Instant> {
        let commits = self.tables.values().chain([&self.loaded]);
        commits.filter_map(|last| last.one_phase.max(last.two_phase)).max()
    }

    /// Notes that no transaction in the loaded files was applied after a time.
    pub(crate) fn date_loaded(&mut self, newest: Option<Instant>) {
        self.loaded.two_phase = self.loaded.two_phase.min(newest);
    }

    pub(crate) fn of(&self, table: TableId, times: TimeRange, applied: u64) -> LastCommits {
        let changed = self.history.last_within(table, times);
        LastCommits { applied, changed, ..self.tables.get(&table).copied().unwrap_or(self.loaded) }
    }
}

impl LastCommits {
    pub(crate) fn seen_now(&self) -> SeenCommits {
        SeenCommits {
            one_phase: self.one_phase.map(|time| time.elapsed()),
            two_phase: self.two_phase.map(|time| time.elapsed()),
            catalog_version: self.catalog_version,
            applied: self.applied,
            changed: self.changed,
        }
    }
}

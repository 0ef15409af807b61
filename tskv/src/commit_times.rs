//! When transactions last changed each table of a vnode. Readers use it to notice commits that overlap the opening of
//! their scans. It is not replicated state: apply records the time and decides nothing by it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::{TableId, TimeRange};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::changed_times::ChangedTimes;
use crate::command::{Change, CommitStep};
use crate::summary::VersionEdit;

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
}

#[derive(Debug)]
pub(crate) struct CommitTimes {
    pub(crate) last: TableCommits,
    changed: BTreeMap<TableId, ChangedTimes>,
    /// The changes of all tables in the files that were loaded.
    changed_before: ChangedTimes,
}

impl CommitTimes {
    /// Starts from files. If they hold any transaction, it may have committed just now.
    pub(crate) fn new(whole: &VersionEdit) -> Self {
        let VersionEdit { catalog_version, applied, .. } = *whole;
        let two_phase = (catalog_version > 0).then(Instant::now);
        let loaded =
            LastCommits { one_phase: None, two_phase, catalog_version, applied, changed: applied };
        Self {
            last: TableCommits { loaded, tables: Arc::default() },
            changed: BTreeMap::new(),
            changed_before: whole.changed_times(),
        }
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

    pub(crate) fn note_change(&mut self, table: TableId, index: u64, times: TimeRange) {
        if !times.is_empty() {
            self.changed.entry(table).or_default().note(index, times);
        }
    }

    pub(crate) fn of(&self, table: TableId, times: TimeRange, applied: u64) -> LastCommits {
        let changed = self.changed.get(&table).map_or(0, |changed| changed.last_within(times));
        self.last.of(table, applied, changed.max(self.changed_before.last_within(times)))
    }

    /// Returns the changes of all tables together, as the summary keeps them.
    pub(crate) fn changed_times(&self) -> ChangedTimes {
        ChangedTimes::united(std::iter::once(&self.changed_before).chain(self.changed.values()))
    }
}

impl TableCommits {
    pub(crate) fn of(&self, table: TableId, applied: u64, changed: u64) -> LastCommits {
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

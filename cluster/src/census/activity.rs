//! Counts the scans and written rows of each table, for the statements of this node since its start.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};

use meta::Catalog;
use model::TableId;
use parking_lot::RwLock;

/// A counter of a table or an index.
#[derive(Clone, Copy, Debug)]
pub enum Activity {
    /// Scans that use no index.
    FullScans,
    /// Scans that use an index. That of a series table finds series by their tags.
    IndexScans,
    /// Inserted rows.
    Inserted,
    /// Updated rows.
    Updated,
    /// Deleted rows.
    Deleted,
}

/// The counters of a table or an index.
#[derive(Debug, Default)]
pub struct TableCounters([AtomicU64; Activity::Deleted as usize + 1]);

impl TableCounters {
    /// Increases a counter.
    pub fn add(&self, activity: Activity, count: u64) {
        self.0[activity as usize].fetch_add(count, Ordering::Relaxed);
    }

    /// Returns a counter.
    pub fn get(&self, activity: Activity) -> u64 {
        self.0[activity as usize].load(Ordering::Relaxed)
    }
}

/// The counters of all tables and indexes, by their object ids.
#[derive(Debug, Default)]
pub struct TableActivity(RwLock<HashMap<TableId, TableCounters>>);

impl TableActivity {
    /// Increases a counter. Temporary tables have none, because sessions share their ids.
    pub fn add(&self, id: TableId, activity: Activity, count: u64) {
        if let Some(counters) = self.0.read().get(&id) {
            return counters.add(activity, count);
        }
        if !id.is_temporary() {
            self.0.write().entry(id).or_default().add(activity, count);
        }
    }

    /// Returns a counter.
    pub fn get(&self, id: TableId, activity: Activity) -> u64 {
        self.0.read().get(&id).map_or(0, |counters| counters.get(activity))
    }

    /// Forgets the tables and indexes that were dropped.
    pub fn forget_dropped(&self, catalog: &Catalog) {
        let mut all = self.0.write();
        let tables = all.keys().filter_map(|id| catalog.table_by_object_id(*id)?.definition());
        let indexes: HashSet<_> =
            tables.flat_map(|table| &table.indexes).map(|one| one.id).collect();
        all.retain(|id, _| indexes.contains(id) || catalog.table_by_object_id(*id).is_some());
    }
}

//! The cache of what sessions make of the catalog for `pg_catalog`. The crate `catalog` fills it.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::generations::Generations;
use parking_lot::Mutex;

use crate::access::Identity;

/// Whose system tables they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Viewer {
    pub identity: Identity,
    /// Set for one session that has temporary or uncommitted objects.
    pub private: Option<u64>,
}

/// The system tables of one viewer, whose type lies above this crate.
pub type Tables = Arc<dyn Any + Send + Sync>;

/// Holds its share of bytes, or else the tables of the last two viewers.
#[derive(Debug)]
pub struct SystemTableCache {
    viewers: Mutex<Generations<Viewer, Tables>>,
    misses: AtomicU64,
}

impl SystemTableCache {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { viewers: Mutex::new(Generations::new(bytes_max / 2)), misses: AtomicU64::new(0) }
    }

    /// Returns the tables of a viewer, after replacing them by empty ones unless they are current.
    pub fn get_or_put<T: Any + Send + Sync>(
        &self,
        viewer: Viewer,
        is_current: impl FnOnce(&T) -> bool,
        empty: impl FnOnce() -> T,
    ) -> Arc<T> {
        let mut all = self.viewers.lock();
        let found = all.get(&viewer).and_then(|tables| tables.downcast::<T>().ok());
        found.filter(|tables| is_current(tables)).unwrap_or_else(|| {
            self.misses.fetch_add(1, Ordering::Relaxed);
            let tables = Arc::new(empty());
            all.put(viewer, Arc::clone(&tables) as Tables, size_of::<T>());
            tables
        })
    }

    /// Notes the size of tables that have grown, unless newer ones have replaced them.
    pub fn resize(&self, viewer: Viewer, tables: Tables, bytes: usize) {
        let mut all = self.viewers.lock();
        if all.get(&viewer).is_none_or(|found| Arc::ptr_eq(&found, &tables)) {
            all.put(viewer, tables, bytes);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.viewers.lock().cost()
    }

    /// Returns how often a viewer's tables were missing or outdated.
    pub(super) fn misses(&self) -> u64 {
        self.misses.load(Ordering::Relaxed)
    }

    pub(super) fn forget_dropped(&self, catalog: &meta::Catalog) {
        self.viewers.lock().retain(|viewer| catalog.tenant_by_id(viewer.identity.tenant).is_some());
    }
}

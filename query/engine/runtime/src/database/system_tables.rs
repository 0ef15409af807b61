//! The cache of what sessions make of the catalog for `pg_catalog`. The crate `catalog` fills it.

use std::any::Any;
use std::sync::Arc;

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
pub struct SystemTableCache(Mutex<Generations<Viewer, Tables>>);

impl SystemTableCache {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self(Mutex::new(Generations::new(bytes_max / 2)))
    }

    /// Returns the tables of a viewer, after replacing them by empty ones unless they are current.
    pub fn get_or_put<T: Any + Send + Sync>(
        &self,
        viewer: Viewer,
        is_current: impl FnOnce(&T) -> bool,
        empty: impl FnOnce() -> T,
    ) -> Arc<T> {
        let mut all = self.0.lock();
        let found = all.get(&viewer).and_then(|tables| tables.downcast::<T>().ok());
        found.filter(|tables| is_current(tables)).unwrap_or_else(|| {
            let tables = Arc::new(empty());
            all.put(viewer, Arc::clone(&tables) as Tables, size_of::<T>());
            tables
        })
    }

    /// Notes the size of tables that have grown, unless newer ones have replaced them.
    pub fn resize(&self, viewer: Viewer, tables: Tables, bytes: usize) {
        let mut all = self.0.lock();
        if all.get(&viewer).is_none_or(|found| Arc::ptr_eq(&found, &tables)) {
            all.put(viewer, tables, bytes);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.lock().cost()
    }
}

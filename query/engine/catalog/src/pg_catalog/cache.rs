//! The objects and system tables of one version of a tenant, made when they are first read.
//!
//! The sessions of one user in one tenant share them, except a session with temporary or uncommitted
//! objects. A session holds them only during a statement, so that idle ones take no memory.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use datafusion::catalog::TableProvider;
use meta::{Catalog, TemporaryObjects, TenantVersion};
use parking_lot::Mutex;
use runtime::database::system_tables::{Tables, Viewer};
use values::error::Result;
use values::token::shielded;

use super::SystemCatalog;
use super::objects::Objects;
use crate::downsampled;

static NEXT_PRIVATE: AtomicU64 = AtomicU64::new(0);

/// What tells a session which tables are its own.
#[derive(Debug, Default)]
pub(super) struct CachedCatalog {
    /// Those that it had when `private` was chosen.
    temporary: Option<Weak<TemporaryObjects>>,
    private: Option<u64>,
    pinned: Option<Arc<SystemTables>>,
}

type TableKey = (String, bool);

#[derive(Debug)]
struct SystemTables {
    viewer: Viewer,
    version: TenantVersion,
    objects: OnceLock<Arc<Objects>>,
    /// By name, and by whether the client was `pg_dump`.
    /// Behind the trait, because a `MemTable` in a session is slow to compile (docs/contribute/building.md).
    tables: Mutex<HashMap<TableKey, Arc<dyn TableProvider>>>,
    bytes: AtomicUsize,
}

impl SystemCatalog {
    /// Returns what the tenant has now.
    pub fn objects(&self) -> Arc<Objects> {
        let catalog = self.catalog();
        self.objects_of(&self.tables(&catalog), &catalog)
    }

    /// Leaves the tables to the cache, at the end of a statement.
    pub fn unpin(&self) {
        self.kept.lock().pinned = None;
        self.forget_sizes();
    }

    /// Lets the next statement measure anew, also within a function.
    pub fn forget_sizes(&self) {
        *self.measurements.lock() = crate::sizes::Measurements::default();
    }

    /// Returns a table, which only the first of the sessions that ask for it makes.
    pub(super) fn cached_table(
        &self,
        name: &str,
        make: impl FnOnce(&Objects) -> Result<Arc<dyn TableProvider>>,
    ) -> Result<Arc<dyn TableProvider>> {
        let (catalog, key) = (self.catalog(), (name.to_owned(), self.settings.is_dumping()));
        let shared = self.tables(&catalog);
        let objects = self.objects_of(&shared, &catalog);
        let mut tables = shared.tables.lock();
        if let Some(table) = tables.get(&key) {
            return Ok(Arc::clone(table));
        }
        let table = self.counted(&shared, || make(&objects))?;
        tables.insert(key, Arc::clone(&table));
        Ok(table)
    }

    fn objects_of(&self, shared: &Arc<SystemTables>, catalog: &Catalog) -> Arc<Objects> {
        let make = || {
            let dumped = self
                .settings
                .is_dumping()
                .then(|| downsampled::listed(catalog, self.identity, self.database.old_by_ns()));
            self.counted(shared, || {
                Arc::new(Objects::of(dumped.as_ref().unwrap_or(catalog), self.identity))
            })
        };
        Arc::clone(shared.objects.get_or_init(make))
    }

    fn counted<T>(&self, shared: &Arc<SystemTables>, make: impl FnOnce() -> T) -> T {
        let (made, bytes) = shielded(|| heap::measure(make));
        let total = shared.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        self.database.system_tables().resize(shared.viewer, Arc::clone(shared) as Tables, total);
        made
    }

    fn tables(&self, catalog: &Catalog) -> Arc<SystemTables> {
        let (temporary, version) =
            (self.temporary.objects(), catalog.tenant_version(self.identity.tenant));
        let is_private =
            temporary.is_some() || self.deferred().is_some() || self.settings.is_dumping();
        let mut kept = self.kept.lock();
        if kept.temporary.as_ref().map(Weak::as_ptr) != temporary.as_ref().map(Arc::as_ptr) {
            let temporary = temporary.as_ref().map(Arc::downgrade);
            *kept = CachedCatalog { temporary, ..CachedCatalog::default() };
        }
        if let Some(pinned) = kept.pinned.as_ref().filter(|pinned| pinned.version == version) {
            return Arc::clone(pinned);
        }
        if is_private && kept.private.is_none() {
            kept.private = Some(NEXT_PRIVATE.fetch_add(1, Ordering::Relaxed));
        }
        let viewer = Viewer { identity: self.identity, private: kept.private };
        let empty = || {
            let (objects, tables, bytes) = Default::default();
            SystemTables { viewer, version: version.clone(), objects, tables, bytes }
        };
        let is_current = |tables: &SystemTables| tables.version == version;
        let tables = self.database.system_tables().get_or_put(viewer, is_current, empty);
        Arc::clone(kept.pinned.insert(tables))
    }
}

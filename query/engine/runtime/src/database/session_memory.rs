//! Counts what a session keeps between statements: prepared statements, portals, cursors and settings.
//!
//! It counts as memory of the tenant's queries. All sessions together get only half of that of all
//! queries, because idle sessions never spill, and would otherwise keep every query from running.

use std::sync::Arc;

use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use model::TenantId;
use model::sqlstate::OUT_OF_MEMORY;
use parking_lot::Mutex;
use values::error::{Error, Result};

use crate::database::QueryRuntime;

/// What each session may keep without asking, so that a driver works while others hold the memory.
const ALLOWANCE_BYTES: usize = 128 << 10;

/// The memory that one session keeps.
#[derive(Clone, Debug)]
pub struct SessionMemory {
    runtime: Arc<QueryRuntime>,
    tenant: TenantId,
    count: Arc<Mutex<Count>>,
}

/// A part of it, which is given back when this is dropped.
#[derive(Debug)]
pub struct Lease {
    count: Arc<Mutex<Count>>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Count {
    bytes: usize,
    /// The bytes beyond the allowance, in the pool of all sessions and in that of the tenant.
    reserved: Option<[MemoryReservation; 2]>,
}

impl SessionMemory {
    /// Starts with nothing.
    pub fn new(runtime: &Arc<QueryRuntime>, tenant: TenantId) -> Self {
        Self { runtime: Arc::clone(runtime), tenant, count: Arc::default() }
    }

    /// Reserves bytes.
    ///
    /// # Errors
    /// 53200 if the tenant or all sessions have too many.
    pub fn lease(&self, bytes: usize) -> Result<Lease> {
        let mut lease = Lease { count: Arc::clone(&self.count), bytes: 0 };
        self.resize(&mut lease, bytes).map(|()| lease)
    }

    /// Reserves bytes that the session can do without. They leave half of each limit to what sessions need.
    pub fn lease_spare(&self, bytes: usize) -> Option<Lease> {
        let wanted = self.runtime.session_memory.reserved() + bytes;
        let has_room = |pool: &Arc<dyn MemoryPool>| match pool.memory_limit() {
            MemoryLimit::Finite(limit) => wanted <= limit / 2,
            MemoryLimit::Infinite | MemoryLimit::Unknown => true,
        };
        let is_allowed = self.count.lock().bytes + bytes <= ALLOWANCE_BYTES / 2;
        (is_allowed || self.pools().iter().all(has_room)).then(|| self.lease(bytes).ok())?
    }

    /// Changes the size of a lease.
    ///
    /// # Errors
    /// As [`Self::lease`]; the lease stays as it was.
    pub fn resize(&self, lease: &mut Lease, bytes: usize) -> Result<()> {
        let mut count = self.count.lock();
        let total = count.bytes - lease.bytes + bytes;
        if total > count.bytes.max(ALLOWANCE_BYTES) {
            let reserved = count.reserved.get_or_insert_with(|| self.reservations());
            if reserved.iter().any(|one| one.try_resize(total - ALLOWANCE_BYTES).is_err()) {
                let unchanged = count.bytes;
                count.shrink_to(unchanged);
                let message = format!("out of memory: this session would keep {total} bytes");
                return Err(Error::new(OUT_OF_MEMORY, message).hint(
                    "close prepared statements and cursors, reset long settings, or raise \
                     max_query_memory or [query] memory_bytes",
                ));
            }
        }
        count.shrink_to(total);
        lease.bytes = bytes;
        Ok(())
    }

    fn reservations(&self) -> [MemoryReservation; 2] {
        self.pools().map(|pool| MemoryConsumer::new("session").register(&pool))
    }

    fn pools(&self) -> [Arc<dyn MemoryPool>; 2] {
        let (shared, catalog) = (self.runtime.template().runtime_env(), self.runtime.catalog());
        let own = match catalog.quota_tenant(self.tenant) {
            Some(tenant) => self.runtime.quotas().runtime(shared, tenant),
            None => Arc::clone(shared),
        };
        [&self.runtime.session_memory, &own.memory_pool].map(Arc::clone)
    }
}

impl Count {
    /// Notes the total, and gives back what is reserved beyond it.
    fn shrink_to(&mut self, bytes: usize) {
        self.bytes = bytes;
        match bytes.checked_sub(ALLOWANCE_BYTES) {
            Some(beyond) => self.reserved.iter().flatten().for_each(|one| one.resize(beyond)),
            None => self.reserved = None,
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut count = self.count.lock();
        let rest = count.bytes - self.bytes;
        count.shrink_to(rest);
    }
}

//! What `pg_stat_database` and `pg_stat_statements` count for each tenant since this node has started.
//!
//! A session holds the statistics of its tenant, so a statement takes no lock of the whole node.

pub mod normalize;
pub mod statements;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cluster::census::{Activity, TableCounters};
use meta::Catalog;
use model::TenantId;
use parking_lot::Mutex;

use statements::StatementStatistics;

/// The statements of all tenants together may take the ceiling of memory divided by this.
const MEMORY_DIVISOR: usize = 32;

/// The statistics of the tenants that exist.
#[derive(Debug, Default)]
pub struct Statistics(Mutex<HashMap<TenantId, Arc<TenantStatistics>>>);

/// The statistics of one tenant.
#[derive(Debug, Default)]
pub struct TenantStatistics {
    pub commits: AtomicU64,
    pub rollbacks: AtomicU64,
    /// The rows that were written to any of its tables.
    pub rows: TableCounters,
    pub statements: StatementStatistics,
}

impl Statistics {
    /// Returns the statistics of a tenant.
    pub fn of(&self, catalog: &Catalog, tenant: TenantId) -> Arc<TenantStatistics> {
        match catalog.tenant_by_id(tenant) {
            Some(_) => Arc::clone(self.0.lock().entry(tenant).or_default()),
            None => Arc::default(),
        }
    }

    /// Forgets the statements of the tenants that have been idle longest, until the others fit.
    pub(super) fn keep_within_memory(&self) {
        let tenants: Vec<_> = self.0.lock().values().cloned().collect();
        let mut sizes: Vec<_> =
            tenants.iter().map(|one| (one.statements.bytes_and_last_ns(), one)).collect();
        let mut total: usize = sizes.iter().map(|((bytes, _), _)| bytes).sum();
        let bytes_max = heap::ceiling_bytes() / MEMORY_DIVISOR;
        if total <= bytes_max {
            return;
        }
        sizes.sort_unstable_by_key(|((_, last_ns), _)| *last_ns);
        // The most recent one has a limit of its own.
        sizes.pop();
        for ((bytes, _), tenant) in sizes {
            if total <= bytes_max {
                break;
            }
            tenant.statements.reset(|_| true);
            total -= bytes;
        }
    }

    pub(super) fn forget_dropped(&self, catalog: &Catalog) {
        self.0.lock().retain(|id, _| !catalog.tenant_was_dropped(*id));
    }
}

impl TenantStatistics {
    /// Returns the counts, each with its column of `pg_stat_database`.
    pub fn counts(&self) -> [(&'static str, u64); 5] {
        [
            ("xact_commit", self.commits.load(Ordering::Relaxed)),
            ("xact_rollback", self.rollbacks.load(Ordering::Relaxed)),
            ("tup_inserted", self.rows.get(Activity::Inserted)),
            ("tup_updated", self.rows.get(Activity::Updated)),
            ("tup_deleted", self.rows.get(Activity::Deleted)),
        ]
    }
}

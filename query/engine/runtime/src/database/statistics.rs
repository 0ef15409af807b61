//! What `pg_stat_database` counts for each tenant since this node has started.

use std::collections::HashMap;

use meta::Catalog;
use model::TenantId;
use parking_lot::Mutex;

/// What is counted: transactions, and the rows that statements report.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    Commit,
    Rollback,
    Inserted,
    Updated,
    Deleted,
}

/// The column of each [`Event`].
const COLUMNS: [&str; 5] =
    ["xact_commit", "xact_rollback", "tup_inserted", "tup_updated", "tup_deleted"];

/// The counts of the tenants that exist.
#[derive(Debug, Default)]
pub struct Statistics(Mutex<HashMap<TenantId, [u64; COLUMNS.len()]>>);

impl Statistics {
    pub fn add(&self, catalog: &Catalog, tenant: TenantId, event: Event, count: u64) {
        let mut all = self.0.lock();
        if !all.contains_key(&tenant) {
            all.retain(|id, _| catalog.tenant_by_id(*id).is_some());
        }
        all.entry(tenant).or_default()[event as usize] += count;
    }

    /// Returns the counts of a tenant, each with its column.
    pub fn of(&self, tenant: TenantId) -> impl Iterator<Item = (&'static str, u64)> {
        COLUMNS.into_iter().zip(self.0.lock().get(&tenant).copied().unwrap_or_default())
    }
}

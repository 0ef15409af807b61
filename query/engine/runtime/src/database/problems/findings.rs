//! Remembers what the search for problems has read in table sets, so that a metric wakes none.
//!
//! A finding holds while its tenant is unchanged, and its table set sleeps or has applied nothing.
//! A set that is written and evicted between two searches goes unnoticed, so findings also expire.

use std::collections::HashMap;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{Catalog, Securable, TenantVersion};
use model::{DatabaseId, TableId};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::database::QueryRuntime;

/// If another node takes longer to list its open vnodes, all table sets are read.
const GROUPS_TIMEOUT: Duration = Duration::from_millis(500);

/// The last finding for each table or view that exists.
#[derive(Debug, Default)]
pub(crate) struct Findings(Mutex<HashMap<TableId, Finding>>);

#[derive(Debug)]
struct Finding {
    /// `None` if all was well.
    detail: Option<String>,
    version: TenantVersion,
    /// What the table set had applied before it was read; `None` if it was asleep.
    applied: Option<u64>,
    read_at: Instant,
}

/// One search for problems.
pub(super) struct Search<'a> {
    findings: &'a Findings,
    catalog: &'a Catalog,
    age_max: Duration,
    /// What each open table set has applied. Other nodes are asked at the first need.
    applied: tokio::sync::OnceCell<Option<HashMap<DatabaseId, u64>>>,
    runtime: &'a QueryRuntime,
}

impl<'a> Search<'a> {
    /// Begins one that trusts findings up to an age.
    pub(super) fn new(runtime: &'a QueryRuntime, catalog: &'a Catalog, age_max: Duration) -> Self {
        let findings = &runtime.findings;
        findings.0.lock().retain(|id, _| catalog.relation_name(*id).is_some());
        Self { findings, catalog, age_max, applied: tokio::sync::OnceCell::new(), runtime }
    }

    /// Returns what is wrong with a table or a view. It runs `read` unless the last finding holds.
    pub(super) async fn examine<E>(
        &self,
        relation: TableId,
        read: BoxFuture<'_, Result<Option<String>, E>>,
    ) -> Result<Option<String>, E> {
        let object = Securable::Relation(relation);
        let place = self.catalog.tenant_of(object).zip(self.catalog.schema_of(object));
        let open = self.applied.get_or_init(|| self.open_table_sets()).await;
        let (Some((tenant, database)), Some(open)) = (place, open) else { return read.await };
        let (version, applied) =
            (self.catalog.tenant_version(tenant), open.get(&database).copied());
        if let Some(last) = self.findings.0.lock().get(&relation)
            && last.version == version
            && (applied.is_none() || applied == last.applied)
            && last.read_at.elapsed() < self.age_max
        {
            return Ok(last.detail.clone());
        }
        let detail = read.await?;
        let finding = Finding { detail: detail.clone(), version, applied, read_at: Instant::now() };
        self.findings.0.lock().insert(relation, finding);
        Ok(detail)
    }

    async fn open_table_sets(&self) -> Option<HashMap<DatabaseId, u64>> {
        let mut open = HashMap::<DatabaseId, u64>::new();
        for group in timeout(GROUPS_TIMEOUT, self.runtime.cluster().groups()).await.ok()? {
            let found = self.catalog.replica_set_of(group.vnode);
            if found.is_some_and(|(bucket, _)| bucket.holds_tables()) {
                let applied = open.entry(group.database).or_default();
                *applied = group.applied.max(*applied);
            }
        }
        Some(open)
    }
}

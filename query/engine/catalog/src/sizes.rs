//! The sizes that functions and `pg_catalog` show. A statement measures each database once.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::census::{Census, TableSize};
use futures::future::BoxFuture;
use meta::{Catalog, PredefinedRole};
use model::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE;
use model::{DatabaseId, TableId, TenantId};
use runtime::access::postgres::Actor;
use runtime::access::row_security::policies_apply;
use runtime::database::threads::wait_for;
use values::error::{Error, Result};

use crate::SystemCatalog;
use crate::pg_catalog::objects::Relation;

/// Tools that list tables must not wait long for a node that is down.
const ESTIMATE_TIMEOUT: Duration = Duration::from_secs(2);

/// The measurements of the running statement.
#[derive(Debug, Default)]
pub(crate) struct Measurements {
    databases: HashMap<DatabaseId, Arc<Census>>,
    tenant: Option<Arc<Census>>,
}

/// Returns whether the statistics of a table or a view would tell the current role of rows that policies hide from it.
pub(crate) fn hides_statistics(system: &SystemCatalog, catalog: &Catalog, id: TableId) -> bool {
    let view = catalog.table_by_id(id).and_then(|table| catalog.view_kept_in(table));
    let who = system.acting();
    let monitors =
        |instance| Actor::of(instance, who.user).inherits(PredefinedRole::ReadAllStats.id());
    policies_apply(catalog, who, view.map_or(id, |view| view.id))
        && !catalog.instance(who.tenant).is_some_and(monitors)
}

impl Relation {
    /// Does [`hides_statistics`] for this relation and its indexes.
    pub(crate) fn hides_statistics(&self, system: &SystemCatalog, catalog: &Catalog) -> bool {
        let id = self.object.and_then(|object| object.table);
        id.is_some_and(|id| hides_statistics(system, catalog, id))
    }
}

/// Returns the size of a table, an index or the store of a view. Blocks the thread.
pub fn of_relation(system: &SystemCatalog, database: DatabaseId, id: TableId) -> Result<TableSize> {
    Ok(census(system, database)?.tables.get(&id).cloned().unwrap_or_default())
}

/// Returns the bytes of a database. Blocks the thread.
pub(crate) fn of_database(system: &SystemCatalog, database: DatabaseId) -> Result<u64> {
    let (catalog, census) = (system.catalog(), census(system, database)?);
    let tables = catalog.relations(database).map(|table| table.id);
    let all = tables.chain(catalog.views(database).map(|view| view.id));
    Ok(all.filter_map(|id| census.tables.get(&id)).map(TableSize::total_bytes).sum())
}

/// Returns the bytes of a tenant. Blocks the thread.
pub(crate) fn of_tenant(system: &SystemCatalog, tenant: TenantId) -> Result<u64> {
    system.catalog().databases(tenant).map(|database| of_database(system, database.id)).sum()
}

/// Measures the tenant's tables in the cluster. Returns `None` if some rows cannot be counted soon.
pub(crate) fn estimates(system: &SystemCatalog) -> BoxFuture<'_, Option<Arc<Census>>> {
    Box::pin(async move {
        if system.measurements.lock().tenant.is_none() {
            let all: Vec<_> =
                system.catalog().databases(system.identity.tenant).map(|one| one.id).collect();
            let census = Census::of_cluster(system.database.cluster(), &all);
            let census = tokio::time::timeout(ESTIMATE_TIMEOUT, census).await;
            let census = census.unwrap_or(Census { lacks_rows: true, ..Census::default() });
            system.measurements.lock().tenant = Some(Arc::new(census));
        }
        system.measurements.lock().tenant.clone().filter(|census| !census.lacks_rows)
    })
}

/// Names the nodes that were not measured, if there are any.
pub(crate) fn missing_nodes(census: &Census) -> Option<String> {
    let nodes: Vec<_> = census.missing_nodes.iter().map(|node| format!("node {node}")).collect();
    (!nodes.is_empty()).then(|| nodes.join(", "))
}

fn census(system: &SystemCatalog, database: DatabaseId) -> Result<Arc<Census>> {
    if let Some(census) = system.measurements.lock().databases.get(&database) {
        return Ok(Arc::clone(census));
    }
    let cluster = Arc::clone(system.database.cluster());
    let work = Box::pin(async move { Census::of_cluster(&cluster, &[database]).await });
    let census = Arc::new(wait_for(system.database.query_threads(), work)?);
    if let Some(nodes) = missing_nodes(&census).filter(|_| census.lacks_rows) {
        let message =
            format!("the size is unknown, because the rows on {nodes} cannot be measured");
        return Err(Error::new(OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .hint("see cluster_schema.problems; usage_schema.tables shows the other rows"));
    }
    system.measurements.lock().databases.insert(database, Arc::clone(&census));
    Ok(census)
}

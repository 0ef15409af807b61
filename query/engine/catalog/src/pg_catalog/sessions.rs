//! What pg_catalog says of other sessions: their locks, and which of them are idle.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use cluster::{ListedTableLock, LockKey, LockMode};
use datafusion::catalog::MemTable;
use execution::storage_error::storage_error;
use values::error::{Error, Result};

use crate::pg_catalog::SystemCatalog;
use crate::pg_catalog::exported::{PG_CATALOG_OID, exported};
use crate::pg_catalog::objects::{object_oid, tenant_oid, user_oid};
use crate::pg_catalog::rows::Rows;

pub(super) const PG_LOCKS: &str = "pg_locks";

/// Returns `pg_locks`: the tenant's advisory locks, table locks and waits for rows on all nodes.
pub(super) async fn locks(system: &SystemCatalog) -> Result<MemTable> {
    let tenant = system.identity.tenant;
    let claims = system.database.cluster().advisory_locks().claims(tenant).await;
    let of_tables = system.database.cluster().table_locks().list(tenant).await;
    let table = exported()?.table(PG_CATALOG_OID, PG_LOCKS);
    let table = table.ok_or_else(|| Error::internal("pg_catalog has pg_locks"))?;
    let mut rows = Rows::new(table);
    let table_locks = system.database.cluster().table_locks();
    let waits = table_locks.waits(tenant).await.map_err(storage_error)?;
    let waiters = waits.iter().filter(|wait| wait.is_for_row).map(|wait| wait.waiter);
    // PostgreSQL shows them as waits for the transaction that holds the row.
    for pid in waiters.collect::<BTreeSet<_>>() {
        rows.add([
            ("locktype", "transactionid".into()),
            ("pid", pid.into()),
            ("mode", "ShareLock".into()),
            ("granted", false.into()),
            ("fastpath", false.into()),
        ]);
    }
    for (claim, is_granted) in claims.map_err(storage_error)? {
        let (high, low, count) = match claim.key {
            LockKey::One(key) => ((key >> 32) as i32, key as i32, 1_i32),
            LockKey::Pair(first, second) => (first, second, 2),
            LockKey::Row(_) | LockKey::View(_) | LockKey::Table(_) => continue,
        };
        let mode = match claim.mode {
            LockMode::Exclusive => "ExclusiveLock",
            LockMode::Shared => "ShareLock",
        };
        rows.add([
            ("locktype", "advisory".into()),
            ("database", tenant_oid(tenant).into()),
            ("classid", high.into()),
            ("objid", low.into()),
            ("objsubid", count.into()),
            ("pid", claim.owner.pid.into()),
            ("mode", mode.into()),
            ("granted", is_granted.into()),
            ("fastpath", false.into()),
        ]);
    }
    // A session may hold one mode for several purposes.
    let mut listed = HashSet::new();
    for ListedTableLock { request, is_granted, is_local } in of_tables {
        if listed.insert((request.owner, request.table, request.mode, is_granted)) {
            rows.add([
                ("locktype", "relation".into()),
                ("database", tenant_oid(tenant).into()),
                ("relation", object_oid(request.table.object_id).into()),
                ("pid", request.owner.pid.into()),
                ("mode", request.mode.name().into()),
                ("granted", is_granted.into()),
                ("fastpath", is_local.into()),
            ]);
        }
    }
    Ok(MemTable::try_new(Arc::clone(&table.schema), vec![vec![rows.finish()?]])?)
}

/// Adds to `pg_stat_activity` this node's connections that are not `active`.
pub(super) fn idle(rows: &mut Rows<'_>, system: &SystemCatalog, active: &BTreeSet<i32>) {
    let catalog = system.database.catalog();
    let visible = system.database.backends().visible(&catalog, system.acting());
    for backend in visible.iter().filter(|backend| !active.contains(&backend.pid())) {
        let user = catalog.user_by_id(backend.who.user).map_or("", |user| &user.name);
        let tenant = catalog.tenant_by_id(backend.who.tenant);
        let tenant = tenant.map_or(&system.name, |one| system.shown_name(one));
        rows.add([
            ("datid", tenant_oid(backend.who.tenant).into()),
            ("datname", tenant.into()),
            ("pid", backend.pid().into()),
            ("usesysid", user_oid(backend.who.user).into()),
            ("usename", user.into()),
            ("state", "idle".into()),
            ("query", "".into()),
            ("backend_type", "client backend".into()),
        ]);
    }
}

//! Functions that tell sizes and counters, and the one that resets `pg_stat_statements`.

use cluster::census::{Activity, TableSize};
use runtime::access::postgres::Actor;
use runtime::access::{Identity, Need, check};
use values::error::Error;
use values::pg_type::{INT8, TEXT};

use crate::functions::lookups::{Answer, Call, Lookup};
use crate::pg_catalog::objects::{ALIAS_OID, object_id, storage_id, tenant_oid, user_oid};
use crate::pg_catalog::statistics::tenants;
use crate::sizes;

pub(super) const LOOKUPS: &[Lookup] = &[
    Lookup::new("pg_database_size", (1, 1), INT8, database_size),
    Lookup::new("pg_relation_size", (1, 2), INT8, |call| {
        relation_size(call, TableSize::rows_bytes)
    }),
    Lookup::new("pg_table_size", (1, 1), INT8, |call| relation_size(call, TableSize::rows_bytes)),
    Lookup::new("pg_indexes_size", (1, 1), INT8, |call| {
        relation_size(call, |size| size.index_bytes)
    }),
    Lookup::new("pg_total_relation_size", (1, 1), INT8, |call| {
        relation_size(call, TableSize::total_bytes)
    }),
    Lookup::new("hypertable_size", (1, 1), INT8, hypertable_size),
    Lookup::new("pg_tablespace_size", (1, 1), INT8, tenant_size),
    Lookup::new("pg_stat_get_numscans", (1, 1), INT8, scans_count),
    Lookup {
        has_effect: true,
        ..Lookup::new("pg_stat_statements_reset", (0, 3), TEXT, reset_statements)
    },
];

fn tenant_size(call: &Call<'_>) -> Answer {
    let system = &call.session.names.system;
    Ok(Some(sizes::of_tenant(system, system.identity.tenant)?.to_string()))
}

/// A name means the tenant or another of its instance. Without separate databases it may mean a schema.
fn database_size(call: &Call<'_>) -> Answer {
    let (system, oid) = (&call.session.names.system, call.number(0));
    let (catalog, tenant) = (system.catalog(), system.identity.tenant);
    let alias = system.alias.get().filter(|_| oid == Some(ALIAS_OID));
    let name = alias.map_or_else(|| call.text(0), Into::into);
    if !system.has_separate_databases
        && name != system.name
        && let Some(database) = catalog.database(tenant, &name)
    {
        return Ok(Some(sizes::of_database(system, database.id)?.to_string()));
    }
    if oid == Some(tenant_oid(tenant)) || system.is_named(&name) {
        return tenant_size(call);
    }
    let other = catalog.instance(tenant).and_then(|instance| {
        let other =
            instance.databases().find(|one| one.name == name || oid == Some(tenant_oid(one.id)))?;
        Some((Actor::of(instance, system.acting().user), other.id))
    });
    let missing = || {
        Error::new(
            model::sqlstate::INVALID_CATALOG_NAME,
            format!("database \"{name}\" does not exist"),
        )
    };
    let (actor, id) = other.ok_or_else(missing)?;
    if !actor.inherits(meta::PredefinedRole::ReadAllStats.id()) {
        actor.check_holds(meta::Securable::Database(id), meta::Privileges::CONNECT)?;
    }
    Ok(Some(sizes::of_tenant(system, id)?.to_string()))
}

/// An ordinary table has none, so that a sum over all tables counts the hypertables.
fn hypertable_size(call: &Call<'_>) -> Answer {
    let (oid, system) = (call.relation(0)?, &call.session.names.system);
    let table = system.objects().owning(oid).and_then(|found| found.object?.table);
    let is_ordinary = |id| system.catalog().table_by_id(id).is_some_and(|one| !one.is_series());
    if table.is_some_and(is_ordinary) {
        return Ok(None);
    }
    relation_size(call, TableSize::total_bytes)
}

fn relation_size(call: &Call<'_>, bytes_of: fn(&TableSize) -> u64) -> Answer {
    let (oid, system) = (call.relation(0)?, &call.session.names.system);
    if system.chunks.lock().name(oid).is_some() {
        return Err(Error::unsupported("the size of a chunk as a relation")
            .hint("use chunks_detailed_size"));
    }
    let objects = system.objects();
    let Some(found) = objects.owning(oid) else {
        return Ok(call.session.names.relation_name(oid).map(|_| "0".to_owned()));
    };
    if found.hides_statistics(system, &system.catalog()) {
        return Ok(None);
    }
    let mut size = match found.object.map(|object| object.database) {
        Some(database) => sizes::of_relation(system, database, storage_id(&system.catalog(), oid))?,
        None => TableSize::default(),
    };
    if oid == found.key_index() {
        size = TableSize { data_bytes: size.index_bytes, ..TableSize::default() };
    }
    Ok(Some(bytes_of(&size).to_string()))
}

fn scans_count(call: &Call<'_>) -> Answer {
    let (oid, system) = (call.relation(0)?, &call.session.names.system);
    let objects = system.objects();
    let shown = objects.owning(oid).filter(|one| !one.hides_statistics(system, &system.catalog()));
    let count = shown.map_or(0, |found| {
        let kind = if found.oid == oid { Activity::FullScans } else { Activity::IndexScans };
        system.database.cluster().activity.get(object_id(oid), kind)
    });
    Ok(Some(count.to_string()))
}

/// The arguments choose a user, a database and a statement; 0 means all.
fn reset_statements(call: &Call<'_>) -> Answer {
    let system = &call.session.names.system;
    let (catalog, who) = (system.catalog(), system.acting());
    check(&catalog, who, Need::Govern)?;
    let is_chosen = |at, id: i64| ["", "0", &id.to_string()].contains(&&*call.text(at));
    for tenant in tenants(&catalog, system).into_iter().map(|one| one.id) {
        if is_chosen(1, tenant_oid(tenant).into())
            && check(&catalog, Identity { tenant, ..who }, Need::Govern).is_ok()
        {
            let statistics = system.database.statistics().of(&catalog, tenant);
            statistics
                .statements
                .reset(|one| is_chosen(0, user_oid(one.user).into()) && is_chosen(2, one.id));
        }
    }
    Ok(Some(String::new()))
}

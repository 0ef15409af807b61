//! Functions that tell of the server: sizes, since when it runs, transactions.

use runtime::access::postgres::Actor;
use values::error::Error;
use values::pg_type::{BOOL, INT4, INT8, OID, TEXT, TIMESTAMPTZ, XID8};

use crate::functions::catalog::truth;
use crate::functions::lookups::{Answer, Call, Lookup};
use crate::pg_catalog::objects::{ALIAS_OID, TEMPORARY_OID, tenant_oid};

pub(super) const LOOKUPS: &[Lookup] = &[
    Lookup::new("pg_database_size", (1, 1), INT8, database_size),
    Lookup::new("pg_relation_size", (1, 2), INT8, relation_size),
    Lookup::new("hypertable_size", (1, 1), INT8, hypertable_size),
    Lookup::new("pg_table_size", (1, 1), INT8, relation_size),
    Lookup::new("pg_total_relation_size", (1, 1), INT8, relation_size),
    // Keys are kept with the rows.
    Lookup::new("pg_indexes_size", (1, 1), INT8, |call| call.relation(0).map(|_| zero())),
    Lookup::new("pg_tablespace_size", (1, 1), INT8, |call| Ok(Some(bytes(call).to_string()))),
    Lookup::new("pg_stat_get_numscans", (1, 1), INT8, |_| Ok(zero())),
    Lookup::new("pg_postmaster_start_time", (0, 0), TIMESTAMPTZ, started),
    Lookup::new("pg_conf_load_time", (0, 0), TIMESTAMPTZ, started),
    Lookup::new("pg_is_in_recovery", (0, 0), BOOL, |call| {
        Ok(Some(truth(call.session.names.system.catalog().is_read_only())))
    }),
    Lookup::new("pg_last_wal_receive_lsn", (0, 0), TEXT, |_| Ok(None)),
    Lookup::new("pg_is_wal_replay_paused", (0, 0), BOOL, |_| Ok(Some(truth(false)))),
    Lookup::new("txid_current", (0, 0), INT8, transaction_id),
    Lookup::new("txid_current_if_assigned", (0, 0), INT8, |call| {
        Ok(call.session.names.system.transaction.lock().id.map(|id| id.to_string()))
    }),
    Lookup::new("pg_current_xact_id", (0, 0), XID8, transaction_id),
    // For `pg_dump --jobs`. If there is none, SET TRANSACTION SNAPSHOT warns that it has no effect.
    Lookup::new("pg_export_snapshot", (0, 0), TEXT, |call| {
        let own = call.session.names.system.transaction.lock().snapshot.clone();
        call.session.names.system.transaction.lock().has_exported = own.is_some();
        Ok(own.or_else(|| Some(format!("{:08X}-{:08X}-1", call.session.pid, version(call)))))
    }),
    Lookup::new("xid_age", (1, 1), INT4, |call| {
        let since = i64::from(call.number(0).unwrap_or_default());
        Ok(Some((version(call) - since).to_string()))
    }),
    Lookup::new("pg_backend_pid", (0, 0), INT4, |call| Ok(Some(call.session.pid.to_string()))),
    Lookup::new("pg_my_temp_schema", (0, 0), OID, |call| {
        let has_none = call.session.names.system.temporary.is_empty();
        Ok(if has_none { zero() } else { Some(TEMPORARY_OID.to_string()) })
    }),
    Lookup::new("pg_is_other_temp_schema", (1, 1), BOOL, |_| Ok(Some(truth(false)))),
    Lookup::new("pg_jit_available", (0, 0), BOOL, |_| Ok(Some(truth(false)))),
    // As over a Unix socket: what the server listens on is no client's concern.
    Lookup::new("inet_server_port", (0, 0), INT4, |_| Ok(None)),
    Lookup::new("inet_server_addr", (0, 0), TEXT, |_| Ok(None)),
    Lookup::new("inet_client_port", (0, 0), INT4, |_| Ok(None)),
    Lookup::new("inet_client_addr", (0, 0), TEXT, |_| Ok(None)),
];

fn zero() -> Option<String> {
    Some("0".to_owned())
}

/// The dialect `cnosdb` answers the version of the catalog, as released versions do.
fn transaction_id(call: &Call<'_>) -> Answer {
    let system = &call.session.names.system;
    if !system.settings.is_postgresql() {
        return Ok(Some(version(call).to_string()));
    }
    let runtime = &system.database;
    let take = || runtime.transaction_ids.take(runtime.cluster().node(), runtime.now_ns());
    Ok(Some(system.transaction.lock().id.get_or_insert_with(take).to_string()))
}

fn version(call: &Call<'_>) -> i64 {
    i64::try_from(call.session.names.system.catalog().version()).unwrap_or(i64::MAX)
}

/// Returns the bytes that the tenant's rows take on this node.
fn bytes(call: &Call<'_>) -> u64 {
    let system = &call.session.names.system;
    system.database.cluster().tenant_bytes_here(system.identity.tenant)
}

fn database_size(call: &Call<'_>) -> Answer {
    let (system, name) = (&call.session.names.system, call.text(0));
    let is_own = match call.number(0) {
        Some(oid) => oid == tenant_oid(system.identity.tenant) || oid == ALIAS_OID,
        None => system.is_named(&name),
    };
    if is_own {
        return Ok(Some(bytes(call).to_string()));
    }
    let catalog = system.catalog();
    let other = catalog.instance(system.identity.tenant).and_then(|instance| {
        let other = instance
            .databases()
            .find(|one| one.name == name || call.number(0) == Some(tenant_oid(one.id)))?;
        Some((Actor::of(instance, system.acting().user), other.id))
    });
    let (actor, id) =
        other.ok_or_else(|| Error::new("3D000", format!("database \"{name}\" does not exist")))?;
    if !actor.inherits(meta::PredefinedRole::ReadAllStats.id()) {
        actor.check_holds(meta::Securable::Database(id), meta::Privileges::CONNECT)?;
    }
    Ok(Some(system.database.cluster().tenant_bytes_here(id).to_string()))
}

/// In PostgreSQL mode an ordinary table has none, so that a sum over all tables counts the hypertables.
fn hypertable_size(call: &Call<'_>) -> Answer {
    let (oid, system) = (call.relation(0)?, &call.session.names.system);
    let table = system.objects().owning(oid).and_then(|found| found.object?.table);
    let is_ordinary = |id| system.catalog().table_by_id(id).is_some_and(|one| !one.is_series());
    if system.is_postgres_mode && table.is_some_and(is_ordinary) {
        return Ok(None);
    }
    relation_size(call)
}

fn relation_size(call: &Call<'_>) -> Answer {
    let oid = call.relation(0)?;
    let system = &call.session.names.system;
    if system.chunks.lock().name(oid).is_some() {
        return Err(Error::unsupported("the size of a chunk as a relation")
            .hint("use chunks_detailed_size"));
    }
    let objects = system.objects();
    let Some(found) = objects.owning(oid) else {
        return Ok(call.session.names.relation_name(oid).and_then(|_| zero()));
    };
    let has_rows = found.oid == oid && found.parts.sequence.is_none();
    let table = found.object.and_then(|object| object.table).filter(|_| has_rows);
    let bytes = table.map_or(0, |table| system.database.cluster().table_bytes_here(table));
    Ok(Some(bytes.to_string()))
}

fn started(call: &Call<'_>) -> Answer {
    let started = call.session.names.system.database.started_ns();
    let time = chrono::DateTime::from_timestamp_micros(started / 1_000).unwrap_or_default();
    Ok(Some(time.format("%Y-%m-%dT%H:%M:%S%.6fZ").to_string()))
}

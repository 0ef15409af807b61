//! Functions that tell of the server: since when it runs, transactions.

use values::pg_type::{BOOL, INT4, INT8, OID, TEXT, TIMESTAMPTZ, XID8};

use crate::functions::catalog::truth;
use crate::functions::lookups::{Answer, Call, Lookup};
use crate::pg_catalog::objects::TEMPORARY_OID;

pub(super) const LOOKUPS: &[Lookup] = &[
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
    // For `pg_dump --jobs`. If there is none, SET TRANSACTION SNAPSHOT refuses the name.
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

fn transaction_id(call: &Call<'_>) -> Answer {
    let system = &call.session.names.system;
    let runtime = &system.database;
    let take = || runtime.transaction_ids.take(runtime.cluster().node(), runtime.now_ns());
    Ok(Some(system.transaction.lock().id.get_or_insert_with(take).to_string()))
}

fn version(call: &Call<'_>) -> i64 {
    i64::try_from(call.session.names.system.catalog().version()).unwrap_or(i64::MAX)
}

fn started(call: &Call<'_>) -> Answer {
    let started = call.session.names.system.database.started_ns();
    let time = chrono::DateTime::from_timestamp_micros(started / 1_000).unwrap_or_default();
    Ok(Some(time.format("%Y-%m-%dT%H:%M:%S%.6fZ").to_string()))
}

//! The server's views in pg_catalog: settings, activity and time zones.

use std::sync::Arc;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use values::zone_rules;

use crate::pg_catalog::exported::Exported;
use crate::pg_catalog::objects::{tenant_oid, user_oid};
use crate::pg_catalog::rows::{Cell, Rows};
use crate::pg_catalog::{SystemCatalog, extensions};
use crate::settings::definition::Definition;
use runtime::database::running;

/// Adds the rows of one of these tables as they are now. Returns whether it is one of them.
pub(super) fn add(
    rows: &mut Rows<'_>,
    name: &str,
    system: &Arc<SystemCatalog>,
    exported: &Exported,
) -> bool {
    match name {
        "pg_settings" => settings(rows, system, exported),
        "pg_cursors" => system.prepared.add_cursors_to(rows),
        "pg_prepared_statements" => system.prepared.add_to(rows),
        _ if name.starts_with("pg_publication") => {
            super::replication::publications(rows, name, system)
        }
        "pg_stat_activity" => activity(rows, system),
        "pg_stat_progress_copy" => copies(rows, system),
        "pg_timezone_names" => zones(rows, system.database.now_ns()),
        "pg_available_extensions" => extensions::add_available(rows, system),
        "pg_extension"
            if extensions::timescale(system).is_some()
                || !extensions::created(system).is_empty() =>
        {
            extensions::add_installed(rows, system, exported)
        }
        "pg_available_extension_versions" => rows.add([
            ("name", "plpgsql".into()),
            ("version", "1.0".into()),
            ("installed", true.into()),
            ("superuser", true.into()),
            ("trusted", true.into()),
            ("relocatable", false.into()),
            ("schema", "pg_catalog".into()),
            ("comment", "PL/pgSQL procedural language".into()),
        ]),
        _ => return false,
    }
    true
}

/// The statements that run, as far as who is here may see them.
fn activity(rows: &mut Rows<'_>, system: &SystemCatalog) {
    let active = running::visible(&system.database, system.acting());
    super::sessions::idle(rows, system, &active.iter().map(|one| one.pid).collect());
    for one in active {
        let since = i64::try_from(one.since.elapsed().as_nanos()).unwrap_or(i64::MAX);
        let began = instant(system.database.now_ns().saturating_sub(since));
        rows.add([
            ("datid", tenant_oid(one.who.tenant).into()),
            ("datname", (&one.client.tenant).into()),
            ("pid", one.pid.into()),
            ("usesysid", user_oid(one.who.user).into()),
            ("usename", (&one.client.user).into()),
            ("query_start", began.clone().into()),
            ("state_change", began.into()),
            ("state", "active".into()),
            ("query", (&*one.text.shown).into()),
            ("backend_type", "client backend".into()),
        ]);
    }
}

/// How far the copies are that run, as far as who is here may see them.
fn copies(rows: &mut Rows<'_>, system: &SystemCatalog) {
    for (pid, copy) in running::copies(&system.database, system.identity) {
        rows.add([
            ("pid", pid.into()),
            ("datid", tenant_oid(system.identity.tenant).into()),
            ("datname", (&system.name).into()),
            ("command", copy.command.into()),
            ("type", copy.kind.into()),
            ("bytes_processed", copy.bytes.load(Ordering::Relaxed).into()),
            ("bytes_total", copy.bytes_total.into()),
            ("tuples_processed", copy.rows.load(Ordering::Relaxed).into()),
        ]);
    }
}

pub(crate) fn instant(ns: i64) -> String {
    let micros = ns.div_euclid(1_000);
    let time = chrono::DateTime::from_timestamp_micros(micros).unwrap_or_default();
    time.format("%Y-%m-%dT%H:%M:%S%.6fZ").to_string()
}

fn zones(rows: &mut Rows<'_>, now_ns: i64) {
    for zone in zone_rules::shown_at(now_ns) {
        rows.add([
            ("name", zone.name.into()),
            ("abbrev", zone.abbreviation.into()),
            ("utc_offset", format!("{} seconds", zone.offset_seconds).into()),
            ("is_dst", zone.is_summer.into()),
        ]);
    }
}

/// The settings of the session, described as PostgreSQL describes them, and those that it has not.
fn settings(rows: &mut Rows<'_>, system: &SystemCatalog, exported: &Exported) {
    let mut set: BTreeMap<String, String> = system.settings.shown().into_iter().collect();
    for mut row in exported.cells("pg_settings") {
        if let Some(value) = row[0].as_deref().and_then(|name| set.remove(name)) {
            // The fields of `setting`, `source` and `reset_val`.
            let initial = row[0].as_deref().and_then(|name| system.settings.initial(name));
            let is_initial = initial.as_ref() == Some(&value);
            let changed = row[1].as_deref() != Some(&value);
            row[1] = Some(value.into());
            row[8] = changed.then(|| "session".into()).or_else(|| row[8].take());
            row[8] = is_initial.then(|| "client".into()).or_else(|| row[8].take());
            row[13] = initial.map(Into::into).or_else(|| row[13].take());
        }
        rows.add_all(row.into_iter().map(Cell::from));
    }
    for (name, value) in set {
        let known = Definition::find(&name).filter(|known| known.kind == "enum");
        rows.add([
            ("reset_val", system.settings.initial(&name).into()),
            ("name", name.into()),
            ("setting", value.into()),
            ("category", "CnosDB".into()),
            ("context", "user".into()),
            ("vartype", known.map_or("string", |known| known.kind).into()),
            ("enumvals", known.map_or(Cell::NULL, |known| Cell::array(known.choices.split(',')))),
            ("source", "default".into()),
            ("pending_restart", false.into()),
        ]);
    }
}

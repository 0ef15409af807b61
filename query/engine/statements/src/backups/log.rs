//! SHOW RESTORE POINTS and SHOW READERS, and the wait of other statements for the archive.

use std::time::Duration;

use backup::{Archive, List, RangeEnd, RestorePoint, Scope};
use catalog::descriptions::time_text;
use cluster::ChangeLog;
use execution::storage_error::storage_error;
use meta::{Catalog, ReaderKind, ReaderReport, ReaderState};
use model::time::SECOND_NS;
use model::{DatabaseId, sqlstate};
use runtime::access::{Need, Object};
use session::Session;
use session::state::notice::Notice;
use sql::statement::backups::BackupStatement;
use values::error::Result;

use super::{backup_error, may_use, open};

pub(super) const POINT_COLUMNS: [&str; 7] =
    ["kind", "time", "cut", "description", "tenant_name", "database_name", "history"];
pub(crate) const READER_COLUMNS: [&str; 9] = [
    "reader_name",
    "kind",
    "tenant_name",
    "databases",
    "state",
    "cut",
    "lag_seconds",
    "kept_bytes",
    "last_error",
];
/// The most cuts with DDL that are shown of a range.
const EVENTS_MAX: usize = 1_000;
/// How long a drop or a restore waits for the archive.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the restore of a database waits for it.
const GAP_TIMEOUT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);

pub(super) async fn point_lines(
    session: &Session,
    statement: &BackupStatement,
) -> Result<Vec<Vec<String>>> {
    let (store, mut lines) = (open(session, statement).await?.own, Vec::new());
    let is_visible = |list: &List| may_use(session, &list.scope);
    for range in backup::restore_ranges(&store, &is_visible).await.map_err(backup_error)? {
        let events = range.events(EVENTS_MAX).await.map_err(backup_error)?;
        let (tenant, database) = match range.scope() {
            Scope::All => ("", ""),
            Scope::Database { tenant, name } => (tenant.as_str(), name.as_str()),
        };
        let mut line = |kind: &str, point: RestorePoint, text: &str| {
            // With its zone, so that TO TIME reads it alike in every session.
            let (time, cut) = (format!("{}+00", time_text(point.time_ns)), point.cut.to_string());
            lines.push(
                [kind, &time, &cut, text, tenant, database, &range.history()]
                    .map(str::to_owned)
                    .to_vec(),
            );
        };
        line("first", range.first(), "");
        events.iter().for_each(|(point, text)| line("ddl", *point, text));
        let end = match range.end {
            RangeEnd::Open => "",
            RangeEnd::Gap => "a gap follows",
            RangeEnd::Promotion => "a standby was promoted",
        };
        line("last", range.last(), end);
    }
    Ok(lines)
}

/// Lists all readers for an administrator. Others see those of the databases that they may define in.
pub(crate) async fn reader_lines(session: &Session) -> Result<Vec<Vec<String>>> {
    let reports = session.database().meta().readers().await.map_err(storage_error)?.readers;
    let (catalog, now_ns) = (session.catalog(), session.database().now_ns());
    let may = |need| session.check(need).is_ok();
    let is_visible = |ReaderReport { reader, .. }: &&ReaderReport| {
        let defines = |id: &DatabaseId| may(Need::Define(Object::database(*id)));
        let is_own = reader.name.tenant == Some(session.identity().tenant)
            && reader.name.kind != ReaderKind::Archive;
        may(Need::Administer)
            || (is_own
                && reader
                    .databases
                    .as_ref()
                    .map_or_else(|| may(Need::Govern), |ids| ids.iter().all(defines)))
    };
    // A standby shows the readers of its primary only if they could not go on here.
    let is_shown = |one: &&ReaderReport| {
        catalog.standby().is_none() || one.reader.state == ReaderState::Starting
    };
    let mut lines: Vec<_> = reports
        .iter()
        .filter(is_visible)
        .filter(is_shown)
        .map(|one| reader_line(&catalog, one, now_ns))
        .collect();
    if let Some(standby) = catalog.standby().filter(|_| may(Need::Administer)) {
        let (cut, lag) = (standby.cut.to_string(), seconds(now_ns.saturating_sub(standby.time_ns)));
        let error = standby.error.as_deref().unwrap_or_default();
        lines.insert(
            0,
            [standby.store.as_str(), "standby", "", "", "active", &cut, &lag, "0", error]
                .map(str::to_owned)
                .to_vec(),
        );
    }
    Ok(lines)
}

/// Gives the archives of some databases the time to store all that was acknowledged so far.
pub(crate) async fn wait_for_archives(
    session: &Session,
    is_meant: impl Fn(&meta::Database) -> bool,
) {
    let (catalog, changes) =
        (session.database().catalog(), ChangeLog::new(session.database().cluster()));
    let meant = catalog.all_databases().filter(|one| is_meant(one));
    let databases: Vec<_> = meant.map(|one| one.id).collect();
    if catalog.log_epoch() == 0 || catalog.is_read_only() {
        return;
    }
    let lacks_backup = |ReaderReport { reader, .. }: &ReaderReport| {
        reader.name.kind == ReaderKind::Archive
            && !Archive::is_restorable(reader)
            && databases.iter().any(|id| reader.scope().covers(&catalog, *id))
    };
    let archived = async {
        while changes.readers().await?.readers.iter().any(lacks_backup) {
            tokio::time::sleep(POLL).await;
        }
        changes.wait_for_archives(&databases).await
    };
    let waited = tokio::time::timeout(ARCHIVE_TIMEOUT, Box::pin(archived)).await;
    if !matches!(waited, Ok(Ok(()))) {
        let message = "the archive is behind, and lacks the latest changes: see SHOW READERS";
        session.notice(Notice::warning(sqlstate::WARNING, message));
    }
}

/// Has the archives store all that was acknowledged before the gap that a restored database makes.
/// One that takes longer does so afterwards.
pub(super) async fn archive_before_gap(session: &Session) {
    let (catalog, cluster) = (session.database().catalog(), session.database().cluster());
    let databases: Vec<_> =
        catalog.all_databases().map(|one| one.id).filter(|id| catalog.is_recorded(*id)).collect();
    if databases.is_empty() {
        return;
    }
    let changes = ChangeLog::new(cluster);
    let waited = tokio::time::timeout(GAP_TIMEOUT, changes.wait_for_archives(&databases)).await;
    if !matches!(waited, Ok(Ok(()))) {
        tracing::debug!("the archive is behind, and catches up after the restore");
    }
}

/// Returns the ids of the slots and subscriptions that are not lost.
pub(super) async fn live_feeds(session: &Session) -> Result<Vec<u64>> {
    let reports = session.database().meta().readers().await.map_err(storage_error)?.readers;
    let live = reports.iter().map(|one| &one.reader).filter(|one| !one.is_lost());
    Ok(live.filter(|one| one.name.kind != ReaderKind::Archive).map(|one| one.id).collect())
}

/// Names the lost ones among some readers, after a statement that has succeeded.
pub(super) async fn warn_of_lost(session: &Session, is_meant: impl Fn(&meta::Reader) -> bool) {
    let reports = session.database().meta().readers().await.unwrap_or_default().readers;
    for reader in reports.iter().map(|one| &one.reader).filter(|one| is_meant(one)) {
        if let ReaderState::Lost(reason) = &reader.state {
            let (kind, name) = (reader.name.kind.name(), &reader.name.name);
            let message = format!("{kind} \"{name}\" needs a new copy, because {reason}");
            session.notice(Notice::warning(sqlstate::WARNING, message));
        }
    }
}

fn reader_line(catalog: &Catalog, report: &ReaderReport, now_ns: i64) -> Vec<String> {
    let ReaderReport { reader, kept_bytes, oldest_unread_ns } = report;
    let tenant = reader.name.tenant.and_then(|id| catalog.tenant_by_id(id));
    let databases = reader.databases.iter().flatten().filter_map(|id| catalog.database_by_id(*id));
    let (state, error) = match &reader.state {
        ReaderState::Lost(reason) => (reader.state.name(), Some(reason)),
        _ if catalog.is_read_only() => (catalog.role().name(), reader.last_error.as_ref()),
        state => (state.name(), reader.last_error.as_ref()),
    };
    vec![
        reader.name.name.clone(),
        reader.name.kind.name().to_owned(),
        tenant.map(|tenant| tenant.name.clone()).unwrap_or_default(),
        databases.map(|one| one.name.as_str()).collect::<Vec<_>>().join(", "),
        state.to_owned(),
        reader.position.to_string(),
        seconds(oldest_unread_ns.map_or(0, |time_ns| now_ns.saturating_sub(time_ns))),
        kept_bytes.to_string(),
        error.cloned().unwrap_or_default(),
    ]
}

fn seconds(ns: i64) -> String {
    format!("{:.1}", ns.max(0) as f64 / SECOND_NS as f64)
}

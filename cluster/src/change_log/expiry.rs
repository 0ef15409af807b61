//! Makes expiry wait for the subscriptions and slots that may not have sent the rows, while the disk has room.

use std::collections::BTreeMap;

use meta::{
    Catalog, CatalogRow, Command, ExpiringRows, ExpiryCommand, ExpiryHold, JournalCommand, Reader,
    ReaderKind, ReaderReport,
};
use model::{DatabaseId, TableId, TableSchema};

use super::rounds::Round;
use super::{ChangeLog, cover, submit};
use crate::Cluster;
use crate::error::Result;

impl ChangeLog {
    /// Returns why chunks may not be dropped yet. If they may, the readers know of it. The catalog
    /// is that of the dropping transaction, with its own changes.
    pub async fn admit_expiry(
        &self,
        catalog: &Catalog,
        rows: ExpiringRows,
    ) -> Result<Option<String>> {
        admit(&self.cluster, catalog, rows, self.is_expiry_urgent()).await
    }

    /// Returns the subscriptions whose unread records begin before the first backup of an archive.
    /// No standby has those, so after a switch they copy the stored rows instead.
    pub fn behind_standbys(reports: &[ReaderReport]) -> impl Iterator<Item = &Reader> {
        before_backups(reports).filter(|one| one.oldest_unread_ns.is_some()).map(|one| &one.reader)
    }

    /// Returns whether the disk of this node is so full that expiry waits for nothing.
    pub fn is_expiry_urgent(&self) -> bool {
        self.cluster.space.is_filling()
    }

    /// Notes in the catalog why the retention policy of a table waits, or that it does not.
    pub async fn note_hold(
        &self,
        database: DatabaseId,
        table: TableId,
        reason: Option<String>,
    ) -> Result<()> {
        note_hold(&self.cluster, database, Some(table), reason).await
    }
}

/// Returns why rows may not expire yet. If they may, the readers know of it.
pub(crate) async fn admit(
    cluster: &Cluster,
    catalog: &Catalog,
    rows: ExpiringRows,
    needs_space: bool,
) -> Result<Option<String>> {
    let mut copying = Vec::new();
    for ReaderReport { reader, .. } in readers_of(cluster, rows.database).await? {
        if will_copy(cluster, catalog, &reader, rows).await {
            copying.push(reader.id);
        }
    }
    // Asked afterwards: a reader that has just passed such a change reports its copy by now.
    let mut reports = cluster.meta.readers().await?.readers;
    let seem_idle: Vec<_> = before_backups(&reports)
        .filter(|one| one.oldest_unread_ns.is_none() && one.reader.feeds(catalog, rows.database))
        .map(|one| one.reader.id)
        .collect();
    // The newest records are reported only once they are in a cut.
    if !seem_idle.is_empty() && !needs_space {
        let (known, database) = (cluster.catalog(), rows.database);
        match cover(cluster, &known, move |id| id == database, Round::default()).await {
            Ok(_) => reports = cluster.meta.readers().await?.readers,
            Err(_) => copying.extend(seem_idle),
        }
    }
    copying.extend(ChangeLog::behind_standbys(&reports).map(|reader| reader.id));
    reports.retain(|one| one.reader.feeds(&cluster.catalog(), rows.database));
    for report in &reports {
        if !is_behind(report, rows) && !copying.contains(&report.reader.id) {
            continue;
        }
        let reader = &report.reader.name.name;
        if !needs_space {
            let kind =
                if report.reader.name.kind == ReaderKind::Slot { "slot" } else { "subscription" };
            tracing::warn!(reader, ?rows, "expired rows wait for a {kind}");
            return Ok(Some(format!("{kind} \"{reader}\" may not have sent the rows")));
        }
        tracing::warn!(reader, ?rows, "the disk is filling, so rows expire that may not be sent");
    }
    if !reports.is_empty() {
        submit(cluster, JournalCommand::NoteExpiry(rows)).await?;
    }
    Ok(None)
}

/// Notes what holds back the policy of a table, or else the TTL, if that has changed.
pub(crate) async fn note_hold(
    cluster: &Cluster,
    database: DatabaseId,
    table: Option<TableId>,
    reason: Option<String>,
) -> Result<()> {
    let catalog = cluster.catalog();
    let known = catalog.database_by_id(database).and_then(|one| one.expired.hold(table));
    if known.map(|hold| &hold.reason) != reason.as_ref() && !catalog.is_read_only() {
        let since_ns = known.map_or_else(|| cluster.clock.now_ns(), |hold| hold.since_ns);
        let hold = reason.map(|reason| ExpiryHold { reason, since_ns });
        cluster.meta.submit(&Command::Expiry(ExpiryCommand::Hold(database, table, hold))).await?;
    }
    Ok(())
}

async fn readers_of(cluster: &Cluster, database: DatabaseId) -> Result<Vec<ReaderReport>> {
    let mut reports = cluster.meta.readers().await?.readers;
    reports.retain(|one| one.reader.feeds(&cluster.catalog(), database));
    Ok(reports)
}

/// Returns the subscriptions that have not reached the first backup of an archive of the whole cluster.
fn before_backups(reports: &[ReaderReport]) -> impl Iterator<Item = &ReaderReport> {
    let readers = reports.iter().map(|report| &report.reader);
    let archives =
        readers.filter(|one| one.name.kind == ReaderKind::Archive && one.databases.is_none());
    let first_cuts: Vec<_> = archives.map(backup_cut).collect();
    reports.iter().filter(move |report| {
        let reader = &report.reader;
        // One that works passes a backup that is still to come.
        let precedes = |cut: &Option<u64>| {
            cut.map_or(reader.last_error.is_some(), |cut| reader.position < cut)
        };
        reader.name.kind == ReaderKind::Subscription && first_cuts.iter().any(precedes)
    })
}

/// Returns the cut of the first backup since an archive's last gap, if it has one.
// FORMAT: docs/formats/log.md, v1
fn backup_cut(archive: &Reader) -> Option<u64> {
    let note: serde_json::Value = serde_json::from_str(&archive.note).ok()?;
    let has_backup =
        note["reader"] == archive.id && note["has_backup"] == true && !archive.is_lost();
    has_backup.then(|| note["backup_cut"].as_u64().unwrap_or(0))
}

/// Unread records count too: if they overflow, a copy must replace them.
fn is_behind(report: &ReaderReport, rows: ExpiringRows) -> bool {
    let is_late = report.oldest_unread_ns.is_some_and(|time| time < rows.before_ns);
    report.reader.needs_stored_rows()
        || (is_late && report.reader.name.kind == ReaderKind::Subscription)
}

/// A reader copies a table that was rewritten or restored, and a subscription also one with new names
/// or columns. It learns of that only when it gets there.
async fn will_copy(
    cluster: &Cluster,
    catalog: &Catalog,
    reader: &Reader,
    rows: ExpiringRows,
) -> bool {
    let Some(tenant) = reader.name.tenant.and_then(|id| catalog.tenant_by_id(id)) else {
        return false;
    };
    let follows_ddl = reader.name.kind == ReaderKind::Subscription;
    let is_sent =
        |table: &TableSchema| follows_ddl || tenant.publications.values().any(|one| one.has(table));
    let expires = |table: &TableSchema| {
        table.is_series() && !table.is_copy() && rows.table.is_none_or(|id| id == table.id)
    };
    let tables = catalog.relations(rows.database).filter(|one| expires(one) && is_sent(one));
    let tables: BTreeMap<_, _> = tables.map(|table| (table.id, table)).collect();
    if tables.is_empty() || reader.is_lost() {
        return false;
    }
    let Ok(unread) = Box::pin(cluster.meta.unread_tables(reader, rows.database)).await else {
        return true;
    };
    let committed = cluster.catalog();
    let last = tables.keys().map(|id| (*id, committed.table_by_id(*id).map(AsRef::as_ref)));
    unread.iter().filter_map(CatalogRow::table).chain(last).any(|(id, old)| {
        tables.get(&id).is_some_and(|table| match old {
            None => table.placed_as.is_some() || tenant.predecessors(id).next().is_some(),
            Some(old) if follows_ddl => old.name != table.name || old.columns != table.columns,
            Some(old) => old.is_copy(),
        })
    })
}

//! Makes expiry wait for the subscriptions that may not have sent the rows, while the disk has room.

use meta::{ExpiringRows, JournalCommand, ReaderKind, ReaderReport};

use super::{ChangeLog, submit};
use crate::Cluster;
use crate::error::Result;

impl ChangeLog {
    /// Returns whether a retention policy may delete rows now. The readers know of it then.
    pub async fn admit_expiry(&self, rows: ExpiringRows) -> Result<bool> {
        admit(&self.cluster, rows, self.cluster.space.is_filling()).await
    }
}

/// Returns whether rows may expire now. The readers know of it then.
pub(crate) async fn admit(
    cluster: &Cluster,
    rows: ExpiringRows,
    needs_space: bool,
) -> Result<bool> {
    let (mut reports, catalog) = (cluster.meta.readers().await?.readers, cluster.catalog());
    reports.retain(|one| one.reader.feeds(&catalog, rows.database));
    for ReaderReport { reader, .. } in reports.iter().filter(|one| is_behind(one, rows)) {
        let reader = &reader.name.name;
        if !needs_space {
            tracing::warn!(reader, ?rows, "expired rows wait for a subscription");
            return Ok(false);
        }
        tracing::warn!(reader, ?rows, "the disk is filling, so rows expire that may not be sent");
    }
    if !reports.is_empty() {
        submit(cluster, JournalCommand::NoteExpiry(rows)).await?;
    }
    Ok(true)
}

/// Unread records count too: if they overflow, a copy must replace them.
fn is_behind(report: &ReaderReport, rows: ExpiringRows) -> bool {
    let is_late = report.oldest_unread_ns.is_some_and(|time| time < rows.before_ns);
    report.reader.needs_stored_rows()
        || (is_late && report.reader.name.kind == ReaderKind::Subscription)
}

//! Scans of a table whose dropped chunks wait to be downsampled, and may have late rows too.

use cluster::{Cluster, ScanPart, ScanRequest, Scans, Sieve};
use datafusion::common::Result;
use model::TimeRange;

use crate::table::context::StoredRows;
use crate::table::{ReadOptions, ReadTable, TableRead};
use crate::window_states::history::kept_in;

impl TableRead {
    /// Pins the scans of a request, and those of the rows in hidden chunks that count within the
    /// `asked` times. Afterwards the times of the request include both.
    pub(super) async fn sifted_scans(
        &self,
        cluster: &Cluster,
        options: &ReadOptions,
        request: &mut ScanRequest,
        asked: TimeRange,
    ) -> Result<Scans> {
        let ReadTable { database, table, .. } = &self.table;
        let end = database.expired.hidden_before(table.id).unwrap_or(i64::MIN);
        let later = request.times.intersect(&TimeRange { min: end, ..TimeRange::ALL });
        let drops = database.expired.dropped(table.id);
        let (whole, sieve, min) = match self.table.stored_rows(options) {
            StoredRows::All => return self.scans(cluster, options, request).await,
            StoredRows::Visible => {
                let first = database.first_visible(table.id, cluster.old_by_ns());
                (later, Sieve::of_late_rows(drops), first)
            }
            StoredRows::Undropped => (later, Sieve::of_late_rows(drops), i64::MIN),
            StoredRows::Dropped => (TimeRange::EMPTY, Sieve::of_dropped_rows(drops), i64::MIN),
        };
        request.times = whole;
        let mut scans = self.scans(cluster, options, request).await?;
        let hidden = end
            .checked_sub(1)
            .map_or(TimeRange::EMPTY, |max| asked.intersect(&TimeRange { min, max }));
        if hidden.is_empty() {
            return Ok(scans);
        }
        let mut more = self.scans(cluster, options, &sieve.request(request, hidden)).await?;
        let catalog = options.catalog(cluster);
        more.parts.retain(|part| kept_in(&catalog, table, part).is_none());
        let sifted = |part: ScanPart| ScanPart { scan: sieve.apply(part.scan), ..part };
        scans.parts = more.parts.into_iter().map(sifted).chain(scans.parts).collect();
        scans.is_cold |= more.is_cold;
        request.times = if whole.is_empty() { hidden } else { whole.hull(&hidden) };
        scans.buckets = catalog.buckets(database.id, request.times).len();
        Ok(scans)
    }
}

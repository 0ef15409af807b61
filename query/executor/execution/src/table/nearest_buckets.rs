//! Opens only the newest or the oldest buckets, if a query needs just the first rows by time.
//!
//! It opens one bucket, then four, then sixteen, until those have enough rows. The others stay
//! asleep, so the cost does not grow with the age of the database.
//! Invariant: the rows are counted in the very scans that the query reads, and all rows of one time
//! lie in one bucket. So no row outside could be among the first, or tie with them.

use std::sync::Arc;

use cluster::{Cluster, Ends, Scan, ScanRequest, Scans};
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::{Result, ScalarValue};
use meta::Catalog;
use model::{DatabaseId, TimeRange};
use values::error::Error;

use super::ends::END_ROWS_MAX;
use super::{ReadOptions, TableRead};
use crate::storage_error::storage_error;
use crate::window_states::history::kept_in;

/// Each attempt opens so many times the buckets of the last, and at most this part of all. So the
/// attempts that fail add at most a third.
const GROWTH: usize = 4;

impl TableRead {
    /// Returns the first rows of the whole scan, if the query needs no others.
    pub(super) fn needed_rows(
        &self,
        request: &ScanRequest,
        values: &[ScalarValue],
    ) -> Option<Ends> {
        let needed = self.table.ends.as_ref()?;
        let is_fixed =
            |tag| request.filter.terms.iter().any(|(id, allowed)| id == tag && allowed.len() == 1);
        let is_one_group = needed.ends.by.is_none() && needed.key_tags.iter().all(is_fixed);
        if !is_one_group || request.tests_fields() || self.table.reads_history {
            return None;
        }
        Some(Ends { count: needed.row_count(values)?, has_ties: false, ..needed.ends })
    }

    /// Pins scans that have at least those rows.
    pub(super) async fn nearest_scans(
        &self,
        cluster: &Cluster,
        options: &ReadOptions,
        request: &ScanRequest,
        ends: Ends,
        values: &[ScalarValue],
    ) -> Result<Scans> {
        let has_both_ends = self.table.ends.as_ref().is_some_and(|needed| needed.has_both_ends);
        let at_end = |is_backward| {
            self.scans_of_end(cluster, options, request, Ends { is_backward, ..ends })
        };
        if !has_both_ends {
            if let Some(scans) = at_end(ends.is_backward).await? {
                return Ok(scans);
            }
        } else if options.scans_agree()
            && let Some(mut scans) = at_end(false).await?
            && let Some(newest) = at_end(true).await?
        {
            scans.parts.extend(newest.parts);
            scans.buckets += newest.buckets;
            return Ok(scans);
        }
        self.scans_of_regions(cluster, options, request, values).await
    }

    /// Pins a few buckets at one end, if they have those rows.
    async fn scans_of_end(
        &self,
        cluster: &Cluster,
        options: &ReadOptions,
        request: &ScanRequest,
        ends: Ends,
    ) -> Result<Option<Scans>> {
        let (catalog, mut bucket_count) = (options.catalog(cluster), 1);
        while let Some(times) =
            nearest_times(&catalog, self.table.database.id, request.times, ends, bucket_count)
        {
            let scans =
                self.scans(cluster, options, &ScanRequest { times, ..request.clone() }).await?;
            // Downsampled buckets yield no rows, and counting cold ones would call the store.
            let now = options.catalog(cluster);
            if scans.is_cold
                || scans.parts.iter().any(|part| kept_in(&now, &self.table.table, part).is_some())
            {
                break;
            }
            let has_enough = match options.is_only_shown {
                true => scans.parts.iter().any(|part| part.scan.counts().series > 0),
                false => has_enough_rows(&scans, ends).await?,
            };
            if has_enough {
                return Ok(Some(scans));
            }
            bucket_count *= GROWTH;
        }
        Ok(None)
    }
}

/// Returns the part of some times in their first buckets, or `None` if too few would be spared.
fn nearest_times(
    catalog: &Catalog,
    database: DatabaseId,
    times: TimeRange,
    ends: Ends,
    bucket_count: usize,
) -> Option<TimeRange> {
    let bucket_ends = || catalog.bucket_ends(database, times);
    bucket_ends().nth(bucket_count * GROWTH - 1)?;
    if !ends.is_backward {
        return Some(TimeRange { max: bucket_ends().nth(bucket_count - 1)?, ..times });
    }
    // A bucket that goes on after the times is not among those ends.
    let is_cut =
        catalog.bucket_of(database, times.max).is_some_and(|bucket| bucket.times.max > times.max);
    let before = bucket_ends().nth_back(bucket_count - usize::from(is_cut))?;
    Some(TimeRange { min: before.checked_add(1)?, ..times })
}

async fn has_enough_rows(scans: &Scans, ends: Ends) -> Result<bool> {
    let mut missing = ends.count as usize;
    for part in scans.parts.iter().filter(|part| part.scan.counts().series > 0) {
        if part.scan.exact().is_some_and(|exact| exact.rows >= missing) {
            return Ok(true);
        }
        let mut scan = part.scan.clone();
        // Any rows prove it. The ends of a few series are the cheapest, or else the first batch.
        scan.limit(missing);
        if scan.counts().series * ends.count as usize <= END_ROWS_MAX as usize {
            scan.seek(&Arc::new(ends.into()));
        }
        missing -= if scan.reads_little() {
            count_rows(scan, missing)?
        } else {
            let counting = SpawnedTask::spawn_blocking(move || count_rows(scan, missing));
            counting.join().await.map_err(|error| Error::internal(error.to_string()))??
        };
        if missing == 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Counts the rows of a scan up to a limit. Blocks on the disk or the network.
fn count_rows(mut scan: Scan, limit: usize) -> Result<usize> {
    let mut rows = 0;
    while rows < limit
        && let Some(batch) = scan.next_batch().map_err(storage_error)?
    {
        rows += batch.num_rows();
    }
    Ok(rows.min(limit))
}

//! Keeps the copy of a cold table off the disks: it is made bucket by bucket, and each cold bucket
//! goes back to its store before the next one is read.

use meta::{Bucket, Catalog};
use model::{DatabaseId, TableSchema, TimeRange};

use crate::state::Session;

/// Returns all times in order, in ranges that end with a cold bucket, except the last one.
pub(super) fn first_ranges(catalog: &Catalog, database: DatabaseId) -> Vec<TimeRange> {
    let (mut ranges, mut rest) = (Vec::new(), TimeRange::ALL);
    for bucket in catalog.buckets(database, TimeRange::ALL) {
        if is_cold(catalog, &bucket) && bucket.times.max < i64::MAX {
            ranges.push(TimeRange { max: bucket.times.max, ..rest });
            rest.min = bucket.times.max + 1;
        }
    }
    ranges.push(rest);
    ranges
}

/// Moves the rows that were copied for one of those ranges, `bytes` in memory, to the cold store.
pub(super) async fn move_copied(
    session: &Session,
    copy: &TableSchema,
    times: TimeRange,
    bytes: u64,
) {
    let catalog = session.database().catalog();
    let mut buckets = catalog.buckets(copy.database, times);
    buckets.retain(|bucket| is_cold(&catalog, bucket));
    session.database().cold().settle_copied(buckets, bytes).await;
}

fn is_cold(catalog: &Catalog, bucket: &Bucket) -> bool {
    bucket.replica_sets.iter().any(|set| catalog.current_base(set.id).is_some())
}

//! Keeps the copy of a cold table off the disks: it is made bucket by bucket, and each cold bucket
//! goes back to its store before the next one is read.

use meta::{Bucket, Catalog};
use model::{DatabaseId, TableSchema, TimeRange};

use crate::state::Session;

/// A bucket is sent at once if the copied values are this part of it. Fewer wait for the mover.
const MOVED_SHARE: u64 = 10;

/// Returns all times in order, in ranges that end with a cold bucket, except the last one.
pub(super) fn first_ranges(catalog: &Catalog, database: DatabaseId) -> Vec<TimeRange> {
    let (mut ranges, mut rest) = (Vec::new(), TimeRange::ALL);
    for bucket in catalog.buckets(database, TimeRange::ALL) {
        if cold_bytes(catalog, &bucket) > 0 && bucket.times.max < i64::MAX {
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
    buckets.retain(|bucket| (1..=bytes * MOVED_SHARE).contains(&cold_bytes(&catalog, bucket)));
    if let Err(error) = session.database().cold().settle_buckets(buckets).await {
        tracing::warn!(%error, "the copied rows of a cold bucket stay on the disks for now");
    }
}

fn cold_bytes(catalog: &Catalog, bucket: &Bucket) -> u64 {
    let bases = bucket.replica_sets.iter().filter_map(|set| catalog.current_base(set.id));
    bases.map(|base| base.stored_bytes()).sum()
}

//! `SHARD 'auto'`: a shard with too many series doubles the shards of its database's later buckets.
//!
//! The shard's leader raises the number, then ends the bucket if it holds the present. No row moves.
//! Invariant: the new number follows from the bucket, so leaders that act together double it once.

use std::collections::BTreeSet;

use meta::{Bucket, Catalog, Command, DatabaseChange, SHARDS_MAX};
use model::{BucketId, VnodeId};

use crate::Cluster;
use crate::error::Result;

/// The full buckets that this node has dealt with. One with rows of the future outlasts its end.
#[derive(Debug, Default)]
pub(crate) struct FullBuckets(BTreeSet<BucketId>);

impl FullBuckets {
    /// Looks at the shards that this node leads.
    pub(crate) async fn grow_shards(&mut self, cluster: &Cluster) {
        let catalog = cluster.meta.catalog();
        self.0.retain(|bucket| catalog.bucket(*bucket).is_some());
        for bucket in full_buckets(cluster, &catalog) {
            let wanted = doubled(&catalog, bucket).filter(|_| !self.0.contains(&bucket.id));
            let Some(shards) = wanted else { continue };
            if let Err(error) = Box::pin(grow(cluster, bucket, shards)).await {
                tracing::warn!(bucket = %bucket.id, %error, "a full bucket stays open for now");
            } else {
                self.0.insert(bucket.id);
            }
        }
    }
}

fn full_buckets<'a>(cluster: &Cluster, catalog: &'a Catalog) -> Vec<&'a Bucket> {
    let full = cluster.vnodes.open_now().into_iter().filter_map(|(member, hosted)| {
        let (bucket, _) = catalog.replica_set_of(VnodeId(member))?;
        let is_full = catalog.database_by_id(bucket.database)?.options.auto_shards
            && hosted.group.leads()
            && hosted.replica.vnode.series() > cluster.config.shard_series_max;
        is_full.then_some(&**bucket)
    });
    full.collect()
}

/// Returns the shards of the buckets after a full one; `None` if a limit allows no more.
fn doubled(catalog: &Catalog, bucket: &Bucket) -> Option<u32> {
    let tenant = catalog.quota_tenant(catalog.database_by_id(bucket.database)?.tenant)?;
    let shards = u32::try_from(bucket.replica_sets.len()).ok()?;
    let wanted = (2 * shards).min(SHARDS_MAX).min(tenant.limits.shards.unwrap_or(u32::MAX));
    (wanted > shards).then_some(wanted)
}

async fn grow(cluster: &Cluster, bucket: &Bucket, shards: u32) -> Result<()> {
    let (database, change) = (bucket.database, DatabaseChange::GrowShards(shards));
    cluster.meta.submit(&Command::AlterDatabase { database, change }).await?;
    let now_ns = cluster.clock.now_ns();
    if bucket.times.contains(now_ns) {
        tracing::info!(%database, bucket = %bucket.id, shards, "a full bucket ends early");
        cluster.end_bucket(bucket.id, now_ns).await?;
    }
    Ok(())
}

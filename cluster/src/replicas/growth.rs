//! Statements that wait until replica sets have as many replicas as their database asks for.
//!
//! They add the replicas of sets that do not grow by themselves, within the limits of `copies`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{Bucket, Catalog, ReplicaSet};
use model::{DatabaseId, ErrorKind, ReplicaSetId};
use tokio::time::{Instant, sleep};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::replicas::balance::target;
use crate::replicas::lacks_majority;
use crate::replicas::members::Seen;
use crate::replicas::resizing::grows_by_itself;

const ROUND: Duration = Duration::from_millis(250);

/// Counts the replica sets of a database that have fewer filled replicas than it asks for.
pub fn short_sets_count(catalog: &Catalog, database: DatabaseId) -> usize {
    let count = |bucket: &Arc<Bucket>| {
        bucket.replica_sets.iter().filter(|set| is_short(catalog, bucket, set)).count()
    };
    catalog.database_buckets(database).iter().map(count).sum()
}

/// Grows the short sets of one database, or of all, and waits until their new replicas vote.
/// If it is cancelled, the copies that have begun go on.
///
/// # Errors
/// Some sets cannot grow. All others have grown then.
pub fn grow_sets(cluster: &Cluster, only: Option<DatabaseId>) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        let mut seen = Seen::default();
        loop {
            let catalog = cluster.catalog();
            let is_wanted = |bucket: &Bucket| only.is_none_or(|id| id == bucket.database);
            let mut short: Vec<_> = catalog.replica_sets().collect();
            short.retain(|(bucket, set)| is_wanted(bucket) && is_short(&catalog, bucket, set));
            survey_nodes(cluster, &mut seen).await;
            let mut stuck = BTreeSet::new();
            for (bucket, set) in &short {
                if !advance(cluster, bucket, set, &mut seen).await? {
                    stuck.insert(set.id);
                }
            }
            if stuck.len() == short.len() {
                return stuck.first().map_or(Ok(()), |set| Err(cannot_grow(*set, stuck.len())));
            }
            sleep(ROUND).await;
        }
    })
}

/// Waits until the sets of a database have reached its new number of replicas. If it is cancelled,
/// they go on by themselves.
///
/// # Errors
/// Some sets cannot grow now.
pub fn resize_sets(cluster: &Cluster, id: DatabaseId) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        grow_sets(cluster, Some(id)).await?;
        let mut seen = Seen::default();
        loop {
            let catalog = cluster.catalog();
            let resizing = catalog.database_by_id(id).filter(|one| one.options.is_resizing);
            let Some(database) = resizing.filter(|_| cluster.peers.is_some()) else {
                return Ok(());
            };
            survey_nodes(cluster, &mut seen).await;
            let will_shrink = |set: &ReplicaSet| {
                set.vnodes.len() > catalog.replicas_of(database) as usize
                    && !lacks_majority(set, |node| !seen.silent.contains_key(&node))
            };
            let buckets = catalog.database_buckets(id);
            if !buckets.iter().any(|bucket| bucket.replica_sets.iter().any(will_shrink)) {
                return Ok(());
            }
            sleep(ROUND).await;
        }
    })
}

fn is_short(catalog: &Catalog, bucket: &Bucket, set: &ReplicaSet) -> bool {
    set.vnodes.iter().filter(|place| place.state.counts()).count() < wanted(catalog, bucket)
}

fn wanted(catalog: &Catalog, bucket: &Bucket) -> usize {
    let database =
        catalog.database_by_id(bucket.database).filter(|database| database.drop_at.is_none());
    database.map_or(0, |database| catalog.replicas_of(database) as usize)
}

async fn survey_nodes(cluster: &Cluster, seen: &mut Seen) {
    // During an election the last survey stays.
    if let Ok((_, reports)) = cluster.meta.nodes().await {
        let silent =
            reports.iter().filter(|report| !report.was_heard_within(cluster.node_silence()));
        seen.silent = silent.map(|report| (report.node, Instant::now())).collect();
        seen.full = reports
            .iter()
            .filter(|report| report.load.is_full())
            .map(|report| report.node)
            .collect();
    }
    seen.recount_copies(&cluster.catalog(), cluster.config.copies);
}

/// Orders the next replica of a set, unless one is being filled. Returns whether the set can grow.
async fn advance(
    cluster: &Cluster,
    bucket: &Bucket,
    set: &ReplicaSet,
    seen: &mut Seen,
) -> Result<bool> {
    if lacks_majority(set, |node| !seen.silent.contains_key(&node)) {
        return Ok(false);
    }
    if let Some(joining) = set.vnodes.iter().find(|place| !place.state.counts()) {
        // Only an open leader fills it.
        cluster.ensure_led(bucket, set).await?;
        return Ok(!seen.silent.contains_key(&joining.node) && !seen.full.contains(&joining.node));
    }
    if target(&cluster.catalog(), set, None, seen).is_none() {
        return Ok(false);
    }
    // The catalog's leader grows some sets by itself, and both together might add too many.
    if !grows_by_itself(&cluster.catalog(), bucket) {
        cluster.add_replica(bucket, set, None, seen).await?;
    }
    Ok(true)
}

fn cannot_grow(first: ReplicaSetId, count: usize) -> Error {
    let message = format!(
        "{count} replica sets cannot grow, such as set {first}: each needs its majority, and a \
         further data node that is ready, has space and fits the placement policy"
    );
    Error::of_kind(ErrorKind::Conflict, message)
}

//! What the catalog's leader does when its time comes: it removes dropped tenants and databases,
//! expires buckets, and creates the next bucket before the present one ends.
//!
//! Invariant: each deadline follows from the catalog as it was before the visit. So work that has
//! failed, or that a reader, a view or a grace period holds up, is due again in the next round.

use std::sync::Arc;

use meta::{Catalog, Command, Database};
use model::time::{HOUR_NS, MINUTE_NS};
use model::{DatabaseId, TenantId};

use super::agenda::Agenda;
use crate::Cluster;

/// The next bucket is made when this share of the last is left, or less time.
const AHEAD_SHARE: i64 = 10;
const AHEAD_MAX_NS: i64 = 10 * MINUTE_NS;
/// A database with `MAX_SIZE` that nobody uses is measured this often, because a node may have
/// crashed after a write, or missed a measurement.
const IDLE_SIZE_INTERVAL_NS: i64 = HOUR_NS;

/// The agendas of the leader. Any other node has empty ones.
#[derive(Default)]
pub(super) struct Deadlines {
    /// These two go by the time by which rows grow old.
    tenants: Agenda<TenantId, i64>,
    databases: Agenda<DatabaseId, i64>,
    /// This one goes by the clock of writers.
    next_buckets: Agenda<DatabaseId, i64>,
}

impl Deadlines {
    /// Runs one round.
    pub(super) async fn run(&mut self, cluster: &Cluster) {
        if cluster.look_at_clock().await && !cluster.catalog().is_read_only() {
            let (catalog, now) = (cluster.catalog(), cluster.old_by_ns());
            self.drop_tenants(cluster, &catalog, now).await;
            self.expire_databases(cluster, &catalog, now).await;
        } else {
            (self.tenants, self.databases) = Default::default();
        }
        let leads = cluster.meta.nodes().await.is_ok_and(|(leader, _)| leader == cluster.node());
        if leads && !cluster.catalog().is_read_only() {
            self.make_buckets_ahead(cluster).await;
        } else {
            self.next_buckets = Agenda::default();
        }
    }

    async fn drop_tenants(&mut self, cluster: &Cluster, catalog: &Arc<Catalog>, now: i64) {
        self.tenants.follow(catalog, now);
        for id in self.tenants.due(now) {
            let dropped = catalog.tenant_by_id(id).and_then(|it| Some((&it.name, it.drop_at?)));
            self.tenants.set(id, dropped.map(|(_, drop_at)| drop_at));
            if let Some((name, drop_at)) = dropped.filter(|(_, drop_at)| *drop_at <= now) {
                tracing::info!(tenant = name, "a dropped tenant's time is over");
                drop_for_good(cluster, &Command::DropHiddenTenant { tenant: id, drop_at }).await;
            }
        }
    }

    async fn expire_databases(&mut self, cluster: &Cluster, catalog: &Arc<Catalog>, now: i64) {
        self.databases.follow(catalog, now);
        for id in self.databases.due(now) {
            let found = catalog.database_by_id(id);
            self.databases.set(id, found.and_then(|database| next_expiry(catalog, database, now)));
            let Some(database) = found else { continue };
            if let Some(drop_at) = database.drop_at.filter(|drop_at| *drop_at <= now) {
                tracing::info!(database = database.name, "a dropped database's time is over");
                drop_for_good(cluster, &Command::DropHiddenDatabase { database: id, drop_at })
                    .await;
            }
            if let Err(error) = cluster.expire_buckets(id).await {
                tracing::warn!(database = database.name, %error, "an expired bucket stays for now");
            }
        }
    }

    /// Without that, all writers of a database would wait for its next bucket at once.
    async fn make_buckets_ahead(&mut self, cluster: &Cluster) {
        let (catalog, now) = (cluster.catalog(), cluster.now_ns());
        self.next_buckets.follow(&catalog, now);
        for database in self.next_buckets.due(now) {
            let next =
                catalog.database_by_id(database).and_then(|it| next_bucket(&catalog, it, now));
            self.next_buckets.set(database, next.map(|next| next.due_ns));
            let Some(NextBucket { time, .. }) = next.filter(|next| next.due_ns <= now) else {
                continue;
            };
            let create = Command::CreateBucket { database, time, nodes: Vec::new(), now };
            if let Err(error) = cluster.meta.submit(&create).await {
                tracing::debug!(%database, %error, "no bucket is made ahead");
            }
        }
    }
}

/// The first time after the present or the next bucket of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct NextBucket {
    time: i64,
    /// When to create its bucket. If that exists, when to look at the one after it.
    due_ns: i64,
}

async fn drop_for_good(cluster: &Cluster, command: &Command) {
    if let Err(error) = cluster.meta.submit(command).await {
        tracing::warn!(%error, "what was dropped stays for now");
    }
}

/// Returns when expiry has something to do for a database. That is `now` or earlier if it has now.
fn next_expiry(catalog: &Catalog, database: &Database, now: i64) -> Option<i64> {
    // Only a visit clears a hold whose cause has gone.
    let held = database.expired.hold(None).map(|_| now);
    let sized = database.options.max_size_bytes.map(|_| now.saturating_add(IDLE_SIZE_INTERVAL_NS));
    [database.drop_at, held, sized, catalog.next_expiry(database, now)].into_iter().flatten().min()
}

fn next_bucket(catalog: &Catalog, database: &Database, now: i64) -> Option<NextBucket> {
    let from_now = model::TimeRange { min: now, max: i64::MAX };
    let end = catalog.bucket_ends(database.id, from_now).next()?;
    let (bucket, time) = (catalog.bucket_of(database.id, end)?, end.checked_add(1)?);
    let ahead = (database.options.vnode_duration_ns / AHEAD_SHARE).min(AHEAD_MAX_NS);
    let due_ns = match catalog.bucket_of(database.id, time) {
        Some(_) => time,
        None => time.saturating_sub(ahead).max(bucket.times.min),
    };
    database.drop_at.is_none().then_some(NextBucket { time, due_ns })
}

#[cfg(test)]
mod tests {
    use meta::{DatabaseChange, ExpiryCommand, ExpiryHold};
    use model::time::{DAY_NS, Span};
    use model::{BucketId, NodeId};

    use super::*;
    use crate::maintenance::agenda::tests::{apply, with_tenants};

    const DATABASE: DatabaseId = DatabaseId(1);

    fn alter(catalog: &mut Arc<Catalog>, change: DatabaseChange) {
        apply(catalog, &Command::AlterDatabase { database: DATABASE, change });
    }

    fn first_end(catalog: &Catalog) -> i64 {
        catalog.bucket(BucketId(1)).unwrap().times.max + 1
    }

    #[test]
    fn expiry_is_due_when_a_bucket_passes_the_ttl_and_until_it_has_gone() {
        let mut catalog = with_tenants(1, 1);
        let next = |catalog: &Catalog, now| {
            next_expiry(catalog, catalog.database_by_id(DATABASE).unwrap(), now)
        };
        assert_eq!(next(&catalog, 0), None);
        alter(&mut catalog, DatabaseChange::Ttl(Span::Ns(DAY_NS)));
        let due = first_end(&catalog) + DAY_NS;
        assert_eq!(
            [0, due - 1, due + 5].map(|now| next(&catalog, now)),
            [due, due, due + 5].map(Some)
        );
        apply(&mut catalog, &Command::DropBucket { bucket: BucketId(1) });
        assert_eq!(next(&catalog, due), None);

        apply(&mut catalog, &Command::EnableFormats(meta::Formats::OWN.catalog));
        let hold = Some(ExpiryHold { reason: "a reader".to_owned(), since_ns: 0 });
        apply(&mut catalog, &Command::Expiry(ExpiryCommand::Hold(DATABASE, None, hold)));
        assert_eq!(next(&catalog, due), Some(due));
        apply(&mut catalog, &Command::Expiry(ExpiryCommand::Hold(DATABASE, None, None)));
        alter(&mut catalog, DatabaseChange::MaxSize(Some(1 << 30)));
        assert_eq!(next(&catalog, due), Some(due + HOUR_NS));
    }

    #[test]
    fn the_next_bucket_is_due_shortly_before_the_present_one_ends() {
        let mut catalog = with_tenants(1, 1);
        let next = |catalog: &Catalog, now| {
            next_bucket(catalog, catalog.database_by_id(DATABASE).unwrap(), now)
        };
        let time = first_end(&catalog);
        for now in [-1, 0, time - 1] {
            assert_eq!(next(&catalog, now), Some(NextBucket { time, due_ns: time - AHEAD_MAX_NS }));
        }
        assert_eq!(next(&catalog, time), None, "nobody has written since");
        let nodes = vec![NodeId(1)];
        apply(&mut catalog, &Command::CreateBucket { database: DATABASE, time, nodes, now: 0 });
        assert_eq!(next(&catalog, time - 1), Some(NextBucket { time, due_ns: time }));
        assert_eq!(next(&catalog, time).map(|next| next.time), Some(2 * time));
    }
}

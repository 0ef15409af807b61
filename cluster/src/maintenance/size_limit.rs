//! `MAX_SIZE`: keeps a database below a size by expiring its oldest buckets.
//!
//! A round measures the database, and then:
//!
//! 1. It ends each growing bucket that has a tenth of the size, so that there is something to expire.
//! 2. It moves the *horizon* in the ledger over the oldest buckets, until the others fit. Earlier rows
//!    count as past the TTL, so `expiry` removes them once views and readers have them.
//!
//! Writers ask for rounds, and wait for them. Besides, a database in use has a round each minute, and
//! any other each hour. Rounds of several nodes may overlap.
//! Invariant: the horizon never passes the present or the newest bucket.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use meta::{Bucket, Catalog, Command, Database, ExpiryCommand};
use model::size::bytes_in_words;
use model::{BucketId, DatabaseId, ReplicaSetId, VnodeId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::expiry::Progress;
use crate::Cluster;
use crate::census::sets::{self, SetSize};
use crate::error::Result;

/// A bucket ends at this share of the size. Writers wait for expiry while less than that is free.
const BUCKET_SHARE: u64 = 10;
/// Rows expire until this share is free, for new rows and for the copies that compactions write.
const FREE_SHARE: u64 = 5;
/// A bucket above this share is large.
const LARGE_SHARE: u64 = 3;
/// The bytes of a replica beside its tables, such as its summary.
const SET_OVERHEAD_BYTES: u64 = 24 << 10;
/// Rows are measured in files, because they shrink there. So a bucket is flushed at this share.
const FLUSH_SHARE: u64 = 20;
/// A node asks for a round after it has written this share. Its writers wait at twice as much.
const ROUND_SHARE: u64 = 40;
/// The longest wait of a write.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The pause between two rounds while expired rows are being sealed or downsampled.
const SHRINKING_PAUSE: Duration = Duration::from_millis(100);
/// Writers no longer wait for that work if it has freed nothing for so long.
const SHRINKING_TIME_MAX: Duration = Duration::from_secs(60);
/// The pause before a reader that holds expiry up is asked again.
const HELD_PAUSE: Duration = Duration::from_secs(5);
/// So many databases have a round at once on a node.
const ROUNDS_MAX: usize = 8;

/// The state of the databases with a size on this node.
#[derive(Debug, Default)]
pub(crate) struct SizeLimits {
    paces: Mutex<HashMap<DatabaseId, Pace>>,
    due: Mutex<BTreeSet<DatabaseId>>,
    /// The databases whose round has failed, until they get the next.
    failed: Mutex<BTreeSet<DatabaseId>>,
    round_wanted: Notify,
    round_ended: Notify,
}

/// What the writers of a database go by.
#[derive(Debug, Default)]
struct Pace {
    /// The bytes that were admitted since the start of the last finished round.
    unmeasured_bytes: u64,
    /// Whether it is too large, and about to shrink.
    is_overfull: bool,
}

/// What the rounds of a database remember.
#[derive(Default)]
struct History {
    bucket_bytes: BTreeMap<BucketId, u64>,
    ended: BTreeSet<BucketId>,
    shrinking_since: Option<Instant>,
    held_at: Option<Instant>,
}

/// A measured bucket.
struct SizedBucket {
    bucket: Arc<Bucket>,
    bytes: u64,
    /// Whether it is downsampled, and some replica still has its rows.
    is_thinning: bool,
}

impl SizeLimits {
    /// Asks for a round.
    pub(crate) fn request_round(&self, database: DatabaseId) {
        self.due.lock().insert(database);
        self.round_wanted.notify_one();
    }

    /// Holds a write back while its database is not measured, or is shrinking to its size.
    pub(crate) async fn pace(&self, database: DatabaseId, max_bytes: u64, bytes: u64) {
        let step_bytes = max_bytes / ROUND_SHARE;
        let room = async {
            loop {
                let ended = self.round_ended.notified();
                let is_full =
                    |pace: &Pace| pace.is_overfull || pace.unmeasured_bytes > 2 * step_bytes;
                if !self.paces.lock().get(&database).is_some_and(is_full) {
                    return;
                }
                self.request_round(database);
                ended.await;
            }
        };
        if tokio::time::timeout(WAIT_MAX, room).await.is_err() {
            tracing::debug!(%database, "a write no longer waits for MAX_SIZE");
        }
        let mut paces = self.paces.lock();
        let pace = paces.entry(database).or_default();
        pace.unmeasured_bytes += bytes;
        if pace.unmeasured_bytes >= step_bytes {
            self.request_round(database);
        }
    }

    /// Takes a database that is due and has no round under way.
    fn take_due(&self, running: &BTreeSet<DatabaseId>) -> Option<DatabaseId> {
        let mut due = self.due.lock();
        let next = due.iter().copied().find(|database| !running.contains(database))?;
        due.take(&next)
    }

    fn end_round(&self, database: DatabaseId, measured_bytes: u64, is_overfull: bool) {
        let mut paces = self.paces.lock();
        let pace = paces.entry(database).or_default();
        pace.unmeasured_bytes = pace.unmeasured_bytes.saturating_sub(measured_bytes);
        pace.is_overfull = is_overfull;
        if pace.unmeasured_bytes == 0 && !is_overfull {
            paces.remove(&database);
        }
        self.round_ended.notify_waiters();
    }
}

/// Asks for a round of each database that has unmeasured rows, a failed round, or a vnode that
/// leads here. Rows also grow by other ways than those of writers, but not in a sleeping vnode.
pub(super) fn request_rounds_in_use(cluster: &Cluster) {
    let (limits, catalog) = (&cluster.size_limits, cluster.catalog());
    let mut databases = std::mem::take(&mut *limits.failed.lock());
    databases.extend(limits.paces.lock().keys());
    for (member, hosted) in cluster.vnodes.open_now() {
        let led = catalog.replica_set_of(VnodeId(member)).filter(|_| hosted.group.leads());
        databases.extend(led.map(|(bucket, _)| bucket.database));
    }
    databases.retain(|database| size_of_database(&catalog, *database).is_some());
    databases.into_iter().for_each(|database| limits.request_round(database));
}

/// Runs the rounds that are asked for.
pub(super) async fn run(cluster: Arc<Cluster>) {
    let (limits, mut catalogs) = (&cluster.size_limits, cluster.meta.watch());
    let (mut rounds, mut running) = (FuturesUnordered::new(), BTreeSet::new());
    // Downsampling may wait for other compactions, so it is no part of a round.
    let (mut thinnings, mut thinning) = (FuturesUnordered::new(), BTreeSet::new());
    let (mut known, mut histories) = (cluster.catalog(), HashMap::<DatabaseId, History>::new());
    loop {
        while running.len() < ROUNDS_MAX
            && let Some(database) = limits.take_due(&running)
        {
            running.insert(database);
            let history = histories.remove(&database).unwrap_or_default();
            rounds.push(Box::pin(run_round(&cluster, database, history)));
        }
        tokio::select! {
            () = limits.round_wanted.notified() => {}
            Some((database, history)) = rounds.next() => {
                running.remove(&database);
                histories.insert(database, history);
                if thinning.insert(database) {
                    thinnings.push(Box::pin(thin(&cluster, database)));
                }
            }
            Some(database) = thinnings.next() => {
                thinning.remove(&database);
            }
            changed = catalogs.changed() => {
                if changed.is_err() {
                    return;
                }
                let fresh = Arc::clone(&catalogs.borrow_and_update());
                // Each node downsamples its own replicas.
                for bucket in known.buckets_changed_in(&fresh) {
                    if size_of_database(&fresh, bucket.database).is_some() {
                        limits.request_round(bucket.database);
                    } else {
                        histories.remove(&bucket.database);
                        limits.paces.lock().remove(&bucket.database);
                    }
                }
                known = fresh;
            }
        }
    }
}

/// Downsamples the replicas of this node that are due.
async fn thin(cluster: &Cluster, database: DatabaseId) -> DatabaseId {
    let mut done = Vec::new();
    // More may become due meanwhile.
    loop {
        let mut due = cluster.catalog().database_buckets(database);
        due.retain(|bucket| bucket.thin.is_some());
        if due == done {
            return database;
        }
        Box::pin(cluster.thin_buckets(&due)).await;
        done = due;
    }
}

fn size_of_database(catalog: &Catalog, database: DatabaseId) -> Option<u64> {
    catalog.database_by_id(database)?.options.max_size_bytes
}

async fn run_round(
    cluster: &Cluster,
    database: DatabaseId,
    mut history: History,
) -> (DatabaseId, History) {
    let limits = &cluster.size_limits;
    let admitted_bytes = limits.paces.lock().get(&database).map_or(0, |pace| pace.unmeasured_bytes);
    let bytes_before: u64 = history.bucket_bytes.values().sum();
    let outcome = Box::pin(history.keep_size(cluster, database)).await.unwrap_or_else(|error| {
        tracing::warn!(%database, %error, "a database may exceed its MAX_SIZE for now");
        limits.failed.lock().insert(database);
        Outcome::default()
    });
    if history.bucket_bytes.values().sum::<u64>() < bytes_before {
        history.shrinking_since = None;
    }
    history.shrinking_since =
        outcome.is_shrinking.then(|| history.shrinking_since.unwrap_or_else(Instant::now));
    let is_shrinking =
        history.shrinking_since.is_some_and(|since| since.elapsed() < SHRINKING_TIME_MAX);
    limits.end_round(database, admitted_bytes, is_shrinking && outcome.is_too_large);
    if is_shrinking {
        tokio::time::sleep(SHRINKING_PAUSE).await;
        limits.request_round(database);
    }
    (database, history)
}

/// What a round has found.
#[derive(Default)]
struct Outcome {
    is_too_large: bool,
    /// Whether expired rows are about to go.
    is_shrinking: bool,
}

impl History {
    async fn keep_size(&mut self, cluster: &Cluster, id: DatabaseId) -> Result<Outcome> {
        let catalog = cluster.catalog();
        let (Some(database), Some(max_bytes)) =
            (catalog.database_by_id(id), size_of_database(&catalog, id))
        else {
            return Ok(Outcome::default());
        };
        if catalog.is_read_only() || cluster.clock_in_doubt() {
            return Ok(Outcome::default());
        }
        let flush_bytes = max_bytes / FLUSH_SHARE / u64::from(database.options.shards.max(1));
        let sizes = sets::measure(cluster, &[id], flush_bytes).await;
        let buckets = catalog.database_buckets(id).into_iter();
        let mut buckets: Vec<_> = buckets.map(|bucket| SizedBucket::new(bucket, &sizes)).collect();
        // A set without a leader must not keep other buckets from expiring.
        if let Err(error) = self.end_full_buckets(cluster, &buckets, max_bytes).await {
            tracing::warn!(database = database.name, %error, "a full bucket stays open for now");
        }

        // A bucket may have ended by now, and must not expire by its former times.
        let fresh = cluster.catalog();
        for one in &mut buckets {
            one.bucket = Arc::clone(fresh.bucket(one.bucket.id).unwrap_or(&one.bucket));
        }
        let plan = Plan::new(database, &buckets, max_bytes, cluster.old_by_ns());
        if let Some(horizon_ns) = plan.horizon_ns {
            let expire = ExpiryCommand::ExpireBySize(id, max_bytes, horizon_ns);
            cluster.meta.submit(&Command::Expiry(expire)).await?;
            // Other nodes must refuse rows of those times.
            cluster.meta.publish().await;
        }
        if self.held_at.is_some_and(|at| at.elapsed() < HELD_PAUSE) {
            return Ok(Outcome::default());
        }
        let excess = (plan.kept_bytes > max_bytes).then(|| excess_reason(max_bytes));
        let progress = Box::pin(cluster.expire_noting(id, excess)).await?;
        self.held_at = (progress == Progress::Held).then(Instant::now);

        let has_leaving_rows =
            plan.horizon_ns.is_some() || buckets.iter().any(|one| one.is_thinning);
        Ok(Outcome {
            is_too_large: buckets.iter().map(|one| one.bytes).sum::<u64>()
                > max_bytes - max_bytes / BUCKET_SHARE,
            is_shrinking: match progress {
                Progress::Done => has_leaving_rows,
                Progress::AwaitsView => true,
                Progress::Held => false,
            },
        })
    }

    /// Ends the full buckets that have grown since the last round, each behind its last row.
    async fn end_full_buckets(
        &mut self,
        cluster: &Cluster,
        buckets: &[SizedBucket],
        max_bytes: u64,
    ) -> Result<()> {
        let sizes = buckets.iter().map(|one| (one.bucket.id, one.bytes)).collect();
        let earlier = std::mem::replace(&mut self.bucket_bytes, sizes);
        self.ended.retain(|bucket| self.bucket_bytes.contains_key(bucket));
        for SizedBucket { bucket, bytes, .. } in buckets {
            let has_grown =
                earlier.get(&bucket.id).map_or(!earlier.is_empty(), |before| bytes > before);
            let is_full = has_grown && *bytes >= max_bytes / BUCKET_SHARE;
            // Later rows need another bucket.
            let may_end = || cluster.catalog().check_room_for_buckets(bucket.database, 1).is_ok();
            let is_due = bucket.ending.is_some()
                || (is_full && !self.ended.contains(&bucket.id) && may_end());
            // Another node may have ended it since it was measured.
            let is_same =
                cluster.catalog().bucket(bucket.id).is_some_and(|now| now.times == bucket.times);
            if is_due && is_same && bucket.thin.is_none() && !bucket.holds_tables() {
                let until = bucket.ending.unwrap_or(bucket.times.min);
                Box::pin(cluster.end_bucket(bucket.id, until)).await?;
                self.ended.insert(bucket.id);
            }
        }
        Ok(())
    }
}

impl SizedBucket {
    fn new(bucket: Arc<Bucket>, sets: &BTreeMap<ReplicaSetId, SetSize>) -> Self {
        let sizes = || bucket.replica_sets.iter().filter_map(|set| sets.get(&set.id));
        let bytes =
            sizes().map(|size| size.disk_bytes + size.cold_bytes + SET_OVERHEAD_BYTES).sum();
        let is_thinning = bucket.thin.is_some() && sizes().any(|size| size.may_have_rows);
        Self { bucket, bytes, is_thinning }
    }
}

/// Which rows expire.
struct Plan {
    /// The new horizon, if it moves.
    horizon_ns: Option<i64>,
    /// The bytes that stay.
    kept_bytes: u64,
}

impl Plan {
    /// Takes the buckets in the order of their times.
    fn new(database: &Database, buckets: &[SizedBucket], max_bytes: u64, now_ns: i64) -> Self {
        let stays = |one: &&SizedBucket| match one.bucket.thin {
            Some(_) => !one.is_thinning,
            None => !database.is_expired_by_size(&one.bucket),
        };
        let staying = || buckets.iter().filter(stays);
        let mut plan = Self { horizon_ns: None, kept_bytes: staying().map(|one| one.bytes).sum() };
        let mut oldest: Vec<_> = staying()
            .filter(|one| one.bucket.thin.is_none() && !one.bucket.holds_tables())
            .filter(|one| one.bucket.times.min <= now_ns)
            .collect();
        oldest.pop();
        for SizedBucket { bucket, bytes, .. } in oldest {
            // A large bucket takes many rows with it, so it stays as long as it fits.
            let is_large = *bytes > max_bytes / LARGE_SHARE;
            let free_bytes = if is_large { 0 } else { max_bytes / FREE_SHARE };
            if plan.kept_bytes <= max_bytes - free_bytes || bucket.ending.is_some() {
                break;
            }
            plan.kept_bytes -= bytes;
            plan.horizon_ns = Some(bucket.times.max.saturating_add(1));
        }
        plan
    }
}

fn excess_reason(max_bytes: u64) -> String {
    format!(
        "what cannot expire takes more than {}: the newest bucket, rows of the future, ordinary \
         tables and downsampled windows. Raise MAX_SIZE or delete some, and set MAX_FUTURE",
        bytes_in_words(max_bytes)
    )
}

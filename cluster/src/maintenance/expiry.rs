//! Buckets past the TTL: dropped, or downsampled in three steps that a crash may repeat.
//!
//! 1. The catalog notes which states the bucket keeps. From then on the decision stands.
//! 2. Each replica set logs `close`, and takes no more rows.
//! 3. Each replica flushes, and compacts its files to thin ones.

use std::collections::HashMap;
use std::sync::Arc;

use chrono::{NaiveDate, NaiveTime};
use meta::{Bucket, Catalog, Command, Database, ExpiringRows, Expiry, ReplicaSet, Schedule, View};
use model::time::{DAY_NS, Span};
use model::windows::{KeptStates, window_of};
use model::{DatabaseId, TableSchema, TimeRange, VnodeId};
use parking_lot::Mutex;

use crate::Cluster;
use crate::change_log::check_writable;
use crate::change_log::expiry::{admit, note_hold};
use crate::error::{Error, Result};
use crate::maintenance::agenda::Agenda;
use crate::replicas::waits::APPLY_TIMEOUT;

/// The vnodes of this node that were found thin since it started, with the states they keep.
#[derive(Debug, Default)]
pub(crate) struct ThinVnodes(Mutex<HashMap<VnodeId, KeptStates>>);

impl ThinVnodes {
    /// Returns whether a vnode is known to have no rows.
    pub(crate) fn has(&self, vnode: VnodeId) -> bool {
        self.0.lock().contains_key(&vnode)
    }

    /// Forgets a vnode that has left this node.
    pub(super) fn forget(&self, vnode: VnodeId) {
        self.0.lock().remove(&vnode);
    }
}

/// How far the expiry of a database has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// No bucket waits.
    Done,
    /// A view is about to seal a bucket.
    AwaitsView,
    /// A bucket waits for a reader, a copy or a view that fails.
    Held,
}

impl Cluster {
    /// Has the catalog drop or downsample the buckets of a database whose time is over. Those within the grace
    /// period of a shortened TTL stay, unless they take space on this node and its disk is filling.
    pub(crate) async fn expire_buckets(&self, database: DatabaseId) -> Result<()> {
        let catalog = self.meta.catalog();
        match catalog.database_by_id(database).and_then(|found| found.options.max_size_bytes) {
            Some(_) => self.size_limits.request_round(database),
            None => _ = self.expire_noting(database, None).await?,
        }
        Ok(())
    }

    /// Does that at once. The ledger gets the reason `excess` unless a bucket is held.
    pub(super) async fn expire_noting(
        &self,
        database: DatabaseId,
        excess: Option<String>,
    ) -> Result<Progress> {
        self.expire(database, &|bucket| takes_scarce_space(self, bucket), excess).await
    }

    async fn expire(
        &self,
        database: DatabaseId,
        ends_grace: &(dyn Fn(&Bucket) -> bool + Sync),
        excess: Option<String>,
    ) -> Result<Progress> {
        let (catalog, now) = (self.meta.catalog(), self.old_by_ns());
        let Some(found) = catalog.database_by_id(database) else { return Ok(Progress::Done) };
        let old = TimeRange { min: i64::MIN, max: found.ttl_start(now) };
        let mut progress = Progress::Done;
        // What holds a bucket holds the later ones too.
        let (mut hold, mut is_unread) = (None, false);
        for bucket in catalog.buckets(database, old) {
            let Some(expiry) = catalog.expiry(&bucket, now) else { continue };
            if found.is_recoverable(&bucket, now) && !ends_grace(&bucket) {
                continue;
            }
            if bucket.thin.is_none() && may_have_kept_history(&catalog, &bucket, now) {
                continue;
            }
            let rows = ExpiringRows { database, table: None, before_ns: bucket.times.max + 1 };
            let needs_space = takes_scarce_space(self, &bucket);
            if bucket.thin.is_none() {
                hold = hold.or_else(|| awaited_copy(&catalog, found, &bucket));
                if let Some(reason) = hold.take_if(|_| needs_space) {
                    tracing::warn!(%database, reason, "the disk is filling, so a bucket expires");
                }
                // Not even a filling disk ends this wait, because the view has no other copy.
                if hold.is_none() {
                    (hold, progress) = awaited_view(&catalog, found, &bucket);
                }
                if hold.is_none() {
                    hold = Box::pin(admit(self, &self.catalog(), rows, needs_space)).await?;
                }
                if hold.is_some() {
                    continue;
                }
            }
            tracing::info!(%database, bucket = %bucket.id, ?expiry, "bucket expired");
            self.meta.submit(&Command::ExpireBucket { bucket: bucket.id, now }).await?;
            is_unread |= expiry == Expiry::Drop && self.catalog().bucket(bucket.id).is_some();
        }
        let unread = "the changes of a bucket are not read yet: SHOW READERS tells by which reader";
        let hold = hold.or_else(|| is_unread.then(|| unread.to_owned()));
        if hold.is_some() && progress == Progress::Done {
            progress = Progress::Held;
        }
        Box::pin(note_hold(self, database, None, hold.or(excess))).await.map(|()| progress)
    }

    /// Closes all replicas of the buckets of a database that are due for downsampling, so that a compaction makes them thin.
    /// The caller asks for space, so no grace period protects a bucket.
    pub(crate) async fn close_expired(&self, database: DatabaseId) -> Result<()> {
        let catalog = self.meta.catalog();
        if catalog.is_read_only() {
            return Ok(());
        }
        let is_downsampled =
            !catalog.retained(database).is_empty() || catalog.has_thin_buckets(database);
        let is_in_grace = catalog
            .database_by_id(database)
            .is_some_and(|found| found.recoverable_ttl(self.old_by_ns()) > found.options.ttl);
        if (is_downsampled || is_in_grace) && !self.clock_in_doubt() {
            self.expire(database, &|_| true, None).await?;
        }
        for bucket in self.meta.catalog().buckets(database, TimeRange::ALL) {
            let Some(kept) = &bucket.thin else { continue };
            for set in &bucket.replica_sets {
                let closed = Box::pin(async {
                    let index = self.close((&bucket, set), kept).await?;
                    self.wait_for_all((&bucket, set), index).await
                });
                self.skip_if_dropped(bucket.id, closed).await?;
            }
        }
        Ok(())
    }

    /// Makes this node's vnodes of downsampled buckets thin. After a start, each is opened once to see whether it is.
    /// A database stays due until all of them are.
    pub(super) async fn thin_vnodes(&self, agenda: &mut Agenda<DatabaseId, ()>) {
        let catalog = self.meta.catalog();
        agenda.follow(&catalog, ());
        for database in agenda.due(()) {
            if self.thin_buckets(&catalog.buckets(database, TimeRange::ALL)).await {
                agenda.set(database, None);
            }
        }
    }

    /// Does that for some buckets. Returns whether nothing is left to do.
    pub(super) async fn thin_buckets(&self, buckets: &[Arc<Bucket>]) -> bool {
        let mut is_done = true;
        for bucket in buckets {
            is_done &= self.thin_bucket(bucket).await;
        }
        is_done
    }

    async fn thin_bucket(&self, bucket: &Bucket) -> bool {
        let mut is_done = true;
        for set in &bucket.replica_sets {
            let here = set.vnodes.iter().find(|place| place.node == self.config.node);
            let (Some(kept), Some(place)) = (&bucket.thin, here) else { continue };
            if !place.state.counts() || self.thin.0.lock().get(&place.id) == Some(kept) {
                continue;
            }
            match Box::pin(self.thin_vnode((bucket, set), kept)).await {
                Err(Error::ReadOnly) => is_done = false,
                Ok(()) => drop(self.thin.0.lock().insert(place.id, kept.clone())),
                Err(error) => {
                    tracing::warn!(vnode = %place.id, %error, "downsampling is put off");
                    is_done = false;
                }
            }
        }
        is_done
    }

    async fn thin_vnode(
        &self,
        (bucket, set): (&Bucket, &ReplicaSet),
        kept: &KeptStates,
    ) -> Result<()> {
        let hosted = self.vnode(bucket, set).await?;
        if hosted.replica.vnode.kept_states().as_deref() != Some(kept) {
            // A standby closes where the log of its primary does.
            check_writable(&self.meta.catalog())?;
            let index = self.close((bucket, set), kept).await?;
            hosted.group.wait_for_applied(index, APPLY_TIMEOUT).await?;
        }
        self.compact_whole(&hosted).await
    }

    /// Returns the index of the command. Repeating it is harmless, also with states that were dropped since.
    async fn close(&self, set: (&Bucket, &ReplicaSet), kept: &KeptStates) -> Result<u64> {
        let id = self.vnodes.next_write(set.1.id);
        Box::pin(self.propose(set, tskv::encode_close(id, self.clock.now_ns(), kept))).await
    }
}

/// Returns the age up to which a table outlives the TTL, because it is the history of a view with a `ttl`.
pub fn history_age(catalog: &Catalog, table: &TableSchema) -> Option<Span> {
    let age = catalog.view_kept_in(table)?.materialized.as_ref()?.ttl?;
    catalog.database_by_id(table.database)?.is_outlived_by(age).then_some(age)
}

/// Returns whether a bucket must stay for such a history. A history does not grow, so later buckets expire.
fn may_have_kept_history(catalog: &Catalog, bucket: &Bucket, now: i64) -> bool {
    let kept_times = |view: &View| {
        let history = catalog.history_of(view)?;
        let min = match history_age(catalog, history)? {
            Span::Ns(age) => now.saturating_sub(age),
            Span::Infinite => i64::MIN,
        };
        let until = history
            .hypertable()?
            .options
            .get(View::STORED_UNTIL)
            .filter(|until| !until.is_empty())?;
        let day = NaiveDate::parse_and_remainder(until, "%Y-%m-%d").ok();
        let day_ns =
            day.and_then(|(day, _)| day.and_time(NaiveTime::MIN).and_utc().timestamp_nanos_opt());
        // That day has ended by then in any zone.
        Some(TimeRange { min, max: day_ns.map_or(i64::MAX, |day| day.saturating_add(2 * DAY_NS)) })
    };
    let mut kept = catalog.views(bucket.database).filter_map(|view| kept_times(view));
    kept.any(|times| !times.intersect(&bucket.times).is_empty())
}

/// Returns which copy must still read a bucket past the TTL: that of a job, or one in Iceberg.
fn awaited_copy(catalog: &Catalog, database: &Database, bucket: &Bucket) -> Option<String> {
    if let Some(job) = catalog.jobs().find(|job| job.database == database.id) {
        return Some(format!("job {} is copying table \"{}\"", job.id, job.table));
    }
    // A database with MAX_SIZE has no copy that keeps expired rows.
    let Span::Ns(ttl_ns) = database.options.ttl else { return None };
    // From then on its days took no rows, so any later run has seen all of them.
    let closed_ns = window_of(bucket.times.max, DAY_NS).max.saturating_add(ttl_ns);
    let closed_ns = Some(closed_ns).max(database.ttl_grace.map(|grace| grace.began_ns()));
    let is_behind = |copy: &Schedule| copy.progress.succeeded <= closed_ns;
    let copy = catalog.keeping_copies(database).into_iter().find(|copy| is_behind(copy))?;
    Some(format!("schedule \"{}\" has not copied the rows", copy.definition.name))
}

/// Returns which materialized view must still seal a bucket, and why it fails if that is noted.
fn awaited_view(
    catalog: &Catalog,
    database: &Database,
    bucket: &Bucket,
) -> (Option<String>, Progress) {
    let Some(view) = catalog.unsealed_views(bucket).next() else { return (None, Progress::Done) };
    let reason = view.unsealed_reason();
    let noted = database.expired.hold(None).map(|hold| &hold.reason);
    match noted.filter(|noted| noted.starts_with(&reason) && **noted != reason) {
        Some(failure) => (Some(failure.clone()), Progress::Held),
        None => (Some(reason), Progress::AwaitsView),
    }
}

/// Returns whether a bucket is on this node, and its disk is filling.
fn takes_scarce_space(cluster: &Cluster, bucket: &Bucket) -> bool {
    let mut places = bucket.replica_sets.iter().flat_map(|set| &set.vnodes);
    places.any(|place| place.node == cluster.config.node) && cluster.space.is_filling()
}

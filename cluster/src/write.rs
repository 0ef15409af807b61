//! The write path below the query layer: make buckets, wait for memory, split, propose.
//!
//! - `router`: which bucket and shard each row of a batch belongs to
//! - `queues`, `groups`: small writes that share a command
//! - `messages`, `host`: the requests to a leader, and what the leader does with them
//! - `hand_off`: writes that no majority could take
//! - `quotas`: a tenant's limits on disk, buckets and series, before anything is created
//! - `series_limit`: how many series a tenant may have
//! - `schema_check`: rows checked against a definition that became stricter
//! - `stamps`: rows checked against a drop that would hide them

pub(crate) mod groups;
pub(crate) mod hand_off;
mod host;
pub(crate) mod messages;
pub mod queues;
pub mod quotas;
pub(crate) mod router;
pub(crate) mod schema_check;
pub(crate) mod series_limit;
pub(crate) mod stamps;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use meta::{Bucket, Catalog, Command, ReplicaSet, VnodePlace};
use model::points::array_bytes;
use model::{BucketId, DatabaseId, Points, ReplicaSetId, TableId, TableSchema};
use replication::transport::copy_in_place;
use tskv::wal::WAL_ENTRY_BYTES_MAX;
use tskv::{Outcome, encode_write};

use crate::Cluster;
use crate::change_log::check_writable;
use crate::error::{Error, Result};
use crate::replicas::leader::Search;
use crate::replicas::versions::Stamp;
use crate::replicas::vnodes::HostedVnode;
use crate::replicas::waits::APPLY_TIMEOUT;
use crate::rpc::{Response, done, not_answered};
use crate::write::messages::{ProposeOptions, WriteRequest};
use crate::write::router::{Part, missing_bucket, split};
use crate::write::schema_check::{OUTDATED, check_rows};

/// How long a writer waits for memory before it is told.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(60);

/// How often the rows of one write may be refused because their bucket ends.
const ENDS_MAX: u32 = 4;

/// What a write waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// It is durable with the member that leads. It is not seen yet, and is lost where that member is lost,
    /// or another leads, before others have it.
    One,
    /// It is durable with a majority of the members, and seen.
    #[default]
    Quorum,
    /// Every member has applied it.
    All,
    /// It is durable with a majority; or, where none can be had, with the node that was asked to write, which
    /// delivers it later. It is not seen before.
    Any,
}

/// The rows of one command: for one replica set, of tables with a key or of tables without.
#[derive(Debug)]
struct SetWrite {
    bucket: Arc<Bucket>,
    replica_set: ReplicaSet,
    keyless: bool,
    batches: Vec<Points>,
    made_for: Arc<[Arc<TableSchema>]>,
    /// Whether they are those of several statements.
    is_group: bool,
}

impl SetWrite {
    fn unconfirmed(&self, cause: String) -> Error {
        Error::unconfirmed(format!("bucket {}", self.bucket.id), cause)
    }
}

impl Cluster {
    /// Stores a batch: every row is as durable as asked for when this returns.
    ///
    /// # Errors
    /// `Partial` where some replica sets took their rows and others may not have; repeating is
    /// harmless where the table has a key. Other errors: nothing was stored.
    pub fn write(
        self: &Arc<Self>,
        database: DatabaseId,
        points: Points,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<()>> {
        self.write_tables(database, vec![points], consistency)
    }

    /// Stores batches of several tables, in their order, with one log entry for each replica set.
    ///
    /// # Errors
    /// As [`Cluster::write`].
    pub fn write_tables(
        self: &Arc<Self>,
        database: DatabaseId,
        batches: Vec<Points>,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<()>> {
        self.write_for(database, (batches, Arc::default()), consistency)
    }

    /// Like [`Cluster::write_tables`], for batches that meet the constraints of these definitions of their tables.
    ///
    /// # Errors
    /// Also `Altered`, if they do not meet a constraint that was added since.
    pub fn write_for(
        self: &Arc<Self>,
        database: DatabaseId,
        (batches, made_for): (Vec<Points>, Arc<[Arc<TableSchema>]>),
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let (parts, replaceable) = self.check_and_place(database, batches, &made_for).await?;
            let count = parts.len();
            let refused = self.write_parts(parts, consistency).await?;
            let Some(bucket) = refused.first().map(|part| part.bucket.id) else {
                return self.check_not_replaced(&replaceable).await;
            };
            let some_are_in = refused.len() < count;
            match Box::pin(self.write_again(database, refused, consistency)).await {
                Err(error) if some_are_in && !matches!(error, Error::Partial { .. }) => {
                    Err(error.of_parts(format!("bucket {bucket}")))
                }
                Err(error) => Err(error),
                Ok(()) => self.check_not_replaced(&replaceable).await,
            }
        })
    }

    /// Like [`Cluster::write_for`], but stores rows only if they are one command. Otherwise it returns them, as it does
    /// if their bucket has ended meanwhile.
    ///
    /// # Errors
    /// As [`Cluster::write_for`].
    pub fn write_whole(
        self: &Arc<Self>,
        database: DatabaseId,
        (batches, made_for): (Vec<Points>, Arc<[Arc<TableSchema>]>),
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<Vec<Points>>> {
        Box::pin(async move {
            let (mut parts, replaceable) =
                self.check_and_place(database, batches, &made_for).await?;
            if parts.len() == 1 {
                parts = self.write_parts(parts, consistency).await?;
            }
            if parts.is_empty() {
                self.check_not_replaced(&replaceable).await?;
            }
            Ok(parts.iter().flat_map(|part| part.batches.clone()).collect())
        })
    }

    /// Returns the parts of a write, and those of its tables that can be replaced meanwhile.
    async fn check_and_place(
        &self,
        database: DatabaseId,
        batches: Vec<Points>,
        made_for: &Arc<[Arc<TableSchema>]>,
    ) -> Result<(Vec<Arc<SetWrite>>, Vec<TableId>)> {
        check_writable(&self.meta.catalog())?;
        check_rows(&self.meta.catalog(), made_for, &batches)?;
        let replaceable =
            batches.iter().filter(|rows| self.is_replaceable(rows.table, rows.keyless));
        let replaceable: Vec<_> = replaceable.map(|points| points.table).collect();
        quotas::check_new_buckets(self, database, &batches).await?;
        let parts = self.place_all(database, batches, made_for).await?;
        // Other nodes must know the buckets and columns of rows that are acknowledged.
        self.meta.publish().await;
        Ok((parts, replaceable))
    }

    /// Makes the buckets that rows need, so that their replica sets can be locked. One that is about to end is waited for.
    ///
    /// # Errors
    /// Buckets that cannot be made.
    pub async fn settle_buckets(&self, database: DatabaseId, rows: &[Points]) -> Result<()> {
        quotas::check_new_buckets(self, database, rows).await?;
        for points in rows {
            let times = points.time_range();
            loop {
                let catalog = self.make_missing(database, points).await?;
                let mut buckets = catalog.buckets(database, times).into_iter();
                let is_ending =
                    |bucket: &Arc<Bucket>| bucket.ending.is_some_and(|until| until < times.max);
                let Some(ending) = buckets.find(is_ending) else { break };
                self.wait_for_end(&ending).await?;
            }
        }
        Ok(())
    }

    /// Returns the replica set of some rows, if they all belong to one that exists.
    pub fn only_replica_set(&self, database: DatabaseId, points: &Points) -> Option<ReplicaSetId> {
        let parts = split(&self.meta.catalog(), database, points.clone()).ok()?;
        let [only] = parts.as_slice() else { return None };
        Some(only.replica_set.id)
    }

    /// Writes parts to where they belong since their buckets have ended.
    async fn write_again(
        self: &Arc<Self>,
        database: DatabaseId,
        mut refused: Vec<Arc<SetWrite>>,
        consistency: Consistency,
    ) -> Result<()> {
        let mut ends = 0;
        while let Some(bucket) = refused.first().map(|part| part.bucket.id) {
            if ends == ENDS_MAX {
                return Err(Error::Ended { bucket });
            }
            ends += 1;
            let mut parts = Vec::new();
            for part in refused {
                self.wait_for_end(&part.bucket).await?;
                parts.extend(self.place_all(database, part.batches.clone(), &part.made_for).await?);
            }
            self.meta.publish().await;
            refused = self.write_parts(parts, consistency).await?;
        }
        Ok(())
    }

    /// Writes parts of a batch. Returns those that were refused, for their bucket has ended.
    async fn write_parts(
        self: &Arc<Self>,
        mut parts: Vec<Arc<SetWrite>>,
        consistency: Consistency,
    ) -> Result<Vec<Arc<SetWrite>>> {
        if parts.len() == 1
            && let Some(part) = parts.pop()
        {
            return match self.write_in_group(&part, consistency).await {
                Ok(()) => Ok(Vec::new()),
                Err(error) if self.was_ended(&part, &error) => Ok(vec![part]),
                Err(error) => Err(error),
            };
        }
        let turns = Arc::new(tokio::sync::Semaphore::new(self.vnodes.budget.written_at_once()));
        let writes = parts.into_iter().map(|part| {
            let (cluster, turns) = (Arc::clone(self), Arc::clone(&turns));
            tokio::spawn(async move {
                let _turn = turns.acquire().await;
                let outcome = cluster.write_in_group(&part, consistency).await;
                (part, outcome)
            })
        });
        let writes: Vec<_> = writes.collect();
        let count = writes.len();
        let (mut refused, mut failed) = (Vec::new(), Vec::new());
        for write in writes {
            match write.await.map_err(Error::internal)? {
                (_, Ok(())) => {}
                (part, Err(error)) if self.was_ended(&part, &error) => refused.push(part),
                (part, Err(error)) => failed.push((part.bucket.id, error)),
            }
        }
        let mut buckets: Vec<String> =
            failed.iter().map(|(bucket, _)| bucket.to_string()).collect();
        let parts = failed.len();
        buckets.dedup();
        let Some((_, first)) = failed.into_iter().next() else { return Ok(refused) };
        let parts = format!("bucket {} ({} of {count} parts)", buckets.join(", "), parts);
        Err(first.of_parts(parts))
    }

    /// Returns whether a part was not taken because its bucket has ended, or is gone.
    fn was_ended(&self, part: &SetWrite, error: &Error) -> bool {
        matches!(error, Error::Ended { .. }) || self.meta.catalog().bucket(part.bucket.id).is_none()
    }

    /// Splits batches, and joins what goes to one replica set.
    async fn place_all(
        &self,
        database: DatabaseId,
        batches: Vec<Points>,
        made_for: &Arc<[Arc<TableSchema>]>,
    ) -> Result<Vec<Arc<SetWrite>>> {
        let mut writes = BTreeMap::new();
        for points in batches.into_iter().filter(|points| points.rows() > 0) {
            for Part { bucket, replica_set, points } in self.place(database, points).await? {
                let keyless = points.keyless;
                let write = writes.entry((replica_set.id, keyless));
                let (made_for, batches) = (Arc::clone(made_for), Vec::new());
                let empty =
                    SetWrite { bucket, replica_set, keyless, batches, made_for, is_group: false };
                write.or_insert(empty).batches.push(points);
            }
        }
        Ok(writes.into_values().map(Arc::new).collect())
    }

    /// Splits a batch, making the buckets it needs.
    async fn place(&self, database: DatabaseId, points: Points) -> Result<Vec<Part>> {
        let catalog = self.make_missing(database, &points).await?;
        split(&catalog, database, points)
    }

    /// Makes the buckets that a batch needs. Returns the catalog that has them all.
    pub(crate) async fn make_missing(
        &self,
        database: DatabaseId,
        points: &Points,
    ) -> Result<Arc<Catalog>> {
        loop {
            let catalog = self.meta.catalog();
            let Some(time) = missing_bucket(&catalog, database, &points.times) else {
                return Ok(catalog);
            };
            let (now, nodes) = (self.clock.now_ns(), Vec::new());
            self.meta.submit(&Command::CreateBucket { database, time, nodes, now }).await?;
        }
    }

    /// Makes the buckets that rows need, as far as the database may get them now. Returns how long to wait before it is
    /// called again; `None`: all are there.
    ///
    /// # Errors
    /// A database that has as many buckets as it may have.
    pub fn make_buckets<'a>(
        &'a self,
        database: DatabaseId,
        times: &'a [i64],
    ) -> BoxFuture<'a, Result<Option<Duration>>> {
        Box::pin(async move {
            if missing_bucket(&self.meta.catalog(), database, times).is_some() {
                quotas::check_buckets(self, database, &[times]).await?;
            }
            loop {
                let (catalog, now) = (self.meta.catalog(), self.clock.now_ns());
                let Some(time) = missing_bucket(&catalog, database, times) else {
                    return Ok(None);
                };
                let limited = catalog.database_by_id(database).filter(|it| !it.has_long_buckets());
                if let Some(pause) = limited.and_then(|it| meta::pause_before_bucket(it, now)) {
                    return Ok(Some(pause));
                }
                let create = Command::CreateBucket { database, time, nodes: Vec::new(), now };
                self.meta.submit(&create).await?;
            }
        })
    }

    /// Encodes rows under the next id of their replica set.
    fn write_command(&self, set: ReplicaSetId, batches: &[Points]) -> Bytes {
        let id = self.vnodes.next_write(set);
        let fields = batches.iter().flat_map(|points| &points.fields);
        let bytes = fields.map(|field| array_bytes(&field.values)).sum();
        copy_in_place(bytes, || encode_write(id, self.clock.now_ns(), batches))
    }

    async fn write_part(&self, part: &SetWrite, consistency: Consistency) -> Result<()> {
        let command = self.write_command(part.replica_set.id, &part.batches);
        let set = (&*part.bucket, &part.replica_set);
        let check = || {
            let catalog = self.meta.catalog();
            check_rows(&catalog, &part.made_for, &part.batches)?;
            Ok::<_, Error>(part.made_for.first().map(|_| self.checked_version(&catalog)))
        };
        if consistency == Consistency::Any
            && self.write_or_hand_off(set, &part.batches, command.clone(), &check).await?
        {
            return Ok(());
        }
        let only_durable = consistency == Consistency::One;
        let options =
            ProposeOptions { only_durable, is_impatient: part.is_group, ..Default::default() };
        let proposed = self.propose_checked(set, &command, options, &check).await;
        let index = proposed.map_err(|error| match error {
            // Who repeats it would store such rows again.
            Error::Unanswered(first) if part.keyless => part.unconfirmed(first),
            error => error,
        })?;
        if consistency == Consistency::All {
            Box::pin(self.wait_for_all(set, index)).await?;
        }
        Ok(())
    }

    /// Proposes rows, which `check` compares with the catalog until the leader knows no newer one.
    async fn propose_checked(
        &self,
        set: (&Bucket, &ReplicaSet),
        command: &Bytes,
        mut options: ProposeOptions,
        check: &(dyn Fn() -> Result<Option<u64>> + Sync),
    ) -> Result<u64> {
        options.checked = check()?;
        Ok(self.propose_with(set, command, options, check).await?.index)
    }

    /// Waits until all members of a replica set have applied an index.
    pub(crate) async fn wait_for_all(
        &self,
        (bucket, set): (&Bucket, &ReplicaSet),
        index: u64,
    ) -> Result<()> {
        let members = set.vnodes.iter().filter(|place| place.state.counts());
        let applied = members.map(|place| async move {
            let applied = self.wait_for_one((bucket, set), place, index).await;
            applied.map_err(|error| {
                let parts =
                    format!("bucket {}, by a majority but not node {}", bucket.id, place.node);
                Error::unconfirmed(parts, error.to_string())
            })
        });
        join_all(applied).await.into_iter().collect()
    }

    async fn wait_for_one(
        &self,
        (bucket, set): (&Bucket, &ReplicaSet),
        place: &VnodePlace,
        index: u64,
    ) -> Result<()> {
        if place.node == self.config.node {
            let hosted = self.vnode(bucket, set).await?;
            return Ok(hosted.group.wait_for_applied(index, APPLY_TIMEOUT).await?);
        }
        let peers = self.peers.as_ref().ok_or_else(|| Error::internal("no other nodes"))?;
        let request = WriteRequest::Applied { vnode: place.id, index };
        let asked = peers.ask(place.node, &request, &[], APPLY_TIMEOUT).await;
        done(asked.map_err(|error| not_answered(&error))?.0)
    }

    /// Proposes a command where its replica set is led, and makes of its outcome what a writer is told.
    /// A repetition, after an answer that did not come, is known by its id and applied once.
    pub(crate) async fn propose(&self, set: (&Bucket, &ReplicaSet), command: Bytes) -> Result<u64> {
        Ok(self.propose_with(set, &command, ProposeOptions::default(), &|| Ok(None)).await?.index)
    }

    /// Does [`Self::propose`]. If the leader knows a newer catalog, this node gets it, and `recheck` must return the
    /// version that the command is then checked against.
    pub(crate) async fn propose_with(
        &self,
        (bucket, set): (&Bucket, &ReplicaSet),
        command: &Bytes,
        mut options: ProposeOptions,
        recheck: &(dyn Fn() -> Result<Option<u64>> + Sync),
    ) -> Result<AppliedEntry> {
        fits_an_entry(command)?;
        let mut search = Search::new(self, bucket, set);
        loop {
            let asked = &options;
            let here = |hosted: Arc<HostedVnode>| async move {
                let response =
                    self.propose_here(&hosted, bucket.id, asked, command.clone()).await?;
                Ok((response, Bytes::new()))
            };
            let request =
                |vnode| WriteRequest::Propose { vnode, bucket: bucket.id, options: asked.clone() };
            let (_, response, _) = self.ask_by(&mut search, request, command, here).await?;
            self.note_answer(&response);
            if !matches!(response, Response::Proposed { outcome: OUTDATED, .. }) {
                return applied(bucket.id, response);
            }
            Box::pin(self.follow_leaders_catalog()).await;
            options.checked = recheck().map_err(|error| search.refusal(error, command))?;
            search.restart();
        }
    }

    /// Wakes upkeep where a vnode, or all of them together, hold much in memory.
    pub(crate) fn flush_if_full(&self, hosted: &HostedVnode) {
        if hosted.replica.vnode.bytes_toward_flush() >= self.config.flush_bytes
            || self.gauge.bytes() >= self.config.memcache_bytes_max / 2
        {
            self.signals.flush_wanted();
        }
    }

    /// Holds the writer back while the memcaches are full: backpressure, not failure.
    pub(crate) async fn wait_for_memory(&self) -> Result<()> {
        let freed = async {
            loop {
                let flushed = self.signals.flushed();
                if self.gauge.bytes() < self.config.memcache_bytes_max {
                    return;
                }
                self.signals.flush_wanted();
                flushed.await;
            }
        };
        let waited = tokio::time::timeout(MEMORY_TIMEOUT, freed).await;
        waited.map_err(|_| Error::Overloaded { seconds: MEMORY_TIMEOUT.as_secs() })
    }
}

/// Refuses a command that an entry of the log cannot hold.
pub(crate) fn fits_an_entry(command: &[u8]) -> Result<()> {
    let bytes = command.len();
    if bytes > WAL_ENTRY_BYTES_MAX { Err(Error::TooLarge { bytes }) } else { Ok(()) }
}

/// The entry that has applied a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppliedEntry {
    pub(crate) index: u64,
    /// Only a `prepare` is told its stamp.
    pub(crate) stamp: Option<Stamp>,
}

/// Makes of a command's outcome what a writer is told.
pub(crate) fn applied<T: Debug>(bucket: BucketId, response: Response<T>) -> Result<AppliedEntry> {
    let Response::Proposed { outcome, index, stamp, .. } = response else {
        return Err(response.into_error());
    };
    match Outcome::from_code(outcome) {
        Some(Outcome::Applied | Outcome::AppliedBefore) => Ok(AppliedEntry { index, stamp }),
        Some(Outcome::Ended) => Err(Error::Ended { bucket }),
        Some(Outcome::ReadOnly) => Err(Error::ReadOnly),
        Some(Outcome::Busy) => Err(Error::Busy),
        Some(Outcome::ConditionFailed) => Err(Error::ConditionFailed),
        Some(Outcome::Closed) => Err(Error::Downsampled { bucket }),
        Some(Outcome::Unknown) | None => {
            Err(Error::unconfirmed(format!("bucket {bucket}"), "the outcome is unknown".to_owned()))
        }
    }
}

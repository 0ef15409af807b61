//! Compactions of this node's vnodes, by upkeep or on demand.
//!
//! A round gives each vnode one merge, and tenants take turns. It holds only the vnode whose turn
//! has come, so that the others can be closed or removed meanwhile.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{Bucket, VnodePlace};
use model::{DatabaseId, VnodeId};
use parking_lot::Mutex;
use replication::Purge;
use tokio::time::Instant;
use tskv::reclaim::{Step, Urgency};
use tskv::{CompactionRequest, Vnode};

use crate::Cluster;
use crate::error::{Error, Result};
use crate::maintenance::fair_rounds::{FairRound, TenantVnode};
use crate::maintenance::messages::{MaintenanceReply, MaintenanceRequest, VnodeFiles};
use crate::maintenance::turns::{Turn, Turns};
use crate::maintenance::{COLD, reclaim};
use crate::replicas::vnodes::{HostedVnode, backdate_use, idle};
use crate::rpc::{Response, done, not_answered};

/// A vnode whose compaction failed is left alone for so long.
const FAILURE_PAUSE: Duration = Duration::from_secs(300);

/// How long the compaction of a vnode on another node may take.
const COMPACT_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The largest merge that passes a long one.
const PASSING_BYTES_MAX: u64 = 128 << 20;
/// So many sleeping vnodes are opened for their compaction in one round.
const WOKEN_MAX: usize = 8;
/// A sleeping vnode with smaller files is not opened for that. It would cost more than all its reads gain.
const WOKEN_BYTES_MIN: u64 = 64 << 10;

/// What holds compactions together.
#[derive(Debug, Default)]
pub(crate) struct Compactions {
    pub(super) turns: Turns,
    /// The vnodes that were closed before their idle compaction, and when that is due.
    pub(super) deferred: Mutex<HashMap<VnodeId, Instant>>,
    /// The vnodes that were opened since the last survey of garbage.
    pub(super) opened: Mutex<HashSet<VnodeId>>,
    pub(super) failed: Mutex<HashMap<VnodeId, Instant>>,
    /// For each open vnode of a past bucket, the log index that it has applied, and since when.
    last_writes: Mutex<HashMap<VnodeId, (u64, Instant)>>,
}

impl Compactions {
    pub(crate) fn stop(&self) {
        self.turns.stop();
    }

    pub(crate) fn note_opened(&self, vnode: VnodeId) {
        self.opened.lock().insert(vnode);
        self.deferred.lock().remove(&vnode);
    }

    pub(crate) fn failed_count(&self) -> u32 {
        self.failed.lock().values().filter(|since| since.elapsed() < FAILURE_PAUSE).count() as u32
    }

    fn may_try(&self, vnode: VnodeId) -> bool {
        let mut failed = self.failed.lock();
        failed.retain(|_, since| since.elapsed() < FAILURE_PAUSE);
        !failed.contains_key(&vnode)
    }
}

/// Readies the catalog for a rewrite of files. Returns false if dropped tables must stay for now.
pub(super) async fn prepare_rewrite(cluster: &Cluster, vnode: &Vnode) -> bool {
    let flushed = vnode.flushed().map_or(0, |flushed| flushed.applied);
    let holds_dropped = vnode.holds_dropped_tables();
    let is_current = holds_dropped && cluster.meta.catch_up().await;
    vnode.trust_catalog_until(if is_current { flushed } else { 0 });
    is_current || !holds_dropped
}

/// Brings the deletes in memory to files, where a rewrite sees them.
pub(super) async fn flush_for_rewrite(cluster: &Cluster, hosted: &HostedVnode) -> Result<()> {
    let _flushing = cluster.space.flushing.lock().await;
    cluster.make_room();
    let vnode = &hosted.replica.vnode;
    tskv::reclaim::release_unread_images(vnode);
    let bytes = vnode.memcache_bytes();
    // A closed vnode becomes thin only after the flush of its `close`.
    if bytes > 0 || vnode.kept_states().is_some() {
        cluster.check_room_to_flush(vnode.id(), bytes)?;
        hosted.group.snapshot(Purge::Replicated).await?;
    }
    Ok(())
}

/// Gives each open vnode the merge that it needs, and some sleeping ones their deferred merge.
pub(super) async fn compact_due(cluster: Arc<Cluster>) {
    let (compactions, now) = (&cluster.compactions, Instant::now());
    let deferred: Vec<_> =
        compactions.deferred.lock().extract_if(|_, due| *due <= now).take(WOKEN_MAX).collect();
    for (id, _) in deferred {
        if !compactions.turns.is_stopped() && cluster.vnodes.open_one(id).await.is_none() {
            cluster.before_opening(id).await;
            let turn = compactions.turns.take(id).await;
            match cluster.vnode_by_id(id).await {
                Ok(hosted) => {
                    backdate_use(&hosted, COLD);
                    compact_if_due(&cluster, &hosted, idle_request(&cluster, id), turn).await;
                }
                Err(error) => {
                    tracing::debug!(vnode = %id, %error, "not compacted")
                }
            }
        }
    }
    let finished = finished_vnodes(&cluster);
    let request_for = |hosted: &HostedVnode| match idle(hosted) >= COLD {
        true => idle_request(&cluster, hosted.replica.vnode.id()),
        false if finished.contains(&hosted.replica.vnode.id()) => CompactionRequest::Past,
        false => CompactionRequest::Due,
    };
    let list = || open_vnodes(&cluster, |hosted| is_due(&cluster, hosted, request_for(hosted)));
    let mut round = FairRound::new(list());
    while let Some(next) = round.next(list) {
        let turn = compactions.turns.take(next.vnode).await;
        let began = Instant::now();
        if let Some(hosted) = cluster.vnodes.open_one(next.vnode).await {
            compact_if_due(&cluster, &hosted, request_for(&hosted), turn).await;
        }
        round.charge(next, began.elapsed());
    }
}

/// Returns the open vnodes of past buckets that have had no write for [`COLD`]. A dashboard that
/// keeps reading them would never let them become idle.
fn finished_vnodes(cluster: &Cluster) -> HashSet<VnodeId> {
    let mut last_writes = cluster.compactions.last_writes.lock();
    let before = std::mem::take(&mut *last_writes);
    for (_, hosted) in cluster.vnodes.open_now() {
        let vnode = &hosted.replica.vnode;
        if idle_request(cluster, vnode.id()) == CompactionRequest::Past {
            let applied = vnode.progress().map_or(0, |progress| progress.applied);
            let unchanged = before.get(&vnode.id()).filter(|(index, _)| *index == applied);
            last_writes.insert(vnode.id(), unchanged.copied().unwrap_or((applied, Instant::now())));
        }
    }
    last_writes
        .iter()
        .filter(|(_, (_, since))| since.elapsed() >= COLD)
        .map(|(id, _)| *id)
        .collect()
}

/// Merges the fresh files of other vnodes while a long rewrite runs.
pub(super) async fn pass_long_rewrite(cluster: Arc<Cluster>) {
    let (turns, request) = (&cluster.compactions.turns, CompactionRequest::Due);
    // The long one counts on the free space that it has found.
    if !turns.is_congested() || cluster.space.is_filling() {
        return;
    }
    let is_small = |hosted: &HostedVnode| {
        (1..=PASSING_BYTES_MAX).contains(&hosted.replica.vnode.bytes_to_rewrite(request))
    };
    let mut round = FairRound::new(open_vnodes(&cluster, is_small));
    while let Some(next) = round.next(|| open_vnodes(&cluster, is_small)) {
        let began = Instant::now();
        if let Some(hosted) = cluster.vnodes.open_one(next.vnode).await
            && let Some(turn) = turns.try_pass(next.vnode)
        {
            compact_if_due(&cluster, &hosted, request, turn).await;
        }
        round.charge(next, began.elapsed());
    }
}

/// Notes when a vnode that is about to close has to open again, to get its window states or to
/// become one run. After a restart, that waits until the vnode is used.
pub(crate) fn defer_idle_compaction(cluster: &Cluster, hosted: &HostedVnode) {
    let vnode = &hosted.replica.vnode;
    if vnode.size().file_bytes < WOKEN_BYTES_MIN {
        return;
    }
    let wait = if vnode.compaction_is_due(CompactionRequest::Idle) {
        Some(Duration::ZERO)
    } else {
        time_left(cluster, vnode.id()).filter(|_| vnode.compaction_is_due(CompactionRequest::Past))
    };
    if let Some(due) = wait.and_then(|wait| Instant::now().checked_add(wait + COLD)) {
        cluster.compactions.deferred.lock().insert(vnode.id(), due);
    }
}

/// Returns the time until the bucket of a vnode ends. That of ordinary tables never does.
fn time_left(cluster: &Cluster, vnode: VnodeId) -> Option<Duration> {
    let times = cluster.meta.catalog().replica_set_of(vnode)?.0.times;
    let left_ns = times.max.saturating_sub(cluster.clock.now_ns()).max(0);
    (!times.is_empty()).then(|| Duration::from_nanos(left_ns.unsigned_abs()))
}

fn idle_request(cluster: &Cluster, vnode: VnodeId) -> CompactionRequest {
    let has_passed = time_left(cluster, vnode).is_some_and(|left| left.is_zero());
    if has_passed { CompactionRequest::Past } else { CompactionRequest::Idle }
}

fn open_vnodes(cluster: &Cluster, is_wanted: impl Fn(&HostedVnode) -> bool) -> Vec<TenantVnode> {
    let catalog = cluster.meta.catalog();
    let wanted = cluster.vnodes.open_now().into_iter().filter(|(_, hosted)| is_wanted(hosted));
    wanted.map(|(member, _)| TenantVnode::new(&catalog, VnodeId(member))).collect()
}

fn is_due(cluster: &Cluster, hosted: &HostedVnode, request: CompactionRequest) -> bool {
    let vnode = &hosted.replica.vnode;
    !cluster.compactions.turns.is_stopped()
        && cluster.compactions.may_try(vnode.id())
        && vnode.compaction_is_due(request)
        && cluster.meta.catalog().replica_set_of(vnode.id()).is_some()
        && cluster.has_room_to_compact(vnode.bytes_to_rewrite(request))
}

async fn compact_if_due(
    cluster: &Cluster,
    hosted: &HostedVnode,
    request: CompactionRequest,
    turn: Arc<Turn>,
) {
    if is_due(cluster, hosted, request)
        && let Err(error) = cluster.compact_in_turn(hosted, request, turn).await
    {
        let vnode = hosted.replica.vnode.id().0;
        tracing::error!(vnode, %error, "compaction failed");
    }
}

impl Cluster {
    /// Compacts a vnode once. Returns whether there was something to do.
    pub(super) async fn compact_once(
        &self,
        hosted: &HostedVnode,
        wish: CompactionRequest,
    ) -> Result<bool> {
        let turn = self.compactions.turns.take(hosted.replica.vnode.id()).await;
        self.compact_in_turn(hosted, wish, turn).await
    }

    async fn compact_in_turn(
        &self,
        hosted: &HostedVnode,
        wish: CompactionRequest,
        turn: Arc<Turn>,
    ) -> Result<bool> {
        let vnode = Arc::clone(&hosted.replica.vnode);
        let id = vnode.id();
        if !prepare_rewrite(self, &vnode).await {
            // The rows stay, so the same compaction would be due again at once.
            self.compactions.failed.lock().insert(id, Instant::now());
        }
        let compacted = tokio::task::spawn_blocking(move || vnode.compact(wish, &turn.stop)).await;
        match compacted.map_err(Error::internal)? {
            Ok(report) => {
                if let Some(report) = &report {
                    tracing::debug!(vnode = %id, ?report, "compacted");
                }
                Ok(report.is_some())
            }
            Err(error) => {
                self.compactions.failed.lock().insert(id, Instant::now());
                Err(error.into())
            }
        }
    }

    /// Flushes and compacts the vnodes of a database, or one of them, to one sorted run each, on
    /// whatever nodes they are. Buckets of the database that are due for downsampling are downsampled.
    ///
    /// # Errors
    /// A damaged file, what the disk says; a node that does not answer.
    pub fn compact(
        &self,
        database: DatabaseId,
        only: Option<VnodeId>,
    ) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if only.is_none() {
                Box::pin(self.close_expired(database)).await?;
            }
            for bucket in self.meta.catalog().database_buckets(database) {
                let compacted = Box::pin(self.compact_bucket(&bucket, only));
                self.skip_if_dropped(bucket.id, compacted).await?;
            }
            Ok(())
        })
    }

    async fn compact_bucket(&self, bucket: &Bucket, only: Option<VnodeId>) -> Result<()> {
        for set in &bucket.replica_sets {
            let wanted = |place: &&VnodePlace| only.is_none_or(|only| only == place.id);
            for place in set.vnodes.iter().filter(wanted) {
                if place.node == self.config.node {
                    self.compact_whole(&*self.vnode(bucket, set).await?).await?;
                } else if let Some(peers) = &self.peers {
                    let request = MaintenanceRequest::Compact { vnode: place.id };
                    let asked = peers.ask(place.node, &request, &[], COMPACT_TIMEOUT).await;
                    done(asked.map_err(|error| not_answered(&error))?.0)?;
                }
            }
        }
        Ok(())
    }

    pub(crate) async fn compact_whole(&self, hosted: &HostedVnode) -> Result<()> {
        let tenant = TenantVnode::new(&self.meta.catalog(), hosted.replica.vnode.id()).tenant;
        let _first_of_tenant = self.compactions.turns.queue_demand(tenant).await;
        // Before the flush: on a full disk there is room for it once a compaction under way has removed its old files.
        let turn = self.compactions.turns.take(hosted.replica.vnode.id()).await;
        flush_for_rewrite(self, hosted).await?;
        let vnode = &hosted.replica.vnode;
        while !self.has_room_to_compact(vnode.bytes_to_rewrite(CompactionRequest::Whole)) {
            match reclaim::step(self, vnode, Urgency::Demanded, &turn).await? {
                Step::Made => {}
                Step::InUse => return Err(reclaim::in_use(vnode.id())),
                Step::Done => {
                    tracing::warn!(vnode = %vnode.id(), "files are not merged, because the disk has no room for a copy");
                    return Ok(());
                }
            }
        }
        self.compact_in_turn(hosted, CompactionRequest::Whole, turn).await.map(|_| ())
    }

    /// Returns what is known of the files of the vnodes open on all nodes. A node that does not answer
    /// is left out.
    pub fn vnode_files(&self) -> BoxFuture<'_, Vec<VnodeFiles>> {
        Box::pin(async move {
            let mut files = self.files_here().await;
            for response in self.ask_all(&MaintenanceRequest::Files).await {
                if let Response::Reply(MaintenanceReply::Files(more)) = response {
                    files.extend(more);
                }
            }
            files.sort_by_key(|one| one.vnode);
            files
        })
    }

    /// Returns what is known of the files of the vnodes open on this node.
    pub fn files_here(&self) -> BoxFuture<'_, Vec<VnodeFiles>> {
        Box::pin(async move {
            let catalog = self.meta.catalog();
            let open = self.vnodes.open_now();
            let files = open.iter().filter_map(|(member, hosted)| {
                let vnode = &hosted.replica.vnode;
                let totals = vnode.compaction_totals();
                let (flushed_bytes, compacted_bytes, compactions) = totals.get();
                let (bucket, _) = catalog.replica_set_of(VnodeId(*member))?;
                let state = if totals.running() {
                    "running"
                } else if vnode.compaction_is_due(CompactionRequest::Due) {
                    "due"
                } else {
                    "idle"
                };
                Some(VnodeFiles {
                    vnode: vnode.id(),
                    database: bucket.database,
                    size: vnode.size(),
                    flushed_bytes,
                    compacted_bytes,
                    compactions,
                    state: state.to_owned(),
                })
            });
            files.collect()
        })
    }
}

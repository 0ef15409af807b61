//! The replica sets of this node, opened on first need and closed when flushed and idle.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use meta::{Bucket, DatabaseOptions, ReplicaSet, VnodeState};
use model::{NodeId, ReplicaSetId, TenantId, VnodeId};
use parking_lot::Mutex;
use replication::RaftHost;
use replication::{EntryId, Group, GroupConfig, LogStore, Origin};
use tokio::time::Instant;
use tskv::reopening::Carryover;
use tskv::wal::VnodeLog;
use tskv::{Schemas, TableStatus, Vnode, VnodeConfig, WriteId};

use crate::backup::staging::Staged;
use crate::census::vnodes::SizeCache;
use crate::error::{Error, Result};
use crate::health::Health;
use crate::maintenance::deferred_sync;
use crate::replicas::change_queue::ChangeQueue;
use crate::replicas::copies::FetchPacer;
use crate::replicas::eviction::VnodeBudget;
use crate::replicas::replica_set::{VnodeLogStore, VnodeMachine};
use crate::replicas::restored::RestoredVnodes;
use crate::replicas::versions::{Versions, VnodeStamps};
use crate::{Cluster, ClusterConfig};

/// How long a node that stood still is asked after others.
const DOUBT_TIME: Duration = Duration::from_secs(5);

/// What is kept beside a vnode's group.
#[derive(Debug)]
pub(crate) struct OpenVnode {
    pub(crate) vnode: Arc<Vnode>,
    pub(crate) changes: Arc<ChangeQueue>,
    pub(crate) stamps: Arc<VnodeStamps>,
    /// What all that was acknowledged had at a moment, of others too.
    pub(crate) fresh: Mutex<Option<(Instant, u64)>>,
    last_use: Mutex<LastUse>,
    _ticket: Arc<()>,
}

impl OpenVnode {
    /// Returns whether no lock, prepared transaction or blocking work would outlive this opening.
    pub(super) fn may_close(&self) -> bool {
        // The state machine holds the vnode too.
        Arc::strong_count(&self.vnode) <= 2
            && Arc::strong_count(&self.changes) == 1
            && self.vnode.prepared(Duration::ZERO).is_empty()
    }
}

/// When a vnode was used last, and what it had applied then.
#[derive(Debug)]
struct LastUse {
    at: Instant,
    applied: Option<u64>,
}

pub(crate) type HostedVnode = replication::Hosted<OpenVnode>;

/// The open vnodes of this node.
#[derive(Debug)]
pub(crate) struct Vnodes {
    host: RaftHost<OpenVnode>,
    session: u64,
    /// Last sequence used, by replica set; it outlives the group's being closed.
    sequences: Mutex<HashMap<ReplicaSetId, Arc<AtomicU64>>>,
    /// Nodes that stood still when they were asked, and since when.
    doubted: Mutex<HashMap<NodeId, Instant>>,
    /// Who led a replica set when it was asked last.
    leaders: Mutex<HashMap<ReplicaSetId, NodeId>>,
    /// The nodes whose heartbeats the catalog's leader has had lately.
    living: Mutex<Vec<NodeId>>,
    pacer: Arc<FetchPacer>,
    health: Arc<Health>,
    pub(crate) restored: RestoredVnodes,
    pub(crate) sizes: SizeCache,
    pub(crate) budget: Arc<VnodeBudget>,
}

impl Vnodes {
    pub(crate) fn new(
        session: u64,
        groups: GroupConfig,
        config: &ClusterConfig,
        health: Arc<Health>,
    ) -> Self {
        let host = RaftHost::new(groups);
        Self {
            host,
            session,
            sequences: Mutex::default(),
            doubted: Mutex::default(),
            leaders: Mutex::default(),
            living: Mutex::default(),
            pacer: Arc::new(FetchPacer::new(config.copies)),
            budget: Arc::new(VnodeBudget::new(config.open)),
            sizes: SizeCache::default(),
            health,
            restored: RestoredVnodes::default(),
        }
    }

    /// Returns the number of this node's session of writers.
    pub(crate) fn session(&self) -> u64 {
        self.session
    }

    /// Has others asked before a node for a while.
    pub(crate) fn doubt(&self, node: NodeId) {
        self.doubted.lock().insert(node, Instant::now());
    }

    pub(crate) fn is_suspected(&self, node: NodeId) -> bool {
        self.is_doubted(node) || self.health.is_out_of_service(node)
    }

    fn is_doubted(&self, node: NodeId) -> bool {
        let mut doubted = self.doubted.lock();
        doubted.retain(|_, since| since.elapsed() < DOUBT_TIME);
        doubted.contains_key(&node)
    }

    pub(crate) fn note_living(&self, nodes: Vec<NodeId>) {
        *self.living.lock() = nodes;
    }

    pub(crate) fn is_living(&self, node: NodeId) -> bool {
        !self.is_doubted(node) && self.living.lock().contains(&node)
    }

    pub(crate) fn leader_hint(&self, set: ReplicaSetId) -> Option<NodeId> {
        self.leaders.lock().get(&set).copied()
    }

    pub(crate) fn note_leader(&self, set: ReplicaSetId, node: NodeId) {
        self.leaders.lock().insert(set, node);
    }

    pub(crate) fn forget_leader(&self, set: ReplicaSetId) {
        self.leaders.lock().remove(&set);
    }

    /// Returns the id of the next write to a replica set.
    pub(crate) fn next_write(&self, set: ReplicaSetId) -> WriteId {
        let counter = Arc::clone(self.sequences.lock().entry(set).or_default());
        WriteId { session: self.session, sequence: counter.fetch_add(1, Ordering::Relaxed) + 1 }
    }

    pub(crate) fn open_now(&self) -> Vec<(u64, Arc<HostedVnode>)> {
        self.host.open_groups()
    }

    /// Returns the vnodes that do not open, for a file of theirs is damaged.
    pub(crate) fn damaged(&self) -> Vec<u64> {
        self.host.damaged()
    }

    /// Returns a vnode that is open.
    pub(crate) async fn open_one(&self, vnode: VnodeId) -> Option<Arc<HostedVnode>> {
        self.host.open_group(vnode.0).await
    }

    /// Closes a vnode unless somebody holds it.
    pub(crate) async fn close(&self, vnode: VnodeId) -> bool {
        self.host.close(vnode.0).await
    }

    /// Closes a vnode that will open again, unless it is in use.
    pub(super) async fn close_unused(&self, vnode: VnodeId) -> bool {
        let may_close = |open: &OpenVnode| {
            self.budget.keep_carryover(&open.vnode);
            open.may_close()
        };
        self.host.close_if(vnode.0, may_close).await
    }

    pub(crate) async fn discard_failed(&self, member: u64) {
        self.host.discard_failed(member).await;
    }

    /// Forgets a replica set that was dropped; never one that lives, whose sequences would begin anew.
    pub(crate) fn forget(&self, set: ReplicaSetId) {
        self.sequences.lock().remove(&set);
        self.leaders.lock().remove(&set);
    }

    pub(crate) async fn close_all(&self) {
        for member in self.host.members() {
            if !self.host.close(member).await {
                tracing::warn!(vnode = member, "still in use while the node stops");
            }
        }
    }
}

/// Returns how long nobody used a vnode: nobody of this node, and nobody wrote to it. Heartbeats are no use.
pub(crate) fn idle(hosted: &HostedVnode) -> Duration {
    let applied = hosted.group.status().applied;
    let mut last = hosted.replica.last_use.lock();
    if last.applied != applied {
        *last = LastUse { at: Instant::now(), applied };
    }
    last.at.elapsed()
}

/// Notes that a vnode is used.
pub(crate) fn use_now(hosted: &HostedVnode) {
    hosted.replica.last_use.lock().at = Instant::now();
}

/// Lets a vnode count as unused for `idle`, until it is used again.
pub(crate) fn backdate_use(hosted: &HostedVnode, idle: Duration) {
    if let Some(at) = Instant::now().checked_sub(idle) {
        *hosted.replica.last_use.lock() = LastUse { at, applied: hosted.group.status().applied };
    }
}

impl Cluster {
    /// Returns this node's member of a replica set, opening it where it is not open and founding the
    /// group where nobody has.
    pub(crate) async fn vnode(
        &self,
        bucket: &Bucket,
        replica_set: &ReplicaSet,
    ) -> Result<Arc<HostedVnode>> {
        // Calls of other members do not wait: their leader has made room, and heartbeats are urgent.
        if self.vnodes.budget.is_full()
            && let Some(place) = replica_set.vnodes.iter().find(|place| place.node == self.node())
            && self.vnodes.open_one(place.id).await.is_none()
        {
            Box::pin(self.vnodes.budget.wait_for_room()).await;
        }
        let hosted = self.called_vnode(bucket, replica_set).await?;
        use_now(&hosted);
        hosted.group.found(&origin(replica_set, hosted.replica.vnode.id())).await?;
        Ok(hosted)
    }

    /// Returns this node's member of a replica set, as other members call it: they have founded the
    /// group.
    pub(crate) async fn called_vnode(
        &self,
        bucket: &Bucket,
        replica_set: &ReplicaSet,
    ) -> Result<Arc<HostedVnode>> {
        self.catalog_with(bucket.id)?;
        let here = replica_set.vnodes.iter().find(|place| place.node == self.config.node);
        let Some(place) = here else {
            let message = format!("replica set {} has no vnode on this node", replica_set.id);
            return Err(Error::Internal(message));
        };
        let id = place.id;
        let open = |config: GroupConfig| {
            let config = config.restored(self.vnodes.restored.witnesses(replica_set, id));
            let opening = self.opening(bucket, replica_set, id);
            let lost = self.lost_entries.contains(&id);
            let (gauges, set) = (self.records.clone(), replica_set.id);
            async move {
                if lost {
                    let message = format!("vnode {id} lost entries of its log: others rebuild it");
                    return Err(replication::Error::Damaged(message));
                }
                let hosted = opening.map_err(|error| stopped(&error))?.open(config).await?;
                gauges.watch(set, &hosted.replica.vnode);
                Ok(hosted)
            }
        };
        Ok(self.vnodes.host.get(id.0, open).await?)
    }

    pub(crate) fn folder(
        &self,
        bucket: &Bucket,
        set: &ReplicaSet,
        vnode: VnodeId,
    ) -> Result<PathBuf> {
        Ok(folder(
            &self.config,
            [
                u64::from(self.tenant_of(bucket)?.0),
                u64::from(bucket.database.0),
                u64::from(bucket.id.0),
                u64::from(set.id.0),
                vnode.0,
            ],
        ))
    }

    /// A statement may hold an older catalog: what was removed must not come to life again.
    fn tenant_of(&self, bucket: &Bucket) -> Result<TenantId> {
        let catalog = self.catalog_with(bucket.id)?;
        let database = catalog.database_by_id(bucket.database);
        database.map(|one| one.tenant).ok_or(Error::BucketDropped { bucket: bucket.id })
    }

    /// Returns all that the opening of a vnode needs.
    fn opening(&self, bucket: &Bucket, set: &ReplicaSet, id: VnodeId) -> Result<Opening> {
        self.compactions.note_opened(id);
        self.vnodes.sizes.forget(id);
        let options = self.options_of(id);
        let vnode = VnodeConfig {
            disk: Arc::clone(&self.disk),
            folder: self.folder(bucket, set, id)?,
            gauge: Arc::clone(&self.gauge),
            cache: Arc::clone(&self.series_cache),
            decoded: Arc::clone(&self.decoded_cache),
            footers: self.vnodes.budget.footers(),
            schemas: self.schemas(id),
            bases: self.config.bases.clone(),
            partitions: options
                .and_then(|options| options.memcache_partitions)
                .map_or(1, |count| count as usize),
            readers_max: options
                .and_then(|options| options.max_cache_readers)
                .map(|count| count as usize),
        };
        let (log, gives_images) =
            (deferred_sync::log_of(self, bucket.database, id), self.peers.is_some());
        Ok(Opening {
            pacer: Arc::clone(&self.vnodes.pacer),
            versions: (Arc::clone(&self.versions), self.tenant_of(bucket)?),
            id,
            vnode,
            log,
            origin: origin(set, id),
            gives_images,
            staged: Arc::clone(&self.staged),
            ticket: self.vnodes.budget.take_ticket(),
            carryover: self.vnodes.budget.take_carryover(id),
        })
    }

    /// Returns the options of a vnode's database.
    pub(crate) fn options_of(&self, vnode: VnodeId) -> Option<DatabaseOptions> {
        let catalog = self.meta.catalog();
        let (bucket, _) = catalog.replica_set_of(vnode)?;
        Some(catalog.database_by_id(bucket.database)?.options)
    }

    /// Returns what storage may ask of the catalog.
    pub(crate) fn schemas(&self, vnode: VnodeId) -> Schemas {
        let (meta, for_windows) = (self.meta.clone(), self.meta.clone());
        let versions = Arc::clone(&self.versions);
        let schemas = Schemas::new(move |table| {
            let catalog = meta.catalog();
            let is_former = || {
                let bucket = catalog.replica_set_of(vnode).map(|(bucket, _)| bucket);
                bucket.is_some_and(|bucket| catalog.keeps_former_table(bucket, table))
            };
            match catalog.table_by_id(table) {
                Some(schema) => TableStatus::Live(Arc::clone(schema)),
                None if catalog.table_was_dropped(table) && !is_former() => {
                    TableStatus::Dropped { catalog_version: catalog.version() }
                }
                None => TableStatus::Unknown,
            }
        });
        schemas
            .with_snapshots(move |table| versions.oldest_definition(table))
            .with_windows(move |table| for_windows.catalog().window_wishes(table))
    }
}

/// A vnode about to be opened.
struct Opening {
    id: VnodeId,
    vnode: VnodeConfig,
    log: VnodeLog,
    origin: Origin,
    gives_images: bool,
    staged: Arc<Staged>,
    ticket: Arc<()>,
    carryover: Option<Carryover>,
    pacer: Arc<FetchPacer>,
    versions: (Arc<Versions>, TenantId),
}

impl Opening {
    async fn open(self, config: GroupConfig) -> replication::Result<HostedVnode> {
        let Self { id, vnode, log, origin, gives_images, staged, pacer, ticket, carryover, .. } =
            self;
        let ((versions, tenant), store) = (self.versions, VnodeLogStore(log.clone()));
        let purged = log.purged().map_or(0, |(upto, _)| upto);
        let opened = tokio::task::spawn_blocking(move || {
            staged.take_over(id, &vnode.folder)?;
            let vnode = Vnode::open(vnode, id)?;
            vnode.check_covers(purged)?;
            if let Some(carryover) = carryover {
                carryover.restore(&vnode);
            }
            Ok::<_, tskv::Error>(vnode)
        });
        let vnode = opened.await.map_err(|error| stopped(&error))?.map_err(|error| {
            let damaged = error.kind() == model::ErrorKind::Corrupt;
            if damaged { replication::Error::Damaged(error.to_string()) } else { stopped(&error) }
        })?;
        let vnode = Arc::new(vnode);
        let last = store.last().map_err(|error| stopped(&error))?;
        let end = last.map(|entry| EntryId::of_entry(&entry)).transpose();
        let end = end.map_err(|error| stopped(&error))?.unwrap_or_default();
        let stamps = versions.of_vnode(id, tenant, end);
        versions.note_large_commit(&stamps, vnode.has_large_in_doubt());
        let machine = VnodeMachine::new(Arc::clone(&vnode), log, gives_images)
            .paced_by(pacer)
            .stamped_by(versions, Arc::clone(&stamps));
        let group = Group::open(&config, (id.0, &origin), store, Arc::new(machine)).await?;
        let last_use = Mutex::new(LastUse { at: Instant::now(), applied: None });
        let replica = OpenVnode {
            vnode,
            changes: Arc::default(),
            stamps,
            fresh: Mutex::default(),
            last_use,
            _ticket: ticket,
        };
        Ok(HostedVnode { group, replica })
    }
}

/// Returns how a vnode comes to be in its group, as the catalog tells.
fn origin(set: &ReplicaSet, vnode: VnodeId) -> Origin {
    let founders = set.vnodes.iter().filter(|place| place.state == VnodeState::Founder);
    let founders: BTreeMap<u64, NodeId> = founders.map(|place| (place.id.0, place.node)).collect();
    if founders.contains_key(&vnode.0) { Origin::Founded(founders) } else { Origin::Added }
}

fn stopped(error: &dyn std::fmt::Display) -> replication::Error {
    replication::Error::Stopped(error.to_string())
}

/// Returns the folder named by tenant, database, bucket, replica set and vnode.
pub(crate) fn folder(config: &ClusterConfig, ids: [u64; 5]) -> PathBuf {
    ids.iter().fold(config.data_dir.clone(), |path, id| path.join(id.to_string()))
}

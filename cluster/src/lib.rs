//! Places data and finds it: the only crate that knows both replication and storage.
//!
//! | module         | holds                                                        |
//! |----------------|--------------------------------------------------------------|
//! | `write`        | a batch on its way to its replica sets, with backpressure    |
//! | `read`         | the scans that a query needs, here and on other nodes        |
//! | `transaction`  | uncommitted changes, change locks, one- and two-phase commit |
//! | `replicas`     | Raft groups over vnodes: leaders, members, balance, repair   |
//! | `health`       | the disks and links of all nodes; leads leave a sick node    |
//! | `maintenance`  | flushes, compactions, expiry, disk space                     |
//! | `census`       | the sizes of tables and of data directories                  |
//! | `rpc`          | the framing and routing of all subsystems' requests          |
//! | `coordination` | locks of tables and keys, and messages between sessions      |
//! | `change_log`   | cuts of what was applied, and their readers                  |
//! | `backup`       | files pinned for a backup, and staged for a restore          |
//!
//! Invariant: it knows no SQL, and nothing above it knows where a row lies.

mod backup;
pub mod census;
mod change_log;
mod coordination;
mod error;
mod health;
mod maintenance;
mod read;
mod replicas;
mod rpc;
mod transaction;
mod write;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use meta::{Command, MetaClient, Reply};
use model::{Clock, NodeId, VnodeId};
use replication::transport::NodeNetwork;
use replication::{GroupConfig, Network, RaftService};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};
use tskv::disk::{Disk, FewOpen};
use tskv::wal::{Wal, WalConfig};
use tskv::{DecodedCache, MemcacheGauge, SeriesCache};

pub use backup::moment::Moment;
pub use backup::pins::{PinnedImage, PinnedSet};
use backup::staging::Staged;
pub use backup::staging::{StagedTable, Staging};
use change_log::host::RecordGauges;
pub use change_log::replay::StandbyCommit;
pub use change_log::snapshot::CutSnapshot;
pub use change_log::spool::{Spool, SpooledQueue};
pub use change_log::stream::{Cut, CutStream, SetRecords};
pub use change_log::{ChangeLog, changes_of};
use coordination::Coordination;
pub use coordination::lock_table::{
    ADVISORY_LOCKS_MAX, Claim, LockKey, LockMode, LockOutcome, LockOwner, SessionWait,
};
pub use coordination::locks::{AdvisoryLocks, OnLockLost};
pub use coordination::relay::Relay;
pub use coordination::row_locks::{RowLock, RowLocks};
pub use coordination::row_queues::{EXACT_KEYS_MAX, RowLockMode, RowOutcome, RowRequest, RowSpan};
pub use coordination::table_locks::{Confirmation, ListedTableLock, TableLock, TableLocks};
pub use coordination::table_queues::{APPEND_DELAY_MAX, LockedTable, TableRequest};
pub use error::{Error, Result, SentFailure};
pub use health::{Ailment, Health};
pub use maintenance::agenda::{Agenda, TenantObject};
use maintenance::disk_space;
use maintenance::disk_space::DiskSpace;
pub use maintenance::disk_space::make_room_to_start;
pub use maintenance::end_bucket::EndedBucket;
pub use maintenance::expiry::history_age;
use maintenance::leases::PinnedResources;
pub use maintenance::messages::VnodeFiles;
pub use maintenance::metrics::{GroupTotals, StorageMemory};
use maintenance::retention_clock::KnownTime;
pub use maintenance::stopped_log::StoppedLog;
pub use maintenance::upkeep::LocalSize;
pub use read::former_windows::{has_windows, stored_scales};
pub use read::messages::PinnedScan;
pub use read::read_mark::ReadMark;
pub use read::read_view::ReadView;
pub use read::sieve::Sieve;
pub use read::state_rows;
pub use read::states::StateShare;
pub use read::table_changes::{Positions, TableChanges};
pub use read::table_snapshot::TableSnapshot;
pub use read::{ReadFrom, ReadOptions, Scan, ScanPart, Scans};
pub use replicas::balance::stranded_replicas;
pub use replicas::change_queue::ChangeScope;
pub use replicas::copies::CopyLimits;
pub use replicas::eviction::{OpenLimits, VnodeBudget};
pub use replicas::growth::{grow_sets, resize_sets, short_sets_count};
use replicas::host::VnodeMembers;
pub use replicas::lacks_majority;
use replicas::lost_entries;
pub use replicas::lost_entries::note_cut_catalog;
pub use replicas::members::ReplicaChecksum;
pub use replicas::messages::GroupReport;
pub use replicas::recovery::{CommitFate, InterruptedCommit, RecoveredSet, RecoveryPlan};
pub use replicas::replica_set::{VnodeLogStore, VnodeMachine};
pub use replicas::restored::catch_up_restored;
use replicas::vnodes::Vnodes;
pub use rowstore::{
    Condition, Digest, Direction, Estimate, KeyChange, KeyRange, Page, RowChanges, Segment,
    fence_key, fence_value,
};
use rpc::service::RowsService;
use rpc::{Peers, ROWS};
pub use transaction::change_locks::ChangeLock;
pub use transaction::commit::Transaction;
pub use transaction::jobs::RunningJob;
pub use transaction::spill::{SpillFile, SpilledRows};
pub use transaction::view_stores::view_store_prefix;
pub use transaction::write_set::{RowChange, UncommittedChange};
pub use tskv::records::Record;
pub use tskv::wal::WalTotals;
pub use tskv::{
    Comparison, Ends, ExactCounts, FieldStatistics, Fill, Lookup, Number, NumericPart, Probes,
    RecordedChange, RowCondition, RowFilter, RowGroupStatistics, ScanColumn, ScanRequest, Seek,
    SeriesFilter, StatePart, StateRequest, TagTest, TopTimes, Turn, ValueBound, ValueHash,
    ValueTest, VnodeScan, join_ranges,
};
pub use write::Consistency;
pub use write::groups::is_small;
use write::hand_off::HandOff;
pub use write::messages::HandedOff;
use write::series_limit::KnownSeries;
pub use write::stamps::{PUT_BACK, add_stamp};
pub use write::{queues, quotas};

/// The service that vnodes of a replica set speak to each other by.
const VNODES: &str = "vnode-raft";

/// Settings of a node's storage.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// Where everything lies.
    pub data_dir: PathBuf,
    /// This node.
    pub node: NodeId,
    /// Bytes of rows in memory, over all vnodes, at which writers wait.
    pub memcache_bytes_max: usize,
    /// Bytes of rows in memory at which a vnode is flushed.
    pub flush_bytes: usize,
    /// Bytes of the cache of series' ids.
    pub series_cache_bytes: usize,
    /// Bytes that the cache of files' decoded rows may take.
    pub decoded_cache_bytes: usize,
    /// Segments of the log above which those who hold the oldest are flushed.
    pub wal_segments_max: usize,
    /// Bytes of disk in reserve for deletes and compactions; no more than a hundredth of the disk.
    pub reserve_bytes_max: u64,
    /// Bytes of disk that writes handed off may take.
    pub hand_off_bytes_max: u64,
    /// Bytes of disk that unread records may take; 0: a tenth of the disk.
    pub records_bytes_max: u64,
    /// A write that was handed off is given up after so long.
    pub hand_off_max: Duration,
    /// Settings of the log.
    pub wal: WalConfig,
    /// A node that gives no sign of life for so long is silent.
    pub node_silence: Duration,
    /// The vnodes of a node that is silent for so long are made anew elsewhere.
    pub rebuild_after: Duration,
    /// What nodes hold is evened out once it was uneven for so long.
    pub balance_after: Duration,
    /// Limits on moves and rebuilds.
    pub copies: CopyLimits,
    /// With `SHARD 'auto'`, a shard with more series doubles the shards of its database.
    pub shard_series_max: usize,
    /// Replicas are compared so often; `None`: never by themselves.
    pub compare_after: Option<Duration>,
    /// A vnode nobody used for so long is flushed and closed.
    pub idle_after: Duration,
    /// Limits on the open vnodes.
    pub open: OpenLimits,
    /// Reads the rows that lie in cold stores.
    pub bases: tskv::cold::Bases,
}

/// The data of this node, and the way to all data.
#[derive(Debug)]
pub struct Cluster {
    pub(crate) config: ClusterConfig,
    pub(crate) meta: MetaClient,
    pub(crate) wal: Arc<Wal>,
    pub(crate) gauge: Arc<MemcacheGauge>,
    pub(crate) series_cache: Arc<SeriesCache>,
    pub(crate) decoded_cache: Arc<DecodedCache>,
    pub(crate) vnodes: Vnodes,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) signals: maintenance::upkeep::Signals,
    pub(crate) compactions: maintenance::compaction::Compactions,
    pub(crate) thin: maintenance::expiry::ThinVnodes,
    /// The way to the rows of other nodes; `None` where there are none.
    pub(crate) peers: Option<Peers>,
    pub(crate) held: PinnedResources,
    pub(crate) versions: Arc<replicas::versions::Versions>,
    pub(crate) participants: read::snapshot::Participants,
    pub(crate) coordinator: transaction::commit::Coordinator,
    pub(crate) gate: transaction::commit_gate::CommitGate,
    /// The newest version of the catalog that a transaction is known to name.
    pub(crate) committed_catalog: AtomicU64,
    /// The highest of those versions that this node could not get in time.
    pub(crate) missed_catalog: AtomicU64,
    /// Held while a large step of a commit is applied.
    pub(crate) resolving: tokio::sync::Mutex<()>,
    pub(crate) write_queues: write::groups::WriteQueues,
    /// Numbers the files of transactions.
    pub(crate) spill_files: AtomicU64,
    pub(crate) this: Weak<Self>,
    pub(crate) known_series: KnownSeries,
    pub(crate) disk_quotas: quotas::DiskQuotas,
    pub(crate) size_limits: maintenance::size_limit::SizeLimits,
    /// Answers the questions of other nodes about usage.
    pub usage_source: census::UsageSource,
    pub(crate) open_times: Arc<read::read_any::OpenTimes>,
    pub(crate) hand_off: Arc<HandOff>,
    pub(crate) coordination: Coordination,
    pub(crate) known_time: KnownTime,
    pub(crate) space: DiskSpace,
    pub(crate) staged: Arc<Staged>,
    pub(crate) records: RecordGauges,
    /// The scans and writes of each table.
    pub activity: census::TableActivity,
    /// The health of all nodes.
    pub health: Arc<Health>,
    /// Vnodes that others rebuild, as they lost entries of their log.
    pub(crate) lost_entries: BTreeSet<VnodeId>,
}

/// A running node: the cluster and its upkeep.
#[derive(Debug)]
pub struct ClusterNode {
    cluster: Arc<Cluster>,
    stop: oneshot::Sender<()>,
    upkeep: JoinHandle<()>,
    coordinating: JoinSet<()>,
}

impl Cluster {
    /// Returns this node.
    pub fn node(&self) -> NodeId {
        self.config.node
    }

    /// Returns whether other nodes may be part of the cluster.
    pub fn has_peers(&self) -> bool {
        self.peers.is_some()
    }

    /// Returns what the clock of this node shows.
    pub fn now_ns(&self) -> i64 {
        self.clock.now_ns()
    }

    /// Returns the catalog as this node knows it.
    pub fn catalog(&self) -> Arc<meta::Catalog> {
        self.meta.catalog()
    }
}

impl ClusterNode {
    /// Opens the log, removes what was dropped meanwhile and starts the upkeep. Vnodes open when they
    /// are first needed.
    ///
    /// # Errors
    /// A damaged log, an unavailable catalog.
    pub fn open(
        mut config: ClusterConfig,
        meta: MetaClient,
        (disk, clock): (Arc<dyn Disk>, Arc<dyn Clock>),
        network: Option<NodeNetwork>,
    ) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            config.wal.segment_bytes =
                disk_space::segment_bytes(&*disk, &config.data_dir, config.wal.segment_bytes);
            let (files, now) = ((Arc::clone(&disk), config.clone()), clock.now_ns());
            let opened = tokio::task::spawn_blocking(move || open_files(files, now)).await;
            let (known_time, wal, hand_off, staged) = opened.map_err(Error::internal)??;
            let Reply::Session(session) = meta.submit(&Command::NewSession).await? else {
                return Err(Error::internal("a session was asked for"));
            };
            let lost_entries = lost_entries::at_start(&disk, &config, &meta).await?;
            let way = network
                .as_ref()
                .map(|network| Network::new(Arc::clone(&network.transport), VNODES, config.node));
            let groups = group_config(way.clone(), network.as_ref());
            let (folder, reserve) = (config.data_dir.clone(), config.reserve_bytes_max);
            let space = DiskSpace::new(folder, Arc::clone(&disk), reserve);
            let health = Arc::new(Health::new(config.node));
            let (coordination, mut coordinating) =
                Coordination::start(config.node, session, &meta, network.as_ref());
            let cluster = Arc::new_cyclic(|this| Cluster {
                this: Weak::clone(this),
                committed_catalog: AtomicU64::new(0),
                missed_catalog: AtomicU64::new(0),
                resolving: tokio::sync::Mutex::default(),
                write_queues: Default::default(),
                spill_files: AtomicU64::new(0),
                coordinator: transaction::commit::Coordinator::default(),
                gate: transaction::commit_gate::CommitGate::default(),
                vnodes: Vnodes::new(session, groups, &config, Arc::clone(&health)),
                health,
                peers: network.as_ref().map(|network| Peers(Arc::clone(&network.transport))),
                held: PinnedResources::new(session),
                versions: Arc::default(),
                participants: Default::default(),
                known_series: KnownSeries::default(),
                disk_quotas: quotas::DiskQuotas::default(),
                size_limits: maintenance::size_limit::SizeLimits::default(),
                usage_source: census::UsageSource::default(),
                open_times: Arc::default(),
                hand_off: Arc::new(hand_off),
                coordination,
                known_time,
                space,
                staged: Arc::new(staged),
                records: RecordGauges::default(),
                activity: census::TableActivity::default(),
                lost_entries,
                signals: maintenance::upkeep::Signals::default(),
                compactions: maintenance::compaction::Compactions::default(),
                thin: maintenance::expiry::ThinVnodes::default(),
                disk: Arc::new(FewOpen::new(disk, config.open.files_count)),
                series_cache: Arc::new(SeriesCache::new(config.series_cache_bytes)),
                decoded_cache: Arc::new(DecodedCache::new(config.decoded_cache_bytes)),
                config,
                meta,
                wal,
                gauge: Arc::default(),
                clock,
            });
            cluster.remove_strangers().await?;
            if let (Some(network), Some(way)) = (network, way) {
                join_network(&cluster, &network, way, &mut coordinating);
            }
            let (stop, stopped) = oneshot::channel();
            let upkeep = tokio::spawn(maintenance::upkeep::run(Arc::clone(&cluster), stopped));
            Ok(Self { cluster, stop, upkeep, coordinating })
        })
    }

    /// Returns the way to the data.
    pub fn cluster(&self) -> Arc<Cluster> {
        Arc::clone(&self.cluster)
    }

    /// Returns the node's log, for a simulation that decides when it is written.
    pub fn wal(&self) -> Arc<Wal> {
        Arc::clone(&self.cluster.wal)
    }

    /// Stops upkeep, groups and log, in this order.
    pub fn close(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            drop(self.stop);
            self.coordinating.shutdown().await;
            self.cluster.compactions.stop();
            if let Err(error) = self.upkeep.await {
                tracing::error!(%error, "upkeep panicked");
            }
            self.cluster.held.clear();
            self.cluster.versions.expire(None);
            self.cluster.vnodes.close_all().await;
            self.cluster.wal.close().await;
        })
    }
}

/// Offers the node's services to the others, and starts to probe them.
fn join_network(
    cluster: &Arc<Cluster>,
    network: &NodeNetwork,
    way: Network,
    tasks: &mut JoinSet<()>,
) {
    if network.is_restored {
        cluster.vnodes.restored.add_all(&cluster.catalog(), cluster.node());
    }
    let members = VnodeMembers(Arc::downgrade(cluster));
    network.services.offer(VNODES, Arc::new(RaftService::new(members, way)));
    network.services.offer(ROWS, Arc::new(rows_service(Arc::downgrade(cluster))));
    health::monitor::start(cluster, network, tasks);
}

/// Lists the subsystems that answer in the service `rows`.
fn rows_service(cluster: Weak<Cluster>) -> RowsService {
    RowsService::new(cluster, read::host::stream_rows)
        .with::<write::messages::WriteRequest>()
        .with::<read::messages::ReadRequest>()
        .with::<read::snapshot::messages::SnapshotRequest>()
        .with::<transaction::messages::TransactionRequest>()
        .with::<replicas::messages::ReplicaRequest>()
        .with::<maintenance::messages::MaintenanceRequest>()
        .with::<census::CensusEnvelope>()
        .with::<change_log::host::LogEnvelope>()
        .with::<backup::BackupEnvelope>()
}

fn group_config(way: Option<Network>, network: Option<&NodeNetwork>) -> GroupConfig {
    match way.zip(network) {
        Some((way, network)) => GroupConfig::distant(way, network.transport.round_trip()),
        None => GroupConfig::alone(),
    }
}

/// Opens what a node keeps beside its vnodes; blocks on the disk.
fn open_files(
    (disk, config): (Arc<dyn Disk>, ClusterConfig),
    now: i64,
) -> Result<(KnownTime, Arc<Wal>, HandOff, Staged)> {
    // Before the log is opened, which writes to it.
    let known_time = known_time(&*disk, &config.data_dir, now)?;
    let wal = Wal::open(Arc::clone(&disk), &config.data_dir.join(tskv::wal::FOLDER), &config.wal)?;
    let staged = Staged::open(Arc::clone(&disk), &config.data_dir)?;
    let hand_off = HandOff::open(disk, &config.data_dir, config.hand_off_bytes_max);
    Ok((known_time, wal, hand_off.map_err(Error::internal)?, staged))
}

/// Finds out which time it is, by what was noted when the node ran last.
fn known_time(disk: &dyn Disk, data: &Path, now: i64) -> Result<KnownTime> {
    let (noted, log) =
        (maintenance::retention_clock::read_noted(disk, data), data.join(tskv::wal::FOLDER));
    if noted.is_some() {
        check_log_is_there(disk, &log)?;
    }
    Ok(KnownTime::open(noted.as_deref(), &log, now))
}

/// Refuses to begin anew where a node that ran before has lost its log.
fn check_log_is_there(disk: &dyn Disk, folder: &Path) -> Result<()> {
    match disk.list(folder) {
        Err(source) if source.kind() == std::io::ErrorKind::NotFound => {
            let repaired = folder.with_file_name(maintenance::stopped_log::REPAIRED);
            let remedy = if disk.list(&repaired).is_ok() {
                format!("A repair was interrupted: rename {} to it", repaired.display())
            } else {
                "Restore it, or make an empty folder to start without them".to_owned()
            };
            let context = format!(
                "{} is missing: it holds the newest rows and deletes. {remedy}",
                folder.display()
            );
            Err(tskv::Error::Io { context, source }.into())
        }
        _ => Ok(()),
    }
}

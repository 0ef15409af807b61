//! Three whole nodes, catalog included, on the simulated network, disks and clock.

// The simulation of `cold` includes this file by its path, which changes where modules are looked for.
#[path = "catalog_engine.rs"]
pub(super) mod catalog_engine;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Cluster, ClusterConfig, ClusterNode};
use meta::{Command, Formats, LeaderSettings, MetaClient, MetaNode, MetaStore, NewNode, NodeRoles};
use model::clock::SetClock;
use model::{Clock, NodeId};
use parking_lot::Mutex;
use replication::transport::{NodeNetwork, Services};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tskv::cold::Bases;
use tskv::disk::SimDisk;
use tskv::wal::{Wal, WalConfig, WalWriter};

use crate::trace::Trace;
use crate::wire::{Power, Wire, Wires};
use catalog_engine::{CatalogEngine, FsyncTime};

pub(super) const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Gives each life of a node its cold storage: what reads bases, and what starts the tasks.
pub(super) type Equip =
    Box<dyn Fn(MetaClient, SimDisk, Power) -> (Bases, StartTasks) + Send + Sync>;
pub(super) type StartTasks = Box<dyn FnOnce(Arc<Cluster>, NodeNetwork) -> JoinSet<()> + Send>;

pub(super) struct Nodes {
    equip: Option<Equip>,
    /// Only `WalWriter::Test` can be slow.
    writer: WalWriter,
    pub(super) wires: Arc<Wires>,
    pub(super) clock: Arc<SetClock>,
    skews: Skews,
    running: Mutex<BTreeMap<NodeId, Running>>,
}

/// How far the clock of each node is ahead of the common one, in nanoseconds.
type Skews = Arc<Mutex<BTreeMap<NodeId, i64>>>;

#[derive(Debug)]
struct NodeClock(NodeId, Arc<SetClock>, Skews);

impl Clock for NodeClock {
    fn now_ns(&self) -> i64 {
        self.1.now_ns().saturating_add(self.2.lock().get(&self.0).copied().unwrap_or(0))
    }
}

struct Running {
    meta: MetaNode,
    node: ClusterNode,
    disk: SimDisk,
    fsync: FsyncTime,
    power: Power,
    services: Services,
    tasks: Option<JoinSet<()>>,
}

impl Nodes {
    pub(super) async fn found(seed: u64, trace: Arc<Trace>) -> Self {
        Self::found_with(seed, trace, None).await
    }

    pub(super) async fn found_with(seed: u64, trace: Arc<Trace>, equip: Option<Equip>) -> Self {
        Self::found_on(WalWriter::Caller, seed, trace, equip).await
    }

    pub(super) async fn found_on(
        writer: WalWriter,
        seed: u64,
        trace: Arc<Trace>,
        equip: Option<Equip>,
    ) -> Self {
        let nodes = Self {
            equip,
            writer,
            wires: Arc::new(Wires::new(seed, trace)),
            clock: Arc::new(SetClock::new(0)),
            skews: Skews::default(),
            running: Mutex::default(),
        };
        let founding =
            [Command::Bootstrap { verifier: None }, Command::EnableFormats(Formats::OWN.catalog)];
        nodes.start(ALL[0], SimDisk::default(), &founding).await;
        for id in ALL {
            let node = NewNode {
                identity: id.to_string(),
                known_as: None,
                addr: format!("node{id}"),
                name: format!("node{id}"),
                zone: String::new(),
                roles: NodeRoles { meta: true, data: true, query: true },
                reads: Formats::OWN,
            };
            nodes.meta().submit(&Command::RegisterNode(node)).await.unwrap();
            if id != ALL[0] {
                nodes.start(id, SimDisk::default(), &[]).await;
            }
        }
        // Until all three vote.
        sleep(Duration::from_secs(3)).await;
        nodes
    }

    pub(super) fn meta(&self) -> MetaClient {
        self.meta_of(ALL[0])
    }

    pub(super) fn meta_of(&self, id: NodeId) -> MetaClient {
        self.running.lock()[&id].meta.client()
    }

    pub(super) fn get(&self, id: NodeId) -> Option<(Arc<Cluster>, Power)> {
        self.running.lock().get(&id).map(|one| (one.node.cluster(), one.power.clone()))
    }

    pub(super) fn skew_clock(&self, id: NodeId, ahead_ns: i64) {
        self.skews.lock().insert(id, ahead_ns);
    }

    pub(super) fn fill_disk(&self, id: NodeId, is_full: bool) {
        self.running.lock()[&id].disk.fill(is_full);
    }

    pub(super) fn set_fsync_time(&self, id: NodeId, time: Duration) {
        *self.running.lock()[&id].fsync.0.lock() = time;
    }

    /// Cuts the power of a node and starts it again later.
    pub(super) async fn crash(&self, id: NodeId, survivors: u64, down: Duration) {
        let Running { meta, node, disk, power, services, tasks, .. } =
            self.running.lock().remove(&id).unwrap();
        power.cut();
        drop(tasks);
        self.wires.unplug(id);
        services.withdraw_all();
        let disk = disk.state().crash(survivors);
        tokio::spawn(node.close());
        meta.close().await;
        sleep(down).await;
        self.start(id, disk, &[]).await;
    }

    /// Starts a node, which submits `commands` before it opens its storage.
    async fn start(&self, id: NodeId, disk: SimDisk, commands: &[Command]) {
        let (power, services) = (Power::new(disk.clone()), Services::default());
        let wire = Wire { wires: Arc::clone(&self.wires), node: id, power: power.clone() };
        let network = NodeNetwork::new(Arc::new(wire), services.clone());
        self.wires.plug_in(id, services.clone(), power.clone());
        let never = Duration::from_secs(3_600);
        let settings = LeaderSettings { lost_after: never, default_replicas: 1 };
        let engine = CatalogEngine::open(&disk).unwrap();
        let fsync = engine.fsync.clone();
        let store = MetaStore::from_engine(Arc::new(engine)).unwrap();
        let meta = MetaNode::open_member_on(store, id, id == ALL[0], &network, settings);
        let meta = meta.await.unwrap();
        for command in commands {
            meta.client().submit(command).await.unwrap();
        }
        let (bases, start) = self
            .equip
            .as_ref()
            .map(|equip| equip(meta.client(), disk.clone(), power.clone()))
            .unzip();
        let config = ClusterConfig {
            data_dir: "data".into(),
            node: id,
            memcache_bytes_max: 1 << 20,
            flush_bytes: 1 << 14,
            series_cache_bytes: 1 << 20,
            decoded_cache_bytes: 1 << 20,
            wal_segments_max: 4,
            wal: WalConfig { segment_bytes: 1 << 16, writer: self.writer, on_failure: |_| {} },
            node_silence: Duration::from_secs(5),
            rebuild_after: never,
            copies: cluster::CopyLimits::default(),
            shard_series_max: usize::MAX,
            balance_after: never,
            compare_after: None,
            reserve_bytes_max: 0,
            bases: bases.flatten(),
            records_bytes_max: 0,
            hand_off_bytes_max: 1 << 20,
            hand_off_max: never,
            open: cluster::OpenLimits::default(),
            idle_after: Duration::from_secs(2),
        };
        let clock = Arc::new(NodeClock(id, Arc::clone(&self.clock), Arc::clone(&self.skews)));
        let node = ClusterNode::open(
            config,
            meta.client(),
            (Arc::new(disk.clone()), clock),
            Some(network.clone()),
        );
        let node = node.await.unwrap();
        if self.writer == WalWriter::Test {
            tokio::spawn(write_log(node.wal(), fsync.clone(), power.clone()));
        }
        let tasks = start.map(|start| start(node.cluster(), network));
        self.running.lock().insert(id, Running { meta, node, disk, fsync, power, services, tasks });
    }
}

async fn write_log(wal: Arc<Wal>, fsync: FsyncTime, power: Power) {
    while power.is_on() {
        sleep(Duration::from_millis(5)).await;
        fsync.pass().await;
        wal.write_queued();
    }
}

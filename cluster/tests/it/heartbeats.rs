//! Many groups on three nodes: quiet ones share their heartbeats, and still notice every fault.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use cluster::VnodeLogStore;
use futures::FutureExt;
use futures::future::BoxFuture;
use model::{NodeId, VnodeId};
use replication::transport::{Answer, CallError, Services, Transport};
use replication::{
    Completion, Group, GroupConfig, HoldsGroup, LogStore, Members, Network, Origin, RaftService,
};
use tokio::time::{sleep, timeout};
use tskv::disk::SimDisk;
use tskv::wal::{Wal, WalConfig, WalWriter};

use crate::groups::CommandRecorder;

const GROUPS: usize = 20;
/// Long enough for heartbeats to become shared, and for any election. The clock is simulated.
const SETTLING: Duration = Duration::from_secs(3);
/// The version, the target and the kind of a message with shared heartbeats (docs/formats/rpc.md).
const BEATS_HEAD: [u8; 3] = [1, 0, 8];

#[derive(Debug, Default)]
struct Faults {
    services: Mutex<BTreeMap<usize, Services>>,
    /// Callers and targets.
    cut: Mutex<HashSet<(usize, usize)>>,
    /// The node that knows no shared heartbeats.
    old_node: Option<usize>,
    is_first_disk_hung: AtomicBool,
    calls_count: AtomicUsize,
}

#[derive(Debug)]
struct Wire(Arc<Faults>, usize);

impl Transport for Wire {
    fn call(
        &self,
        node: NodeId,
        service: &'static str,
        mut request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        let (faults, target) = (&self.0, node.0 as usize);
        faults.calls_count.fetch_add(1, Ordering::Relaxed);
        if faults.old_node == Some(target) && request.starts_with(&BEATS_HEAD) {
            request = Bytes::from_static(&[1, 0, u8::MAX]);
        }
        let is_cut = faults.cut.lock().unwrap().contains(&(self.1, target));
        let services = faults.services.lock().unwrap().get(&target).cloned().filter(|_| !is_cut);
        Box::pin(async move {
            let lost = || CallError::Unknown { node, reason: "no answer".to_owned() };
            let services = services.ok_or_else(lost)?;
            timeout(patience, services.call(service, request)).await.map_err(|_| lost())?
        })
    }
}

/// A log whose votes can hang.
struct Log(VnodeLogStore, Option<Arc<Faults>>);

impl LogStore for Log {
    fn save_vote(&self, vote: Bytes) -> BoxFuture<'_, io::Result<()>> {
        match &self.1 {
            Some(faults) if faults.is_first_disk_hung.load(Ordering::Relaxed) => {
                std::future::pending().boxed()
            }
            _ => self.0.save_vote(vote),
        }
    }

    fn purged(&self) -> io::Result<Option<Bytes>> {
        self.0.purged()
    }

    fn last(&self) -> io::Result<Option<Bytes>> {
        self.0.last()
    }

    fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Bytes>> {
        self.0.read(start, end, bytes_max)
    }

    fn vote(&self) -> io::Result<Option<Bytes>> {
        self.0.vote()
    }

    fn committed(&self) -> io::Result<Option<Bytes>> {
        self.0.committed()
    }

    fn append(&self, all: Vec<(u64, Bytes)>, done: Completion) -> BoxFuture<'_, io::Result<()>> {
        self.0.append(all, done)
    }

    fn save_committed(&self, committed: Bytes) -> io::Result<()> {
        self.0.save_committed(committed)
    }

    fn truncate(&self, from: u64) -> BoxFuture<'_, io::Result<()>> {
        self.0.truncate(from)
    }

    fn purge(&self, upto: u64, log_id: Bytes) -> BoxFuture<'_, io::Result<()>> {
        self.0.purge(upto, log_id)
    }
}

/// The members of one node, and those of them that were called by themselves.
#[derive(Clone, Default)]
struct Node {
    groups: Vec<Arc<Group>>,
    called: Arc<Mutex<HashSet<usize>>>,
}

impl Members for Node {
    fn member(&self, member: u64) -> BoxFuture<'_, replication::Result<Arc<dyn HoldsGroup>>> {
        let group = (member as usize - 1) / 3;
        self.called.lock().unwrap().insert(group);
        std::future::ready(Ok(Arc::clone(&self.groups[group]) as Arc<dyn HoldsGroup>)).boxed()
    }
}

fn member_id(group: usize, node: usize) -> u64 {
    (3 * group + node + 1) as u64
}

fn origin(group: usize) -> Origin {
    Origin::Founded((0..3).map(|node| (member_id(group, node), NodeId(node as u64))).collect())
}

/// Starts the nodes. The first leads all groups, which are quiet on return.
async fn start(faults: &Arc<Faults>) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in 0..3 {
        let wire = Arc::new(Wire(Arc::clone(faults), number));
        let network = Network::new(wire, "raft", NodeId(number as u64));
        let config = WalConfig { writer: WalWriter::Caller, ..WalConfig::default() };
        let config = WalConfig { segment_bytes: 1 << 20, ..config };
        let wal = Wal::open(Arc::new(SimDisk::default()), Path::new("wal"), &config).unwrap();
        let (config, mut node) = (GroupConfig::networked(network.clone()), Node::default());
        for group in 0..GROUPS {
            let (id, machine) = (member_id(group, number), Arc::new(CommandRecorder::default()));
            let hanging = (number == 0).then(|| Arc::clone(faults));
            let log = Log(VnodeLogStore(wal.log(VnodeId(id))), hanging);
            let opened = Group::open(&config, (id, &origin(group)), log, machine).await;
            node.groups.push(Arc::new(opened.unwrap()));
        }
        let services = Services::default();
        services.offer("raft", Arc::new(RaftService::new(node.clone(), network)));
        faults.services.lock().unwrap().insert(number, services);
        nodes.push(node);
    }
    for (number, group) in nodes[0].groups.iter().enumerate() {
        group.found(&origin(number)).await.unwrap();
        group.wait_for_leader(SETTLING).await.unwrap();
        group.propose(Bytes::from_static(b"a")).await.unwrap();
    }
    sleep(SETTLING).await;
    nodes.iter().for_each(|node| node.called.lock().unwrap().clear());
    nodes
}

fn leads_count(node: &Node) -> usize {
    node.groups.iter().filter(|group| group.leads()).count()
}

fn terms(nodes: &[Node]) -> Vec<u64> {
    nodes.iter().flat_map(|node| &node.groups).map(|group| group.status().term).collect()
}

#[tokio::test(start_paused = true)]
async fn quiet_groups_share_five_messages_a_second_to_each_node_also_after_a_write() {
    let faults = Arc::default();
    let nodes = start(&faults).await;
    for _ in 0..2 {
        faults.calls_count.store(0, Ordering::Relaxed);
        sleep(Duration::from_secs(10)).await;
        let calls_count = faults.calls_count.load(Ordering::Relaxed);
        assert!((98..=102).contains(&calls_count), "{calls_count}");
        for group in &nodes[0].groups {
            group.propose(Bytes::from_static(b"b")).await.unwrap();
        }
        sleep(SETTLING).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_quiet_leader_that_is_cut_off_is_replaced_and_learns_of_it_without_a_write() {
    let faults = Arc::default();
    let nodes = start(&faults).await;
    faults.cut.lock().unwrap().extend([(0, 1), (0, 2), (1, 0), (2, 0)]);
    sleep(SETTLING).await;
    assert_eq!(leads_count(&nodes[1]) + leads_count(&nodes[2]), GROUPS);
    // Only the answers to its own heartbeats can tell it.
    faults.cut.lock().unwrap().retain(|(caller, _)| *caller != 0);
    sleep(SETTLING).await;
    assert_eq!(leads_count(&nodes[0]), 0);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_gets_no_heartbeats_does_not_depose_a_quiet_leader() {
    let faults = Arc::default();
    let nodes = start(&faults).await;
    let before = terms(&nodes);
    faults.cut.lock().unwrap().insert((0, 2));
    sleep(SETTLING).await;
    assert_eq!(terms(&nodes), before);
}

#[tokio::test(start_paused = true)]
async fn a_quiet_leader_falls_silent_when_its_disk_hangs() {
    let faults = Arc::default();
    let nodes = start(&faults).await;
    faults.is_first_disk_hung.store(true, Ordering::Relaxed);
    let steps = futures::future::join_all(nodes[0].groups.iter().map(|group| group.step_down()));
    assert!(timeout(2 * SETTLING, steps).await.is_err());
    assert_eq!(leads_count(&nodes[1]) + leads_count(&nodes[2]), GROUPS);
}

#[tokio::test(start_paused = true)]
async fn a_closed_follower_is_called_by_itself_unless_its_leader_is_quiesced() {
    let nodes = start(&Arc::default()).await;
    nodes[0].groups[1].quiesce(true);
    nodes[2].groups[1].quiesce(true);
    for group in &nodes[1].groups[..2] {
        group.close().await;
    }
    sleep(SETTLING).await;
    assert_eq!(*nodes[1].called.lock().unwrap(), HashSet::from([0]));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_knows_no_shared_heartbeats_gets_those_of_each_group() {
    let nodes = start(&Arc::new(Faults { old_node: Some(2), ..Faults::default() })).await;
    let before = terms(&nodes);
    sleep(SETTLING).await;
    assert_eq!(nodes[2].called.lock().unwrap().len(), GROUPS);
    assert!(nodes[0].called.lock().unwrap().is_empty(), "a follower has asked for an election");
    assert_eq!(terms(&nodes), before);
}

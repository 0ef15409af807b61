//! Empty nodes with equal arguments start in any order, amid kills, partitions and wrong names.
//!
//! `meta::Discovery` is the real one. The catalog is a stand-in: a cluster is the identity of its
//! founder, and a node joins by asking a member for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use meta::{Discovery, Newcomer, Start};
use model::NodeId;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use replication::transport::{Answer, CallError, NodeNetwork, Service, Services, Transport};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

const SEEDS: usize = 3;
const JOIN: &str = "join";
const READY_WITHIN: Duration = Duration::from_secs(20);

#[derive(Default)]
struct Machine {
    identity: String,
    /// What its disk says.
    cluster: Option<String>,
    running: Option<(Services, JoinHandle<()>)>,
    /// Where this machine takes each name to lead, if not to the right machine.
    names: BTreeMap<usize, usize>,
    /// The members of a cluster that have called it since its start.
    callers: BTreeSet<usize>,
}

struct State {
    random: StdRng,
    machines: Vec<Machine>,
    cut: BTreeSet<(usize, usize)>,
    founded: Vec<String>,
}

#[derive(Clone)]
struct World(Arc<Mutex<State>>);

/// The end of the network at one machine.
struct End(World, usize);

impl std::fmt::Debug for End {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "machine {}", self.1)
    }
}

fn addr(machine: usize) -> String {
    format!("db-{machine}")
}

fn unreachable() -> CallError {
    CallError::Unreachable { node: NodeId(0), reason: "no answer".to_owned() }
}

impl Transport for End {
    fn call(
        &self,
        _: NodeId,
        _: &'static str,
        _: Bytes,
        _: Duration,
    ) -> BoxFuture<'static, Answer> {
        async { Err(unreachable()) }.boxed()
    }

    fn call_address(
        &self,
        addr: &str,
        service: &'static str,
        request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        let (world, from, name) = (self.0.clone(), self.1, addr[3..].parse().unwrap());
        let carried = async move {
            let to = world.0.lock().machines[from].names.get(&name).copied().unwrap_or(name);
            world.travel(from, to).await;
            let services = {
                let machines = &mut world.0.lock().machines;
                if machines[from].cluster.is_some() {
                    machines[to].callers.insert(from);
                }
                machines[to].running.as_ref().ok_or_else(unreachable)?.0.clone()
            };
            let answer = services.call(service, request).await;
            world.travel(to, from).await;
            answer
        };
        timeout(patience, carried).map(|answer| answer.unwrap_or(Err(unreachable()))).boxed()
    }

    fn recent_peers(&self) -> Vec<String> {
        self.0.0.lock().machines[self.1].callers.iter().copied().map(addr).collect()
    }
}

/// Tells the cluster of a member.
struct Join(String);

impl Service for Join {
    fn call(self: Arc<Self>, _: Bytes) -> BoxFuture<'static, Answer> {
        async move { Ok(self.0.clone().into()) }.boxed()
    }
}

impl World {
    fn new(seed: u64, machines: usize) -> Self {
        let machines = (0..machines).map(|at| Machine { identity: addr(at), ..Machine::default() });
        let (random, machines) = (StdRng::seed_from_u64(seed), machines.collect());
        let state = State { random, machines, cut: BTreeSet::new(), founded: Vec::new() };
        Self(Arc::new(Mutex::new(state)))
    }

    fn below(&self, end: usize) -> usize {
        self.0.lock().random.random_range(0..end)
    }

    async fn pause(&self, ms_max: usize) {
        sleep(Duration::from_millis(1 + self.below(ms_max) as u64)).await;
    }

    async fn travel(&self, from: usize, to: usize) {
        self.pause(if self.below(10) == 0 { 900 } else { 20 }).await;
        if self.0.lock().cut.contains(&(from, to)) {
            std::future::pending::<()>().await;
        }
    }

    fn start(&self, at: usize) {
        let mut state = self.0.lock();
        let mut seeds: Vec<String> = (0..SEEDS).map(addr).collect();
        seeds.shuffle(&mut state.random);
        let machine = &mut state.machines[at];
        if machine.running.is_some() {
            return;
        }
        let transport = Arc::new(End(self.clone(), at));
        let network = NodeNetwork::new(transport, Services::default());
        let (identity, is_member) = (machine.identity.clone(), machine.cluster.is_some());
        let node = Newcomer { identity, addr: addr(at), seeds, keeps_catalog: true, is_member };
        let discovery = Discovery::offer(&network, node);
        let services = network.services.clone();
        machine.running = Some((services, tokio::spawn(self.clone().live(at, network, discovery))));
    }

    async fn live(self, at: usize, network: NodeNetwork, discovery: Arc<Discovery>) {
        let ask = |addr: &str| {
            network.transport.call_address(addr, JOIN, Bytes::new(), Duration::from_secs(2))
        };
        while self.cluster_of(at).is_none() {
            let start = discovery.decide().await;
            let cluster = match &start {
                Start::Found => self.0.lock().machines[at].identity.clone(),
                Start::Join(members) => match ask(&members[self.below(members.len())]).await {
                    Ok(cluster) => String::from_utf8(cluster.to_vec()).unwrap(),
                    Err(_) => continue,
                },
            };
            // The disk takes its time, and a kill meanwhile loses the decision.
            self.pause(300).await;
            let mut state = self.0.lock();
            state.founded.extend((start == Start::Found).then(|| cluster.clone()));
            state.machines[at].cluster = Some(cluster);
        }
        discovery.set_member();
        network.services.offer(JOIN, Arc::new(Join(self.cluster_of(at).unwrap())));
        // Members call each other, as Raft does.
        loop {
            (0..SEEDS).for_each(|seed| drop(tokio::spawn(ask(&addr(seed)))));
            sleep(Duration::from_millis(500)).await;
        }
    }

    fn kill(&self, at: usize) {
        let machine = &mut self.0.lock().machines[at];
        machine.callers.clear();
        if let Some((_, life)) = machine.running.take() {
            life.abort();
        }
    }

    fn wipe(&self, at: usize) {
        self.kill(at);
        let machine = &mut self.0.lock().machines[at];
        machine.identity.push('+');
        machine.cluster = None;
    }

    fn cluster_of(&self, at: usize) -> Option<String> {
        self.0.lock().machines[at].cluster.clone()
    }

    fn fault(&self) {
        let (one, other) = (self.below(SEEDS), self.below(SEEDS));
        let is_kept_elsewhere = (0..SEEDS).any(|at| at != one && self.cluster_of(at).is_some());
        match self.below(12) {
            0 => self.kill(one),
            1 if is_kept_elsewhere || self.cluster_of(one).is_none() => self.wipe(one),
            2 => drop(self.0.lock().cut.insert((one, other))),
            // Two nodes have swapped their IP addresses, and one machine has not heard of it.
            3 => self.0.lock().machines[one].names = BTreeMap::from([(0, one), (one, 0)]),
            4 => self.0.lock().machines[one].names = BTreeMap::from([(other, one)]),
            5 => self.0.lock().cut.clear(),
            6 => self.0.lock().machines[one].names.clear(),
            _ => (0..SEEDS).filter(|_| self.below(2) == 0).for_each(|at| self.start(at)),
        }
    }

    /// Starts all machines on a sound network. Returns how many clusters were ever founded.
    async fn settle(&self) -> usize {
        let count = self.0.lock().machines.len();
        self.0.lock().cut.clear();
        self.0.lock().machines.iter_mut().for_each(|machine| machine.names.clear());
        (0..count).for_each(|at| self.start(at));
        let joined = async {
            while (0..count).any(|at| self.cluster_of(at).is_none()) {
                sleep(Duration::from_millis(100)).await;
            }
        };
        timeout(READY_WITHIN, joined).await.expect("all nodes join in time");
        self.0.lock().founded.len()
    }
}

fn simulate(name: String, run: impl Future<Output = ()> + Send + 'static) {
    let simulated = std::thread::Builder::new().name(name).spawn(|| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(run);
    });
    simulated.unwrap().join().unwrap();
}

#[test]
fn a_thousand_starts_with_faults_each_found_one_cluster() {
    for seed in 0..1_000 {
        simulate(format!("seed {seed}"), async move {
            let world = World::new(seed, SEEDS);
            for _ in 0..world.below(16) {
                world.fault();
                world.pause(2_000).await;
            }
            assert_eq!(world.settle().await, 1);
        });
    }
}

#[test]
fn two_nodes_that_each_take_themselves_for_the_first_found_nothing() {
    simulate("swapped names".to_owned(), async {
        let world = World::new(1, SEEDS);
        world.0.lock().machines[1].names = BTreeMap::from([(0, 1), (1, 0)]);
        (0..SEEDS).for_each(|at| world.start(at));
        sleep(READY_WITHIN).await;
        assert_eq!(world.0.lock().founded.len(), 0);
        assert_eq!(world.settle().await, 1);
    });
}

#[test]
fn seeds_that_all_lost_their_directories_join_the_node_that_is_left() {
    for seed in 0..20 {
        simulate(format!("seed {seed}"), async move {
            let world = World::new(seed, SEEDS + 1);
            world.settle().await;
            (0..SEEDS).for_each(|at| world.wipe(at));
            assert_eq!(world.settle().await, 1);
        });
    }
}

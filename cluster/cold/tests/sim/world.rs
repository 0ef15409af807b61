//! One replica set that gets late rows, updates, deletes and new bases, with one fault for each seed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arrow::array::Int64Array;
use bytes::Bytes;
use cluster::{Cluster, RowChange, Transaction, UncommittedChange};
use cold::{ColdConfig, ColdTier, OpenBases};
use futures::future::{BoxFuture, join_all};
use meta::{ColdCommand, Command, DatabaseChange, MetaClient, NewColumn, ReplicaSet};
use model::time::DAY_NS;
use model::{BaseId, ColumnKind, DatabaseId, NodeId, TimeRange, ValueType};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use replication::transport::{Answer, Transport};
use tokio::time::{sleep, timeout};
use tskv::{SeriesFilter, Vnode, VnodeScan};

use crate::nodes::{ALL, Equip, Nodes, StartTasks};
use crate::rows::{self, Rows};
use crate::store::{Bucket, SimStore};
use crate::trace::Trace;
use crate::wire::Weather;

const DATABASE: DatabaseId = DatabaseId(1);
const START: i64 = -500 * DAY_NS;
/// Enough random values that a stub does not hold them all.
const ROWS: i64 = 2_500;
const PAUSE: Duration = Duration::from_millis(500);
/// Long enough for the others to replace a base and to try to remove it.
const OUTAGE: Duration = Duration::from_secs(30);

/// Which replicas must report before a base is removed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reports {
    All,
    /// The planted fault.
    NotOfSilent,
}

/// Answers for a silent replica that it does not use a base.
#[derive(Debug)]
struct Presuming(Arc<dyn Transport>);

impl Transport for Presuming {
    fn call(
        &self,
        node: NodeId,
        service: &'static str,
        request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        if !String::from_utf8_lossy(&request).contains("Uses") {
            return self.0.call(node, service, request, patience);
        }
        let call = self.0.call(node, service, request, PAUSE);
        Box::pin(async { Ok(call.await.unwrap_or(Bytes::from_static(br#"{"Ok":false}"#))) })
    }
}

type Tiers = Mutex<BTreeMap<NodeId, Weak<ColdTier>>>;

pub(crate) struct World {
    nodes: Nodes,
    bucket: Arc<Mutex<Bucket>>,
    tiers: Arc<Tiers>,
    expected: Mutex<Rows>,
    prefixes: Mutex<BTreeMap<BaseId, String>>,
}

fn equip(bucket: Arc<Mutex<Bucket>>, tiers: Arc<Tiers>, reports: Reports) -> Equip {
    Box::new(move |meta, disk, power| {
        let store = Arc::new(SimStore { bucket: Arc::clone(&bucket), power });
        let bases =
            Arc::new(OpenBases::new(store, meta, Arc::new(disk), Path::new("data")).unwrap());
        let (source, tiers) = (Arc::clone(&bases), Arc::clone(&tiers));
        let start: StartTasks = Box::new(move |cluster, mut network| {
            if reports == Reports::NotOfSilent {
                network.transport = Arc::new(Presuming(network.transport));
            }
            let config = ColdConfig {
                cache_bytes: 0,
                quiet_seconds: 0,
                keep_seconds: 0,
                timeout_seconds: 1,
            };
            let node = cluster.node();
            let (tier, tasks) = ColdTier::start(config, cluster, bases, Some(network));
            tiers.lock().insert(node, Arc::downgrade(&tier));
            tasks
        });
        (Some(source as _), start)
    })
}

async fn until_ok<T, E: std::fmt::Debug>(what: &str, attempt: impl AsyncFn() -> Result<T, E>) -> T {
    for _ in 0..600 {
        if let Ok(done) = Box::pin(attempt()).await {
            return done;
        }
        sleep(PAUSE).await;
    }
    Box::pin(attempt()).await.expect(what)
}

async fn submit(meta: &MetaClient, command: Command) {
    until_ok("a change of the catalog", async || meta.submit(&command).await).await;
}

async fn read(scan: VnodeScan) -> Result<Rows, String> {
    tokio::task::spawn_blocking(|| rows::collect(scan))
        .await
        .unwrap()
        .map_err(|error| error.to_string())
}

impl World {
    pub(crate) async fn found(seed: u64, reports: Reports) -> Self {
        let (objects, removed, random) =
            (BTreeMap::new(), Default::default(), StdRng::seed_from_u64(seed));
        let (bucket, tiers) = (
            Arc::new(Mutex::new(Bucket { objects, removed, failure_rate: 0.0, random })),
            Arc::default(),
        );
        let equip = equip(Arc::clone(&bucket), Arc::clone(&tiers), reports);
        let nodes = Nodes::found_with(seed, Arc::new(Trace::new()), Some(equip)).await;
        let column = |name: &str, kind: ColumnKind| -> NewColumn {
            serde_json::from_value(
                serde_json::json!({ "name": name, "kind": kind, "not_null": false }),
            )
            .unwrap()
        };
        let create = |number| {
            let columns = vec![
                column("tag", ColumnKind::Tag),
                column("value", ColumnKind::Field(ValueType::I64)),
            ];
            Command::CreateTable {
                database: DATABASE,
                name: format!("t{number}"),
                columns,
                keyless: false,
                key_name: None,
            }
        };
        let mut commands: Vec<_> = (0..rows::TABLE.0).map(create).collect();
        commands.extend([
            Command::AlterDatabase { database: DATABASE, change: DatabaseChange::Replicas(3) },
            Command::Cold(ColdCommand::SetStore(DATABASE, "sim".to_owned())),
            Command::Cold(ColdCommand::SetAfter(DATABASE, Some(1))),
        ]);
        submit(&nodes.meta(), Command::All(commands)).await;
        let world =
            Self { nodes, bucket, tiers, expected: Mutex::default(), prefixes: Mutex::default() };
        let tier = world.tiers.lock()[&ALL[0]].upgrade().unwrap();
        tier.check_store("sim").await.unwrap();
        world.write(ALL[0], "first", 0..ROWS).await;
        world
    }

    pub(crate) async fn run(self, seeds: Range<u64>) -> Result<usize, String> {
        let episodes = Box::pin(async {
            self.converge().await?;
            for seed in seeds {
                println!("seed {seed}");
                Box::pin(self.episode(seed)).await?;
            }
            Ok::<_, String>(())
        });
        tokio::select! {
            outcome = episodes => outcome?,
            found = Box::pin(self.watch_versions()) => return Err(found),
        }
        let meta = self.nodes.meta();
        let bucket = meta.catalog().all_buckets().next().unwrap().id;
        submit(&meta, Command::DropBucket { bucket }).await;
        until_ok("the removal of all bases", async || {
            meta.catalog().bases().next().cloned().map_or(Ok(()), Err)
        })
        .await;
        Ok(self
            .prefixes
            .lock()
            .values()
            .filter(|prefix| self.bucket.lock().removed.contains(*prefix))
            .count())
    }

    async fn episode(&self, seed: u64) -> Result<(), String> {
        let mut random = StdRng::seed_from_u64(seed);
        let at = random.random_range(0..3);
        let (victim, client) = (ALL[at], ALL[(at + 1) % 3]);
        // A scan that began before must still read its rows afterwards.
        let pinned = match seed % 7 > 1 && random.random() {
            true => Some((self.scan(client).await, self.expected.lock().clone())),
            false => None,
        };
        let delay = Duration::from_millis(random.random_range(0..1_500));
        let changes = Box::pin(async {
            for step in 0..4 {
                // Each row changes once, so a failed attempt that is applied late does no harm.
                let row = (seed % 200 * 12 + step * 3) as i64;
                self.write(client, &format!("late{seed}"), row..row + 1).await;
                let meanwhile = async {
                    sleep(Duration::from_millis(random.random_range(0..1_000))).await;
                    self.write(client, "first", row + 1..row + 2).await;
                    self.delete(client, row + 2).await;
                };
                let settled =
                    join_all([client, victim].map(|node| timeout(OUTAGE / 2, self.settle(node))));
                drop(tokio::join!(settled, Box::pin(meanwhile)));
            }
        });
        tokio::join!(changes, Box::pin(self.fault(seed, victim, delay)));
        if let Some((scan, expected)) = pinned {
            sleep(10 * PAUSE).await;
            assert!(read(scan).await? == expected, "a pinned scan has other rows");
        }
        self.converge().await
    }

    async fn fault(&self, seed: u64, victim: NodeId, delay: Duration) {
        sleep(delay).await;
        let (wires, meta) = (&self.nodes.wires, self.nodes.meta());
        match seed % 7 {
            0 => {
                for other in ALL {
                    wires.cut(victim, other);
                    wires.cut(other, victim);
                }
                sleep(OUTAGE).await;
            }
            kind @ (1 | 2) => {
                drop(meta);
                self.nodes.crash(victim, seed, if kind == 1 { OUTAGE } else { PAUSE }).await;
            }
            3 => {
                let vnode = self.set().vnodes.iter().find(|place| place.node == victim).unwrap().id;
                submit(&meta, Command::RebuildVnode { vnode }).await;
            }
            4 => {
                self.bucket.lock().failure_rate = 0.08;
                wires.set_weather(Weather { delay_max: PAUSE / 20, lost: 0.005, doubled: 0.1 });
                sleep(OUTAGE / 4).await;
            }
            5 => {
                wires.hold(victim, OUTAGE / 3);
                sleep(OUTAGE / 3).await;
            }
            _ => {
                submit(&meta, Command::Cold(ColdCommand::SetAfter(DATABASE, None))).await;
                sleep(3 * delay).await;
                submit(&meta, Command::Cold(ColdCommand::SetAfter(DATABASE, Some(1)))).await;
            }
        }
        wires.heal();
        self.bucket.lock().failure_rate = 0.0;
    }

    /// Waits until one base is left, and reads each replica.
    async fn converge(&self) -> Result<(), String> {
        until_ok("one base for all replicas", async || {
            let set = self.set();
            self.settle(ALL[0]).await.map_err(|error| error.to_string())?;
            // A replica that has missed a comparison keeps its rows pinned until the next one.
            self.cluster(ALL[0]).checksums(set.id).await.map_err(|error| error.to_string())?;
            let bases: Vec<_> = self.nodes.meta().catalog().bases().cloned().collect();
            let is_whole = set.vnodes.iter().filter(|place| place.state.stays()).count() == 3;
            if is_whole && bases.len() == 1 { Ok(()) } else { Err(format!("{set:?} {bases:?}")) }
        })
        .await;
        for node in ALL {
            let rows = read(self.scan(node).await).await?;
            assert!(rows == *self.expected.lock(), "node {node} has other rows");
        }
        Ok(())
    }

    /// Returns as soon as the version of a replica names a base that has lost an object.
    async fn watch_versions(&self) -> String {
        loop {
            for (cluster, power) in ALL.into_iter().filter_map(|node| self.nodes.get(node)) {
                self.prefixes
                    .lock()
                    .extend(cluster.catalog().bases().map(|base| (base.id, base.prefix.clone())));
                let removed = self.bucket.lock().removed.clone();
                for place in self.set().vnodes.iter().filter(|place| place.node == cluster.node()) {
                    if let Ok(Ok(Some(base))) =
                        timeout(PAUSE, cluster.with_vnode(place.id, Vnode::base)).await
                        && power.is_on()
                        && self
                            .prefixes
                            .lock()
                            .get(&base)
                            .is_some_and(|prefix| removed.contains(prefix))
                    {
                        return format!("base {base} of {place:?} was removed");
                    }
                }
            }
            sleep(PAUSE / 2).await;
        }
    }

    fn cluster(&self, node: NodeId) -> Arc<Cluster> {
        self.nodes.get(node).unwrap().0
    }

    fn set(&self) -> ReplicaSet {
        let catalogs = ALL.into_iter().filter_map(|node| Some(self.nodes.get(node)?.0.catalog()));
        let newest = catalogs.max_by_key(|catalog| catalog.version()).unwrap();
        newest.replica_sets().next().unwrap().1.clone()
    }

    async fn settle(&self, node: NodeId) -> cluster::Result<()> {
        let tier = self.tiers.lock()[&node].upgrade();
        let Some((tier, (_, power))) = tier.zip(self.nodes.get(node)) else { return Ok(()) };
        tokio::select! {
            outcome = tier.settle(DATABASE) => outcome,
            () = power.is_off() => Ok(()),
        }
    }

    async fn scan(&self, node: NodeId) -> VnodeScan {
        until_ok("a scan", async || {
            let (cluster, set) = (self.cluster(node), self.set());
            let vnode = set.vnodes.iter().find(|place| place.node == node).unwrap().id;
            cluster.flush_vnode(vnode, cluster.acknowledged_index(set.id).await?).await?;
            cluster.with_vnode(vnode, |vnode| vnode.scan(rows::request())).await
        })
        .await
    }

    async fn write(&self, node: NodeId, tag: &str, numbers: Range<i64>) {
        let keys: Vec<_> = numbers.map(|number| (tag, START + number)).collect();
        let values: Vec<i64> = keys.iter().map(|_| self.bucket.lock().random.random()).collect();
        self.expected
            .lock()
            .extend(keys.iter().map(|(_, time)| (tag.to_owned(), *time)).zip(values.clone()));
        let mut points = rows::points(&keys, Some(0));
        points.fields[0].values = Arc::new(Int64Array::from(values));
        self.commit(node, || RowChange::Write(points.clone().into())).await;
    }

    async fn delete(&self, node: NodeId, number: i64) {
        let times = TimeRange { min: START + number, max: START + number };
        self.expected.lock().retain(|(_, time), _| !times.contains(*time));
        self.commit(node, || RowChange::DeleteMatching {
            table: rows::TABLE,
            filter: SeriesFilter::default(),
            times,
        })
        .await;
    }

    async fn commit(&self, node: NodeId, change: impl Fn() -> RowChange) {
        until_ok("a commit", async || {
            let changes = vec![UncommittedChange { database: DATABASE, change: change() }];
            self.cluster(node).commit(Transaction { changes, ..Transaction::default() }).await
        })
        .await;
    }
}

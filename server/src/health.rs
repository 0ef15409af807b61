//! Whether the node is ready for clients, and the metrics that say how it sees the other nodes.
//!
//! A task records what the cluster's model of health and the catalog's leader say. A probe only reads,
//! so it answers at once whatever the others do.

use std::sync::{Arc, Weak};
use std::time::Duration;

use cluster::Cluster;
use http::HttpMetrics;
use meta::{Catalog, MetaClient, ReplicaSet};
use model::time::SECOND_NS;
use model::{Clock, NodeId, SystemClock};
use parking_lot::Mutex;
use pg::Certificates;
use query::{Metric, QueryRuntime};
use tokio::time::{Instant, sleep, timeout};

use crate::membership::fingerprint::Fingerprint;

/// The pause between two rounds of questions to the other nodes.
const ROUND: Duration = Duration::from_secs(2);
/// The same until the node has been ready once.
const FIRST_ROUNDS: Duration = Duration::from_millis(250);
/// How long the catalog's leader may take to answer.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// A node that has reached neither the catalog's leader nor most data nodes for this long is not ready.
const CONTACT_AGE_MAX: Duration = Duration::from_secs(10);

/// What the status port tells.
pub(crate) struct Health {
    pub(crate) http_metrics: HttpMetrics,
    certificates: Option<Certificates>,
    state: Mutex<State>,
}

struct State {
    /// What the start does now; `None` once the node has caught up.
    starting: Option<String>,
    is_stopping: bool,
    is_removed: bool,
    database: Weak<QueryRuntime>,
    /// When the catalog's leader or most data nodes last answered.
    last_contact: Option<Instant>,
}

impl Health {
    /// Returns the health of a node that starts.
    pub(crate) fn new(certificates: Option<Certificates>) -> Self {
        let state = State {
            starting: Some("opening the data directory".to_owned()),
            is_stopping: false,
            is_removed: false,
            database: Weak::new(),
            last_contact: None,
        };
        Self { http_metrics: HttpMetrics::default(), certificates, state: Mutex::new(state) }
    }

    /// Notes what the start does now.
    pub(crate) fn set_starting(&self, step: &str) {
        self.state.lock().starting = Some(step.to_owned());
    }

    /// Makes the node unready for good.
    pub(crate) fn set_stopping(&self) {
        self.state.lock().is_stopping = true;
    }

    /// Returns why the node is not ready, if it is not.
    pub(crate) fn unready_reason(&self) -> Option<String> {
        let state = self.state.lock();
        if state.is_stopping {
            return Some("stopping".to_owned());
        }
        if let Some(step) = &state.starting {
            return Some(format!("starting: {step}"));
        }
        if state.is_removed {
            return Some("removed from the cluster".to_owned());
        }
        if let Some(database) = state.database.upgrade()
            && let Some(ailment) = database.cluster().health.disabling_ailment()
        {
            return Some(ailment.to_string());
        }
        let is_cut_off = state.last_contact.is_none_or(|at| at.elapsed() > CONTACT_AGE_MAX);
        is_cut_off.then(|| {
            let seconds = CONTACT_AGE_MAX.as_secs();
            format!("neither the catalog's leader nor most data nodes answered within {seconds} s")
        })
    }

    /// Returns all metrics of the status port.
    pub(crate) async fn measure(self: Arc<Self>) -> Vec<Metric> {
        let is_ready = f64::from(u8::from(self.unready_reason().is_none()));
        let mut metrics = vec![Metric::gauge("ready", "Whether /health/ready is 200", is_ready)];
        let expires_ns = self.certificates.as_ref().and_then(|one| one.borrow().expires_ns());
        metrics.extend(expires_ns.map(|expires_ns| {
            let seconds = expires_ns.saturating_sub(SystemClock.now_ns()) / SECOND_NS;
            let help = "Time until the certificate for clients expires";
            Metric::gauge("certificate_expiry_seconds", help, seconds as f64)
        }));
        let database = self.state.lock().database.upgrade();
        if let Some(database) = database {
            metrics.extend(peer_metrics(&database));
            metrics.extend(database.measures().await);
        }
        metrics
    }

    /// Keeps the record current, from the end of the start until the future is dropped.
    /// It does the same for the fingerprint of the data directory.
    pub(crate) async fn monitor(
        self: Arc<Self>,
        database: Arc<QueryRuntime>,
        fingerprint: Option<Arc<Fingerprint>>,
    ) {
        let renewed = async {
            if let Some(fingerprint) = fingerprint {
                fingerprint.keep_current(database.cluster()).await;
            }
        };
        tokio::join!(renewed, self.keep_record(Arc::clone(&database)));
    }

    async fn keep_record(&self, database: Arc<QueryRuntime>) {
        let (cluster, meta) = (database.cluster(), database.meta());
        self.ask_others(cluster, meta).await;
        self.state.lock().database = Arc::downgrade(&database);
        while let Some(problem) = own_replicas_problem(cluster).await {
            self.set_starting(&problem);
            sleep(FIRST_ROUNDS).await;
            self.ask_others(cluster, meta).await;
        }
        self.state.lock().starting = None;
        loop {
            sleep(ROUND).await;
            self.ask_others(cluster, meta).await;
        }
    }

    async fn ask_others(&self, cluster: &Cluster, meta: &MetaClient) {
        let is_led = timeout(LEADER_TIMEOUT, meta.catch_up()).await;
        let answers = cluster.health.round_trips();
        let catalog = meta.catalog();
        let answered = |id| id == cluster.node() || answers.contains_key(&id);
        let data_nodes = || catalog.nodes().filter(|node| node.roles.data);
        let reached = data_nodes().filter(|node| answered(node.id)).count();
        let at = Instant::now();
        let mut state = self.state.lock();
        if is_led == Ok(true) || reached * 2 > data_nodes().count() {
            state.last_contact = Some(at);
        }
        state.is_removed = catalog.node(cluster.node()).is_none();
    }
}

/// Returns what the replicas of a node that has just started still lack.
async fn own_replicas_problem(cluster: &Cluster) -> Option<String> {
    let is_probed = cluster.catalog().nodes().all(|node| cluster.health.has_probed(node.id));
    if !is_probed {
        return Some("probing the other nodes".to_owned());
    }
    if cluster.catalog().awaits_replicas(cluster.node()) {
        return Some("taking over the replicas of the node that it replaces".to_owned());
    }
    if let Some(set) = stranded_set(&cluster.catalog(), cluster.node()) {
        return Some(format!(
            "replica set {0} has lost its majority with the node that this one replaces; replace no other node \
             before you have saved its rows with read_from = 'unconfirmed' and run REPLICA DESTROY REPLICA_ID {0}",
            set.id.0
        ));
    }
    match cluster.lagging_replicas().await {
        0 => None,
        lagging => Some(format!("replicas that have not caught up: {lagging}")),
    }
}

/// Returns a set of a node's predecessor that still has a copy elsewhere. The next replacement might destroy that.
fn stranded_set(catalog: &Catalog, successor: NodeId) -> Option<&ReplicaSet> {
    let name = &catalog.node(successor)?.name;
    catalog.replica_sets().map(|(_, set)| set).find(|set| {
        let counting = set.vnodes.iter().filter(|place| place.state.counts());
        let mut hosts = counting.filter_map(|place| catalog.node(place.node));
        hosts.clone().any(|host| host.is_replaced && host.name == *name && host.id != successor)
            && hosts.any(|host| !host.is_replaced)
    })
}

fn peer_metrics(database: &QueryRuntime) -> Vec<Metric> {
    let peers = database.cluster().health.round_trips();
    let catalog = database.catalog();
    let is_alive = |node: NodeId| node == database.cluster().node() || peers.contains_key(&node);
    let mut metrics = vec![Metric::gauge(
        "under_replicated_sets",
        "Replica sets with fewer live replicas than they should have",
        under_replicated_sets(&catalog, is_alive) as f64,
    )];
    if let Some((status, _)) = database.meta().member() {
        let silent = status.members.iter().filter(|one| one.votes && !is_alive(one.node)).count();
        let help = "Voters of the catalog that do not answer this node";
        metrics.push(Metric::gauge("meta_voters_silent", help, silent as f64));
    }
    metrics.extend(peers.iter().map(|(node, round_trip)| {
        let help = "How long the last answer of another node took";
        let metric = Metric::gauge("peer_rtt_seconds", help, round_trip.as_secs_f64());
        metric.with("peer", &node.to_string())
    }));
    metrics
}

fn under_replicated_sets(catalog: &Catalog, is_alive: impl Fn(NodeId) -> bool) -> usize {
    let is_short = |set: &ReplicaSet, replicas: usize| {
        let live = set.vnodes.iter().filter(|place| place.state.counts() && is_alive(place.node));
        live.count() < replicas
    };
    let short = catalog.replica_sets().filter(|(bucket, set)| {
        let database = catalog.database_by_id(bucket.database);
        database.is_some_and(|database| is_short(set, catalog.replicas_of(database) as usize))
    });
    short.count()
}

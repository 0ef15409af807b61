//! Gives each life of a simulated node its query layer, and runs statements in sessions on it.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cluster::Cluster;
use cold::{ColdConfig, ColdTier, NamedStores, OpenBases};
use futures::TryStreamExt;
use meta::MetaClient;
use model::NodeId;
use model::clock::SetClock;
use parking_lot::Mutex;
use query::alerts::Receivers;
use query::{DatabaseConfig, Output, QueryRuntime, ScalarValue, Session, Tracking};
use tempfile::TempDir;
use tokio::runtime::Handle;

use crate::nodes::{Equip, StartTasks};

/// The query layer of the newest life of each node.
pub(crate) struct Runtimes {
    by_node: Mutex<BTreeMap<NodeId, Arc<QueryRuntime>>>,
    /// For the audit log and for spills, which no run reads.
    folder: TempDir,
}

impl Runtimes {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { by_node: Mutex::default(), folder: tempfile::tempdir().unwrap() })
    }

    pub(crate) fn equip(self: Arc<Self>) -> Equip {
        Box::new(move |meta, disk, _| {
            let stores = Arc::new(NamedStores::new(BTreeMap::new(), 1));
            let bases = OpenBases::new(stores, meta.clone(), Arc::new(disk), Path::new("data"));
            let (bases, runtimes) = (Arc::new(bases.unwrap()), Arc::clone(&self));
            let start: StartTasks = Box::new(move |cluster, network| {
                let config = ColdConfig {
                    cache_bytes: 0,
                    quiet_seconds: 3_600,
                    keep_seconds: 3_600,
                    timeout_seconds: 1,
                };
                let (cold, tasks) =
                    ColdTier::start(config, Arc::clone(&cluster), bases, Some(network));
                runtimes.start(meta, cluster, cold);
                tasks
            });
            (None, start)
        })
    }

    fn start(&self, meta: MetaClient, cluster: Arc<Cluster>, cold: Arc<ColdTier>) {
        let config = DatabaseConfig {
            memory_bytes: 64 << 20,
            column_cache_bytes: 1 << 20,
            formula_bytes: 8 << 20,
            plan_cache_bytes: 8 << 20,
            system_table_bytes: 1 << 20,
            spill_bytes: 1 << 20,
            tracking: Tracking { counts_statements: false, slow_after: Duration::from_secs(3_600) },
            spill_dir: self.folder.path().to_path_buf(),
            files: query::FilesConfig::default(),
            cold,
            audit: self.folder.path().join("audit.log"),
            oidc: None,
            receivers: Arc::new(Receivers::new(&BTreeMap::new()).unwrap()),
            connections: Arc::default(),
        };
        let (node, clock) = (cluster.node(), Arc::new(SetClock::new(0)));
        let runtime = QueryRuntime::new((meta, cluster), clock, &config, Handle::current(), None);
        self.by_node.lock().insert(node, runtime.unwrap());
    }

    pub(crate) fn connect(&self, node: NodeId) -> query::Result<Arc<Session>> {
        let runtime = Arc::clone(&self.by_node.lock()[&node]);
        let (user, tenant) = (meta::FIRST_USER, Some(meta::FIRST_TENANT));
        Session::connect(&runtime, user, meta::FIRST_DATABASE, tenant).map(Arc::new)
    }
}

/// Runs one statement. Returns its rows, which must hold integers.
pub(crate) async fn run(session: &Arc<Session>, sql: &str) -> query::Result<Vec<Vec<i64>>> {
    let statements = query::parse(session, sql).unwrap();
    let Output::Rows(stream) = query::execute(session, &statements[0], &[]).await? else {
        return Ok(Vec::new());
    };
    let mut rows = Vec::new();
    for batch in stream.try_collect::<Vec<_>>().await? {
        for row in 0..batch.num_rows() {
            let values = batch.columns().iter().map(|column| {
                ScalarValue::try_from_array(column, row)
                    .unwrap()
                    .to_string()
                    .parse::<i64>()
                    .unwrap()
            });
            rows.push(values.collect());
        }
    }
    Ok(rows)
}

//! What all sessions share: the ways to catalog and cluster, what every session starts from, limits, counters and logs.

pub mod advisory_locks;
pub mod audit;
pub mod backends;
pub mod commit_groups;
pub mod dropped_tenants;
pub mod history;
mod lease;
pub mod logins;
mod memory_ledger;
mod memory_shares;
pub mod messages;
pub mod metrics;
pub mod notifications;
pub mod plans;
pub mod problems;
pub mod quotas;
pub mod row_changes;
pub mod row_locks;
mod rules;
pub mod running;
pub mod session_memory;
mod sleep;
pub mod slots;
pub mod sources;
pub mod statistics;
pub mod supervisor;
pub mod system_tables;
pub mod tenant_folders;
pub mod threads;
pub mod transaction_ids;
pub mod usage;
pub mod watchdog;

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use alerts::{Receivers, StateCache};
use blob_store::FilesConfig;
use cluster::Cluster;
use cold::ColdTier;
use datafusion::config::ConfigNonZeroUsize;
use datafusion::error::DataFusionError;
use datafusion::execution::cache::cache_manager::CacheManagerConfig;
use datafusion::execution::config::SessionConfig;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::memory_pool::{GreedyMemoryPool, MemoryPool, TrackConsumersPool};
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{SessionState, SessionStateBuilder, SessionStateDefaults};
use execution::apply::TakesParameters;
use execution::stages::worker::StageService;
use execution::stages::{StageNetwork, Stages};
use meta::{Catalog, MetaClient};
use model::Clock;
use model::schema::TIME_ZONE;
use ordinary_tables::read::{ColumnCache, OrdinaryRows};
use ordinary_tables::sequences::Sequences;
use stored_views::{NodeViews, ViewRows};
use tokio::runtime::Handle;
use values::error::{Error, Result};

use crate::access::login_delay::Logins;
use crate::access::oidc::OidcIssuer;
use crate::access::public_key::PublicKey;
use crate::access::scram::Verifier;
use crate::database::audit::Audit;
use crate::database::backends::Backends;
use crate::database::logins::AuditedRequests;
use crate::database::memory_shares::LendingPool;
use crate::database::notifications::Listeners;
use crate::database::plans::PlanCache;
use crate::database::quotas::Quotas;
use crate::database::running::AllRunning;
use crate::database::system_tables::SystemTableCache;
use crate::database::usage::Usage;
use crate::database::watchdog::Watchdog;

/// Consumers named when memory runs out.
const CONSUMERS_NAMED: std::num::NonZeroUsize =
    std::num::NonZeroUsize::new(5).expect("five is not zero");

/// Settings of query processing.
#[derive(Clone, Debug)]
pub struct DatabaseConfig {
    /// Bytes of memory all queries share; what does not fit spills to disk.
    pub memory_bytes: usize,
    /// Bytes of memory for decoded columns of ordinary tables.
    pub column_cache_bytes: usize,
    /// Bytes of memory for the formulas of all sessions.
    pub formula_bytes: usize,
    /// Bytes of memory for cached plans.
    pub plan_cache_bytes: usize,
    /// Bytes of memory for the rows of `pg_catalog`.
    pub system_table_bytes: usize,
    /// Bytes of disk all queries may spill to.
    pub spill_bytes: u64,
    /// Which statements are recorded.
    pub tracking: Tracking,
    /// Where they spill.
    pub spill_dir: PathBuf,
    /// Which files outside of the database they may use.
    pub files: FilesConfig,
    /// The node's part in cold storage.
    pub cold: Arc<ColdTier>,
    /// The file of the audit log.
    pub audit: PathBuf,
    /// The OIDC issuer whose tokens are accepted.
    pub oidc: Option<Arc<OidcIssuer>>,
    /// The receivers of alerts.
    pub receivers: Arc<Receivers>,
    /// The brokers and databases that sources read.
    pub connections: Arc<connectors::Connections>,
}

/// Which statements a node records.
#[derive(Clone, Copy, Debug)]
pub struct Tracking {
    /// Whether `pg_stat_statements` is filled.
    pub counts_statements: bool,
    /// A statement that takes so long enters the history.
    pub slow_after: std::time::Duration,
}

/// What every session starts from. Behind a trait, for a future that reaches a [`SessionState`] takes the compiler
/// seconds: it then proves for all kinds of expressions that they may go to another thread.
trait Template: std::fmt::Debug + Send + Sync {
    fn state(&self) -> &SessionState;
}

impl Template for SessionState {
    fn state(&self) -> &SessionState {
        self
    }
}

/// What all sessions of a node share, as front ends see it.
#[derive(Debug)]
pub struct QueryRuntime {
    pub tracking: Tracking,
    pub transaction_ids: transaction_ids::TransactionIds,
    meta: MetaClient,
    /// The last stored catalog that had old roles, and its conversion.
    converted: parking_lot::Mutex<Option<[Arc<Catalog>; 2]>>,
    cluster: Arc<Cluster>,
    cold: Arc<ColdTier>,
    clock: Arc<dyn Clock>,
    /// When it began to serve.
    started_ns: i64,
    template: Box<dyn Template>,
    threads: Handle,
    running: Arc<AllRunning>,
    unwritten_metrics: history::metrics::UnwrittenHour,
    findings: problems::findings::Findings,
    suspects: problems::suspects::Suspects,
    watchdog: Arc<Watchdog>,
    usage: Usage,
    statistics: statistics::Statistics,
    files: FilesConfig,
    logins: Logins,
    oidc: Option<Arc<OidcIssuer>>,
    receivers: Arc<Receivers>,
    alert_states: StateCache,
    sources: sources::Sources,
    exported_snapshots: slots::ExportedSnapshots,
    audited_requests: AuditedRequests,
    audit: Audit,
    quotas: Arc<Quotas>,
    /// What part of queries other nodes do; `None` where there are none.
    stages: Option<Stages>,
    plans: PlanCache,
    system_tables: SystemTableCache,
    /// What all sessions keep between statements.
    session_memory: Arc<dyn MemoryPool>,
    formula_memory: Arc<dyn MemoryPool>,
    commit_queues: commit_groups::Queues,
    listeners: Arc<Listeners>,
    backends: Arc<Backends>,
    sequences: Arc<Sequences>,
}

impl QueryRuntime {
    /// Joins catalog and data. `threads` run the queries; they should be none that serve clients.
    /// `network` leads to the nodes that do part of them, where there are others.
    ///
    /// # Errors
    /// A spill folder that cannot be used.
    pub fn new(
        (meta, cluster): (MetaClient, Arc<Cluster>),
        clock: Arc<dyn Clock>,
        config: &DatabaseConfig,
        threads: Handle,
        network: Option<StageNetwork>,
    ) -> Result<Arc<Self>> {
        let vnodes = cluster::VnodeBudget::from_cluster(&cluster);
        let watchdog = Watchdog::start(vnodes, threads.metrics().num_workers())?;
        let mut template = template(config, Arc::clone(&watchdog))?;
        let quotas = Arc::<Quotas>::default();
        let stages = |network| {
            let (meta, quotas) = (meta.clone(), Arc::clone(&quotas));
            let shared = Arc::clone(template.runtime_env());
            let runtime_of = move |tenant| match meta.catalog().tenant_by_id(tenant) {
                Some(tenant) => quotas.runtime(&shared, tenant),
                None => Arc::clone(&shared),
            };
            Stages::new(network, &template, Arc::downgrade(&cluster), Arc::new(runtime_of))
        };
        let stages = network.map(stages).transpose()?;
        if let Some(stages) = &stages {
            template = stages.in_template(template)?;
        }
        let (running, usage) = (Arc::default(), Usage::default());
        let sequences = Arc::default();
        let folder = config.files.folder.clone();
        let (listeners, backends) =
            messages::receive(cluster.relay(), &meta, &running, Arc::clone(&sequences), folder);
        Ok(Arc::new(Self {
            meta,
            converted: Default::default(),
            cluster,
            started_ns: clock.now_ns(),
            clock,
            template: Box::new(template),
            threads,
            running,
            unwritten_metrics: Default::default(),
            findings: Default::default(),
            suspects: Default::default(),
            tracking: config.tracking,
            watchdog,
            usage,
            statistics: statistics::Statistics::default(),
            files: config.files.clone(),
            cold: Arc::clone(&config.cold),
            logins: Logins::default(),
            oidc: config.oidc.clone(),
            receivers: Arc::clone(&config.receivers),
            alert_states: StateCache::default(),
            exported_snapshots: slots::ExportedSnapshots::default(),
            sources: sources::Sources::new(Arc::clone(&config.connections)),
            audited_requests: AuditedRequests::default(),
            audit: Audit::open(&config.audit)?,
            quotas,
            stages,
            transaction_ids: transaction_ids::TransactionIds::default(),
            plans: PlanCache::new(config.plan_cache_bytes),
            system_tables: SystemTableCache::new(config.system_table_bytes),
            session_memory: Arc::new(GreedyMemoryPool::new(config.memory_bytes / 2)),
            formula_memory: Arc::new(GreedyMemoryPool::new(config.formula_bytes)),
            commit_queues: commit_groups::Queues::default(),
            listeners,
            backends,
            sequences,
        }))
    }

    /// Returns the service that takes stages of other nodes' queries, where there are others.
    pub fn stage_service(&self) -> Option<StageService> {
        let (watchdog, meta) = (Arc::clone(&self.watchdog), self.meta.clone());
        let new_token = move |tenant| watchdog.token(&meta.catalog(), tenant);
        Some(self.stages.as_ref()?.service(self.threads.clone(), Arc::new(new_token)))
    }

    /// Returns whether other nodes may do part of a query. Stages need direct links.
    pub fn has_stages(&self) -> bool {
        self.stages.is_some() && !self.cluster().health.has_detours()
    }

    /// Refuses who failed to log in too often to try again so soon.
    ///
    /// # Errors
    /// 53400, which says how long to wait.
    pub fn check_login(&self, user: &str, from: IpAddr) -> Result<()> {
        let checked = self.logins.check(user, from);
        if checked.is_err() {
            self.audit.login(self.now_ns(), user, from, "53400");
        }
        checked
    }

    /// Notes how a login by password ended.
    pub fn note_login(&self, user: &str, from: IpAddr, succeeded: bool) {
        self.logins.note(user, from, succeeded);
        self.audit.login(self.now_ns(), user, from, if succeeded { "ok" } else { "28P01" });
    }

    /// Returns the receivers of alerts.
    pub fn receivers(&self) -> &Receivers {
        &self.receivers
    }

    /// Returns the states of the alerts that run on this node.
    pub fn alert_states(&self) -> &StateCache {
        &self.alert_states
    }

    /// Returns the snapshots that replication slots have exported on this node.
    pub fn exported_snapshots(&self) -> &slots::ExportedSnapshots {
        &self.exported_snapshots
    }

    /// Returns the connections, and the metrics of sources.
    pub fn sources(&self) -> &sources::Sources {
        &self.sources
    }

    pub fn listeners(&self) -> &Arc<Listeners> {
        &self.listeners
    }

    pub fn backends(&self) -> &Arc<Backends> {
        &self.backends
    }

    pub fn sequences(&self) -> &Arc<Sequences> {
        &self.sequences
    }

    pub fn formula_memory(&self) -> &Arc<dyn MemoryPool> {
        &self.formula_memory
    }

    pub fn plans(&self) -> &PlanCache {
        &self.plans
    }

    /// Returns the rows of `pg_catalog` that sessions share.
    pub fn system_tables(&self) -> &SystemTableCache {
        &self.system_tables
    }

    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    pub fn audit(&self) -> &Audit {
        &self.audit
    }

    pub fn running(&self) -> &Arc<AllRunning> {
        &self.running
    }

    /// Returns what stops statements that are out of time or memory.
    pub fn watchdog(&self) -> &Watchdog {
        &self.watchdog
    }

    pub fn usage(&self) -> &Usage {
        &self.usage
    }

    /// Returns the counts of `pg_stat_database` and `pg_stat_statements`.
    pub fn statistics(&self) -> &statistics::Statistics {
        &self.statistics
    }

    pub fn files(&self) -> &FilesConfig {
        &self.files
    }

    pub fn query_threads(&self) -> &Handle {
        &self.threads
    }

    pub fn meta(&self) -> &MetaClient {
        &self.meta
    }

    /// Returns the newest catalog. Old roles are converted in it, even while that cannot be stored.
    pub fn catalog(&self) -> Arc<Catalog> {
        let stored = self.meta.catalog();
        if !stored.has_old_roles() {
            return stored;
        }
        let mut last = self.converted.lock();
        last.take_if(|[from, _]| !Arc::ptr_eq(from, &stored));
        let convert = || [Arc::clone(&stored), Arc::new(stored.with_converted_roles())];
        Arc::clone(&last.get_or_insert_with(convert)[1])
    }

    pub fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// Returns the node's part in cold storage.
    pub fn cold(&self) -> &Arc<ColdTier> {
        &self.cold
    }

    /// Returns the time now, nanoseconds since the epoch.
    pub fn now_ns(&self) -> i64 {
        self.clock.now_ns()
    }

    /// Returns the time at which it began to serve, nanoseconds since the epoch.
    pub fn started_ns(&self) -> i64 {
        self.started_ns
    }

    /// Returns the time by which rows and dropped objects are old.
    pub fn old_by_ns(&self) -> i64 {
        self.cluster.old_by_ns()
    }

    pub fn template(&self) -> &SessionState {
        self.template.state()
    }

    /// Returns the verifier of a user's password: `None` where there is no such user, `Some(None)`
    /// where it has no password.
    pub fn verifier(&self, user: &str) -> Option<Option<Verifier>> {
        let catalog = self.catalog();
        let user = catalog.user(user)?;
        // A user with a key or another login method is not trusted for lack of a password.
        let has_other_proof = user.rsa_public_key.is_some() || !user.login.is_password();
        let verifier = user.verifier.as_deref().filter(|_| user.login.is_password());
        let verifier = verifier.or(has_other_proof.then_some(""));
        let has_expired = user.valid_until_us.is_some_and(|end_us| end_us < self.now_ns() / 1_000);
        let verifier = if has_expired { Some("") } else { verifier };
        Some(verifier.map(|text| {
            // One that cannot be read lets nobody in.
            let unusable = || Verifier {
                iterations: 1,
                salt: Vec::new(),
                stored_key: vec![0; 32],
                server_key: vec![0; 32],
            };
            Verifier::parse(text).unwrap_or_else(unusable)
        }))
    }

    /// Returns whether a program on this machine may log in as a user without any proof. That
    /// holds for users without a password, and ends for all of them once `root` has one.
    pub fn is_trusted_locally(&self, user: &str) -> bool {
        [user, "root"].into_iter().all(|name| matches!(self.verifier(name), Some(None)))
    }

    /// Returns the public key of a user who has one.
    pub fn public_key(&self, user: &str) -> Option<PublicKey> {
        let catalog = self.catalog();
        let user = catalog.user(user).filter(|user| user.login.is_password())?;
        PublicKey::parse(user.rsa_public_key.as_deref()?).ok()
    }
}

/// Builds what every session starts from: functions, rules and the shared memory.
fn template(config: &DatabaseConfig, watchdog: Arc<Watchdog>) -> Result<SessionState> {
    let pool = LendingPool::new(config.memory_bytes, Box::new(move || watchdog.holdings()));
    let disk = DiskManagerBuilder::default()
        .with_mode(DiskManagerMode::Directories(vec![config.spill_dir.clone()]))
        .with_max_temp_directory_size(config.spill_bytes);
    // What a file holds is asked anew: a cache knows files by their paths alone, whose store is another's.
    let caches = CacheManagerConfig::default()
        .with_metadata_cache_limit(0)
        .with_list_files_cache_limit(0)
        .with_file_statistics_cache_limit(0);
    let runtime = RuntimeEnvBuilder::new()
        .with_cache_manager(caches)
        .with_memory_pool(Arc::new(TrackConsumersPool::new(pool, CONSUMERS_NAMED)))
        .with_disk_manager_builder(disk)
        .build_arc()?;
    let mut session = SessionConfig::new()
        .with_create_default_catalog_and_schema(false)
        .with_information_schema(false)
        .with_collect_statistics(false)
        .with_extension(Arc::new(TakesParameters(|table| {
            table.is::<OrdinaryRows>() || table.is::<ViewRows>()
        })))
        .with_extension(Arc::<NodeViews>::default())
        .with_extension(Arc::new(ColumnCache::new(config.column_cache_bytes)));
    let options = session.options_mut();
    options.optimizer = rules::options();
    options.sql_parser.dialect = datafusion::config::Dialect::PostgreSQL;
    options.sql_parser.map_string_types_to_utf8view = false;
    options.execution.time_zone = Some(TIME_ZONE.to_owned());
    // A few rows are not worth another thread, though their number is an estimate.
    options.execution.use_row_number_estimates_to_optimize_partitioning = true;
    // `x IS NOT TRUE` is never NULL, though its physical expression says that it may be: no reason to refuse a query.
    options.execution.skip_physical_aggregate_schema_check = true;
    // The pool keeps room for the merge of a sort, so a small sort need not reserve 10 MiB.
    options.execution.sort_spill_reservation_bytes = 0;
    // Each batch that an exchange spills gets a file of its own. With two open files, its reader may
    // wait at the end of one while the batch is in the other (apache/datafusion#24883).
    options.execution.max_spill_file_size_bytes = ConfigNonZeroUsize::try_new(1)?;
    options.explain.show_statistics = false;
    // Only what computes: no file formats, no table factories, no way to files of the server.
    let state = SessionStateBuilder::new()
        .with_config(session)
        .with_runtime_env(runtime)
        .with_scalar_functions(
            [
                expressions::functions::scalar(),
                series_functions::scalars(),
                toolkit::scalars(),
                analyzer::extension_functions().map(|one| one.implementation()).collect(),
                forecasts::scalars(),
                expressions::numeric::scalars(),
                expressions::wide_times::scalars(),
                vec![sleep::function()],
            ]
            .concat(),
        )
        .with_aggregate_functions(
            [
                expressions::functions::aggregate(),
                series_functions::aggregates(),
                timelines::aggregates(),
                toolkit::aggregates(),
                window_functions::Median::aggregates(),
                expressions::numeric::aggregates(),
            ]
            .concat(),
        )
        .with_window_functions(expressions::functions::window())
        .with_table_function_list(SessionStateDefaults::default_table_functions())
        .with_analyzer_rules(rules::analyzer_rules())
        .with_optimizer_rules(rules::optimizer_rules())
        .with_physical_optimizer_rules(rules::physical_rules())
        .with_query_planner(Arc::new(execution::extension_planner::Planner))
        .build();
    Ok::<_, DataFusionError>(state).map_err(Error::from)
}

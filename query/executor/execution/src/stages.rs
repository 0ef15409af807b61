//! Stages of a query that run on the nodes that hold the rows: what passes a filter, partial aggregates and
//! the first rows of an order travel, not all rows.
//!
//! | module       | holds                                                        |
//! |--------------|--------------------------------------------------------------|
//! | `cut`        | where a plan is cut: what lies below runs where the rows are |
//! | `chain`      | the operators above a scan, as a stage                       |
//! | `shuffle`    | aggregates and joins that query nodes share                  |
//! | `estimates`  | whether that pays                                            |
//! | `round_trip` | whether a plan would arrive unchanged                        |
//! | `analyze`    | `EXPLAIN ANALYZE` of such a plan                             |
//! | `codec`      | a scan on its way                                            |
//! | `worker`     | what this node does for the stages of others                 |
//!
//! The stages, their tasks and what travels between them are datafusion-distributed's; ours is where the
//! cuts are, who runs what, and the way to other nodes. Invariant: a plan without stages gives the same
//! rows, for a scan reads any vnode from anywhere; so a query whose stage fails before its first row is
//! done once more without them.

mod analyze;
mod chain;
mod codec;
mod cut;
mod errors;
mod estimates;
mod round_trip;
mod shuffle;
pub mod worker;

use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use cluster::{Cluster, ReadFrom};
use datafusion::catalog::Session as PlanningSession;
use datafusion::common::extensions_options;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::config::{ConfigExtension, ConfigOptions};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::context::QueryPlanner;
use datafusion::execution::{FunctionRegistry, SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::analyze::AnalyzeExec;
use datafusion::prelude::SessionConfig;
use datafusion_distributed::grpc::{BoxCloneSyncChannel, create_worker_client};
use datafusion_distributed::{
    ChannelResolver, DistributedExt, DistributedLeafExec, NetworkBoundaryExt, NetworkShuffleExec,
    RouteTasksEvent, RouteTasksEventResponse, SessionStateBuilderExt, Worker, WorkerChannel,
    WorkerResolver,
};
use expressions::rules::checked_arithmetic::checked_functions;
use expressions::walk::Walk;
use meta::{Formats, Node, NodeState};
use model::sqlstate::CANNOT_CONNECT_NOW;
use model::{NodeId, TenantId};
use tokio::runtime::Handle;
use tonic::codegen::http::{HeaderMap, HeaderName, HeaderValue};
use tonic::transport::Channel;
use url::Url;
use values::error::Error;

use crate::scan::TskvScanExec;
use crate::stages::cut::CutStages;
use crate::stages::worker::{
    BUILD_HEADER, OTHER_BUILD, RuntimeOf, TENANT_HEADER, ZONE_HEADER, build_name,
};

pub use worker::{NewToken, StageService};

/// The name of the service that takes stages, as the paths of its requests say.
pub const STAGE_SERVICE: &str = "worker.WorkerService";
/// The most nodes that share a stage. Each reads a stream from every task below it.
const SHUFFLE_NODES_MAX: usize = 16;
/// What each of those streams buffers. It counts as memory of the tenant.
const SHUFFLE_BUFFER_BYTES: usize = 4 << 20;

extensions_options! {
    /// What a query says of stages.
    struct StageOptions {
        /// From how many rows on other nodes work on what they read; where nothing is said, from none.
        pub rows_min: usize, default = usize::MAX
        /// From how many such rows query nodes share aggregates and joins; 0 is never.
        pub shuffle_rows_min: Option<usize>, default = Some(0)
        /// Whether any replica may be read, of what is as old in milliseconds; empty: those that lead.
        pub any_stale_ms: Option<u64>, default = None
    }
}

impl ConfigExtension for StageOptions {
    const PREFIX: &'static str = "stages";
}

/// Returns from how many rows on other nodes work on what they read: below that the rows are here sooner
/// than a plan is there.
pub fn stage_rows_min(options: &ConfigOptions) -> usize {
    options.extensions.get::<StageOptions>().map_or(usize::MAX, |options| options.rows_min)
}

/// Returns [`StageThresholds::shuffle_rows_min`].
fn shuffle_rows_min(options: &ConfigOptions) -> Option<usize> {
    options.extensions.get::<StageOptions>().map_or(Some(0), |stages| stages.shuffle_rows_min)
}

/// From how many rows on other nodes a query is distributed.
#[derive(Clone, Copy, Debug)]
pub struct StageThresholds {
    /// For stages on the nodes that read.
    pub rows_min: usize,
    /// For shuffles; 0 is never, and with `None` estimates decide.
    pub shuffle_rows_min: Option<usize>,
}

/// The headers of each request for a stage of a query.
struct StageHeaders(HeaderMap);

/// Keeps a query from having stages.
pub fn forbid(options: &mut ConfigOptions) {
    if let Some(stages) = options.extensions.get_mut::<StageOptions>() {
        stages.rows_min = usize::MAX;
    }
}

/// Returns whether a node of another build has refused a query because of its shuffles.
pub fn is_refused_shuffle(error: &DataFusionError) -> bool {
    error.to_string().contains(OTHER_BUILD)
}

/// Returns which replicas a query reads; those that lead where nothing is said.
pub fn read_from(options: &ConfigOptions) -> ReadFrom {
    let stale = options.extensions.get::<StageOptions>().and_then(|options| options.any_stale_ms);
    let any = |ms| ReadFrom::Any { stale: Duration::from_millis(ms) };
    stale.map_or(ReadFrom::Leader, any)
}

/// Lets a query of a tenant have stages, from so many rows on other nodes on, and read other replicas than
/// those that lead.
///
/// # Errors
/// None that is known.
pub fn allow(
    state: &mut SessionState,
    tenant: TenantId,
    thresholds: StageThresholds,
    from: ReadFrom,
) -> Result<()> {
    let mut config = state.config().clone();
    let any_stale_ms = match from {
        ReadFrom::Leader => None,
        ReadFrom::Any { stale } => u64::try_from(stale.as_millis()).ok(),
    };
    let StageThresholds { rows_min, shuffle_rows_min } = thresholds;
    config.options_mut().extensions.insert(StageOptions {
        rows_min,
        shuffle_rows_min,
        any_stale_ms,
    });
    let zone = config.options().execution.time_zone.clone().unwrap_or_default();
    let zone = HeaderValue::try_from(zone).map_err(|error| Error::internal(error.to_string()))?;
    let headers = HeaderMap::from_iter([
        (HeaderName::from_static(ZONE_HEADER), zone),
        (HeaderName::from_static(TENANT_HEADER), HeaderValue::from(tenant.0)),
    ]);
    *state.config_mut() = config.with_extension(Arc::new(StageHeaders(headers)));
    // Functions are made with these: of other options they would be others.
    let options = Arc::clone(state.config().options());
    state.execution_props_mut().config_options = Some(options);
    Ok(())
}

/// The way of stages to other nodes.
#[derive(Clone)]
pub struct StageNetwork {
    /// This node.
    pub node: NodeId,
    /// Gives the connection to a node, or says why there is none.
    pub channel: ChannelTo,
}

/// Gives the connection to a node, or says why there is none.
pub type ChannelTo = Arc<dyn Fn(NodeId) -> std::result::Result<Channel, String> + Send + Sync>;

/// The stages of this node's queries, and of others' that run here.
#[derive(Clone)]
pub struct Stages {
    network: StageNetwork,
    worker: Worker,
    own: Url,
    nodes: QueryNodes,
}

impl std::fmt::Debug for Stages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stages").field("own", &self.own.as_str()).finish_non_exhaustive()
    }
}

impl Stages {
    /// Makes them; `template` is what sessions start from.
    ///
    /// # Errors
    /// None that is known.
    pub fn new(
        network: StageNetwork,
        template: &SessionState,
        cluster: Weak<Cluster>,
        runtime_of: RuntimeOf,
    ) -> Result<Self> {
        let own = url(network.node)?;
        let nodes = QueryNodes { own: network.node, cluster: Weak::clone(&cluster) };
        let worker =
            worker::worker(with_checked_functions(template)?, cluster, network.clone(), runtime_of);
        Ok(Self { worker, network, own, nodes })
    }

    /// Returns what sessions start from, able to make stages.
    pub fn in_template(&self, template: SessionState) -> Result<SessionState> {
        let nodes = self.nodes.clone();
        let cut = CutStages::new(nodes.clone(), with_checked_functions(&template)?);
        let local = self.worker.to_local_worker_context(self.own.clone());
        let config = template
            .config()
            .clone()
            .with_distributed_worker_resolver(self.clone())
            .with_distributed_metrics_collection(false)?
            .with_distributed_channel_resolver(self.network.clone())
            .with_distributed_user_codec(codec::ScanCodec::sending())
            .with_distributed_local_worker_context(local)
            .with_distributed_route_tasks_handler(move |event: RouteTasksEvent<'_>| {
                Some(route(&event, &nodes))
            });
        Ok(SessionStateBuilder::new_from_existing(template)
            .with_config(config)
            .with_physical_optimizer_rule(Arc::new(cut))
            .build())
    }

    /// Returns the service that takes stages of other nodes; they run on `threads`.
    pub fn service(&self, threads: Handle, new_token: NewToken) -> StageService {
        StageService::new(self.worker.clone(), threads, new_token)
    }
}

/// Returns whether a plan has stages.
pub fn has_stages(plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    plan.exists(|plan| Ok(plan.is_network_boundary()))
}

/// Adds the functions that plans have and SQL cannot name: another node finds each by its name.
fn with_checked_functions(template: &SessionState) -> Result<SessionState> {
    let mut state = template.clone();
    for function in checked_functions() {
        state.register_udf(Arc::new(function))?;
    }
    Ok(state)
}

/// Turns the failure of a connection between stages into 57P03, and gives the error of a remote stage
/// its SQLSTATE back.
pub fn explain_lost_node(error: DataFusionError) -> DataFusionError {
    if let Some(received) = errors::received(&error) {
        return received.into();
    }
    // A status of gRPC that has passed through another node is only a string.
    match error.find_root() {
        DataFusionError::External(cause) if cause.to_string().starts_with("code: '") => {
            tracing::warn!(%cause, "a stage has lost its connection");
            let message = "a node that computed a part of this query does not answer";
            Error::new(CANNOT_CONNECT_NOW, message).hint("run the query again").into()
        }
        _ => error,
    }
}

/// Makes a plan that was cut ready to run in a session.
///
/// # Errors
/// None that is known.
pub async fn finished(
    plan: Arc<dyn ExecutionPlan>,
    state: &mut SessionState,
) -> Result<Arc<dyn ExecutionPlan>> {
    let plan = crate::widening::attempt_early(plan, &state.task_ctx()).await?;
    if !has_stages(&plan)? {
        return Ok(plan);
    }
    let analyze = plan.downcast_ref::<AnalyzeExec>();
    let mut config = state.config().clone();
    let mut headers =
        config.get_extension::<StageHeaders>().map(|own| own.0.clone()).unwrap_or_default();
    if plan.exists(|node| Ok(node.is::<NetworkShuffleExec>()))? {
        let build = HeaderValue::try_from(build_name());
        let build = build.map_err(|error| Error::internal(error.to_string()))?;
        headers.insert(HeaderName::from_static(BUILD_HEADER), build);
        config =
            config.with_distributed_worker_connection_buffer_budget_bytes(SHUFFLE_BUFFER_BYTES)?;
    }
    // What was read where is told by EXPLAIN ANALYZE alone: to wait for it takes time.
    config = config.with_distributed_metrics_collection(analyze.is_some())?;
    *state.config_mut() = config.with_distributed_passthrough_headers(headers)?;
    let mut builder = SessionStateBuilder::new()
        .with_config(SessionConfig::new())
        .with_query_planner(Arc::new(Planned(Arc::clone(
            analyze.map_or(&plan, AnalyzeExec::input),
        ))))
        .with_distributed_planner();
    let planner = builder.query_planner().take();
    let planner = planner.ok_or_else(|| Error::internal("a planner was just set"))?;
    let distributed = planner.create_physical_plan(&LogicalPlan::default(), state).await?;
    match analyze {
        Some(analyze) => analyze::analyzed(analyze, distributed),
        None => Ok(distributed),
    }
}

/// Gives a plan that is there already.
#[derive(Debug)]
struct Planned(Arc<dyn ExecutionPlan>);

#[async_trait]
impl QueryPlanner for Planned {
    async fn create_physical_plan(
        &self,
        _: &LogicalPlan,
        _: &dyn PlanningSession,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::clone(&self.0))
    }
}

/// The name of a node where stages are sent. The connection knows where it is.
fn url(node: NodeId) -> Result<Url> {
    let text = format!("http://node-{node}/");
    Url::parse(&text).map_err(|error| Error::internal(format!("{text}: {error}")).into())
}

fn node_of(url: &Url) -> Option<NodeId> {
    url.host_str()?.strip_prefix("node-")?.parse().ok().map(NodeId)
}

/// Finds the nodes that share the stages above shuffles.
#[derive(Clone)]
struct QueryNodes {
    own: NodeId,
    cluster: Weak<Cluster>,
}

impl QueryNodes {
    /// Returns whether the cluster has no node of an older release, which would refuse a shuffle.
    fn are_upgraded(&self) -> bool {
        self.cluster.upgrade().is_some_and(|all| all.catalog().uses_formats(Formats::OWN.catalog))
    }

    /// Returns this node, then the living query nodes of its data center.
    fn living(&self) -> Vec<NodeId> {
        let Some(cluster) = self.cluster.upgrade() else { return vec![self.own] };
        let catalog = cluster.catalog();
        let own = catalog.node(self.own);
        let helps = |node: &&Arc<Node>| {
            own.is_some_and(|own| own.id != node.id && own.data_center() == node.data_center())
                && node.roles.query
                && node.state != NodeState::Draining
                && cluster.is_living(node.id)
        };
        let mut others: Vec<NodeId> = catalog.nodes().filter(helps).map(|node| node.id).collect();
        // In a large cluster, each node gets help from the ones that follow it.
        others.sort_by_key(|node| *node < self.own);
        std::iter::once(self.own).chain(others).take(SHUFFLE_NODES_MAX).collect()
    }
}

/// Sends the tasks of a stage to the nodes that read, or to query nodes if it reads shuffles.
fn route(event: &RouteTasksEvent<'_>, nodes: &QueryNodes) -> Result<RouteTasksEventResponse> {
    let mut urls = Vec::new();
    event.plan.apply(|plan| {
        if plan.is_network_boundary() {
            // If a node has left since planning, another takes two tasks.
            let nodes = nodes.living().into_iter().cycle().take(event.task_count);
            urls = nodes.map(url).collect::<Result<Vec<Url>>>()?;
            return Ok(TreeNodeRecursion::Stop);
        }
        let Some(leaf) = plan.downcast_ref::<DistributedLeafExec>() else {
            return Ok(TreeNodeRecursion::Continue);
        };
        let node = |scan: &Arc<dyn ExecutionPlan>| {
            let node = scan.downcast_ref::<TskvScanExec>().and_then(TskvScanExec::node);
            url(node.ok_or_else(|| Error::internal("a stage reads nothing of a node"))?)
        };
        urls = leaf.variants().iter().map(node).collect::<Result<Vec<Url>>>()?;
        Ok(TreeNodeRecursion::Stop)
    })?;
    Ok(RouteTasksEventResponse::new(urls))
}

impl WorkerResolver for Stages {
    fn get_urls(&self) -> Result<Vec<Url>> {
        Ok(vec![self.own.clone()])
    }
}

#[async_trait]
impl ChannelResolver for StageNetwork {
    async fn get_worker_client_for_url(&self, url: &Url) -> Result<Box<dyn WorkerChannel>> {
        let node = node_of(url).ok_or_else(|| Error::internal(format!("{url} is no node")))?;
        let channel = (self.channel)(node).map_err(DataFusionError::Execution)?;
        Ok(create_worker_client(BoxCloneSyncChannel::new(channel)))
    }
}

//! What this node does for the stages of other nodes' queries.

use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use cluster::Cluster;
use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion_distributed::{
    DistributedConfig, DistributedExt, Worker, WorkerPlanRewriteEvent,
    WorkerPlanRewriteEventResponse, WorkerQueryContext, WorkerSessionBuilder,
};
use futures::FutureExt;
use futures::future::BoxFuture;
use http_body_util::BodyExt;
use model::TenantId;
use tokio::runtime::Handle;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use values::error::Error;
use values::token::{CancelOnDrop, StatementToken};

use crate::rules::json_prefilters::search_bytes_first;
use crate::rules::late_fields::filter_in_scans;
use crate::stages::StageNetwork;
use crate::stages::codec::ScanCodec;
use crate::stages::errors::send_codes;

/// What a request says of its session's time zone.
pub(super) const ZONE_HEADER: &str = "x-cnosdb-time-zone";
/// What a request says of whose query it is: memory is counted as that tenant's.
pub(super) const TENANT_HEADER: &str = "x-cnosdb-tenant";
/// The sender's build, if its query has shuffles.
pub(super) const BUILD_HEADER: &str = "x-cnosdb-build";
/// What a node of another build refuses. Older releases use the same words.
pub(super) const OTHER_BUILD: &str = "a shuffle between different builds";
/// Gives the memory of a tenant's queries.
pub(super) type RuntimeOf = Arc<dyn Fn(TenantId) -> Arc<RuntimeEnv> + Send + Sync>;
/// Makes a token of a tenant that the node's watchdog knows.
pub type NewToken = Arc<dyn Fn(TenantId) -> Arc<StatementToken> + Send + Sync>;
/// The request that brings the plan of a stage. Its body ends when the query does.
const PLAN_PATH: &str = "/worker.WorkerService/CoordinatorChannel";
/// The most bytes of a plan.
const PLAN_BYTES_MAX: usize = 64 << 20;

/// Names what the hash of a key may depend on. Nodes that hash differently would split a group.
pub(super) fn build_name() -> String {
    [env!("CARGO_PKG_VERSION"), datafusion::DATAFUSION_VERSION, std::env::consts::ARCH].join(" ")
}

fn tenant_of(headers: &http::HeaderMap) -> Option<TenantId> {
    headers.get(TENANT_HEADER)?.to_str().ok()?.parse().ok().map(TenantId)
}

/// Applies the rules whose results cannot be sent. They add and remove no operator.
fn filter_early(event: WorkerPlanRewriteEvent<'_>) -> Result<WorkerPlanRewriteEventResponse> {
    filter_in_scans(search_bytes_first(event.plan)?).map(WorkerPlanRewriteEventResponse::new)
}

/// Makes what runs stages.
pub(super) fn worker(
    template: SessionState,
    cluster: Weak<Cluster>,
    network: StageNetwork,
    runtime_of: RuntimeOf,
) -> Worker {
    let runtime = Arc::clone(template.runtime_env());
    Worker::from_session_builder(StageSessions { template, cluster, network, runtime_of })
        .with_runtime_env(runtime)
        .with_version(env!("CARGO_PKG_VERSION"))
}

/// Makes the session of a stage: the functions and the options that its plan was made with.
struct StageSessions {
    template: SessionState,
    cluster: Weak<Cluster>,
    network: StageNetwork,
    runtime_of: RuntimeOf,
}

impl WorkerSessionBuilder for StageSessions {
    crate::forward_async! {
        fn build_session_state<>(&self, context: WorkerQueryContext) -> SessionState => ready
    }
}

impl StageSessions {
    fn ready(&self, context: WorkerQueryContext) -> BoxFuture<'static, Result<SessionState>> {
        std::future::ready(self.session(context)).boxed()
    }

    fn session(&self, context: WorkerQueryContext) -> Result<SessionState> {
        let WorkerQueryContext { mut builder, headers } = context;
        let mut config = builder.config().take().unwrap_or_default();
        let options = config.options_mut();
        let extensions = std::mem::take(&mut options.extensions);
        options.clone_from(self.template.config_options());
        options.extensions = extensions;
        let told = |name| headers.get(name).and_then(|value| value.to_str().ok());
        if let Some(zone) = told(ZONE_HEADER) {
            options.execution.time_zone = Some(zone.to_owned());
        }
        if told(BUILD_HEADER).is_some_and(|build| build != build_name()) {
            return Err(Error::unsupported(OTHER_BUILD).into());
        }
        let tenant = tenant_of(&headers).ok_or_else(|| Error::internal("a stage of no tenant"))?;
        let template = &self.template;
        config.set_distributed_worker_plan_rewrite_handler(filter_early);
        // The sender matches metrics to its own plan, operator by operator.
        if !DistributedConfig::from_config_options(config.options())
            .is_ok_and(|own| own.collect_metrics)
        {
            config.set_distributed_worker_plan_rewrite_handler(send_codes);
        }
        Ok(builder
            .with_config(config)
            .with_runtime_env((self.runtime_of)(tenant))
            .with_scalar_functions(template.scalar_functions().values().cloned().collect())
            .with_aggregate_functions(template.aggregate_functions().values().cloned().collect())
            .with_window_functions(template.window_functions().values().cloned().collect())
            .with_distributed_channel_resolver(self.network.clone())
            .with_distributed_user_codec(ScanCodec::receiving(Weak::clone(&self.cluster)))
            .build())
    }
}

/// Takes stages of other nodes. They run on the threads of queries: none of the network's waits for them.
#[derive(Clone)]
pub struct StageService {
    worker: Worker,
    threads: Handle,
    new_token: NewToken,
}

impl StageService {
    pub(super) fn new(worker: Worker, threads: Handle, new_token: NewToken) -> Self {
        Self { worker, threads, new_token }
    }
}

impl Service<http::Request<Body>> for StageService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, std::result::Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::result::Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let server = self.worker.clone().into_worker_server();
        let mut server = server.max_decoding_message_size(PLAN_BYTES_MAX);
        let answered = if request.uri().path() == PLAN_PATH {
            // Its session refuses a stage of no tenant.
            let token = (self.new_token)(tenant_of(request.headers()).unwrap_or_default());
            let stopped_with_query = CancelOnDrop(Arc::clone(&token));
            let request = request.map(|body| {
                Body::new(body.map_frame(move |frame| {
                    let _until_dropped = &stopped_with_query;
                    frame
                }))
            });
            self.threads.spawn(token.scope(async move { server.call(request).await }.boxed()))
        } else {
            self.threads.spawn(async move { server.call(request).await })
        };
        async move {
            answered
                .await
                .unwrap_or_else(|error| Ok(Status::internal(error.to_string()).into_http()))
        }
        .boxed()
    }
}

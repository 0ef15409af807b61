//! Sockets, TLS, routes, and the stop that finishes what was begun.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Once};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::routing::{MethodRouter, get, post};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use protocols::lines::Backslashes;
use query::{CertifiedName, QueryRuntime};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::ServiceExt;

use crate::auth::Authenticator;
use crate::body::Bodies;
use crate::call::{PeerAddr, Shared};
use crate::console::ConsoleConfig;
use crate::failure::Dialect;
use crate::flux::buckets;
use crate::http2::Socket;
use crate::login::LoginTokens;
use crate::metrics::{HttpMetrics, Metrics};
use crate::origin::OwnNames;
use crate::prometheus::api;
use crate::prometheus::metadata::Described;
use crate::route::{Purpose, Routes};
use crate::slots::Slot;
use crate::sockets::{Admission, NewestTls, Port, accept};
use crate::{
    console, cors, flight, flux, http2, import, influx3, influxql, login, metrics, opentsdb, otlp,
    pack, ping, profile, prometheus, request_id, route, script, sql, write,
};

/// How long a TLS handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the headers of a request may take, and a connection may be idle before them.
pub(crate) const HEADERS_TIMEOUT: Duration = Duration::from_secs(60);
/// The most bytes of the headers of a request; more is 431. hyper takes no longer URL.
pub(crate) const HEADERS_BYTES_MAX: usize = 64 << 10;
/// How long a new connection waits while all others run requests.
const SLOT_TIMEOUT: Duration = Duration::from_secs(10);

/// Settings of the front end.
#[derive(Clone)]
pub struct HttpConfig {
    /// Connections at once.
    pub connections_max: usize,
    /// Bytes of bodies that are held at once.
    pub bodies_bytes_max: usize,
    /// Encrypts all connections.
    pub tls: Option<NewestTls>,
    /// The names by which this machine is reached, beside `localhost` and addresses.
    pub own_names: Vec<String>,
    /// The origins of web pages that may read answers; `*` stands for all.
    pub cors_origins: Vec<String>,
    /// Whether two backslashes in a name or tag of line protocol stay two.
    pub keep_backslashes: bool,
    /// Whether a value of another type than its field gets a field of its own.
    pub separate_types: bool,
    /// Who gets InfluxDB 3's types and casts over Flight.
    pub influxdb3_users: Vec<String>,
    /// What `aud` of signed tokens must name; `None` if it is not read.
    pub token_audience: Option<String>,
    /// The web console and its logins.
    pub console: ConsoleConfig,
    /// Where the status port finds the metrics of this front end.
    pub metrics: HttpMetrics,
}

/// A path that is served: what for, for whose clients, and by what.
type RouteEntry = (&'static str, Purpose, Dialect, MethodRouter<Arc<Shared>>);

/// Returns all routes but those of OTLP and Flight.
fn routes() -> Vec<RouteEntry> {
    use Dialect::{Flux, Influx1, Influx2, Influx3, OpenTsdb, Own, PromQl};
    use Purpose::{Query, Watch, Write};
    vec![
        ("/api/v1/write", Write, Own, post(write::own)),
        ("/write", Write, Influx1, post(write::influx)),
        ("/api/v2/write", Write, Influx2, post(write::influx)),
        (write::INFLUX3_PATH, Write, Influx3, post(write::influx3)),
        ("/api/v3/query_sql", Query, Flux, get(influx3::query).post(influx3::query)),
        ("/api/v3/query_influxql", Query, Flux, get(influx3::query).post(influx3::query)),
        (influxql::PATH, Query, Influx1, post(influxql::query).get(influxql::query)),
        ("/api/v2/query", Query, Flux, post(flux::query)),
        ("/api/v2/delete", Write, Flux, post(flux::delete)),
        ("/api/v2/buckets", Query, Flux, get(buckets::list).post(buckets::create)),
        (
            "/api/v2/buckets/{name}",
            Query,
            Flux,
            get(buckets::show).patch(buckets::update).delete(buckets::remove),
        ),
        ("/api/v2/orgs", Query, Flux, get(buckets::organizations)),
        ("/api/v1/prom/write", Write, Own, post(prometheus::write).get(prometheus::check)),
        ("/api/v1/prom/read", Query, Own, post(prometheus::read)),
        ("/api/v1/read", Query, Own, post(prometheus::read)),
        ("/api/v1/query", Query, PromQl, get(api::query).post(api::query)),
        ("/api/v1/query_range", Query, PromQl, get(api::query_range).post(api::query_range)),
        ("/api/v1/query_exemplars", Query, PromQl, get(api::exemplars).post(api::exemplars)),
        ("/api/v1/format_query", Query, PromQl, get(api::format_query).post(api::format_query)),
        ("/api/v1/series", Query, PromQl, get(api::series).post(api::series)),
        ("/api/v1/labels", Query, PromQl, get(api::labels).post(api::labels)),
        (
            "/api/v1/label/{name}/values",
            Query,
            PromQl,
            get(api::label_values).post(api::label_values),
        ),
        ("/api/v1/metadata", Query, PromQl, get(api::metadata).post(api::metadata)),
        ("/api/v1/rules", Query, PromQl, get(api::rules).post(api::rules)),
        ("/api/v1/alerts", Query, PromQl, get(api::alerts).post(api::alerts)),
        ("/api/v1/status/buildinfo", Query, PromQl, get(api::build_info).post(api::build_info)),
        ("/api/v1/opentsdb/write", Write, Own, post(opentsdb::lines)),
        ("/api/v1/opentsdb/put", Write, Own, post(opentsdb::put)),
        ("/api/put", Write, OpenTsdb, post(opentsdb::put)),
        ("/api/version", Watch, OpenTsdb, get(ping::opentsdb)),
        ("/api/v1/sql", Query, Own, post(sql::run)),
        ("/api/v1/script", Query, Own, post(script::run)),
        ("/api/v1/changes", Write, Own, post(crate::changes::receive)),
        ("/api/v1/import", Write, Own, post(import::run)),
        ("/api/v1/login", Watch, Own, post(login::sign_in).get(login::identify)),
        ("/api/v1/dump/sql/ddl", Query, Own, get(sql::dump_ddl)),
        ("/metrics", Watch, Own, get(metrics::scrape)),
        ("/debug/pprof/profile", Watch, Own, get(profile::cpu)),
        ("/", Watch, Own, get(console::root)),
        ("/console", Watch, Own, get(console::add_slash)),
        ("/console/", Watch, Own, get(console::page)),
        ("/console/{name}", Watch, Own, get(console::asset)),
        ("/api/v1/ping", Watch, Own, get(ping::ours)),
        ("/ping", Watch, Influx1, get(ping::influxdb)),
        ("/health", Watch, Influx2, get(ping::health)),
        ("/-/healthy", Watch, Own, get(ping::ours)),
        ("/-/ready", Watch, Own, get(ping::ours)),
        ("/ready", Watch, Influx2, get(ping::ready)),
    ]
}

fn otlp_routes() -> impl Iterator<Item = RouteEntry> {
    use otlp::Signal::{Logs, Metrics, Traces};
    let by_http = [
        ("/v1/metrics", Metrics),
        ("/v1/logs", Logs),
        ("/v1/traces", Traces),
        ("/api/v1/otlp/v1/metrics", Metrics),
        ("/api/v1/traces", Traces),
    ]
    .map(|(path, signal)| (path, Purpose::Write, Dialect::Otlp, otlp::by_http(signal)));
    let by_grpc = [
        ("/opentelemetry.proto.collector.metrics.v1.MetricsService/Export", Metrics),
        ("/opentelemetry.proto.collector.logs.v1.LogsService/Export", Logs),
        ("/opentelemetry.proto.collector.trace.v1.TraceService/Export", Traces),
    ]
    .map(|(path, signal)| (path, Purpose::Write, Dialect::OtlpGrpc, otlp::by_grpc(signal)));
    by_http.into_iter().chain(by_grpc)
}

fn flight_routes() -> impl Iterator<Item = RouteEntry> {
    use Purpose::{Query, Watch, Write};
    let calls = [
        ("/arrow.flight.protocol.FlightService/Handshake", Watch, post(flight::handshake)),
        (
            "/arrow.flight.protocol.FlightService/GetFlightInfo",
            Query,
            post(flight::get_flight_info),
        ),
        ("/arrow.flight.protocol.FlightService/GetSchema", Query, post(flight::get_schema)),
        ("/arrow.flight.protocol.FlightService/DoGet", Query, post(flight::do_get)),
        ("/arrow.flight.protocol.FlightService/DoPut", Write, post(flight::do_put)),
        ("/arrow.flight.protocol.FlightService/DoAction", Query, post(flight::do_action)),
        ("/arrow.flight.protocol.FlightService/ListActions", Watch, post(flight::list_actions)),
        ("/arrow.flight.protocol.FlightService/{name}", Watch, post(flight::other)),
    ];
    calls.into_iter().map(|(path, purpose, route)| (path, purpose, Dialect::Flight, route))
}

/// The running front end.
pub struct HttpServer(Port);

impl HttpServer {
    /// Serves clients of `listener` until it is closed.
    pub fn start(listener: TcpListener, database: Arc<QueryRuntime>, config: HttpConfig) -> Self {
        let mut routes = routes();
        routes.extend(otlp_routes().chain(flight_routes()));
        routes.extend(
            crate::iceberg::routes()
                .map(|(path, route)| (path, Purpose::Query, Dialect::Iceberg, route)),
        );
        let known =
            routes.iter().map(|(path, purpose, dialect, _)| (*path, *purpose, *dialect)).collect();
        let metrics = Metrics::default();
        let own_names = OwnNames::new(config.own_names.clone(), config.cors_origins.clone());
        let console = config.console.clone();
        let tokens = LoginTokens::new(console.secrets.clone());
        let doorkeeper = Authenticator::new(
            Arc::clone(&database),
            own_names,
            config.token_audience.clone(),
            tokens,
        );
        let counted = Routes { known, metrics: metrics.clone() };
        let bodies = Bodies::new(config.bodies_bytes_max);
        let described = Described::default();
        let backslashes =
            if config.keep_backslashes { Backslashes::Kept } else { Backslashes::Escaped };
        let shared = Arc::new(Shared {
            doorkeeper,
            database,
            metrics,
            flux: query::flux::ScriptThreads::default(),
            bodies,
            described,
            backslashes,
            utf8_warning: Once::new(),
            separate_types: config.separate_types,
            influxdb3_users: config.influxdb3_users.clone(),
            console,
        });
        config.metrics.attach(&shared);
        let admission = Admission {
            connections_max: config.connections_max,
            wait_max: SLOT_TIMEOUT,
            runtime: Some(Arc::clone(&shared.database)),
        };
        let routes = routes
            .into_iter()
            .fold(Router::new(), |all, (path, .., route)| all.route(path, route))
            .layer(from_fn(pack::answers))
            .layer(from_fn_with_state(counted, route::count))
            .layer(from_fn_with_state(config.cors_origins.as_slice().into(), cors::allow))
            .layer(from_fn(login::omit_challenge))
            .layer(from_fn(request_id::name))
            .with_state(shared);
        Self(Port::open(|stop| serve(listener, routes, admission, config.tls, stop)))
    }

    /// Takes no more requests, and waits for those that were begun.
    pub async fn close(self) {
        self.0.close().await;
    }
}

async fn serve(
    listener: TcpListener,
    routes: Router,
    admission: Admission,
    tls: Option<NewestTls>,
    stop: CancellationToken,
) {
    let connections = TaskTracker::new();
    accept(listener, admission, &stop, |tcp, peer, slot| {
        let connection =
            Connection { peer, certified: None, routes: routes.clone(), slot: Arc::clone(slot) };
        connections.track_future(connection.open(tcp, tls.clone()))
    })
    .await;
    connections.close();
    connections.wait().await;
}

/// A client's connection. The stop waits until it is dropped.
struct Connection {
    peer: SocketAddr,
    certified: Option<CertifiedName>,
    routes: Router,
    slot: Arc<Slot>,
}

impl Connection {
    /// Finds out the version of HTTP, from TLS or from the first bytes, and serves the connection.
    async fn open(mut self, tcp: TcpStream, tls: Option<NewestTls>) {
        if let Some(tls) = tls {
            let shaken = tokio::time::timeout(HANDSHAKE_TIMEOUT, tls().accept(tcp));
            let shaken = self.slot.close.run_until_cancelled(Box::pin(shaken)).await;
            let Some(Ok(Ok(stream))) = shaken else { return };
            self.certified = stream.get_ref().1.peer_certificates().and_then(CertifiedName::of);
            let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
            return self.serve(Box::new(stream), is_http2).await;
        }
        let first_bytes = tokio::time::timeout(HEADERS_TIMEOUT, http2::has_preface(&tcp));
        if let Some(Ok(is_http2)) = self.slot.close.run_until_cancelled(first_bytes).await {
            self.serve(Box::new(tcp), is_http2).await;
        }
    }

    async fn serve(self, socket: Box<dyn Socket>, is_http2: bool) {
        let Self { peer, certified, routes, slot } = self;
        let close = slot.close.clone();
        let answer = move |mut request: hyper::Request<Incoming>| {
            request.extensions_mut().insert(PeerAddr(peer));
            if let Some(name) = &certified {
                request.extensions_mut().insert(name.clone());
            }
            route::move_prefixes_to_query(request.uri_mut());
            let (busy, answered) =
                (slot.mark_busy(), routes.clone().oneshot(request.map(Body::new)));
            async move { answered.await.map(|response| http2::holding(response, busy)) }
        };
        let served = if is_http2 {
            Box::pin(http2::serve(socket, &close, answer)).await
        } else {
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEADERS_TIMEOUT)
                .max_buf_size(HEADERS_BYTES_MAX)
                .serve_connection(TokioIo::new(socket), service_fn(answer));
            let mut connection = pin!(connection);
            let served = tokio::select! {
                // A request that has arrived is still answered.
                biased;
                served = &mut connection => served,
                () = close.cancelled() => {
                    connection.as_mut().graceful_shutdown();
                    connection.await
                }
            };
            served.map_err(std::io::Error::other)
        };
        if let Err(error) = served {
            tracing::debug!(%peer, %error, "a connection ended early");
        }
    }
}

//! Calls to other nodes, over connections that are made again when they break.
//!
//! Each node gets two: one for streams and large messages, and one for the rest. So heartbeats, votes
//! and leases never queue behind rows. The second also carries the multiplexed stream.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt, select_ok};
use futures::stream::StreamExt;
use hyper_util::rt::TokioIo;
use model::NodeId;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response, Status};
use tower::service_fn;

use super::connection::Connection;
use super::handshake::Handshaker;
use super::multiplex::{Multiplexer, OFFER_HEADER, OFFER_VERSION};
use super::{BytesCodec, CONNECTION_WINDOW, STREAM_WINDOW};
use crate::transport::{Answer, Answers, CallError, MESSAGE_BYTES_MAX, RoundTrip, Transport};

/// The address that the catalog lists is tried this much earlier than a hint.
const HINT_DELAY: Duration = Duration::from_millis(100);
/// What a handshake may take beyond the round trip without a warning.
const ROUND_TRIP_SLACK: Duration = Duration::from_millis(25);
const NO_ADDRESS: &str = "its address is not known";
/// A silent connection is asked for a sign of life this often, and given up as long after.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// From this size on a request takes the connection for large messages.
const BULK_BYTES: usize = 64 << 10;
/// The window of the connection for stages. Their streams stall while a client does not read, and
/// must not use up the window of the streams that they wait for.
const STAGES_WINDOW: u32 = 1 << 30;

/// The way to other nodes by gRPC. Clones share their connections.
#[derive(Clone)]
pub struct GrpcTransport {
    handshaker: Arc<Handshaker>,
    runtime: Handle,
    nodes: Arc<Mutex<HashMap<NodeId, Peer>>>,
}

struct Peer {
    addr: String,
    /// The handshaker's generation when the channels were made.
    generation: u64,
    control: Channel,
    bulk: Channel,
    stages: Channel,
    /// Uses `control`. Its calls share it, so its stream ends after the last of them.
    multiplexer: Arc<Multiplexer>,
}

/// Where the connections to one node go.
struct Route {
    handshaker: Arc<Handshaker>,
    /// 0: any node at the address.
    node: NodeId,
    /// Empty if the catalog lists none.
    addr: String,
    slow_handshakes: AtomicU32,
}

impl std::fmt::Debug for GrpcTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let nodes = self.nodes.lock();
        f.debug_map().entries(nodes.iter().map(|(node, peer)| (node, &peer.addr))).finish()
    }
}

/// Marks what went wrong before anything was sent.
#[derive(Debug, thiserror::Error)]
#[error("connect to {addr}: {error}")]
struct NotConnected {
    addr: String,
    error: io::Error,
}

impl GrpcTransport {
    /// Makes a transport that knows no node yet. Its connections run on the present runtime.
    pub fn new(handshaker: Arc<Handshaker>) -> Self {
        Self { handshaker, runtime: Handle::current(), nodes: Arc::default() }
    }

    fn new_peer(&self, node: NodeId, addr: &str) -> Peer {
        let route = self.route(node, addr);
        let control = self.channel(Arc::clone(&route), CONNECTION_WINDOW);
        Peer {
            addr: addr.to_owned(),
            generation: self.handshaker.generation(),
            multiplexer: Arc::new(Multiplexer::new(node, control.clone(), self.runtime.clone())),
            control,
            bulk: self.channel(Arc::clone(&route), CONNECTION_WINDOW),
            stages: self.channel(route, STAGES_WINDOW),
        }
    }

    fn route(&self, node: NodeId, addr: &str) -> Arc<Route> {
        let (handshaker, addr) = (Arc::clone(&self.handshaker), addr.to_owned());
        Arc::new(Route { handshaker, node, addr, slow_handshakes: AtomicU32::new(0) })
    }

    fn channel(&self, route: Arc<Route>, window_bytes: u32) -> Channel {
        let connect = service_fn(move |_| {
            let route = Arc::clone(&route);
            async move {
                let connected = route.connect().await.map(TokioIo::new);
                connected.map_err(|error| NotConnected { addr: route.addr.clone(), error })
            }
        });
        // The caller may run on the threads of queries, where heartbeats would wait.
        let _runtime = self.runtime.enter();
        // The connector knows where to go; the name is only for the requests' header.
        Endpoint::from_static("http://node")
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(window_bytes)
            .connect_with_connector_lazy(connect)
    }

    /// Returns the connection to a node, for the stages of queries. It is made when it is
    /// first used, and again when it breaks.
    ///
    /// # Errors
    /// A node whose address is not known.
    pub fn peer(&self, node: NodeId) -> Result<Channel, CallError> {
        self.way_to(node, |peer| &peer.stages)
    }

    pub(super) fn multiplexer(&self, node: NodeId) -> Result<Arc<Multiplexer>, CallError> {
        self.way_to(node, |peer| &peer.multiplexer)
    }

    fn way_to<T: Clone>(&self, node: NodeId, which: fn(&Peer) -> &T) -> Result<T, CallError> {
        let mut nodes = self.nodes.lock();
        let unknown = || CallError::Unreachable { node, reason: NO_ADDRESS.to_owned() };
        let peer = nodes.get_mut(&node).ok_or_else(unknown)?;
        // Requests under way end on the old connections. So none is left when their secret is dropped.
        if peer.generation != self.handshaker.generation() {
            *peer = self.new_peer(node, &peer.addr);
        }
        Ok(which(peer).clone())
    }
}

impl Route {
    /// Connects to the listed address, or to the one that the node itself has told.
    async fn connect(&self) -> io::Result<Connection> {
        let hint = self.handshaker.hint(self.node).filter(|hint| *hint != self.addr);
        let listed = async {
            if self.addr.is_empty() {
                return Err(io::Error::other(NO_ADDRESS));
            }
            self.handshaker.connect(&self.addr, self.node).await
        };
        let opened = match hint {
            None => listed.await?,
            Some(hint) => {
                let hinted = async {
                    tokio::time::sleep(HINT_DELAY).await;
                    self.handshaker.connect(&hint, self.node).await
                };
                select_ok([listed.boxed(), hinted.boxed()]).await?.0
            }
        };
        self.check_round_trip(opened.round_trip);
        Ok(opened.connection)
    }

    fn check_round_trip(&self, measured: Duration) {
        if measured <= self.handshaker.round_trip().duration() + ROUND_TRIP_SLACK {
            self.slow_handshakes.store(0, Ordering::Relaxed);
        } else if self.slow_handshakes.fetch_add(1, Ordering::Relaxed) == 1 {
            // One slow handshake may be a busy node; this is the second in a row.
            tracing::warn!(
                node = %self.node,
                ?measured,
                "a round trip takes longer than cluster.round_trip_ms: raise it on all nodes"
            );
        }
    }
}

pub(super) fn path(service: &str, method: &str) -> Result<PathAndQuery, CallError> {
    let path = format!("/{service}/{method}");
    path.try_into().map_err(|error| CallError::Refused(format!("service {service}: {error}")))
}

pub(super) fn grpc(channel: Channel) -> tonic::client::Grpc<Channel> {
    tonic::client::Grpc::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

fn was_not_connected(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<NotConnected>() {
            return true;
        }
        source = error.source();
    }
    false
}

/// Returns the message of the innermost error.
pub(super) fn root_cause(status: &Status) -> String {
    let mut reason = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        reason = error.to_string();
        source = error.source();
    }
    reason
}

fn explain(node: NodeId, status: &Status) -> CallError {
    let reason = root_cause(status);
    if status.code() == Code::FailedPrecondition {
        CallError::Refused(status.message().to_owned())
    } else if was_not_connected(status) {
        CallError::Unreachable { node, reason }
    } else {
        CallError::Unknown { node, reason }
    }
}

async fn call(
    channel: Channel,
    node: NodeId,
    service: &'static str,
    request: Bytes,
    patience: Duration,
) -> Answer {
    let answer = timeout(patience, call_unary(channel, node, service, request)).await;
    answer.map_err(|_| too_late(node, patience))?.map(Response::into_inner)
}

async fn call_unary(
    channel: Channel,
    node: NodeId,
    service: &'static str,
    request: Bytes,
) -> Result<Response<Bytes>, CallError> {
    let path = path(service, "call")?;
    let mut client = grpc(channel);
    let ready = client.ready().await;
    ready.map_err(|error| CallError::Unreachable { node, reason: error.to_string() })?;
    let answer = client.unary(Request::new(request), path, BytesCodec).await;
    answer.map_err(|status| explain(node, &status))
}

/// Calls over the multiplexed stream. If that does not take the call, it makes a unary one, and opens
/// the stream if the answer offers it.
async fn call_multiplexed(
    multiplexer: Arc<Multiplexer>,
    node: NodeId,
    service: &'static str,
    request: Bytes,
) -> Answer {
    if let Some(answer) = multiplexer.call(service, request.clone()).await {
        return answer;
    }
    // On the heap, because it would make the future of every call large.
    let answer = Box::pin(call_unary(multiplexer.channel(), node, service, request)).await?;
    if offers_stream(&answer) {
        multiplexer.open();
    }
    Ok(answer.into_inner())
}

fn offers_stream(answer: &Response<Bytes>) -> bool {
    let offer = answer.metadata().get(OFFER_HEADER);
    offer.and_then(|version| version.to_str().ok()) == Some(OFFER_VERSION)
}

fn too_late(node: NodeId, patience: Duration) -> CallError {
    CallError::Unknown { node, reason: format!("none within {} ms", patience.as_millis()) }
}

impl Transport for GrpcTransport {
    fn call(
        &self,
        node: NodeId,
        service: &'static str,
        request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        if request.len() >= BULK_BYTES {
            return self.call_for_bulk(node, service, request, patience);
        }
        let channel = self.way_to(node, |peer| &peer.control);
        async move { call(channel?, node, service, request, patience).await }.boxed()
    }

    fn call_small(
        &self,
        node: NodeId,
        service: &'static str,
        request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        if request.len() >= BULK_BYTES {
            return self.call_for_bulk(node, service, request, patience);
        }
        let multiplexer = self.multiplexer(node);
        async move {
            let call = call_multiplexed(multiplexer?, node, service, request);
            timeout(patience, call).await.map_err(|_| too_late(node, patience))?
        }
        .boxed()
    }

    fn call_for_bulk(
        &self,
        node: NodeId,
        service: &'static str,
        request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        let channel = self.way_to(node, |peer| &peer.bulk);
        async move { call(channel?, node, service, request, patience).await }.boxed()
    }

    fn set_address(&self, node: NodeId, addr: &str) {
        let mut nodes = self.nodes.lock();
        if nodes.get(&node).is_some_and(|peer| peer.addr == addr) {
            return;
        }
        nodes.insert(node, self.new_peer(node, addr));
    }

    fn recent_peers(&self) -> Vec<String> {
        self.handshaker.recent_hints()
    }

    fn round_trip(&self) -> RoundTrip {
        self.handshaker.round_trip()
    }

    fn call_address(
        &self,
        addr: &str,
        service: &'static str,
        request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        call(
            self.channel(self.route(NodeId(0), addr), CONNECTION_WINDOW),
            NodeId(0),
            service,
            request,
            patience,
        )
        .boxed()
    }

    fn stream(
        &self,
        node: NodeId,
        service: &'static str,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Answers, CallError>> {
        let channel = self.way_to(node, |peer| &peer.bulk);
        async move {
            let path = path(service, "stream")?;
            let mut client = grpc(channel?);
            let ready = client.ready().await;
            ready.map_err(|error| CallError::Unreachable { node, reason: error.to_string() })?;
            let answers = client.server_streaming(Request::new(request), path, BytesCodec).await;
            let answers = answers.map_err(|status| explain(node, &status))?.into_inner();
            Ok(answers.map(move |one| one.map_err(|status| explain(node, &status))).boxed())
        }
        .boxed()
    }
}

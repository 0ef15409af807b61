//! The bytes of frames, and multiplexed calls between two ends on the loopback interface.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use model::NodeId;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::codegen::{Service as TowerService, http};
use tonic::server::{Grpc, UnaryService};
use tonic::{Request, Response, Status};

use super::{Frame, REQUEST_BYTES_MAX};
use crate::grpc::{
    BytesCodec, GrpcTransport, Handshaker, Mounts, NodeNumber, RpcServer, Secrets, Tls,
};
use crate::transport::{Answer, CallError, RoundTrip, Service, Services, Transport};

const CALLEE: NodeId = NodeId(2);
const ECHO: &str = "echo";
const OLD_ECHO: &str = "old-echo";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Answers with the request. For `hold` it passes the test a sender, and answers with its value.
struct Echo(mpsc::Sender<oneshot::Sender<Bytes>>);

/// Answers with the request as a node of 0.5.0 does: without an offer of the stream.
#[derive(Clone)]
struct OldEcho;

/// A caller and a callee.
struct Nodes {
    transport: GrpcTransport,
    caller: Arc<Handshaker>,
    callee: Arc<Handshaker>,
    server: Option<RpcServer>,
    held: mpsc::Receiver<oneshot::Sender<Bytes>>,
}

impl Service for Echo {
    fn call(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Answer> {
        Box::pin(async move {
            assert_ne!(request, "panic");
            if request != "hold" {
                return Ok(request);
            }
            let (release, released) = oneshot::channel();
            self.0.send(release).await.unwrap();
            released.await.map_err(|_| CallError::Refused("not released".to_owned()))
        })
    }
}

impl UnaryService<Bytes> for OldEcho {
    type Response = Bytes;
    type Future = Ready<Result<Response<Bytes>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        ready(Ok(Response::new(request.into_inner())))
    }
}

impl TowerService<http::Request<Body>> for OldEcho {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(async move { Ok(Grpc::new(BytesCodec).unary(OldEcho, request).await) })
    }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

/// Returns one secret for each letter.
fn secrets(letters: &str) -> Secrets {
    let lines: Vec<String> = letters.chars().map(|letter| letter.to_string().repeat(32)).collect();
    Secrets::parse(lines.join("\n").as_bytes()).unwrap()
}

fn handshaker(node: NodeId, addr: &str) -> Arc<Handshaker> {
    let (tls, round_trip) = (Tls::with_raw_key().unwrap(), RoundTrip::from_millis(1_000));
    let handshaker = Handshaker::new(secrets("ab"), tls, addr.to_owned(), round_trip);
    handshaker.set_number(NodeNumber { cluster: 7, node });
    Arc::new(handshaker)
}

impl Nodes {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let (caller, callee) = (handshaker(NodeId(1), ""), handshaker(CALLEE, &addr));
        let transport = GrpcTransport::new(Arc::clone(&caller));
        transport.set_address(CALLEE, &addr);
        let (services, mounts) = (Services::default(), Mounts::default());
        let (holding, held) = mpsc::channel(1);
        services.offer(ECHO, Arc::new(Echo(holding)));
        mounts.mount(OLD_ECHO, OldEcho);
        let server = Some(RpcServer::start(listener, Arc::clone(&callee), (services, mounts)));
        Self { transport, caller, callee, server, held }
    }

    async fn with_stream() -> Self {
        let nodes = Self::start().await;
        nodes.open_stream().await;
        nodes
    }

    async fn open_stream(&self) {
        let opened = async {
            while self.call_over_stream(ECHO, "ping").await.is_none() {
                assert_eq!(self.call(ECHO, "unary").await, Ok(bytes("unary")));
            }
        };
        timeout(TIMEOUT, Box::pin(opened)).await.expect("the stream opens");
    }

    fn call(&self, service: &'static str, request: &str) -> BoxFuture<'static, Answer> {
        self.transport.call_small(CALLEE, service, bytes(request), TIMEOUT)
    }

    async fn call_over_stream(&self, service: &'static str, request: &str) -> Option<Answer> {
        let multiplexer = self.transport.multiplexer(CALLEE).unwrap();
        multiplexer.call(service, bytes(request)).await
    }

    /// Returns a call that the callee has begun, and the sender of its answer.
    async fn hold(&mut self) -> (JoinHandle<Answer>, oneshot::Sender<Bytes>) {
        let call = tokio::spawn(self.call(ECHO, "hold"));
        (call, self.held.recv().await.unwrap())
    }
}

#[test]
fn frames_are_read_and_written_byte_for_byte() {
    let frames: [(Frame<'_>, &[u8]); 6] = [
        (Frame::Call { id: 300, service: "rows", request: b"xy" }, b"\x01\xac\x02\x04rowsxy"),
        (Frame::Cancel { id: 7 }, b"\x02\x07"),
        (Frame::Answer { id: 7, body: b"xy" }, b"\x03\x07xy"),
        (Frame::Refusal { id: 7, reason: "no" }, b"\x04\x07no"),
        (Frame::Failure { id: 7 }, b"\x05\x07"),
        (Frame::Stopping { last_id: 7 }, b"\x06\x07"),
    ];
    for (frame, encoded) in frames {
        assert_eq!(frame.encode(), Bytes::copy_from_slice(encoded));
        assert_eq!(Frame::decode(encoded), Ok(frame));
    }
    let broken: [&[u8]; 6] =
        [b"", b"\x03", b"\x01\x07\x04row", b"\x02\x07x", b"\x04\x07\xff", b"\x07\x07"];
    for encoded in broken {
        assert!(Frame::decode(encoded).is_err(), "{encoded:?}");
    }
}

#[tokio::test]
async fn calls_get_their_own_answers_while_an_earlier_one_is_held() {
    let mut nodes = Nodes::with_stream().await;
    let (slow, release) = nodes.hold().await;
    let requests: Vec<String> = (0..200).map(|length| "x".repeat(length)).collect();
    let answers = join_all(requests.iter().map(|text| nodes.call_over_stream(ECHO, text))).await;
    for (request, answer) in requests.iter().zip(answers) {
        assert_eq!(answer, Some(Ok(bytes(request))));
    }
    release.send(bytes("late")).unwrap();
    assert_eq!(slow.await.unwrap(), Ok(bytes("late")));
}

#[tokio::test]
async fn a_large_request_is_a_unary_call() {
    let (nodes, large) = (Nodes::with_stream().await, "x".repeat(REQUEST_BYTES_MAX + 1));
    assert_eq!(nodes.call_over_stream(ECHO, &large).await, None);
    assert_eq!(nodes.call(ECHO, &large).await, Ok(bytes(&large)));
}

#[tokio::test]
async fn a_refusal_or_a_panic_ends_only_its_own_call() {
    let nodes = Nodes::with_stream().await;
    let refusal = nodes.transport.call(CALLEE, "absent", Bytes::new(), TIMEOUT).await;
    assert!(matches!(refusal, Err(CallError::Refused(_))), "{refusal:?}");
    assert_eq!(nodes.call_over_stream("absent", "").await, Some(refusal));
    let failure = nodes.call_over_stream(ECHO, "panic").await;
    assert!(matches!(failure, Some(Err(CallError::Unknown { .. }))), "{failure:?}");
    assert_eq!(nodes.call_over_stream(ECHO, "next").await, Some(Ok(bytes("next"))));
}

#[tokio::test]
async fn a_dropped_call_is_aborted_on_the_callee() {
    let mut nodes = Nodes::with_stream().await;
    let (call, mut release) = nodes.hold().await;
    call.abort();
    timeout(TIMEOUT, release.closed()).await.expect("the handler is dropped");
    assert_eq!(nodes.call_over_stream(ECHO, "next").await, Some(Ok(bytes("next"))));
}

#[tokio::test]
async fn a_call_past_its_deadline_has_an_unknown_outcome() {
    let nodes = Nodes::with_stream().await;
    let late = nodes.transport.call_small(CALLEE, ECHO, bytes("hold"), Duration::ZERO).await;
    assert!(matches!(late, Err(CallError::Unknown { .. })), "{late:?}");
}

#[tokio::test]
async fn a_stopping_callee_answers_begun_calls_and_ends_the_stream() {
    let mut nodes = Nodes::with_stream().await;
    let (begun, release) = nodes.hold().await;
    let stopped = tokio::spawn(nodes.server.take().unwrap().close());
    while let Some(answer) = nodes.call_over_stream(ECHO, "ping").await {
        assert_eq!(answer, Ok(bytes("ping")));
    }
    release.send(bytes("late")).unwrap();
    assert_eq!(begun.await.unwrap(), Ok(bytes("late")));
    stopped.await.unwrap();
    // A stream that outlived the port would keep its connection, and with it the service.
    let next = timeout(TIMEOUT, nodes.held.recv()).await.expect("the service is dropped");
    assert!(next.is_none());
}

#[tokio::test]
async fn a_dropped_secret_breaks_the_stream_and_the_next_secret_opens_another() {
    let mut nodes = Nodes::with_stream().await;
    let (call, mut release) = nodes.hold().await;
    nodes.callee.set_secrets(secrets("b"));
    let lost = call.await.unwrap();
    assert!(matches!(lost, Err(CallError::Unknown { .. })), "{lost:?}");
    timeout(TIMEOUT, release.closed()).await.expect("the handler is dropped");
    nodes.caller.set_secrets(secrets("b"));
    nodes.open_stream().await;
}

#[tokio::test]
async fn a_call_under_way_outlasts_a_rotation_of_the_secret() {
    let mut nodes = Nodes::with_stream().await;
    let (call, release) = nodes.hold().await;
    nodes.caller.set_secrets(secrets("ba"));
    assert_eq!(nodes.call_over_stream(ECHO, "ping").await, None);
    nodes.open_stream().await;
    release.send(bytes("late")).unwrap();
    assert_eq!(call.await.unwrap(), Ok(bytes("late")));
    nodes.callee.set_secrets(secrets("b"));
    assert_eq!(nodes.call_over_stream(ECHO, "next").await, Some(Ok(bytes("next"))));
}

#[tokio::test]
async fn a_node_that_does_not_offer_the_stream_gets_unary_calls() {
    let nodes = Nodes::start().await;
    for _ in 0..10 {
        assert_eq!(nodes.call(OLD_ECHO, "unary").await, Ok(bytes("unary")));
    }
    assert_eq!(nodes.call_over_stream(ECHO, "ping").await, None);
}

#[tokio::test]
async fn a_node_that_refuses_the_connection_is_unreachable() {
    let nodes = Nodes::start().await;
    nodes.callee.set_secrets(secrets("c"));
    let refused = nodes.call(ECHO, "ping").await;
    assert!(matches!(refused, Err(CallError::Unreachable { .. })), "{refused:?}");
}

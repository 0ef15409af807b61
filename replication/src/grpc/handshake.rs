//! The start of a connection between nodes: TLS, and within it a mutual proof of the cluster's secret.
//!
//! Each proof covers the TLS exporter (RFC 9266), so it is worthless on any other connection. It also
//! covers the cluster, both nodes and the prover's address: a connection never reaches another node
//! than the one that was meant.
// FORMAT: docs/formats/rpc.md, v2

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use model::NodeId;
use parking_lot::Mutex;
use ring::hmac;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::connection::{Connection, Socket};
use super::hints::{Hints, NodeNumber};
use super::secrets::Secrets;
use super::tls::Tls;
use crate::transport::RoundTrip;

const GREETING: &[u8; 8] = b"CNOSRPC2";
/// The greeting of releases before 0.3.0, which have no TLS.
const PLAIN_GREETING: &[u8; 8] = b"CNOSRPC1";
const EXPORTER_LABEL: &[u8] = b"EXPORTER-Channel-Binding";
const PROOF_BYTES: usize = 32;
/// The most bytes that an end may send before it has proven anything.
const HELLO_BYTES_MAX: usize = 1_024;
/// rustls reads 4 KiB at a time, which would be one system call each.
const READ_BUFFER_BYTES: usize = 64 << 10;
/// How long a connection may take until it is proven.
const TIMEOUT: Duration = Duration::from_secs(2);
const OTHER_SECRET: &str = "the two ends do not have the same secret";

type Tcp = BufReader<TcpStream>;
type Binding = [u8; 32];

/// Opens and accepts the connections of one node.
pub struct Handshaker {
    advertised: String,
    round_trip: RoundTrip,
    number: Mutex<NodeNumber>,
    secrets: Mutex<Arc<Secrets>>,
    tls: Mutex<Tls>,
    /// Counts the changes of secrets and certificates.
    generation: AtomicU64,
    hints: Hints,
}

/// A connection that this node has opened.
pub(super) struct Opened {
    pub(super) connection: Connection,
    /// How long the exchange of proofs took.
    pub(super) round_trip: Duration,
}

/// What an end says about itself, under its proof.
struct Hello {
    own: NodeNumber,
    /// The node that it takes the other end for; 0: any.
    other: NodeId,
    addr: String,
}

impl Handshaker {
    /// Makes the handshaker of a node that other nodes reach at `advertised`.
    pub fn new(secrets: Secrets, tls: Tls, advertised: String, round_trip: RoundTrip) -> Self {
        Self {
            advertised,
            round_trip,
            number: Mutex::default(),
            secrets: Mutex::new(Arc::new(secrets)),
            tls: Mutex::new(tls),
            generation: AtomicU64::new(0),
            hints: Hints::default(),
        }
    }

    /// Returns the address at which other nodes reach this one.
    pub fn advertised(&self) -> &str {
        &self.advertised
    }

    /// Sets which node this is.
    pub fn set_number(&self, number: NodeNumber) {
        *self.number.lock() = number;
    }

    /// Replaces the secrets, and closes the connections of those that are dropped.
    pub fn set_secrets(&self, mut secrets: Secrets) {
        let mut current = self.secrets.lock();
        secrets.succeed(&current);
        *current = Arc::new(secrets);
        self.generation.fetch_add(1, Ordering::AcqRel);
    }

    /// Replaces the certificates.
    pub fn set_tls(&self, tls: Tls) {
        *self.tls.lock() = tls;
        self.generation.fetch_add(1, Ordering::AcqRel);
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    pub(super) fn round_trip(&self) -> RoundTrip {
        self.round_trip
    }

    /// Returns the address that a node of this cluster told last.
    pub(super) fn hint(&self, node: NodeId) -> Option<String> {
        let cluster = self.number.lock().cluster;
        self.hints.address_of(NodeNumber { cluster, node })
    }

    pub(super) fn recent_hints(&self) -> Vec<String> {
        self.hints.recent()
    }

    /// Connects to `node` at an address; to any node there if `node` is 0.
    pub(super) async fn connect(&self, addr: &str, node: NodeId) -> io::Result<Opened> {
        let (tls, secrets) = (self.tls.lock().clone(), Arc::clone(&self.secrets.lock()));
        self.in_time(Box::pin(async {
            let mut tcp = buffered(TcpStream::connect(addr).await?)?;
            tcp.write_all(GREETING).await?;
            let socket = tls.connector.connect(tls.name_for(addr)?, tcp).await;
            let mut socket = socket.map_err(|error| tls_failed(&error))?;
            let binding = socket.get_ref().1.export_keying_material([0; 32], EXPORTER_LABEL, None);
            let binding = binding.map_err(io::Error::other)?;
            let (ours, secret, begun) = (self.hello(node), secrets.first(), Instant::now());
            send(&mut socket, &ours.sign(&secret.key, "client", &binding)).await?;
            let (theirs, proof) = receive(&mut socket).await.map_err(|error| tls_failed(&error))?;
            let message = proven("server", &binding, &theirs);
            hmac::verify(&secret.key, &message, &proof).map_err(|_| denied(OTHER_SECRET))?;
            let theirs = self.meet(&ours, &theirs)?;
            check_node(node, theirs.own.node)?;
            let connection = Connection::new(socket, &secret.dropped);
            Ok(Opened { connection, round_trip: begun.elapsed() })
        }))
        .await
    }

    /// Accepts a connection. The error's kind is `AddrNotAvailable` if another node was meant.
    pub(super) async fn accept(&self, stream: TcpStream) -> io::Result<Connection> {
        self.in_time(Box::pin(async {
            let (mut tcp, mut greeting) = (buffered(stream)?, [0; GREETING.len()]);
            tcp.read_exact(&mut greeting).await?;
            match &greeting {
                GREETING => self.accept_tls(tcp).await,
                PLAIN_GREETING => Err(denied(
                    "the other end runs a release before 0.3.0: such a cluster must be stopped to be upgraded",
                )),
                _ => Err(denied("the other end is no node of this version")),
            }
        }))
        .await
    }

    async fn accept_tls(&self, tcp: Tcp) -> io::Result<Connection> {
        let acceptor = self.tls.lock().acceptor.clone();
        let mut socket = acceptor.accept(tcp).await.map_err(|error| tls_failed(&error))?;
        let binding = socket.get_ref().1.export_keying_material([0; 32], EXPORTER_LABEL, None);
        let binding = binding.map_err(io::Error::other)?;
        let (theirs, proof) = receive(&mut socket).await?;
        let secrets = Arc::clone(&self.secrets.lock());
        let Some(secret) = secrets.signer_of(&proven("client", &binding, &theirs), &proof) else {
            // A proof that cannot be right tells the caller why, and nothing about this node.
            send(&mut socket, &[0; PROOF_BYTES]).await?;
            return Err(denied(OTHER_SECRET));
        };
        let ours = self.hello(Hello::decode(&theirs)?.own.node);
        send(&mut socket, &ours.sign(&secret.key, "server", &binding)).await?;
        let theirs = self.meet(&ours, &theirs)?;
        check_node(theirs.other, ours.own.node)?;
        Ok(Connection::new(socket, &secret.dropped))
    }

    /// Reads the proven hello of the other end, refuses another cluster, and notes the address.
    fn meet(&self, ours: &Hello, theirs: &[u8]) -> io::Result<Hello> {
        let theirs = Hello::decode(theirs)?;
        check_cluster(ours.own.cluster, theirs.own.cluster)?;
        self.hints.note(theirs.own, &theirs.addr);
        Ok(theirs)
    }

    fn hello(&self, other: NodeId) -> Hello {
        Hello { own: *self.number.lock(), other, addr: self.advertised.clone() }
    }

    async fn in_time<T>(&self, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, "the handshake takes too long");
        tokio::time::timeout(self.round_trip.stretch(TIMEOUT), step).await.map_err(late)?
    }
}

impl Hello {
    /// Returns its bytes, followed by their proof.
    fn sign(&self, key: &hmac::Key, side: &str, binding: &Binding) -> Vec<u8> {
        let mut bytes =
            [self.own.cluster, self.own.node.0, self.other.0].map(u64::to_le_bytes).concat();
        bytes.extend(self.addr.as_bytes());
        let proof = hmac::sign(key, &proven(side, binding, &bytes));
        bytes.extend(proof.as_ref());
        bytes
    }

    fn decode(mut bytes: &[u8]) -> io::Result<Self> {
        let mut number = || {
            let (number, rest) = bytes.split_first_chunk().ok_or_else(malformed)?;
            bytes = rest;
            io::Result::Ok(u64::from_le_bytes(*number))
        };
        let own = NodeNumber { cluster: number()?, node: NodeId(number()?) };
        let other = NodeId(number()?);
        let addr = std::str::from_utf8(bytes).map_err(|_| malformed())?.to_owned();
        Ok(Self { own, other, addr })
    }
}

/// Returns the bytes that a proof covers.
fn proven(side: &str, binding: &Binding, hello: &[u8]) -> Vec<u8> {
    [GREETING, side.as_bytes(), binding, hello].concat()
}

async fn send(socket: &mut impl Socket, bytes: &[u8]) -> io::Result<()> {
    let length = u16::try_from(bytes.len()).map_err(|_| malformed())?;
    socket.write_all(&[&length.to_le_bytes(), bytes].concat()).await?;
    socket.flush().await
}

/// Returns the bytes of a hello, and their proof.
async fn receive(socket: &mut impl Socket) -> io::Result<(Vec<u8>, Vec<u8>)> {
    let length = usize::from(socket.read_u16_le().await?);
    if !(PROOF_BYTES..=HELLO_BYTES_MAX).contains(&length) {
        return Err(malformed());
    }
    let mut hello = vec![0; length];
    socket.read_exact(&mut hello).await?;
    let proof = hello.split_off(length - PROOF_BYTES);
    Ok((hello, proof))
}

fn buffered(stream: TcpStream) -> io::Result<Tcp> {
    stream.set_nodelay(true)?;
    Ok(BufReader::with_capacity(READ_BUFFER_BYTES, stream))
}

fn check_cluster(ours: u64, theirs: u64) -> io::Result<()> {
    if ours != 0 && theirs != 0 && ours != theirs {
        return Err(denied("the other end is of another cluster that has the same secret"));
    }
    Ok(())
}

fn check_node(wanted: NodeId, found: NodeId) -> io::Result<()> {
    let message = match found {
        _ if wanted.0 == 0 || wanted == found => return Ok(()),
        NodeId(0) => format!("a node that has not joined has the address of node {wanted}"),
        _ => format!("node {found} has the address of node {wanted}"),
    };
    Err(io::Error::new(io::ErrorKind::AddrNotAvailable, message))
}

fn tls_failed(error: &io::Error) -> io::Error {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    let remedy = match error.kind() {
        UnexpectedEof | ConnectionReset | BrokenPipe => {
            "the other end has stopped, or runs a release before 0.3.0"
        }
        _ => "cluster.ca_file must be set on all nodes or on none",
    };
    io::Error::new(error.kind(), format!("TLS between nodes: {error} ({remedy})"))
}

fn denied(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, message)
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the handshake has a malformed message")
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Returns a file with one secret for each letter.
    fn secrets(letters: &str) -> Secrets {
        let lines: Vec<String> = letters.chars().map(|one| one.to_string().repeat(32)).collect();
        Secrets::parse(lines.join("\n").as_bytes()).unwrap()
    }

    fn node(letters: &str, cluster: u64, node: u64) -> Handshaker {
        let (tls, addr) = (Tls::with_raw_key().unwrap(), format!("node{node}:1"));
        let handshaker = Handshaker::new(secrets(letters), tls, addr, RoundTrip::from_millis(300));
        handshaker.set_number(NodeNumber { cluster, node: NodeId(node) });
        handshaker
    }

    async fn listen() -> (TcpListener, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        (listener, addr)
    }

    /// Returns both ends, or the caller's error. The two must agree.
    async fn shake(from: &Handshaker, to: &Handshaker, node: u64) -> io::Result<[Connection; 2]> {
        let (listener, addr) = listen().await;
        let accepted = async { to.accept(listener.accept().await?.0).await };
        let (opened, accepted) = tokio::join!(from.connect(&addr, NodeId(node)), accepted);
        assert_eq!(opened.is_ok(), accepted.is_ok());
        Ok([opened?.connection, accepted?])
    }

    async fn carries([from, to]: &mut [Connection; 2]) -> bool {
        from.write_u8(7).await.is_ok() && from.flush().await.is_ok() && to.read_u8().await.is_ok()
    }

    #[tokio::test]
    async fn another_secret_cluster_or_node_is_refused_with_the_reason() {
        let caller = node("a", 7, 1);
        for (called, reason) in [
            (node("b", 7, 2), "same secret"),
            (node("a", 8, 2), "another cluster"),
            (node("a", 7, 3), "node 3 has the address of node 2"),
            (node("a", 0, 0), "has not joined"),
        ] {
            let error = shake(&caller, &called, 2).await.err().unwrap().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }

    #[tokio::test]
    async fn both_ends_learn_the_address_of_the_other() {
        let (one, two) = (node("a", 7, 1), node("a", 7, 2));
        shake(&one, &two, 0).await.unwrap();
        assert_eq!(one.hint(NodeId(2)).unwrap(), "node2:1");
        assert_eq!(two.hint(NodeId(1)).unwrap(), "node1:1");
    }

    #[tokio::test]
    async fn a_connection_lasts_until_its_secret_is_dropped() {
        let (one, two) = (node("a", 7, 1), node("ba", 7, 2));
        let mut ends = shake(&one, &two, 2).await.unwrap();
        two.set_secrets(secrets("cab"));
        assert!(carries(&mut ends).await);
        two.set_secrets(secrets("b"));
        assert!(!carries(&mut ends).await);
    }

    #[tokio::test]
    async fn a_proof_is_worthless_on_another_connection() {
        let (one, two, relay) = (node("a", 7, 1), node("a", 7, 2), Tls::with_raw_key().unwrap());
        let ((front, front_addr), (back, back_addr)) = (listen().await, listen().await);
        let relayed = async {
            let mut tcp = front.accept().await?.0;
            tcp.read_exact(&mut [0; 8]).await?;
            let mut inner = relay.acceptor.accept(tcp).await?;
            let mut tcp = TcpStream::connect(&back_addr).await?;
            tcp.write_all(GREETING).await?;
            let mut outer = relay.connector.connect(relay.name_for("")?, tcp).await?;
            tokio::io::copy_bidirectional(&mut inner, &mut outer).await
        };
        let accepted = async { two.accept(back.accept().await?.0).await };
        let (opened, accepted, _relayed) =
            tokio::join!(one.connect(&front_addr, NodeId(2)), accepted, Box::pin(relayed));
        assert!(opened.is_err());
        assert_eq!(accepted.err().unwrap().to_string(), OTHER_SECRET);
    }

    #[tokio::test]
    async fn a_caller_without_tls_is_refused_with_the_way_to_upgrade() {
        let (called, (listener, addr)) = (node("a", 7, 2), listen().await);
        let mut tcp = TcpStream::connect(&addr).await.unwrap();
        tcp.write_all(b"CNOSRPC1").await.unwrap();
        let accepted = called.accept(listener.accept().await.unwrap().0).await;
        let error = accepted.err().unwrap().to_string();
        assert!(error.contains("before 0.3.0") && error.contains("must be stopped"), "{error}");
    }
}

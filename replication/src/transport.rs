//! The seam between nodes: calls and streams to a named service of another node.
//!
//! A service is one word; what it is asked and answers are bytes of its owner's own format.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt};
use model::{ErrorKind, NodeId};
use parking_lot::RwLock;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

use crate::router::Router;
use crate::types::LARGE_BYTES;
use crate::vitals::Vitals;

/// The most bytes of one message between nodes.
pub const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// The slowest link that large messages are given time for.
const BYTES_PER_SECOND_MIN: u64 = 512 << 10;

/// Returns how long so many bytes may take to reach another node, and its log.
pub fn transfer_time(bytes: usize) -> Duration {
    Duration::from_millis(bytes as u64 * 1_000 / BYTES_PER_SECOND_MIN)
}

/// Copies or encodes so many bytes. If they are many, the thread's other tasks move elsewhere
/// meanwhile: heartbeats are among them, and a copy of 60 MiB can outlast an election timeout.
pub fn copy_in_place<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    block_if(bytes >= LARGE_BYTES, work)
}

/// Runs some work. If it may block, the thread's other tasks move elsewhere meanwhile.
pub fn block_if<T>(may_block: bool, work: impl FnOnce() -> T) -> T {
    let has_other_threads = || {
        Handle::try_current().is_ok_and(|own| own.runtime_flavor() == RuntimeFlavor::MultiThread)
    };
    if may_block && has_other_threads() { block_in_place(work) } else { work() }
}

/// The longest round trip between two nodes, which heartbeats and elections allow for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoundTrip {
    ms: u64,
}

impl RoundTrip {
    /// The round trip for which the constants of this crate were chosen.
    pub const NEAR: Self = Self { ms: 50 };
    /// Each so many milliseconds beyond [`Self::NEAR`] add a timeout's own length to it. The silence
    /// before an election, 350 ms at least, thus stays above four round trips.
    const MS_PER_LENGTH: u64 = 80;

    /// Makes a round trip of so many milliseconds. A shorter one than [`Self::NEAR`] changes nothing.
    pub fn from_millis(ms: u64) -> Self {
        Self { ms: ms.max(Self::NEAR.ms) }
    }

    /// Returns how long it takes.
    pub fn duration(self) -> Duration {
        Duration::from_millis(self.ms)
    }

    /// Lengthens a timeout that was chosen for [`Self::NEAR`].
    pub fn stretch(self, timeout: Duration) -> Duration {
        Duration::from_millis(self.stretch_ms(timeout.as_millis() as u64))
    }

    pub(crate) fn stretch_ms(self, ms: u64) -> u64 {
        ms + ms * (self.ms - Self::NEAR.ms) / Self::MS_PER_LENGTH
    }
}

/// Why a call gave no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The node was not reached: nothing was done there.
    #[error("node {node} is not reached: {reason}")]
    Unreachable {
        /// Which node.
        node: NodeId,
        /// What the network says.
        reason: String,
    },
    /// The node may or may not have done what it was asked.
    #[error("no answer from node {node}: {reason}")]
    Unknown {
        /// Which node.
        node: NodeId,
        /// What the network says.
        reason: String,
    },
    /// The node answered that it cannot serve.
    #[error("{0}")]
    Refused(String),
}

impl CallError {
    /// Returns what a caller can do about it.
    pub fn kind(&self) -> ErrorKind {
        ErrorKind::Unavailable
    }
}

/// What a call returns.
pub type Answer = Result<Bytes, CallError>;

/// The answers of a service that streams.
pub type Answers = BoxStream<'static, Answer>;

/// The way to other nodes.
pub trait Transport: Send + Sync + std::fmt::Debug + 'static {
    /// Asks a service of a node and waits for its answer, no longer than `patience`.
    fn call(
        &self,
        node: NodeId,
        service: &'static str,
        request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer>;

    /// Like [`Self::call`], for an answer that is known to be small. Such calls may share one stream,
    /// which is cheaper, but on which a large answer would delay all others.
    fn call_small(
        &self,
        node: NodeId,
        service: &'static str,
        request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        self.call(node, service, request, patience)
    }

    /// Like [`Self::call`], for a large answer, which must not delay heartbeats.
    fn call_for_bulk(
        &self,
        node: NodeId,
        service: &'static str,
        request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        self.call(node, service, request, patience)
    }

    /// Sets the address of a node, and drops connections to another one. Empty: it has none.
    fn set_address(&self, _node: NodeId, _addr: &str) {}

    /// Returns the addresses of the members of a cluster that last connected, in either direction.
    fn recent_peers(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the longest round trip to another node.
    fn round_trip(&self) -> RoundTrip {
        RoundTrip::NEAR
    }

    /// Returns the measurements that all users of this transport share. By default they share none.
    fn vitals(&self) -> Arc<Vitals> {
        Arc::default()
    }

    /// Asks a service of whoever listens on an address. In an error the node is named 0. A transport
    /// between nodes of known numbers refuses.
    fn call_address(
        &self,
        addr: &str,
        _service: &'static str,
        _request: Bytes,
        _patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        let refused = CallError::Refused(addr.to_owned());
        async move { Err(refused) }.boxed()
    }

    /// Asks a service of a node for a stream of answers, as fast as the caller takes them. A transport
    /// of single answers refuses.
    fn stream(
        &self,
        node: NodeId,
        _service: &'static str,
        _request: Bytes,
    ) -> BoxFuture<'static, Result<Answers, CallError>> {
        async move { Err(CallError::Refused(node.to_string())) }.boxed()
    }
}

/// How a node is joined with others.
#[derive(Clone, Debug)]
pub struct NodeNetwork {
    /// The way to other nodes.
    pub transport: Arc<dyn Transport>,
    /// What this node offers them.
    pub services: Services,
    /// The detours of `transport`.
    pub router: Arc<Router>,
    /// Whether the node runs on a copy of its data directory, which may be older than the original.
    pub is_restored: bool,
}

impl NodeNetwork {
    /// Joins a node with the others over a transport.
    pub fn new(direct: Arc<dyn Transport>, services: Services) -> Self {
        let router = Arc::new(Router::new(direct, &services));
        Self { transport: Arc::<Router>::clone(&router), services, router, is_restored: false }
    }
}

/// What a node does for others.
pub trait Service: Send + Sync + 'static {
    /// Answers one request.
    fn call(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Answer>;

    /// Answers one request with a stream.
    fn stream(self: Arc<Self>, _request: Bytes) -> Answers {
        let refused = CallError::Refused("the service does not stream".to_owned());
        stream::once(async { Err(refused) }).boxed()
    }
}

/// The services of a node, by name. They come up one after another while the node starts.
#[derive(Clone, Default)]
pub struct Services {
    by_name: Arc<RwLock<HashMap<&'static str, Arc<dyn Service>>>>,
}

impl std::fmt::Debug for Services {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.by_name.read().keys()).finish()
    }
}

impl Services {
    /// Lets others ask a service from now on.
    pub fn offer(&self, name: &'static str, service: Arc<dyn Service>) {
        self.by_name.write().insert(name, service);
    }

    /// Ends all services.
    pub fn withdraw_all(&self) {
        self.by_name.write().clear();
    }

    pub(crate) fn offered_name(&self, name: &str) -> Option<&'static str> {
        self.by_name.read().get_key_value(name).map(|(name, _)| *name)
    }

    fn find(&self, name: &str) -> Result<Arc<dyn Service>, CallError> {
        let found = self.by_name.read().get(name).map(Arc::clone);
        found.ok_or_else(|| CallError::Refused(format!("service {name} is not up on this node")))
    }

    /// Asks a service of this node.
    pub fn call<'a>(&'a self, name: &'a str, request: Bytes) -> BoxFuture<'a, Answer> {
        Box::pin(async move { self.find(name)?.call(request).await })
    }

    /// Asks a service of this node for a stream.
    ///
    /// # Errors
    /// A service that is not there.
    pub fn stream(&self, name: &str, request: Bytes) -> Result<Answers, CallError> {
        Ok(self.find(name)?.stream(request))
    }
}

//! Carries messages between the sessions of different nodes. What a message means is the receiver's concern.
//!
//! Invariant: a node receives the broadcasts of another in order, each at most once. A slow node delays no other.
// FORMAT: docs/formats/rpc.md, v1

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use meta::MetaClient;
use model::NodeId;
use parking_lot::Mutex;
use replication::transport::{Answer, CallError, Service, Transport};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::coordination::stamp::Stamp;
use crate::error::Result;
use crate::rpc::{decode, encode, not_answered};

/// The service's name.
pub(super) const RELAY: &str = "relay";
/// Broadcasts that wait for one node are dropped, the oldest first, beyond this size and age.
const OUTBOX_BYTES_MAX: usize = 16 << 20;
const OUTBOX_AGE_MAX: Duration = Duration::from_secs(60);
/// The most broadcasts of one request.
const BATCH_MAX: usize = 256;
/// How long a request may take, and the pause after one that failed.
const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// Takes a message and returns the answer.
type Receiver = Box<dyn Fn(&str) -> String + Send + Sync>;

#[derive(Debug, Serialize, Deserialize)]
enum Request {
    Broadcasts { from: NodeId, messages: Vec<(Stamp, String)> },
    Question(String),
}

/// The way to the sessions of other nodes.
pub struct Relay {
    node: NodeId,
    meta: MetaClient,
    transport: Option<Arc<dyn Transport>>,
    receiver: OnceLock<Receiver>,
    outgoing: Mutex<Outgoing>,
    has_new_outbox: Notify,
    /// The last broadcast that came from each node.
    received: Mutex<HashMap<NodeId, Stamp>>,
}

struct Outgoing {
    stamp: Stamp,
    /// An outbox exists until it has been emptied.
    outboxes: HashMap<NodeId, Outbox>,
}

#[derive(Default)]
struct Outbox {
    messages: VecDeque<(Stamp, Instant, Arc<str>)>,
    bytes: usize,
    is_served: bool,
    has_dropped: bool,
}

impl Outbox {
    fn pop(&mut self) {
        self.bytes -= self.messages.pop_front().map_or(0, |(_, _, message)| message.len());
    }

    fn keep_limits(&mut self, node: NodeId) {
        while self.bytes > OUTBOX_BYTES_MAX
            || self.messages.front().is_some_and(|(_, since, _)| since.elapsed() > OUTBOX_AGE_MAX)
        {
            self.pop();
            if !std::mem::replace(&mut self.has_dropped, true) {
                tracing::warn!(%node, "a node does not take notifications: the oldest are dropped");
            }
        }
    }
}

impl std::fmt::Debug for Relay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Relay").finish_non_exhaustive()
    }
}

impl Relay {
    pub(super) fn new(
        node: NodeId,
        stamp: Stamp,
        meta: MetaClient,
        transport: Option<Arc<dyn Transport>>,
    ) -> Self {
        Self {
            node,
            meta,
            transport,
            receiver: OnceLock::new(),
            outgoing: Mutex::new(Outgoing { stamp, outboxes: HashMap::new() }),
            has_new_outbox: Notify::new(),
            received: Mutex::default(),
        }
    }

    /// Sets, once, what takes the messages of other nodes. It must not block.
    pub fn receive_with(&self, receiver: impl Fn(&str) -> String + Send + Sync + 'static) {
        self.receiver.get_or_init(|| Box::new(receiver));
    }

    /// Queues a message for all other nodes that serve clients.
    pub fn broadcast(&self, message: &str) {
        if self.transport.is_none() {
            return;
        }
        let (catalog, message) = (self.meta.catalog(), Arc::<str>::from(message));
        let mut outgoing = self.outgoing.lock();
        let stamp = outgoing.stamp.advance();
        for node in catalog.nodes().filter(|node| node.roles.query && node.id != self.node) {
            let outbox = outgoing.outboxes.entry(node.id).or_default();
            outbox.messages.push_back((stamp, Instant::now(), Arc::clone(&message)));
            outbox.bytes += message.len();
            outbox.keep_limits(node.id);
            if !outbox.is_served {
                self.has_new_outbox.notify_one();
            }
        }
    }

    /// Sends a message to one node, which may be this one, and returns its answer.
    ///
    /// # Errors
    /// The node does not answer.
    pub fn ask(&self, node: NodeId, message: String) -> BoxFuture<'_, Result<String>> {
        let answer = self.request(node, Request::Question(message));
        Box::pin(async move { answer.await.map_err(|error| not_answered(&error)) })
    }

    async fn request(
        &self,
        node: NodeId,
        request: Request,
    ) -> std::result::Result<String, CallError> {
        let Some(transport) = self.transport.as_ref().filter(|_| node != self.node) else {
            return self.answer(request);
        };
        Ok(decode(&transport.call(node, RELAY, encode(&request, &[]), TIMEOUT).await?)?.0)
    }

    /// Empties the outboxes side by side.
    pub(super) async fn send(self: Arc<Self>) {
        let mut sending = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = self.has_new_outbox.notified() => {}
                Some(()) = sending.next() => {}
            }
            for (node, outbox) in &mut self.outgoing.lock().outboxes {
                if !std::mem::replace(&mut outbox.is_served, true) {
                    sending.push(self.empty_outbox(*node));
                }
            }
        }
    }

    async fn empty_outbox(&self, node: NodeId) {
        let mut delivered = None;
        while let Some(messages) = self.next_batch(node, delivered) {
            let last = messages.last().map(|(stamp, _)| *stamp);
            match self.request(node, Request::Broadcasts { from: self.node, messages }).await {
                Ok(_) => delivered = last,
                Err(error) => {
                    tracing::debug!(%error, "notifications are sent again");
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Returns the messages after those delivered, or removes the outbox if there are none.
    fn next_batch(&self, node: NodeId, delivered: Option<Stamp>) -> Option<Vec<(Stamp, String)>> {
        let mut outgoing = self.outgoing.lock();
        let outbox = outgoing.outboxes.get_mut(&node)?;
        while outbox.messages.front().is_some_and(|(stamp, ..)| Some(*stamp) <= delivered) {
            outbox.pop();
        }
        outbox.keep_limits(node);
        if outbox.messages.is_empty() {
            outgoing.outboxes.remove(&node);
            return None;
        }
        let batch = outbox.messages.iter().take(BATCH_MAX);
        Some(batch.map(|(stamp, _, message)| (*stamp, message.to_string())).collect())
    }

    fn answer(&self, request: Request) -> std::result::Result<String, CallError> {
        let starting = || CallError::Refused(format!("node {} is starting", self.node));
        let receiver = self.receiver.get().ok_or_else(starting)?;
        let (from, messages) = match request {
            Request::Question(message) => return Ok(receiver(&message)),
            Request::Broadcasts { from, messages } => (from, messages),
        };
        let mut received = self.received.lock();
        let last = received.entry(from).or_default();
        for (stamp, message) in messages {
            if stamp > *last {
                *last = stamp;
                receiver(&message);
            }
        }
        Ok(String::new())
    }
}

impl Service for Relay {
    fn call(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Answer> {
        async move { Ok(encode(&self.answer(decode(&request)?.0)?, &[])) }.boxed()
    }
}

//! Detours: calls that go through a third node, because the direct link is down.
//!
//! The owner of the router decides which detours exist. A forwarded call goes straight to its target,
//! so it cannot loop, and its error still tells whether the target may have acted.
// FORMAT: docs/formats/rpc.md, v3

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use futures::stream::{self, StreamExt, TryStreamExt};
use model::NodeId;
use model::wire::{Decoded, Reader, Write};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::transport::{
    Answer, Answers, CallError, RoundTrip, Service, Services, Transport, copy_in_place,
};
use crate::vitals::Vitals;

const FORWARD: &str = "forward";
/// The first byte of a forwarded answer.
const ANSWERED: u8 = 0;
const UNREACHABLE: u8 = 1;
const UNKNOWN: u8 = 2;
const REFUSED: u8 = 3;

/// A transport that takes detours.
#[derive(Debug)]
pub struct Router {
    direct: Arc<dyn Transport>,
    detours: Arc<Detours>,
    /// The quickest direct answer of each node since they were last taken.
    quickest: Arc<Mutex<BTreeMap<NodeId, Duration>>>,
    vitals: Arc<Vitals>,
}

#[derive(Debug, Default)]
struct Detours {
    /// The forwarding node of each target.
    by_target: RwLock<BTreeMap<NodeId, NodeId>>,
    changed: Notify,
}

/// A call with its destination.
struct Envelope {
    node: NodeId,
    service: &'static str,
    request: Bytes,
    patience: Duration,
    is_bulk: bool,
}

/// Forwards calls to the services that this node offers too.
struct Forwarder {
    direct: Arc<dyn Transport>,
    services: Services,
}

impl Router {
    /// Wraps a transport, and offers to forward the calls of other nodes over it.
    pub(crate) fn new(direct: Arc<dyn Transport>, services: &Services) -> Self {
        let forwarder = Forwarder { direct: Arc::clone(&direct), services: services.clone() };
        services.offer(FORWARD, Arc::new(forwarder));
        Self { direct, detours: Arc::default(), quickest: Arc::default(), vitals: Arc::default() }
    }

    /// Returns the transport without detours.
    pub fn direct(&self) -> &dyn Transport {
        &*self.direct
    }

    /// Replaces the forwarding node of each target. Calls that wait on a bypassed link end.
    pub fn set_detours(&self, by_target: BTreeMap<NodeId, NodeId>) {
        if *self.detours.by_target.read() != by_target {
            *self.detours.by_target.write() = by_target;
            self.detours.changed.notify_waiters();
        }
    }

    /// Returns the quickest answer of each node since the last call. Load delays most answers, but
    /// only a slow link delays all.
    pub fn take_quickest_answers(&self) -> BTreeMap<NodeId, Duration> {
        std::mem::take(&mut self.quickest.lock())
    }

    /// Calls `node` through `via`, whatever the detours are.
    pub fn call_via(
        &self,
        via: NodeId,
        node: NodeId,
        service: &'static str,
        request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        self.forward(via, &Envelope { node, service, request, patience, is_bulk: false })
    }

    fn route(&self, call: Envelope) -> BoxFuture<'static, Answer> {
        match self.detours.via(call.node) {
            Some(via) => self.forward(via, &call),
            None => self.until_bypassed(call.node, call.send(&*self.direct)),
        }
    }

    fn forward(&self, via: NodeId, call: &Envelope) -> BoxFuture<'static, Answer> {
        let node = call.node;
        let outer = Envelope { node: via, service: FORWARD, request: call.encode(), ..*call };
        let unpack = move |answer: Answer| match answer {
            Ok(answer) => decode_answer(node, &answer),
            // Callers take a refusal for a sign of life of the target.
            Err(CallError::Refused(reason)) => Err(CallError::Unreachable { node, reason }),
            Err(error) => Err(error),
        };
        outer.send(&*self.direct).map(unpack).boxed()
    }

    fn until_bypassed<T: Send + 'static>(
        &self,
        node: NodeId,
        call: BoxFuture<'static, Result<T, CallError>>,
    ) -> BoxFuture<'static, Result<T, CallError>> {
        let (detours, quickest) = (Arc::clone(&self.detours), Arc::clone(&self.quickest));
        Box::pin(async move {
            let begun = Instant::now();
            let answer = tokio::select! {
                biased;
                answer = call => answer?,
                () = detours.wait_for(node) => {
                    let reason = "the link to it is down".to_owned();
                    return Err(CallError::Unknown { node, reason });
                }
            };
            let took = begun.elapsed();
            quickest
                .lock()
                .entry(node)
                .and_modify(|least| *least = took.min(*least))
                .or_insert(took);
            Ok(answer)
        })
    }
}

impl Transport for Router {
    fn call(
        &self,
        node: NodeId,
        service: &'static str,
        request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        self.route(Envelope { node, service, request, patience, is_bulk: false })
    }

    fn call_small(
        &self,
        node: NodeId,
        service: &'static str,
        request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        // An envelope cannot say that its answer is small.
        if self.detours.via(node).is_some() {
            return self.call(node, service, request, patience);
        }
        self.until_bypassed(node, self.direct.call_small(node, service, request, patience))
    }

    fn call_for_bulk(
        &self,
        node: NodeId,
        service: &'static str,
        request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        self.route(Envelope { node, service, request, patience, is_bulk: true })
    }

    fn stream(
        &self,
        node: NodeId,
        service: &'static str,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Answers, CallError>> {
        let Some(via) = self.detours.via(node) else {
            return self.until_bypassed(node, self.direct.stream(node, service, request));
        };
        let call = Envelope { node, service, request, patience: Duration::ZERO, is_bulk: true };
        self.direct.stream(via, FORWARD, call.encode())
    }

    fn call_address(
        &self,
        addr: &str,
        service: &'static str,
        request: Bytes,
        patience: Duration,
    ) -> BoxFuture<'static, Answer> {
        self.direct.call_address(addr, service, request, patience)
    }

    fn set_address(&self, node: NodeId, addr: &str) {
        self.direct.set_address(node, addr);
    }

    fn recent_peers(&self) -> Vec<String> {
        self.direct.recent_peers()
    }

    fn round_trip(&self) -> RoundTrip {
        self.direct.round_trip()
    }

    fn vitals(&self) -> Arc<Vitals> {
        Arc::clone(&self.vitals)
    }
}

impl Detours {
    fn via(&self, node: NodeId) -> Option<NodeId> {
        self.by_target.read().get(&node).copied()
    }

    async fn wait_for(&self, node: NodeId) {
        loop {
            let changed = self.changed.notified();
            if self.via(node).is_some() {
                return;
            }
            changed.await;
        }
    }
}

impl Envelope {
    fn send(self, transport: &dyn Transport) -> BoxFuture<'static, Answer> {
        let Self { node, service, request, patience, is_bulk } = self;
        match is_bulk {
            true => transport.call_for_bulk(node, service, request, patience),
            false => transport.call(node, service, request, patience),
        }
    }

    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        out.put_varint(self.node.0);
        out.put_bytes(self.service.as_bytes());
        out.put_u32(u32::try_from(self.patience.as_millis()).unwrap_or(u32::MAX));
        out.put_u8(self.is_bulk.into());
        copy_in_place(self.request.len(), || out.extend_from_slice(&self.request));
        out.into()
    }

    fn decode(bytes: &Bytes, services: &Services) -> Decoded<Self> {
        let mut reader = Reader::new(bytes);
        let (node, name) = (NodeId(reader.varint()?), reader.str()?);
        let Some(service) = services.offered_name(name).filter(|name| *name != FORWARD) else {
            return model::wire::malformed(format!("this node does not forward service {name}"));
        };
        let (patience, is_bulk) = (Duration::from_millis(reader.u32()?.into()), reader.u8()? != 0);
        Ok(Self { node, service, request: bytes.slice(reader.position()..), patience, is_bulk })
    }
}

impl Forwarder {
    fn open(&self, request: &Bytes) -> Result<Envelope, CallError> {
        Envelope::decode(request, &self.services)
            .map_err(|error| CallError::Refused(error.to_string()))
    }
}

impl Service for Forwarder {
    fn call(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Answer> {
        Box::pin(async move { Ok(encode_answer(&self.open(&request)?.send(&*self.direct).await)) })
    }

    fn stream(self: Arc<Self>, request: Bytes) -> Answers {
        let opened = async move {
            let call = self.open(&request)?;
            self.direct.stream(call.node, call.service, call.request).await
        };
        stream::once(opened).try_flatten().boxed()
    }
}

fn encode_answer(answer: &Answer) -> Bytes {
    let (kind, body) = match answer {
        Ok(body) => (ANSWERED, &body[..]),
        Err(CallError::Unreachable { reason, .. }) => (UNREACHABLE, reason.as_bytes()),
        Err(CallError::Unknown { reason, .. }) => (UNKNOWN, reason.as_bytes()),
        Err(CallError::Refused(reason)) => (REFUSED, reason.as_bytes()),
    };
    copy_in_place(body.len(), || [&[kind][..], body].concat().into())
}

fn decode_answer(node: NodeId, answer: &Bytes) -> Answer {
    let reason = || String::from_utf8_lossy(answer.get(1..).unwrap_or_default()).into_owned();
    match answer.first().copied() {
        Some(ANSWERED) => Ok(answer.slice(1..)),
        Some(UNREACHABLE) => Err(CallError::Unreachable { node, reason: reason() }),
        Some(REFUSED) => Err(CallError::Refused(reason())),
        _ => Err(CallError::Unknown { node, reason: reason() }),
    }
}

//! The one model of the nodes' health, which leadership, routing, readiness and `problems` read.
//!
//! | module       | holds                                                             |
//! |--------------|-------------------------------------------------------------------|
//! | `messages`   | the probe that nodes send each other, and the report that answers |
//! | `diagnosis`  | the rules from measurements to ailments, without clock or network |
//! | `monitor`    | the rounds of probes; it runs only on a node of a cluster         |
//! | `leadership` | giving leads away, when the node is sick or stops                 |
//!
//! Invariant: no write or read depends on it for its correctness. A wrong verdict costs an election.

mod diagnosis;
pub(crate) mod leadership;
mod messages;
pub(crate) mod monitor;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use model::NodeId;
use parking_lot::Mutex;
use replication::transport::{Answer, Service};
use tokio::sync::Notify;
use tokio::time::Instant;

use diagnosis::Diagnosis;
pub use messages::Ailment;

/// How long a refused client is reported.
const REFUSAL_AGE_MAX: Duration = Duration::from_secs(60);

/// The health of this node and of the others, as this node has measured and heard it.
#[derive(Debug)]
pub struct Health {
    diagnosis: Mutex<Diagnosis>,
    round_ended: Notify,
    last_refusal: Mutex<Option<Instant>>,
}

impl Health {
    pub(crate) fn new(node: NodeId) -> Self {
        let diagnosis = Mutex::new(Diagnosis::new(node));
        Self { diagnosis, round_ended: Notify::new(), last_refusal: Mutex::default() }
    }

    /// Notes that a port of this node has refused a client, because all its connections are in use.
    pub fn note_refused_client(&self) {
        *self.last_refusal.lock() = Some(Instant::now());
    }

    /// Returns whether a client was refused within the last minute. That is no ailment, because
    /// the node still serves the others.
    pub(crate) fn refuses_clients(&self) -> bool {
        self.last_refusal.lock().is_some_and(|time| time.elapsed() < REFUSAL_AGE_MAX)
    }

    /// Returns the ailments of this node and of all that answer it.
    pub fn ailments(&self) -> Vec<(NodeId, Ailment)> {
        self.diagnosis.lock().all_ailments()
    }

    /// Returns the ailment that keeps this node from serving clients, if there is one.
    pub fn disabling_ailment(&self) -> Option<Ailment> {
        self.diagnosis
            .lock()
            .report()
            .ailments
            .iter()
            .copied()
            .find(|ailment| ailment.is_disabling())
    }

    /// Returns the other nodes that answer, each with its last round trip.
    pub fn round_trips(&self) -> BTreeMap<NodeId, Duration> {
        self.diagnosis.lock().round_trips()
    }

    /// Returns whether the last probes of a node have failed.
    pub fn is_unreached(&self, node: NodeId) -> bool {
        self.diagnosis.lock().report().unreached.contains(&node)
    }

    /// Returns whether a node has been probed at all.
    pub fn has_probed(&self, node: NodeId) -> bool {
        self.diagnosis.lock().has_probed(node)
    }

    /// Returns whether any node is known to reach another one only through a third.
    pub fn has_detours(&self) -> bool {
        self.ailments().iter().any(|(_, ailment)| matches!(ailment, Ailment::LinkDown(_)))
    }

    /// Returns whether this node reaches fewer than half of the others.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.diagnosis.lock().is_cut_off()
    }

    /// Returns whether a node does not answer or its disk hangs, so that others are asked first.
    pub(crate) fn is_out_of_service(&self, node: NodeId) -> bool {
        self.diagnosis.lock().is_out_of_service(node)
    }

    /// Returns whether a node may be given a lead that need not move.
    pub(crate) fn is_sound(&self, node: NodeId) -> bool {
        self.diagnosis.lock().fitness(node) == messages::Fitness::Sound
    }
}

impl Service for Health {
    fn call(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Answer> {
        Box::pin(async move {
            let probe = messages::decode(&request)?;
            let mut diagnosis = self.diagnosis.lock();
            diagnosis.note_probe(probe);
            Ok(messages::encode(diagnosis.report()))
        })
    }
}

//! The leases that the leader of the catalog has granted, and the wait for their holders.
//!
//! Grants are kept in memory. A new leader therefore assumes that its predecessor granted a lease to
//! every node at the moment of the election.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use model::NodeId;
use parking_lot::Mutex;
use replication::transport::{CallError, Transport};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::catalog::Catalog;
use crate::lease::{CACHE, LEASE_HONOURED, RETRY_PAUSE};
use crate::service::encode;

/// The leases of all nodes, as the leader knows them.
#[derive(Debug)]
pub(crate) struct Grants {
    node: NodeId,
    catalog: watch::Receiver<Arc<Catalog>>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The last term in which this node led.
    term: u64,
    /// When the lease of each node ends.
    ends: BTreeMap<NodeId, Instant>,
    /// Every node with a lease has this version.
    published: u64,
}

impl Grants {
    pub(crate) fn new(node: NodeId, catalog: watch::Receiver<Arc<Catalog>>) -> Self {
        Self { node, catalog, state: Mutex::default() }
    }

    /// Notes that this node leads in a term.
    pub(crate) fn note_term(&self, term: u64) {
        let mut state = self.state.lock();
        if term > state.term {
            let end = Instant::now() + LEASE_HONOURED;
            state.term = term;
            state.ends.extend(self.catalog.borrow().nodes().map(|node| (node.id, end)));
        }
    }

    /// Grants a lease. Returns the version that the node needs before it may use the lease.
    pub(crate) fn grant(&self, node: NodeId) -> u64 {
        let mut state = self.state.lock();
        state.ends.insert(node, Instant::now() + LEASE_HONOURED);
        self.catalog.borrow().version()
    }

    /// Waits until each holder has the present catalog, or its lease has ended. Returns the version.
    pub(crate) async fn publish(&self, transport: &dyn Transport) -> u64 {
        let (version, holders) = {
            let (mut state, now) = (self.state.lock(), Instant::now());
            let version = self.catalog.borrow().version();
            if state.published >= version {
                return version;
            }
            state.ends.retain(|node, end| *node != self.node && *end > now);
            (version, state.ends.clone())
        };
        let told = holders.into_iter().map(|(node, end)| async move {
            if timeout_at(end, wait_for_cache(transport, node, version)).await.is_err() {
                tracing::debug!(%node, version, "a lease on the catalog was waited out");
            }
        });
        join_all(told).await;
        let mut state = self.state.lock();
        state.published = state.published.max(version);
        version
    }
}

/// Returns once a node has a version of the catalog, or is known to have no older lease.
async fn wait_for_cache(transport: &dyn Transport, node: NodeId, version: u64) {
    loop {
        match transport.call(node, CACHE, encode(&version), LEASE_HONOURED).await {
            // A node without the service is starting, or of a release without leases.
            Ok(_) | Err(CallError::Refused(_)) => return,
            // A refused connection proves nothing: the node may run behind a firewall.
            Err(CallError::Unreachable { .. } | CallError::Unknown { .. }) => {
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

//! What sessions on different nodes share besides rows: advisory locks and messages. None of it is stored.
//!
//! | module       | holds                                                        |
//! |--------------|--------------------------------------------------------------|
//! | `lock_table` | who holds and who awaits which lock, without clock or network |
//! | `keeper`     | the service of the leading meta member, which has that table |
//! | `locks`      | the locks of this node's sessions, and their lease           |
//! | `relay`      | messages to the sessions of other nodes                      |

mod keeper;
pub(crate) mod lock_table;
pub(crate) mod locks;
pub(crate) mod relay;

use std::sync::Arc;

use meta::MetaClient;
use model::NodeId;
use replication::transport::{NodeNetwork, Service};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::Cluster;
use crate::coordination::keeper::{Keeper, LOCKS};
use crate::coordination::locks::AdvisoryLocks;
use crate::coordination::relay::{RELAY, Relay};

/// Orders what one node sends, also across its restarts.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize,
)]
struct Stamp {
    /// The catalog gives each start of a node a higher one.
    session: u64,
    sequence: u64,
}

impl Stamp {
    fn advance(&mut self) -> Self {
        self.sequence += 1;
        *self
    }
}

/// The locks and messages of one node.
#[derive(Debug)]
pub(crate) struct Coordination {
    locks: Arc<AdvisoryLocks>,
    relay: Arc<Relay>,
}

impl Coordination {
    /// Offers the services to other nodes. Returns the tasks that renew leases and send messages, too.
    pub(crate) fn start(
        node: NodeId,
        session: u64,
        meta: &MetaClient,
        network: Option<&NodeNetwork>,
    ) -> (Self, JoinSet<()>) {
        let first = Stamp { session, sequence: 0 };
        let transport = || network.map(|network| Arc::clone(&network.transport));
        let keeper = Arc::new(Keeper::new(node, meta.clone()));
        let locks = Arc::new(AdvisoryLocks::new(Arc::clone(&keeper), first, transport()));
        let relay = Arc::new(Relay::new(node, first, meta.clone(), transport()));
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&locks).renew());
        if let Some(network) = network {
            network.services.offer(LOCKS, Arc::clone(&keeper) as Arc<dyn Service>);
            network.services.offer(RELAY, Arc::clone(&relay) as Arc<dyn Service>);
            tasks.spawn(keeper.watch_term());
            tasks.spawn(Arc::clone(&locks).watch_lease());
            tasks.spawn(Arc::clone(&relay).send());
        }
        (Self { locks, relay }, tasks)
    }
}

impl Cluster {
    /// Returns the advisory locks of the cluster.
    pub fn advisory_locks(&self) -> &Arc<AdvisoryLocks> {
        &self.coordination.locks
    }

    /// Returns the way to the sessions of other nodes.
    pub fn relay(&self) -> &Arc<Relay> {
        &self.coordination.relay
    }
}

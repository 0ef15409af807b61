//! What sessions on different nodes share besides rows: locks and messages. None of it is stored.
//!
//! | module         | holds                                                              |
//! |----------------|--------------------------------------------------------------------|
//! | `lock_table`   | who holds and who awaits which lock, without clock or network      |
//! | `table_queues` | its part for table locks: modes, queues, and the leases of writers |
//! | `row_queues`   | its part for row locks: keys, ranges, and their budget             |
//! | `keeper`       | the service of the leading meta member, which has that table       |
//! | `link`         | the way to the keeper                                              |
//! | `locks`        | the advisory locks of this node's sessions, and their lease        |
//! | `node_claims`  | their table locks, without clock or network                        |
//! | `table_locks`  | the task that reports those, and the waits for its answers         |
//! | `row_locks`    | their row locks, and the lease of those                            |
//! | `relay`        | messages to the sessions of other nodes                            |
//! | `stamp`        | the order of what one node sends                                   |

mod keeper;
mod link;
pub(crate) mod lock_table;
pub(crate) mod locks;
mod node_claims;
pub(crate) mod relay;
pub(crate) mod row_locks;
pub(crate) mod row_queues;
mod stamp;
pub(crate) mod table_locks;
pub(crate) mod table_queues;

use std::sync::Arc;

use meta::MetaClient;
use model::NodeId;
use replication::transport::{NodeNetwork, Service};
use tokio::task::JoinSet;

use crate::Cluster;
use crate::coordination::keeper::{Keeper, LOCKS};
use crate::coordination::link::KeeperLink;
use crate::coordination::locks::AdvisoryLocks;
use crate::coordination::relay::{RELAY, Relay};
use crate::coordination::row_locks::RowLocks;
use crate::coordination::stamp::Stamp;
use crate::coordination::table_locks::{TABLE_LOCKS, TableLocks};

/// The locks and messages of one node.
#[derive(Debug)]
pub(crate) struct Coordination {
    locks: Arc<AdvisoryLocks>,
    tables: Arc<TableLocks>,
    rows: Arc<RowLocks>,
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
        let link = Arc::new(KeeperLink::new(Arc::clone(&keeper), transport()));
        let locks = Arc::new(AdvisoryLocks::new(Arc::clone(&link), first));
        let rows = Arc::new(RowLocks::new(Arc::clone(&link), first));
        let tables = Arc::new(TableLocks::new(link, first));
        let relay = Arc::new(Relay::new(node, first, meta.clone(), transport()));
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&locks).renew());
        tasks.spawn(Arc::clone(&tables).report());
        if let Some(network) = network {
            network.services.offer(LOCKS, Arc::clone(&keeper) as Arc<dyn Service>);
            network.services.offer(TABLE_LOCKS, Arc::clone(&tables) as Arc<dyn Service>);
            network.services.offer(RELAY, Arc::clone(&relay) as Arc<dyn Service>);
            tasks.spawn(Arc::clone(&rows).renew());
            tasks.spawn(keeper.watch_term());
            tasks.spawn(Arc::clone(&locks).watch_lease());
            tasks.spawn(Arc::clone(&relay).send());
        }
        (Self { locks, tables, rows, relay }, tasks)
    }
}

impl Cluster {
    /// Returns the advisory locks of the cluster.
    pub fn advisory_locks(&self) -> &Arc<AdvisoryLocks> {
        &self.coordination.locks
    }

    /// Returns the table locks of the cluster.
    pub fn table_locks(&self) -> &Arc<TableLocks> {
        &self.coordination.tables
    }

    /// Returns the row locks of the cluster.
    pub fn row_locks(&self) -> &Arc<RowLocks> {
        &self.coordination.rows
    }

    /// Returns the way to the sessions of other nodes.
    pub fn relay(&self) -> &Arc<Relay> {
        &self.coordination.relay
    }
}

//! What sessions send to those on other nodes: notifications, signals, and questions about running statements.
// FORMAT: docs/formats/rpc.md, v1

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster::Relay;
use execution::storage_error::storage_error;
use meta::MetaClient;
use model::{NodeId, TableId, TenantId, UserId};
use ordinary_tables::sequences::Sequences;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use values::error::{Error, Result};

use crate::access::Identity;
use crate::database::QueryRuntime;
use crate::database::backends::{Backends, Signal, Signalled, is_of_node};
use crate::database::notifications::{Listeners, Notification};
use crate::database::running::AllRunning;
use crate::database::tenant_folders::FolderRequest;

#[derive(Debug, Serialize, Deserialize)]
enum Message {
    Notify {
        tenant: TenantId,
        notification: Notification,
    },
    /// Is answered with a [`Signalled`].
    Signal {
        tenant: TenantId,
        user: UserId,
        pid: i32,
        signal: Signal,
    },
    /// Is answered with the process ids of the tenant's connections.
    ListConnections {
        tenant: TenantId,
    },
    /// Is answered with the rows of SHOW QUERIES.
    ListQueries {
        tenant: TenantId,
        user: UserId,
    },
    /// Is answered with whether the statement was found.
    KillQuery {
        tenant: TenantId,
        user: UserId,
        id: u64,
    },
    /// The receiver drops the numbers that it has taken from a sequence.
    SequenceSet {
        sequence: TableId,
    },
    /// The receiver takes no block of a sequence for a while, so that the sender gets one.
    SequencePause {
        sequence: TableId,
        duration: Duration,
    },
    Folder(FolderRequest),
}

fn encode(message: &impl Serialize) -> String {
    serde_json::to_string(message).expect("messages have no maps")
}

/// Makes this node's listeners and connections, and passes the messages of other nodes to them.
pub(super) fn receive(
    relay: &Arc<Relay>,
    meta: &MetaClient,
    running: &Arc<AllRunning>,
    sequences: Arc<Sequences>,
    files_folder: PathBuf,
) -> (Arc<Listeners>, Arc<Backends>) {
    let made = (Arc::new(Listeners::new(Arc::downgrade(relay))), Arc::<Backends>::default());
    let ((listeners, backends), catalog) = (made.clone(), meta.watch());
    let running = Arc::clone(running);
    relay.receive_with(move |message| {
        match serde_json::from_str(message) {
            Ok(Message::Signal { tenant, user, pid, signal }) => {
                let catalog = Arc::clone(&catalog.borrow());
                return encode(&backends.signal(&catalog, Identity::of(user, tenant), pid, signal));
            }
            Ok(Message::ListConnections { tenant }) => {
                let own = backends.all().into_iter().filter(|one| one.who.tenant == tenant);
                return encode(&own.map(|one| one.pid()).collect::<Vec<_>>());
            }
            Ok(Message::Folder(request)) => {
                let catalog = Arc::clone(&catalog.borrow());
                return encode(&request.answer(&files_folder, &catalog));
            }
            Ok(Message::ListQueries { tenant, user }) => {
                let catalog = Arc::clone(&catalog.borrow());
                return encode(&running.lines(&catalog, Identity::of(user, tenant)));
            }
            Ok(Message::KillQuery { tenant, user, id }) => {
                let catalog = Arc::clone(&catalog.borrow());
                return encode(&running.kill(&catalog, Identity::of(user, tenant), id));
            }
            Ok(Message::SequenceSet { sequence }) => sequences.discard_block(sequence),
            Ok(Message::SequencePause { sequence, duration }) => {
                sequences.pause(sequence, duration)
            }
            Ok(Message::Notify { tenant, notification }) => {
                listeners.deliver(tenant, &[notification])
            }
            Err(error) => tracing::warn!(%error, "a message of another node cannot be read"),
        }
        String::new()
    });
    made
}

/// Queues a notification for the listeners on other nodes.
pub(super) fn broadcast(relay: &Relay, tenant: TenantId, notification: Notification) {
    relay.broadcast(&encode(&Message::Notify { tenant, notification }));
}

/// Asks the other nodes to take no block of a sequence for a while. It waits for no answer.
pub fn request_sequence_pause(relay: &Relay, sequence: TableId, duration: Duration) {
    relay.broadcast(&encode(&Message::SequencePause { sequence, duration }));
}

/// Makes the other nodes drop their numbers of a sequence that was set. One that does not answer
/// gets the message later.
pub async fn announce_setval(database: &QueryRuntime, sequence: TableId) {
    if sequence.is_temporary() {
        return;
    }
    let (cluster, catalog) = (database.cluster(), database.catalog());
    let message = encode(&Message::SequenceSet { sequence });
    let others = catalog.nodes().map(|node| node.id).filter(|node| *node != cluster.node());
    let (unreached, reached): (Vec<_>, Vec<_>) =
        others.partition(|node| cluster.health.is_unreached(*node));
    let asked: Vec<_> =
        reached.into_iter().map(|node| cluster.relay().ask(node, message.clone())).collect();
    let answers = futures::future::join_all(asked).await;
    if !unreached.is_empty() || answers.iter().any(|answer| answer.is_err()) {
        cluster.relay().broadcast(&message);
    }
}

/// Signals a connection on any node. Returns whether it exists.
///
/// # Errors
/// 42501 if the sender may not, 57P03 if the connection's node does not answer.
pub async fn signal(
    database: &QueryRuntime,
    from: Identity,
    pid: i32,
    signal: Signal,
) -> Result<bool> {
    let node = database.catalog().nodes().map(|node| node.id).find(|node| is_of_node(pid, *node));
    let Some(node) = node else { return Ok(false) };
    let message = encode(&Message::Signal { tenant: from.tenant, user: from.user, pid, signal });
    let answer = database.cluster().relay().ask(node, message).await.map_err(storage_error)?;
    match serde_json::from_str(&answer).map_err(Error::internal)? {
        Signalled::Sent => Ok(true),
        Signalled::NotFound => Ok(false),
        Signalled::Denied => {
            let error = Error::new("42501", format!("permission denied to signal process {pid}"));
            Err(error.hint("owners of the tenant may signal other users, administrators everyone"))
        }
    }
}

/// Returns the process ids of a tenant's connections, on all nodes that answer.
pub async fn connections(database: &QueryRuntime, tenant: TenantId) -> Vec<i32> {
    let (catalog, message) = (database.catalog(), Message::ListConnections { tenant });
    let asked: Vec<_> =
        catalog.nodes().map(|node| ask::<Vec<i32>>(database, node.id, &message)).collect();
    futures::future::join_all(asked).await.into_iter().flatten().flatten().collect()
}

/// Lists the statements that a user may see on a node.
///
/// # Errors
/// 57P03 if the node does not answer, 0A000 if its version cannot.
pub async fn list_queries(
    database: &QueryRuntime,
    from: Identity,
    node: NodeId,
) -> Result<Vec<Vec<String>>> {
    ask(database, node, &Message::ListQueries { tenant: from.tenant, user: from.user }).await
}

/// Cancels a statement on a node. Returns whether the user may see one with that id there.
///
/// # Errors
/// As [`list_queries`].
pub async fn kill_query(
    database: &QueryRuntime,
    from: Identity,
    node: NodeId,
    id: u64,
) -> Result<bool> {
    ask(database, node, &Message::KillQuery { tenant: from.tenant, user: from.user, id }).await
}

/// Asks a node about the folder of a tenant.
pub(crate) async fn ask_folder(
    database: &QueryRuntime,
    node: NodeId,
    request: FolderRequest,
) -> Result<bool> {
    let answer: std::result::Result<bool, String> =
        ask(database, node, &Message::Folder(request)).await?;
    answer.map_err(|reason| Error::new(model::sqlstate::IO_ERROR, reason))
}

async fn ask<T: DeserializeOwned>(
    database: &QueryRuntime,
    node: NodeId,
    message: &Message,
) -> Result<T> {
    let answer =
        database.cluster().relay().ask(node, encode(message)).await.map_err(storage_error)?;
    // A node answers a message that it does not know with nothing.
    if answer.is_empty() {
        let error =
            Error::unsupported(format!("asking the older version on node {node} for its queries"));
        return Err(error.hint("upgrade that node, or connect to it"));
    }
    serde_json::from_str(&answer).map_err(Error::internal)
}

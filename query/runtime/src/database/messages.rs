//! What sessions send to those on other nodes: notifications and signals.
// FORMAT: docs/formats/rpc.md, v1

use std::sync::Arc;

use cluster::Relay;
use execution::storage_error::storage_error;
use meta::MetaClient;
use model::{TenantId, UserId};
use serde::{Deserialize, Serialize};
use values::error::{Error, Result};

use crate::access::Identity;
use crate::database::QueryRuntime;
use crate::database::backends::{Backends, Signal, Signalled, is_of_node};
use crate::database::notifications::{Listeners, Notification};

/// The name of these messages in `log.filter`.
const LOG_TARGET: &str = "instance::database::messages";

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
}

fn encode(message: &impl Serialize) -> String {
    serde_json::to_string(message).expect("messages have no maps")
}

/// Makes this node's listeners and connections, and passes the messages of other nodes to them.
pub(super) fn receive(relay: &Arc<Relay>, meta: &MetaClient) -> (Arc<Listeners>, Arc<Backends>) {
    let made = (Arc::new(Listeners::new(Arc::downgrade(relay))), Arc::<Backends>::default());
    let ((listeners, backends), catalog) = (made.clone(), meta.watch());
    relay.receive_with(move |message| {
        match serde_json::from_str(message) {
            Ok(Message::Signal { tenant, user, pid, signal }) => {
                let catalog = Arc::clone(&catalog.borrow());
                return encode(&backends.signal(&catalog, Identity { user, tenant }, pid, signal));
            }
            Ok(Message::Notify { tenant, notification }) => {
                listeners.deliver(tenant, &[notification])
            }
            Err(error) => tracing::warn!(target: LOG_TARGET, %error, "a message of another node cannot be read"),
        }
        String::new()
    });
    made
}

/// Queues a notification for the listeners on other nodes.
pub(super) fn broadcast(relay: &Relay, tenant: TenantId, notification: Notification) {
    relay.broadcast(&encode(&Message::Notify { tenant, notification }));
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

//! A node that only serves clients comes and goes by itself, so that an autoscaler may start and stop it.

use std::time::Duration;

use meta::{Command, MetaClient, NewNode};
use model::NodeId;
use tokio::time::{Instant, sleep, timeout};

/// How long a stop waits for the catalog.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);
/// The shortest and the longest pause between two looks whether the node is still listed.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Takes the node off the list of nodes. If that fails, the catalog's leader does it later.
pub(super) async fn leave(client: &MetaClient, node: NodeId) {
    let outcome = timeout(LEAVE_TIMEOUT, client.submit(&Command::RemoveNode { node })).await;
    if !matches!(outcome, Ok(Ok(_))) {
        tracing::info!(?outcome, "this node stays listed for now");
    }
}

/// Lists the node again whenever it was removed for being silent, as after a partition. A node that an
/// administrator removes stays out until it is restarted.
pub(super) async fn stay_listed(client: MetaClient, own: NewNode, lost_after: Duration) {
    let mut heard_at = Instant::now();
    loop {
        sleep((lost_after / 8).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        let asked_at = Instant::now();
        let Ok((_, reports)) = client.nodes().await else { continue };
        match reports.iter().find(|report| Some(report.node) == own.known_as) {
            Some(report) => {
                let silence = Duration::from_millis(report.silent_ms.unwrap_or(0));
                heard_at = asked_at.checked_sub(silence).unwrap_or(heard_at);
            }
            None if heard_at.elapsed() < lost_after * 3 / 4 => return,
            None => match client.submit(&Command::RegisterNode(own.clone())).await {
                Ok(_) => tracing::info!("this node was taken for lost, and is listed again"),
                Err(meta::Error::Refused { message, .. }) => {
                    return tracing::warn!(message, "this node stays unlisted");
                }
                Err(error) => tracing::warn!(%error, "this node is not listed again yet"),
            },
        }
    }
}

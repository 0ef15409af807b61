//! Brings the catalog of an older release to the formats that this one relies on.
//!
//! Nodes of the previous release may run beside this one. The nodes of an older cluster are stopped
//! together, and each waits here until the catalog's leader has heard from all of them. Invariant: a
//! node opens its storage only afterwards, so no code outside of this crate asks for older formats.

use std::time::Duration;

use futures::future::BoxFuture;
use model::{ErrorKind, NodeId};
use replication::transport::Transport;

use crate::catalog::Catalog;
use crate::client::MetaClient;
use crate::command::Formats;
use crate::error::{Error, Result};
use crate::placement::NodeLoad;
use crate::service::{
    COMMAND_TIMEOUT, META, NodeReport, Request, Response, SILENCE, decode, encode,
};

/// How often a waiting node tells the leader what it reads.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);

impl Catalog {
    /// Returns whether the cluster uses at least the formats of the previous release.
    pub fn is_upgraded(&self) -> bool {
        self.uses_formats(Formats::PREVIOUS_RELEASE)
    }
}

impl MetaClient {
    /// Waits until the catalog [is upgraded](Catalog::is_upgraded), and logs the nodes that hold that up.
    ///
    /// # Errors
    /// `Conflict` if a node older than the previous release is running.
    pub fn wait_until_upgraded(&self, node: NodeId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let load = NodeLoad { reads: Formats::OWN, ..NodeLoad::default() };
            let mut logged = Vec::new();
            while !self.catalog().is_upgraded() {
                if self.heartbeat(node, load).await.is_ok()
                    && let Ok((_, reports)) = self.nodes().await
                {
                    let awaited = awaited_nodes(&self.catalog(), &reports)?;
                    if !awaited.is_empty() && awaited != logged {
                        tracing::warn!(
                            "this node waits for the upgrade of {}: start each with this release. \
                             A node that only served clients is removed after some minutes. Remove \
                             any other lost node with the older release",
                            awaited.join(", ")
                        );
                    }
                    logged = awaited;
                }
                tokio::time::sleep(REPORT_INTERVAL).await;
            }
            Ok(())
        })
    }
}

/// Checks that a new node may join the cluster at an address. It would exit only after it had got a
/// vote, which the older nodes would then miss.
///
/// # Errors
/// `Conflict` if a node older than the previous release is running; `Unavailable` without a leader.
pub async fn check_may_join(
    transport: &dyn Transport,
    addr: &str,
    catalog: &Catalog,
) -> Result<()> {
    if catalog.is_upgraded() {
        return Ok(());
    }
    let request = encode(&Request::Nodes { passed_on: false });
    let answer = transport.call_address(addr, META, request, COMMAND_TIMEOUT).await;
    match answer.and_then(|answer| decode(&answer)) {
        Ok(Response::Nodes { nodes, .. }) => awaited_nodes(catalog, &nodes).map(drop),
        Ok(other) => Err(Error::Unavailable(format!("{addr} answered {other:?}"))),
        Err(error) => Err(Error::Unavailable(format!("{addr}: {error}"))),
    }
}

/// Returns the names of the nodes that were last seen with an older release. Fails if one of them runs.
fn awaited_nodes(catalog: &Catalog, reports: &[NodeReport]) -> Result<Vec<String>> {
    let mut awaited = Vec::new();
    for report in reports {
        let Some(node) = catalog.node(report.node).filter(|node| !node.is_replaced) else {
            continue;
        };
        let was_heard = report.load != NodeLoad::default();
        let reads = if was_heard { report.load.reads } else { node.reads };
        if reads.catalog >= Formats::PREVIOUS_RELEASE {
            continue;
        }
        if was_heard && report.was_heard_within(SILENCE) {
            let message = format!(
                "node \"{}\" runs a release before 0.5.0, and cannot work with this one: stop all \
                 nodes before you start any with this release, or upgrade to 0.5.0 first",
                node.name
            );
            return Err(Error::refused(ErrorKind::Conflict, message));
        }
        awaited.push(format!("\"{}\"", node.name));
    }
    Ok(awaited)
}

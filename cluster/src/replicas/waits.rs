//! Waits on a replica of this node that reads, writes and the change log share.

use std::time::Duration;

use model::TransactionId;

use crate::error::{Error, Result};
use crate::replicas::vnodes::HostedVnode;

/// How long one waits for writes and other changes to end.
pub(crate) const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a member may take to apply what others have.
pub(crate) const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the index that holds all that was acknowledged, of a vnode that leads.
pub(crate) async fn read_index(hosted: &HostedVnode) -> Result<u64> {
    hosted.group.read_barrier().await?;
    Ok(hosted.group.status().applied.unwrap_or(0))
}

/// Waits until some prepared transactions are resolved.
pub(crate) async fn wait_for_resolved(
    hosted: &HostedVnode,
    transactions: &[TransactionId],
) -> Result<()> {
    if transactions.is_empty() {
        return Ok(());
    }
    let vnode = &hosted.replica.vnode;
    loop {
        let applied = vnode.applied_parts(transactions);
        match tokio::time::timeout(LOCK_TIMEOUT, vnode.wait_for_resolved(transactions)).await {
            Ok(()) => return Ok(()),
            // A large transaction is being applied.
            Err(_) if vnode.applied_parts(transactions) > applied => {}
            Err(_) => return Err(Error::Busy),
        }
    }
}

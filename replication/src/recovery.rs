//! Makes a stopped member the only voter of its group, without the consent of a majority.
//!
//! It gets the entry that a leader would have written for that change, in a new term. At its next
//! start it elects itself, and thereby commits its whole log.

use std::collections::BTreeMap;
use std::io;

use model::NodeId;
use openraft::{EntryPayload, LogIdOptionExt, Membership};
use tokio::sync::oneshot;

use crate::codec::{
    decode_log_id, decode_vote, encode_entry, encode_log_id, encode_vote, entry_log_id,
};
use crate::log::{Completion, LogStore};
use crate::network::node_entry;
use crate::types::{Entry, LogId, Vote};

/// Appends that entry. `flushed` is the id of the last entry that the member's files hold.
///
/// # Errors
/// A log that cannot be read or written.
pub async fn force_sole_voter(
    log: &impl LogStore,
    flushed: Option<&[u8]>,
    member: u64,
    node: NodeId,
) -> io::Result<()> {
    let logged = match log.last()? {
        Some(entry) => Some(entry_log_id(&entry)),
        None => log.purged()?.map(|purged| decode_log_id(&purged)),
    };
    let logged = logged.transpose().map_err(io::Error::other)?;
    let flushed = flushed.map(decode_log_id).transpose().map_err(io::Error::other)?;
    // The files are ahead after a restore, or a crash just after a snapshot was installed.
    if let Some(flushed) = flushed.filter(|_| flushed > logged) {
        if logged.index() > Some(flushed.index) {
            log.truncate(flushed.index + 1).await?;
        }
        log.purge(flushed.index, encode_log_id(flushed)).await?;
    }
    let last = logged.max(flushed);
    let voted = log.vote()?.map(|vote| decode_vote(&vote)).transpose().map_err(io::Error::other)?;
    let newest = voted.map(|vote| vote.leader_id).max(last.map(|last| last.leader_id));
    let vote = Vote::new(newest.map_or(0, |leader| leader.term) + 1, member);
    log.save_vote(encode_vote(&vote)).await?;

    let nodes = BTreeMap::from([(member, node_entry(node))]);
    let payload = EntryPayload::Membership(Membership::from(nodes));
    let log_id = LogId::new(vote.leader_id, last.next_index());
    let (tx, rx) = oneshot::channel();
    let done: Completion = Box::new(move |outcome| drop(tx.send(outcome)));
    log.append(vec![(log_id.index, encode_entry(&Entry { log_id, payload }))], done).await?;
    rx.await.map_err(io::Error::other)?
}

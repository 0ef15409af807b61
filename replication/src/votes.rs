//! Vote requests as a tool, and the counting of majorities.
//!
//! openraft has no call that reports a member's position or raises its term. A vote request does
//! both, and members of every release answer it.

use std::collections::BTreeSet;

use model::NodeId;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::{CommittedLeaderId, Raft};

use crate::error::{Error, Result};
use crate::network::node_of;
use crate::types::{LogId, StoredMembership, TypeConfig, Vote};

/// Returns a request that changes nothing. Its answer has the member's vote and last log id.
pub(crate) fn position_request() -> VoteRequest<u64> {
    VoteRequest { vote: Vote::default(), last_log_id: None }
}

/// Returns the vote and the last log id of a member of this process.
pub(crate) async fn position(raft: &Raft<TypeConfig>) -> Result<VoteResponse<u64>> {
    raft.vote(position_request()).await.map_err(|error| Error::Stopped(error.to_string()))
}

/// Returns a vote that ends the term of `vote`, and that any candidate of the next term outranks.
pub(crate) fn next_term(vote: &Vote) -> Vote {
    Vote::new(vote.leader_id.term + 1, 0)
}

/// Returns the vote of another member, as openraft may see it after a request under `own`.
///
/// After a canvass that this member gave up, others hold a higher vote for it. openraft would take
/// that for its own candidacy, and neither step down nor stand.
pub(crate) fn disown(theirs: Vote, own: &Vote) -> Vote {
    let is_unknown_candidacy =
        theirs.leader_id.node_id == own.leader_id.node_id && theirs.leader_id > own.leader_id;
    if is_unknown_candidacy { next_term(&theirs) } else { theirs }
}

/// Makes a member store a higher vote. It does not while the lease of a leader runs.
pub(crate) async fn adopt(raft: &Raft<TypeConfig>, vote: Vote) -> Result<()> {
    let last_log_id = Some(LogId::new(CommittedLeaderId::new(u64::MAX, 0), 0));
    let adopted = raft.vote(VoteRequest { vote, last_log_id }).await;
    adopted.map(drop).map_err(|error| Error::Stopped(error.to_string()))
}

/// Returns the node and the id of each voter but `member`.
pub(crate) fn other_voters(members: &StoredMembership, member: u64) -> Vec<(NodeId, u64)> {
    let others = members.voter_ids().filter(|voter| *voter != member);
    others
        .filter_map(|voter| Some((node_of(members.membership().get_node(&voter)?)?, voter)))
        .collect()
}

/// Returns whether some voters are a majority. Each half of a change of members counts by itself.
pub(crate) fn is_majority(members: &StoredMembership, voters: &BTreeSet<u64>) -> bool {
    let mut halves = members.membership().get_joint_config().iter();
    halves.all(|half| half.intersection(voters).count() * 2 > half.len())
}

//! Vote requests as a tool, and the counting of majorities.
//!
//! openraft has no call that reports a member's position or raises its term. A vote request does
//! both, and members of every release answer it.

use std::collections::BTreeSet;

use model::NodeId;

use crate::error::{Error, Result};
use crate::machine::Raft;
use crate::network::node_of;
use crate::types::{LeaderId, LogId, StoredMembership, Vote, VoteRequest, VoteResponse};

/// Returns a request that changes nothing. Its answer has the member's vote and last log id.
pub(crate) fn position_request() -> VoteRequest {
    VoteRequest::new(Vote::new(0, 0), None)
}

/// Returns the vote and the last log id of a member of this process.
pub(crate) async fn position(raft: &Raft) -> Result<VoteResponse> {
    raft.vote(position_request()).await.map_err(Error::stopped)
}

/// Answers a request without regard to openraft's lease, which never ends (see `config`). The
/// pre-vote protects a living leader instead, and no read relies on a lease.
pub(crate) async fn cast(raft: &Raft, request: VoteRequest) -> Result<VoteResponse> {
    let current = raft.with_raft_state(|state| *state.vote_ref()).await.map_err(Error::stopped)?;
    let request = VoteRequest { leadership_transfer_from: Some(current), ..request };
    raft.vote(request).await.map_err(Error::stopped)
}

/// Returns a vote that ends the term of `vote`, and that any candidate of the next term outranks.
pub(crate) fn next_term(vote: &Vote) -> Vote {
    Vote::new(vote.leader_id.term + 1, 0)
}

/// Makes a member store a vote, if that is higher than its own.
pub(crate) async fn adopt(raft: &Raft, vote: Vote) -> Result<()> {
    let longest = LogId::new(LeaderId { term: u64::MAX, node_id: 0 }, 0);
    cast(raft, VoteRequest::new(vote, Some(longest))).await.map(drop)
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

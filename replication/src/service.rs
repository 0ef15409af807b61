//! The service that answers the messages of other members.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use model::NodeId;
use openraft::raft::AppendError;

use crate::elections::stand;
use crate::error::{Error, Result};
use crate::group::Group;
use crate::machine::Image;
use crate::messages::{self, AppendRequest, AppendResponse, Message, Reply};
use crate::network::{Network, Pieces};
use crate::pipeline::wait_for_predecessor;
use crate::transport::{Answer, Service};
use crate::types::{Snapshot, VoteRequest, bytes_of};
use crate::votes::cast;

/// Whatever holds a group.
pub trait HoldsGroup: Send + Sync {
    /// Returns it.
    fn group(&self) -> &Group;
}

impl HoldsGroup for Group {
    fn group(&self) -> &Group {
        self
    }
}

/// Keeps a member from standing for election while it takes an image: a leader of 0.4.0 is silent
/// until then, and a newer term would have it send the image again.
struct Patient<'a>(&'a Group);

impl<'a> Patient<'a> {
    fn new(group: &'a Group) -> Self {
        group.elections.take_image(true);
        Self(group)
    }
}

impl Drop for Patient<'_> {
    fn drop(&mut self) {
        self.0.elections.take_image(false);
    }
}

/// The members of this node that others may speak to; they are opened where they are not open.
pub trait Members: Send + Sync + 'static {
    /// Returns the group of a member.
    fn member(&self, member: u64) -> BoxFuture<'_, Result<Arc<dyn HoldsGroup>>>;

    /// Refuses where their logs have no space for entries.
    ///
    /// # Errors
    /// `NotReady`: there may be space later.
    fn admit(&self) -> Result<()> {
        Ok(())
    }

    /// Returns whether these members accept a lead that is handed to them.
    fn may_lead(&self) -> bool {
        true
    }
}

/// The service that takes what other members say.
pub struct RaftService {
    members: Box<dyn Members>,
    network: Network,
}

impl RaftService {
    /// Makes the service of some members; `network` is how these members answer questions of their
    /// own.
    pub fn new(members: impl Members, network: Network) -> Self {
        Self { members: Box::new(members), network }
    }

    async fn take_lead(&self, group: &Group) -> Result<Reply> {
        if !self.members.may_lead() {
            return Err(Error::NotReady("the node is stopping".to_owned()));
        }
        group.elections.note_vote();
        stand(&group.raft).await?;
        Ok(Reply::Done)
    }

    async fn vote(group: &Group, request: VoteRequest) -> Result<Reply> {
        let response = cast(&group.raft, request).await?;
        if response.vote_granted {
            group.elections.note_vote();
        }
        Ok(Reply::Vote(response))
    }

    async fn append(&self, group: &Group, mut request: AppendRequest) -> Result<AppendResponse> {
        if has_gap(&request) {
            return Err(Error::NotReady("entries do not follow one another".to_owned()));
        }
        // A full log still takes the empty entry of a new leader, because reads wait for it.
        let room = if bytes_of(&request.entries) == 0 { Ok(()) } else { self.members.admit() };
        if room.is_err() {
            // It hears from its leader all the same, and so does not stand for election.
            request.entries.clear();
        }
        // openraft may be busy with its log, and answer after the election timeout.
        if request.vote >= group.raft.metrics().borrow().vote {
            group.elections.note_leader();
        }
        wait_for_predecessor(&group.raft, &request).await;
        let response = match group.raft.append_entries(request).await.map_err(Error::stopped)? {
            Err(AppendError::HigherVote(vote)) => return Ok(AppendResponse::HigherVote(vote)),
            Err(AppendError::Conflict { .. }) => Ok(AppendResponse::Conflict),
            Ok(_) => room.map(|()| AppendResponse::Success),
        };
        group.elections.note_leader();
        response
    }

    async fn answer(&self, request: &Bytes) -> Result<Reply> {
        let (member, message) = messages::decode(request).map_err(Error::stopped)?;
        if let Message::Beats(beats) = &message {
            return Ok(Reply::Refusers(self.network.heartbeats.receive(beats)));
        }
        let holder = self.members.member(member).await?;
        let group = holder.group();
        group.elections.restoration.admit(&message)?;
        Ok(match message {
            Message::Append(request) => Reply::Append(self.append(group, request).await?),
            Message::Vote(request) => Self::vote(group, request).await?,
            Message::Image { vote, meta, data, node, source } => {
                let raft_state =
                    crate::codec::encode_state(meta.last_log_id, &meta.last_membership);
                let image = Image { raft_state: Some(raft_state), data: data.clone() };
                let source = (NodeId(node), source);
                let _patient = Patient::new(group);
                let pieces = Pieces { network: self.network.clone(), source };
                // A leader that opens with an empty log offers its image to find out what others
                // have. openraft ignores an image that is applied already, so its files are not needed.
                if meta.last_log_id > group.raft.metrics().borrow().last_applied {
                    group.machine()?.fetch(&image, pieces).await.map_err(Error::stopped)?;
                }
                let snapshot = Snapshot { meta, snapshot: data };
                let installed = group.raft.install_full_snapshot(vote, snapshot).await;
                Reply::Image { vote: installed.map_err(Error::stopped)?.vote }
            }
            Message::Piece { part, offset, len } => {
                let piece = group.machine()?.read_piece(&part, offset, len).await;
                Reply::Piece(piece.map_err(Error::stopped)?)
            }
            Message::Elect => self.take_lead(group).await?,
            Message::Leads(vote) => {
                let is_current = vote >= group.raft.metrics().borrow().vote;
                if !is_current {
                    return Err(Error::NotLeader { leader: None });
                }
                group.elections.note_leader();
                Reply::Done
            }
            Message::HearsLeader => {
                let hears = group.elections.hears_leader(&group.raft.metrics().borrow());
                if hears { Reply::Hears } else { Reply::Done }
            }
            Message::Beats(_) => return Err(Error::Refused("beats are for a node".to_owned())),
        })
    }
}

impl Service for RaftService {
    fn call(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Answer> {
        async move {
            let reply = self.answer(&request).await;
            let reply = reply.unwrap_or_else(|error| Reply::Failed(error.to_string()));
            Ok(messages::encode_reply(&reply))
        }
        .boxed()
    }
}

/// Returns whether the entries do not follow one another, or the entry that they are said to follow.
fn has_gap(request: &AppendRequest) -> bool {
    let after = request.prev_log_id.as_ref().map_or(0, |before| before.index + 1);
    (after..).zip(&request.entries).any(|(index, entry)| entry.log_id.index != index)
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry;

    use super::*;
    use crate::types::{Entry, LeaderId, LogId, Vote};

    #[test]
    fn entries_that_do_not_follow_what_is_before_them_are_a_gap() {
        let log_id = |index| LogId::new(LeaderId { term: 1, node_id: 1 }, index);
        let request = |before: Option<u64>, entries: &[u64]| AppendRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: before.map(log_id),
            entries: entries.iter().map(|index| Entry::new_blank(log_id(*index))).collect(),
            leader_commit: None,
        };
        assert!(!has_gap(&request(None, &[0, 1])));
        assert!(!has_gap(&request(Some(7), &[])));
        assert!(!has_gap(&request(Some(7), &[8, 9])));
        assert!(has_gap(&request(Some(7), &[10])));
        assert!(has_gap(&request(Some(7), &[8, 10])));
        assert!(has_gap(&request(None, &[1])));
    }
}

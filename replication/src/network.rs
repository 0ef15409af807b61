//! The members of a group over a transport: what openraft says to others, and what others say to it.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use model::NodeId;
use openraft::error::{
    Fatal, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::{RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::{AnyError, BasicNode, OptionalSend, Snapshot};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::elections::Elections;
use crate::error::{Error, Result};
use crate::group::Group;
use crate::machine::Image;
use crate::messages::{self, AppendRequest, Message, Reply};
use crate::pipeline::{Distance, LogTail, Pipeline};
use crate::transfer::{self, APPEND_TIMEOUT, Transfer};
use crate::transport::{Answer, CallError, Service, Transport, copy_in_place};
use crate::types::{LogId, TypeConfig, Vote};
use crate::vitals::Vitals;
use crate::votes::{disown, next_term};

/// How long a short message between members may take.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member may take to begin an election: proposals wait for it.
const ELECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The way to the other members of some groups: those whose messages one service takes.
#[derive(Clone, Debug)]
pub struct Network {
    transport: Arc<dyn Transport>,
    service: &'static str,
    node: NodeId,
    pub(crate) vitals: Arc<Vitals>,
}

impl Network {
    /// Makes the way to members by a service, for a node.
    pub fn new(transport: Arc<dyn Transport>, service: &'static str, node: NodeId) -> Self {
        Self { vitals: transport.vitals(), transport, service, node }
    }

    pub(crate) async fn ask(
        &self,
        (node, member): (NodeId, u64),
        message: &Message,
        patience: Duration,
    ) -> std::result::Result<Reply, CallError> {
        let bytes = match message {
            Message::Append(request) => transfer::bytes_of(&request.entries),
            _ => 0,
        };
        let request = copy_in_place(bytes, || messages::encode(member, message));
        let answer = match message {
            Message::Piece { .. } => {
                self.transport.call_for_bulk(node, self.service, request, patience)
            }
            _ => self.transport.call(node, self.service, request, patience),
        };
        match messages::decode_reply(&answer.await?) {
            Ok(Reply::Failed(reason)) => Err(CallError::Refused(reason)),
            Ok(reply) => Ok(reply),
            Err(error) => Err(CallError::Refused(error.to_string())),
        }
    }

    /// Has a member stand for election now.
    pub(crate) async fn elect(&self, target: (NodeId, u64)) -> Result<()> {
        let asked = self.ask(target, &Message::Elect, ELECT_TIMEOUT).await;
        asked.map(|_| ()).map_err(|error| Error::NotReady(error.to_string()))
    }

    /// Asks a member whether it hears of a leader; `None` where it does not answer.
    pub(crate) async fn hears_leader(&self, target: (NodeId, u64)) -> Option<bool> {
        match self.ask(target, &Message::HearsLeader, ELECT_TIMEOUT + self.vitals.slack()).await {
            Ok(reply) => Some(matches!(reply, Reply::Hears)),
            // One that does not know the question has nothing against an election.
            Err(CallError::Refused(_)) => Some(false),
            Err(_) => None,
        }
    }
}

/// The files of a member that sent an image.
#[derive(Clone, Debug)]
pub struct Pieces {
    network: Network,
    source: (NodeId, u64),
}

impl Pieces {
    /// Reads a piece of a file; fewer bytes than `len` only at its end.
    ///
    /// # Errors
    /// A member that is gone, or has the file no more.
    pub fn read<'a>(
        &'a self,
        part: &'a str,
        offset: u64,
        len: u32,
    ) -> BoxFuture<'a, io::Result<Bytes>> {
        Box::pin(async move {
            let message = Message::Piece { part: part.to_owned(), offset, len };
            match self.network.ask(self.source, &message, MESSAGE_TIMEOUT).await {
                Ok(Reply::Piece(piece)) => Ok(piece),
                Ok(_) => Err(io::Error::other("a piece of a file was asked for")),
                Err(error) => Err(io::Error::other(error)),
            }
        })
    }
}

/// Makes openraft's links; without a network it reaches nobody.
#[derive(Clone, Debug)]
pub(crate) struct Links {
    pub(crate) network: Option<Network>,
    pub(crate) member: u64,
    pub(crate) elections: Arc<Elections>,
    pub(crate) tail: Weak<LogTail>,
}

/// openraft's way to one member.
pub(crate) struct Link {
    links: Links,
    target: Option<(NodeId, u64)>,
    /// Never locked: the mutex only makes the link `Sync`.
    transfer: Mutex<Option<Transfer>>,
    distance: Distance,
    pipeline: Option<Pipeline>,
    /// The last entry that the member has confirmed. A link serves one term.
    confirmed: Option<LogId>,
}

type Failed = RPCError<u64, BasicNode, RaftError<u64>>;

/// Returns what a membership says of where a member is: the number of its node.
pub(crate) fn node_of(node: &BasicNode) -> Option<NodeId> {
    node.addr.parse().ok().map(NodeId)
}

pub(crate) fn node_entry(node: NodeId) -> BasicNode {
    BasicNode::new(node.0)
}

impl RaftNetworkFactory<TypeConfig> for Links {
    type Network = Link;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Link {
        let target = node_of(node).map(|node| (node, target));
        let distance = Distance::new(self.elections.round_trip, Weak::clone(&self.tail));
        Link {
            links: self.clone(),
            target,
            transfer: Mutex::default(),
            distance,
            pipeline: None,
            confirmed: None,
        }
    }
}

fn unreachable(error: &CallError) -> Unreachable {
    Unreachable::new(&AnyError::error(error))
}

/// Returns whether the entries do not follow one another, or what they are said to follow: the log may
/// be purged between the moment openraft decides what to send and the moment it reads it.
pub(crate) fn has_gap(request: &AppendRequest) -> bool {
    let after = request.prev_log_id.as_ref().map_or(0, |before| before.index + 1);
    (after..).zip(&request.entries).any(|(index, entry)| entry.log_id.index != index)
}

impl Link {
    async fn ask(
        &self,
        message: &Message,
        patience: Duration,
    ) -> std::result::Result<Reply, CallError> {
        match (&self.links.network, self.target) {
            (Some(network), Some(target)) => network.ask(target, message, patience).await,
            _ => Err(alone()),
        }
    }

    async fn append(
        &mut self,
        request: AppendRequest,
    ) -> std::result::Result<AppendEntriesResponse<u64>, CallError> {
        let (network, target) = self.links.network.as_ref().zip(self.target).ok_or_else(alone)?;
        // It ends if openraft cancels this call.
        if let Some(mut pipeline) = self.pipeline.take()
            && let Some(answer) = pipeline.answer(&request, &mut self.distance).await
        {
            self.pipeline = Some(pipeline);
            return Ok(answer);
        }
        let (vote, after, begun) = (request.vote, request.prev_log_id, Instant::now());
        if request.entries.is_empty() {
            // openraft gives up a late heartbeat first. An error from here would also stop the next
            // ones for half a second, which is as long as followers wait for them.
            let answer = transfer::append(network, target, request, APPEND_TIMEOUT).await?;
            self.distance.note(begun.elapsed());
            if let Some(after) = after.filter(|_| answer.is_success())
                && self.transfer.get_mut().is_none()
            {
                self.pipeline = Pipeline::start(network, target, vote, after, &self.distance);
            }
            return Ok(answer);
        }
        let (slot, leader_commit) = (self.transfer.get_mut(), request.leader_commit);
        slot.take_if(|transfer| !transfer.serves(&request));
        // It stays in the slot if openraft cancels this call.
        let transfer = slot.get_or_insert_with(|| Transfer::begin(network, target, request));
        let (answer, is_over) = transfer.progress(network, target, leader_commit).await;
        if is_over {
            *slot = None;
            if let Ok(AppendEntriesResponse::PartialSuccess(Some(matched))) = answer {
                self.pipeline = Pipeline::start(network, target, vote, matched, &self.distance);
            }
        }
        answer
    }
}

fn alone() -> CallError {
    CallError::Refused("the group has one member".to_owned())
}

impl RaftNetwork<TypeConfig> for Link {
    async fn append_entries(
        &mut self,
        request: AppendRequest,
        _option: RPCOption,
    ) -> std::result::Result<AppendEntriesResponse<u64>, Failed> {
        if has_gap(&request) {
            // openraft then looks again at what is there, and sends an image.
            let error = io::Error::other("what was to be sent was purged meanwhile");
            return Err(RPCError::Network(NetworkError::new(&error)));
        }
        let (vote, after) = (request.vote, request.prev_log_id);
        let answer = self.append(request).await;
        let answer = answer.map_err(|error| RPCError::Unreachable(unreachable(&error)))?;
        match answer {
            AppendEntriesResponse::Success => self.confirmed = self.confirmed.max(after),
            AppendEntriesResponse::PartialSuccess(last) => {
                self.confirmed = self.confirmed.max(last)
            }
            // Its disk was rolled back. openraft sends no entry twice in a term, so the term must end.
            AppendEntriesResponse::Conflict if after <= self.confirmed => {
                tracing::warn!(member = ?self.target, "a member has lost entries that it had confirmed");
                return Ok(AppendEntriesResponse::HigherVote(next_term(&vote)));
            }
            AppendEntriesResponse::HigherVote(theirs) => {
                return Ok(AppendEntriesResponse::HigherVote(disown(theirs, &vote)));
            }
            AppendEntriesResponse::Conflict => {}
        }
        Ok(answer)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        option: RPCOption,
    ) -> std::result::Result<VoteResponse<u64>, Failed> {
        if let Some((_, voter)) = self.target
            && let Some(grant) = self.links.elections.take_grant(voter, &request)
        {
            return Ok(grant);
        }
        let (own_vote, own_log) = (request.vote, request.last_log_id);
        match self.ask(&Message::Vote(request), option.hard_ttl()).await {
            Ok(Reply::Vote(response)) => {
                if response.last_log_id > own_log {
                    self.links.elections.note_longer_log();
                }
                Ok(VoteResponse { vote: disown(response.vote, &own_vote), ..response })
            }
            Ok(_) => Err(RPCError::Unreachable(unreachable(&unexpected_reply()))),
            Err(error) => Err(RPCError::Unreachable(unreachable(&error))),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> std::result::Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        let node = self.links.network.as_ref().map_or(0, |network| network.node.0);
        let message = Message::Image {
            vote,
            meta: snapshot.meta,
            data: *snapshot.snapshot,
            node,
            source: self.links.member,
        };
        let answer = tokio::select! {
            answer = self.ask(&message, option.hard_ttl()) => answer,
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        match answer {
            Ok(Reply::Image { vote: theirs }) => {
                Ok(SnapshotResponse { vote: disown(theirs, &vote) })
            }
            Ok(_) => Err(StreamingError::Unreachable(unreachable(&unexpected_reply()))),
            Err(error) => Err(StreamingError::Unreachable(unreachable(&error))),
        }
    }
}

pub(crate) fn unexpected_reply() -> CallError {
    CallError::Refused("the reply does not fit the request".to_owned())
}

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

/// Keeps a member from standing for election while it takes an image: the leader is silent until then, and a
/// newer term would have it send the image again.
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
#[derive(Debug)]
pub struct RaftService<M> {
    members: M,
    network: Network,
}

impl<M: Members> RaftService<M> {
    /// Makes the service of some members; `network` is how these members answer questions of their
    /// own.
    pub fn new(members: M, network: Network) -> Self {
        Self { members, network }
    }

    async fn take_lead(&self, group: &Group) -> Result<Reply> {
        if !self.members.may_lead() {
            return Err(Error::NotReady("the node is stopping".to_owned()));
        }
        group.raft.trigger().elect().await.map_err(|error| Error::Stopped(error.to_string()))?;
        Ok(Reply::Done)
    }

    async fn vote(group: &Group, request: VoteRequest<u64>) -> Result<Reply> {
        let response = group.raft.vote(request).await;
        let response = response.map_err(|error| Error::Stopped(error.to_string()))?;
        if response.vote_granted {
            group.elections.note_vote();
        }
        Ok(Reply::Vote(response))
    }

    async fn answer(&self, request: &Bytes) -> Result<Reply> {
        let (member, message) =
            messages::decode(request).map_err(|error| Error::Stopped(error.to_string()))?;
        let holder = self.members.member(member).await?;
        let group = holder.group();
        group.elections.admit(&message)?;
        let stopped = |error: &dyn std::fmt::Display| Error::Stopped(error.to_string());
        Ok(match message {
            Message::Append(request) if has_gap(&request) => {
                return Err(Error::NotReady("entries do not follow one another".to_owned()));
            }
            Message::Append(mut request) => {
                let full = if request.entries.is_empty() { Ok(()) } else { self.members.admit() };
                if full.is_err() {
                    // It hears from its leader all the same, and so does not stand for election.
                    request.entries.clear();
                }
                // openraft may be busy with its log, and answer after the election timeout.
                if request.vote >= group.raft.metrics().borrow().vote {
                    group.elections.note_leader();
                }
                LogTail::wait_for_predecessor(&group.tail, &request).await;
                let response = group.raft.append_entries(request).await;
                let response = response.map_err(|error| stopped(&error))?;
                if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
                    group.elections.note_leader();
                }
                if response.is_success() {
                    full?;
                }
                Reply::Append(response)
            }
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
                    group.files()?.fetch(&image, pieces).await.map_err(|error| stopped(&error))?;
                }
                let snapshot = Snapshot { meta, snapshot: Box::new(data) };
                let installed = group.raft.install_full_snapshot(vote, snapshot).await;
                Reply::Image { vote: installed.map_err(|error| stopped(&error))?.vote }
            }
            Message::Piece { part, offset, len } => {
                let piece = group.files()?.read_piece(&part, offset, len).await;
                Reply::Piece(piece.map_err(|error| stopped(&error))?)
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
        })
    }
}

impl<M: Members> Service for RaftService<M> {
    fn call(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Answer> {
        async move {
            let reply = self.answer(&request).await;
            let reply = reply.unwrap_or_else(|error| Reply::Failed(error.to_string()));
            Ok(messages::encode_reply(&reply))
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry;
    use openraft::{CommittedLeaderId, LogId, Vote};

    use super::*;
    use crate::types::Entry;

    #[test]
    fn entries_that_do_not_follow_what_is_before_them_are_a_gap() {
        let log_id = |index| LogId::new(CommittedLeaderId::new(1, 1), index);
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

//! Calls to the other members of a group, over a transport.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use model::NodeId;
use openraft::BasicNode;
use tokio::time::{Instant, sleep};

use crate::heartbeats::SharedHeartbeats;
use crate::messages::{self, AppendRequest, AppendResponse, Message, Reply};
use crate::transport::{CallError, Transport, copy_in_place};
use crate::types::{LogId, Vote, bytes_of};
use crate::vitals::Vitals;

/// How long an append may take, apart from the time for its bytes.
pub(crate) const APPEND_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the heir of a lead may take for the last entries.
pub(crate) const LAST_ENTRIES_TIMEOUT: Duration = Duration::from_millis(500);
const LAST_ENTRIES_POLL: Duration = Duration::from_millis(10);
/// How long a short message between members may take.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member may take to begin an election: proposals wait for it.
pub(crate) const ELECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The way to the other members of some groups: those whose messages one service takes.
#[derive(Clone, Debug)]
pub struct Network {
    transport: Arc<dyn Transport>,
    service: &'static str,
    pub(crate) node: NodeId,
    pub(crate) vitals: Arc<Vitals>,
    pub(crate) heartbeats: Arc<SharedHeartbeats>,
}

impl Network {
    /// Makes the way to members by a service, for a node. Its groups and its service get clones.
    pub fn new(transport: Arc<dyn Transport>, service: &'static str, node: NodeId) -> Self {
        let heartbeats = Arc::new(SharedHeartbeats::new());
        Self { vitals: transport.vitals(), transport, service, node, heartbeats }
    }

    pub(crate) async fn ask(
        &self,
        (node, member): (NodeId, u64),
        message: &Message,
        patience: Duration,
    ) -> Result<Reply, CallError> {
        let bytes = match message {
            Message::Append(request) => bytes_of(&request.entries),
            _ => 0,
        };
        let request = copy_in_place(bytes, || messages::encode(member, message));
        let answer = match message {
            Message::Piece { .. } => {
                self.transport.call_for_bulk(node, self.service, request, patience)
            }
            _ => self.transport.call_small(node, self.service, request, patience),
        };
        match messages::decode_reply(&answer.await?) {
            Ok(Reply::Failed(reason)) => Err(CallError::Refused(reason)),
            Ok(reply) => Ok(reply),
            Err(error) => Err(CallError::Refused(error.to_string())),
        }
    }

    pub(crate) async fn append(
        &self,
        target: (NodeId, u64),
        request: AppendRequest,
        patience: Duration,
    ) -> Result<AppendResponse, CallError> {
        match self.ask(target, &Message::Append(request), patience).await? {
            Reply::Append(response) => Ok(response),
            _ => Err(unexpected_reply()),
        }
    }

    /// Waits until a member confirms an entry to the leader with this vote.
    pub(crate) async fn wait_for_entry(
        &self,
        target: (NodeId, u64),
        vote: Vote,
        entry: Option<LogId>,
        patience: Duration,
    ) -> Result<(), CallError> {
        let request =
            AppendRequest { vote, prev_log_id: entry, entries: Vec::new(), leader_commit: None };
        let deadline = Instant::now() + patience;
        loop {
            match self.append(target, request.clone(), patience).await? {
                AppendResponse::Success => return Ok(()),
                AppendResponse::Conflict if Instant::now() < deadline => {
                    sleep(LAST_ENTRIES_POLL).await
                }
                _ => return Err(CallError::Refused(format!("member {} lacks entries", target.1))),
            }
        }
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
    pub(crate) network: Network,
    pub(crate) source: (NodeId, u64),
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

/// Returns what a membership says of where a member is: the number of its node.
pub(crate) fn node_of(node: &BasicNode) -> Option<NodeId> {
    node.addr.parse().ok().map(NodeId)
}

pub(crate) fn node_entry(node: NodeId) -> BasicNode {
    BasicNode::new(node.0)
}

pub(crate) fn unexpected_reply() -> CallError {
    CallError::Refused("the reply does not fit the request".to_owned())
}

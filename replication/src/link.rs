//! openraft's links to the other members: its requests as our messages, and their deadlines.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    RaftNetworkFactory,
};
use openraft::raft::{
    AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
};
use openraft::{BasicNode, OptionalSend};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::elections::{Elections, VOTE_TIMEOUT};
use crate::messages::{AppendRequest, Message, Reply};
use crate::network::{ELECT_TIMEOUT, LAST_ENTRIES_TIMEOUT, Network, node_of, unexpected_reply};
use crate::pipeline::{Distances, Peer};
use crate::transport::CallError;
use crate::types::{Snapshot, TypeConfig, Vote, VoteRequest, VoteResponse};

/// The pause before a member that has failed gets entries or an image again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

type Sent<T> = Result<T, RPCError<TypeConfig>>;

/// Makes openraft's links; without a network they reach nobody.
pub(crate) struct Links {
    pub(crate) network: Option<Network>,
    pub(crate) member: u64,
    pub(crate) elections: Arc<Elections>,
    pub(crate) distances: Arc<Distances>,
    /// Ends the appends of a stopped member, because openraft holds its log until they end.
    pub(crate) stopped: CancellationToken,
}

/// openraft's way to one member.
pub(crate) struct Link {
    peer: Option<Peer>,
    member: u64,
    elections: Arc<Elections>,
    stopped: CancellationToken,
    is_for_heartbeats: bool,
}

impl RaftNetworkFactory<TypeConfig> for Links {
    type Network = Link;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Link {
        let distance = self.distances.share(target, self.elections.round_trip);
        let way = self.network.clone().zip(node_of(node));
        Link {
            peer: way.map(|(network, node)| Peer { network, target: (node, target), distance }),
            member: self.member,
            elections: Arc::clone(&self.elections),
            stopped: self.stopped.clone(),
            is_for_heartbeats: false,
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &BasicNode) -> Link {
        Link { is_for_heartbeats: true, ..self.new_client(target, node).await }
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        self.stopped.cancel();
    }
}

impl Link {
    fn peer(&self) -> Result<&Peer, Unreachable<TypeConfig>> {
        self.peer.as_ref().ok_or_else(|| Unreachable::from_string("the node has no peers"))
    }

    async fn ask(
        &self,
        message: &Message,
        patience: Duration,
    ) -> Result<Reply, Unreachable<TypeConfig>> {
        let peer = self.peer()?;
        peer.network.ask(peer.target, message, patience).await.map_err(unreachable)
    }

    /// Tells the heir to stand once it has the whole log, and gives it the time to win.
    async fn call_heir(&self, request: &TransferLeaderRequest<TypeConfig>) -> Sent<()> {
        let Peer { network, target, .. } = self.peer()?;
        let (vote, last) = (*request.from_leader(), request.last_log_id().copied());
        let patience = self.elections.stretch(LAST_ENTRIES_TIMEOUT);
        network.wait_for_entry(*target, vote, last, patience).await.map_err(unreachable)?;
        let patience = self.elections.stretch(ELECT_TIMEOUT);
        self.ask(&Message::Elect, patience).await?;
        sleep(patience).await;
        Ok(())
    }
}

impl NetStreamAppend<TypeConfig> for Link {
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Sent<BoxStream<'s, Sent<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        let link: &'s Self = self;
        let outcomes = link.peer().map_err(RPCError::Unreachable).map(|peer| {
            let outcomes =
                peer.append_all(requests.boxed()).map_err(|error| unreachable(error).into());
            match link.is_for_heartbeats {
                // The next heartbeat waits for this one, so a late answer is given up.
                true => outcomes.take_until(sleep(option.hard_ttl())).boxed(),
                false => outcomes.take_until(link.stopped.cancelled()).boxed(),
            }
        });
        Box::pin(std::future::ready(outcomes))
    }
}

impl NetVote<TypeConfig> for Link {
    async fn vote(&mut self, request: VoteRequest, _: RPCOption) -> Sent<VoteResponse> {
        let (own_log, patience) = (request.last_log_id, self.elections.stretch(VOTE_TIMEOUT));
        let Reply::Vote(response) = self.ask(&Message::Vote(request), patience).await? else {
            return Err(unreachable(unexpected_reply()).into());
        };
        if !response.vote_granted {
            self.elections.note_refusal();
        }
        if response.last_log_id > own_log {
            self.elections.note_longer_log();
        }
        Ok(response)
    }
}

impl NetTransferLeader<TypeConfig> for Link {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _: RPCOption,
    ) -> Sent<TransferLeaderResponse<TypeConfig>> {
        // The other voters need no message, because they keep no lease.
        if self.peer()?.target.1 != *request.to_node_id() {
            return Ok(Ok(()));
        }
        let called = self.call_heir(&request).await;
        self.elections.end_transfer(*request.from_leader());
        called.map(Ok)
    }
}

impl NetSnapshot<TypeConfig> for Link {
    type SnapshotData = Bytes;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let (node, source) = (self.peer()?.network.node.0, self.member);
        let message =
            Message::Image { vote, meta: snapshot.meta, data: snapshot.snapshot, node, source };
        let reply = tokio::select! {
            biased;
            reply = self.ask(&message, option.hard_ttl()) => reply?,
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        match reply {
            Reply::Image { vote } => Ok(SnapshotResponse { vote }),
            _ => Err(unreachable(unexpected_reply()).into()),
        }
    }
}

impl NetBackoff<TypeConfig> for Link {
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_PAUSE)))
    }
}

fn unreachable(error: CallError) -> Unreachable<TypeConfig> {
    Unreachable::from_string(error)
}

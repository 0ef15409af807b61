//! The task that gathers proposals into entries, and tells each proposal its outcome.
//!
//! Commands that arrive while one entry is under way share the next, and with it one fsync, one
//! message and one apply. With distant members, the next begins earlier: see `pipeline`.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use model::NodeId;
use openraft::LogIdOptionExt;
use openraft::errors::{ClientWriteError, ForwardReason, RaftError};
use openraft::raft::ClientWriteResponse;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::config::{TERM_TIMEOUT, TIMEOUT};
use crate::elections::Elections;
use crate::error::{Error, Result};
use crate::log::{Durable, told};
use crate::machine::{DynMachine, Raft};
use crate::messages::Message;
use crate::network::{APPEND_TIMEOUT, Network, node_of};
use crate::pipeline::{Distances, ENTRIES_PER_ROUND_TRIP};
use crate::preconditions::Preconditions;
use crate::transport::transfer_time;
use crate::types::{Commands, LARGE_BYTES, Metrics, TypeConfig, Vote};
use crate::votes::other_voters;

/// Entries that may be durable here alone while others follow.
const ENTRIES_AHEAD_MAX: usize = 256;
/// Entries that may be on their way to distant members.
const ENTRIES_UNDER_WAY_MAX: usize = 2 * ENTRIES_PER_ROUND_TRIP as usize;
/// An entry is closed at this size.
const ENTRY_BYTES: usize = 8 << 20;
/// The same where entries travel: the commands of one entry wait until all of it has arrived.
const ENTRY_BYTES_SENT: usize = 1 << 20;
/// Up to so many voters, an entry that one member removes from its log can never be committed by another.
const VOTERS_WITHOUT_RETURN: usize = 4;
const ANNOUNCEMENT_PAUSE: Duration = Duration::from_millis(80);

type WriteError = RaftError<TypeConfig, ClientWriteError<TypeConfig>>;
pub(crate) type Written = std::result::Result<ClientWriteResponse<TypeConfig>, WriteError>;

pub(crate) struct Proposal {
    pub(crate) command: Bytes,
    pub(crate) reply: oneshot::Sender<Result<(Bytes, u64)>>,
    pub(crate) bounds: Bounds,
}

/// What holds for a proposal besides its command.
#[derive(Default)]
pub struct Bounds {
    /// It is proposed in this term or not at all.
    pub term: Option<u64>,
    /// Kept until the command is applied or known never to be, even where nobody waits for it any more.
    pub guard: Option<Box<dyn std::any::Any + Send>>,
    /// Told once the command is durable in this member's log, whether or not it is ever committed.
    pub durable: Option<oneshot::Sender<()>>,
    /// For [`crate::Machine::test_preconditions`]. It does not enter the log.
    pub precondition: Option<Bytes>,
}

pub(crate) struct Proposer {
    raft: Raft,
    network: Option<Network>,
    elections: Arc<Elections>,
    entry_bytes: usize,
    durable: Durable,
    distances: Arc<Distances>,
    /// Places for entries that are durable here and not committed yet, while others follow.
    ahead: Arc<Semaphore>,
    preconditions: Preconditions,
}

/// Commands that share an entry, and what comes with them.
#[derive(Default)]
struct Gathered {
    commands: Commands,
    replies: Vec<oneshot::Sender<Result<(Bytes, u64)>>>,
    guards: Vec<Option<Box<dyn std::any::Any + Send>>>,
    durable: Vec<oneshot::Sender<()>>,
}

impl Proposal {
    pub(crate) fn answer(self, answer: Result<(Bytes, u64)>) {
        if self.reply.send(answer).is_err() {
            tracing::debug!("nobody waits for this proposal any more");
        }
    }
}

impl Gathered {
    fn of(proposals: Vec<Proposal>) -> Self {
        let mut all = Self::default();
        for Proposal { command, reply, bounds } in proposals {
            all.commands.0.push(command);
            all.replies.push(reply);
            all.guards.push(bounds.guard);
            all.durable.extend(bounds.durable);
        }
        all
    }
}

impl Proposer {
    pub(crate) fn new(
        raft: Raft,
        network: Option<Network>,
        elections: Arc<Elections>,
        durable: Durable,
        distances: Arc<Distances>,
        machine: Weak<dyn DynMachine>,
    ) -> Self {
        let entry_bytes = if network.is_some() { ENTRY_BYTES_SENT } else { ENTRY_BYTES };
        let ahead = Arc::new(Semaphore::new(ENTRIES_AHEAD_MAX));
        let preconditions = Preconditions { raft: raft.clone(), machine };
        Self { raft, network, elections, entry_bytes, durable, distances, ahead, preconditions }
    }

    pub(crate) async fn run(
        self,
        mut queue: mpsc::Receiver<Proposal>,
        mut stop: oneshot::Receiver<()>,
    ) {
        let (mut under_way, mut applied_term) = (JoinSet::new(), None);
        loop {
            let first = tokio::select! {
                biased;
                first = queue.recv() => first,
                _ = &mut stop, if !queue.is_closed() => {
                    // No more from now on; what is queued is still answered.
                    queue.close();
                    continue;
                }
            };
            let Some(first) = first else { break };
            self.wait_until_writable().await;
            let mut proposals = self.gather(first, &mut queue);
            if proposals.iter().any(|one| one.bounds.precondition.is_some()) {
                proposals = self.preconditions.passing(proposals, applied_term).await;
                proposals = proposals.into_iter().filter_map(|one| self.in_term(one)).collect();
            }
            if !proposals.is_empty() {
                applied_term = self.propose(Gathered::of(proposals), &mut under_way).await;
            }
        }
        while under_way.join_next().await.is_some() {}
    }

    /// openraft refuses the proposals of a new leader until a majority has answered it.
    async fn wait_until_writable(&self) {
        self.elections.hold_deferred(&self.raft).await;
        let is_settled = |now: &Metrics| !now.state.is_leader() || now.last_quorum_acked.is_some();
        if timeout(TERM_TIMEOUT, self.raft.metrics().until(is_settled)).await.is_err() {
            tracing::debug!("no majority has answered the new leader");
        }
    }

    /// Proposes one entry, and returns once the next may follow. Returns its term if it is applied by then.
    async fn propose(&self, entry: Gathered, under_way: &mut JoinSet<()>) -> Option<u64> {
        let Gathered { commands, replies, guards, mut durable } = entry;
        let (raft, bytes) = (&self.raft, commands.bytes());
        let (place, durable_here) = self.place_ahead(&mut durable, replies.len()).unzip();
        let term = raft.metrics().borrow().current_term;
        let mut writing = Box::pin(self.write(commands, durable, term));
        tokio::select! {
            biased;
            written = &mut writing => {
                let applied = written.as_ref().and_then(|written| written.as_ref().ok());
                let applied_term = applied.map(|entry| entry.log_id.leader_id.term);
                answer(replies, written);
                drop(guards);
                return applied_term;
            }
            () = told(durable_here) => {
                tokio::spawn(answer_later(raft.clone(), writing, replies, (guards, place)));
            }
            // It may be answered yet, or never. Others do not wait.
            () = deposed(raft, term) => {
                tokio::spawn(answer_later(raft.clone(), writing, replies, guards));
            }
            () = self.wait_for_next_turn(bytes, under_way) => {
                let raft = raft.clone();
                under_way.spawn(async move {
                    tokio::select! {
                        biased;
                        written = &mut writing => answer(replies, written),
                        () = deposed(&raft, term) => {
                            tokio::spawn(answer_later(raft, writing, replies, guards));
                        }
                    }
                });
            }
            () = self.announce_lead(bytes) => {}
        }
        None
    }

    /// Writes an entry. Returns `None` if nobody knows whether it is committed.
    fn write(
        &self,
        commands: Commands,
        durable: Vec<oneshot::Sender<()>>,
        term: u64,
    ) -> impl Future<Output = Option<Written>> + use<> {
        let (raft, elections) = (self.raft.clone(), Arc::clone(&self.elections));
        let (may_return, images) = (self.removed_entries_may_return(), elections.images_taken());
        let noted = self.durable.note(&commands, durable);
        async move {
            let written = raft.client_write(commands).await;
            drop(noted);
            match written.as_ref().map_err(RaftError::api_error) {
                // The machine answers first, but the status and the next flush go by the metrics.
                Ok(entry) => {
                    raft.metrics().until(|now| now.last_applied >= Some(entry.log_id)).await
                }
                // A new leader has overwritten the entry, or has sent an image that may include it.
                Err(Some(ClientWriteError::LogEntryDiscarded(_)))
                    if may_return || images.is_none() || images != elections.images_taken() =>
                {
                    return None;
                }
                // Until it stands, the heir would send the caller straight back.
                Err(Some(ClientWriteError::ForwardToLeader(forward)))
                    if forward.reason == ForwardReason::LeadershipTransfer =>
                {
                    deposed(&raft, term).await;
                }
                Err(_) => {}
            }
            Some(written)
        }
    }

    /// Gathers what waits behind a proposal, up to the size of an entry.
    fn gather(&self, first: Proposal, queue: &mut mpsc::Receiver<Proposal>) -> Vec<Proposal> {
        let mut all = Vec::from_iter(self.admit(first));
        let mut bytes: usize = all.iter().map(|first| first.command.len()).sum();
        while bytes < self.entry_bytes
            && let Ok(next) = queue.try_recv()
        {
            let Some(next) = self.admit(next) else { continue };
            bytes += next.command.len();
            all.push(next);
        }
        all
    }

    /// Returns a place ahead of entries that are not committed yet, and what tells that this entry is durable
    /// here: where no more than that is asked for, the next one does not wait for others.
    fn place_ahead(
        &self,
        durable: &mut Vec<oneshot::Sender<()>>,
        proposals: usize,
    ) -> Option<(OwnedSemaphorePermit, oneshot::Receiver<()>)> {
        if durable.len() < proposals {
            return None;
        }
        let place = Arc::clone(&self.ahead).try_acquire_owned().ok()?;
        let (told, here) = oneshot::channel();
        durable.push(told);
        Some((place, here))
    }

    /// Returns whether an entry that is appended now, and overwritten here later, may be committed all the same: a
    /// minority can keep it and win a later election.
    fn removed_entries_may_return(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        // Counting the nodes first is cheaper, because `voter_ids` builds sets.
        metrics.state.is_leader()
            && metrics.membership_config.nodes().count() > VOTERS_WITHOUT_RETURN
            && metrics.membership_config.voter_ids().count() > VOTERS_WITHOUT_RETURN
    }

    /// Tells the other voters that this member leads, while it writes a large entry. Never returns.
    async fn announce_lead(&self, bytes: usize) {
        if let Some(network) = self.network.as_ref().filter(|_| bytes >= LARGE_BYTES) {
            let metrics = self.raft.metrics().borrow().clone();
            let targets = other_voters(&metrics.membership_config, metrics.id).into_iter();
            let announced: Vec<_> =
                targets.map(|target| announce(network, target, metrics.vote, bytes)).collect();
            join_all(announced).await;
        }
        std::future::pending().await
    }

    /// Returns once another entry may follow an uncommitted one; never, if all members are near.
    async fn wait_for_next_turn(&self, bytes: usize, under_way: &mut JoinSet<()>) {
        let pause = self.distances.pause_after(bytes);
        let Some(pause) = pause else { return std::future::pending().await };
        sleep(pause).await;
        if under_way.len() >= ENTRIES_UNDER_WAY_MAX {
            under_way.join_next().await;
        }
    }

    /// Takes what is not wanted any more, or not in this term, out of the way.
    fn admit(&self, proposal: Proposal) -> Option<Proposal> {
        if proposal.reply.is_closed() { None } else { self.in_term(proposal) }
    }

    /// Refuses a proposal that is bound to another term.
    fn in_term(&self, proposal: Proposal) -> Option<Proposal> {
        let now = self.raft.metrics().borrow().current_term;
        if proposal.bounds.term.is_none_or(|term| term == now) {
            return Some(proposal);
        }
        proposal.answer(Err(Error::NotLeader { leader: None }));
        None
    }
}

/// Returns once the member does not lead in this term.
async fn deposed(raft: &Raft, term: u64) {
    raft.server_metrics()
        .until(|now| !now.state.is_leader() || now.vote.leader_id.term != term)
        .await;
}

/// Keeps a member from standing for election while openraft copies an entry of this size and sends
/// no heartbeats. Ends if the member does not answer, and in any case after the time that such an
/// entry may take, so that a stuck leader is still replaced.
async fn announce(network: &Network, target: (NodeId, u64), vote: Vote, bytes: usize) {
    let announcements = async {
        while network.ask(target, &Message::Leads(vote), APPEND_TIMEOUT).await.is_ok() {
            sleep(ANNOUNCEMENT_PAUSE).await;
        }
    };
    if timeout(transfer_time(bytes), announcements).await.is_err() {
        tracing::warn!(bytes, node = %target.0, "a large entry takes too long");
    }
}

/// Answers who proposed the commands of an entry once it is known what became of it; what is held for them is
/// let go of then.
async fn answer_later(
    raft: Raft,
    writing: impl Future<Output = Option<Written>>,
    replies: Vec<oneshot::Sender<Result<(Bytes, u64)>>>,
    held: impl Send,
) {
    let written = timeout(TERM_TIMEOUT, writing).await;
    if written.is_err() {
        outlived(&raft).await;
    }
    answer(replies, written.ok().flatten());
    drop(held);
}

/// Waits until what the log holds now is applied, or belongs to a term that is over: then nothing of it
/// happens unseen any more.
async fn outlived(raft: &Raft) {
    let metrics = raft.metrics();
    let (term, last) = {
        let now = metrics.borrow();
        (now.current_term, now.last_log_index)
    };
    let over = |now: &Metrics| {
        now.current_term != term || now.last_applied.index() >= last || now.running_state.is_err()
    };
    if timeout(TIMEOUT, metrics.until(over)).await.is_err() {
        tracing::warn!("a proposal stayed open for a minute");
    }
}

/// Tells who proposed the commands of an entry what became of it; `None`: nobody knows.
fn answer(replies: Vec<oneshot::Sender<Result<(Bytes, u64)>>>, written: Option<Written>) {
    let answers = match written {
        Some(Ok(written)) => {
            let index = written.log_id.index;
            written.data.0.into_iter().map(|reply| Ok((reply, index))).collect()
        }
        Some(Err(error)) => vec![Err(translate(&error)); replies.len()],
        None => vec![Err(Error::Stopped("the lead was lost".to_owned())); replies.len()],
    };
    for (reply, answer) in replies.into_iter().zip(answers) {
        if reply.send(answer).is_err() {
            tracing::debug!("nobody waits for this proposal any more");
        }
    }
}

pub(crate) fn translate(error: &WriteError) -> Error {
    match error {
        RaftError::APIError(
            ClientWriteError::ForwardToLeader(forward)
            | ClientWriteError::LogEntryDiscarded(forward),
        ) => {
            let node = forward.leader_node.as_ref().and_then(node_of);
            Error::NotLeader { leader: forward.leader_id.zip(node) }
        }
        RaftError::APIError(error) => Error::Refused(error.to_string()),
        RaftError::Fatal(fatal) => Error::Stopped(fatal.to_string()),
    }
}

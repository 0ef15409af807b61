//! One member of a Raft group in this process: it is opened, given proposals, flushed and closed.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use model::NodeId;
use openraft::errors::{InitializeError, RaftError};
use openraft::{BasicNode, LogIdOptionExt};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::config::{GroupConfig, TERM_TIMEOUT, TIMEOUT};
use crate::elections::{Elections, stand};
use crate::error::{Error, Result};
use crate::heartbeats::MemberHeartbeats;
use crate::link::Links;
use crate::log::{LogStore, RaftLog};
use crate::machine::{DynMachine, Machine, Raft, RaftMachine};
use crate::network::{Network, node_entry};
use crate::proposer::{Bounds, Proposal, Proposer};
use crate::runtime::in_shared_task;
use crate::types::{Metrics, Vote};
use crate::votes::{adopt, position};

/// Proposals that may wait for the next entry.
const PROPOSALS_MAX: usize = 1_024;
/// For so long after its opening, the last leader of a group lets requests wait for its election.
const REELECTION_TIMEOUT: Duration = Duration::from_millis(500);

/// How a member comes to be in its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The group began, or begins now, with these members and their nodes, this one among them.
    Founded(BTreeMap<u64, NodeId>),
    /// It was, or will be, added to a group that was there before.
    Added,
}

/// A member of a group.
pub struct Group {
    pub(crate) raft: Raft,
    /// openraft keeps it: once the group is closed nobody does.
    machine: Weak<dyn DynMachine>,
    pub(crate) member: u64,
    pub(crate) network: Option<Network>,
    proposals: mpsc::Sender<Proposal>,
    closing: Mutex<Option<Closing>>,
    /// Set if the member was the last leader when it was opened.
    reelection_due: Option<Instant>,
    /// The index that the snapshot before the last covered: what followers lack is kept from there on.
    covered_before: Mutex<Option<u64>>,
    pub(crate) elections: Arc<Elections>,
    pub(crate) heartbeats: Arc<MemberHeartbeats>,
}

struct Closing {
    stop: oneshot::Sender<()>,
    proposer: tokio::task::JoinHandle<()>,
    /// What stands for election, where there are others.
    candidate: Option<tokio::task::JoinHandle<Result<()>>>,
    /// Ends when nothing of openraft holds the machine any more.
    machine_in_use: mpsc::Receiver<()>,
}

/// How much of the log goes once it is covered by a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purge {
    /// All of it: a member that lacks some will get an image.
    Covered,
    /// What the other members have too, or what the snapshot before this one covered.
    Replicated,
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").field("member", &self.member).finish_non_exhaustive()
    }
}

impl Group {
    /// Opens a member and replays its log. A member that is alone leads, and has applied all it
    /// holds, when this returns. A group of several is founded by [`Self::found`].
    ///
    /// # Errors
    /// What stopped the group, or that it is not ready in a minute.
    pub async fn open<L: LogStore, M: Machine>(
        config: &GroupConfig,
        (member, origin): (u64, &Origin),
        log: L,
        machine: Arc<M>,
    ) -> Result<Self> {
        Self::start(config, member, origin, RaftLog::new(log), machine).await
    }

    fn start<'a>(
        config: &'a GroupConfig,
        member: u64,
        origin: &'a Origin,
        log: RaftLog,
        machine: Arc<dyn DynMachine>,
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let network = config.network.clone();
            let vitals = network.as_ref().map(|network| Arc::clone(&network.vitals));
            let elections =
                Arc::new(Elections::new(config.round_trip, vitals.clone().unwrap_or_default()));
            let log = RaftLog { member: Some(member), vitals, ..log };
            let links = Links {
                network: network.clone(),
                member,
                elections: Arc::clone(&elections),
                distances: Arc::default(),
                stopped: CancellationToken::new(),
            };
            let (durable, distances) = (log.durable.clone(), Arc::clone(&links.distances));
            let writes = log.writes.clone();
            let (in_use, machine_in_use) = mpsc::channel(1);
            let view = RaftMachine::new(Arc::clone(&machine), in_use);
            let raft = Box::pin(Raft::new(member, Arc::clone(&config.raft), links, log, view));
            let raft = if network.is_none() { in_shared_task(raft).await } else { raft.await };
            let raft = raft.map_err(Error::stopped)?;
            let was_leader = match begin(&raft, config, origin, &elections).await {
                Ok(was_leader) => was_leader,
                Err(error) => {
                    shut_down(&raft).await;
                    return Err(error);
                }
            };
            let (proposals, queue) = mpsc::channel(PROPOSALS_MAX);
            let (stop, stopped) = oneshot::channel();
            let proposer = Proposer::new(
                raft.clone(),
                network.clone(),
                Arc::clone(&elections),
                durable,
                distances,
                Arc::downgrade(&machine),
            );
            let proposer = tokio::spawn(proposer.run(queue, stopped));
            let candidate = network.clone().map(|network| {
                tokio::spawn(take_part(raft.clone(), network, Arc::clone(&elections), was_leader))
            });
            let heartbeats =
                Arc::new(MemberHeartbeats::new(raft.clone(), Arc::clone(&elections), writes));
            if let Some(network) = &network {
                network.heartbeats.register(network, member, &heartbeats);
            }
            Ok(Self {
                raft,
                machine: Arc::downgrade(&machine),
                member,
                network,
                proposals,
                closing: Mutex::new(Some(Closing { stop, proposer, candidate, machine_in_use })),
                reelection_due: was_leader
                    .then(|| Instant::now() + elections.stretch(REELECTION_TIMEOUT)),
                covered_before: Mutex::new(None),
                elections,
                heartbeats,
            })
        })
    }

    /// Founds a group of several where nobody has yet, and stands for election. Whoever is called by
    /// others needs not: all of them standing at once would split the vote. The last leader of a
    /// group that has slept waits briefly for its election instead.
    ///
    /// # Errors
    /// What stopped the group.
    pub fn found<'a>(&'a self, origin: &'a Origin) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if let Some(due) = self.reelection_due.filter(|due| Instant::now() < *due) {
                let elected = self.raft.metrics().until(|metrics| metrics.current_leader.is_some());
                if timeout_at(due, elected).await.is_err() {
                    tracing::debug!(member = self.member, "the group has no leader yet");
                }
            }
            let blank = {
                let metrics = self.raft.metrics();
                let metrics = metrics.borrow();
                metrics.membership_config.membership().get_joint_config().is_empty()
            };
            let Origin::Founded(members) = origin else { return Ok(()) };
            if !blank || self.is_restoring() {
                return Ok(());
            }
            match self.raft.initialize(entries(members)).await {
                // Others were quicker.
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
                Err(error) => Err(Error::Stopped(error.to_string())),
            }
        })
    }

    /// Proposes a command and returns the machine's reply once it is committed and applied.
    ///
    /// # Errors
    /// `NotLeader`: it was not applied. `Stopped`: nobody knows whether it was.
    pub fn propose(&self, command: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move { Ok(self.propose_within(command, Bounds::default()).await?.0) })
    }

    /// Proposes a command under conditions. Returns the index of its entry too, or 0 if its precondition has failed.
    ///
    /// # Errors
    /// As `propose`; `NotLeader` also where the term is another one.
    pub fn propose_within(
        &self,
        command: Bytes,
        bounds: Bounds,
    ) -> BoxFuture<'_, Result<(Bytes, u64)>> {
        Box::pin(async move {
            let (reply, receiver) = oneshot::channel();
            let stopped = || Error::Stopped("it takes no proposals any more".to_owned());
            self.proposals
                .send(Proposal { command, reply, bounds })
                .await
                .map_err(|_| stopped())?;
            receiver.await.map_err(|_| stopped())?
        })
    }

    /// Returns whether the member started from a copy of its files, and has not caught up yet.
    pub fn is_restoring(&self) -> bool {
        !self.elections.restoration.is_done()
    }

    /// Tells a restored member the current voters, because those that it knows may have left.
    pub fn replace_witnesses(&self, witnesses: Vec<(NodeId, u64)>) {
        self.elections.restoration.replace_witnesses(witnesses);
    }

    pub(crate) fn machine(&self) -> Result<Arc<dyn DynMachine>> {
        self.machine.upgrade().ok_or_else(|| Error::Stopped("it is closed".to_owned()))
    }

    /// Returns why the group has stopped, if it has.
    pub fn failure(&self) -> Option<String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        metrics.running_state.as_ref().err().map(ToString::to_string)
    }

    /// Makes durable what was applied so far and purges the log up to there, or less.
    ///
    /// # Errors
    /// What stopped the group.
    pub fn snapshot(&self, purge: Purge) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let wanted = self.raft.metrics().borrow().last_applied;
            let mut seen = self.raft.metrics().borrow().snapshot;
            let covered = loop {
                // One that is being made already, which covers less, is not made anew: it is asked for again.
                self.raft.trigger().snapshot().await.map_err(Error::stopped)?;
                let made =
                    move |metrics: &Metrics| metrics.snapshot >= wanted || metrics.snapshot > seen;
                let snapshot = self.wait(made, TIMEOUT).await?.snapshot;
                if snapshot >= wanted {
                    break snapshot;
                }
                seen = snapshot;
            };
            let Some(covered) = covered.index() else { return Ok(()) };
            let before = self.covered_before.lock().replace(covered);
            let upto = match purge {
                Purge::Covered => Some(covered),
                Purge::Replicated => self.lagging().max(before).map(|upto| upto.min(covered)),
            };
            if let Some(upto) = upto {
                self.raft.trigger().purge_log(upto).await.map_err(Error::stopped)?;
                // openraft purges entries that are on their way to a member only after that call.
                let is_over = move |metrics: &Metrics| {
                    let mut matched = metrics.replication.iter().flat_map(BTreeMap::values);
                    metrics.purged.index() >= Some(upto)
                        || matched.any(|last| last.index() < Some(upto))
                };
                self.wait(is_over, TIMEOUT).await?;
            }
            Ok(())
        })
    }

    /// Returns how many entries were applied since the last snapshot.
    pub fn uncovered(&self) -> u64 {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let applied = metrics.last_applied.index().map_or(0, |index| index + 1);
        applied.saturating_sub(metrics.snapshot.index().map_or(0, |index| index + 1))
    }

    /// Returns whether the log has entries that are not purged.
    pub fn has_entries(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        metrics.last_log_index > metrics.purged.index()
    }

    /// Returns the index that all members have, as far as this one knows: a follower knows nothing.
    fn lagging(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let alone = metrics.membership_config.nodes().count() == 1;
        match &metrics.replication {
            Some(others) => others.values().map(LogIdOptionExt::index).min().unwrap_or(None),
            None if alone => metrics.snapshot.index(),
            None => None,
        }
    }

    /// Waits until the group's state is as asked.
    pub(crate) async fn wait(
        &self,
        reached: impl Fn(&Metrics) -> bool + Send + Sync,
        patience: Duration,
    ) -> Result<Metrics> {
        wait(&self.raft, &reached, patience).await
    }

    /// Answers what was proposed, then stops; log and machine are let go of when this returns.
    pub fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let closing = self.closing.lock().take();
            let Some(Closing { stop, mut proposer, candidate, mut machine_in_use }) = closing
            else {
                return;
            };
            drop(stop);
            if let Some(candidate) = candidate {
                candidate.abort();
            }
            // A leader that has lost its quorum would answer never.
            match tokio::time::timeout(TERM_TIMEOUT, &mut proposer).await {
                Ok(Err(error)) => tracing::error!(%error, "the proposer of a raft group panicked"),
                Ok(Ok(())) => {}
                Err(_) => proposer.abort(),
            }
            shut_down(&self.raft).await;
            if tokio::time::timeout(TIMEOUT, machine_in_use.recv()).await.is_err() {
                tracing::warn!("a raft group still works on its last entries");
            }
        })
    }
}

async fn wait(
    raft: &Raft,
    reached: &(dyn Fn(&Metrics) -> bool + Send + Sync),
    patience: Duration,
) -> Result<Metrics> {
    let done = |metrics: &Metrics| reached(metrics) || metrics.running_state.is_err();
    let metrics = raft.wait(Some(patience)).metrics(done, "state").await;
    let metrics = metrics.map_err(|error| Error::NotReady(error.to_string()))?;
    let failed = metrics.running_state.as_ref().err().map(ToString::to_string);
    failed.map_or(Ok(metrics), |failure| Err(Error::Stopped(failure)))
}

async fn shut_down(raft: &Raft) {
    if let Err(error) = raft.try_shutdown().await {
        tracing::debug!(%error, "raft did not stop cleanly");
    }
}

/// Prepares a member for requests. The only voter of a group leads on return, and has applied its
/// log. Returns whether the member was the last leader of several voters.
async fn begin(
    raft: &Raft,
    config: &GroupConfig,
    origin: &Origin,
    elections: &Elections,
) -> Result<bool> {
    // The metrics are filled once the member has answered anything.
    let own = position(raft).await?;
    let last_leader = own.last_log_id.map(|last| last.leader_id);
    // A repaired log may have lost the vote under which the machine's last entries were written.
    if let Some(leader_id) = last_leader.filter(|leader| *leader > own.vote.leader_id) {
        adopt(raft, Vote { leader_id, committed: false }).await?;
        wait(raft, &|metrics| metrics.current_term >= leader_id.term, TIMEOUT).await?;
    }
    let metrics = raft.metrics().borrow().clone();
    let (members, witnesses) = (&metrics.membership_config, config.witnesses_of(&metrics));
    if !witnesses.is_empty() {
        elections.restoration.begin(witnesses);
        return Ok(false);
    }
    let has_led =
        last_leader == Some(own.vote.leader_id) && own.vote.leader_id.node_id == metrics.id;
    match origin {
        Origin::Founded(founders)
            if founders.len() == 1 && last_leader.is_none() && metrics.current_term == 0 =>
        {
            raft.initialize(entries(founders)).await.map_err(Error::stopped)?;
        }
        _ if !members.voter_ids().eq([metrics.id]) => return Ok(has_led),
        _ if has_led && members.nodes().count() == 1 && metrics.last_applied == own.last_log_id => {
            elections.defer(&metrics);
            return Ok(false);
        }
        _ => stand(raft).await?,
    }
    let is_ready = |metrics: &Metrics| {
        metrics.state.is_leader() && metrics.last_applied.index() >= metrics.last_log_index
    };
    wait(raft, &is_ready, TIMEOUT).await.map(|_| false)
}

/// Takes part in elections until the member stops.
async fn take_part(
    raft: Raft,
    network: Network,
    elections: Arc<Elections>,
    was_leader: bool,
) -> Result<()> {
    elections.restoration.run(&raft, &network).await?;
    // The others may sleep, so it does not wait to hear of a leader.
    if was_leader {
        let metrics = raft.metrics().borrow().clone();
        elections.stand_if_nobody_hears(&raft, &metrics, &network).await?;
    }
    elections.watch(&raft, &network).await
}

fn entries(members: &BTreeMap<u64, NodeId>) -> BTreeMap<u64, BasicNode> {
    members.iter().map(|(member, node)| (*member, node_entry(*node))).collect()
}

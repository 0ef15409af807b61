//! One Raft group of this process: proposals are gathered into entries, one fsync for many.
//!
//! openraft 0.9 logs each `client_write` with an fsync of its own, so commands that arrive while one
//! entry is under way share the next. With distant members, the next begins before that one is
//! committed: see `pipeline`.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use model::NodeId;
use openraft::error::{ClientWriteError, InitializeError, RaftError};
use openraft::{BasicNode, Config, LogIdOptionExt, Raft, SnapshotPolicy};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, RwLock, Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;

use crate::elections::Elections;
use crate::error::{Error, Result};
use crate::log::{Durable, LogStore, RaftLog, told};
use crate::machine::{Files, Machine, RaftMachine};
use crate::network::{Links, Network, node_entry, node_of};
use crate::pipeline::{ENTRIES_PER_ROUND_TRIP, LogTail};
use crate::restoration::{Witnesses, forget_leader};
use crate::transfer::{LARGE_BYTES, announce};
use crate::transport::RoundTrip;
use crate::types::{Commands, TypeConfig};
use crate::votes::{other_voters, position};

/// Proposals that may wait for the next entry.
const PROPOSALS_MAX: usize = 1_024;
/// Entries that may be durable here alone while others follow.
const ENTRIES_AHEAD_MAX: usize = 256;
/// Entries that may be on their way to distant members.
const ENTRIES_UNDER_WAY_MAX: usize = 2 * ENTRIES_PER_ROUND_TRIP as usize;
const DEPOSED_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// An entry is closed at this size.
const ENTRY_BYTES: usize = 8 << 20;
/// The same where entries travel: the commands of one entry wait until all of it has arrived.
const ENTRY_BYTES_SENT: usize = 1 << 20;
/// How long a group may take to open, to flush and to close.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// How long a leader may take to begin its term.
pub(crate) const TERM_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member that hears of a leader refuses its vote to others: openraft takes the longest timeout of
/// an election for it, milliseconds.
pub(crate) const LEASE_MS: u64 = 550;
/// Up to so many voters, an entry that one member removes from its log can never be committed by another.
const VOTERS_WITHOUT_RETURN: usize = 4;
/// How long an image may take to reach another member, milliseconds.
const IMAGE_TIMEOUT_MS: u64 = 3_600_000;

pub(crate) type Metrics = openraft::RaftMetrics<u64, BasicNode>;

/// Settings of groups.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    raft: Arc<Config>,
    network: Option<Network>,
    round_trip: RoundTrip,
    /// Set for a member that starts from a copy of its files.
    witnesses: Option<Witnesses>,
}

fn raft_config() -> Config {
    Config {
        cluster_name: "cnosdb".to_owned(),
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        install_snapshot_timeout: IMAGE_TIMEOUT_MS,
        // Entries that are there are sent, however many: an image costs more.
        replication_lag_threshold: u64::MAX,
        ..Config::default()
    }
}

impl GroupConfig {
    /// Settings of groups of one member, in a process without others: they never wait for a timer.
    pub fn alone() -> Self {
        let raft = Config {
            heartbeat_interval: 10_000,
            election_timeout_min: 20_000,
            election_timeout_max: 40_000,
            enable_tick: false,
            ..raft_config()
        };
        Self { raft: Arc::new(raft), network: None, round_trip: RoundTrip::NEAR, witnesses: None }
    }

    /// Settings of groups whose members may be on several nodes.
    pub fn networked(network: Network) -> Self {
        Self::distant(network, RoundTrip::NEAR)
    }

    /// The same for nodes that are up to `round_trip` apart.
    pub fn distant(network: Network, round_trip: RoundTrip) -> Self {
        // openraft takes the interval for the deadline of a heartbeat too, so it must outlast a round
        // trip. Between near nodes, a leader's loss is noticed within 0.6 to 1.4 s.
        let raft = Config {
            heartbeat_interval: round_trip.stretch_ms(200),
            election_timeout_min: round_trip.stretch_ms(350),
            election_timeout_max: round_trip.stretch_ms(LEASE_MS),
            // `Elections` does that.
            enable_elect: false,
            ..raft_config()
        };
        Self { raft: Arc::new(raft), network: Some(network), round_trip, witnesses: None }
    }

    /// Returns these settings for a member that starts from a copy of its files, if it has witnesses.
    pub fn restored(self, witnesses: Option<Witnesses>) -> Self {
        Self { witnesses, ..self }
    }

    /// Returns the voters that a member asks before it takes part.
    async fn witnesses_of(
        &self,
        raft: &Raft<TypeConfig>,
        member: u64,
    ) -> Result<Vec<(NodeId, u64)>> {
        match &self.witnesses {
            None => Ok(Vec::new()),
            Some(Witnesses::Listed(listed)) => Ok(listed.clone()),
            Some(Witnesses::Stored) => {
                // The metrics are filled once the member has answered anything.
                position(raft).await?;
                Ok(other_voters(&raft.metrics().borrow().membership_config, member))
            }
        }
    }
}

/// How a member comes to be in its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The group began, or begins now, with these members and their nodes, this one among them.
    Founded(BTreeMap<u64, NodeId>),
    /// It was, or will be, added to a group that was there before.
    Added,
}

struct Proposal {
    command: Bytes,
    reply: oneshot::Sender<Result<(Bytes, u64)>>,
    bounds: Bounds,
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
}

/// A member of a group.
pub struct Group {
    pub(crate) raft: Raft<TypeConfig>,
    /// openraft keeps it: once the group is closed nobody does.
    machine: Weak<dyn Files>,
    pub(crate) member: u64,
    pub(crate) network: Option<Network>,
    /// Held by who hands over the lead: no proposal and no read begins meanwhile.
    pub(crate) lead: Arc<RwLock<()>>,
    proposals: mpsc::Sender<Proposal>,
    closing: Mutex<Option<Closing>>,
    /// The term and the last index of a lead that the member took up again when it was opened.
    pub(crate) resumed: Option<(u64, u64)>,
    /// The index that the snapshot before the last covered: what followers lack is kept from there on.
    covered_before: Mutex<Option<u64>>,
    pub(crate) elections: Arc<Elections>,
    pub(crate) tail: Weak<LogTail>,
}

struct Closing {
    stop: oneshot::Sender<()>,
    proposer: tokio::task::JoinHandle<()>,
    /// What stands for election, where there are others.
    candidate: Option<tokio::task::JoinHandle<()>>,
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
        let (in_use, machine_in_use) = mpsc::channel(1);
        let files: Weak<dyn Files> = Arc::<M>::downgrade(&machine);
        let machine = RaftMachine::new(machine, in_use);
        if config.witnesses.is_some() {
            forget_leader(&log).await.map_err(|error| Error::Stopped(error.to_string()))?;
        }
        let vitals = config.network.as_ref().map(|network| Arc::clone(&network.vitals));
        let elections =
            Arc::new(Elections::new(config.round_trip, vitals.clone().unwrap_or_default()));
        let log = RaftLog { covered: Some(machine.covered()), vitals, ..RaftLog::new(log) };
        let durable = log.durable.clone();
        let (network, tail) = (config.network.clone(), Arc::downgrade(&log.tail));
        let links =
            Links { network, member, elections: Arc::clone(&elections), tail: Weak::clone(&tail) };
        let raft = Raft::new(member, Arc::clone(&config.raft), links, log, machine).await;
        let raft = raft.map_err(|error| Error::Stopped(error.to_string()))?;
        let witnesses = config.witnesses_of(&raft, member).await?;
        if !witnesses.is_empty() {
            elections.restoration.begin();
        } else if let Err(error) = begin(&raft, member, origin).await {
            if let Err(join) = raft.shutdown().await {
                tracing::debug!(%join, "raft did not stop cleanly");
            }
            return Err(error);
        }
        let resumed = resumed_lead(&raft.metrics().borrow());
        let (proposals, queue) = mpsc::channel(PROPOSALS_MAX);
        let (stop, stopped) = oneshot::channel();
        let lead = Arc::<RwLock<()>>::default();
        let entry_bytes = if config.network.is_some() { ENTRY_BYTES_SENT } else { ENTRY_BYTES };
        let stages = Stages {
            raft: raft.clone(),
            network: config.network.clone(),
            lead: Arc::clone(&lead),
            entry_bytes,
            durable,
            tail: Weak::clone(&tail),
            ahead: Arc::new(Semaphore::new(ENTRIES_AHEAD_MAX)),
        };
        let proposer = tokio::spawn(propose_all(stages, queue, stopped));
        let candidate = config.network.clone().map(|network| {
            let (elections, raft) = (Arc::clone(&elections), raft.clone());
            tokio::spawn(async move {
                if elections.restoration.run(&raft, &network, &witnesses).await.is_ok() {
                    elections.watch(raft, member, network).await;
                }
            })
        });
        let closing = Mutex::new(Some(Closing { stop, proposer, candidate, machine_in_use }));
        Ok(Self {
            raft,
            machine: files,
            member,
            network: config.network.clone(),
            lead,
            proposals,
            closing,
            resumed,
            covered_before: Mutex::new(None),
            elections,
            tail,
        })
    }

    /// Founds a group of several where nobody has yet, and stands for election. Whoever is called by
    /// others needs not: all of them standing at once would split the vote.
    ///
    /// # Errors
    /// What stopped the group.
    pub fn found<'a>(&'a self, origin: &'a Origin) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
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

    /// Proposes a command under conditions. Returns the index of its entry too.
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

    /// Returns the files of the machine.
    pub(crate) fn files(&self) -> Result<Arc<dyn Files>> {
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
            let fatal = |error: openraft::error::Fatal<u64>| Error::Stopped(error.to_string());
            let mut seen = self.raft.metrics().borrow().snapshot;
            let covered = loop {
                // One that is being made already, which covers less, is not made anew: it is asked for again.
                self.raft.trigger().snapshot().await.map_err(fatal)?;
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
                self.raft.trigger().purge_log(upto).await.map_err(fatal)?;
                self.wait(move |metrics| metrics.purged.index() >= Some(upto), TIMEOUT).await?;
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
        let done = |metrics: &Metrics| reached(metrics) || metrics.running_state.is_err();
        let metrics = self.raft.wait(Some(patience)).metrics(done, "state").await;
        let metrics = metrics.map_err(|error| Error::NotReady(error.to_string()))?;
        let failed = metrics.running_state.as_ref().err().map(ToString::to_string);
        failed.map_or(Ok(metrics), |failure| Err(Error::Stopped(failure)))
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
            if let Err(error) = self.raft.shutdown().await {
                tracing::debug!(%error, "raft did not stop cleanly");
            }
            if tokio::time::timeout(TIMEOUT, machine_in_use.recv()).await.is_err() {
                tracing::warn!("a raft group still works on its last entries");
            }
        })
    }
}

/// Returns the term and the last index of a lead that a member has taken up again at its start.
fn resumed_lead(metrics: &Metrics) -> Option<(u64, u64)> {
    let last = metrics.last_log_index.filter(|_| metrics.state.is_leader());
    last.map(|last| (metrics.current_term, last))
}

/// Founds the group where that is still to be done. A member that is alone leads on return.
async fn begin(raft: &Raft<TypeConfig>, member: u64, origin: &Origin) -> Result<()> {
    let stopped = |error: &dyn std::fmt::Display| Error::Stopped(error.to_string());
    if raft.is_initialized().await.map_err(|error| stopped(&error))? {
        let membership = Arc::clone(&raft.metrics().borrow().membership_config);
        if !membership.voter_ids().eq([member]) {
            return Ok(());
        }
        // Does nothing where the stored vote made this member leader already.
        raft.trigger().elect().await.map_err(|error| stopped(&error))?;
    } else {
        let Origin::Founded(members) = origin else { return Ok(()) };
        if members.len() > 1 {
            return Ok(());
        }
        raft.initialize(entries(members)).await.map_err(|error| stopped(&error))?;
    }
    let leads = |metrics: &Metrics| metrics.state.is_leader() || metrics.running_state.is_err();
    let metrics = raft.wait(Some(TIMEOUT)).metrics(leads, "lead").await;
    let metrics = metrics.map_err(|error| Error::NotReady(error.to_string()))?;
    metrics.running_state.map_err(|error| stopped(&error))?;
    raft.ensure_linearizable().await.map_err(|error| stopped(&error))?;
    let all = |metrics: &Metrics| {
        metrics.last_applied.index() >= metrics.last_log_index || metrics.running_state.is_err()
    };
    let metrics = raft.wait(Some(TIMEOUT)).metrics(all, "all applied").await;
    let metrics = metrics.map_err(|error| Error::NotReady(error.to_string()))?;
    metrics.running_state.map_err(|error| stopped(&error))?;
    Ok(())
}

fn entries(members: &BTreeMap<u64, NodeId>) -> BTreeMap<u64, BasicNode> {
    members.iter().map(|(member, node)| (*member, node_entry(*node))).collect()
}

/// What a proposer works with.
struct Stages {
    raft: Raft<TypeConfig>,
    network: Option<Network>,
    lead: Arc<RwLock<()>>,
    entry_bytes: usize,
    durable: Durable,
    tail: Weak<LogTail>,
    /// Places for entries that are durable here and not committed yet, while others follow.
    ahead: Arc<Semaphore>,
}

/// Commands that share an entry, and what comes with them.
struct Gathered {
    commands: Commands,
    replies: Vec<oneshot::Sender<Result<(Bytes, u64)>>>,
    guards: Vec<Option<Box<dyn std::any::Any + Send>>>,
    durable: Vec<oneshot::Sender<()>>,
}

impl Stages {
    /// Gathers what waits behind a proposal, up to the size of an entry.
    fn gather(&self, first: Proposal, queue: &mut mpsc::Receiver<Proposal>) -> Gathered {
        let mut bytes = first.command.len();
        let mut all = Gathered {
            commands: Commands(vec![first.command]),
            replies: vec![first.reply],
            guards: vec![first.bounds.guard],
            durable: first.bounds.durable.into_iter().collect(),
        };
        while bytes < self.entry_bytes
            && let Ok(next) = queue.try_recv()
        {
            let Some(next) = self.admit(next) else { continue };
            bytes += next.command.len();
            all.commands.0.push(next.command);
            all.replies.push(next.reply);
            all.guards.push(next.bounds.guard);
            all.durable.extend(next.bounds.durable);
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
        metrics.state.is_leader()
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

    /// Returns once this member does not lead, or in another term than now.
    async fn deposed(&self) {
        let mut metrics = self.raft.metrics();
        let term = metrics.borrow().current_term;
        if metrics.wait_for(|metrics| !leads_in(metrics, term)).await.is_err() {
            tracing::debug!("the group is closed");
        }
    }

    /// Returns once another entry may follow an uncommitted one; never, if all members are near.
    async fn wait_for_next_turn(&self, bytes: usize, under_way: &mut JoinSet<()>) {
        let pause = self.tail.upgrade().and_then(|tail| tail.pause_after(bytes));
        let Some(pause) = pause else { return std::future::pending().await };
        tokio::time::sleep(pause).await;
        if under_way.len() >= ENTRIES_UNDER_WAY_MAX {
            under_way.join_next().await;
        }
    }

    /// Takes what is not wanted any more, or not in this term, out of the way.
    fn admit(&self, proposal: Proposal) -> Option<Proposal> {
        if proposal.reply.is_closed() {
            return None;
        }
        let now = self.raft.metrics().borrow().current_term;
        if proposal.bounds.term.is_none_or(|term| term == now) {
            return Some(proposal);
        }
        if proposal.reply.send(Err(Error::NotLeader { leader: None })).is_err() {
            tracing::debug!("nobody waits for this proposal any more");
        }
        None
    }
}

async fn propose_all(
    stages: Stages,
    mut queue: mpsc::Receiver<Proposal>,
    mut stop: oneshot::Receiver<()>,
) {
    let mut under_way = JoinSet::new();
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
        let leads = Arc::clone(&stages.lead).read_owned().await;
        let Some(first) = stages.admit(first) else { continue };
        let Gathered { commands, replies, guards, mut durable } = stages.gather(first, &mut queue);
        let (raft, bytes) = (stages.raft.clone(), commands.bytes());
        let (place, durable_here) = stages.place_ahead(&mut durable, replies.len()).unzip();
        let noted = stages.durable.note(&commands, durable);
        let may_return = stages.removed_entries_may_return();
        let mut writing = Box::pin(async move {
            let written = raft.client_write(commands).await;
            drop(noted);
            // openraft gives this answer also for an entry that a new leader has overwritten here.
            let is_removed =
                matches!(written, Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))));
            (!(is_removed && may_return)).then_some(written)
        });
        let term = stages.raft.metrics().borrow().current_term;
        tokio::select! {
            biased;
            written = &mut writing => {
                answer(replies, written);
                drop(guards);
            }
            () = told(durable_here) => {
                let held = (guards, place);
                tokio::spawn(answer_later(stages.raft.clone(), writing, replies, held));
            }
            // It may be answered yet, or never: openraft forgets what an image covers. Others do not wait.
            () = stages.deposed() => {
                tokio::spawn(answer_later(stages.raft.clone(), writing, replies, guards));
            }
            () = stages.wait_for_next_turn(bytes, &mut under_way) => {
                let raft = stages.raft.clone();
                under_way.spawn(async move {
                    let _leads = leads;
                    tokio::select! {
                        biased;
                        written = &mut writing => answer(replies, written),
                        () = poll_until_deposed(raft.clone(), term) => {
                            tokio::spawn(answer_later(raft, writing, replies, guards));
                        }
                    }
                });
            }
            () = stages.announce_lead(bytes) => {}
        }
    }
    while under_way.join_next().await.is_some() {}
}

fn leads_in(metrics: &Metrics, term: u64) -> bool {
    metrics.state.is_leader() && metrics.current_term == term && metrics.running_state.is_ok()
}

/// Polls, because each change of the metrics would wake all entries under way, in a random order.
async fn poll_until_deposed(raft: Raft<TypeConfig>, term: u64) {
    let leads = || leads_in(&raft.metrics().borrow(), term);
    while leads() {
        tokio::time::sleep(DEPOSED_POLL_INTERVAL).await;
    }
}

/// Answers who proposed the commands of an entry once it is known what became of it; what is held for them is
/// let go of then.
async fn answer_later(
    raft: Raft<TypeConfig>,
    writing: impl Future<Output = Option<Written>>,
    replies: Vec<oneshot::Sender<Result<(Bytes, u64)>>>,
    held: impl Send,
) {
    let written = tokio::time::timeout(TERM_TIMEOUT, writing).await;
    if written.is_err() {
        outlived(&raft).await;
    }
    answer(replies, written.ok().flatten());
    drop(held);
}

/// Waits until what the log holds now is applied, or belongs to a term that is over: then nothing of it
/// happens unseen any more.
async fn outlived(raft: &Raft<TypeConfig>) {
    let mut metrics = raft.metrics();
    let (term, last) = {
        let now = metrics.borrow();
        (now.current_term, now.last_log_index)
    };
    let over = |now: &Metrics| {
        now.current_term != term || now.last_applied.index() >= last || now.running_state.is_err()
    };
    if tokio::time::timeout(TIMEOUT, metrics.wait_for(over)).await.is_err() {
        tracing::warn!("a proposal stayed open for a minute");
    }
}

type Written = std::result::Result<
    openraft::raft::ClientWriteResponse<TypeConfig>,
    RaftError<u64, ClientWriteError<u64, BasicNode>>,
>;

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

pub(crate) fn translate(error: &RaftError<u64, ClientWriteError<u64, BasicNode>>) -> Error {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            let node = forward.leader_node.as_ref().and_then(node_of);
            Error::NotLeader { leader: forward.leader_id.zip(node) }
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => {
            Error::Refused(error.to_string())
        }
        RaftError::Fatal(fatal) => Error::Stopped(fatal.to_string()),
    }
}

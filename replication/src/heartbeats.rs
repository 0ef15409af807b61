//! Shared heartbeats: one message to each other node stands for all groups that have nothing to say.
//!
//! A leader is *quiet* while all members have its whole log, and it has applied that. In each round it adds a
//! [`Beat`] for each other member to the message for that member's node. Once all have confirmed one, openraft's
//! own heartbeats stop. They resume as soon as the leader is not quiet, or a member refuses.
//!
//! A member confirms only a beat that tells it nothing new, so a beat changes no state of Raft and opens no member.
//! A node that refuses the whole message keeps getting openraft's heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use model::NodeId;
use openraft::LogIdOptionExt;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use crate::elections::Elections;
use crate::log::PendingWrites;
use crate::machine::Raft;
use crate::messages::{Beat, Message, Reply};
use crate::network::{APPEND_TIMEOUT, Network, node_of};
use crate::transport::CallError;
use crate::types::Metrics;

/// The time between two rounds of near nodes. It is shorter than between openraft's heartbeats, because a late
/// round makes all groups ask for elections.
const ROUND: Duration = Duration::from_millis(200);
/// A node with fewer members has nothing to share.
const MEMBERS_MIN: usize = 2;
/// The most beats of one message.
const BEATS_MAX: usize = 4_096;
/// The timers of a node's members expire together in such steps, so that they wake few threads.
const TIMER_STEP: Duration = Duration::from_millis(50);

/// The open members that share a [`Network`].
#[derive(Debug)]
pub(crate) struct SharedHeartbeats {
    registry: Mutex<Registry>,
    created: Instant,
    /// The runtime that the node started on. A member may be opened on a busier one.
    runtime: Option<Handle>,
}

#[derive(Debug, Default)]
struct Registry {
    members: BTreeMap<u64, Weak<MemberHeartbeats>>,
    has_rounds: bool,
}

/// Decides how one member sends heartbeats, and answers the beats that are for it.
pub(crate) struct MemberHeartbeats {
    raft: Raft,
    elections: Arc<Elections>,
    writes: PendingWrites,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    mode: Mode,
    /// Counts the returns to openraft's heartbeats. An answer to an earlier round does not stop them.
    epoch: u64,
    /// The members that have confirmed a beat of this epoch.
    confirmed: BTreeSet<u64>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Mode {
    /// openraft sends heartbeats.
    #[default]
    Own,
    Shared,
    /// None are sent, because the group is about to close.
    Quiesced,
}

/// A beat that awaits its answer.
#[derive(Clone)]
struct SentBeat {
    beat: Beat,
    leader: Weak<MemberHeartbeats>,
    epoch: u64,
    followers_count: usize,
}

impl SharedHeartbeats {
    pub(crate) fn new() -> Self {
        let runtime = Handle::try_current().ok();
        Self { registry: Mutex::default(), created: Instant::now(), runtime }
    }

    /// Lets a member take part until it is dropped.
    pub(crate) fn register(&self, network: &Network, id: u64, member: &Arc<MemberHeartbeats>) {
        let mut registry = self.registry.lock();
        registry.members.insert(id, Arc::downgrade(member));
        if !registry.has_rounds && registry.members.len() >= MEMBERS_MIN {
            registry.has_rounds = true;
            let pause = member.elections.round_trip.stretch(ROUND);
            let runtime = self.runtime.clone().unwrap_or_else(Handle::current);
            runtime.spawn(run_rounds(network.clone(), pause));
        }
    }

    /// Answers the beats of another node. Returns the members that refuse theirs.
    pub(crate) fn receive(&self, beats: &[Beat]) -> Vec<u64> {
        let is_confirmed = |beat: &Beat| {
            let member = self.registry.lock().members.get(&beat.member).and_then(Weak::upgrade);
            member.is_some_and(|member| member.confirm(beat))
        };
        beats.iter().filter(|beat| !is_confirmed(beat)).map(|beat| beat.member).collect()
    }

    /// Returns when to look at a deadline that a heartbeat will probably have moved. That is never after it.
    pub(crate) fn next_check(&self, deadline: Instant) -> Instant {
        let past_step_ns = deadline.duration_since(self.created).as_nanos() % TIMER_STEP.as_nanos();
        let step = deadline - Duration::from_nanos(past_step_ns as u64);
        if step > Instant::now() { step } else { deadline }
    }

    /// Returns the members for a round. With too few it ends the rounds, and returns `None`.
    fn begin_round(&self) -> Option<Vec<Arc<MemberHeartbeats>>> {
        let mut registry = self.registry.lock();
        registry.members.retain(|_, member| member.strong_count() > 0);
        let members: Vec<_> = registry.members.values().filter_map(Weak::upgrade).collect();
        registry.has_rounds = members.len() >= MEMBERS_MIN;
        if !registry.has_rounds {
            members.iter().for_each(|member| member.resume_own());
        }
        registry.has_rounds.then_some(members)
    }
}

async fn run_rounds(network: Network, pause: Duration) {
    while let Some(members) = network.heartbeats.begin_round() {
        let mut by_node = BTreeMap::new();
        for member in members {
            member.add_beats(&mut by_node);
        }
        for (node, beats) in by_node {
            for part in beats.chunks(BEATS_MAX) {
                // The next round does not wait, so the timeout of a call limits how many are under way.
                tokio::spawn(send(network.clone(), node, part.to_vec()));
            }
        }
        sleep(pause).await;
    }
}

async fn send(network: Network, node: NodeId, beats: Vec<SentBeat>) {
    let message = Message::Beats(beats.iter().map(|sent| sent.beat).collect());
    let (sent_at, patience) = (Instant::now(), APPEND_TIMEOUT + network.vitals.slack());
    let refusers: BTreeSet<u64> = match network.ask((node, 0), &message, patience).await {
        Ok(Reply::Refusers(members)) => members.into_iter().collect(),
        Ok(_) | Err(CallError::Refused(_)) => beats.iter().map(|sent| sent.beat.member).collect(),
        // openraft's heartbeats would not arrive either.
        Err(_) => return,
    };
    for sent in beats {
        match sent.leader.upgrade() {
            Some(leader) if refusers.contains(&sent.beat.member) => leader.resume_own(),
            Some(leader) => leader.note_confirmation(&sent, sent_at),
            None => {}
        }
    }
}

impl MemberHeartbeats {
    pub(crate) fn new(raft: Raft, elections: Arc<Elections>, writes: PendingWrites) -> Self {
        Self { raft, elections, writes, state: Mutex::default() }
    }

    /// Stops all heartbeats of the member, or lets openraft send them again.
    pub(crate) fn quiesce(&self, is_quiesced: bool) {
        self.begin_epoch(
            &mut self.state.lock(),
            if is_quiesced { Mode::Quiesced } else { Mode::Own },
        );
    }

    fn resume_own(&self) {
        let mut state = self.state.lock();
        if state.mode != Mode::Quiesced {
            self.begin_epoch(&mut state, Mode::Own);
        }
    }

    fn begin_epoch(&self, state: &mut State, mode: Mode) {
        state.epoch += 1;
        state.confirmed.clear();
        self.set_mode(state, mode);
    }

    /// openraft sends an overdue heartbeat at once.
    fn set_mode(&self, state: &mut State, mode: Mode) {
        if std::mem::replace(&mut state.mode, mode) != mode {
            self.raft.runtime_config().heartbeat(mode == Mode::Own);
        }
    }

    /// A leader that waits for its disk is not quiet, whatever its metrics say. It must fall silent if that hangs.
    fn is_quiet(&self, metrics: &Metrics) -> bool {
        let mut matched = metrics.replication.iter().flat_map(BTreeMap::values);
        metrics.state.is_leader()
            && metrics.running_state.is_ok()
            && metrics.last_applied.index() == metrics.last_log_index
            && matched.all(|last| *last == metrics.last_applied)
            && self.writes.is_empty()
    }

    fn add_beats(self: &Arc<Self>, by_node: &mut BTreeMap<NodeId, Vec<SentBeat>>) {
        let (mut state, metrics) = (self.state.lock(), self.raft.metrics());
        let metrics = metrics.borrow();
        if state.mode == Mode::Quiesced {
            return;
        }
        if !self.is_quiet(&metrics) {
            return self.begin_epoch(&mut state, Mode::Own);
        }
        self.elections.note_quiet_lead();
        let followers = || metrics.membership_config.nodes().filter(|(id, _)| **id != metrics.id);
        let followers_count = followers().count();
        if followers_count == 0 {
            self.set_mode(&mut state, Mode::Shared);
        }
        for (member, node) in followers().filter_map(|(id, node)| Some((*id, node_of(node)?))) {
            let beat = Beat { member, vote: metrics.vote, applied: metrics.last_applied };
            let (leader, epoch) = (Arc::downgrade(self), state.epoch);
            let sent = SentBeat { beat, leader, epoch, followers_count };
            by_node.entry(node).or_default().push(sent);
        }
    }

    fn note_confirmation(&self, sent: &SentBeat, sent_at: Instant) {
        self.elections.note_confirmation(sent.beat.member, sent_at);
        let mut state = self.state.lock();
        if state.mode == Mode::Own && state.epoch == sent.epoch {
            state.confirmed.insert(sent.beat.member);
            if state.confirmed.len() >= sent.followers_count {
                self.set_mode(&mut state, Mode::Shared);
            }
        }
    }

    fn confirm(&self, beat: &Beat) -> bool {
        let is_known = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow();
            metrics.running_state.is_ok()
                && metrics.vote == beat.vote
                && metrics.last_applied == beat.applied
        };
        let is_confirmed = is_known && self.elections.restoration.is_done();
        if is_confirmed {
            self.elections.note_leader();
        }
        is_confirmed
    }
}

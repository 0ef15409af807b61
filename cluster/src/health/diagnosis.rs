//! Derives a node's ailments from the measurements of each round.
//!
//! A busy machine must not look sick. So the rules count rounds instead of seconds, which a process
//! that stands still does not have, and take the shortest of several round trips, which load hardly
//! raises. A slow node yields only to one that is at least twice as fast.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use model::NodeId;

use super::messages::{Ailment, Fitness, Probe, Report};

/// A link is down after so many failed probes in a row.
const FAILURES_MAX: u32 = 2;
/// A symptom is an ailment once it has lasted so many rounds.
const LASTING_ROUNDS: u32 = 5;
/// The same for a slow disk, which load can mimic. It can wait, because that node still serves.
const SLOW_ROUNDS: u32 = 15;
/// Links are slow once the shortest of the last round trips has been long for so many rounds.
const DISTANT_ROUNDS: u32 = 2;
/// A node that has given leads away gets none back for so many rounds after it has recovered.
const HOLD_DOWN_ROUNDS: u32 = 60;
const SLOW_WRITE: Duration = Duration::from_millis(250);
const STALLED_WRITE: Duration = Duration::from_secs(3);
/// Links are slow if round trips exceed the one in the settings by this much.
const SLOW_EXCESS: Duration = Duration::from_millis(200);

/// The measurements of one round.
#[derive(Debug, Default)]
pub(super) struct Round {
    /// For each other node, its answer if it gave one.
    pub(super) answers: BTreeMap<NodeId, Option<ProbeAnswer>>,
    pub(super) declared_round_trip: Duration,
    pub(super) write_latency: Duration,
    /// Whether a write has ended in this round.
    pub(super) has_written: bool,
    pub(super) pending_write_age: Duration,
    /// The ailments that need no confirmation.
    pub(super) certain: Vec<Ailment>,
}

#[derive(Debug)]
pub(super) struct ProbeAnswer {
    pub(super) report: Report,
    pub(super) round_trip: Duration,
    /// The node that forwarded the probe, if the direct one failed.
    pub(super) via: Option<NodeId>,
}

/// All that a node remembers of earlier rounds.
#[derive(Debug)]
pub(super) struct Diagnosis {
    node: NodeId,
    peers: BTreeMap<NodeId, Peer>,
    slow_rounds: u32,
    distant_rounds: u32,
    stalled_rounds: u32,
    hold_down_rounds: u32,
    report: Report,
}

#[derive(Debug, Default)]
struct Peer {
    report: Report,
    /// The last round trips to it, newest first.
    round_trips: VecDeque<Duration>,
    /// The round trip that it has measured to this node.
    reverse_round_trip: Duration,
    /// Direct probes that have failed in a row.
    failures: u32,
    detour: Option<NodeId>,
    /// Rounds in a row in which it has answered, but no probe of its own has arrived.
    one_way_rounds: u32,
}

impl Diagnosis {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            peers: BTreeMap::new(),
            slow_rounds: 0,
            distant_rounds: 0,
            stalled_rounds: 0,
            hold_down_rounds: 0,
            report: Report::default(),
        }
    }

    pub(super) fn report(&self) -> &Report {
        &self.report
    }

    pub(super) fn probe_for(&self, node: NodeId) -> Probe {
        let round_trip = self.peers.get(&node).map(Peer::lasting_round_trip).unwrap_or_default();
        Probe { from: self.node, round_trip_ms: round_trip.as_millis() as u32 }
    }

    pub(super) fn note_probe(&mut self, probe: Probe) {
        if let Some(peer) = self.peers.get_mut(&probe.from) {
            peer.one_way_rounds = 0;
            peer.reverse_round_trip = Duration::from_millis(probe.round_trip_ms.into());
        }
    }

    pub(super) fn note_leads_given_away(&mut self) {
        self.hold_down_rounds = HOLD_DOWN_ROUNDS;
    }

    /// Adds a round, and renews the report.
    pub(super) fn note_round(&mut self, round: Round) {
        self.peers.retain(|node, _| round.answers.contains_key(node));
        for (node, answer) in round.answers {
            self.peers.entry(node).or_default().note_answer(answer);
        }
        // One slow burst must not count again in each idle round after it.
        let is_slow = round.write_latency >= SLOW_WRITE;
        if round.has_written || !is_slow {
            extend_streak(&mut self.slow_rounds, is_slow);
        }
        extend_streak(&mut self.stalled_rounds, round.pending_write_age >= STALLED_WRITE);
        let excess = self.majority_round_trip().saturating_sub(round.declared_round_trip);
        extend_streak(&mut self.distant_rounds, excess >= SLOW_EXCESS);
        let measured = [
            (self.slow_rounds >= SLOW_ROUNDS).then_some(Ailment::DiskSlow),
            (self.stalled_rounds >= LASTING_ROUNDS).then_some(Ailment::DiskStalled),
            (self.distant_rounds >= DISTANT_ROUNDS).then_some(Ailment::LinksSlow),
            self.is_unreachable().then_some(Ailment::Unreachable),
        ];
        let mut ailments = round.certain;
        ailments.extend(measured.into_iter().flatten());
        ailments.extend(self.detours().into_keys().map(Ailment::LinkDown));

        let mut fitness =
            ailments.iter().map(|ailment| ailment.fitness()).max().unwrap_or_default();
        if fitness < Fitness::Slow {
            self.hold_down_rounds = self.hold_down_rounds.saturating_sub(1);
        }
        let is_nearly_slow = round.write_latency.max(round.pending_write_age) >= SLOW_WRITE / 2
            || excess >= SLOW_EXCESS / 2;
        if is_nearly_slow || self.hold_down_rounds > 0 {
            fitness = fitness.max(Fitness::Doubtful);
        }
        let unreached = self.peers.iter().filter(|(_, peer)| !peer.is_reached());
        self.report =
            Report { ailments, fitness, unreached: unreached.map(|(node, _)| *node).collect() };
    }

    /// Returns the round trip within which half of the other nodes answer, in the slower direction.
    pub(super) fn majority_round_trip(&self) -> Duration {
        let slower =
            |(_, peer): (NodeId, &Peer)| peer.lasting_round_trip().max(peer.reverse_round_trip);
        let mut round_trips: Vec<_> = self.reached().map(slower).collect();
        round_trips.sort_unstable();
        round_trips.get(round_trips.len().saturating_sub(1) / 2).copied().unwrap_or_default()
    }

    /// Returns the node through which to probe `target` too, if its last direct probe has failed.
    pub(super) fn detour_to_try(&self, target: NodeId, forwarders: &[NodeId]) -> Option<NodeId> {
        let peer = self.peers.get(&target).filter(|peer| peer.failures > 0)?;
        let is_direct = |node: &NodeId| self.peers.get(node).is_some_and(|peer| peer.failures == 0);
        let usable: Vec<NodeId> = forwarders.iter().copied().filter(is_direct).collect();
        peer.detour.or_else(|| usable.get(peer.failures as usize % usable.len().max(1)).copied())
    }

    pub(super) fn detours(&self) -> BTreeMap<NodeId, NodeId> {
        self.peers.iter().filter_map(|(node, peer)| Some((*node, peer.detour?))).collect()
    }

    pub(super) fn round_trips(&self) -> BTreeMap<NodeId, Duration> {
        self.reached().filter_map(|(node, peer)| Some((node, *peer.round_trips.front()?))).collect()
    }

    pub(super) fn has_probed(&self, node: NodeId) -> bool {
        node == self.node || self.peers.contains_key(&node)
    }

    pub(super) fn all_ailments(&self) -> Vec<(NodeId, Ailment)> {
        let reports = self.reached().map(|(node, peer)| (node, &peer.report));
        let reports = reports.chain([(self.node, &self.report)]);
        reports
            .flat_map(|(node, report)| report.ailments.iter().map(move |ailment| (node, *ailment)))
            .collect()
    }

    /// Returns the fitness of another node. One that has not been probed yet counts as sound.
    pub(super) fn fitness(&self, node: NodeId) -> Fitness {
        match self.peers.get(&node) {
            Some(peer) if peer.is_reached() => peer.report.fitness,
            Some(_) => Fitness::Unfit,
            None => Fitness::Sound,
        }
    }

    pub(super) fn is_out_of_service(&self, node: NodeId) -> bool {
        let is_stalled = |report: &Report| report.ailments.contains(&Ailment::DiskStalled);
        match self.peers.get(&node) {
            Some(peer) => !peer.is_reached() || is_stalled(&peer.report),
            None => node == self.node && is_stalled(&self.report),
        }
    }

    pub(super) fn is_cut_off(&self) -> bool {
        self.reached().count() * 2 < self.peers.len()
    }

    fn reached(&self) -> impl Iterator<Item = (NodeId, &Peer)> {
        self.peers.iter().filter(|(_, peer)| peer.is_reached()).map(|(node, peer)| (*node, peer))
    }

    fn is_unreachable(&self) -> bool {
        // The report alone may be from before this node started or resumed.
        let is_one_way = |(_, peer): &(NodeId, &Peer)| {
            peer.one_way_rounds >= LASTING_ROUNDS && peer.report.unreached.contains(&self.node)
        };
        self.reached().filter(is_one_way).count() * 2 > self.reached().count()
    }
}

impl Peer {
    fn note_answer(&mut self, answer: Option<ProbeAnswer>) {
        self.detour = answer.as_ref().and_then(|answer| answer.via);
        extend_streak(&mut self.failures, answer.is_none() || self.detour.is_some());
        extend_streak(&mut self.one_way_rounds, answer.is_some());
        if let Some(answer) = answer {
            self.report = answer.report;
            self.round_trips.push_front(answer.round_trip);
            self.round_trips.truncate(LASTING_ROUNDS as usize);
        }
    }

    fn is_reached(&self) -> bool {
        self.failures < FAILURES_MAX || self.detour.is_some()
    }

    fn lasting_round_trip(&self) -> Duration {
        let is_measured = self.round_trips.len() >= LASTING_ROUNDS as usize;
        self.round_trips.iter().copied().min().filter(|_| is_measured).unwrap_or_default()
    }
}

fn extend_streak(rounds: &mut u32, is_present: bool) {
    *rounds = if is_present { rounds.saturating_add(1) } else { 0 };
}

//! Elections: a member that hears of no leader asks the others whether they do, before it stands.
//!
//! openraft 0.9 does not ask: a member that was paused or cut off would come back with a higher term, and unseat a
//! leader whom all others hear. Its own timer is off; only a member that the leader tells to stand asks nobody.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::{AsyncRuntime, Raft};
use parking_lot::Mutex;
use rand08::Rng;
use tokio::time::Instant;

use crate::group::{LEASE_MS, Metrics};
use crate::network::{Network, node_of};
use crate::runtime::Runtime;
use crate::transport::RoundTrip;
use crate::types::TypeConfig;

/// After so many milliseconds without a leader a member asks the others; chosen anew each time, so that members differ.
const SILENCE_MS: std::ops::Range<u64> = 350..LEASE_MS;
/// Where others still hear of a leader they are asked again after so many.
const AGAIN_MS: std::ops::Range<u64> = 100..250;
/// A candidate that met a longer log stands again after so many, when that member has had its turn.
const BEHIND_MS: std::ops::Range<u64> = 3 * LEASE_MS..4 * LEASE_MS;

/// What a member knows of the leader's signs of life.
#[derive(Debug)]
pub(crate) struct Elections {
    state: Mutex<State>,
    pub(crate) round_trip: RoundTrip,
}

#[derive(Debug)]
struct State {
    /// When a leader was heard last.
    heard: Option<Instant>,
    /// When the member stands, unless it hears of a leader.
    due: Instant,
    /// Whether it keeps still.
    is_still: bool,
    /// How many images it takes now: the leader is silent until they are there.
    images: usize,
}

fn after(ms: std::ops::Range<u64>, round_trip: RoundTrip) -> Instant {
    let ms = round_trip.stretch_ms(Runtime::thread_rng().gen_range(ms));
    Instant::now() + Duration::from_millis(ms)
}

impl Elections {
    pub(crate) fn new(round_trip: RoundTrip) -> Self {
        let due = after(SILENCE_MS, round_trip);
        let state = Mutex::new(State { heard: None, due, is_still: false, images: 0 });
        Self { state, round_trip }
    }

    /// Notes a sign of life of a leader.
    pub(crate) fn note_leader(&self) {
        let mut state = self.state.lock();
        state.heard = Some(Instant::now());
        state.due = after(SILENCE_MS, self.round_trip);
    }

    /// Notes a granted vote: the candidate gets a whole election timeout to win and say so.
    pub(crate) fn note_vote(&self) {
        self.wait_on(SILENCE_MS);
    }

    /// Notes that a voter has a longer log than this candidate. Each new term of a candidate that
    /// cannot win would end the election of one that can.
    pub(crate) fn note_longer_log(&self) {
        self.wait_on(BEHIND_MS);
    }

    /// Keeps the member from standing, or lets it again.
    pub(crate) fn quiesce(&self, still: bool) {
        self.state.lock().is_still = still;
    }

    /// Notes that an image is taken from now on, or no more.
    pub(crate) fn take_image(&self, begins: bool) {
        let mut state = self.state.lock();
        state.images = if begins { state.images + 1 } else { state.images.saturating_sub(1) };
        state.due = after(SILENCE_MS, self.round_trip);
    }

    /// Returns whether the member knows of a leader that is alive.
    pub(crate) fn hears_leader(&self, metrics: &Metrics) -> bool {
        let lease_ms = self.round_trip.stretch_ms(LEASE_MS);
        if metrics.state.is_leader() {
            return metrics.millis_since_quorum_ack.is_some_and(|ms| ms < lease_ms);
        }
        let heard = self.state.lock().heard;
        heard.is_some_and(|heard| heard.elapsed() < Duration::from_millis(lease_ms))
    }

    fn wait_on(&self, ms: std::ops::Range<u64>) {
        self.state.lock().due = after(ms, self.round_trip);
    }

    /// Stands for election whenever a leader is missed.
    pub(crate) async fn watch(&self, raft: Raft<TypeConfig>, member: u64, network: Network) {
        loop {
            let (due, is_held) = {
                let state = self.state.lock();
                (state.due, state.is_still || state.images > 0)
            };
            if Instant::now() < due {
                tokio::time::sleep_until(due).await;
                continue;
            }
            let metrics = raft.metrics().borrow().clone();
            if metrics.running_state.is_err() {
                return;
            }
            let votes = metrics.membership_config.voter_ids().any(|voter| voter == member);
            if is_held || !votes || metrics.state.is_leader() {
                self.wait_on(SILENCE_MS);
                continue;
            }
            let may_stand = nobody_hears(&metrics, member, &network).await;
            // A leader or a candidate has spoken while the others were asked.
            if self.state.lock().due != due {
                continue;
            }
            if may_stand {
                self.wait_on(SILENCE_MS);
                if let Err(error) = raft.trigger().elect().await {
                    tracing::debug!(%error, "a member stands for no election any more");
                    return;
                }
            } else {
                self.wait_on(AGAIN_MS);
            }
        }
    }
}

/// Asks the other voters; returns once a majority, this member with it, hears of no leader, or cannot.
async fn nobody_hears(metrics: &Metrics, member: u64, network: &Network) -> bool {
    let membership = metrics.membership_config.membership();
    let mut silent = BTreeSet::from([member]);
    let agrees = |silent: &BTreeSet<u64>| {
        // Each half of a change of members counts by itself.
        membership
            .get_joint_config()
            .iter()
            .all(|half| half.iter().filter(|voter| silent.contains(voter)).count() * 2 > half.len())
    };
    let others = membership.voter_ids().filter(|voter| *voter != member);
    let mut asked: FuturesUnordered<_> = others
        .filter_map(|voter| Some((node_of(membership.get_node(&voter)?)?, voter)))
        .map(|target| async move { (target.1, network.hears_leader(target).await) })
        .collect();
    while !agrees(&silent) {
        match asked.next().await {
            Some((voter, Some(false))) => drop(silent.insert(voter)),
            Some(_) => {}
            None => return false,
        }
    }
    true
}

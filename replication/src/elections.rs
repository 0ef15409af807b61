//! Elections: a member that hears of no leader asks the others whether they do, before it stands.
//!
//! openraft 0.9 does not ask: a member that was paused or cut off would come back with a higher term, and unseat a
//! leader whom all others hear. Its own timer is off; only a member that the leader tells to stand asks nobody.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::{AsyncRuntime, Raft};
use parking_lot::Mutex;
use rand08::Rng;
use tokio::time::Instant;

use crate::error::{Error, Result};
use crate::group::{LEASE_MS, Metrics};
use crate::messages::{Message, Reply};
use crate::network::Network;
use crate::restoration::Restoration;
use crate::runtime::Runtime;
use crate::transport::RoundTrip;
use crate::types::{TypeConfig, Vote};
use crate::vitals::Vitals;
use crate::votes::{is_majority, other_voters, position, position_request};

/// After so many milliseconds without a leader a member asks the others; chosen anew each time, so that members differ.
const SILENCE_MS: std::ops::Range<u64> = 350..LEASE_MS;
/// Where others still hear of a leader they are asked again after so many.
const AGAIN_MS: std::ops::Range<u64> = 100..250;
/// A candidate that met a longer log stands again after so many, when that member has had its turn.
const BEHIND_MS: std::ops::Range<u64> = 3 * LEASE_MS..4 * LEASE_MS;
/// A member on a node that is unfit to lead stands this much later, so only if no other can win.
const UNFIT_DELAY: Duration = Duration::from_secs(3);
/// How often a member that waits beyond its silence looks at the measurements again.
const DELAY_POLL: Duration = Duration::from_millis(100);
/// How long a near and fast voter may take to answer a canvass.
const CANVASS_TIMEOUT: Duration = Duration::from_secs(2);

/// What a member knows of the leader's signs of life.
#[derive(Debug)]
pub(crate) struct Elections {
    state: Mutex<State>,
    pub(crate) round_trip: RoundTrip,
    vitals: Arc<Vitals>,
    pub(crate) restoration: Restoration,
}

/// The votes that a member has collected before it stands.
#[derive(Debug)]
struct Canvass {
    request: VoteRequest<u64>,
    grants: BTreeMap<u64, VoteResponse<u64>>,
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
    /// The vote that it is asking for.
    canvassing: Option<Vote>,
    canvass: Option<Canvass>,
}

fn after(ms: std::ops::Range<u64>, round_trip: RoundTrip) -> Instant {
    let ms = round_trip.stretch_ms(Runtime::thread_rng().gen_range(ms));
    Instant::now() + Duration::from_millis(ms)
}

impl Elections {
    pub(crate) fn new(round_trip: RoundTrip, vitals: Arc<Vitals>) -> Self {
        let due = after(SILENCE_MS, round_trip);
        let state = Mutex::new(State {
            heard: None,
            due,
            is_still: false,
            images: 0,
            canvassing: None,
            canvass: None,
        });
        Self { state, round_trip, vitals, restoration: Restoration::default() }
    }

    pub(crate) fn slack(&self) -> Duration {
        self.vitals.slack()
    }

    /// Lengthens a timeout for the distance in the settings, and for what is measured beyond it.
    pub(crate) fn stretch(&self, timeout: Duration) -> Duration {
        self.round_trip.stretch(timeout) + self.slack()
    }

    /// Refuses a message that openraft must not see, because it does not know why to refuse it.
    pub(crate) fn admit(&self, message: &Message) -> Result<()> {
        // Like a candidate. Two members that canvass at once would otherwise both give way.
        if let Message::Vote(request) = message
            && *request != position_request()
            && self.state.lock().canvassing.is_some_and(|own| request.vote < own)
        {
            return Err(Error::NotReady("the member asks for votes itself".to_owned()));
        }
        self.restoration.admit(message)
    }

    /// Returns the answer of a voter that has granted this very request in a canvass.
    pub(crate) fn take_grant(
        &self,
        voter: u64,
        request: &VoteRequest<u64>,
    ) -> Option<VoteResponse<u64>> {
        let mut state = self.state.lock();
        state.canvass.as_mut().filter(|canvass| canvass.request == *request)?.grants.remove(&voter)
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
        // An election would be in vain.
        if self.restoration.is_asking() {
            return true;
        }
        let lease_ms = self.stretch(Duration::from_millis(LEASE_MS)).as_millis() as u64;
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
        // A slow election takes long, so the members must differ by more too.
        let mut spread = None;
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
            let slack = self.slack();
            let factor = *spread.get_or_insert_with(|| Runtime::thread_rng().gen_range(1.0..1.5));
            let handicap =
                if self.vitals.is_unfit_to_lead() { UNFIT_DELAY } else { Duration::ZERO };
            let delay = (slack.mul_f64(factor) + handicap).saturating_sub(due.elapsed());
            if !delay.is_zero() {
                tokio::time::sleep(delay.min(DELAY_POLL)).await;
                continue;
            }
            spread = None;
            let may_stand = nobody_hears(&metrics, member, &network).await;
            // A leader or a candidate has spoken while the others were asked.
            if self.state.lock().due != due {
                continue;
            }
            if may_stand {
                // The last election may have failed because its votes came too late.
                let is_slow = !slack.is_zero() || metrics.state.is_candidate();
                let is_outrun = is_slow && !self.canvass(&raft, &metrics, &network).await;
                self.wait_on(SILENCE_MS);
                if is_outrun {
                    continue;
                }
                if let Err(error) = raft.trigger().elect().await {
                    tracing::debug!(%error, "a member stands for no election any more");
                    return;
                }
            } else {
                self.wait_on(AGAIN_MS);
            }
        }
    }

    /// Collects the votes that openraft will ask for, because it gives them only a fixed time. To
    /// the voters this is the election itself. Returns false if another member was quicker.
    async fn canvass(&self, raft: &Raft<TypeConfig>, metrics: &Metrics, network: &Network) -> bool {
        // The metrics lag while openraft waits for its log: the last election may have succeeded.
        let current = position(raft).await.ok().filter(|now| now.vote == metrics.vote);
        let Some(before) = current else { return false };
        let vote = Vote::new(before.vote.leader_id.term + 1, metrics.id);
        let request = VoteRequest { vote, last_log_id: before.last_log_id };
        let (message, patience) = (&Message::Vote(request.clone()), self.stretch(CANVASS_TIMEOUT));
        let mut answers = FuturesUnordered::new();
        for target in other_voters(&metrics.membership_config, metrics.id) {
            answers.push(async move { (target.1, network.ask(target, message, patience).await) });
        }
        self.state.lock().canvassing = Some(vote);
        let (mut grants, mut voters) = (BTreeMap::new(), BTreeSet::from([metrics.id]));
        while !is_majority(&metrics.membership_config, &voters) {
            match answers.next().await {
                Some((voter, Ok(Reply::Vote(answer)))) if answer.vote_granted => {
                    voters.insert(voter);
                    grants.insert(voter, answer);
                }
                Some((_, Err(_))) => {}
                // After a refusal it stands all the same, so that openraft learns the reason.
                Some((_, Ok(_))) | None => break,
            }
        }
        let is_unchanged = position(raft).await.is_ok_and(|now| now.vote == before.vote);
        let mut state = self.state.lock();
        (state.canvassing, state.canvass) = (None, Some(Canvass { request, grants }));
        is_unchanged
    }
}

/// Asks the other voters; returns once a majority, this member with it, hears of no leader, or cannot.
async fn nobody_hears(metrics: &Metrics, member: u64, network: &Network) -> bool {
    let mut silent = BTreeSet::from([member]);
    let mut asked: FuturesUnordered<_> = other_voters(&metrics.membership_config, member)
        .into_iter()
        .map(|target| async move { (target.1, network.hears_leader(target).await) })
        .collect();
    while !is_majority(&metrics.membership_config, &silent) {
        match asked.next().await {
            Some((voter, Some(false))) => drop(silent.insert(voter)),
            Some(_) => {}
            None => return false,
        }
    }
    true
}

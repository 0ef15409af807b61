//! Elections: a member that hears of no leader asks the others whether they do, before it stands.
//!
//! Without this pre-vote, a member that was paused or cut off would come back with a higher term,
//! and unseat a leader that all others hear. openraft's timer and pre-vote are off, because their
//! times are fixed. These follow the measured speed of the node.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::Instant as _;
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell};
use tokio::time::{Instant, timeout_at};

use crate::error::{Error, Result};
use crate::machine::Raft;
use crate::network::Network;
use crate::restoration::Restoration;
use crate::transport::RoundTrip;
use crate::types::{Metrics, Vote};
use crate::vitals::Vitals;
use crate::votes::{adopt, is_majority, next_term, other_voters};

/// For so many milliseconds after a leader's message, a member objects to elections.
const LEASE_MS: u64 = 550;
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
/// How long a near and fast voter may take to answer a candidate.
pub(crate) const VOTE_TIMEOUT: Duration = Duration::from_secs(2);

/// What a member knows of the leader's signs of life.
#[derive(Debug)]
pub(crate) struct Elections {
    state: Mutex<State>,
    pub(crate) round_trip: RoundTrip,
    vitals: Arc<Vitals>,
    pub(crate) restoration: Restoration,
    /// The term in which the only member of a group will lead, once it has something to write.
    deferred_term: OnceLock<u64>,
    deferred_election: OnceCell<()>,
    transfer_ended: Notify,
}

#[derive(Debug)]
struct State {
    /// When a leader was heard last.
    heard: Option<Instant>,
    /// When the member stands, unless it hears of a leader.
    due: Instant,
    /// Whether it keeps still.
    is_still: bool,
    /// How many images it takes now.
    images: usize,
    /// How many images it has begun to take.
    images_begun: u64,
    /// Until when a candidate that nobody has refused waits for slow voters.
    votes_due: Option<Instant>,
    /// The vote of the last lead whose heir has had its time.
    transferred: Option<Vote>,
    /// For each follower, when this member sent the last shared heartbeat that it has confirmed.
    confirmations: BTreeMap<u64, Instant>,
}

/// Draws from the keys of the standard library, which a simulation seeds.
fn random(range: std::ops::Range<u64>) -> u64 {
    range.start + RandomState::new().hash_one(()) % (range.end - range.start)
}

fn after(ms: std::ops::Range<u64>, round_trip: RoundTrip) -> Instant {
    let ms = round_trip.stretch_ms(random(ms));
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
            images_begun: 0,
            votes_due: None,
            transferred: None,
            confirmations: BTreeMap::new(),
        });
        Self {
            state,
            round_trip,
            vitals,
            restoration: Restoration::default(),
            deferred_term: OnceLock::new(),
            deferred_election: OnceCell::new(),
            transfer_ended: Notify::new(),
        }
    }

    pub(crate) fn slack(&self) -> Duration {
        self.vitals.slack()
    }

    /// Lengthens a timeout for the distance in the settings, and for what is measured beyond it.
    pub(crate) fn stretch(&self, timeout: Duration) -> Duration {
        self.round_trip.stretch(timeout) + self.slack()
    }

    /// Lets the only member of a group, which has applied its whole log, count as the leader of the
    /// next term. It can thus be opened and read without a write to the disk.
    pub(crate) fn defer(&self, metrics: &Metrics) {
        self.deferred_term.get_or_init(|| metrics.current_term + 1);
    }

    /// Returns whether the member leads without having been elected yet.
    pub(crate) fn is_deferred(&self, metrics: &Metrics) -> bool {
        let term_before = metrics.current_term.saturating_sub(metrics.state.is_candidate().into());
        self.deferred_term.get().is_some_and(|term| term_before < *term)
            && metrics.current_leader.is_none()
            && metrics.running_state.is_ok()
    }

    pub(crate) fn leads(&self, metrics: &Metrics) -> bool {
        metrics.state.is_leader() || self.is_deferred(metrics)
    }

    pub(crate) fn term(&self, metrics: &Metrics) -> u64 {
        let deferred = self.deferred_term.get().filter(|_| self.is_deferred(metrics));
        deferred.copied().unwrap_or(metrics.current_term)
    }

    /// Holds the election that was deferred, if there is one.
    pub(crate) async fn hold_deferred(&self, raft: &Raft) {
        if !self.is_deferred(&raft.metrics().borrow()) {
            return;
        }
        if self.deferred_election.get_or_try_init(|| stand(raft)).await.is_ok() {
            raft.metrics().until(|metrics| !self.is_deferred(metrics)).await;
        }
    }

    /// Makes the member take its lead back, if the heir has not taken it.
    pub(crate) fn end_transfer(&self, vote: Vote) {
        let mut state = self.state.lock();
        if state.transferred < Some(vote) {
            state.transferred = Some(vote);
            self.transfer_ended.notify_one();
        }
    }

    /// Notes that a voter has refused this candidate.
    pub(crate) fn note_refusal(&self) {
        self.state.lock().votes_due = None;
    }

    /// Returns a number that changes with each image, unless the member is taking one now.
    pub(crate) fn images_taken(&self) -> Option<u64> {
        let state = self.state.lock();
        (state.images == 0).then_some(state.images_begun)
    }

    /// Notes a sign of life of a leader.
    pub(crate) fn note_leader(&self) {
        let mut state = self.state.lock();
        state.heard = Some(Instant::now());
        state.due = after(SILENCE_MS, self.round_trip);
    }

    /// Notes that this member still leads, which spares its timer a check.
    pub(crate) fn note_quiet_lead(&self) {
        self.wait_on(SILENCE_MS);
    }

    /// Notes that a follower has confirmed a shared heartbeat of this member.
    pub(crate) fn note_confirmation(&self, follower: u64, sent_at: Instant) {
        let mut state = self.state.lock();
        let last = state.confirmations.entry(follower).or_insert(sent_at);
        *last = sent_at.max(*last);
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
        state.images_begun += u64::from(begins);
        state.images = if begins { state.images + 1 } else { state.images.saturating_sub(1) };
        state.due = after(SILENCE_MS, self.round_trip);
    }

    /// Returns whether the member knows of a leader that is alive.
    pub(crate) fn hears_leader(&self, metrics: &Metrics) -> bool {
        // An election would be in vain.
        if self.restoration.is_asking() {
            return true;
        }
        let lease = self.stretch(Duration::from_millis(LEASE_MS));
        if metrics.state.is_leader() {
            let mut state = self.state.lock();
            state.confirmations.retain(|_, sent_at| sent_at.elapsed() < lease);
            let confirming = state.confirmations.keys().copied().chain([metrics.id]).collect();
            return is_majority(&metrics.membership_config, &confirming)
                || metrics
                    .last_quorum_acked
                    .is_some_and(|time| time.into_inner().elapsed() < lease);
        }
        let heard = self.state.lock().heard;
        heard.is_some_and(|heard| heard.elapsed() < lease)
    }

    fn wait_on(&self, ms: std::ops::Range<u64>) {
        self.state.lock().due = after(ms, self.round_trip);
    }

    /// Stands for election whenever a leader is missed, until the member stops.
    pub(crate) async fn watch(&self, raft: &Raft, network: &Network) -> Result<()> {
        // A slow election takes long, so the members must differ by more too.
        let mut spread_percent = None;
        loop {
            let (due, is_held, votes_due) = {
                let state = self.state.lock();
                (state.due, state.is_still || state.images > 0, state.votes_due)
            };
            if Instant::now() < due {
                let check_at = network.heartbeats.next_check(due);
                if timeout_at(check_at, self.transfer_ended.notified()).await.is_ok() {
                    self.take_lead_back(raft).await?;
                }
                continue;
            }
            let metrics = raft.metrics().borrow().clone();
            metrics.running_state.as_ref().map_err(Error::stopped)?;
            let votes = metrics.membership_config.voter_ids().any(|voter| voter == metrics.id);
            let awaits_votes = metrics.state.is_candidate() && votes_due > Some(Instant::now());
            if is_held || !votes || awaits_votes || self.leads(&metrics) {
                self.wait_on(SILENCE_MS);
                continue;
            }
            let slack = self.slack();
            let percent = *spread_percent.get_or_insert_with(|| random(100..150) as u32);
            let handicap =
                if self.vitals.is_unfit_to_lead() { UNFIT_DELAY } else { Duration::ZERO };
            let delay = (slack * percent / 100 + handicap).saturating_sub(due.elapsed());
            if !delay.is_zero() {
                tokio::time::sleep(delay.min(DELAY_POLL)).await;
                continue;
            }
            spread_percent = None;
            self.stand_if_nobody_hears(raft, &metrics, network).await?;
        }
    }

    pub(crate) async fn stand_if_nobody_hears(
        &self,
        raft: &Raft,
        metrics: &Metrics,
        network: &Network,
    ) -> Result<()> {
        let due = self.state.lock().due;
        let may_stand = nobody_hears(metrics, metrics.id, network).await;
        // The metrics lag while openraft stores a vote, so the member may have just granted one.
        let vote = raft.with_raft_state(|state| *state.vote_ref()).await.map_err(Error::stopped)?;
        // A leader or a candidate has spoken while the others were asked.
        if self.state.lock().due != due {
            return Ok(());
        }
        if !may_stand || vote.leader_id != metrics.vote.leader_id {
            self.wait_on(AGAIN_MS);
            return Ok(());
        }
        // The last election may have failed because its votes came too late.
        let is_slow = !self.slack().is_zero() || metrics.state.is_candidate();
        self.state.lock().votes_due = is_slow.then(|| Instant::now() + self.stretch(VOTE_TIMEOUT));
        self.wait_on(SILENCE_MS);
        stand(raft).await
    }

    /// A leader that has begun a transfer writes nothing more in its term, so it needs a new one.
    async fn take_lead_back(&self, raft: &Raft) -> Result<()> {
        let vote = raft.with_raft_state(|state| *state.vote_ref()).await.map_err(Error::stopped)?;
        if self.state.lock().transferred != Some(vote) {
            return Ok(());
        }
        adopt(raft, next_term(&vote)).await?;
        self.wait_on(SILENCE_MS);
        stand(raft).await
    }
}

/// Starts an election at once.
pub(crate) async fn stand(raft: &Raft) -> Result<()> {
    let with_pre_vote = false;
    raft.trigger().elect(with_pre_vote).await.map_err(Error::stopped)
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

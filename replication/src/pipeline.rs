//! Several appends under way to one distant member.
//!
//! openraft 0.9 sends a member one message at a time, so an entry waits for the answer to the entry
//! or heartbeat before it. A pipeline sends each small entry as soon as it is durable on the leader,
//! and answers openraft's later request from what the member has confirmed. It handles success only:
//! after anything else it is dropped, and the request goes by way of `transfer`.
//! See docs/decisions/0017-transfers-outlive-the-call.md.

use std::sync::{Arc, Weak};
use std::time::Duration;

use model::NodeId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::codec::decode_entry;
use crate::log::LogStore;
use crate::messages::{AppendRequest, AppendResponse};
use crate::network::{Network, has_gap};
use crate::transfer::{self, APPEND_TIMEOUT, bytes_of};
use crate::transport::RoundTrip;
use crate::types::{Entry, LogId, Vote};

/// Larger appends are limited by bandwidth, and travel one at a time.
const APPEND_BYTES_MAX: usize = 256 << 10;
const MESSAGES_MAX: usize = 64;
/// A member is distant if none of its answers came sooner. For near ones, larger entries save more.
const DISTANT_FROM: Duration = Duration::from_millis(15);
/// The first answers of a member include the time to connect and to open it.
const SAMPLES_MIN: u32 = 4;
/// How long an append waits for one that it has overtaken.
const REORDER_TIMEOUT: Duration = Duration::from_millis(100);
/// The proposer begins so many entries in one round trip.
pub(crate) const ENTRIES_PER_ROUND_TRIP: u32 = 8;

type ReadEntries = dyn Fn(u64, u64) -> Option<Vec<Entry>> + Send + Sync;

/// The end of a member's log, as its pipelines and its proposer share it.
pub(crate) struct LogTail {
    read: Box<ReadEntries>,
    durable: Arc<DurableSignal>,
    /// The round trip to a distant member, if there is one.
    round_trip: Mutex<Option<Duration>>,
}

/// Unlike a `watch`, it wakes its waiters in a fixed order, so that a seed replays a simulation.
#[derive(Default)]
struct DurableSignal {
    end: Mutex<DurableEnd>,
    moved: Notify,
}

#[derive(Clone, Copy, Default)]
struct DurableEnd {
    last: Option<LogId>,
    last_large: Option<LogId>,
}

impl std::fmt::Debug for LogTail {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogTail").finish_non_exhaustive()
    }
}

impl LogTail {
    pub(crate) fn new(store: impl LogStore) -> Arc<Self> {
        // openraft reads the same entries, and reports a failure.
        let read = move |start, end| {
            let entries = store.read(start, end, APPEND_BYTES_MAX).ok()?;
            entries.iter().map(|entry| decode_entry(entry).ok()).collect()
        };
        let durable = Arc::default();
        Arc::new(Self { read: Box::new(read), durable, round_trip: Mutex::default() })
    }

    /// Returns what to call once these entries are durable. They must not be sent earlier: a leader
    /// that restarts keeps its term, and would give their ids to other entries.
    pub(crate) fn publisher(&self, entries: &[Entry]) -> impl FnOnce() + use<> {
        let last = entries.last().map(|entry| entry.log_id);
        let large = last.filter(|_| bytes_of(entries) >= APPEND_BYTES_MAX);
        let durable = Arc::clone(&self.durable);
        move || {
            let mut end = durable.end.lock();
            *end = DurableEnd { last: last.or(end.last), last_large: large.or(end.last_large) };
            drop(end);
            durable.moved.notify_waiters();
        }
    }

    /// Lets an append that has overtaken its predecessor wait for it. A refusal would cost a round trip.
    pub(crate) async fn wait_for_predecessor(tail: &Weak<Self>, request: &AppendRequest) {
        let Some(after) = request.prev_log_id.filter(|_| !request.entries.is_empty()) else {
            return;
        };
        let Some(durable) = tail.upgrade().map(|tail| Arc::clone(&tail.durable)) else { return };
        let is_shortly_before = |last: LogId| {
            last.leader_id == request.vote.leader_id
                && (1..MESSAGES_MAX as u64).contains(&after.index.saturating_sub(last.index))
        };
        let deadline = Instant::now() + REORDER_TIMEOUT;
        loop {
            let moved = durable.moved.notified();
            let last = durable.end.lock().last;
            if !last.is_some_and(is_shortly_before) || timeout_at(deadline, moved).await.is_err() {
                return;
            }
        }
    }

    /// Returns how soon another entry may follow one of this size that is not committed yet.
    pub(crate) fn pause_after(&self, entry_bytes: usize) -> Option<Duration> {
        let round_trip = self.round_trip.lock().filter(|_| entry_bytes < APPEND_BYTES_MAX)?;
        Some(round_trip / ENTRIES_PER_ROUND_TRIP)
    }
}

/// How far away a member is.
pub(crate) struct Distance {
    /// Whether the settings say that nodes are distant.
    is_declared: bool,
    shortest: Duration,
    samples: u32,
    tail: Weak<LogTail>,
}

impl Distance {
    pub(crate) fn new(declared: RoundTrip, tail: Weak<LogTail>) -> Self {
        Self { is_declared: declared != RoundTrip::NEAR, shortest: Duration::MAX, samples: 0, tail }
    }

    /// Notes how long an answer took.
    pub(crate) fn note(&mut self, round_trip: Duration) {
        let was_long = self.is_long();
        self.shortest = self.shortest.min(round_trip);
        self.samples = self.samples.saturating_add(1);
        if (was_long || self.is_long())
            && let Some(tail) = self.tail.upgrade()
        {
            *tail.round_trip.lock() = self.is_long().then_some(self.shortest.max(DISTANT_FROM));
        }
    }

    /// Even a declared distance needs its samples, because they pace the proposer.
    fn is_long(&self) -> bool {
        self.samples >= SAMPLES_MIN && (self.is_declared || self.shortest >= DISTANT_FROM)
    }
}

/// The messages under way to one member. Dropping it cancels them.
pub(crate) struct Pipeline {
    network: Network,
    target: (NodeId, u64),
    vote: Vote,
    tail: Arc<LogTail>,
    sent: LogId,
    /// The member has said that it holds the leader's log up to here, durably.
    confirmed: LogId,
    answers: JoinSet<Option<Confirmation>>,
}

struct Confirmation {
    matched: LogId,
    round_trip: Duration,
}

impl Pipeline {
    /// Starts after an entry that the member has just confirmed, if the member is distant.
    pub(crate) fn start(
        network: &Network,
        target: (NodeId, u64),
        vote: Vote,
        confirmed: LogId,
        distance: &Distance,
    ) -> Option<Self> {
        let tail = distance.is_long().then(|| distance.tail.upgrade())??;
        Some(Self {
            network: network.clone(),
            target,
            vote,
            tail,
            sent: confirmed,
            confirmed,
            answers: JoinSet::new(),
        })
    }

    /// Answers a request of openraft, and sends newer entries meanwhile. `None` ends the pipeline.
    pub(crate) async fn answer(
        &mut self,
        request: &AppendRequest,
        distance: &mut Distance,
    ) -> Option<AppendResponse> {
        let after = request.prev_log_id.filter(|after| *after <= self.confirmed)?;
        let is_small = bytes_of(&request.entries) < APPEND_BYTES_MAX;
        if request.vote != self.vote || !is_small || !distance.is_long() {
            return None;
        }
        while let Some(answer) = self.answers.try_join_next() {
            self.confirm(&answer.ok()??, distance);
        }
        // Each request has a message, because the member learns from it what is committed.
        if !self.send_new_entries(request.leader_commit)? {
            self.send(self.confirmed, Vec::new(), request.leader_commit)?;
        }
        let mut is_heard = false;
        let durable = Arc::clone(&self.tail.durable);
        loop {
            let moved = durable.moved.notified();
            self.send_new_entries(request.leader_commit)?;
            match request.entries.last() {
                Some(last) if self.confirmed > after => {
                    let matched = self.confirmed.min(last.log_id);
                    return Some(AppendResponse::PartialSuccess(Some(matched)));
                }
                // openraft asks for the new entries only after its heartbeat.
                None if is_heard || self.sent > after => return Some(AppendResponse::Success),
                _ => {}
            }
            tokio::select! {
                biased;
                answer = self.answers.join_next() => {
                    self.confirm(&answer?.ok()??, distance);
                    is_heard = true;
                }
                () = moved => {}
            }
        }
    }

    fn confirm(&mut self, confirmation: &Confirmation, distance: &mut Distance) {
        self.confirmed = self.confirmed.max(confirmation.matched);
        distance.note(confirmation.round_trip);
    }

    /// Returns whether there were any.
    fn send_new_entries(&mut self, committed: Option<LogId>) -> Option<bool> {
        let end = *self.tail.durable.end.lock();
        let Some(last) = end.last.filter(|last| *last > self.sent) else { return Some(false) };
        if end.last_large > Some(self.sent) || last.index <= self.sent.index {
            return None;
        }
        let entries = (self.tail.read)(self.sent.index + 1, last.index + 1)?;
        // A newer leader may have overwritten the log. Entries of this term are this leader's own.
        if entries.iter().any(|entry| entry.log_id.leader_id != self.vote.leader_id) {
            return None;
        }
        let after = std::mem::replace(&mut self.sent, entries.last()?.log_id);
        self.send(after, entries, committed).map(|()| true)
    }

    fn send(&mut self, after: LogId, entries: Vec<Entry>, committed: Option<LogId>) -> Option<()> {
        let matched = entries.last().map_or(after, |entry| entry.log_id);
        let (vote, prev_log_id) = (self.vote, Some(after));
        let request = AppendRequest { vote, prev_log_id, entries, leader_commit: committed };
        if has_gap(&request) || self.answers.len() >= MESSAGES_MAX {
            return None;
        }
        let (network, target, begun) = (self.network.clone(), self.target, Instant::now());
        self.answers.spawn(async move {
            let answer = transfer::append(&network, target, request, APPEND_TIMEOUT).await;
            let confirmation = Confirmation { matched, round_trip: begun.elapsed() };
            matches!(answer, Ok(AppendResponse::Success)).then_some(confirmation)
        });
        Some(())
    }
}

//! openraft's stream of appends to one member, sent as calls of the transport.
//!
//! A near member gets its next entries once it has confirmed the last ones, so that a slow one gets
//! larger batches. A distant member has several small appends under way, which may overtake each
//! other. See docs/decisions/0017-large-entries-and-distant-members.md.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, Fuse, FuturesOrdered};
use futures::{Stream, StreamExt};
use model::NodeId;
use openraft::raft::{AppendError, AppendResult};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout, timeout_at};

use crate::machine::Raft;
use crate::messages::{AppendRequest, AppendResponse};
use crate::network::{APPEND_TIMEOUT, Network, unexpected_reply};
use crate::transport::{CallError, RoundTrip, transfer_time};
use crate::types::{LogId, TypeConfig, bytes_of};

/// Larger appends are limited by bandwidth, so nothing follows them before their answer.
const APPEND_BYTES_MAX: usize = 256 << 10;
const MESSAGES_MAX: usize = 64;
/// So many appends may share the slowest link. One that is given up starts from its first byte again.
const SHARING_MAX: u32 = 16;
/// A member is distant if none of its answers came sooner. For near ones, larger entries save more.
const DISTANT_FROM: Duration = Duration::from_millis(15);
/// The first answers of a member include the time to connect and to open it.
const SAMPLES_MIN: u32 = 4;
/// How long an append waits for one that it has overtaken.
const REORDER_TIMEOUT: Duration = Duration::from_millis(100);
/// How long a busy leader's notice of a commit waits for the next entries.
const COMMIT_NOTICE_DELAY: Duration = Duration::from_millis(1);
/// After a notice has waited in vain, none waits for so long. The writer may itself be waiting for the followers.
const COMMIT_NOTICE_BACKOFF: Duration = Duration::from_millis(50);
/// The proposer begins so many entries in one round trip.
pub(crate) const ENTRIES_PER_ROUND_TRIP: u32 = 8;

type Outcome = Result<AppendResult<TypeConfig>, CallError>;

/// The distances of the members to which this one has a link.
#[derive(Debug, Default)]
pub(crate) struct Distances(Mutex<BTreeMap<u64, Weak<Mutex<Distance>>>>);

/// How far away a member is.
#[derive(Debug)]
pub(crate) struct Distance {
    /// Whether the settings say that nodes are distant.
    is_declared: bool,
    shortest: Duration,
    samples: u32,
}

/// The way to one member.
pub(crate) struct Peer {
    pub(crate) network: Network,
    pub(crate) target: (NodeId, u64),
    pub(crate) distance: Arc<Mutex<Distance>>,
}

/// The appends under way to one member. Dropping it cancels them.
struct Pipeline<'a> {
    peer: &'a Peer,
    requests: Fuse<BoxStream<'static, AppendRequest>>,
    /// `None` is the answer to an append that has overtaken its predecessor.
    answers: FuturesOrdered<BoxFuture<'a, Option<Outcome>>>,
    /// So many answers must come before the next request is taken.
    awaited_count: usize,
}

/// openraft's requests to one member, without the needless notices of commits.
///
/// openraft follows each commit with an append without entries. The next entries carry the commit
/// index too, so while they come promptly, leaving the notices out saves half of the messages.
/// openraft matches answers to requests by log id, and does not count them.
struct NoticeFilter {
    requests: Fuse<BoxStream<'static, AppendRequest>>,
    /// When the last request arrived, if it was a notice.
    notice_time: Option<Instant>,
    /// Whether entries have followed the last notice within the delay. Only then does a notice wait,
    /// so that an occasional write, and the heartbeat that is a stream's only request, never do.
    is_busy: bool,
    /// The end of the backoff.
    not_busy_until: Instant,
}

impl Distances {
    /// Returns the distance that all links to a member share.
    pub(crate) fn share(&self, member: u64, declared: RoundTrip) -> Arc<Mutex<Distance>> {
        let mut by_member = self.0.lock();
        by_member.retain(|_, distance| distance.strong_count() > 0);
        let distance = by_member.get(&member).and_then(Weak::upgrade).unwrap_or_else(|| {
            let is_declared = declared != RoundTrip::NEAR;
            Arc::new(Mutex::new(Distance { is_declared, shortest: Duration::MAX, samples: 0 }))
        });
        by_member.insert(member, Arc::downgrade(&distance));
        distance
    }

    /// Returns how soon another entry may follow one of this size that is not committed yet.
    pub(crate) fn pause_after(&self, entry_bytes: usize) -> Option<Duration> {
        let by_member = self.0.lock();
        let round_trips =
            by_member.values().filter_map(|distance| distance.upgrade()?.lock().long_round_trip());
        Some(round_trips.max().filter(|_| entry_bytes < APPEND_BYTES_MAX)? / ENTRIES_PER_ROUND_TRIP)
    }
}

impl Distance {
    fn note(&mut self, round_trip: Duration) {
        self.shortest = self.shortest.min(round_trip);
        self.samples = self.samples.saturating_add(1);
    }

    /// Even a declared distance needs its samples, because they pace the proposer.
    fn long_round_trip(&self) -> Option<Duration> {
        let is_long = self.is_declared || self.shortest >= DISTANT_FROM;
        (is_long && self.samples >= SAMPLES_MIN).then_some(self.shortest.max(DISTANT_FROM))
    }
}

impl Peer {
    /// Sends the requests, and yields their outcomes in order. If the stream ends early, openraft
    /// starts another after the last confirmed entry.
    pub(crate) fn append_all(
        &self,
        requests: BoxStream<'static, AppendRequest>,
    ) -> impl Stream<Item = Outcome> + Send {
        let requests = NoticeFilter::new(requests).into_stream().fuse();
        let answers = FuturesOrdered::new();
        stream::unfold(
            Pipeline { peer: self, requests, answers, awaited_count: 0 },
            Pipeline::advance,
        )
    }

    pub(crate) async fn append(&self, request: AppendRequest) -> Outcome {
        let (after, last, begun) = (request.prev_log_id, request.last_log_id(), Instant::now());
        let travel = SHARING_MAX * transfer_time(bytes_of(&request.entries));
        let patience = APPEND_TIMEOUT + self.network.vitals.slack() + travel;
        let response = self.network.append(self.target, request, patience).await?;
        self.distance.lock().note(begun.elapsed());
        match (response, after) {
            (AppendResponse::Success, _) => Ok(Ok(last)),
            (AppendResponse::HigherVote(vote), _) => Ok(Err(AppendError::HigherVote(vote))),
            (AppendResponse::Conflict, Some(log_id)) => {
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            // No release gives these answers.
            (AppendResponse::Conflict | AppendResponse::PartialSuccess(_), _) => {
                Err(unexpected_reply())
            }
        }
    }
}

impl NoticeFilter {
    fn new(requests: BoxStream<'static, AppendRequest>) -> Self {
        let requests = requests.fuse();
        Self { requests, notice_time: None, is_busy: false, not_busy_until: Instant::now() }
    }

    fn into_stream(self) -> BoxStream<'static, AppendRequest> {
        stream::unfold(self, Self::advance).boxed()
    }

    async fn advance(mut self) -> Option<(AppendRequest, Self)> {
        let mut request = self.requests.next().await?;
        let now = Instant::now();
        while self.is_busy && request.entries.is_empty() {
            let next = timeout_at(now + COMMIT_NOTICE_DELAY, self.requests.next()).await;
            match next {
                Ok(Some(next)) => request = next,
                Ok(None) | Err(_) => {
                    self.is_busy = false;
                    self.not_busy_until = now + COMMIT_NOTICE_BACKOFF;
                }
            }
        }
        if request.entries.is_empty() {
            self.notice_time = Some(now);
        } else if let Some(notice_time) = self.notice_time.take() {
            self.is_busy = now - notice_time < COMMIT_NOTICE_DELAY && now >= self.not_busy_until;
        }
        Some((request, self))
    }
}

impl Pipeline<'_> {
    async fn advance(mut self) -> Option<(Outcome, Self)> {
        loop {
            let has_room = self.awaited_count == 0 && self.answers.len() < MESSAGES_MAX;
            tokio::select! {
                biased;
                Some(answer) = self.answers.next() => {
                    self.awaited_count = self.awaited_count.saturating_sub(1);
                    return Some((answer?, self));
                }
                Some(request) = self.requests.next(), if has_room => self.send(request),
                else => return None,
            }
        }
    }

    fn send(&mut self, request: AppendRequest) {
        let (peer, may_overtake) = (self.peer, !self.answers.is_empty());
        let is_near = peer.distance.lock().long_round_trip().is_none();
        if !request.entries.is_empty()
            && (is_near || bytes_of(&request.entries) >= APPEND_BYTES_MAX)
        {
            self.awaited_count = self.answers.len() + 1;
        }
        self.answers.push_back(Box::pin(async move {
            match peer.append(request).await {
                // openraft would conclude that the member has lost the entries before.
                Ok(Err(AppendError::Conflict { .. })) if may_overtake => None,
                outcome => Some(outcome),
            }
        }));
    }
}

/// Lets an append that has overtaken its predecessor wait for it. A refusal would cost a round trip.
pub(crate) async fn wait_for_predecessor(raft: &Raft, request: &AppendRequest) {
    let Some(after) = request.prev_log_id else { return };
    let is_shortly_before = |last: LogId| {
        last.leader_id == request.vote.leader_id
            && (1..MESSAGES_MAX as u64).contains(&after.index.saturating_sub(last.index))
    };
    let arrived = raft.data_metrics().until(|log| !log.last_log.is_some_and(is_shortly_before));
    if timeout(REORDER_TIMEOUT, arrived).await.is_err() {
        tracing::debug!(%after, "the entry before an append has not arrived");
    }
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry;

    use super::*;
    use crate::types::{Entry, LeaderId, Vote};

    /// Filters requests with so many entries each, after which the leader is idle. Returns the
    /// numbers of entries in the first `count` requests that are sent.
    async fn sent(is_busy: bool, entry_counts: &[u64], count: usize) -> Vec<usize> {
        let entry = |index| Entry::new_blank(LogId::new(LeaderId { term: 1, node_id: 1 }, index));
        let request = |entry_count: &u64| AppendRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: None,
            entries: (0..*entry_count).map(entry).collect(),
            leader_commit: None,
        };
        let requests: Vec<AppendRequest> = entry_counts.iter().map(request).collect();
        let requests = stream::iter(requests).chain(stream::pending()).boxed();
        let filter = NoticeFilter { is_busy, ..NoticeFilter::new(requests) };
        filter.into_stream().take(count).map(|request| request.entries.len()).collect().await
    }

    #[tokio::test]
    async fn a_busy_leader_sends_only_the_notice_that_no_entries_follow() {
        assert_eq!(sent(true, &[0, 1, 0, 0, 2, 0], 3).await, [1, 2, 0]);
    }

    #[tokio::test]
    async fn a_leader_that_is_not_busy_sends_each_notice() {
        assert_eq!(sent(false, &[1, 0, 0, 2], 4).await, [1, 0, 0, 2]);
    }
}

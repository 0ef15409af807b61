//! Appends that take longer than openraft waits for them.
//!
//! openraft 0.9 cancels an append after one heartbeat interval and sends it again, so a large entry
//! would never cross a slow link. Here the request outlives that call. Until it is answered, each call
//! sends a heartbeat instead and reports its result as a partial success, upon which openraft asks
//! again at once. See docs/decisions/0017-transfers-outlive-the-call.md.

use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use model::NodeId;
use openraft::raft::AppendEntriesResponse;
use tokio::time::{sleep, timeout};

use crate::messages::{AppendRequest, AppendResponse, Message, Reply};
use crate::network::{Network, unexpected_reply};
use crate::transport::{CallError, transfer_time};
use crate::types::{Entry, LogId, Vote};

/// From this size on, writing an entry to a log may take longer than followers wait for a heartbeat.
pub(crate) const LARGE_BYTES: usize = 2 << 20;
/// How long an append may take, apart from the time for its bytes.
pub(crate) const APPEND_TIMEOUT: Duration = Duration::from_secs(2);
/// So many transfers may share the slowest link. One that is given up starts from its first byte again.
const SHARING_MAX: u32 = 16;
/// The pause between heartbeats during a transfer, and between announcements of the leader.
const HEARTBEAT_PAUSE: Duration = Duration::from_millis(80);

type Appended = Result<AppendResponse, CallError>;

/// An append with entries that has been sent and not answered yet. Dropping it cancels it.
pub(crate) struct Transfer {
    vote: Vote,
    after: Option<LogId>,
    last: Option<LogId>,
    answer: BoxFuture<'static, Appended>,
    is_slow: bool,
}

impl Transfer {
    pub(crate) fn begin(network: &Network, target: (NodeId, u64), request: AppendRequest) -> Self {
        let (vote, after) = (request.vote, request.prev_log_id);
        let last = request.entries.last().map(|entry| entry.log_id);
        let (network, bytes) = (network.clone(), bytes_of(&request.entries));
        let answer = async move {
            let sent = append(
                &network,
                target,
                request,
                APPEND_TIMEOUT + network.vitals.slack() + SHARING_MAX * transfer_time(bytes),
            );
            if bytes < LARGE_BYTES {
                return sent.await;
            }
            let announced =
                announce(&network, target, vote, bytes).then(|()| std::future::pending());
            tokio::select! { answer = sent => answer, never = announced => never }
        };
        Self { vote, after, last, answer: answer.boxed(), is_slow: false }
    }

    /// Returns whether the entries under way are the first ones of a request.
    pub(crate) fn serves(&self, request: &AppendRequest) -> bool {
        (self.vote, self.after) == (request.vote, request.prev_log_id)
            && request.entries.iter().any(|entry| Some(entry.log_id) == self.last)
    }

    /// Waits for the answer for about one round trip. Returns what to tell openraft, and whether the
    /// transfer is over.
    pub(crate) async fn progress(
        &mut self,
        network: &Network,
        target: (NodeId, u64),
        leader_commit: Option<LogId>,
    ) -> (Appended, bool) {
        let (vote, prev_log_id, last) = (self.vote, self.after, self.last);
        let delay = if self.is_slow { Duration::ZERO } else { HEARTBEAT_PAUSE };
        self.is_slow = true;
        let heartbeat = async {
            let pause = sleep(HEARTBEAT_PAUSE);
            sleep(delay).await;
            let request = AppendRequest { vote, prev_log_id, entries: Vec::new(), leader_commit };
            let answer = append(network, target, request, APPEND_TIMEOUT).await;
            pause.await;
            // openraft has no word for a member that holds nothing yet: it gives up this call instead.
            if prev_log_id.is_none() && matches!(answer, Ok(AppendEntriesResponse::Success)) {
                std::future::pending::<()>().await;
            }
            answer
        };
        let (answer, matched, is_over) = tokio::select! {
            biased;
            answer = &mut self.answer => (answer, last, true),
            answer = heartbeat => (answer, prev_log_id, false),
        };
        match answer {
            Ok(AppendEntriesResponse::Success) => {
                (Ok(AppendEntriesResponse::PartialSuccess(matched)), is_over)
            }
            other => (other, true),
        }
    }
}

pub(crate) fn bytes_of(entries: &[Entry]) -> usize {
    let bytes = |entry: &Entry| match &entry.payload {
        openraft::EntryPayload::Normal(commands) => commands.bytes(),
        openraft::EntryPayload::Blank | openraft::EntryPayload::Membership(_) => 0,
    };
    entries.iter().map(bytes).sum()
}

pub(crate) async fn append(
    network: &Network,
    target: (NodeId, u64),
    request: AppendRequest,
    patience: Duration,
) -> Appended {
    match network.ask(target, &Message::Append(request), patience).await? {
        Reply::Append(response) => Ok(response),
        _ => Err(unexpected_reply()),
    }
}

/// Keeps a member from standing for election while an entry of this size is written. openraft neither
/// sends nor takes heartbeats while it waits for its log. Ends if the member does not answer, and in
/// any case after the time that such an entry may take, so that a stuck leader is still replaced.
pub(crate) async fn announce(network: &Network, target: (NodeId, u64), vote: Vote, bytes: usize) {
    let announcements = async {
        while network.ask(target, &Message::Leads(vote), APPEND_TIMEOUT).await.is_ok() {
            sleep(HEARTBEAT_PAUSE).await;
        }
    };
    if timeout(transfer_time(bytes), announcements).await.is_err() {
        tracing::warn!(bytes, node = %target.0, "a large entry takes too long");
    }
}

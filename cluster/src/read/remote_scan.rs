//! A scan of a vnode on another node: pinned there when the query is planned, read when it runs.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use futures::StreamExt;
use model::{NodeId, TimeRange};
use parking_lot::Mutex;
use replication::transport::Answers;
use tokio::runtime::Handle;
use tskv::{Ends, ExactCounts, ScanCounts, Seek, SeenCommits, StateRequest, TopTimes};

use crate::error::{Error, Result};
use crate::read::messages::{PinnedScan, ReadRequest, ScanInfo, StateReport};
use crate::read::wire_batch::{Decoder, Message, decode_few};
use crate::rpc::{Peers, not_answered};

/// How long it may take to let go of a scan.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A scan under way on another node, or a part of it. A clone begins anew.
pub struct RemoteScan {
    pinned: Arc<Pinned>,
    part: usize,
    parts: usize,
    seek: Option<Arc<Seek>>,
    states: Option<StateRequest>,
    times: Option<TimeRange>,
    top_times: Option<TopTimes>,
    /// How many batches of [`Pinned::sent`] it has yielded.
    yielded: usize,
    /// Locked by nobody: it is there so that scans can be shared before they run.
    rows: Option<Mutex<Rows>>,
    read: ScanCounts,
}

/// Lets go of the scan on the other node when the last part of it is dropped.
struct Pinned {
    peers: Peers,
    node: NodeId,
    info: ScanInfo,
    /// All rows, if they came with the answer to the opening.
    sent: Option<(Vec<RecordBatch>, ScanCounts)>,
    runtime: Handle,
}

struct Rows {
    answers: Answers,
    decoder: Decoder,
    ready: VecDeque<RecordBatch>,
}

impl Drop for Pinned {
    fn drop(&mut self) {
        let (peers, node) = (self.peers.clone(), self.node);
        let close = ReadRequest::CloseScan { scan: self.info.scan };
        self.runtime.spawn(async move {
            if let Err(error) = peers.ask(node, &close, &[], CLOSE_TIMEOUT).await {
                tracing::debug!(%error, "a scan of another node ends by itself later");
            }
        });
    }
}

impl std::fmt::Debug for RemoteScan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RemoteScan").field("node", &self.pinned.node).finish_non_exhaustive()
    }
}

impl Clone for RemoteScan {
    fn clone(&self) -> Self {
        self.part_of(self.part, self.parts)
    }
}

impl RemoteScan {
    pub(crate) fn new(peers: Peers, node: NodeId, info: ScanInfo, rows: &Bytes) -> Self {
        let (read, sent) = (info.counts, decode_few(rows));
        let pinned = Arc::new(Pinned { peers, node, info, sent, runtime: Handle::current() });
        Self {
            pinned,
            part: 0,
            parts: 1,
            seek: None,
            states: None,
            times: None,
            top_times: None,
            yielded: 0,
            rows: None,
            read,
        }
    }

    fn part_of(&self, part: usize, parts: usize) -> Self {
        let (pinned, seek) = (Arc::clone(&self.pinned), self.seek.clone());
        let (states, read) = (self.states.clone(), self.pinned.info.counts);
        Self { pinned, part, parts, seek, states, yielded: 0, rows: None, read, ..*self }
    }

    /// Returns the node that reads.
    pub(crate) fn node(&self) -> NodeId {
        self.pinned.node
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.pinned.peers
    }

    /// Returns what that node knows the scan by. It is pinned as long as this is kept.
    pub(crate) fn pinned(&self) -> PinnedScan {
        PinnedScan {
            scan: self.pinned.info.scan,
            part: self.part,
            parts: self.parts,
            last_rows: self.is_of_last_rows(),
            seek: self.seek.as_deref().cloned(),
            states: self.states.clone(),
            times: self.times,
            top_times: self.top_times,
        }
    }

    fn is_of_last_rows(&self) -> bool {
        self.seek.as_deref() == Some(&Ends::LAST_ROW.into())
    }

    /// Returns whether its rows are here already. Other seeks than that of the last rows may yield more.
    pub(crate) fn has_arrived(&self) -> bool {
        let is_whole = self.parts == 1 && self.times.is_none() && self.states.is_none();
        self.pinned.sent.is_some() && is_whole && !self.is_of_last_rows()
    }

    pub(crate) fn times_held(&self) -> TimeRange {
        self.times.unwrap_or(self.pinned.info.times)
    }

    pub(crate) fn narrow(&mut self, times: TimeRange) {
        self.times = Some(self.times_held().intersect(&times));
    }

    pub(crate) fn only_top_times(&mut self, wanted: TopTimes) {
        self.top_times = Some(wanted);
    }

    /// Starts from the estimate of its node, and takes the rows to lie evenly over their times.
    pub(crate) fn rows_expected(&self) -> Option<usize> {
        let info = &self.pinned.info;
        let all = self.states.is_none().then_some(info.states.rows)?;
        let sought = self.seek.as_ref().and_then(|seek| seek.rows_expected(info.counts.series));
        let length = |times: TimeRange| (times.max as f64 - times.min as f64 + 1.0).max(0.0);
        let share = self.times.map_or(1.0, |part| length(part) / length(info.times).max(1.0));
        Some(sought.unwrap_or((all as f64 * share) as usize).div_ceil(self.parts))
    }

    pub(crate) fn split(&self, parts: usize) -> Vec<Self> {
        let parts = parts.clamp(1, self.pinned.info.counts.series.max(1));
        (0..parts).map(|part| self.part_of(part, parts)).collect()
    }

    pub(crate) fn seen_commits(&self) -> SeenCommits {
        self.pinned.info.commits
    }

    pub(crate) fn position(&self) -> tskv::Position {
        *self.pinned.info.position
    }

    pub(crate) fn is_ordered(&self) -> bool {
        self.pinned.info.ordered
    }

    pub(crate) fn exact(&self) -> Option<ExactCounts> {
        self.pinned.info.exact.clone()
    }

    pub(crate) fn seek(&mut self, seek: Arc<Seek>) {
        self.seek = Some(seek);
    }

    pub(crate) fn state_report(&self) -> &StateReport {
        &self.pinned.info.states
    }

    pub(crate) fn only_states(mut self, request: &StateRequest) -> Self {
        self.states = Some(request.clone());
        self
    }

    pub(crate) fn rows_about(&self) -> usize {
        self.pinned.info.rows_about
    }

    pub(crate) fn counts(&self) -> ScanCounts {
        self.read
    }

    /// Returns the next rows; `None` at the end. Blocks on the network, unless it [has arrived](Self::has_arrived).
    pub(crate) fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        if let Some((batches, counts)) = self.pinned.sent.as_ref().filter(|_| self.has_arrived()) {
            let batch = batches.get(self.yielded).cloned();
            (self.yielded, self.read) = (self.yielded + 1, *counts);
            return Ok(batch);
        }
        let runtime = self.pinned.runtime.clone();
        runtime.block_on(self.next())
    }

    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        if self.rows.is_none() {
            let answers = self.pinned.peers.read(self.pinned.node, &self.pinned()).await;
            let answers = answers.map_err(|error| not_answered(&error))?;
            let (decoder, ready) = (Decoder::default(), VecDeque::new());
            self.rows = Some(Mutex::new(Rows { answers, decoder, ready }));
        }
        let Some(rows) = self.rows.as_mut().map(Mutex::get_mut) else { return Ok(None) };
        loop {
            if let Some(batch) = rows.ready.pop_front() {
                return Ok(Some(batch));
            }
            // A stream that ends without saying so broke off: its rows are not all.
            let broken = || Error::internal("the rows of another node broke off");
            let message = rows.answers.next().await.ok_or_else(broken)?;
            match rows.decoder.message(&message.map_err(|error| not_answered(&error))?)? {
                Message::Batches(batches) => rows.ready.extend(batches),
                Message::End(counts) => {
                    self.read = counts;
                    return Ok(None);
                }
            }
        }
    }
}

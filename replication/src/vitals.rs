//! The measured speed of a node's logs and links, which lengthens the deadlines of its groups.
//!
//! openraft neither sends nor answers anything while it stores a vote, and an election takes
//! several fsyncs in a row. Fixed deadlines would therefore depose every leader on slow disks.
//! A node allows only for its own disk, so that one slow node does not delay its own replacement.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The latency of the disk is the median of so many writes.
const SAMPLES: usize = 5;
/// A larger write measures bandwidth instead of latency.
const SAMPLE_BYTES_MAX: usize = 256 << 10;
/// The fixed deadlines allow for a write of this length.
const WRITE_ALLOWED: Duration = Duration::from_millis(50);
/// A candidate writes its vote. Then its voters write it twice, and an entry.
const STEPS_OF_ELECTION: u32 = 4;
/// No deadline grows by more.
const SLACK_MAX: Duration = Duration::from_secs(8);

/// The measurements that all groups of a node share.
#[derive(Debug, Default)]
pub struct Vitals(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    next_write: u64,
    /// When each unfinished write began.
    pending: BTreeMap<u64, Instant>,
    samples: VecDeque<Duration>,
    sampled_at: Option<Instant>,
    excess_round_trip: Duration,
    is_unfit_to_lead: bool,
}

/// Measures a write to a log until it is dropped.
pub(crate) struct WriteTimer {
    vitals: Arc<Vitals>,
    number: u64,
    is_sample: bool,
}

impl Vitals {
    /// Returns how long a small write takes to become durable, if one has ended within `age_max`.
    pub fn write_latency(&self, age_max: Duration) -> Option<Duration> {
        let state = self.0.lock();
        state.sampled_at.filter(|time| time.elapsed() <= age_max).map(|_| state.median())
    }

    /// Returns the age of the oldest write that is not durable yet.
    pub fn pending_write_age(&self) -> Duration {
        self.0.lock().pending_age()
    }

    /// Records by how much round trips exceed the one in the settings.
    pub fn set_excess_round_trip(&self, excess: Duration) {
        self.0.lock().excess_round_trip = excess;
    }

    /// Makes the members on this node let others stand for election first, or ends that.
    pub fn set_unfit_to_lead(&self, is_unfit: bool) {
        self.0.lock().is_unfit_to_lead = is_unfit;
    }

    /// Returns the time to add to a deadline. It is zero while disk and links are fast.
    pub fn slack(&self) -> Duration {
        let state = self.0.lock();
        let disk = state.median().max(state.pending_age()).saturating_sub(WRITE_ALLOWED);
        ((disk + state.excess_round_trip) * STEPS_OF_ELECTION).min(SLACK_MAX)
    }

    pub(crate) fn is_unfit_to_lead(&self) -> bool {
        self.0.lock().is_unfit_to_lead
    }

    pub(crate) fn time_write(self: &Arc<Self>, bytes: usize) -> WriteTimer {
        let mut state = self.0.lock();
        let number = state.next_write;
        state.next_write += 1;
        state.pending.insert(number, Instant::now());
        WriteTimer { vitals: Arc::clone(self), number, is_sample: bytes <= SAMPLE_BYTES_MAX }
    }
}

impl State {
    fn median(&self) -> Duration {
        let mut sorted: [Duration; SAMPLES] =
            std::array::from_fn(|index| self.samples.get(index).copied().unwrap_or_default());
        sorted.sort_unstable();
        sorted[SAMPLES / 2]
    }

    fn pending_age(&self) -> Duration {
        self.pending.values().next().map_or(Duration::ZERO, Instant::elapsed)
    }
}

impl Drop for WriteTimer {
    fn drop(&mut self) {
        let mut state = self.vitals.0.lock();
        if let Some(begun) = state.pending.remove(&self.number).filter(|_| self.is_sample) {
            state.samples.truncate(SAMPLES - 1);
            state.samples.push_front(begun.elapsed());
            state.sampled_at = Some(Instant::now());
        }
    }
}

//! Measures the processor time of a thread's work, with few system calls.
//!
//! Brief work is measured by the wall clock, which needs none.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

/// Work that takes longer may have waited. This also bounds the error of a measurement.
const BRIEF: Duration = Duration::from_micros(200);

thread_local! {
    /// The last reading of the thread's processor time, and when it was taken.
    static READING: Cell<Option<(Duration, Instant)>> = const { Cell::new(None) };
}

#[derive(Debug)]
pub(super) struct Stopwatch {
    began: Instant,
    cpu_time: Duration,
}

impl Stopwatch {
    pub(super) fn start() -> Self {
        let now = Instant::now();
        let recent = READING.get().filter(|(_, at)| now.saturating_duration_since(*at) < BRIEF);
        let reading = recent.unwrap_or_else(|| (heap::thread_cpu_time(), now));
        READING.set(Some(reading));
        Self { began: now, cpu_time: reading.0 }
    }

    /// Returns the nanoseconds since the start or the last lap.
    pub(super) fn lap_ns(&mut self) -> u64 {
        let before = std::mem::replace(self, Self::start());
        let elapsed = self.began.saturating_duration_since(before.began);
        let used = match elapsed < BRIEF {
            true => elapsed,
            false => elapsed.min(self.cpu_time.saturating_sub(before.cpu_time)),
        };
        u64::try_from(used.as_nanos()).unwrap_or(0)
    }
}

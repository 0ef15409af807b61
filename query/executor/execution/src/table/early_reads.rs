//! The rows that a run reads before its operators are chosen, and what EXPLAIN does about them.
//!
//! A run begins with its key queries, its index lookups and its probes, because their results decide
//! which series are opened and which side of a join is small. EXPLAIN starts no run, so it does without.
//! Invariant: rows that are computed from a plan whose early reads were barred are only ever shown.

use std::sync::Arc;
use std::time::Duration;

use datafusion::execution::config::SessionConfig;
use parking_lot::Mutex;
use tokio::time::Instant;

/// An extension of the session's configuration, which only EXPLAIN has.
#[derive(Debug)]
pub enum EarlyReads {
    /// The plan goes by estimates.
    Barred,
    /// Their time is told apart from that of planning.
    Timed(Mutex<Duration>),
}

impl EarlyReads {
    /// Returns those of an EXPLAIN with or without ANALYZE.
    pub fn of_explain(analyzes: bool) -> Arc<Self> {
        Arc::new(if analyzes { Self::Timed(Mutex::default()) } else { Self::Barred })
    }

    /// Returns whether a query is planned without being run.
    pub fn are_barred(config: &SessionConfig) -> bool {
        matches!(config.get_extension().as_deref(), Some(Self::Barred))
    }

    /// Starts to count the time of a read, until the result is dropped.
    pub fn start(config: &SessionConfig) -> Option<EarlyRead> {
        Some(EarlyRead { all: config.get_extension()?, began: Instant::now() })
    }

    /// Returns how long they have taken.
    pub fn time(&self) -> Duration {
        match self {
            Self::Barred => Duration::ZERO,
            Self::Timed(time) => *time.lock(),
        }
    }
}

/// A read that is being timed.
#[derive(Debug)]
pub struct EarlyRead {
    all: Arc<EarlyReads>,
    began: Instant,
}

impl Drop for EarlyRead {
    fn drop(&mut self) {
        if let EarlyReads::Timed(time) = self.all.as_ref() {
            *time.lock() += self.began.elapsed();
        }
    }
}

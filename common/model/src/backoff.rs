//! The pauses between the attempts of something that fails: they double up to a limit, with jitter.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

/// Gives the pause before each further attempt.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    failures: u32,
}

impl Backoff {
    /// Starts with pauses of up to `first`, and never exceeds `longest`.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, failures: 0 }
    }

    /// Returns how many pauses it has given since its start or its last reset.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// Returns the next pause. It lies in the upper half of its limit, so that callers who failed together part.
    pub fn next_pause(&mut self) -> Duration {
        let limit =
            self.first.saturating_mul(2_u32.saturating_pow(self.failures)).min(self.longest);
        self.failures = self.failures.saturating_add(1);
        let random = RandomState::new().hash_one(self.failures) as u32;
        limit.mul_f64(0.5 + f64::from(random) / f64::from(u32::MAX) / 2.0)
    }

    /// Returns to the shortest pause.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit_and_start_again_after_a_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(10));
        for limit in [2, 4, 8].into_iter().chain([10; 100]).map(Duration::from_secs) {
            assert!((limit / 2..=limit).contains(&backoff.next_pause()), "{limit:?}");
        }
        backoff.reset();
        assert!(backoff.next_pause() <= Duration::from_secs(2));
    }
}

//! Classifies the step between two readings of a counter.
//!
//! Invariant: the class of a step depends only on its two ends. So runs end at the same *breaks*
//! wherever windows or files cut a series, and `detours` and `doubts` need only the ends of runs.

use serde::{Deserialize, Serialize};

use crate::curve::Reading;
use crate::run::{Quantity, Rule, Run, shorter_way};

/// A rise to more than this multiple of a reading may be the return from a dip.
const LEAP_FACTOR: f64 = 2.0;
/// Without a largest rate, a fall by more than this share of a reading is a break.
const FALL_SHARE: f64 = 0.01;

/// The most that a counter gains within a length of time.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rate {
    pub amount: f64,
    /// That length, in the unit of the readings' time.
    pub ticks: f64,
}

/// What has happened to a counter between two readings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepKind {
    /// It has counted on, or has jittered.
    Usual,
    /// It has begun again at 0.
    Reset,
    /// The readings are too far apart for one meter, so the step counts nothing.
    Exchange,
}

impl Rate {
    /// A shorter step may still gain the whole amount, because meters count in whole units, and
    /// gateways stamp readings late.
    #[inline]
    fn allows(self, gain: f64, from: Reading, to: Reading) -> bool {
        gain.abs() <= self.amount
            || (gain > 0.0 && gain * self.ticks <= self.amount * from.distance(to.time))
    }
}

impl Rule {
    /// Returns what one meter would gain in a step: less than 0 for jitter, and for a signed meter
    /// the size of its change.
    #[inline]
    pub(crate) fn gain(&self, from: Reading, to: Reading) -> f64 {
        let change = to.value - from.value;
        match self.quantity {
            Quantity::Change { wraps_at } => shorter_way(change, wraps_at).abs(),
            Quantity::Gain { wraps_at, .. } if self.quantity.is_reset(from, to) => {
                to.value.max(0.0) + wraps_at.map_or(0.0, |size| (size - from.value).max(0.0))
            }
            Quantity::Gain { .. } | Quantity::Area(_) => change,
        }
    }

    #[inline]
    pub(crate) fn kind(&self, from: Reading, to: Reading) -> StepKind {
        match self.max_rate {
            Some(rate) if !rate.allows(self.gain(from, to), from, to) => StepKind::Exchange,
            _ if self.quantity.is_reset(from, to) => StepKind::Reset,
            _ => StepKind::Usual,
        }
    }

    /// Returns whether a step may lead to a bad reading, or back from one.
    #[inline]
    pub(crate) fn is_break(&self, from: Reading, to: Reading) -> bool {
        let is_counter = matches!(self.quantity, Quantity::Gain { .. });
        // Gateways send -1 too.
        let is_leap =
            to.value > LEAP_FACTOR * from.value.abs() || (from.value < 0.0 && to.value >= 0.0);
        (is_counter && is_leap)
            || match self.max_rate {
                Some(_) => self.kind(from, to) != StepKind::Usual,
                None => is_counter && from.value - to.value > FALL_SHARE * from.value.abs(),
            }
    }

    /// Adds the step to the next reading, which may be a break.
    pub(crate) fn step(&self, run: &mut Run, next: Reading) {
        if self.kind(run.last, next) == StepKind::Exchange {
            (run.mark, run.last) = (Some(next.value), next);
        } else {
            self.quantity.step(run, next);
        }
    }
}

//! Consecutive readings of one series, folded into a few numbers.
//!
//! Invariant: folding is associative, so no result depends on where windows or files cut a series.

use serde::{Deserialize, Serialize};

use crate::curve::{Method, Reading};
use crate::steps::Rate;

/// What is added up over the steps of a series.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Quantity {
    /// The area below the curve.
    Area(Method),
    /// What a counter gains above its highest value since its last reset. A fall by `tolerance`
    /// of its value or more is a reset.
    Gain { tolerance: f64, wraps_at: Option<f64> },
    /// What a meter gains or loses. Around a register that wraps it takes the shorter way.
    Change { wraps_at: Option<f64> },
}

/// How the readings of a series are folded.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rule {
    pub quantity: Quantity,
    /// A longer step is a *gap*, and counts nothing.
    pub max_gap: Option<u64>,
    /// A counter that moves faster has a bad reading, or was exchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_rate: Option<Rate>,
}

/// Readings without a gap between them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Run {
    pub first: Reading,
    pub last: Reading,
    /// The quantity. That of a counter counts only from its first reset on, because the readings
    /// before the run decide what the rise to `peak` gains.
    pub amount: f64,
    /// A counter's highest value before its first reset or exchange.
    pub peak: f64,
    /// Its highest value since its last reset, if it has had one.
    pub mark: Option<f64>,
}

impl Run {
    pub(crate) fn of(only: Reading) -> Self {
        Self { first: only, last: only, amount: 0.0, peak: only.value, mark: None }
    }

    #[inline]
    fn rise_to(&mut self, value: f64) {
        match &mut self.mark {
            Some(mark) if value > *mark => self.amount += value - std::mem::replace(mark, value),
            None if value > self.peak => self.peak = value,
            _ => {}
        }
    }
}

impl Quantity {
    /// Returns whether a step may depend on more than its own two readings.
    pub fn has_memory(self) -> bool {
        matches!(self, Self::Gain { tolerance, .. } if tolerance > 0.0)
    }

    /// Returns whether a counter falls by its tolerance or more.
    #[inline]
    pub(crate) fn is_reset(self, from: Reading, to: Reading) -> bool {
        let fall = from.value - to.value;
        matches!(self, Self::Gain { tolerance, .. }
            if fall > 0.0 && fall / from.value.abs() >= tolerance)
    }

    /// Adds the step to the next reading.
    #[inline]
    pub(crate) fn step(self, run: &mut Run, next: Reading) {
        let change = next.value - run.last.value;
        match self {
            Self::Area(method) => run.amount += method.area(run.last, next),
            Self::Change { wraps_at } => run.amount += shorter_way(change, wraps_at),
            Self::Gain { wraps_at, .. } if self.is_reset(run.last, next) => {
                run.rise_to(wraps_at.unwrap_or(f64::MIN));
                run.amount += next.value.max(0.0);
                run.mark = Some(next.value);
            }
            Self::Gain { .. } => run.rise_to(next.value),
        }
        run.last = next;
    }

    /// Adds a run that begins with the last reading.
    pub(crate) fn extend(self, run: &mut Run, next: &Run) {
        if let Self::Gain { .. } = self {
            run.rise_to(next.peak);
            run.mark = next.mark.or(run.mark);
        }
        run.amount += next.amount;
        run.last = next.last;
    }
}

/// Returns a change as the shorter way around a register that wraps.
#[inline]
pub(crate) fn shorter_way(change: f64, wraps_at: Option<f64>) -> f64 {
    wraps_at.map_or(change, |size| change - (change / size).round_ties_even() * size)
}

impl Rule {
    #[inline]
    pub(crate) fn is_gap(&self, from: i64, to: i64) -> bool {
        to.abs_diff(from) > self.max_gap.unwrap_or(u64::MAX)
    }
}

//! Lets several copies of a reading take turns at its units, so that threads can share one series.
//!
//! Invariant: all copies cut the same units, because they have the same sources, series and times.

use super::{RowReader, ScanCounts, UNIT_ROWS};

/// Shorter units share the work more evenly, but more row groups then lie in two of them.
const TURN_ROWS: usize = UNIT_ROWS / 2;

/// The place of a reader among those that take turns.
#[derive(Clone, Copy, Debug)]
pub struct Turn {
    /// How many units the others read before its next one; less than `count`.
    pub number: usize,
    /// How many readers there are.
    pub count: usize,
}

impl Turn {
    pub(super) const ALONE: Self = Self { number: 0, count: 1 };

    /// Passes one unit, and returns whether it is this reader's.
    pub(super) fn takes_next(&mut self) -> bool {
        let is_own = self.number == 0;
        self.number = if is_own { self.count } else { self.number } - 1;
        is_own
    }
}

impl RowReader {
    /// Restricts a reading that has not begun to the units of one turn.
    pub(crate) fn take_turn(&mut self, turn: Turn) {
        assert!(turn.number < turn.count && self.turn.count == 1, "one turn of a whole reading");
        (self.turn, self.unit_rows) = (turn, self.unit_rows.min(TURN_ROWS));
        if turn.number > 0 {
            // The first reader counts what all share.
            self.counts = ScanCounts::default();
        }
    }
}

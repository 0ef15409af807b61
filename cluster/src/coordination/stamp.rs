//! The order of what one node sends.

use serde::{Deserialize, Serialize};

/// Orders what one node sends, also across its restarts.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize,
)]
pub(super) struct Stamp {
    /// The catalog gives each start of a node a higher one.
    pub(super) session: u64,
    pub(super) sequence: u64,
}

impl Stamp {
    pub(super) const MAX: Self = Self { session: u64::MAX, sequence: u64::MAX };

    pub(super) fn advance(&mut self) -> Self {
        self.sequence += 1;
        *self
    }
}

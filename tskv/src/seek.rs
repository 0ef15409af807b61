//! Seeks: requests for only the newest or the oldest rows of series.
//!
//! Invariant: a scan that seeks yields at least the requested rows, and may yield any other of its
//! rows. So a reader can give up where seeking costs too much.

use model::{ColumnId, TimeRange};
use serde::{Deserialize, Serialize};

/// The rows at one end of each series.
// FORMAT: docs/formats/rpc.md, v3
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Ends {
    /// Whether they are the newest rows instead of the oldest.
    pub is_backward: bool,
    /// How many rows are needed.
    pub count: u32,
    /// Whether all rows with the time of the last one are needed too.
    pub has_ties: bool,
    /// A field, each of whose values counts as a series of its own.
    pub by: Option<ColumnId>,
}

impl Ends {
    /// One newest row. Row groups store it apart.
    pub const LAST_ROW: Self = Self { is_backward: true, count: 1, has_ties: false, by: None };
}

/// Ranges of time in the series that have some tag values.
// FORMAT: docs/formats/rpc.md, v3
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probes {
    /// The tags that choose the series.
    pub tags: Vec<ColumnId>,
    /// Distinct lists of their values, each with its ranges.
    pub ranges: Vec<(Vec<String>, Vec<TimeRange>)>,
}

/// The rows that are needed of a scan.
// FORMAT: docs/formats/rpc.md, v3
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seek {
    /// What is needed of each range.
    pub ends: Ends,
    /// The ranges. `None` stands for all times of each series.
    pub probes: Option<Probes>,
}

impl Seek {
    /// Returns about how many rows it yields of so many series; `None` if that may be all rows.
    pub fn rows_expected(&self, series: usize) -> Option<usize> {
        (self.ends.by.is_none() && self.probes.is_none()).then(|| series * self.ends.count as usize)
    }
}

impl From<Ends> for Seek {
    fn from(ends: Ends) -> Self {
        Self { ends, probes: None }
    }
}

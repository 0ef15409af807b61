//! The kernel of `row_number`, `rank` and `dense_rank`.

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, UInt64Array};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::physical_expr::window::WindowExpr;

use crate::boundaries::Boundary;
use crate::kernel::{Kernel, window_function};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ranking {
    RowNumber,
    Rank,
    DenseRank,
}

impl Ranking {
    pub(crate) fn of(call: &dyn WindowExpr) -> Option<Self> {
        match window_function(call)?.fun().name() {
            "row_number" => Some(Self::RowNumber),
            "rank" => Some(Self::Rank),
            "dense_rank" => Some(Self::DenseRank),
            _ => None,
        }
    }
}

pub(crate) struct Ranks {
    ranking: Ranking,
    /// The rows of the partition so far, and the rank of the last.
    rows: u64,
    rank: u64,
    results: VecDeque<u64>,
}

impl Ranks {
    pub(crate) fn new(ranking: Ranking) -> Self {
        Self { ranking, rows: 0, rank: 0, results: VecDeque::new() }
    }
}

impl Kernel for Ranks {
    fn needs_peers(&self) -> bool {
        self.ranking != Ranking::RowNumber
    }

    fn push(&mut self, _: &RecordBatch, marks: &[Boundary]) -> Result<()> {
        self.results.extend(marks.iter().map(|mark| {
            self.rows = if *mark == Boundary::Partition { 1 } else { self.rows + 1 };
            self.rank = match (self.ranking, mark) {
                (Ranking::Rank | Ranking::DenseRank, Boundary::None) => self.rank,
                (Ranking::DenseRank, Boundary::Peers) => self.rank + 1,
                _ => self.rows,
            };
            self.rank
        }));
        Ok(())
    }

    fn ready(&self) -> usize {
        self.results.len()
    }

    fn take(&mut self, rows: usize) -> Result<ArrayRef> {
        Ok(Arc::new(UInt64Array::from_iter_values(self.results.drain(..rows))))
    }

    fn size(&self) -> usize {
        self.results.capacity() * size_of::<u64>()
    }
}

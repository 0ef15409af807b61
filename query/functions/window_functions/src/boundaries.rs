//! Finds the rows at which the keys of a sorted stream change, also from one batch to the next.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, make_comparator};
use datafusion::arrow::compute::{SortOptions, partition};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::physical_expr::PhysicalExpr;

use crate::kernel::column;

/// What begins at a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Boundary {
    None,
    /// A group of rows that ORDER BY takes as equal.
    Peers,
    /// A partition, and so a group of peers.
    Partition,
}

/// The keys of PARTITION BY or of ORDER BY, and their values in the last row seen.
#[derive(Debug)]
pub(crate) struct KeyChanges {
    keys: Vec<Arc<dyn PhysicalExpr>>,
    boundary: Boundary,
    last: Option<Vec<ArrayRef>>,
}

impl KeyChanges {
    pub(crate) fn new(keys: Vec<Arc<dyn PhysicalExpr>>, boundary: Boundary) -> Self {
        Self { keys, boundary, last: None }
    }

    /// Marks the rows whose keys differ from those of the row before. The batch has rows.
    pub(crate) fn mark(&mut self, batch: &RecordBatch, marks: &mut [Boundary]) -> Result<()> {
        let keys = self.keys.iter().map(|key| column(key, batch)).collect::<Result<Vec<_>>>()?;
        self.mark_values(&keys, marks)
    }

    /// Does the same for keys that are computed.
    pub(crate) fn mark_values(&mut self, keys: &[ArrayRef], marks: &mut [Boundary]) -> Result<()> {
        let mut is_new = self.last.is_none();
        for (last, key) in self.last.iter().flatten().zip(keys) {
            is_new |= make_comparator(last, key, SortOptions::default())?(0, 0).is_ne();
        }
        if is_new {
            marks[0] = self.boundary;
        }
        if !keys.is_empty() {
            for rows in &partition(keys)?.ranges()[1..] {
                marks[rows.start] = self.boundary;
            }
        }
        self.last = Some(keys.iter().map(|key| key.slice(key.len() - 1, 1)).collect());
        Ok(())
    }
}

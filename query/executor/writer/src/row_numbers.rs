//! The numbers that each row of a statement has taken from sequences.
//!
//! RETURNING is computed once all rows are made. Before each row, its numbers become current again,
//! so that `currval` and `lastval` give what they gave while that row was made.

use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use model::TableId;
use model::points::batch_bytes;
use parking_lot::Mutex;
use values::error::Result;

use crate::Context;
use crate::bound::Subplan;
use crate::projection::check_returned_bytes;

/// The last number of some sequences. The latest comes last.
pub type Numbers = Vec<(TableId, i64)>;

/// The numbers of the rows that were computed one by one, in their order.
#[derive(Debug, Default)]
pub struct RowNumbers(Mutex<Vec<Numbers>>);

impl RowNumbers {
    /// Returns how many rows it has.
    pub fn rows_count(&self) -> usize {
        self.0.lock().len()
    }

    /// Takes over the rows that another run has made.
    pub fn copy_from(&self, other: &Self) {
        let rows = other.0.lock().clone();
        *self.0.lock() = rows;
    }

    /// Follows ON CONFLICT, which makes a row of some of the `proposed_count` rows.
    ///
    /// `sources` has the proposed row of each outcome, first those that DO UPDATE has noted after
    /// the first `noted_count` rows. `order` has these outcomes as RETURNING gets them.
    pub(super) fn rearrange(
        &self,
        proposed_count: usize,
        noted_count: usize,
        sources: &[usize],
        order: &[usize],
    ) {
        let mut proposed = self.0.lock();
        let updated = proposed.split_off(noted_count);
        // With triggers, the proposed rows come in parts.
        if noted_count == proposed_count || (noted_count == 0 && !updated.is_empty()) {
            let of_outcome = |at: &usize| -> Numbers {
                let both = proposed.get(sources[*at]).into_iter().chain(updated.get(*at));
                both.flatten().copied().collect()
            };
            let arranged = order.iter().map(of_outcome).collect();
            *proposed = arranged;
        }
    }

    /// Returns the numbers, if they are those of so many rows.
    pub(super) fn take(&self, rows_count: usize) -> Option<Vec<Numbers>> {
        let all = std::mem::take(&mut *self.0.lock());
        (all.len() == rows_count && rows_count > 0).then_some(all)
    }
}

impl Context<'_> {
    /// Notes a row with the numbers that have changed since `before`, and updates that.
    pub(super) fn note_row(&self, before: &mut Numbers) {
        let taken = self.numbers_since(before);
        self.row_numbers.0.lock().push(taken);
    }

    /// Runs the query of RETURNING for one row after another, each with its own numbers.
    pub(super) async fn returned_by_row(
        &self,
        query: &dyn Subplan,
        inputs: &[RecordBatch],
        numbers: &[Numbers],
        params: &[ScalarValue],
    ) -> Result<RecordBatch> {
        let (mut last, mut parts, mut size_bytes) = (self.host.current_numbers(), Vec::new(), 0);
        for (row, own) in numbers.iter().enumerate() {
            self.host.pause().await?;
            self.host.set_current_numbers(own);
            let mut before = self.host.current_numbers();
            let inputs: Vec<_> = inputs.iter().map(|input| input.slice(row, 1)).collect();
            let part = self.collect(query, &inputs, params).await?;
            size_bytes += batch_bytes(&part);
            check_returned_bytes(size_bytes)?;
            last.extend(self.numbers_since(&mut before));
            parts.push(part);
        }
        self.host.set_current_numbers(&last);
        Ok(concat_batches(parts[0].schema_ref(), &parts)?)
    }

    fn numbers_since(&self, before: &mut Numbers) -> Numbers {
        let now = self.host.current_numbers();
        let taken = now.iter().filter(|number| !before.contains(number)).copied().collect();
        *before = now;
        taken
    }
}

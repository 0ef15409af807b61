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
use crate::bound::{Returning, Subplan};
use crate::projection::check_returned_bytes;

/// The last number of some sequences. The latest comes last.
pub type Numbers = Vec<(TableId, i64)>;

/// The numbers of the rows that were computed one by one, in their order.
#[derive(Debug, Default)]
pub struct RowNumbers(Mutex<Vec<Numbers>>);

/// Carries the numbers of rows through their BEFORE triggers, which may read them, take further
/// ones, or skip a row. The default does nothing.
#[derive(Default)]
pub(super) struct NumberReplay {
    /// The numbers of each row before its triggers; empty if nothing reads numbers.
    proposed: Vec<Numbers>,
    /// All current numbers after the triggers of each row that was kept.
    kept: Vec<Numbers>,
}

impl NumberReplay {
    pub(super) fn is_active(&self) -> bool {
        !self.proposed.is_empty()
    }

    /// Makes the numbers of a row current, before its triggers run.
    pub(super) fn enter(&self, ctx: &Context<'_>, row: usize) {
        if let Some(numbers) = self.proposed.get(row) {
            ctx.host.set_current_numbers(numbers);
        }
    }

    /// Notes the current numbers for the rows that the triggers have made of one.
    pub(super) fn keep(&mut self, ctx: &Context<'_>, rows_count: usize) {
        if self.is_active() {
            self.kept.extend(std::iter::repeat_n(ctx.host.current_numbers(), rows_count));
        }
    }

    /// Hands the numbers of the kept rows to RETURNING.
    pub(super) fn finish(self, ctx: &Context<'_>) {
        if self.is_active() {
            *ctx.row_numbers.0.lock() = self.kept;
        }
    }
}

impl From<Vec<Numbers>> for RowNumbers {
    fn from(rows: Vec<Numbers>) -> Self {
        Self(Mutex::new(rows))
    }
}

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
    /// Takes the noted numbers of the rows that are about to pass their triggers.
    pub(super) fn replay_numbers(
        &self,
        returning: Option<&Returning>,
        rows_count: usize,
    ) -> NumberReplay {
        let are_read = matches!(returning, Some(Returning::Computed { reads_sequence: true, .. }));
        let none_taken = || vec![Numbers::new(); if are_read { rows_count } else { 0 }];
        NumberReplay {
            proposed: self.row_numbers.take(rows_count).unwrap_or_else(none_taken),
            kept: Vec::new(),
        }
    }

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

//! Writes that store each row before they compute the next.
//!
//! In `INSERT INTO t VALUES (next_number()), (next_number())`, the second call of a volatile
//! function sees the first row. Only a statement whose functions may read its table runs so, and
//! [`crate::Host::pin_reads`] hides the rows from its subqueries and its STABLE functions.

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use model::points::batch_bytes;
use values::error::Result;

use crate::{ChangedRows, check_returned_bytes};

/// The result of such a write so far.
#[derive(Default)]
pub struct WrittenRows {
    count: u64,
    returned: Vec<RecordBatch>,
    returned_bytes: usize,
}

impl WrittenRows {
    /// Returns how many rows were written.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Adds the result of further rows.
    ///
    /// # Errors
    /// That of [`check_returned_bytes`].
    pub fn add(&mut self, rows: ChangedRows) -> Result<()> {
        self.count += rows.count;
        self.returned_bytes += rows.returned.as_ref().map_or(0, batch_bytes);
        self.returned.extend(rows.returned);
        check_returned_bytes(self.returned_bytes)
    }

    /// Returns the result of the statement. RETURNING has columns only after a call of [`Self::add`].
    ///
    /// # Errors
    /// None: all parts have the same columns.
    pub fn finish(self) -> Result<ChangedRows> {
        let first = self.returned.first();
        let returned = first.map(|first| concat_batches(first.schema_ref(), &self.returned));
        Ok(ChangedRows::new(self.count, returned.transpose()?))
    }
}

/// Returns one row of the columns that have values.
pub(super) fn slice_row(given: &[Option<ArrayRef>], row: usize) -> Vec<Option<ArrayRef>> {
    given.iter().map(|values| Some(values.as_ref()?.slice(row, 1))).collect()
}

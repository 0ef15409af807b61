//! Tells the dropped rows that wait to be downsampled from those that were written after the drop.
//!
//! A *late* row has a *stamp* in the field [`ColumnId::STAMP`]: the number of its table's last drop.
//! Invariant: a row is dropped if and only if a drop with a greater number covers its time.

use std::sync::Arc;

use arrow::array::{AsArray, BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{DataType, Field, Schema, TimestampNanosecondType, UInt64Type};
use meta::DroppedTimes;
use model::schema::time_type;
use model::{ColumnId, TimeRange, ValueType};
use tskv::{Comparison, Number, ScanColumn, ScanRequest, ValueTest};

use super::Scan;
use crate::error::{Error, Result};

/// Chooses one of the two kinds of rows in the hidden chunks of a table.
#[derive(Clone, Debug)]
pub struct Sieve {
    drops: Arc<[DroppedTimes]>,
    keeps_dropped: bool,
}

/// A scan of such rows. It yields no states, and knows nothing without reading.
#[derive(Clone, Debug)]
pub struct SiftedScan {
    pub(super) stored: Scan,
    sieve: Sieve,
}

impl Sieve {
    /// Keeps the rows that were written after these drops.
    pub fn of_late_rows(drops: &[DroppedTimes]) -> Self {
        Self { drops: drops.into(), keeps_dropped: false }
    }

    /// Keeps the others.
    pub fn of_dropped_rows(drops: &[DroppedTimes]) -> Self {
        Self { drops: drops.into(), keeps_dropped: true }
    }

    /// Returns what storage must be asked, so that the sieve can answer a request for some times.
    pub fn request(&self, asked: &ScanRequest, times: TimeRange) -> ScanRequest {
        let mut request = ScanRequest { times, ..asked.clone() };
        request
            .columns
            .extend([ScanColumn::Time, ScanColumn::Field(ColumnId::STAMP, ValueType::U64)]);
        let mut fields = asked.schema.fields().to_vec();
        fields.push(Arc::new(Field::new("?time?", time_type(), false)));
        fields.push(Arc::new(Field::new("?stamp?", DataType::UInt64, true)));
        request.schema = Arc::new(Schema::new(fields));
        if !self.keeps_dropped {
            // Most row groups have no stamp, and are then not read.
            let (comparison, number) = (Comparison::Gt, Number::U64(0));
            request.values.push(ValueTest { column: ColumnId::STAMP, comparison, number });
        }
        request
    }

    /// Makes a scan of [`Self::request`] yield the chosen rows, with the columns that were asked for.
    pub fn apply(&self, stored: Scan) -> Scan {
        Scan::Sifted(Box::new(SiftedScan { stored, sieve: self.clone() }))
    }

    fn sift(&self, batch: &RecordBatch) -> Option<RecordBatch> {
        let count = batch.num_columns().checked_sub(2)?;
        let times = batch.column(count).as_primitive_opt::<TimestampNanosecondType>()?;
        let stamps = batch.column(count + 1).as_primitive_opt::<UInt64Type>()?;
        let is_kept = |(time, stamp): (&i64, Option<u64>)| {
            let covers = |one: &DroppedTimes| Some(one.number) > stamp && one.times.contains(*time);
            Some(self.drops.iter().any(covers) == self.keeps_dropped)
        };
        let kept: BooleanArray = times.values().iter().zip(stamps).map(is_kept).collect();
        filter_record_batch(batch, &kept).ok()?.project(&Vec::from_iter(0..count)).ok()
    }
}

impl SiftedScan {
    pub(super) fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        while let Some(batch) = self.stored.next_batch()? {
            let kept = self.sieve.sift(&batch);
            let kept = kept.ok_or_else(|| Error::internal("a sifted scan has times and stamps"))?;
            if kept.num_rows() > 0 {
                return Ok(Some(kept));
            }
        }
        Ok(None)
    }
}

//! Runs an INSERT whose volatile functions see its earlier rows.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use futures::TryStreamExt;
use values::error::{Error, Result};

use super::InsertRun;
use crate::bound::InsertSource;
use crate::conflict::affected_twice;
use crate::row_by_row::slice_row;
use crate::rows::Writer;
use crate::{ChangedRows, Context, WrittenRows};

/// Completes and writes one row after another.
pub(super) struct RowWriter<'a, 'run> {
    run: &'run InsertRun<'a>,
    params: &'run [ScalarValue],
    writer: Writer<'a>,
    written: WrittenRows,
    /// The keys of the written rows, which ON CONFLICT DO UPDATE must not meet again.
    keys: HashSet<Bytes>,
    pinned_reads: Box<dyn Send + 'a>,
}

impl<'a> InsertRun<'a> {
    /// Asks the source for each row only after the one before is written.
    pub(super) async fn write_row_by_row(
        &self,
        ctx: &'a Context<'a>,
        params: &[ScalarValue],
    ) -> Result<ChangedRows> {
        let mut rows = RowWriter::begin(self, ctx, params).await?;
        match &self.insert.source {
            InsertSource::Values(values) if let Some(order) = &values.row_order => {
                for number in 0..values.rows_count {
                    let given = self.compute_row(ctx, values, order, number, params).await?;
                    rows.write_each(&given, 1).await?;
                }
            }
            InsertSource::Query { subplan, targets, .. } => {
                let mut stream = subplan.open(&[], params).await?;
                // Wrong columns are reported even without rows.
                targets.assign(ctx, self.table, &RecordBatch::new_empty(stream.schema()))?;
                while let Some(batch) = stream.try_next().await? {
                    let given = targets.assign(ctx, self.table, &batch)?;
                    rows.write_each(&given, batch.num_rows()).await?;
                }
            }
            _ => return Err(Error::internal("a source of single rows was expected")),
        }
        rows.finish().await
    }
}

impl<'a, 'run> RowWriter<'a, 'run> {
    pub(super) async fn begin(
        run: &'run InsertRun<'a>,
        ctx: &'a Context<'a>,
        params: &'run [ScalarValue],
    ) -> Result<Self> {
        let pinned_reads = ctx.host.pin_reads();
        run.announce(ctx).await?;
        let writer = Writer::of(ctx, run.table).await?;
        let (written, keys) = Default::default();
        Ok(Self { run, params, writer, written, keys, pinned_reads })
    }

    /// Writes the rows of some columns. Each gets its defaults after the one before is written.
    pub(super) async fn write_each(
        &mut self,
        given: &[Option<ArrayRef>],
        count: usize,
    ) -> Result<()> {
        let ctx = self.writer.ctx;
        for row in 0..count {
            ctx.host.pause().await?;
            let proposed = self.run.complete(ctx, slice_row(given, row), 1).await?;
            Box::pin(self.write(proposed)).await?;
        }
        Ok(())
    }

    async fn write(&mut self, proposed: RecordBatch) -> Result<()> {
        let (ctx, run, table) = (self.writer.ctx, self.run, self.run.table);
        if self.updated_keys(&proposed).await?.iter().any(|key| self.keys.contains(key)) {
            return Err(affected_twice());
        }
        let indexes: Vec<_> = table.unique_indexes().collect();
        ctx.lock_inserted(table, &indexes, &proposed, run.conflict_action()).await?;
        self.writer.renew_snapshot(table).await?;
        let rows = run.write_triggered(ctx, &mut self.writer, proposed, self.params).await?;
        if rows.num_rows() == 0 {
            return Ok(());
        }
        let keys = self.updated_keys(&rows).await?;
        self.keys.extend(keys);
        self.add_result(rows).await
    }

    /// Returns the keys by which DO UPDATE finds rows; none if a trigger may still change them.
    async fn updated_keys(&mut self, row: &RecordBatch) -> Result<Vec<Bytes>> {
        let on_conflict = self.run.on_conflict.as_ref().filter(|on| on.update.is_some());
        let Some(on_conflict) = on_conflict.filter(|_| !self.run.table.has_before_triggers())
        else {
            return Ok(Vec::new());
        };
        let keys = on_conflict.keys(self.writer.ctx, row).await?;
        Ok(keys.iter().filter_map(|keys| keys.unique(0)).cloned().collect())
    }

    async fn add_result(&mut self, rows: RecordBatch) -> Result<()> {
        let count = rows.num_rows() as u64;
        let returned = self.writer.ctx.returned(self.run.returning, &[rows], self.params).await?;
        self.written.add(ChangedRows::new(count, returned))
    }

    /// Checks the foreign keys, and runs the AFTER triggers of the rows.
    pub(super) async fn finish(mut self) -> Result<ChangedRows> {
        if self.written.count() == 0 {
            self.add_result(RecordBatch::new_empty(Arc::clone(&self.run.table.columns))).await?;
        }
        drop(self.pinned_reads);
        self.writer.finish().await?;
        self.written.finish()
    }
}

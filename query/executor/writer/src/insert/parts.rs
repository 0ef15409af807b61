//! The rows of an INSERT in parts, for a caller that appends them to a series table by itself.

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use execution::coalesce::coalesce_batches;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use values::error::Result;

use super::InsertRun;
use super::source::SourceColumns;
use crate::bound::{BoundWrite, InsertSource};
use crate::{Context, Table};

/// Some rows, with their defaults.
pub struct SourcePart {
    /// The values of each column of the table; `None` where it gets none, and has no default.
    pub columns: Vec<Option<ArrayRef>>,
    pub rows_count: usize,
}

/// Reads the source of an INSERT. If that writes row by row, no row is computed before it is asked for.
pub struct SourceParts<'a> {
    ctx: &'a Context<'a>,
    write: &'a BoundWrite,
    table: Table<'a>,
    params: &'a [ScalarValue],
    progress: Progress,
}

enum Progress {
    /// So many rows of VALUES were read, or nothing of another source.
    Rows(usize),
    Query(BoxStream<'static, datafusion::error::Result<RecordBatch>>),
    Done,
}

impl<'a> SourceParts<'a> {
    /// Reads nothing yet.
    ///
    /// # Errors
    /// A target that is no table.
    pub fn new(
        ctx: &'a Context<'a>,
        write: &'a BoundWrite,
        params: &'a [ScalarValue],
    ) -> Result<Self> {
        Ok(Self { ctx, write, table: write.target.table()?, params, progress: Progress::Rows(0) })
    }

    /// Returns whether all rows are known to be read.
    pub fn is_done(&self) -> bool {
        matches!(self.progress, Progress::Done)
    }

    /// Returns the next part.
    ///
    /// # Errors
    /// Bad values, and those of a query.
    pub async fn next_part(&mut self) -> Result<Option<SourcePart>> {
        let run = InsertRun::new(&self.table, self.write, None)?;
        let read = run.read_part(self.ctx, &mut self.progress, self.params).await?;
        let Some((mut columns, rows_count)) = read else { return Ok(None) };
        self.ctx.fill_defaults(&self.table, &run.insert.defaults, &mut columns, rows_count).await?;
        Ok(Some(SourcePart { columns, rows_count }))
    }
}

impl InsertRun<'_> {
    async fn read_part(
        &self,
        ctx: &Context<'_>,
        progress: &mut Progress,
        params: &[ScalarValue],
    ) -> Result<Option<SourceColumns>> {
        let is_on_demand = self.insert.writes_row_by_row;
        loop {
            match (std::mem::replace(progress, Progress::Done), &self.insert.source) {
                (Progress::Done, _) => return Ok(None),
                (Progress::Rows(number), InsertSource::Values(values))
                    if is_on_demand && let Some(order) = &values.row_order =>
                {
                    if number + 1 < values.rows_count {
                        *progress = Progress::Rows(number + 1);
                    }
                    let row = Box::pin(self.compute_row(ctx, values, order, number, params));
                    return Ok(Some((row.await?, 1)));
                }
                (
                    Progress::Rows(_),
                    InsertSource::Query { subplan, targets, is_row_by_row, .. },
                ) if is_on_demand || !is_row_by_row => {
                    let rows = subplan.open(&[], params).await?;
                    // Wrong columns are reported even without rows.
                    targets.check_width(self.table, rows.schema().fields().len())?;
                    let rows =
                        if is_on_demand { rows.boxed() } else { coalesce_batches(rows).boxed() };
                    *progress = Progress::Query(rows);
                }
                (Progress::Query(mut rows), InsertSource::Query { targets, .. }) => {
                    let Some(batch) = rows.try_next().await? else { return Ok(None) };
                    *progress = Progress::Query(rows);
                    return Ok(Some((targets.assign(ctx, self.table, &batch)?, batch.num_rows())));
                }
                _ => return self.read_source(ctx, params).await.map(Some),
            }
        }
    }
}

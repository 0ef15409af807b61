//! Finds the rows of series that an UPDATE or DELETE changes, by one query.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::{BooleanArray, new_null_array};
use datafusion::arrow::compute::{concat_batches, filter_record_batch};
use datafusion::arrow::record_batch::RecordBatch;
use execution::coalesce::coalesce_batches;
use futures::TryStreamExt;
use ordinary_tables::key::series_keys;
use ordinary_tables::read::in_schema;
use values::error::Result;

use super::{ChangeRun, Matches};
use crate::bound::divide;
use crate::rows::{Found, Writer};
use crate::series::{Gathered, is_key};
use crate::{ChangedRows, TypedArray, take_rows};

impl<'a> ChangeRun<'a> {
    /// Narrow rows go to the store as they come, because it keeps them until the statement ends.
    pub(super) async fn run_on_series(&self) -> Result<ChangedRows> {
        let Self { ctx, table, change, params, .. } = *self;
        let stream = change.source.open(&[], params).await?;
        let (schema, mut stream) = (stream.schema(), coalesce_batches(stream));
        let (mut size, mut seen) = (Gathered::default(), HashSet::new());
        let (mut batches, mut count) = (Vec::new(), 0);
        while let Some(mut found) = stream.try_next().await? {
            size.add(&found, "a change")?;
            ctx.rows_bound.map_or(Ok(()), |bound| bound.check(&size))?;
            if change.repeats_rows && !table.schema.keyless {
                found =
                    filter_record_batch(&found, &self.unseen(&self.old_rows(&found)?, &mut seen)?)?;
            }
            match change.is_narrow {
                true => count += self.write_series(&found).await?.count,
                false => batches.push(found),
            }
        }
        if change.is_narrow {
            return Ok(ChangedRows::counted(count));
        }
        let mut found = concat_batches(&schema, &batches)?;
        drop((stream, batches));
        if change.repeats_rows && table.schema.keyless {
            found = take_rows(&found, ctx.stored_once(table, &self.old_rows(&found)?).await?)?;
        }
        // A store that keeps its changes until the statement ends shows them to no function.
        if change.writes_row_by_row && found.num_rows() > 0 && !ctx.series.may_repeat() {
            return Box::pin(self.write_row_by_row(self.series_matches(&found)?)).await;
        }
        ctx.announce_change(table, change.assignments.as_ref()).await?;
        self.write_series(&found).await
    }

    /// Tells the first match of each key: a join may find a row several times.
    fn unseen(&self, rows: &RecordBatch, seen: &mut HashSet<Box<[u8]>>) -> Result<BooleanArray> {
        let key = self.table.schema.columns.iter().filter(|column| is_key(column));
        let key: Vec<_> =
            key.filter_map(|column| rows.column_by_name(&column.name).cloned()).collect();
        Ok(series_keys(&key, true)?.iter().map(|key| Some(seen.insert(key?.into()))).collect())
    }

    /// Takes the table's rows out of those of the query. Columns that it has not read are NULL.
    fn old_rows(&self, found: &RecordBatch) -> Result<RecordBatch> {
        let (count, mut position) = (found.num_rows(), self.change.source_values_count);
        let unread = self.change.assignments.as_ref().filter(|_| self.change.is_narrow);
        let column = |at: usize| {
            if unread
                .is_some_and(|unread| unread.values.iter().any(|(assigned, _)| *assigned == at))
            {
                return new_null_array(self.table.columns.field(at).data_type(), count);
            }
            position += 1;
            Arc::clone(found.column(position - 1))
        };
        let columns: Vec<_> = (0..self.table.definition.columns.len()).map(column).collect();
        in_schema(&self.table.columns, &columns, count)
    }

    fn series_matches(&self, found: &RecordBatch) -> Result<Matches<'a>> {
        Ok(Matches {
            stored: Vec::new(),
            old: Found::of_series(self.old_rows(found)?),
            values: TypedArray::from_columns(found, self.change.source_values_count),
            others: divide(found)?,
            writer: None,
        })
    }

    async fn write_series(&self, found: &RecordBatch) -> Result<ChangedRows> {
        let (ctx, mut matches) = (self.ctx, self.series_matches(found)?);
        matches.writer = Some(Writer::of(ctx, self.table).await?);
        let new = self.new_rows(&matches).await?;
        ctx.lock_series(self.table, self.lock_mode(), &matches.old.rows).await?;
        Box::pin(self.write(matches, new)).await
    }
}

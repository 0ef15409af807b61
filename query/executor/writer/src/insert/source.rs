//! Reads the source of an INSERT, and converts its values to the types of their columns.

use datafusion::arrow::array::{ArrayRef, UInt32Array};
use datafusion::arrow::compute::take;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use futures::TryStreamExt;
use model::ordinary::ColumnDefault;
use model::points::{array_bytes, batch_bytes};
use values::error::{Error, Result};

use super::InsertRun;
use crate::batch::Parameters;
use crate::bound::{BoundValue, BoundValues, InsertSource, InsertTargets, Overriding, Subplan};
use crate::cells::Cell;
use crate::projection::join_rows;
use crate::row_by_row::slice_row;
use crate::violations::generated_always;
use crate::{Context, SERIES_HINT, Table, TypedArray};

/// What an array of one value takes beside that value.
const ARRAY_BYTES: usize = 128;

/// The values of each column of the table that gets any, and the number of rows.
pub(super) type SourceColumns = (Vec<Option<ArrayRef>>, usize);

impl InsertRun<'_> {
    pub(super) async fn read_source(
        &self,
        ctx: &Context<'_>,
        params: &[ScalarValue],
    ) -> Result<SourceColumns> {
        match &self.insert.source {
            InsertSource::Values(values) => match (&values.row_order, ctx.batch) {
                (None, None) => self.read_by_column(ctx, values, params).await,
                (None, Some(run)) => self.read_batch(ctx, values, run),
                (Some(order), _) => Box::pin(self.read_by_row(ctx, values, order, params)).await,
            },
            InsertSource::Query { subplan, targets, is_row_by_row: true, .. } => {
                Box::pin(self.read_query_by_row(ctx, &**subplan, targets, params)).await
            }
            InsertSource::Query { subplan, targets, .. } => {
                let rows = ctx.collect(&**subplan, &[], params).await?;
                Ok((targets.assign(ctx, self.table, &rows)?, rows.num_rows()))
            }
            InsertSource::Arrays(arrays) => self.read_arrays(ctx, arrays, params),
        }
    }

    /// Each expression keeps its own type until it is assigned.
    async fn read_by_column(
        &self,
        ctx: &Context<'_>,
        values: &BoundValues,
        params: &[ScalarValue],
    ) -> Result<SourceColumns> {
        let mut computed = Vec::new();
        for projection in &values.computed {
            computed.extend(ctx.project(projection, &[], Parameters::Shared(params)).await?);
        }
        // A function that returns a set makes several rows of one.
        let set_length = computed.iter().map(|cell| cell.values.len()).find(|length| *length != 1);
        if set_length.is_some() && (values.rows_count > 1 || values.computed.len() > 1) {
            return Err(misplaced_set());
        }
        let mut given = vec![None; self.table.definition.columns.len()];
        for (at, cells) in &values.columns {
            let to = self.table.destination(*at);
            let cells = cells
                .iter()
                .map(|value| Cell::of(value, &computed, params))
                .collect::<Result<Vec<_>>>()?;
            for cell in &cells {
                if let Cell::Computed(value) = cell {
                    value.check_assignable(self.table, *at)?;
                }
            }
            let defaults_count = cells.iter().filter(|cell| matches!(cell, Cell::Default)).count();
            let defaults = match defaults_count {
                0 => None,
                count => Some(ctx.default_values(&self.insert.defaults[*at], to, count).await?),
            };
            let mut array = ctx.column_of(&cells, to, defaults)?;
            if let Some(length) = set_length.filter(|length| *length != array.len()) {
                ctx.memory.try_grow(array_bytes(&array).saturating_mul(length))?;
                array = take(&array, &UInt32Array::from_value(0, length), None)?;
            }
            given[*at] = Some(array);
        }
        Ok((given, set_length.unwrap_or(values.rows_count)))
    }

    /// Computes the values and the defaults of each row before those of the next.
    async fn read_by_row(
        &self,
        ctx: &Context<'_>,
        values: &BoundValues,
        order: &[usize],
        params: &[ScalarValue],
    ) -> Result<SourceColumns> {
        let (mut rows, mut numbers) = (Vec::new(), ctx.host.current_numbers());
        for number in 0..values.rows_count {
            ctx.host.pause().await?;
            rows.push(self.compute_row(ctx, values, order, number, params).await?);
            ctx.note_row(&mut numbers);
        }
        Ok((join_rows(&rows)?, values.rows_count))
    }

    /// Computes the values and the defaults of one row of VALUES, in some order of its columns.
    pub(super) async fn compute_row(
        &self,
        ctx: &Context<'_>,
        values: &BoundValues,
        order: &[usize],
        number: usize,
        params: &[ScalarValue],
    ) -> Result<Vec<Option<ArrayRef>>> {
        let mut row = vec![None; self.table.definition.columns.len()];
        for &at in order {
            let to = self.table.destination(at);
            let cells = values.columns.iter().find(|(position, _)| *position == at);
            let array = match cells.map(|(_, cells)| &cells[number]) {
                None | Some(BoundValue::Default) => {
                    ctx.default_values(&self.insert.defaults[at], to, 1).await?
                }
                Some(BoundValue::Computed(position)) => {
                    let computed = ctx
                        .project(&values.computed[*position], &[], Parameters::Shared(params))
                        .await?;
                    computed[0].check_assignable(self.table, at)?;
                    ctx.assign_computed(&computed[0], to)?
                }
                Some(constant) => ctx.repeat_value(constant, to, 1, params)?,
            };
            if array.len() != 1 {
                return Err(misplaced_set());
            }
            row[at] = Some(array);
        }
        Ok(row)
    }

    /// Computes the defaults of each row of a query before it asks for the next.
    async fn read_query_by_row(
        &self,
        ctx: &Context<'_>,
        query: &dyn Subplan,
        targets: &InsertTargets,
        params: &[ScalarValue],
    ) -> Result<SourceColumns> {
        let (table, mut numbers) = (self.table, ctx.host.current_numbers());
        let (mut stream, mut rows) = (query.open(&[], params).await?, Vec::new());
        while let Some(batch) = stream.try_next().await? {
            let given = targets.assign(ctx, table, &batch)?;
            ctx.memory
                .try_grow(batch_bytes(&batch) + batch.num_rows() * given.len() * ARRAY_BYTES)?;
            for row in 0..batch.num_rows() {
                ctx.host.pause().await?;
                let one = slice_row(&given, row);
                let one = ctx.with_bound_defaults(table, &self.insert.defaults, one, 1).await?;
                rows.push(Vec::from_iter(one.columns().iter().cloned().map(Some)));
                ctx.note_row(&mut numbers);
            }
        }
        if rows.is_empty() {
            return Ok((targets.assign(ctx, table, &RecordBatch::new_empty(stream.schema()))?, 0));
        }
        Ok((join_rows(&rows)?, rows.len()))
    }
}

impl InsertTargets {
    /// Checks the number of values in a row.
    ///
    /// # Errors
    /// 42601.
    pub fn check_width(&self, table: &Table<'_>, width: usize) -> Result<()> {
        if width > self.columns.len() {
            let error = Error::syntax("INSERT has more expressions than target columns");
            let may_have_time =
                !self.are_listed && width == self.columns.len() + 1 && !table.schema.is_series();
            return Err(if may_have_time { error.hint(SERIES_HINT) } else { error });
        }
        if width < self.columns.len() && self.are_listed {
            let error = Error::syntax("INSERT has more target columns than expressions");
            let hint = "name the columns that get values: without a list, a series table needs all";
            return Err(if table.schema.is_plain_series() { error.hint(hint) } else { error });
        }
        Ok(())
    }

    /// Returns whether a column takes the values that it is given, rather than its default.
    ///
    /// # Errors
    /// 428C9 for a column that is always generated.
    pub fn takes_values(&self, table: &Table<'_>, at: usize) -> Result<bool> {
        let column = &table.definition.columns[at];
        if column.generated().is_some() {
            return Err(generated_always(
                column,
                format!("cannot insert a non-DEFAULT value into column \"{}\"", column.name),
            ));
        }
        let Some(ColumnDefault::Identity { is_always, .. }) = column.default else {
            return Ok(true);
        };
        match self.overriding {
            Some(Overriding::UserValue) => Ok(false),
            None if is_always => {
                let message =
                    format!("cannot insert a non-DEFAULT value into column \"{}\"", column.name);
                Err(generated_always(column, message)
                    .hint("Use OVERRIDING SYSTEM VALUE to override."))
            }
            _ => Ok(true),
        }
    }

    /// Returns the values that the rows of a query give each column of the table.
    pub(super) fn assign(
        &self,
        ctx: &Context<'_>,
        table: &Table<'_>,
        rows: &RecordBatch,
    ) -> Result<Vec<Option<ArrayRef>>> {
        let mut given = vec![None; table.definition.columns.len()];
        self.check_width(table, rows.num_columns())?;
        for (values, at) in
            TypedArray::from_columns(rows, rows.num_columns()).iter().zip(&self.columns)
        {
            if self.takes_values(table, *at)? {
                given[*at] = Some(ctx.assign_typed(table, *at, values)?);
            }
        }
        Ok(given)
    }
}

fn misplaced_set() -> Error {
    Error::unsupported("a set-returning function in this VALUES").hint("use INSERT … SELECT")
}

//! Computes expressions over the rows of a write: assignments, conditions and RETURNING.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, BooleanArray};
use datafusion::arrow::compute::concat;
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use model::ColumnId;
use model::points::array_bytes;
use model::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use values::error::{Error, Result};
use values::token::{self, without_other_tasks};

use crate::batch::Parameters;
use crate::bound::{BoundAssignments, BoundValue, Projection, Returning};
use crate::compiled::truth_values;
use crate::{BatchRun, Clock, Context, Table, TypedArray, batch_of, needs_single_rows, stale};

/// Compiled expressions take so many rows at once. In between, a statement can be cancelled.
const COMPUTED_ROWS: usize = 1_024;
/// So many rows are computed sooner than another thread takes over the connections.
const INLINE_ROWS_MAX: usize = 64;
/// The most bytes that RETURNING gives. All of them are in memory before the first row is changed.
const RETURNED_BYTES_MAX: usize = 256 << 20;

/// Checks the size of the values that a write computes over its rows.
///
/// # Errors
/// 54000 if they are too large.
pub fn check_returned_bytes(size_bytes: usize) -> Result<()> {
    if size_bytes > RETURNED_BYTES_MAX {
        let message = "RETURNING or ON CONFLICT computes more than 256 MiB of values";
        return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message).hint("change fewer rows at once"));
    }
    Ok(())
}

impl Projection {
    /// Computes its compiled expressions. Returns `None` if this run needs the subplan.
    pub fn evaluate(
        &self,
        inputs: &[RecordBatch],
        params: &[ScalarValue],
        clock: &Clock,
    ) -> Option<Vec<TypedArray>> {
        self.expressions
            .as_ref()?
            .iter()
            .map(|expression| expression.evaluate(inputs, params, clock))
            .collect()
    }
}

impl BoundAssignments {
    pub(super) fn columns(&self, table: &Table<'_>) -> Vec<ColumnId> {
        self.values.iter().map(|(at, _)| table.definition.columns[*at].id).collect()
    }
}

impl Context<'_> {
    /// Evaluates RETURNING over the changed rows, which come first, and those of other tables beside them.
    ///
    /// # Errors
    /// Those of its expressions, and of [`check_returned_bytes`].
    pub async fn returned(
        &self,
        returning: Option<&Returning>,
        inputs: &[RecordBatch],
        params: &[ScalarValue],
    ) -> Result<Option<RecordBatch>> {
        let rows = &inputs[0];
        let (schema, columns) = match returning {
            None => return Ok(None),
            Some(Returning::Columns { positions, schema }) => (
                Arc::clone(schema),
                positions.iter().map(|at| Arc::clone(rows.column(*at))).collect(),
            ),
            Some(Returning::Computed { projection, reads_sequence: true, .. })
                if let Some(numbers) = self.row_numbers.take(rows.num_rows()) =>
            {
                let rows = self.returned_by_row(&*projection.subplan, inputs, &numbers, params);
                return Box::pin(rows).await.map(Some);
            }
            Some(Returning::Computed { projection, schema, .. }) => {
                let Some(columns) = self
                    .evaluate_in_parts(projection, inputs, params, check_returned_bytes)
                    .await?
                else {
                    return self.collect(&*projection.subplan, inputs, params).await.map(Some);
                };
                (
                    with_forms(schema, &columns),
                    columns.into_iter().map(|column| column.values).collect(),
                )
            }
        };
        batch_of(schema, columns, rows.num_rows()).map(Some)
    }

    /// Computes expressions over relations whose rows stand side by side, and keeps their order.
    pub(super) async fn project(
        &self,
        projection: &Projection,
        inputs: &[RecordBatch],
        params: Parameters<'_>,
    ) -> Result<Vec<TypedArray>> {
        let params = match params {
            Parameters::Shared(params) => params,
            Parameters::OfEachRow(batch) => {
                let projections = std::slice::from_ref(projection);
                return self.project_each_row(projections, inputs, batch.with_one_clock());
            }
        };
        if let Some(columns) =
            self.evaluate_in_parts(projection, inputs, params, |_| Ok(())).await?
        {
            return Ok(columns);
        }
        let rows = self.collect(&*projection.subplan, inputs, params).await?;
        Ok(TypedArray::from_columns(&rows, rows.num_columns()))
    }

    /// Evaluates compiled expressions with the parameters and the clock of each row of a batch, which must have one.
    pub(super) fn project_each_row(
        &self,
        projections: &[Projection],
        inputs: &[RecordBatch],
        run: BatchRun<'_>,
    ) -> Result<Vec<TypedArray>> {
        run.note_clocks(&self.clock);
        let inputs = inputs.iter().map(|rows| self.in_zone(rows)).collect::<Result<Vec<_>>>()?;
        let cells_of = |row: usize| {
            token::check()?;
            let (params, clock) = (run.batch.row(row)?, run.clock_of(&self.clock, row));
            let inputs: Vec<_> = inputs.iter().map(|rows| rows.slice(row, 1)).collect();
            let mut cells = Vec::new();
            for projection in projections {
                let computed = projection.evaluate(&inputs, &params, &clock);
                cells.extend(computed.ok_or_else(needs_single_rows)?);
            }
            self.memory
                .try_grow(cells.iter().map(|cell| cell.values.get_array_memory_size()).sum())?;
            Ok(cells)
        };
        let rows: Vec<Vec<TypedArray>> = without_other_tasks(|| {
            (0..run.batch.rows_count()).map(cells_of).collect::<Result<_>>()
        })?;
        let column = |(at, first): (usize, &TypedArray)| {
            let cells: Vec<&dyn Array> = rows.iter().map(|row| row[at].values.as_ref()).collect();
            let values = concat(&cells).map_err(|_| needs_single_rows())?;
            Ok(TypedArray { values, ty: first.ty.clone() })
        };
        rows[0].iter().enumerate().map(column).collect()
    }

    /// Computes a condition for each row.
    pub(super) async fn test(
        &self,
        condition: &Projection,
        inputs: &[RecordBatch],
        params: Parameters<'_>,
    ) -> Result<BooleanArray> {
        truth_values(&self.project(condition, inputs, params).await?[0].values)
    }

    /// Returns what assignments make of the rows of a table, which are the first input. The caller
    /// passes the `computed` values if it has them already.
    pub(super) async fn updated(
        &self,
        table: &Table<'_>,
        assignments: &BoundAssignments,
        inputs: &[RecordBatch],
        computed: &[TypedArray],
        params: Parameters<'_>,
    ) -> Result<RecordBatch> {
        let given = self.assigned(table, assignments, inputs, computed, params).await?;
        let old = &inputs[0];
        let columns = given
            .into_iter()
            .zip(old.columns())
            .map(|(new, old)| new.unwrap_or_else(|| Arc::clone(old)));
        let rows = table.batch(columns.collect(), old.num_rows())?;
        self.finished(table, rows, &assignments.values).await
    }

    /// Returns the values that each column of a table is assigned.
    pub(super) async fn assigned(
        &self,
        table: &Table<'_>,
        assignments: &BoundAssignments,
        inputs: &[RecordBatch],
        computed: &[TypedArray],
        params: Parameters<'_>,
    ) -> Result<Vec<Option<ArrayRef>>> {
        let count = inputs[0].num_rows();
        if !assignments.is_row_by_row || count < 2 {
            return self
                .assigned_together(table, assignments, inputs, computed.to_vec(), params)
                .await;
        }
        let (mut rows, mut numbers) = (Vec::with_capacity(count), self.host.current_numbers());
        for row in 0..count {
            self.host.pause().await?;
            let inputs: Vec<_> = inputs.iter().map(|input| input.slice(row, 1)).collect();
            let of_row = |all: &TypedArray| TypedArray {
                values: all.values.slice(row, 1),
                ty: all.ty.clone(),
            };
            let computed = computed.iter().map(of_row).collect();
            rows.push(self.assigned_together(table, assignments, &inputs, computed, params).await?);
            self.note_row(&mut numbers);
        }
        join_rows(&rows)
    }

    async fn assigned_together(
        &self,
        table: &Table<'_>,
        assignments: &BoundAssignments,
        inputs: &[RecordBatch],
        mut computed: Vec<TypedArray>,
        params: Parameters<'_>,
    ) -> Result<Vec<Option<ArrayRef>>> {
        let (columns, count) = (&table.definition.columns, inputs[0].num_rows());
        let mut given = vec![None; columns.len()];
        for (at, value) in &assignments.values {
            given[*at] = Some(match value {
                BoundValue::Computed(position) => {
                    if let Some(projection) =
                        assignments.computed.as_ref().filter(|_| computed.is_empty())
                    {
                        computed = self.project(projection, inputs, params).await?;
                    }
                    self.assign_typed(table, *at, &computed[*position])?
                }
                BoundValue::Column { input, name, .. } => {
                    let rows = &inputs[*input];
                    let (position, _) =
                        rows.schema_ref().column_with_name(name).ok_or_else(stale)?;
                    self.assign_typed(table, *at, &TypedArray::from_column(rows, position))?
                }
                BoundValue::Default => Box::pin(self.defaults(&columns[*at], count)).await?,
                constant => match (constant, params, (&columns[*at]).into()) {
                    (_, Parameters::Shared(params), to) => {
                        self.repeat_value(constant, to, count, params)?
                    }
                    (BoundValue::Parameter(position), Parameters::OfEachRow(batch), to) => {
                        self.assign_constants(&batch.column(*position).values, to)?
                    }
                    (_, Parameters::OfEachRow(_), to) => {
                        self.repeat_value(constant, to, count, &[])?
                    }
                },
            });
        }
        Ok(given)
    }

    /// Does [`Projection::evaluate`] for any number of rows, and counts the memory of the values.
    async fn evaluate_in_parts(
        &self,
        projection: &Projection,
        inputs: &[RecordBatch],
        params: &[ScalarValue],
        check_bytes: fn(usize) -> Result<()>,
    ) -> Result<Option<Vec<TypedArray>>> {
        let count = inputs.first().map_or(1, RecordBatch::num_rows);
        let (mut parts, mut total_bytes) = (Vec::new(), 0);
        for start in (0..count.max(1)).step_by(COMPUTED_ROWS) {
            if start > 0 {
                self.host.pause().await?;
            }
            let length = COMPUTED_ROWS.min(count - start);
            let slice = |rows: &RecordBatch| match length == count {
                true => self.in_zone(rows),
                false => self.in_zone(&rows.slice(start, length)),
            };
            let rows = inputs.iter().map(slice).collect::<Result<Vec<_>>>()?;
            let evaluate = || projection.evaluate(&rows, params, &self.clock);
            let part =
                if length <= INLINE_ROWS_MAX { evaluate() } else { without_other_tasks(evaluate) };
            let Some(part) = part else { return Ok(None) };
            let size_bytes = part.iter().map(|column| array_bytes(&column.values)).sum::<usize>();
            total_bytes += size_bytes;
            check_bytes(total_bytes)?;
            self.memory.try_grow(size_bytes)?;
            parts.push(part);
        }
        if parts.len() == 1 {
            return Ok(parts.pop());
        }
        let column = |(at, first): (usize, &TypedArray)| {
            let values: Vec<&dyn Array> =
                parts.iter().map(|part| part[at].values.as_ref()).collect();
            Ok(TypedArray { values: concat(&values)?, ty: first.ty.clone() })
        };
        parts[0].iter().enumerate().map(column).collect::<Result<_>>().map(Some)
    }
}

/// Makes columns of rows that were computed one by one. All have values for the same columns.
pub(super) fn join_rows(rows: &[Vec<Option<ArrayRef>>]) -> Result<Vec<Option<ArrayRef>>> {
    let column = |at: usize| {
        let values: Option<Vec<&dyn Array>> = rows.iter().map(|row| row[at].as_deref()).collect();
        Ok(values.map(|values| concat(&values)).transpose()?)
    };
    (0..rows.first().map_or(0, Vec::len)).map(column).collect()
}

/// Returns a schema with the physical types of its values. The analyzer does not tell whether their
/// elements may be NULL.
fn with_forms(schema: &SchemaRef, columns: &[TypedArray]) -> SchemaRef {
    let pairs =
        || schema.fields().iter().zip(columns.iter().map(|column| column.values.data_type()));
    if pairs().all(|(field, form)| field.data_type() == form) {
        return Arc::clone(schema);
    }
    let fields = pairs().map(|(field, form)| Field::clone(field).with_data_type(form.clone()));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

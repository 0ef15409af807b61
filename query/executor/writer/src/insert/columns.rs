//! Reads the sources of an INSERT that are columns already: a batch, and the arrays of `unnest`.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, new_empty_array, new_null_array};
use datafusion::arrow::compute::concat;
use datafusion::common::ScalarValue;
use datafusion::common::utils::base_type;
use sql::normalize::is_moving;
use values::error::{Error, Result};

use super::InsertRun;
use super::source::SourceColumns;
use crate::batch::BatchColumn;
use crate::bound::{BoundArray, BoundValue, BoundValues};
use crate::{BatchRun, Context, is_text, needs_single_rows};

impl InsertRun<'_> {
    /// Reads one row of VALUES for each row of a batch.
    pub(super) fn read_batch(
        &self,
        ctx: &Context<'_>,
        values: &BoundValues,
        run: BatchRun<'_>,
    ) -> Result<SourceColumns> {
        let (table, count) = (self.table, run.batch.rows_count());
        let computed = match values.computed.is_empty() {
            true => Vec::new(),
            false => ctx.project_each_row(&values.computed, &[], run)?,
        };
        let mut given = vec![None; table.definition.columns.len()];
        for (at, cells) in &values.columns {
            let to = table.destination(*at);
            given[*at] = Some(match &cells[0] {
                BoundValue::Parameter(position) => match run.batch.column(*position) {
                    BatchColumn { values, are_numbers: true } => {
                        ctx.assign_digits(values.as_string(), to)?
                    }
                    BatchColumn { values, .. } => {
                        let is_time = base_type(table.columns.field(*at).data_type()).is_temporal();
                        if is_time && run.has_own_clocks && depend_on_clock(values) {
                            return Err(needs_single_rows());
                        }
                        ctx.assign_constants(values, to)?
                    }
                },
                BoundValue::Computed(position) => {
                    let own = &computed[*position];
                    // Such a column refuses the string of a literal's cast, but not that of a parameter's.
                    let is_loose =
                        own.values.data_type().is_string() && !is_text(&to.column.column_type);
                    if is_loose && !run.batch.are_statements() {
                        return Err(needs_single_rows());
                    }
                    own.check_assignable(table, *at)?;
                    ctx.assign_computed(own, to)?
                }
                constant => ctx.repeat_value(constant, to, count, &[])?,
            });
        }
        Ok((given, count))
    }

    /// Reads arrays side by side. The shorter ones are filled with NULL.
    pub(super) fn read_arrays(
        &self,
        ctx: &Context<'_>,
        arrays: &[(usize, BoundArray)],
        params: &[ScalarValue],
    ) -> Result<SourceColumns> {
        let elements = arrays.iter().map(|(_, array)| elements_of(array, params));
        let elements = elements.collect::<Result<Vec<_>>>()?;
        let count = elements.iter().map(Array::len).max().unwrap_or(0);
        let mut given = vec![None; self.table.definition.columns.len()];
        for ((at, _), mut values) in arrays.iter().zip(elements) {
            if values.len() < count {
                let nulls = new_null_array(values.data_type(), count - values.len());
                values = concat(&[&values, &nulls])?;
            }
            given[*at] = Some(ctx.assign(self.table, *at, &values)?);
        }
        Ok((given, count))
    }
}

/// Returns whether one of some values is a text such as `now`.
fn depend_on_clock(values: &ArrayRef) -> bool {
    values.as_string_opt::<i32>().is_some_and(|texts| texts.iter().flatten().any(is_moving))
}

fn elements_of(array: &BoundArray, params: &[ScalarValue]) -> Result<ArrayRef> {
    match array {
        BoundArray::Elements(texts) => Ok(Arc::clone(texts)),
        BoundArray::Parameter(position) => match &params[*position] {
            ScalarValue::List(list) if list.is_null(0) => Ok(new_empty_array(&list.value_type())),
            ScalarValue::List(list) => Ok(list.value(0)),
            _ => Err(Error::internal("an array was expected")),
        },
    }
}

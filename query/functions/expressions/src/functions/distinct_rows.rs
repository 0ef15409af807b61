//! `DISTINCT` for an aggregate whose own accumulator would ignore it.
//!
//! The partial result is the set of distinct rows of arguments. The aggregate sees each of them once, and only when
//! its result is asked for.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, BinaryArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Float64Type};
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Accumulator;
use datafusion::logical_expr::function::AccumulatorArgs;
use values::error::Error;
use values::floats::with_one_nan;

/// What a row takes in memory besides its bytes: two pointers to it, and their counts.
const ROW_OVERHEAD_BYTES: usize = 64;

/// Returns the columns of a partial result.
pub(crate) fn state_fields(name: &str) -> Vec<FieldRef> {
    let rows = DataType::new_list(DataType::Binary, true);
    vec![Arc::new(Field::new(format!("{name}[distinct rows]"), rows, true))]
}

/// Returns the accumulator of a call with `DISTINCT`. `without_distinct` makes that of the same call without it.
pub(crate) fn accumulator<'a>(
    args: AccumulatorArgs<'a>,
    without_distinct: impl FnOnce(AccumulatorArgs<'a>) -> Result<Box<dyn Accumulator>>,
) -> Result<Box<dyn Accumulator>> {
    let fields = args.expr_fields.iter().map(|field| SortField::new(field.data_type().clone()));
    if !args.order_bys.is_empty() {
        let error = Error::unsupported("DISTINCT together with ORDER BY in this aggregate");
        return Err(error.hint("select the distinct rows in a subquery").into());
    }
    Ok(Box::new(DistinctRows {
        converter: RowConverter::new(fields.collect())?,
        aggregate: without_distinct(AccumulatorArgs { is_distinct: false, ..args })?,
        seen: HashSet::new(),
        pending: Vec::new(),
        size_bytes: 0,
    }))
}

#[derive(Debug)]
struct DistinctRows {
    aggregate: Box<dyn Accumulator>,
    converter: RowConverter,
    seen: HashSet<Arc<[u8]>>,
    /// The rows that the aggregate has not got yet.
    pending: Vec<Arc<[u8]>>,
    size_bytes: usize,
}

impl DistinctRows {
    fn add(&mut self, row: &[u8]) {
        if !self.seen.contains(row) {
            let row: Arc<[u8]> = row.into();
            self.size_bytes += row.len() + ROW_OVERHEAD_BYTES;
            self.seen.insert(Arc::clone(&row));
            self.pending.push(row);
        }
    }
}

/// Gives equal doubles equal bits.
fn normalized(values: &ArrayRef) -> ArrayRef {
    let values = with_one_nan(values);
    match values.as_primitive_opt::<Float64Type>() {
        // Adding 0 turns -0 into 0.
        Some(doubles) => Arc::new(doubles.unary::<_, Float64Type>(|value| value + 0.0)),
        None => values,
    }
}

impl Accumulator for DistinctRows {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let columns: Vec<ArrayRef> = values.iter().map(normalized).collect();
        for row in &self.converter.convert_columns(&columns)? {
            self.add(row.data());
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for rows in states[0].as_list::<i32>().iter().flatten() {
            rows.as_binary::<i32>().iter().flatten().for_each(|row| self.add(row));
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let rows = BinaryArray::from_iter_values(&self.seen);
        Ok(vec![SingleRowListArrayBuilder::new(Arc::new(rows)).build_list_scalar()])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let mut rows = std::mem::take(&mut self.pending);
        if !rows.is_empty() {
            // PostgreSQL sorts them too, and the rounding then does not depend on the plan.
            rows.sort_unstable();
            let parser = self.converter.parser();
            let columns = self.converter.convert_rows(rows.iter().map(|row| parser.parse(row)))?;
            self.aggregate.update_batch(&columns)?;
        }
        self.aggregate.evaluate()
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.size_bytes + self.converter.size() + self.aggregate.size()
    }
}

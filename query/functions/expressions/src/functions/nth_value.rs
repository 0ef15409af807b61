//! The aggregate `nth_value(x, n ORDER BY k)`, for rows in any order.
//!
//! DataFusion's trusts that its rows are sorted, but beside another aggregate they may get that one's order. So it is
//! given only the rows that can matter, in its own order.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::{LexicographicalComparator, SortColumn, SortOptions};
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::utils::get_row_at_idx;
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::nth_value::nth_value_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Documentation, Signature,
};
use datafusion::physical_plan::expressions::Literal;

/// The keys follow the value and `n`.
const FIRST_KEY: usize = 2;

/// Returns the function.
pub fn aggregate() -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::from(NthValue(nth_value_udaf())))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct NthValue(Arc<AggregateUDF>);

impl AggregateUDFImpl for NthValue {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        self.0.return_type(args)
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.0.state_fields(args)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let orders: Vec<_> = args.order_bys.iter().map(|key| key.options).collect();
        match args.exprs[1].downcast_ref::<Literal>().map(Literal::value) {
            Some(&ScalarValue::Int64(Some(place))) if !orders.is_empty() => {
                Ok(Box::new(Candidates {
                    orders,
                    count: usize::try_from(place.unsigned_abs()).unwrap_or(usize::MAX),
                    is_from_end: place < 0,
                    rows: Vec::new(),
                    bytes: 0,
                    inner: self.0.accumulator(args)?,
                }))
            }
            _ => self.0.accumulator(args),
        }
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::SoftRequirement
    }

    fn with_beneficial_ordering(
        self: Arc<Self>,
        _: bool,
    ) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.0.documentation()
    }
}

/// The first or last rows of each batch.
#[derive(Debug)]
struct Candidates {
    orders: Vec<SortOptions>,
    count: usize,
    is_from_end: bool,
    rows: Vec<Vec<ScalarValue>>,
    bytes: usize,
    inner: Box<dyn Accumulator>,
}

impl Candidates {
    fn keep_best(&mut self, columns: &[ArrayRef]) -> Result<()> {
        let keys = columns[FIRST_KEY..].iter().zip(&self.orders);
        let keys =
            keys.map(|(key, order)| SortColumn { values: Arc::clone(key), options: Some(*order) });
        let comparator = LexicographicalComparator::try_new(&keys.collect::<Vec<_>>())?;
        let mut places: Vec<_> = (0..columns[0].len()).collect();
        places.sort_by(|one, other| comparator.compare(*one, *other));
        let skipped = if self.is_from_end { places.len().saturating_sub(self.count) } else { 0 };
        for place in places.into_iter().skip(skipped).take(self.count) {
            values::token::check()?;
            let row = get_row_at_idx(columns, place)?;
            self.bytes += ScalarValue::size_of_vec(&row);
            self.rows.push(row);
        }
        Ok(())
    }

    /// Removes the rows, of which there must be some, and returns their columns.
    fn take_columns(&mut self) -> Result<Vec<ArrayRef>> {
        let rows = std::mem::take(&mut self.rows);
        self.bytes = 0;
        let column = |at: usize| ScalarValue::iter_to_array(rows.iter().map(|row| row[at].clone()));
        (0..FIRST_KEY + self.orders.len()).map(column).collect()
    }

    fn sort_and_trim(&mut self) -> Result<()> {
        let columns = self.take_columns()?;
        self.keep_best(&columns)
    }

    fn finished(&mut self) -> Result<&mut dyn Accumulator> {
        if !self.rows.is_empty() {
            self.sort_and_trim()?;
            let columns = self.take_columns()?;
            self.inner.update_batch(&columns)?;
        }
        Ok(&mut *self.inner)
    }
}

impl Accumulator for Candidates {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        self.keep_best(columns)?;
        if self.rows.len() / 2 > self.count { self.sort_and_trim() } else { Ok(()) }
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.finished()?.state()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.finished()?.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.bytes + self.inner.size()
    }
}

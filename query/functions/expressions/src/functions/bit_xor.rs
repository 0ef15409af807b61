//! `bit_xor`. DataFusion's ignores `DISTINCT` in groups, and gives 0 instead of NULL once all values have left a frame.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::bit_and_or_xor::bit_xor_udaf;
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF};
use values::error::Error;

use crate::functions::replaced::{Parts, replaced};

pub(super) fn aggregate() -> Arc<AggregateUDF> {
    replaced(bit_xor_udaf(), BitXor)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct BitXor;

impl Parts for BitXor {
    fn knows_distinct(&self) -> bool {
        false
    }

    fn sliding(&self, args: &AccumulatorArgs<'_>) -> Option<Box<dyn Accumulator>> {
        let bits = bit_xor_udaf().create_sliding_accumulator(args.clone()).ok()?;
        Some(Box::new(CountingFrame { bits, value_count: 0 }))
    }
}

/// DataFusion's accumulator, and the number of values in the frame that are not NULL.
#[derive(Debug)]
struct CountingFrame {
    bits: Box<dyn Accumulator>,
    value_count: usize,
}

impl Accumulator for CountingFrame {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.value_count += values[0].len() - values[0].logical_null_count();
        self.bits.update_batch(values)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.value_count -= values[0].len() - values[0].logical_null_count();
        self.bits.retract_batch(values)
    }

    fn supports_retract_batch(&self) -> bool {
        self.bits.supports_retract_batch()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let bits = self.bits.evaluate()?;
        if self.value_count == 0 { ScalarValue::try_from(bits.data_type()) } else { Ok(bits) }
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Err(Error::internal("a frame has no partial result").into())
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        Err(Error::internal("a frame has no partial result").into())
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.bits.size()
    }
}

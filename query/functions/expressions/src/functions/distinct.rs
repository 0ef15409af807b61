//! `approx_distinct(x)`: a HyperLogLog sketch of the kind that window states store, so that both give one estimate.
//!
//! Its own name differs from DataFusion's: a node of an older version must not take a stage with it for that one.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility,
};
use values::error::Error;
use window_states::Distinct;

use crate::registry::{AggregateProperties, PartialState, declare};

/// The name of the function in plans.
pub const APPROX_COUNT_DISTINCT: &str = "approx_count_distinct";
/// The name that DataFusion has for its own.
pub(super) const APPROX_DISTINCT: &str = "approx_distinct";

pub(super) fn aggregate() -> AggregateUDF {
    let (signature, aliases) =
        (Signature::any(1, Volatility::Immutable), [APPROX_DISTINCT.to_owned()]);
    let state = PartialState::DistinctSketch;
    let properties = AggregateProperties { state, ..AggregateProperties::ORDERLESS };
    declare(ApproxDistinct { signature, aliases }.into(), properties)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ApproxDistinct {
    signature: Signature,
    aliases: [String; 1],
}

impl AggregateUDFImpl for ApproxDistinct {
    fn name(&self) -> &'static str {
        APPROX_COUNT_DISTINCT
    }

    fn aliases(&self) -> &[String] {
        &self.aliases
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::UInt64)
    }

    fn default_value(&self, _: &DataType) -> Result<ScalarValue> {
        Ok(ScalarValue::UInt64(Some(0)))
    }

    fn is_nullable(&self) -> bool {
        false
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new(format!("{}[sketch]", args.name), DataType::Binary, true))])
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Sketch(Distinct::new())))
    }
}

#[derive(Debug)]
struct Sketch(Distinct);

impl Accumulator for Sketch {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let array = &values[0];
        if self.0.add_array(array) {
            return Ok(());
        }
        // Other types than those of fields: equal values have equal bytes in the row format.
        let converter = RowConverter::new(vec![SortField::new(array.data_type().clone())])?;
        let (rows, nulls) = (converter.convert_columns(&values[..1])?, array.logical_nulls());
        for at in
            (0..array.len()).filter(|at| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*at)))
        {
            self.0.add_bytes(rows.row(at).as_ref());
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for bytes in states[0].as_binary::<i32>().iter().flatten() {
            let damaged = |error| {
                Error::new("XX001", format!("a sketch of distinct values is damaged: {error}"))
            };
            self.0.merge(&Distinct::from_bytes(bytes).map_err(damaged)?);
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::Binary(Some(self.0.to_bytes()))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::UInt64(Some(self.0.estimate())))
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.0.size_bytes()
    }
}

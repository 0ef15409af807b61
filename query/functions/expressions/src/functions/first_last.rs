//! The names `first` and `last` in the registry, where listings and checks for aggregates find them. The analyzer writes
//! their calls as `first_value` and `last_value`.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility,
};
use values::error::Error;

pub(super) fn aggregates() -> [Arc<AggregateUDF>; 2] {
    ["first", "last"].map(|name| {
        let signature = Signature::any(2, Volatility::Immutable);
        Arc::new(AggregateUDF::from(FirstOrLast { name, signature }))
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct FirstOrLast {
    name: &'static str,
    signature: Signature,
}

impl AggregateUDFImpl for FirstOrLast {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Err(Error::internal(format!("{} was not replaced", self.name)).into())
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Err(Error::internal(format!("{} was not replaced", self.name)).into())
    }
}

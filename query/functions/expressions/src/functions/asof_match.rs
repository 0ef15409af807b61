//! The marker around what MATCH_CONDITION of an ASOF JOIN says: a rule puts a join in its place, so it is never called.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use values::error::Error;

/// The marker around what MATCH_CONDITION says. A tolerance is its second argument, a `UInt64`.
pub const MATCH_FUNCTION: &str = "__as_of_match";

/// Makes the marker.
pub(crate) fn marker() -> ScalarUDF {
    ScalarUDF::from(Marker { signature: Signature::variadic_any(Volatility::Stable) })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Marker {
    signature: Signature,
}

impl ScalarUDFImpl for Marker {
    fn name(&self) -> &'static str {
        MATCH_FUNCTION
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Err(Error::internal("an ASOF join was not recognized").into())
    }
}

//! The calls that ask for gap filling, until the analyzer has replaced them. One that remains fails.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use model::sqlstate::GROUPING_ERROR;
use values::error::Error;

use crate::functions::time_window::TIME_WINDOW_GAPFILL;

/// Its arguments are the width, the time, the zone, the start and the finish.
pub const TIME_BUCKET_GAPFILL: &str = "time_bucket_gapfill";
/// Its arguments are the value, the value before the range, whether NULL is filled too, whether it
/// fills backwards, the longest outage, and the lookback.
pub const LOCF: &str = "locf";
/// Its arguments are the value, the time and the value of a point before the range and of one after it,
/// the longest outage, and the lookback.
pub const INTERPOLATE: &str = "interpolate";

/// Returns one of these functions with a type of result. An argument that was not given is NULL without a type.
pub fn marker(name: &'static str, returns: DataType) -> ScalarUDF {
    Marker { name, returns, signature: Signature::variadic_any(Volatility::Immutable) }.into()
}

/// Returns the error of a call that stands where it fills no gaps.
pub(crate) fn misplaced(name: &str) -> DataFusionError {
    let message = match name {
        LOCF | INTERPOLATE => format!("{name} needs a GROUP BY {TIME_WINDOW_GAPFILL}"),
        _ => format!("{name} stands in GROUP BY"),
    };
    Error::new(GROUPING_ERROR, message).into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Marker {
    name: &'static str,
    returns: DataType,
    signature: Signature,
}

impl ScalarUDFImpl for Marker {
    fn name(&self) -> &'static str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.returns.clone())
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Err(misplaced(self.name))
    }
}

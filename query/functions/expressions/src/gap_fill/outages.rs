//! The test of `max_gap`: whether the outage around a window is short enough to be filled.

use std::sync::Arc;

use datafusion::arrow::array::BooleanArray;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use values::error::Error;

use super::finite_times;
use crate::functions::scalar_if;

/// Returns the function. It takes the window, the nearest windows with a value on both sides, and
/// the longest distance of these as a `bigint`, in nanoseconds for times. The window itself stands
/// for a side that has none.
pub fn is_short_outage() -> ScalarUDF {
    IsShortOutage { signature: Signature::any(4, Volatility::Immutable) }.into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct IsShortOutage {
    signature: Signature,
}

impl ScalarUDFImpl for IsShortOutage {
    fn name(&self) -> &'static str {
        "__is_short_outage"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [window, start, end, ColumnarValue::Scalar(ScalarValue::Int64(Some(longest)))] =
            call.args.as_slice()
        else {
            return Err(Error::unsupported("an outage without a constant length").into());
        };
        let times = |column: &ColumnarValue| finite_times(&column.to_array(call.number_rows)?);
        let rows = times(window)?.into_iter().zip(times(start)?).zip(times(end)?);
        let are_short: BooleanArray = rows
            .map(|((window, start), end)| {
                let length = end.or(window).zip(start.or(window)).map(|(end, start)| end - start);
                Some(length.is_none_or(|length| length <= i128::from(*longest)))
            })
            .collect();
        scalar_if(&call.args, Arc::new(are_short))
    }
}

//! `a # b`. The optimizer makes 0 of the operator if both sides look alike, even if they are NULL.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, downcast_integer_array, new_null_array};
use datafusion::arrow::compute::kernels::bitwise::bitwise_xor;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use values::error::Error;

use crate::functions::scalar_if;

pub(crate) fn function() -> ScalarUDF {
    Xor(Signature::any(2, Volatility::Immutable)).into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Xor(Signature);

impl ScalarUDFImpl for Xor {
    fn name(&self) -> &'static str {
        "__xor"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, forms: &[DataType]) -> Result<DataType> {
        Ok(forms[0].clone())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let (left, right) = (arrays[0].as_ref(), &arrays[1]);
        let unfit = || Error::unsupported("# of these types");
        let bits: ArrayRef = downcast_integer_array!(
            left => Arc::new(bitwise_xor(left, right.as_primitive_opt().ok_or_else(unfit)?)?),
            DataType::Null => new_null_array(&DataType::Null, right.len()),
            _ => return Err(unfit().into())
        );
        scalar_if(&args.args, bits)
    }
}

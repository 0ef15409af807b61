//! Finds out how a function was called that does not exist: the planner looks for its name before it knows the types of
//! its arguments.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use expressions::functions::no_such_call;

/// Returns a state in which the function that an error misses is there, but accepts no arguments; `None` where the
/// error is another one.
pub(crate) fn with_stand_in(state: &SessionState, error: &DataFusionError) -> Option<SessionState> {
    let DataFusionError::Plan(message) = error.find_root() else { return None };
    let name = message.strip_prefix("Invalid function '")?.split('\'').next()?;
    if state.udf(name).is_ok() {
        // It stands in already, and was called as something else.
        return None;
    }
    let signature = Signature::user_defined(Volatility::Volatile);
    let stand_in = StandIn { name: name.to_owned(), signature };
    let mut state = state.clone();
    state.register_udf(Arc::new(ScalarUDF::from(stand_in))).ok()?;
    Some(state)
}

/// A function that is called by nobody in the right way.
#[derive(Debug, PartialEq, Eq, Hash)]
struct StandIn {
    name: String,
    signature: Signature,
}

impl ScalarUDFImpl for StandIn {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        no_such_call(&self.name, found, "")
    }

    fn return_type(&self, found: &[DataType]) -> Result<DataType> {
        no_such_call(&self.name, found, "")
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        no_such_call(&self.name, &[], "")
    }
}

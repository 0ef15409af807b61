//! `statement_timestamp()`: `now()`, unless that stands still for a transaction.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, lit,
};
use values::error::Error;

use crate::functions::{session_time_type, time_type};

/// When a statement began, in nanoseconds, among the options of its queries.
#[derive(Clone, Copy, Debug)]
pub struct StatementTime(pub i64);

values::session_option!(StatementTime, "statement_time");

pub(super) fn function() -> ScalarUDF {
    Function(time_type(), Signature::nullary(Volatility::Stable)).into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function(DataType, Signature);

impl ScalarUDFImpl for Function {
    fn name(&self) -> &'static str {
        "statement_timestamp"
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.0.clone())
    }

    fn with_updated_config(&self, options: &ConfigOptions) -> Option<ScalarUDF> {
        Some(Self(session_time_type(options), self.1.clone()).into())
    }

    fn simplify(&self, args: Vec<Expr>, context: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let Some(now) = context.query_execution_start_time() else {
            return Ok(ExprSimplifyResult::Original(args));
        };
        let own = context.config_options().extensions.get::<StatementTime>();
        let ns = own.map(|time| time.0).or(now.timestamp_nanos_opt());
        Ok(ExprSimplifyResult::Simplified(lit(ScalarValue::Int64(ns).cast_to(&self.0)?)))
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Err(Error::internal("the optimizer computes statement_timestamp()").into())
    }
}

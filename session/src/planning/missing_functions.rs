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
use values::error::Error;
use values::types::pg_name;

/// What to do instead of calling a function of TimescaleDB.
const REMEDIES: [(&str, &str); 6] = [
    ("add_compression_policy", "leave it out: series tables are always compressed"),
    ("add_retention_policy", "use ALTER DATABASE ... SET TTL, or the ttl of a materialized view"),
    ("create_hypertable", "leave it out: a table with a column \"time\" is a series table"),
    ("drop_chunks", "use DELETE, or ALTER DATABASE ... SET TTL"),
    ("set_chunk_time_interval", "use ALTER DATABASE ... SET VNODE_DURATION"),
    ("time_bucket_gapfill", "use date_bin_gapfill"),
];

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

impl StandIn {
    fn missing(&self, found: &[DataType]) -> DataFusionError {
        let found: Vec<&str> = found.iter().map(pg_name).collect();
        let error = Error::no_function(&format!("{}({})", self.name, found.join(", ")));
        match REMEDIES.iter().find(|(name, _)| *name == self.name) {
            Some((_, remedy)) => error.hint(*remedy).into(),
            None => error.into(),
        }
    }
}

impl ScalarUDFImpl for StandIn {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, found: &[DataType]) -> Result<Vec<DataType>> {
        Err(self.missing(found))
    }

    fn return_type(&self, found: &[DataType]) -> Result<DataType> {
        Err(self.missing(found))
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Err(self.missing(&[]))
    }
}

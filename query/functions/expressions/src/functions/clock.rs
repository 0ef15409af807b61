//! `clock_timestamp()`, which reads the node's clock for each row.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use datafusion::arrow::array::TimestampNanosecondArray;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use model::{Clock, SystemClock};

use crate::functions::time_type;

/// The name of the function.
pub const CLOCK: &str = "__clock_timestamp";

/// So often the clock is read for one row. That outlasts a microsecond, and ends if the clock was set back.
const READINGS_MAX: usize = 256;

/// The latest microsecond that a row has got.
static LATEST_US: AtomicI64 = AtomicI64::new(0);

/// Waits for a microsecond that no other row has, because rows with the same time replace or refuse each other.
fn unused_us() -> i64 {
    let mut now = 0;
    for _ in 0..READINGS_MAX {
        now = SystemClock.now_ns() / 1_000;
        if LATEST_US.fetch_max(now, Ordering::Relaxed) < now {
            break;
        }
    }
    now
}

pub(super) fn function() -> ScalarUDF {
    Function(Signature::nullary(Volatility::Volatile)).into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function(Signature);

impl ScalarUDFImpl for Function {
    fn name(&self) -> &'static str {
        CLOCK
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(time_type())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        // PostgreSQL's drivers read microseconds.
        let times = (0..args.number_rows).map(|_| unused_us() * 1_000);
        let times = TimestampNanosecondArray::from_iter_values(times).with_data_type(time_type());
        Ok(ColumnarValue::Array(Arc::new(times)))
    }
}

//! `histogram(value, min, max, buckets)`: how many values lie below a range, in each of its equal parts, and above it.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Int32Array, ListArray};
use datafusion::arrow::datatypes::{DataType, Float64Type, Int32Type};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility,
};
use model::sqlstate::{
    INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION, INVALID_PARAMETER_VALUE,
    NUMERIC_VALUE_OUT_OF_RANGE, PROGRAM_LIMIT_EXCEEDED,
};
use values::error::{self, Error};

/// The most parts of the range. Each group has a count of each.
const BUCKETS_MAX: i32 = 100_000;

/// The analyzer calls it `histogram`, unless a user's function has that name.
pub(crate) fn aggregate() -> AggregateUDF {
    let mut forms = vec![DataType::Float64; 3];
    forms.push(DataType::Int32);
    Histogram { signature: Signature::exact(forms, Volatility::Immutable) }.into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Histogram {
    signature: Signature,
}

impl AggregateUDFImpl for Histogram {
    fn name(&self) -> &'static str {
        "__histogram"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::new_list(DataType::Int32, true))
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::<Counts>::default())
    }
}

/// Empty until the first value. It is also the partial result.
#[derive(Debug, Default)]
struct Counts(Vec<i32>);

/// Returns what `width_bucket` does.
fn place(value: f64, [low, high]: [f64; 2], buckets: i32) -> error::Result<usize> {
    let invalid = |message| Err(Error::new(INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION, message));
    if low > high {
        return Err(Error::new(INVALID_PARAMETER_VALUE, "lower bound cannot exceed upper bound"));
    }
    let parts = f64::from(buckets);
    Ok(match buckets {
        ..=0 => return invalid("count must be greater than zero"),
        _ if buckets > BUCKETS_MAX => {
            let message = format!("a histogram has at most {BUCKETS_MAX} buckets");
            return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message));
        }
        _ if value.is_nan() => return invalid("operand cannot be NaN"),
        _ if !low.is_finite() || !high.is_finite() => {
            return invalid("lower and upper bounds must be finite");
        }
        _ if low == high => return invalid("lower bound cannot equal upper bound"),
        _ if value < low => 0,
        _ if value >= high => buckets as usize + 1,
        _ if (parts * (high - low)).is_infinite() => {
            let share = (value / 2.0 - low / 2.0) / (high / 2.0 - low / 2.0);
            (parts * share + 1.0).min(parts) as usize
        }
        _ => (parts * (value - low) / (high - low) + 1.0).min(parts + 1.0) as usize,
    })
}

impl Counts {
    fn add(&mut self, length: usize, at: usize, count: i32) -> error::Result<()> {
        if self.0.is_empty() {
            self.0.resize(length, 0);
        }
        if self.0.len() != length {
            let message = "number of buckets must not change between calls";
            return Err(Error::new(INVALID_PARAMETER_VALUE, message));
        }
        let overflow = || Error::new(NUMERIC_VALUE_OUT_OF_RANGE, "overflow in histogram");
        self.0[at] = self.0[at].checked_add(count).ok_or_else(overflow)?;
        Ok(())
    }
}

impl Accumulator for Counts {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        let [values, lows, highs] = [0, 1, 2].map(|at| arguments[at].as_primitive::<Float64Type>());
        let rows = values.iter().zip(lows).zip(highs).zip(arguments[3].as_primitive::<Int32Type>());
        for row in rows {
            if let (((Some(value), Some(low)), Some(high)), Some(buckets)) = row {
                let at = place(value, [low, high], buckets)?;
                self.add(buckets as usize + 2, at, 1)?;
            }
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for counts in states[0].as_list::<i32>().iter().flatten() {
            let counts = counts.as_primitive::<Int32Type>().values();
            for (at, count) in counts.iter().enumerate() {
                self.add(counts.len(), at, *count)?;
            }
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        if self.0.is_empty() {
            return Ok(ScalarValue::new_null_list(DataType::Int32, true, 1));
        }
        let counts = Arc::new(Int32Array::from(self.0.clone()));
        let list: ListArray = SingleRowListArrayBuilder::new(counts).build_list_array();
        Ok(ScalarValue::List(Arc::new(list)))
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.0.capacity() * size_of::<i32>()
    }
}

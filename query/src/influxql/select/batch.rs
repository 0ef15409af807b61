//! Shows a batch of SQL's result to the evaluator. Its columns are the time, tags and values, in this order.

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Decimal128Array, Float64Array, Int64Array, StringArray,
    TimestampNanosecondArray, UInt64Array,
};
use datafusion::arrow::compute::{cast, partition};
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::error::DataFusionError;
use influxql::{Batch, Value};
use values::error::{Error, Result};

pub(crate) struct ArrowBatch {
    times: TimestampNanosecondArray,
    tags: Vec<StringArray>,
    values: Vec<Values>,
    run_ends: Vec<usize>,
}

enum Values {
    Float(Float64Array),
    Integer(Int64Array),
    Unsigned(UInt64Array),
    /// Sums of integers, which wrap around in InfluxQL.
    Wide(Decimal128Array),
    Boolean(BooleanArray),
    String(StringArray),
    Time(TimestampNanosecondArray),
}

impl ArrowBatch {
    /// The batch has rows, and `tags` columns of tags.
    pub(crate) fn new(batch: &RecordBatch, tags: usize) -> Result<Self> {
        let (tags, values) = batch.columns()[1..].split_at(tags);
        let Values::Time(times) = Values::new(batch.column(0))? else {
            return Err(Error::internal("the first column of a read is not its time"));
        };
        let run_ends = match tags {
            [] => vec![batch.num_rows()],
            tags => partition(tags)
                .map_err(DataFusionError::from)?
                .ranges()
                .iter()
                .map(|run| run.end)
                .collect(),
        };
        Ok(Self {
            times,
            tags: tags.iter().map(strings).collect::<Result<_>>()?,
            values: values.iter().map(Values::new).collect::<Result<_>>()?,
            run_ends,
        })
    }
}

impl Values {
    fn new(array: &ArrayRef) -> Result<Self> {
        Ok(match array.data_type() {
            DataType::Float64 => Self::Float(array.as_primitive().clone()),
            DataType::Int64 => Self::Integer(array.as_primitive().clone()),
            DataType::UInt64 => Self::Unsigned(array.as_primitive().clone()),
            DataType::Decimal128(_, 0) => Self::Wide(array.as_primitive().clone()),
            DataType::Boolean => Self::Boolean(array.as_boolean().clone()),
            DataType::Timestamp(TimeUnit::Nanosecond, _) => {
                Self::Time(array.as_primitive().clone())
            }
            DataType::Utf8 | DataType::Utf8View | DataType::LargeUtf8 => {
                Self::String(strings(array)?)
            }
            other => return Err(Error::internal(format!("a read gave values of type {other}"))),
        })
    }
}

fn strings(array: &ArrayRef) -> Result<StringArray> {
    Ok(cast(array, &DataType::Utf8).map_err(DataFusionError::from)?.as_string().clone())
}

impl Batch for ArrowBatch {
    fn run_ends(&self) -> Vec<usize> {
        self.run_ends.clone()
    }

    fn tag(&self, tag: usize, row: usize) -> &str {
        if self.tags[tag].is_valid(row) { self.tags[tag].value(row) } else { "" }
    }

    fn times(&self) -> &[i64] {
        self.times.values()
    }

    fn sum(&self, column: usize, row: usize) -> Option<f64> {
        match &self.values[column] {
            Values::Wide(values) => values.is_valid(row).then(|| values.value(row) as f64),
            _ => self.value(column, row).as_float(),
        }
    }

    #[inline]
    fn value(&self, column: usize, row: usize) -> Value {
        match &self.values[column] {
            Values::Float(values) if values.is_valid(row) => Value::Float(values.value(row)),
            Values::Integer(values) if values.is_valid(row) => Value::Integer(values.value(row)),
            Values::Unsigned(values) if values.is_valid(row) => Value::Unsigned(values.value(row)),
            Values::Wide(values) if values.is_valid(row) => {
                Value::Integer(values.value(row) as i64)
            }
            Values::Boolean(values) if values.is_valid(row) => Value::Boolean(values.value(row)),
            Values::String(values) if values.is_valid(row) => values.value(row).into(),
            Values::Time(values) if values.is_valid(row) => Value::Time(values.value(row)),
            _ => Value::Null,
        }
    }
}

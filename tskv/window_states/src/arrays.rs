//! Window states as Arrow arrays, in the types of [`StatePart::data_type`].

use std::sync::Arc;

use arrow::array::{
    ArrayRef, BinaryArray, BooleanArray, Decimal128Array, Float64Array, Int64Array, NullArray,
    StringArray, TimestampNanosecondArray, UInt64Array,
};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use model::schema::TIME_ZONE;
use model::{ColumnId, ValueType};

use crate::field::FieldStates;
use crate::list::States;
use crate::numerics::Numeric;
use crate::request::StatePart;

impl States {
    /// Returns the columns `first_time`, `last_time` and `rows`, then the parts. A part that the states do not have is
    /// of type `Null`.
    pub fn into_arrays(mut self, parts: &[(ColumnId, ValueType, StatePart)]) -> Vec<ArrayRef> {
        let (len, rows) = (self.len(), counts(&self.rows));
        let parts = parts.iter().map(|(id, _, part)| {
            let field = self.fields.iter_mut().find(|field| field.id == *id);
            let array = field.and_then(|field| field.array(*part));
            array.unwrap_or_else(|| Arc::new(NullArray::new(len)))
        });
        let keys = [times(self.first_times, None), times(self.last_times, None), rows];
        keys.into_iter().chain(parts).collect()
    }
}

impl FieldStates {
    fn array(&mut self, part: StatePart) -> Option<ArrayRef> {
        let has_empty = self.counts.contains(&0);
        let nulls = has_empty.then(|| self.counts.iter().map(|count| *count > 0).collect());
        let of = self.value_type;
        let end = if matches!(part, StatePart::First | StatePart::FirstTime) {
            &self.first
        } else {
            &self.last
        };
        Some(match part {
            StatePart::Count => counts(&self.counts),
            StatePart::Sum => match &self.float_sums {
                Some(sums) => Arc::new(Float64Array::new(sums.clone().into(), nulls)),
                None => Arc::new(
                    Decimal128Array::new(self.integer_sums.clone()?.into(), nulls)
                        .with_data_type(DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0)),
                ),
            },
            StatePart::Min => values(of, self.min.as_ref()?.iter().copied(), nulls),
            StatePart::Max => values(of, self.max.as_ref()?.iter().copied(), nulls),
            StatePart::First | StatePart::Last => {
                values(of, end.as_ref()?.iter().map(|(_, bits)| *bits), nulls)
            }
            StatePart::FirstTime | StatePart::LastTime => {
                times(end.as_ref()?.iter().map(|(time, _)| *time).collect(), nulls)
            }
            StatePart::Sketch(kind) => {
                let (_, sketches) = self.sketches.iter_mut().find(|(other, _)| *other == kind)?;
                let sketches = sketches.iter_mut().zip(&self.counts);
                let bytes = sketches.map(|(sketch, count)| (*count > 0).then(|| sketch.encode()));
                Arc::new(bytes.collect::<BinaryArray>())
            }
            StatePart::Numeric(part) => {
                let all = self.numerics_of(part)?.iter();
                Arc::new(all.map(|one| one.as_ref().map(Numeric::to_text)).collect::<StringArray>())
            }
        })
    }
}

fn counts(counts: &[u64]) -> ArrayRef {
    Arc::new(Int64Array::from_iter_values(counts.iter().map(|count| count.cast_signed())))
}

fn times(times: Vec<i64>, nulls: Option<NullBuffer>) -> ArrayRef {
    Arc::new(TimestampNanosecondArray::new(times.into(), nulls).with_timezone(TIME_ZONE))
}

/// Makes values of their bits.
pub(crate) fn values(
    of: ValueType,
    bits: impl Iterator<Item = u64>,
    nulls: Option<NullBuffer>,
) -> ArrayRef {
    match of {
        ValueType::F64 => Arc::new(Float64Array::new(bits.map(f64::from_bits).collect(), nulls)),
        ValueType::I64 => Arc::new(Int64Array::new(bits.map(u64::cast_signed).collect(), nulls)),
        ValueType::U64 | ValueType::Str => Arc::new(UInt64Array::new(bits.collect(), nulls)),
        ValueType::Bool => Arc::new(BooleanArray::new(bits.map(|bits| bits > 0).collect(), nulls)),
    }
}

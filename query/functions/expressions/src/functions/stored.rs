//! PostgreSQL's types in the fields of series tables: values to what storage holds, and back.
//!
//! Dates, times and narrow numerics are integers there, a `real` is a double, and what has no
//! number is its text in UTC. Invariant: a value that was assigned to its column comes back equal.
// FORMAT: docs/formats/points.md, v1

use std::sync::{Arc, LazyLock};

use bytes::BytesMut;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, StringArray, StringBuilder};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Int16Type, Int32Type, Int64Type, TimeUnit,
    TimestampMicrosecondType, TimestampNanosecondType,
};
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use model::schema::TIME_ZONE;
use model::sqlstate;
use model::time::DAY_NS;
use values::array::parse_nested;
use values::error::Error;
use values::numeric::arrays::is_free;
use values::text::typed_column;
use values::time_zone::Zone;

use super::text_input;
use crate::numeric::texts::converted;

/// The name of the function that reads stored values. Its second argument only tells the type.
pub const FROM_STORED: &str = "__from_stored";

static FUNCTION: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| {
    Arc::new(ScalarUDF::from(FromStored(Signature::any(2, Volatility::Immutable))))
});

#[derive(Debug, PartialEq, Eq, Hash)]
struct FromStored(Signature);

/// Returns the function [`FROM_STORED`].
pub fn scalar() -> Arc<ScalarUDF> {
    Arc::clone(&FUNCTION)
}

impl ScalarUDFImpl for FromStored {
    fn name(&self) -> &str {
        FROM_STORED
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        Ok(arguments.last().cloned().unwrap_or(DataType::Null))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let stored = args.args[0].to_array(args.number_rows)?;
        Ok(ColumnarValue::Array(from_stored(&stored, args.return_field.data_type())?))
    }
}

/// Converts the values of a column to the Arrow type that stores them.
///
/// # Errors
/// 22008 for a date that is not within the range of times.
pub fn to_stored(values: &ArrayRef, stored: &DataType) -> Result<ArrayRef> {
    Ok(match (values.data_type(), stored) {
        (given, _) if given == stored => Arc::clone(values),
        (DataType::Date32, DataType::Timestamp(..)) => {
            let beyond = || {
                Error::new(sqlstate::DATETIME_FIELD_OVERFLOW, "date out of range for a time column")
                    .hint("times lie between the years 1677 and 2262")
            };
            let times =
                values.as_primitive::<Date32Type>().try_unary::<_, TimestampNanosecondType, _>(
                    |days| i64::from(days).checked_mul(DAY_NS).ok_or_else(beyond),
                )?;
            Arc::new(times.with_timezone(TIME_ZONE))
        }
        (DataType::Timestamp(..), DataType::Timestamp(..)) => {
            let times = values.as_primitive::<TimestampNanosecondType>();
            Arc::new(times.clone().with_timezone(TIME_ZONE))
        }
        (given, DataType::Timestamp(..)) if given.is_integer() => {
            from_stored(&checked_cast(values, &DataType::Int64)?, stored)?
        }
        // At most 18 digits.
        (DataType::Decimal128(..), DataType::Int64) => Arc::new(
            values.as_primitive::<Decimal128Type>().unary::<_, Int64Type>(|scaled| scaled as i64),
        ),
        (DataType::Decimal128(..), _) => {
            let texts = texts(values)?;
            Arc::new(texts.iter().map(|text| text.map(without_last_zeros)).collect::<StringArray>())
        }
        (given, DataType::Utf8) if !given.is_integer() => Arc::new(texts(values)?),
        _ => checked_cast(values, stored)?,
    })
}

/// Converts stored values to the Arrow type of their column.
///
/// # Errors
/// Values that no column of the type stores.
pub fn from_stored(stored: &ArrayRef, wanted: &DataType) -> Result<ArrayRef> {
    let times = stored.as_primitive_opt::<TimestampNanosecondType>();
    let (numbers, texts) = (stored.as_primitive_opt::<Int64Type>(), stored.as_string_opt::<i32>());
    Ok(match (wanted, times, numbers, texts) {
        _ if stored.data_type() == wanted => Arc::clone(stored),
        (DataType::Date32, Some(times), ..) => {
            Arc::new(times.unary::<_, Date32Type>(|ns| ns.div_euclid(DAY_NS) as i32))
        }
        (DataType::Timestamp(_, zone), Some(times), ..) => {
            Arc::new(times.clone().with_timezone_opt(zone.clone()))
        }
        (DataType::Timestamp(TimeUnit::Microsecond, zone), _, Some(numbers), _) => Arc::new(
            numbers.reinterpret_cast::<TimestampMicrosecondType>().with_timezone_opt(zone.clone()),
        ),
        (DataType::Timestamp(_, zone), _, Some(numbers), _) => Arc::new(
            numbers.reinterpret_cast::<TimestampNanosecondType>().with_timezone_opt(zone.clone()),
        ),
        (DataType::Decimal128(precision, scale), _, Some(numbers), _) => {
            let scaled = numbers.unary::<_, Decimal128Type>(i128::from);
            Arc::new(scaled.with_precision_and_scale(*precision, *scale)?)
        }
        (DataType::Int16, _, Some(numbers), _) if fit_in_bits(numbers.values(), i16::BITS) => {
            Arc::new(numbers.unary::<_, Int16Type>(|number| number as i16))
        }
        (DataType::Int32, _, Some(numbers), _) if fit_in_bits(numbers.values(), i32::BITS) => {
            Arc::new(numbers.unary::<_, Int32Type>(|number| number as i32))
        }
        (DataType::Date32, _, Some(numbers), _) if fit_in_bits(numbers.values(), i32::BITS) => {
            Arc::new(numbers.unary::<_, Date32Type>(|number| number as i32))
        }
        // The sum of stored numerics.
        (DataType::Decimal128(precision, scale), ..) if stored.data_type().is_decimal() => {
            let scaled = checked_cast(stored, &DataType::Decimal128(38, 0))?;
            let scaled = scaled.as_primitive::<Decimal128Type>().clone();
            Arc::new(scaled.with_precision_and_scale(*precision, *scale)?)
        }
        (.., Some(texts)) => parsed(texts, wanted)?,
        _ => checked_cast(stored, wanted)?,
    })
}

fn parsed(texts: &StringArray, wanted: &DataType) -> Result<ArrayRef> {
    match wanted {
        DataType::List(item) => {
            let (mut elements, mut lengths) =
                (StringBuilder::new(), Vec::with_capacity(texts.len()));
            for text in texts {
                let array = parse_nested(text.unwrap_or("{}"))?;
                lengths.push(array.elements.len());
                elements.extend(array.elements);
            }
            let (elements, offsets) = (elements.finish(), OffsetBuffer::from_lengths(lengths));
            let elements = parsed(&elements, item.data_type())?;
            Ok(Arc::new(ListArray::try_new(
                Arc::clone(item),
                offsets,
                elements,
                texts.nulls().cloned(),
            )?))
        }
        DataType::Float32
        | DataType::Float64
        | DataType::Date32
        | DataType::Time64(_)
        | DataType::Timestamp(..)
        | DataType::Binary
        | DataType::Interval(_) => text_input::read(texts, wanted, &Zone::default()),
        _ if is_free(wanted) => Ok(converted(texts)?),
        // Arrow reads no text as a decimal with a negative scale.
        DataType::Decimal128(_, ..0) => {
            checked_cast(&checked_cast(texts, &DataType::Decimal128(38, 0))?, wanted)
        }
        _ => checked_cast(texts, wanted),
    }
}

fn texts(values: &ArrayRef) -> Result<StringArray> {
    let zone = Zone::default();
    let column = typed_column(values, &zone)?;
    let (mut texts, mut text) = (StringBuilder::new(), BytesMut::new());
    for row in 0..values.len() {
        text.clear();
        let is_valid = column.put_text(row, &mut text)?;
        texts.append_option(is_valid.then(|| String::from_utf8_lossy(&text)));
    }
    Ok(texts.finish())
}

/// Checks the range of all numbers with vector instructions. Arrow's cast branches for each.
fn fit_in_bits(numbers: &[i64], bits: u32) -> bool {
    let half = 1_i64 << (bits - 1);
    numbers.iter().fold(0, |all, number| all | number.wrapping_add(half)) >> bits == 0
}

fn without_last_zeros(digits: &str) -> &str {
    if digits.contains('.') { digits.trim_end_matches('0').trim_end_matches('.') } else { digits }
}

fn checked_cast(values: &dyn Array, to: &DataType) -> Result<ArrayRef> {
    Ok(cast_with_options(values, to, &CastOptions { safe: false, ..CastOptions::default() })?)
}

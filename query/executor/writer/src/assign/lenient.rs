//! Assignments to the temporary tables of the dialect `cnosdb`. They take what a cast takes, as in 0.2.0:
//! `tests/clients/released_temporary.py` compares the two.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray, new_null_array};
use datafusion::arrow::compute::{CastOptions, cast, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Int64Type};
use datafusion::common::ScalarValue;
use expressions::functions::text_input;
use model::ordinary::{ColumnType, OrdinaryColumn};
use typing::SqlType;
use values::array::parse_nested;
use values::column_types::{NUMERIC_DIGITS, arrow_type};
use values::error::Result;
use values::numeric::arrays as numerics;
use values::time_zone::Zone;

use super::{DIGITS_MAX, convert, exact_times, integers, is_text, out_of_range};

/// Returns whether a column takes a `bigint` or a float for seconds, and other numbers for nanoseconds.
pub fn counts_time(column: &OrdinaryColumn) -> bool {
    column.is_lenient && matches!(arrow_type(&column.column_type), DataType::Timestamp(..))
}

/// Returns a parameter that stands alone for a column. Even a `bigint` counts nanoseconds there.
pub fn lenient_parameter(value: &ScalarValue, column: &OrdinaryColumn) -> Option<ScalarValue> {
    let ScalarValue::Int64(ns) = value else { return None };
    counts_time(column).then(|| ScalarValue::Decimal128(ns.map(i128::from), DIGITS_MAX as u8, 0))
}

/// Converts as a cast does: it keeps nanoseconds, rounds numerics, and takes numbers for times.
pub(super) fn as_by_cast(
    values: &ArrayRef,
    source: Option<&SqlType>,
    to: &ColumnType,
    zone: &Zone,
) -> Result<Option<ArrayRef>> {
    use ColumnType as To;
    let (from, wanted) = (values.data_type(), arrow_type(to));
    if numerics::is_free(from) && (wanted.is_temporal() || *to == To::Bool) {
        return as_by_cast(&numerics::cast(values, &DataType::Float64)?, None, to, zone);
    }
    Ok(match (from, to) {
        (DataType::Timestamp(..), To::Time | To::Timestamp | To::TimestampTz) => {
            Some(exact_times(values, &wanted, zone)?)
        }
        (DataType::Utf8, To::Time | To::Timestamp | To::TimestampTz | To::Interval) => {
            Some(text_input::read(values.as_string(), &wanted, zone)?)
        }
        (
            DataType::Int64 | DataType::Float32 | DataType::Float64,
            To::Timestamp | To::TimestampTz,
        ) => {
            // By its text, a `real` gets no further digits.
            let plain = if *from == DataType::Float32 {
                &cast(&cast(values, &DataType::Utf8)?, &DataType::Float64)?
            } else {
                values
            };
            let seconds = numerics::cast(plain, &DataType::Decimal128(DIGITS_MAX as u8, 9))?;
            let ns = seconds
                .as_primitive::<Decimal128Type>()
                .try_unary::<_, Int64Type, _>(i64::try_from);
            Some(cast(&ns.map_err(|_| out_of_range(to))?, &wanted)?)
        }
        (_, To::WideTimestamp | To::WideTimestampTz) if from.is_numeric() => {
            as_by_cast(values, None, &to.narrow(), zone)?
                .map(|times| cast(&times, &wanted))
                .transpose()?
        }
        (_, To::Time | To::Timestamp | To::TimestampTz) if from.is_integer() => {
            Some(cast(&integers(values, &To::I64, zone)?, &wanted)?)
        }
        (DataType::Utf8, To::Array(_)) => convert(&as_arrays(values.as_string()), None, to, zone)?,
        (DataType::Time64(_), _) if is_text(to) => {
            convert(&cast(values, &wanted)?, None, to, zone)?
        }
        _ if *from == wanted && has_nanoseconds(from) => Some(Arc::clone(values)),
        (_, To::Numeric(None)) => {
            as_by_cast(values, source, &To::Numeric(Some(NUMERIC_DIGITS)), zone)?
        }
        _ => match (convert(values, source, to, zone)?, to) {
            (None, To::Array(_)) => match numerics::cast(values, &wanted) {
                Ok(near) => convert(&near, None, to, zone)?,
                Err(_) => None,
            },
            (None, _) if wanted.is_primitive() || *to == To::Bool => {
                numerics::cast(values, &wanted).ok()
            }
            (converted, _) => converted,
        },
    })
}

/// Writes each text that lacks the syntax of an array as an array of one element.
fn as_arrays(texts: &StringArray) -> ArrayRef {
    let as_array = |text: &str| {
        let is_array = text.trim_start().starts_with(['{', '[']) && parse_nested(text).is_ok();
        match is_array {
            true => text.to_owned(),
            false => format!("{{\"{}\"}}", text.replace('\\', "\\\\").replace('"', "\\\"")),
        }
    };
    Arc::new(texts.iter().map(|text| text.map(as_array)).collect::<StringArray>())
}

fn has_nanoseconds(form: &DataType) -> bool {
    if let DataType::List(item) = form {
        item.data_type().is_temporal()
    } else {
        form.is_temporal()
    }
}

/// Converts to a type that only temporary tables have.
pub(super) fn native(values: &ArrayRef, form: &DataType, zone: &Zone) -> Result<ArrayRef> {
    let (from, to) = (values.data_type(), ColumnType::Native(form.clone()));
    let near = match form {
        _ if from == form => return Ok(Arc::clone(values)),
        _ if values.null_count() == values.len() => return Ok(new_null_array(form, values.len())),
        DataType::Timestamp(_, Some(_)) => Some(ColumnType::TimestampTz),
        DataType::Timestamp(_, None) => Some(ColumnType::Timestamp),
        DataType::UInt64 if from.is_floating() => return integers(values, &to, zone),
        // The other integers cut a fraction off.
        _ if form.is_integer() && *form != DataType::UInt64 && numerics::is_free(from) => {
            Some(ColumnType::F64)
        }
        _ if form.is_integer() => (*form == DataType::UInt64 || !from.is_numeric())
            .then_some(ColumnType::Numeric(Some((DIGITS_MAX as u8, 0)))),
        _ => return numerics::cast(values, form),
    };
    let near = near.map_or(Ok(None), |near| as_by_cast(values, None, &near, zone))?;
    let options = CastOptions { safe: false, ..CastOptions::default() };
    cast_with_options(near.as_ref().unwrap_or(values), form, &options)
        .map_err(|_| out_of_range(&to))
}

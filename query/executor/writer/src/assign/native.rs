//! Assignments to columns whose type is a physical one. Only temporary tables have them.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, new_null_array};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::DataType;
use expressions::functions::text_input;
use model::ordinary::ColumnType;
use values::column_types::arrow_type;
use values::error::Result;
use values::numeric::arrays as numerics;
use values::time_zone::Zone;

use super::{DIGITS_MAX, convert, exact_times, integers, out_of_range};

/// Converts values to a physical type. Returns `None` if there is no assignment cast.
pub(super) fn to_form(values: &ArrayRef, form: &DataType, zone: &Zone) -> Result<Option<ArrayRef>> {
    let (from, to) = (values.data_type(), ColumnType::Native(form.clone()));
    let near = match form {
        _ if from == form => return Ok(Some(Arc::clone(values))),
        _ if values.null_count() == values.len() => {
            return Ok(Some(new_null_array(form, values.len())));
        }
        DataType::Timestamp(_, Some(_)) => timestamps(values, &ColumnType::TimestampTz, zone)?,
        DataType::Timestamp(_, None) => timestamps(values, &ColumnType::Timestamp, zone)?,
        DataType::UInt64 if from.is_floating() => return integers(values, &to, zone).map(Some),
        _ if !form.is_integer() => return numerics::cast(values, form).map(Some),
        // Integers other than `UInt64` cut a fraction off.
        _ if *form != DataType::UInt64 && numerics::is_free(from) => {
            convert(values, None, &ColumnType::F64, zone)?
        }
        _ if *form != DataType::UInt64 && from.is_numeric() => Some(Arc::clone(values)),
        _ => convert(values, None, &ColumnType::Numeric(Some((DIGITS_MAX as u8, 0))), zone)?,
    };
    let options = CastOptions { safe: false, ..CastOptions::default() };
    near.map(|near| cast_with_options(&near, form, &options).map_err(|_| out_of_range(&to)))
        .transpose()
}

/// Converts values to timestamps that keep their nanoseconds.
fn timestamps(values: &ArrayRef, to: &ColumnType, zone: &Zone) -> Result<Option<ArrayRef>> {
    Ok(match values.data_type() {
        DataType::Timestamp(..) => Some(exact_times(values, &arrow_type(to), zone)?),
        DataType::Utf8 => Some(text_input::read(values.as_string(), &arrow_type(to), zone)?),
        _ => convert(values, None, to, zone)?,
    })
}

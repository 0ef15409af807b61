//! The forms of a string: the blanks of `char(n)`, the length of `name`, and Unicode's normal forms.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, ListArray, RecordBatch, StringArray};
use datafusion::arrow::datatypes::{DataType, Field};
use model::sqlstate::{INVALID_PARAMETER_VALUE, STRING_DATA_RIGHT_TRUNCATION};
use unicode_normalization::UnicodeNormalization;
use values::error::{Error, Result};
use values::quoting::truncated;
use values::sql_type::{BPCHAR, Detail, SqlType};

use crate::functions::by_row::{Definition, Make, Row, Takes};
use crate::functions::size_limits::check;

/// Fills a string up with blanks to a number of characters.
pub const PADDED: &str = "__padded";
/// Refuses a string that has more than blanks beyond a length. Its last argument names the type.
pub const FITTED: &str = "__fitted";
/// Truncates a string as the type `name` does.
pub const NAME: &str = "__name";

pub(super) static ALL: [Definition; 5] = [
    Definition {
        name: FITTED,
        takes: Takes::Types(&[DataType::Utf8, DataType::Int64, DataType::Utf8], 3),
        make: Make::Text(fitted),
    },
    Definition {
        name: PADDED,
        takes: Takes::Types(&[DataType::Utf8, DataType::Int64], 2),
        make: Make::Text(padded),
    },
    Definition {
        name: NAME,
        takes: Takes::Texts(1, 1),
        make: Make::Text(|row| Ok(Some(truncated(row.text(0)).to_owned()))),
    },
    Definition {
        name: "normalize",
        takes: Takes::Texts(1, 2),
        make: Make::Text(|row| normalized(row).map(Some)),
    },
    Definition {
        name: "is_normalized",
        takes: Takes::Texts(1, 2),
        make: Make::Bool(|row| Ok(Some(normalized(row)? == row.text(0)))),
    },
];

/// Removes the last blanks of computed `char` values from rows that are written and not sent. Neither
/// a column of `text` nor one of `char(n)` stores them.
pub fn without_blanks(rows: RecordBatch) -> Result<RecordBatch> {
    let fields = rows.schema_ref().fields();
    if !fields.iter().any(|field| has_blanks(field)) {
        return Ok(rows);
    }
    let columns = rows.columns().iter().zip(fields).map(|(values, field)| {
        if has_blanks(field) { trimmed(values) } else { Arc::clone(values) }
    });
    Ok(RecordBatch::try_new(rows.schema(), columns.collect())?)
}

fn has_blanks(field: &Field) -> bool {
    let ty = SqlType::of_field(field);
    ty.base == BPCHAR && ty.detail == Detail::None
}

fn trimmed(values: &ArrayRef) -> ArrayRef {
    if let Some(lists) = values.as_list_opt::<i32>() {
        let (item, offsets, items, nulls) = lists.clone().into_parts();
        return Arc::new(ListArray::new(item, offsets, trimmed(&items), nulls));
    }
    let Some(texts) = values.as_string_opt::<i32>() else { return Arc::clone(values) };
    Arc::new(texts.iter().map(|text| Some(text?.trim_end_matches(' '))).collect::<StringArray>())
}

fn fitted(row: &Row<'_>) -> Result<Option<String>> {
    let (text, length) = (row.text(0), row.whole(1).unwrap_or_default());
    if text.trim_end_matches(' ').chars().count() as i64 > length {
        let message = format!("value too long for type {}({length})", row.text(2));
        return Err(Error::new(STRING_DATA_RIGHT_TRUNCATION, message));
    }
    Ok(Some(text.to_owned()))
}

fn padded(row: &Row<'_>) -> Result<Option<String>> {
    let (text, width) = (row.text(0), row.whole(1).unwrap_or_default());
    check(1, |_| width)?;
    let blanks = usize::try_from(width).unwrap_or(0).saturating_sub(text.chars().count());
    Ok(Some(text.to_owned() + &" ".repeat(blanks)))
}

fn normalized(row: &Row<'_>) -> Result<String> {
    let (text, form) = (row.text(0), if row.has(1) { row.text(1) } else { "NFC" });
    match form.to_ascii_uppercase().as_str() {
        "NFC" => Ok(text.nfc().collect()),
        "NFD" => Ok(text.nfd().collect()),
        "NFKC" => Ok(text.nfkc().collect()),
        "NFKD" => Ok(text.nfkd().collect()),
        _ => {
            Err(Error::new(INVALID_PARAMETER_VALUE, format!("invalid normalization form: {form}")))
        }
    }
}

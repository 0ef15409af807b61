//! The columns of `json_to_record`: a field of an object as the text that the column's type reads.

use crate::functions::by_row::{Definition, Make, Row, Takes};
use crate::functions::json::parts::unquoted;
use crate::functions::json::{RECORD_ARRAY, RECORD_JSON, RECORD_TEXT, document};
use values::error::{Error, Result};
use values::json::{Json, Part};

pub(super) const ALL: &[Definition] = &[
    of_field(RECORD_TEXT, |row| field(row, unquoted)),
    of_field(RECORD_JSON, |row| field(row, |part| Some(part.text.to_owned()))),
    of_field(RECORD_ARRAY, |row| {
        field(row, |part| match part.value {
            Json::Array(_) => Some(array_text(part)),
            _ => unquoted(part),
        })
    }),
];

const fn of_field(name: &'static str, make: fn(&Row<'_>) -> Result<Option<String>>) -> Definition {
    Definition { name, takes: Takes::Texts(2, 2), make: Make::Text(make) }
}

/// A field that is missing or `null` is NULL.
fn field(row: &Row<'_>, text: fn(&Part<'_>) -> Option<String>) -> Result<Option<String>> {
    let record = document(row, 0)?.value;
    if !matches!(record, Json::Object(_)) {
        let message = format!("cannot make a record of a JSON {}", record.type_name());
        return Err(Error::new("22023", message).hint("each record is an object"));
    }
    Ok(record.field(row.text(1)).filter(|part| part.value != Json::Null).and_then(text))
}

/// Writes a JSON array, or an element of one, as in an array literal.
fn array_text(part: &Part<'_>) -> String {
    if let Json::Array(elements) = &part.value {
        return format!("{{{}}}", elements.iter().map(array_text).collect::<Vec<_>>().join(","));
    }
    let quoted = |text: String| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    unquoted(part).map_or_else(|| "NULL".to_owned(), quoted)
}

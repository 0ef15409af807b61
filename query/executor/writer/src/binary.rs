//! The values of binary COPY as texts, so that one reader checks all formats.

use datafusion::arrow::datatypes::DataType;
use intake::decoder::BinaryReader;
use model::ordinary::ColumnType;
use model::{Column, ColumnKind, ValueType};
use values::bytes::numeric_text;
use values::error::Result;
use values::wire_type::{WireType, malformed};

use crate::assign::is_text;

/// Returns the reader for a column of a series table; `None` if the decoder reads it by itself.
pub fn series_binary_reader(column: &Column) -> Option<BinaryReader> {
    match (&column.exact_type, column.kind) {
        (Some(exact), _) => binary_reader(exact),
        (None, ColumnKind::Field(ValueType::U64)) => Some(Box::new(unsigned_text)),
        (None, _) => None,
    }
}

/// Returns the reader for a type; `None` for strings, which the decoder reads by itself.
pub(super) fn binary_reader(column_type: &ColumnType) -> Option<BinaryReader> {
    let ty = WireType::of_stored(column_type);
    Some(match column_type {
        _ if is_text(column_type) => return None,
        // This server sends these as strings.
        ColumnType::Native(DataType::Decimal256(..)) => {
            Box::new(|bytes| numeric_text(bytes).or_else(|| utf8(bytes).ok()))
        }
        _ => Box::new(move |bytes| ty.binary_to_text(bytes, &utf8).ok()),
    })
}

/// Reads a `numeric`, as clients are told, or an integer. A `numeric` of eight bytes is zero.
fn unsigned_text(bytes: &[u8]) -> Option<String> {
    Some(match bytes.len() {
        2 => i16::from_be_bytes(bytes.try_into().ok()?).to_string(),
        4 => i32::from_be_bytes(bytes.try_into().ok()?).to_string(),
        8 => i64::from_be_bytes(bytes.try_into().ok()?).to_string(),
        _ => numeric_text(bytes)?,
    })
}

fn utf8(bytes: &[u8]) -> Result<String> {
    let text = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    text.map(str::to_owned).ok_or_else(malformed)
}

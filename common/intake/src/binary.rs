//! COPY's binary format.

use model::input_error::{Error, Result};
use model::time::EPOCH_2000_US;
use model::{Column, ColumnKind, ValueType};

use crate::cells::Cell;
use crate::encoding::utf8;
use crate::input::{Input, ROW_BYTES_MAX};
use crate::records::Field;

const SIGNATURE: &[u8; 11] = b"PGCOPY\n\xff\r\n\0";
/// The signature, flags, and the length of an extension.
const HEADER_BYTES: usize = 19;

/// Passes the header. Returns false if it is not complete yet.
pub(crate) fn pass_header(input: &mut Input) -> Result<bool> {
    const UNKNOWN: &str = "COPY file signature not recognized";
    const INVALID: &str = "invalid COPY file header";
    let rest = input.rest();
    let Some(extension) = length_at(rest, HEADER_BYTES - 4) else {
        return incomplete(input, UNKNOWN);
    };
    if !rest.starts_with(SIGNATURE) {
        return Err(Error::format(UNKNOWN));
    }
    let len = HEADER_BYTES + usize::try_from(extension).map_err(|_| Error::format(INVALID))?;
    if rest.len() < len {
        return incomplete(input, INVALID);
    }
    input.at += len;
    Ok(true)
}

/// Finds the fields of the next row in the input's buffer. Returns false if there is none, or none yet.
pub(crate) fn split(input: &mut Input, expected: usize, fields: &mut Vec<Field>) -> Result<bool> {
    const CUT: &str = "unexpected EOF in COPY data";
    let Some(count) = input.rest().first_chunk() else { return incomplete(input, CUT) };
    let count = i16::from_be_bytes(*count);
    if count == -1 {
        input.stop();
        return Ok(false);
    }
    if usize::try_from(count) != Ok(expected) {
        return Err(Error::format(format!("row field count is {count}, expected {expected}")));
    }
    fields.clear();
    let mut end = input.at + 2;
    for _ in 0..expected {
        let Some(len) = length_at(&input.buffer, end) else { return incomplete(input, CUT) };
        let (start, is_null) = (end + 4, len == -1);
        let len =
            usize::try_from(if is_null { 0 } else { len }).ok().filter(|len| *len <= ROW_BYTES_MAX);
        end = start + len.ok_or_else(|| Error::format("invalid field size"))?;
        fields.push(Field { start, end, is_null, is_number: false });
    }
    if end > input.buffer.len() {
        return incomplete(input, CUT);
    }
    input.at = end;
    Ok(true)
}

fn length_at(bytes: &[u8], at: usize) -> Option<i32> {
    bytes.get(at..)?.first_chunk().copied().map(i32::from_be_bytes)
}

fn incomplete(input: &mut Input, message: &str) -> Result<bool> {
    if input.has_ended && !input.rest().is_empty() {
        return Err(Error::format(message));
    }
    input.wait().map(|()| false)
}

pub(crate) fn is_text(column: &Column) -> bool {
    matches!(column.kind, ColumnKind::Tag | ColumnKind::Field(ValueType::Str))
}

pub(crate) fn cell<'a>(bytes: &'a [u8], column: &Column) -> Result<Cell<'a>> {
    let wrong = || Error::format("incorrect binary data format");
    let integer = || match bytes.len() {
        2 => Some(i64::from(i16::from_be_bytes(bytes.try_into().ok()?))),
        4 => Some(i64::from(i32::from_be_bytes(bytes.try_into().ok()?))),
        8 => Some(i64::from_be_bytes(bytes.try_into().ok()?)),
        _ => None,
    };
    match column.kind {
        ColumnKind::Time => {
            let micros = integer().filter(|_| bytes.len() == 8).ok_or_else(wrong)?;
            let ns = micros.checked_add(EPOCH_2000_US).and_then(|us| us.checked_mul(1_000));
            ns.map(Cell::Time).ok_or_else(|| Error::new("22008", "timestamp out of range"))
        }
        ColumnKind::Tag | ColumnKind::Field(ValueType::Str) => Ok(Cell::Text(utf8(bytes)?)),
        ColumnKind::Field(ValueType::I64 | ValueType::U64) => {
            integer().map(Cell::I64).ok_or_else(wrong)
        }
        ColumnKind::Field(ValueType::F64) => match bytes.len() {
            4 => {
                Ok(Cell::F64(f64::from(f32::from_be_bytes(bytes.try_into().map_err(|_| wrong())?))))
            }
            8 => Ok(Cell::F64(f64::from_be_bytes(bytes.try_into().map_err(|_| wrong())?))),
            _ => Err(wrong()),
        },
        ColumnKind::Field(ValueType::Bool) => match bytes {
            [0] => Ok(Cell::Bool(false)),
            [1] => Ok(Cell::Bool(true)),
            _ => Err(wrong()),
        },
    }
}

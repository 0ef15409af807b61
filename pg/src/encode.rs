//! Columns to the fields of PostgreSQL's rows: text as `query` writes it, binary here.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, StructArray};
use arrow::datatypes::Field;
use arrow::record_batch::RecordBatch;
use bytes::{BufMut, BytesMut};
use model::time::EPOCH_2000_NS;
use query::wire_type::{Codec, WireType};
use query::{
    Encoding, NEGATIVE_SIGN, NULL_LENGTH, Session, TypedColumn, Zone, pg_type, put_digits,
    put_numeric_text, time_of_day, typed_column, typed_columns, wire_count,
};

use crate::float_digits;

/// How the values of a column are written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Text,
    /// The binary format that follows from the physical type.
    Binary,
    /// The binary format of an array, or of a type that is held as its text.
    BinaryOf(WireType),
}

impl Form {
    /// Returns the binary format of a type.
    pub(crate) fn binary(ty: WireType) -> Self {
        use Codec::{Address, Array, Extension, Jsonb, Record, Tid, Uuid};
        match &ty.codec {
            // Arrays of other types may be described so.
            Array(_) if ty.oid == pg_type::TEXT_ARRAY => Self::Binary,
            Record(fields) if fields.is_empty() => Self::Binary,
            Address | Array(_) | Extension(_) | Jsonb | Record(_) | Tid | Uuid => {
                Self::BinaryOf(ty)
            }
            _ => Self::Binary,
        }
    }
}

/// How a session's values are written.
#[derive(Clone, Debug)]
pub(crate) struct Style {
    /// In which instants are shown.
    pub(crate) zone: Zone,
    pub(crate) encoding: Encoding,
    /// Whether times have nine digits of a second, not PostgreSQL's six.
    pub(crate) nanoseconds: bool,
    /// The setting of this name, if it rounds floats.
    pub(crate) extra_float_digits: Option<i32>,
}

impl Style {
    /// Returns how rows of queries are written for a session.
    pub(crate) fn of(session: &Session) -> Self {
        Self {
            zone: session.zone(),
            encoding: session.client_encoding(),
            nanoseconds: session.sends_nanoseconds(),
            extra_float_digits: float_digits::of(session),
        }
    }

    /// Prepares the columns of a batch.
    pub(crate) fn columns(&self, batch: &RecordBatch) -> Result<Vec<TypedColumn>, query::Error> {
        let mut columns = typed_columns(batch, &self.zone)?;
        columns
            .iter_mut()
            .zip(batch.schema_ref().fields())
            .for_each(|(column, field)| pad(column, field));
        if self.nanoseconds {
            return Ok(columns);
        }
        columns.into_iter().map(TypedColumn::in_microseconds).collect()
    }
}

/// Fills the values of a stored `char(n)` up with blanks.
fn pad(column: &mut TypedColumn, field: &Field) {
    /// What a type modifier counts from.
    const HEADER: usize = 4;
    /// Longer ones stay as they are: a batch of them would take too much memory.
    const LENGTH_MAX: usize = 4_096;
    if let (TypedColumn::Text(texts), Some(modifier)) = (column, query::modifier(field))
        && query::type_oid(field) == pg_type::BPCHAR
        && let width @ ..=LENGTH_MAX = (modifier as usize).saturating_sub(HEADER)
    {
        *texts = texts.iter().map(|text| text.map(|text| format!("{text:width$}"))).collect();
    }
}

/// Writes a field of a row: its length, then its bytes.
///
/// # Errors
/// A value that its wire type cannot hold, a text that the client's encoding lacks characters of.
pub(crate) fn put_field(
    column: &TypedColumn,
    row: usize,
    form: (&Form, Encoding),
    out: &mut BytesMut,
) -> Result<(), query::Error> {
    let start = out.len();
    out.put_i32(0);
    let length = put_value(column, row, form, out)?;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

/// Writes the bytes of a value, and returns the length that is sent for it.
///
/// # Errors
/// As [`put_field`].
pub(crate) fn put_value(
    column: &TypedColumn,
    row: usize,
    (form, encoding): (&Form, Encoding),
    out: &mut BytesMut,
) -> Result<i32, query::Error> {
    if column.is_null(row) {
        return Ok(NULL_LENGTH);
    }
    let start = out.len();
    match form {
        Form::Text => {
            column.put_text(row, out)?;
        }
        Form::Binary => put_binary(column, row, encoding, out)?,
        Form::BinaryOf(WireType { codec: Codec::Array(element), .. }) => {
            let values =
                if let TypedColumn::Named(values, _) = column { values.as_ref() } else { column };
            match values {
                TypedColumn::List(lists, zone) => {
                    binary_list(&lists.value(row), Some(element), zone, encoding, out)?
                }
                other => put_binary(other, row, encoding, out)?,
            }
        }
        Form::BinaryOf(ty) => {
            column.put_text(row, out)?;
            let text = query::utf8(&out[start..])?.to_owned();
            out.truncate(start);
            match &ty.codec {
                Codec::Record(fields) => put_composite(&text, fields, encoding, out)?,
                _ => out.put_slice(&ty.text_to_binary(&text)?),
            }
        }
    }
    let is_string = || match form {
        Form::Text => true,
        Form::Binary => is_text(column),
        Form::BinaryOf(ty) => ty.codec == Codec::Jsonb,
    };
    if encoding != Encoding::Utf8 && is_string() {
        encode_from(start, encoding, out)?;
    }
    i32::try_from(out.len() - start)
        .map_err(|_| query::Error::new("54000", "a value is larger than 2 GiB"))
}

/// Writes the text of a record as [`binary_record`] writes its values.
fn put_composite(
    text: &str,
    fields: &[WireType],
    encoding: Encoding,
    out: &mut BytesMut,
) -> Result<(), query::Error> {
    let zone = Zone::default();
    out.put_i32(fields.len() as i32);
    for (ty, text) in fields.iter().zip(query::record::parse(text, fields.len())?) {
        let value = match text {
            Some(text) => query::parameter_of_text(&text, &ty.widest_form(), &zone, 0)?,
            None => query::ScalarValue::Utf8(None),
        };
        out.put_i32(ty.oid);
        put_field(
            &typed_column(&value.to_array()?, &zone)?,
            0,
            (&Form::binary(ty.clone()), encoding),
            out,
        )?;
    }
    Ok(())
}

/// Returns whether a value's binary form is its text.
fn is_text(column: &TypedColumn) -> bool {
    matches!(column, TypedColumn::Text(_) | TypedColumn::Other(_))
}

/// Writes the text behind a place anew, in another encoding.
pub(crate) fn encode_from(
    start: usize,
    encoding: Encoding,
    out: &mut BytesMut,
) -> Result<(), query::Error> {
    if out[start..].is_ascii() {
        return Ok(());
    }
    let text = out[start..].to_vec();
    out.truncate(start);
    out.put_slice(&encoding.encode(query::utf8(&text)?)?);
    Ok(())
}

fn put_binary(
    column: &TypedColumn,
    row: usize,
    encoding: Encoding,
    out: &mut BytesMut,
) -> Result<(), query::Error> {
    match column {
        TypedColumn::Bool(array) => out.put_u8(u8::from(array.value(row))),
        TypedColumn::I16(array) => out.put_i16(array.value(row)),
        TypedColumn::I32(array) => out.put_i32(array.value(row)),
        TypedColumn::I64(array) => out.put_i64(array.value(row)),
        TypedColumn::U64(array) => put_numeric(array.value(row), out),
        TypedColumn::F32(array) => out.put_f32(array.value(row)),
        TypedColumn::F64(array) => out.put_f64(array.value(row)),
        TypedColumn::Time(array, _) => {
            out.put_i64(array.value(row).div_euclid(1_000) - EPOCH_2000_NS / 1_000);
        }
        TypedColumn::WideTime(array, _) => {
            out.put_i64(wire_count(array.value(row), array.data_type()))
        }
        TypedColumn::Date(array) => {
            out.put_i32(wire_count(array.value(row).into(), array.data_type()) as i32)
        }
        TypedColumn::Bytes(array, _) => out.put_slice(array.value(row)),
        TypedColumn::Interval(array, _) => {
            let interval = array.value(row);
            out.put_i64(interval.nanoseconds.div_euclid(1_000));
            out.put_i32(interval.days);
            out.put_i32(interval.months);
        }
        TypedColumn::Decimal(array) => put_decimal(array.value(row), array.scale(), out),
        TypedColumn::Numeric(texts) => put_numeric_text(texts.value(row), out),
        TypedColumn::Named(values, _) => {
            return match values.as_ref() {
                TypedColumn::Other(records) if records.as_struct_opt().is_some() => {
                    binary_record(records.as_struct(), row, encoding, out)
                }
                other => put_binary(other, row, encoding, out),
            };
        }
        TypedColumn::TimeOfDay(array) => {
            out.put_i64(time_of_day(array.value(row))?.div_euclid(1_000));
        }
        TypedColumn::List(array, zone) => {
            return binary_list(&array.value(row), None, zone, encoding, out);
        }
        // Sent as text, which is its own binary form.
        TypedColumn::Text(_) | TypedColumn::Other(_) => {
            column.put_text(row, out)?;
        }
    }
    Ok(())
}

/// Writes a record: the number of its fields, then the type and the value of each.
fn binary_record(
    records: &StructArray,
    row: usize,
    encoding: Encoding,
    out: &mut BytesMut,
) -> Result<(), query::Error> {
    out.put_i32(records.num_columns() as i32);
    for (field, values) in records.fields().iter().zip(records.columns()) {
        let ty = WireType::of_field(field);
        out.put_i32(ty.oid);
        put_field(
            &typed_column(&values.slice(row, 1), &Zone::default())?,
            0,
            (&Form::binary(ty), encoding),
            out,
        )?;
    }
    Ok(())
}

/// Writes an array of any number of dimensions; those of one dimension must have one length.
fn binary_list(
    items: &ArrayRef,
    element: Option<&WireType>,
    zone: &Zone,
    encoding: Encoding,
    out: &mut BytesMut,
) -> Result<(), query::Error> {
    let (mut items, mut lengths) = (Arc::clone(items), vec![items.len()]);
    // An `int2vector` or an `oidvector` is one element, and is written as an array itself.
    let has_vectors = element.is_some_and(WireType::is_array);
    while let Some(lists) = items.as_list_opt::<i32>().filter(|_| !has_vectors) {
        let length = if lists.is_empty() { 0 } else { lists.value_length(0) };
        if lists.null_count() > 0 || (0..lists.len()).any(|row| lists.value_length(row) != length) {
            let message = "multidimensional arrays must have sub-arrays with matching dimensions";
            return Err(query::Error::new("2202E", message));
        }
        let first = lists.value_offsets()[0] as usize;
        lengths.push(length as usize);
        items = lists.values().slice(first, lists.len() * length as usize);
    }
    let column = typed_column(&items, zone)?;
    let lengths = if items.is_empty() { Vec::new() } else { lengths };
    out.put_i32(lengths.len() as i32);
    out.put_i32(i32::from(items.null_count() > 0));
    let element = element.cloned().unwrap_or_else(|| WireType::of_form(items.data_type()));
    out.put_i32(element.oid);
    for length in lengths {
        out.put_i32(length as i32);
        out.put_i32(1);
    }
    let form = (&Form::binary(element), encoding);
    (0..items.len()).try_for_each(|row| put_field(&column, row, form, out))
}

/// Writes an unsigned number as NUMERIC.
fn put_numeric(value: u64, out: &mut BytesMut) {
    put_decimal(i128::from(value), 0, out);
}

/// Writes a number of so many digits behind the point as NUMERIC.
fn put_decimal(value: i128, scale: i8, out: &mut BytesMut) {
    let behind = usize::from(scale.max(0).unsigned_abs());
    // As text first: no power of ten overflows there. A negative scale counts zeros before the point.
    let zeros = usize::from(scale.min(0).unsigned_abs());
    let text = format!("{}{}", value.unsigned_abs(), "0".repeat(zeros));
    let text = format!("{text:0>width$}", width = behind + 1);
    let (whole, fraction) = text.split_at(text.len() - behind);
    put_digits(if value < 0 { NEGATIVE_SIGN } else { 0 }, (whole, fraction), out);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsigned_numbers_survive_as_numeric() {
        let mut out = BytesMut::new();
        put_numeric(1_0002_0000, &mut out);
        assert_eq!(out.to_vec(), [0, 2, 0, 2, 0, 0, 0, 0, 0, 1, 0, 2]);
        out.clear();
        put_numeric(0, &mut out);
        assert_eq!(out.to_vec(), [0; 8]);
    }

    #[test]
    fn decimals_keep_their_scale_and_sign() {
        let cases: [(i128, i8, &[i16]); 5] = [
            (5 * 10_i128.pow(37), 38, &[1, -1, 0, 38, 5_000]),
            (-12_345, 2, &[2, 0, 0x4000, 2, 123, 4_500]),
            (5, 5, &[1, -2, 0, 5, 5_000]),
            (10_000, 0, &[1, 1, 0, 0, 1]),
            (100, 2, &[1, 0, 0, 2, 1]),
        ];
        for (value, scale, expected) in cases {
            let mut out = BytesMut::new();
            put_decimal(value, scale, &mut out);
            let expected: Vec<u8> = expected.iter().flat_map(|n| n.to_be_bytes()).collect();
            assert_eq!(out.to_vec(), expected, "{value} {scale}");
        }
    }
}

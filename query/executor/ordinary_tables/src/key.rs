//! The keys of a table set: table id, space id, then a row id or the values of an index.
//!
//! Invariant: index keys sort as their values do, NULL last, and values that are equal in SQL have equal bytes.
// FORMAT: docs/formats/ordinary.md, v1

use std::collections::HashSet;
use std::hash::BuildHasher;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, LargeBinaryArray, LargeBinaryBuilder,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, Decimal128Type, Float64Type, Int64Type, IntervalMonthDayNanoType, IntervalUnit,
    TimeUnit, TimestampMicrosecondType, TimestampNanosecondType, UInt64Type,
};
use foldhash::fast::RandomState;
use model::TableId;
use model::ordinary::{ColumnType, Index, SpaceId};
use model::time::DAY_NS;
use values::error::{Error, Result};
use values::moment::is_wide;
use values::numeric::arrays::{is_free, keys};

use crate::row::RowId;

/// The most bytes of the values in an index entry.
const INDEX_KEY_BYTES_MAX: usize = 8 << 10;
/// Most keys have fewer bytes.
const KEY_BYTES_USUAL: usize = 64;
/// Keys share buffers of up to this size, because a load has millions.
const SHARED_KEY_BYTES_MAX: usize = 16 << 10;
/// The table of keys that outlive their tables' other keys.
const SYSTEM: TableId = TableId(0);
const SEQUENCES: SpaceId = SpaceId(1);

/// Stands before a value.
pub(crate) const VALUE: u8 = 1;
/// Stands for NULL.
pub(crate) const NULL: u8 = 2;

/// The values of an index entry, without a row id. Fewer values give a prefix of it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct IndexPrefix {
    /// Table, space and values.
    pub bytes: Bytes,
    /// Whether one of the values is a NULL that equals no other.
    pub has_null: bool,
}

impl IndexPrefix {
    /// Returns the key of a row's entry. Its value is the row id.
    pub fn entry(&self, index: &Index, id: RowId) -> Bytes {
        if (index.is_unique() || index.is_exclusion()) && !self.has_null {
            self.bytes.clone()
        } else {
            [&self.bytes, id.bytes()].concat().into()
        }
    }
}

fn key(table: TableId, space: SpaceId, rest: &[u8]) -> Vec<u8> {
    [&table.0.to_be_bytes()[..], &space.0.to_be_bytes(), rest].concat()
}

/// Returns what all keys of a space begin with.
pub fn space_prefix(table: TableId, space: SpaceId) -> Bytes {
    key(table, space, &[]).into()
}

/// Returns whether a key is a fence or the number of a sequence.
pub(crate) fn is_system(key: &[u8]) -> bool {
    key.starts_with(&SYSTEM.0.to_be_bytes())
}

/// Returns whether a key belongs to a temporary table or its index.
pub fn is_temporary(key: &[u8]) -> bool {
    key.first_chunk().is_some_and(|id| TableId(u32::from_be_bytes(*id)).is_temporary())
}

/// Returns the key of a row.
pub fn row_key(table: TableId, space: SpaceId, id: RowId) -> Bytes {
    key(table, space, id.bytes()).into()
}

/// Returns the key that has the number of a sequence.
pub fn sequence_key(sequence: TableId) -> Bytes {
    key(SYSTEM, SEQUENCES, &sequence.0.to_be_bytes()).into()
}

/// Encodes the values of each row. All types of integers give the same bytes, and so do all types of texts.
///
/// # Errors
/// 54000 for values that are too long.
pub fn index_prefixes(
    table: TableId,
    space: SpaceId,
    values: &[ArrayRef],
) -> Result<Vec<IndexPrefix>> {
    let values = values.iter().map(widened).collect::<Result<Vec<_>>>()?;
    let bytes_max = if table.is_temporary() { usize::MAX } else { INDEX_KEY_BYTES_MAX };
    let count = values.first().map_or(0, |column| column.len());
    let (mut bytes, mut shared) = (Vec::with_capacity(KEY_BYTES_USUAL), BytesMut::new());
    let prefix = |row| {
        bytes.clear();
        bytes.extend_from_slice(&table.0.to_be_bytes());
        bytes.extend_from_slice(&space.0.to_be_bytes());
        let has_null = put_row(&values, row, bytes_max, &mut bytes)?;
        if shared.capacity() < bytes.len() {
            let wanted = bytes.len() * (count - row);
            shared = BytesMut::with_capacity(wanted.min(SHARED_KEY_BYTES_MAX).max(bytes.len()));
        }
        shared.extend_from_slice(&bytes);
        Ok(IndexPrefix { bytes: shared.split().freeze(), has_null })
    };
    (0..count).map(prefix).collect()
}

/// Returns the bytes that an index entry has for the first value of an array.
pub(crate) fn value_key(values: &ArrayRef) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(KEY_BYTES_USUAL);
    put(&widened(values)?, 0, &mut bytes).map(|()| bytes)
}

/// Returns whether [`leading_values`] can find the end of a value of this type.
pub(crate) fn has_known_length(form: &DataType) -> bool {
    value_length(&[0; size_of::<i128>()], form).is_some()
}

/// Returns an index entry up to the end of its first values, which have these types.
pub(crate) fn leading_values(entry: &Bytes, types: &[&DataType]) -> Option<Bytes> {
    let mut end = size_of::<TableId>() + size_of::<SpaceId>();
    for form in types {
        let (marker, rest) = entry.get(end..)?.split_first()?;
        end += 1 + if *marker == NULL { 0 } else { value_length(rest, form)? };
    }
    (end <= entry.len()).then(|| entry.slice(..end))
}

/// Returns how many bytes [`put`] has written for the value that `bytes` begin with.
fn value_length(bytes: &[u8], form: &DataType) -> Option<usize> {
    use DataType::{Binary, Boolean, Date32, Decimal128, Time64, Timestamp, UInt64};
    let begins_with = |byte| bytes.starts_with(&[byte; 8]);
    Some(match form {
        _ if form.is_string() || *form == Binary || is_free(form) => {
            bytes.windows(2).position(|pair| pair == [0, 0])? + 2
        }
        _ if is_wide(form) && (begins_with(0) || begins_with(u8::MAX)) => 16,
        UInt64 if begins_with(u8::MAX) => 16,
        Decimal128(..) => 16,
        Boolean | Date32 | Time64(_) | Timestamp(..) => 8,
        _ if form.is_integer() || form.is_floating() => 8,
        _ => return None,
    })
}

/// Returns for each row the bytes that equal keys share, in one buffer; NULL if its key has a NULL.
///
/// # Errors
/// 54000 for values that are too long.
pub fn key_bytes(values: &[ArrayRef]) -> Result<LargeBinaryArray> {
    keys_within(values, INDEX_KEY_BYTES_MAX, false)
}

/// Does [`key_bytes`] for the keys of series, which have no index entries and so no limit.
///
/// # Errors
/// A type that no key can have.
pub fn series_keys(values: &[ArrayRef], nulls_are_equal: bool) -> Result<LargeBinaryArray> {
    keys_within(values, usize::MAX, nulls_are_equal)
}

fn keys_within(
    values: &[ArrayRef],
    bytes_max: usize,
    nulls_are_equal: bool,
) -> Result<LargeBinaryArray> {
    let values = values.iter().map(widened).collect::<Result<Vec<_>>>()?;
    let count = values.first().map_or(0, |column| column.len());
    let (mut keys, mut bytes) = (LargeBinaryBuilder::with_capacity(count, 0), Vec::new());
    for row in 0..count {
        bytes.clear();
        let has_null = put_row(&values, row, bytes_max, &mut bytes)?;
        keys.append_option((nulls_are_equal || !has_null).then_some(&bytes));
    }
    Ok(keys.finish())
}

/// Returns whether the hashes of some keys prove that no two are equal. It is several times as fast as [`key_bytes`].
pub fn surely_differ(values: &[ArrayRef]) -> bool {
    let state = RandomState::default();
    let mut hashes = vec![0_u64; values.first().map_or(0, |column| column.len())];
    // Keys that differ in some columns differ, so other types can be left out.
    for column in values.iter().filter_map(|column| widened(column).ok()) {
        if let Some(numbers) = column.as_primitive_opt::<Int64Type>() {
            hashes
                .iter_mut()
                .zip(numbers.values())
                .for_each(|(hash, value)| *hash = state.hash_one((*hash, value)));
        } else if let Some(strings) = column.as_binary_opt::<i32>() {
            hashes
                .iter_mut()
                .zip(strings)
                .for_each(|(hash, value)| *hash = state.hash_one((*hash, value)));
        }
    }
    let mut seen = HashSet::with_capacity_and_hasher(hashes.len(), state);
    hashes.into_iter().all(|hash| seen.insert(hash))
}

/// Appends the [`widened`] values of a row. Returns whether one of them is NULL.
fn put_row(values: &[ArrayRef], row: usize, bytes_max: usize, out: &mut Vec<u8>) -> Result<bool> {
    values.iter().try_for_each(|column| put(column, row, out))?;
    if out.len() > bytes_max {
        let message = format!("an index entry has more than {bytes_max} bytes");
        return Err(Error::new("54000", message).hint("index a hash of the value, such as md5(…)"));
    }
    Ok(values.iter().any(|column| column.is_null(row)))
}

/// Returns what an index holds of the values of an expression. Microseconds stay such, as in version 0.2.0.
pub fn computed_key(values: ArrayRef) -> Result<ArrayRef> {
    Ok(match values.data_type() {
        form if is_wide(form) => cast(&values, &DataType::Int64)?,
        DataType::List(item) if is_wide(item.data_type()) => {
            cast(&values, &DataType::new_list(DataType::Int64, true))?
        }
        _ => values,
    })
}

/// Returns what an index holds of the values of a column: one form of all spellings of a value.
pub fn column_key(values: &ArrayRef, column_type: &ColumnType) -> Result<ArrayRef> {
    match (column_type, values.as_string_opt::<i32>()) {
        (ColumnType::Extension(own), Some(texts)) if own.has_spellings() => {
            let key = |text| values::extension_types::key(text, *own);
            let keys: Result<BinaryArray> =
                texts.iter().map(|text| text.map(key).transpose()).collect();
            Ok(Arc::new(keys?))
        }
        _ => Ok(Arc::clone(values)),
    }
}

/// Casts to the one type that stands for its kin.
fn widened(values: &ArrayRef) -> Result<ArrayRef> {
    let wide = match values.data_type() {
        // The usual types share their buffers: a cast costs more than the key of one row.
        DataType::Int64 | DataType::Binary => return Ok(Arc::clone(values)),
        DataType::Utf8 => {
            let texts = values.as_string::<i32>();
            let (offsets, bytes) = (texts.offsets().clone(), texts.values().clone());
            return Ok(Arc::new(BinaryArray::try_new(offsets, bytes, texts.nulls().cloned())?));
        }
        DataType::Timestamp(TimeUnit::Nanosecond, _) => {
            let times = values.as_primitive::<TimestampNanosecondType>();
            return Ok(Arc::new(times.reinterpret_cast::<Int64Type>()));
        }
        DataType::LargeUtf8 | DataType::Utf8View | DataType::BinaryView => DataType::Binary,
        DataType::Float32 => DataType::Float64,
        form if is_free(form) => return keys(values),
        form if is_wide(form) => return Ok(Arc::clone(values)),
        DataType::Boolean | DataType::Date32 | DataType::Time64(_) | DataType::Timestamp(..) => {
            DataType::Int64
        }
        DataType::UInt64 => DataType::UInt64,
        other if other.is_integer() => DataType::Int64,
        other => other.clone(),
    };
    Ok(cast(values, &wide)?)
}

fn put(values: &ArrayRef, row: usize, out: &mut Vec<u8>) -> Result<()> {
    if values.is_null(row) {
        out.push(NULL);
        return Ok(());
    }
    out.push(VALUE);
    match values.data_type() {
        DataType::Int64 => {
            out.extend((values.as_primitive::<Int64Type>().value(row) ^ i64::MIN).to_be_bytes())
        }
        // Both forms of a timestamp have the same key, so a foreign key can join them.
        form if is_wide(form) => {
            let us = values.as_primitive::<TimestampMicrosecondType>().value(row);
            out.extend((us.saturating_mul(1_000) ^ i64::MIN).to_be_bytes());
            if us.checked_mul(1_000).is_none() {
                out.extend((us ^ i64::MIN).to_be_bytes());
            }
        }
        DataType::Decimal128(..) => out
            .extend((values.as_primitive::<Decimal128Type>().value(row) ^ i128::MIN).to_be_bytes()),
        DataType::UInt64 => {
            let value = values.as_primitive::<UInt64Type>().value(row);
            let signed = i64::try_from(value).unwrap_or(i64::MAX);
            out.extend((signed ^ i64::MIN).to_be_bytes());
            if signed == i64::MAX {
                out.extend(value.to_be_bytes());
            }
        }
        DataType::Float64 => {
            let value = values.as_primitive::<Float64Type>().value(row);
            // Adding 0 turns -0 into 0.
            let bits = if value.is_nan() { f64::NAN.abs() } else { value + 0.0 }.to_bits();
            out.extend((if bits >> 63 == 1 { !bits } else { bits | (1 << 63) }).to_be_bytes());
        }
        DataType::Interval(IntervalUnit::MonthDayNano) => {
            let value = values.as_primitive::<IntervalMonthDayNanoType>().value(row);
            let days = i128::from(value.months) * 30 + i128::from(value.days);
            out.extend(
                ((days * i128::from(DAY_NS) + i128::from(value.nanoseconds)) ^ i128::MIN)
                    .to_be_bytes(),
            );
        }
        DataType::Binary => {
            for part in values.as_binary::<i32>().value(row).split_inclusive(|byte| *byte == 0) {
                out.extend_from_slice(part);
                out.extend(part.ends_with(&[0]).then_some(0xFF));
            }
            out.extend([0, 0]);
        }
        DataType::List(_) => {
            let elements = widened(&values.as_list::<i32>().value(row))?;
            (0..elements.len()).try_for_each(|at| put(&elements, at, out))?;
            out.push(0);
        }
        other => return Err(Error::unsupported(format!("an index of values of the type {other}"))),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::arrow::array::{Float64Array, Int16Array, Int64Array, StringArray};

    use super::*;

    fn keys(columns: &[ArrayRef]) -> Vec<Bytes> {
        index_prefixes(TableId(1), SpaceId(1), columns)
            .unwrap()
            .into_iter()
            .map(|prefix| prefix.bytes)
            .collect()
    }

    #[test]
    fn keys_sort_as_their_values_and_none_begins_with_another() {
        let floats = [f64::NEG_INFINITY, -1.5, 0.0, 1e-300, 2.0, f64::INFINITY, f64::NAN];
        let columns: [ArrayRef; 3] = [
            Arc::new(Int64Array::from(vec![
                Some(i64::MIN),
                Some(-1),
                Some(0),
                Some(i64::MAX),
                None,
            ])),
            Arc::new(Float64Array::from(floats.to_vec())),
            Arc::new(StringArray::from(vec![
                Some(""),
                Some("\0"),
                Some("a"),
                Some("a\0"),
                Some("ab"),
                None,
            ])),
        ];
        for column in columns {
            let pairs = keys(&[Arc::clone(&column), Arc::clone(&column)]);
            let firsts =
                pairs.iter().map(|pair| leading_values(pair, &[column.data_type()]).unwrap());
            let keys = keys(&[Arc::clone(&column)]);
            assert_eq!(Vec::from_iter(firsts), keys);
            assert!(
                keys.windows(2).all(|pair| pair[0] < pair[1] && !pair[1].starts_with(&pair[0])),
                "{keys:?}"
            );
        }
    }

    #[test]
    fn equal_values_have_equal_keys() {
        assert_eq!(
            keys(&[Arc::new(Int16Array::from(vec![-7]))]),
            keys(&[Arc::new(Int64Array::from(vec![-7]))])
        );
        assert_eq!(
            keys(&[Arc::new(Float64Array::from(vec![-0.0, -f64::NAN]))]),
            keys(&[Arc::new(Float64Array::from(vec![0.0, f64::NAN]))])
        );
    }
}

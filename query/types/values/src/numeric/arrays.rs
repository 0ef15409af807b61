//! Free numerics in Arrow: a struct around their bytes, so that no kernel takes them for a `bytea`.
//!
//! Arrow sorts them rightly, but tells 1.0 from 1.00. Whatever tests for equality uses [`keys`].

use std::sync::{Arc, LazyLock};

use bigdecimal::{RoundingMode, ToPrimitive};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BinaryBuilder, Decimal128Array, Float32Array,
    Float64Array, ListArray, StringArray, StructArray, new_null_array,
};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::compute::{CastOptions, can_cast_types, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields};
use datafusion::common::ScalarValue;
use model::sqlstate::{FEATURE_NOT_SUPPORTED, NUMERIC_VALUE_OUT_OF_RANGE, PROGRAM_LIMIT_EXCEEDED};

use super::columns::{Layout, NumericReader, to_free};
use super::{Numeric, Short, encoding};
use crate::error::{Error, Result};
use crate::long_texts::{TextUse, reads_decimals};
use crate::types::pg_name;

/// The name in plans of the function that computes [`keys`].
pub const KEY_FUNCTION: &str = "__numeric_key";

const FIELD: &str = "\u{1}numeric";
/// The most bytes of the values of one array, or of their texts.
const ARRAY_BYTES_MAX: usize = 256 << 20;
pub(super) const WHOLE: DataType = DataType::Decimal128(38, 0);

static FIELDS: LazyLock<Fields> =
    LazyLock::new(|| vec![Field::new(FIELD, DataType::Binary, true)].into());

/// Returns the Arrow type of free numerics.
pub fn free_form() -> DataType {
    DataType::Struct(FIELDS.clone())
}

/// Returns whether a type is that of free numerics.
pub fn is_free(form: &DataType) -> bool {
    matches!(form, DataType::Struct(fields)
        if fields.len() == 1 && fields[0].name() == FIELD && *fields[0].data_type() == DataType::Binary)
}

/// Returns whether a type has free numerics, also within arrays and records.
pub fn has_free(form: &DataType) -> bool {
    match form {
        DataType::List(item) => has_free(item.data_type()),
        DataType::Struct(fields) => {
            is_free(form) || fields.iter().any(|field| has_free(field.data_type()))
        }
        _ => false,
    }
}

/// Returns a type with another one in the places of its free numerics.
pub fn replace_free(form: &DataType, by: &DataType) -> DataType {
    let replace = |field: &FieldRef| {
        Arc::new(Field::clone(field).with_data_type(replace_free(field.data_type(), by)))
    };
    match form {
        _ if is_free(form) => by.clone(),
        DataType::List(item) => DataType::List(replace(item)),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(replace).collect()),
        other => other.clone(),
    }
}

/// Returns the bytes of each value.
///
/// # Errors
/// An array of another type.
pub fn to_bytes(array: &dyn Array) -> Result<BinaryArray> {
    if !is_free(array.data_type()) {
        return Err(Error::internal("free numerics were expected"));
    }
    let (offsets, bytes, nulls) =
        array.as_struct().column(0).as_binary::<i32>().clone().into_parts();
    Ok(BinaryArray::try_new(offsets, bytes, NullBuffer::union(nulls.as_ref(), array.nulls()))?)
}

/// Makes values of what [`to_bytes`] gave.
pub fn from_bytes(bytes: BinaryArray) -> ArrayRef {
    let nulls = bytes.nulls().cloned();
    Arc::new(StructArray::new(FIELDS.clone(), vec![Arc::new(bytes)], nulls))
}

/// Reads the bytes of one value.
///
/// # Errors
/// XX001 if they are damaged.
pub fn decode(bytes: &[u8]) -> Result<Numeric> {
    encoding::decode(bytes).ok_or_else(|| Error::new("XX001", "the bytes of a numeric are damaged"))
}

/// Reads the values of an array one by one.
///
/// # Errors
/// An array of another type.
pub fn read(array: &dyn Array) -> Result<impl Iterator<Item = Result<Option<Numeric>>> + use<>> {
    let reader = NumericReader::new(array)?;
    Ok((0..array.len()).map(move |row| reader.value(row)))
}

/// Makes an array of values.
///
/// # Errors
/// The first of theirs; 54000 if they are too long together.
pub fn collect(values: impl IntoIterator<Item = Result<Option<Numeric>>>) -> Result<ArrayRef> {
    let values = values.into_iter();
    let (mut all, mut bytes) = (BinaryBuilder::with_capacity(values.size_hint().0, 0), Vec::new());
    for value in values {
        bytes.clear();
        let encoded = value?.map(|value| encoding::encode(&value, &mut bytes));
        all.append_option(encoded.map(|()| &bytes));
        check_size(all.values_slice().len())?;
    }
    Ok(from_bytes(all.finish()))
}

/// Makes a constant.
///
/// # Errors
/// None: one value is never too long.
pub fn scalar(value: Option<Numeric>) -> Result<ScalarValue> {
    Ok(ScalarValue::try_from_array(&collect([Ok(value)])?, 0)?)
}

/// Replaces free numerics by bytes that compare as they do, also within arrays and records.
///
/// # Errors
/// None: the result has the shape of the argument.
pub fn keys(array: &ArrayRef) -> Result<ArrayRef> {
    map_leaves(array, &replace_free(array.data_type(), &DataType::Binary), |leaf, _| {
        Ok(Arc::new(
            to_bytes(leaf)?.iter().map(|one| one.map(encoding::key)).collect::<BinaryArray>(),
        ))
    })
}

/// Returns whether [`cast`] takes two types.
pub fn can_cast(from: &DataType, to: &DataType) -> bool {
    let is_plain = |form: &DataType| form.is_numeric() || form.is_string() || is_free(form);
    match (from, to) {
        _ if !has_free(from) && !has_free(to) => can_cast_types(from, to),
        (DataType::Null, _) => true,
        (DataType::Dictionary(_, plain), _) => can_cast(plain, to),
        _ if is_free(from) || is_free(to) => is_plain(from) && is_plain(to),
        (DataType::List(from), DataType::List(to)) => can_cast(from.data_type(), to.data_type()),
        (DataType::Struct(from), DataType::Struct(to)) => {
            from.len() == to.len()
                && from.iter().zip(to).all(|(from, to)| can_cast(from.data_type(), to.data_type()))
        }
        _ => {
            can_cast_types(&replace_free(from, &DataType::Utf8), &replace_free(to, &DataType::Utf8))
        }
    }
}

/// Casts from and to free numerics as PostgreSQL does, and between other types as Arrow does.
///
/// # Errors
/// A value that the type cannot hold.
pub fn cast(array: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    map_leaves(array, to, |leaf, to| match leaf.data_type() {
        DataType::Null => Ok(new_null_array(to, leaf.len())),
        from if is_free(from) => from_free(leaf, to),
        _ if is_free(to) => to_free(leaf, Layout::Sortable),
        _ => by_arrow(leaf, to),
    })
}

/// Converts the parts of arrays and records whose types differ from the wanted ones.
fn map_leaves(
    array: &ArrayRef,
    to: &DataType,
    convert: fn(&ArrayRef, &DataType) -> Result<ArrayRef>,
) -> Result<ArrayRef> {
    let nulls = array.nulls().cloned();
    match (array.data_type(), to) {
        (from, _) if from == to => Ok(Arc::clone(array)),
        (from, _) if is_free(from) || is_free(to) => convert(array, to),
        (DataType::List(_), DataType::List(item)) => {
            let lists = array.as_list::<i32>();
            let items = map_leaves(lists.values(), item.data_type(), convert)?;
            Ok(Arc::new(ListArray::try_new(
                Arc::clone(item),
                lists.offsets().clone(),
                items,
                nulls,
            )?))
        }
        (DataType::Struct(_), DataType::Struct(fields)) => {
            let pairs = array.as_struct().columns().iter().zip(fields);
            let columns =
                pairs.map(|(column, field)| map_leaves(column, field.data_type(), convert));
            Ok(Arc::new(StructArray::try_new(
                fields.clone(),
                columns.collect::<Result<_>>()?,
                nulls,
            )?))
        }
        _ => convert(array, to),
    }
}

pub(super) fn check_size(size_bytes: usize) -> Result<()> {
    crate::token::check()?;
    if size_bytes > ARRAY_BYTES_MAX {
        let error =
            Error::new(PROGRAM_LIMIT_EXCEEDED, "the numerics of one batch have too many digits");
        return Err(error.hint("round them"));
    }
    Ok(())
}

/// Casts as Arrow does.
///
/// # Errors
/// A value that the type cannot hold.
pub fn by_arrow(array: &dyn Array, to: &DataType) -> Result<ArrayRef> {
    if reads_decimals(array.data_type(), to) {
        TextUse::Decimal.check_all(array)?;
    }
    Ok(cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })?)
}

/// Converts each value: by `long` where `short` does not.
fn each<T, A: FromIterator<Option<T>>>(
    array: &ArrayRef,
    short: impl Fn(Short) -> Option<T>,
    mut long: impl FnMut(Numeric) -> Result<T>,
) -> Result<A> {
    let reader = NumericReader::new(array)?;
    let convert = |row| match reader.short(row).and_then(&short) {
        None => reader.value(row)?.map(&mut long).transpose(),
        converted => Ok(converted),
    };
    (0..array.len()).map(convert).collect()
}

fn from_free(array: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    match *to {
        DataType::Float32 => {
            Ok(Arc::new(each::<f32, Float32Array>(array, |_| None, |value| float(&value, to))?))
        }
        DataType::Float64 => {
            Ok(Arc::new(each::<f64, Float64Array>(array, Short::to_double, |value| {
                float(&value, to)
            })?))
        }
        DataType::Decimal128(precision, scale) => {
            let fit =
                |value: Numeric| scaled(&value.fitted(precision.into(), scale.into())?, scale, to);
            let fitted: Decimal128Array = each(array, |short| short.fitted(precision, scale), fit)?;
            Ok(Arc::new(fitted.with_data_type(to.clone())))
        }
        _ if to.is_integer() => {
            let whole: Decimal128Array =
                each(array, |short| short.fitted(38, 0), |value| scaled(&value, 0, to))?;
            by_arrow(&whole.with_data_type(WHOLE), to).map_err(|_| out_of_range(to))
        }
        _ => {
            let mut size_bytes = 0;
            let write = |value: Numeric| {
                let text = value.to_string();
                size_bytes += text.len();
                check_size(size_bytes).map(|()| text)
            };
            by_arrow(&each::<_, StringArray>(array, |_| None, write)?, to)
        }
    }
}

fn out_of_range(to: &DataType) -> Error {
    Error::new(NUMERIC_VALUE_OUT_OF_RANGE, format!("{} out of range", pg_name(to)))
}

fn float<T: std::str::FromStr + Into<f64> + Copy>(value: &Numeric, to: &DataType) -> Result<T> {
    let is_ordinary = value.finite().is_some() && *value != Numeric::from(0);
    let fits = |near: &T| !is_ordinary || ((*near).into().is_finite() && (*near).into() != 0.0);
    value.to_string().parse().ok().filter(fits).ok_or_else(|| out_of_range(to))
}

/// Returns a value times ten to the power of `scale`, rounded.
fn scaled(value: &Numeric, scale: i8, to: &DataType) -> Result<i128> {
    let Some(number) = value.finite() else {
        let name = if to.is_integer() { pg_name(to) } else { "a numeric of at most 38 digits" };
        return Err(Error::new(FEATURE_NOT_SUPPORTED, format!("cannot convert {value} to {name}")));
    };
    let (digits, _) =
        number.with_scale_round(scale.into(), RoundingMode::HalfUp).into_bigint_and_exponent();
    digits.to_i128().ok_or_else(|| out_of_range(to))
}

//! Reads arrays of any form as numerics, and builds arrays of the free form.
//!
//! Each row is tried as a [`Short`] first, so one long value does not slow down its batch.

use bigdecimal::BigDecimal;
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, NullBufferBuilder, StringArray,
};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer, ScalarBuffer};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Float64Type, Int64Type};

use super::arrays::{WHOLE, by_arrow, check_size, decode, from_bytes, is_free, to_bytes};
use super::{Numeric, Short, encoding};
use crate::error::Result;

/// The size of an array and the statement's token are checked after so many short values.
const UNCHECKED_ROWS_MAX: usize = 1_024;

/// How an array of the free form holds its short values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Layout {
    /// As bytes that sort, and that may be stored.
    Sortable,
    /// As machine words, only for the function or aggregate of numerics that takes them next.
    Words,
}

/// Reads numbers or strings as numerics. An array of one value stands for all rows.
pub struct NumericReader {
    source: Source,
    nulls: Option<NullBuffer>,
    /// Makes 0 of each row of a constant.
    row_mask: usize,
}

enum Source {
    Constant(Short),
    Integers(ScalarBuffer<i64>),
    /// With their scale.
    Fixed(ScalarBuffer<i128>, i8),
    /// With the number of their significant digits.
    Floats(ScalarBuffer<f64>, u32),
    Strings(StringArray),
    Free(BinaryArray),
}

impl NumericReader {
    /// Takes an array.
    ///
    /// # Errors
    /// A type that has no cast to a string.
    pub fn new(array: &dyn Array) -> Result<Self> {
        let mut nulls = array.logical_nulls();
        let source = match array.data_type() {
            DataType::Decimal128(_, scale) => {
                Source::Fixed(array.as_primitive::<Decimal128Type>().values().clone(), *scale)
            }
            DataType::UInt64 => return Self::new(&by_arrow(array, &WHOLE)?),
            from if from.is_integer() => {
                let integers = by_arrow(array, &DataType::Int64)?;
                Source::Integers(integers.as_primitive::<Int64Type>().values().clone())
            }
            from if from.is_floating() => {
                let digits = if *from == DataType::Float64 { f64::DIGITS } else { f32::DIGITS };
                let doubles = by_arrow(array, &DataType::Float64)?;
                Source::Floats(doubles.as_primitive::<Float64Type>().values().clone(), digits)
            }
            from if is_free(from) => {
                let bytes = to_bytes(array)?;
                nulls = bytes.nulls().cloned();
                Source::Free(bytes)
            }
            _ => Source::Strings(by_arrow(array, &DataType::Utf8)?.as_string().clone()),
        };
        let mut reader = Self { source, nulls, row_mask: usize::MAX };
        if array.len() == 1 {
            reader.row_mask = 0;
            reader.source = reader.short(0).map_or(reader.source, Source::Constant);
        }
        Ok(reader)
    }

    /// Returns the value that stands for all rows, if there is one that is short.
    pub fn constant(&self) -> Option<Short> {
        if let Source::Constant(short) = self.source { Some(short) } else { None }
    }

    /// Returns whether a row is NULL.
    #[inline]
    pub fn is_null(&self, row: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row & self.row_mask))
    }

    /// Returns the value of a row, if it has one that is short.
    #[inline(always)]
    pub fn short(&self, row: usize) -> Option<Short> {
        let row = row & self.row_mask;
        match &self.source {
            Source::Constant(short) => Some(*short),
            _ if self.is_null(row) => None,
            Source::Integers(integers) => Short::new(integers[row].into(), 0),
            Source::Fixed(digits, scale) => Short::new(digits[row], (*scale).into()),
            Source::Floats(floats, digits) => Short::of_float(floats[row], *digits),
            Source::Strings(strings) => Short::parse(strings.value(row)),
            Source::Free(bytes) => {
                let bytes = bytes.value(row);
                encoding::decode_words(bytes).or_else(|| encoding::decode_short(bytes))
            }
        }
    }

    /// Returns the value of a row, of any length.
    ///
    /// # Errors
    /// A string that is no number, and a statement that has to stop.
    pub fn value(&self, row: usize) -> Result<Option<Numeric>> {
        crate::token::check()?;
        let row = row & self.row_mask;
        Ok(Some(match &self.source {
            Source::Constant(short) => (*short).into(),
            _ if self.is_null(row) => return Ok(None),
            Source::Integers(integers) => integers[row].into(),
            Source::Fixed(digits, scale) => {
                Numeric::new(BigDecimal::new(digits[row].into(), (*scale).into()))?
            }
            Source::Floats(floats, digits) => match Short::of_float(floats[row], *digits) {
                Some(short) => short.into(),
                None => Numeric::of_float(floats[row], *digits)?,
            },
            Source::Strings(strings) => Numeric::parse(strings.value(row))?,
            Source::Free(bytes) => match encoding::decode_words(bytes.value(row)) {
                Some(short) => short.into(),
                None => decode(bytes.value(row))?,
            },
        }))
    }
}

/// Makes an array of the free form. `long` computes the rows that `short` does not.
///
/// # Errors
/// The first of `long`; 54000 if the values are too long together.
pub fn build(
    row_count: usize,
    layout: Layout,
    short: impl Fn(usize) -> Option<Short>,
    long: &mut dyn FnMut(usize) -> Result<Option<Numeric>>,
) -> Result<ArrayRef> {
    let expected_bytes = row_count * encoding::WORDS_BYTES;
    crate::token::check_room(expected_bytes)?;
    let mut bytes = Vec::with_capacity(expected_bytes);
    let mut offsets = vec![0; row_count + 1];
    let mut nulls = NullBufferBuilder::new(row_count);
    for (row, end) in offsets[1..].iter_mut().enumerate() {
        let value = short(row);
        match (value, layout) {
            (Some(value), Layout::Words) => encoding::encode_words(value, &mut bytes),
            (Some(value), Layout::Sortable) => encoding::encode_short(value, &mut bytes),
            (None, _) => match long(row)? {
                Some(value) => encoding::encode(&value, &mut bytes),
                None => {
                    nulls.append_n_non_nulls(row - nulls.len());
                    nulls.append_null();
                }
            },
        }
        if value.is_none() || row.is_multiple_of(UNCHECKED_ROWS_MAX) {
            check_size(bytes.len())?;
        }
        *end = bytes.len() as i32;
    }
    nulls.append_n_non_nulls(row_count - nulls.len());
    let offsets = OffsetBuffer::new(offsets.into());
    Ok(from_bytes(BinaryArray::try_new(offsets, bytes.into(), nulls.finish())?))
}

/// Casts numbers or strings to the free form.
///
/// # Errors
/// A string that is no number.
pub fn to_free(array: &dyn Array, layout: Layout) -> Result<ArrayRef> {
    let reader = NumericReader::new(array)?;
    build(array.len(), layout, |row| reader.short(row), &mut |row| reader.value(row))
}

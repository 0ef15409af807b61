//! Window states as pages: one of keys, one for each field, and one for each sketch of a field.
//!
//! A page of keys or of a field is a row of columns, each with its length. Columns are differences that are mostly
//! zero where possible, and a column of zeros has no bytes.
// FORMAT: docs/formats/tsm.md, v5

use arrow::array::{Array, AsArray};
use arrow::datatypes::{Float64Type, Int64Type, UInt64Type};
use encodings::{ColumnEncoder, PAGE_ROWS_MAX, decimals, from_decimals};
use model::windows::SketchKind;
use model::wire::{Decoded, Malformed, Reader, Write, malformed};
use model::{Codec, ValueType};

use crate::arrays::values;
use crate::field::FieldStates;
use crate::list::States;
use crate::request::{FieldLayout, StatePart};
use crate::sketches::Sketch;

/// The most bytes that a page of sketches may unpack to.
const SKETCH_PAGE_BYTES_MAX: usize = 256 << 20;
/// Stands instead of an exponent where floats are no decimals.
const NO_DECIMALS: u8 = 255;
const ZSTD_LEVEL: i32 = 3;

impl States {
    /// Returns the page of keys, then for each field its page and those of its sketches. The fields must have all plain
    /// parts, and there must be states, but no more than a page has rows.
    pub fn encode(&mut self) -> Vec<Vec<u8>> {
        assert!((1..=PAGE_ROWS_MAX).contains(&self.len()), "states of one page");
        let mut keys = Vec::new();
        put_integers(self.series.iter().map(|series| i64::from(*series)), &mut keys);
        put_integers(self.first_times.iter().copied(), &mut keys);
        let times = self.first_times.iter().zip(&self.last_times);
        put_integers(times.map(|(first, last)| last.wrapping_sub(*first)), &mut keys);
        put_integers(self.rows.iter().map(|rows| rows.cast_signed()), &mut keys);
        let mut pages = vec![keys];
        for place in 0..self.fields.len() {
            pages.push(self.encode_field(&self.fields[place]));
            let sketches = self.fields[place].sketches.iter_mut();
            pages.extend(sketches.map(|(_, sketches)| encode_sketches(sketches)));
        }
        pages
    }

    fn encode_field(&self, field: &FieldStates) -> Vec<u8> {
        let mut out = Vec::new();
        let nulls = self.rows.iter().zip(&field.counts).map(|(rows, count)| rows - count);
        put_integers(nulls.map(u64::cast_signed), &mut out);
        if let Some(sums) = &field.float_sums {
            put_column(ValueType::F64, sums.iter().map(|sum| sum.to_bits()), &mut out);
        }
        if let Some(sums) = &field.integer_sums {
            put_integers(sums.iter().map(|sum| *sum as i64), &mut out);
            let high = |sum: &i128| ((sum - i128::from(*sum as i64)) >> 64) as i64;
            put_integers(sums.iter().map(high), &mut out);
        }
        let (Some(first), Some(last), Some(min), Some(max)) =
            (&field.first, &field.last, &field.min, &field.max)
        else {
            return out;
        };
        let bits = |ends: &[(i64, u64)]| ends.iter().map(|(_, bits)| *bits).collect();
        put_values(field.value_type, [bits(first), bits(last), min.clone(), max.clone()], &mut out);
        for (ends, times) in [(first, &self.first_times), (last, &self.last_times)] {
            let offsets = ends.iter().zip(times).zip(&field.counts);
            let offsets = offsets.map(|(((time, _), of_row), count)| match count {
                0 => 0,
                _ => time.wrapping_sub(*of_row),
            });
            put_integers(offsets, &mut out);
        }
        out
    }

    /// Reads a page of keys of `len` states of a step. They have no fields yet.
    ///
    /// # Errors
    /// Bytes that are not such a page.
    pub fn decode_keys(page: &[u8], len: usize, step_ns: i64) -> Decoded<Self> {
        if len > PAGE_ROWS_MAX {
            return malformed("too many states");
        }
        let mut reader = Reader::new(page);
        let mut column = || decode_column(reader.bytes()?, ValueType::I64, len);
        let mut states = Self::new(Some(step_ns), &[]);
        states.series = column()?.into_iter().map(|series| series as u32).collect();
        states.first_times = column()?.into_iter().map(u64::cast_signed).collect();
        let lengths = column()?.into_iter().zip(&states.first_times);
        states.last_times = lengths.map(|(len, first)| first.wrapping_add_unsigned(len)).collect();
        states.rows = column()?;
        reader.finish()?;
        Ok(states)
    }

    /// Adds a field from its page; only the parts of the layout are decoded. Its sketches must follow.
    ///
    /// # Errors
    /// Bytes that are not such a page.
    pub fn decode_field(&mut self, page: &[u8], layout: &FieldLayout) -> Decoded<()> {
        let (len, of) = (self.len(), layout.value_type);
        let mut field = FieldStates::new(layout);
        let mut reader = Reader::new(page);
        let integers = |bytes| decode_column(bytes, ValueType::I64, len);
        let nulls = integers(reader.bytes()?)?.into_iter().zip(&self.rows);
        field.counts = nulls.map(|(nulls, rows)| rows.saturating_sub(nulls)).collect();
        if of == ValueType::F64 {
            let bytes = reader.bytes()?;
            if let Some(sums) = &mut field.float_sums {
                *sums = decode_column(bytes, of, len)?.into_iter().map(f64::from_bits).collect();
            }
        } else if StatePart::Sum.data_type(of).is_some() {
            let (low, high) = (reader.bytes()?, reader.bytes()?);
            if let Some(sums) = &mut field.integer_sums {
                let wide = |half: u64| i128::from(half.cast_signed());
                let halves = integers(low)?.into_iter().zip(integers(high)?);
                *sums =
                    halves.map(|(low, high)| (wide(high) << 64).wrapping_add(wide(low))).collect();
            }
        }
        if of != ValueType::Str {
            let wanted = [
                field.first.is_some(),
                field.last.is_some(),
                field.min.is_some(),
                field.max.is_some(),
            ];
            let [first, last, min, max] = take_values(&mut reader, (of, len), wanted)?;
            (field.min, field.max) = (field.min.and(Some(min)), field.max.and(Some(max)));
            let ends = [
                (&mut field.first, first, &self.first_times),
                (&mut field.last, last, &self.last_times),
            ];
            for (ends, bits, of_rows) in ends {
                let offsets = reader.bytes()?;
                let Some(ends) = ends else { continue };
                let times = integers(offsets)?.into_iter().zip(of_rows);
                let times = times.map(|(offset, time)| time.wrapping_add_unsigned(offset));
                *ends = times.zip(bits).collect();
            }
        }
        reader.finish()?;
        field.sketches.clear();
        self.fields.push(field);
        Ok(())
    }

    /// Adds sketches to the field that was decoded last.
    ///
    /// # Errors
    /// Bytes that are not such a page.
    pub fn decode_sketches(&mut self, page: &[u8], kind: SketchKind) -> Decoded<()> {
        let mut reader = Reader::new(page);
        let size = usize::try_from(reader.varint()?).unwrap_or(usize::MAX);
        if size > SKETCH_PAGE_BYTES_MAX {
            return malformed("page of sketches too large");
        }
        let bytes = zstd::bulk::decompress(reader.take(reader.remaining())?, size);
        let bytes = bytes.map_err(|error| Malformed(error.to_string()))?;
        let mut reader = Reader::new(&bytes);
        let sketches = (0..self.len()).map(|_| Sketch::decode(kind, reader.bytes()?));
        let sketches = sketches.collect::<Decoded<_>>()?;
        reader.finish()?;
        let Some(field) = self.fields.last_mut() else { return malformed("sketches of no field") };
        field.sketches.push((kind, sketches));
        Ok(())
    }
}

/// Appends the bits of the first, last, lowest and highest values. Integers and decimals are written as differences to
/// the values that are nearest to them in a series that changes slowly.
fn put_values(of: ValueType, columns: [Vec<u64>; 4], out: &mut Vec<u8>) {
    let all = columns.iter().flatten();
    let scaled = match of {
        ValueType::F64 => decimals(&all.map(|bits| f64::from_bits(*bits)).collect::<Vec<_>>()),
        _ => Some((0, all.map(|bits| bits.cast_signed()).collect())),
    };
    let Some((exponent, numbers)) = scaled else {
        out.put_u8(NO_DECIMALS);
        return columns.iter().for_each(|bits| put_column(of, bits.iter().copied(), out));
    };
    let len = columns[0].len();
    let [first, last, min, max] = [0, 1, 2, 3].map(|at| &numbers[at * len..(at + 1) * len]);
    out.put_u8(exponent);
    let before = std::iter::once(&last[0]).chain(last);
    put_integers(first.iter().zip(before).map(|(first, before)| first.wrapping_sub(*before)), out);
    put_integers(last.iter().copied(), out);
    put_integers((0..len).map(|at| first[at].min(last[at]).wrapping_sub(min[at])), out);
    put_integers((0..len).map(|at| max[at].wrapping_sub(first[at].max(last[at]))), out);
}

/// Reads what [`put_values`] wrote. A column that is not wanted may be empty.
fn take_values(
    reader: &mut Reader<'_>,
    (of, len): (ValueType, usize),
    mut wanted: [bool; 4],
) -> Decoded<[Vec<u64>; 4]> {
    let exponent = reader.u8()?;
    if exponent != NO_DECIMALS {
        wanted[0] |= wanted[2] || wanted[3];
        wanted[1] |= wanted[0];
    }
    let stored = if exponent == NO_DECIMALS { of } else { ValueType::I64 };
    let mut columns: [Vec<u64>; 4] = Default::default();
    for (column, is_wanted) in columns.iter_mut().zip(wanted) {
        let bytes = reader.bytes()?;
        if is_wanted {
            *column = decode_column(bytes, stored, len)?;
        }
    }
    if exponent == NO_DECIMALS {
        return Ok(columns);
    }
    let mut numbers: [Vec<i64>; 4] =
        columns.map(|bits| bits.into_iter().map(u64::cast_signed).collect());
    let [first, last, min, max] = &mut numbers;
    for (first, before) in first.iter_mut().zip(last.first().into_iter().chain(&*last)) {
        *first = first.wrapping_add(*before);
    }
    let ends = || first.iter().zip(&*last);
    min.iter_mut().zip(ends()).for_each(|(min, (a, b))| *min = a.min(b).wrapping_sub(*min));
    max.iter_mut().zip(ends()).for_each(|(max, (a, b))| *max = a.max(b).wrapping_add(*max));
    let bits = |numbers: Vec<i64>| match of {
        ValueType::F64 => {
            Ok(from_decimals(exponent, &numbers)?.into_iter().map(f64::to_bits).collect())
        }
        _ => Ok(numbers.into_iter().map(i64::cast_unsigned).collect()),
    };
    let [first, last, min, max] = numbers.map(bits);
    Ok([first?, last?, min?, max?])
}

fn encode_sketches(sketches: &mut [Sketch]) -> Vec<u8> {
    let mut bytes = Vec::new();
    sketches.iter_mut().for_each(|sketch| bytes.put_bytes(&sketch.encode()));
    assert!(bytes.len() <= SKETCH_PAGE_BYTES_MAX, "a sketch has less than 32 KiB");
    let mut out = Vec::new();
    out.put_varint(bytes.len() as u64);
    out.extend(zstd::bulk::compress(&bytes, ZSTD_LEVEL).expect("the level is valid"));
    out
}

fn put_integers(integers: impl Iterator<Item = i64> + Clone, out: &mut Vec<u8>) {
    put_column(ValueType::I64, integers.map(i64::cast_unsigned), out);
}

fn put_column(of: ValueType, bits: impl Iterator<Item = u64> + Clone, out: &mut Vec<u8>) {
    if bits.clone().all(|bits| bits == 0) {
        return out.put_bytes(&[]);
    }
    out.put_bytes(&ColumnEncoder::default().encode(&values(of, bits, None), of, Codec::Default));
}

/// Returns the bits of a column's values.
fn decode_column(bytes: &[u8], of: ValueType, len: usize) -> Decoded<Vec<u64>> {
    if bytes.is_empty() {
        return Ok(vec![0; len]);
    }
    let array = encodings::decode(bytes, of, len)?;
    if array.len() != len {
        return malformed("column of states of another length");
    }
    Ok(match of {
        ValueType::F64 => {
            array.as_primitive::<Float64Type>().values().iter().map(|one| one.to_bits()).collect()
        }
        ValueType::I64 => array
            .as_primitive::<Int64Type>()
            .values()
            .iter()
            .map(|one| one.cast_unsigned())
            .collect(),
        ValueType::U64 => array.as_primitive::<UInt64Type>().values().to_vec(),
        ValueType::Bool => array.as_boolean().values().iter().map(u64::from).collect(),
        ValueType::Str => return malformed("states of texts have no values"),
    })
}

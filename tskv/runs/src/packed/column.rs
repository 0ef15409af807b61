//! A column in packed form: a number is its distance from the column's minimum, in 1, 2 or 4 bytes.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, AsArray, BooleanBufferBuilder, PrimitiveArray, UInt32Array, new_empty_array,
};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{ArrowPrimitiveType, Float64Type, Int64Type, UInt64Type};
use model::points::array_bytes;
use model::{ColumnId, ValueType};

use super::{ENTRY_BYTES, count_while};
use crate::lanes::{between, extremes, narrowed, scaled, widened};
use crate::run::RunColumn;
use crate::value_test::{Comparison, Number, ValueTest};

/// Floats are packed if multiplying by one of these makes integers of them.
const POWERS: [f64; 7] = [1.0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6];
/// Rows that are not packed are shared, not copied, if they are at least this part of their column.
const SHARED_SHARE: usize = 4;
/// Floats that are tried with a power before all are.
const SAMPLE_ROWS: usize = 32;

/// A column of a row group or of a vector.
#[derive(Debug)]
pub struct PackedColumn {
    /// Without its values, if they are in `numbers`.
    column: RunColumn,
    numbers: Option<Numbers>,
}

/// Each value is `(min + distance) / power`.
#[derive(Debug)]
struct Numbers {
    min: i64,
    max: i64,
    distances: Distances,
    power: f64,
    nulls: Option<NullBuffer>,
}

#[derive(Debug)]
enum Distances {
    U8(Vec<u8>),
    U16(Vec<u16>),
    U32(Vec<u32>),
}

impl PackedColumn {
    pub fn new(column: &RunColumn) -> Self {
        let (array, mut column) = (&column.values, column.clone());
        let packed = match column.value_type {
            ValueType::I64 | ValueType::U64 => {
                distances(&array.to_data().buffer::<i64>(0)[..array.len()], 1.0)
            }
            ValueType::F64 => {
                let floats = array.as_primitive::<Float64Type>().values();
                let sample = &floats[..floats.len().min(SAMPLE_ROWS)];
                let mut powers =
                    POWERS.into_iter().filter(|power| scaled(sample, *power).is_some());
                powers.find_map(|power| distances(&scaled(floats, power)?, power))
            }
            ValueType::Bool | ValueType::Str => None,
        };
        if packed.is_some() {
            column.values = new_empty_array(array.data_type());
        }
        let numbers = packed.map(|numbers| Numbers { nulls: array.nulls().cloned(), ..numbers });
        Self { column, numbers }
    }

    pub fn id(&self) -> ColumnId {
        self.column.id
    }

    /// Returns which of some rows pass a test, as [`ValueTest::passing`] does. Numbers are not unpacked for it.
    pub fn passing(&self, test: &ValueTest, rows: Range<usize>) -> BooleanBuffer {
        let numbers = self.numbers.as_ref();
        let numbers = numbers.filter(|_| test.number.value_type() == self.column.value_type);
        let passing = numbers.and_then(|numbers| numbers.passing(test, rows.clone()));
        passing.unwrap_or_else(|| test.passing(&self.unpack(&[rows]).values))
    }

    /// Returns some rows. They share values with the others only if they are a large part of all.
    pub fn unpack(&self, rows: &[Range<usize>]) -> RunColumn {
        let Some(numbers) = &self.numbers else {
            return match rows {
                [rows] if rows.len() >= self.column.values.len() / SHARED_SHARE => {
                    self.column.slice(rows.start, rows.end)
                }
                _ => {
                    let picks = rows.iter().cloned().flatten().map(|row| row as u32);
                    self.column.pick(&UInt32Array::from_iter_values(picks))
                }
            };
        };
        let RunColumn { id, value_type, ref written, .. } = self.column;
        let written = written.as_ref().map(|written| bits_of(written, rows));
        let power = numbers.power;
        // The integers of floats have 32 bits, whose conversion has vector instructions.
        let values = match value_type {
            ValueType::I64 => numbers.unpack::<Int64Type>(rows, |number| number),
            ValueType::U64 => numbers.unpack::<UInt64Type>(rows, i64::cast_unsigned),
            _ if power == 1.0 => numbers.unpack::<Float64Type>(rows, |n| f64::from(n as i32)),
            _ => numbers.unpack::<Float64Type>(rows, move |n| f64::from(n as i32) / power),
        };
        RunColumn { id, value_type, values, written }
    }

    pub fn bytes(&self) -> usize {
        // Two bits a row for NULLs and for rows that did not write the column.
        let (values, rows) = match self.numbers.as_ref().map(|numbers| &numbers.distances) {
            Some(Distances::U8(all)) => (all.len(), all.len()),
            Some(Distances::U16(all)) => (all.len() * 2, all.len()),
            Some(Distances::U32(all)) => (all.len() * 4, all.len()),
            None => (array_bytes(&self.column.values), self.column.values.len()),
        };
        values + rows / 4 + ENTRY_BYTES
    }
}

impl Numbers {
    /// Values ascend with their distances, so those that pass are a range of these. `None` where they do not.
    fn passing(&self, test: &ValueTest, rows: Range<usize>) -> Option<BooleanBuffer> {
        if matches!(test.number, Number::U64(_)) && (self.min < 0) != (self.max < 0) {
            return None;
        }
        let order = |distance: u64| {
            let value = self.min + distance.cast_signed();
            // No packed value is -0.
            match test.number.equals().1 {
                Number::I64(number) => value.cmp(&number),
                Number::U64(number) => value.cast_unsigned().cmp(&number),
                Number::F64(bits) => (value as f64 / self.power).total_cmp(&f64::from_bits(bits)),
            }
        };
        let all = self.min.abs_diff(self.max) + 1;
        let count = |counts: fn(Ordering) -> bool| count_while(all, |at| counts(order(at)));
        let (low, end) = match test.comparison {
            Comparison::Eq => (count(Ordering::is_lt), count(Ordering::is_le)),
            Comparison::Lt => (0, count(Ordering::is_lt)),
            Comparison::LtEq => (0, count(Ordering::is_le)),
            Comparison::Gt => (count(Ordering::is_le), all),
            Comparison::GtEq => (count(Ordering::is_lt), all),
        };
        let (start, len) = (rows.start, rows.len());
        if low == end {
            return Some(BooleanBuffer::new_unset(len));
        }
        let words = match &self.distances {
            Distances::U8(all) => between(&all[rows], low as u8, (end - 1) as u8),
            Distances::U16(all) => between(&all[rows], low as u16, (end - 1) as u16),
            Distances::U32(all) => between(&all[rows], low as u32, (end - 1) as u32),
        };
        let passing = BooleanBuffer::new(words.into(), 0, len);
        Some(match &self.nulls {
            Some(nulls) => &passing & &nulls.inner().slice(start, len),
            None => passing,
        })
    }

    fn unpack<T: ArrowPrimitiveType>(
        &self,
        rows: &[Range<usize>],
        value: impl Fn(i64) -> T::Native + Copy,
    ) -> ArrayRef {
        let nulls = self.nulls.as_ref().map(|nulls| NullBuffer::new(bits_of(nulls.inner(), rows)));
        let min = self.min;
        let value = move |distance: i64| value(min + distance);
        let values = match &self.distances {
            Distances::U8(all) => widened(all, rows, value),
            Distances::U16(all) => widened(all, rows, value),
            Distances::U32(all) => widened(all, rows, value),
        };
        Arc::new(PrimitiveArray::<T>::new(values.into(), nulls))
    }
}

fn bits_of(all: &BooleanBuffer, rows: &[Range<usize>]) -> BooleanBuffer {
    let mut bits = BooleanBufferBuilder::new(rows.iter().map(Range::len).sum());
    rows.iter().for_each(|rows| bits.append_buffer(&all.slice(rows.start, rows.len())));
    bits.finish()
}

/// Packs integers, unless they are more than 32 bits apart.
fn distances<T: Copy + Ord + Into<i64>>(integers: &[T], power: f64) -> Option<Numbers> {
    let (min, max) = extremes(integers)?;
    let (min, max): (i64, i64) = (min.into(), max.into());
    let distance = move |integer: T| integer.into().wrapping_sub(min);
    let distances = match min.abs_diff(max) {
        0..=0xff => Distances::U8(narrowed(integers, move |n| distance(n) as u8)),
        0x100..=0xffff => Distances::U16(narrowed(integers, move |n| distance(n) as u16)),
        0x1_0000..=0xffff_ffff => Distances::U32(narrowed(integers, move |n| distance(n) as u32)),
        _ => return None,
    };
    Some(Numbers { min, max, distances, power, nulls: None })
}

#[cfg(test)]
mod tests {
    use arrow::array::{Float64Array, Int64Array, UInt64Array};
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{Rng, SeedableRng};

    use super::*;

    const ROWS: usize = 200;

    /// Returns a column at the limits of a width and of its type, and a number near to one of its values.
    fn column_and_number(random: &mut StdRng) -> (ArrayRef, Number) {
        let width = *[0, 9, 0xff, 0x100, 0xffff, 0xffff_ffff, 1 << 40].choose(random).unwrap();
        let min = *[0, -5, i32::MIN.into(), i64::MIN, i64::MAX - width].choose(random).unwrap();
        let (power, null_share) =
            (POWERS[random.random_range(0..4)], random.random_range(-0.3..0.3_f64).max(0.0));
        let integers: Vec<i64> = (0..ROWS)
            .map(|row| min + [0, width, random.random_range(0..=width)][row % 3])
            .collect();
        let near = integers.choose(random).unwrap().wrapping_add(random.random_range(-1..=1));
        let kind = random.random_range(0..3);
        let float = *[near as f64 / power, (near as f64 + 0.5) / power, -0.0, f64::INFINITY]
            .choose(random)
            .unwrap();
        let integers = integers.into_iter().map(|n| (!random.random_bool(null_share)).then_some(n));
        match kind {
            0 => (Arc::new(Int64Array::from_iter(integers)), Number::I64(near)),
            1 => (
                Arc::new(UInt64Array::from_iter(integers.map(|n| Some(n?.cast_unsigned())))),
                Number::U64(near.cast_unsigned()),
            ),
            _ => (
                Arc::new(Float64Array::from_iter(integers.map(|n| Some(n? as f64 / power)))),
                Number::F64(float.to_bits()),
            ),
        }
    }

    #[test]
    fn packed_values_pass_the_tests_that_they_pass_unpacked() {
        use Comparison::{Eq, Gt, GtEq, Lt, LtEq};
        let (mut random, mut packed_count) = (StdRng::seed_from_u64(1), 0);
        for round in 0..2_000 {
            let (values, number) = column_and_number(&mut random);
            let column = RunColumn {
                id: ColumnId(1),
                value_type: number.value_type(),
                values,
                written: None,
            };
            let packed = PackedColumn::new(&column);
            packed_count += usize::from(packed.numbers.is_some());
            let start = random.random_range(0..ROWS);
            let end = random.random_range(start..=ROWS);
            for comparison in [Eq, Lt, LtEq, Gt, GtEq] {
                let test = ValueTest { column: column.id, comparison, number };
                let expected = test.passing(&column.slice(start, end).values);
                assert_eq!(packed.passing(&test, start..end), expected, "round {round}: {test:?}");
            }
        }
        assert!(packed_count > 1_000, "{packed_count}");
    }
}

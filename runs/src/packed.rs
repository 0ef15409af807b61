//! The compact form of decoded row groups: a number is its distance from the column's minimum, in 1, 2 or 4 bytes,
//! and evenly spaced times are a start and a step. Unpacking is many times faster than decoding a page.
//!
//! Invariant: unpacking returns the same bits. What has no such form is kept as it is.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, PrimitiveArray, new_empty_array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{ArrowPrimitiveType, Float64Type, Int64Type, UInt64Type};
use model::ValueType;
use model::points::array_bytes;

use crate::run::{Run, RunColumn};

/// The bytes of a cache entry besides its values.
const ENTRY_BYTES: usize = 320;
/// Floats are packed if multiplying by one of these makes integers of them.
const POWERS: [f64; 7] = [1.0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6];
/// Adding 1.5 * 2^52 to a float rounds it, and leaves the integer in the low bits.
const ROUNDER: f64 = 6_755_399_441_055_744.0;
/// Floats that are tried with a power before all are.
const SAMPLE_ROWS: usize = 32;

/// The series and times of a row group, as (series, first time, step, rows).
#[derive(Debug)]
pub struct PackedKeys(Vec<(u32, i64, i64, u32)>);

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

impl PackedKeys {
    /// Packs the keys of a run; `None` if its times are too irregular to save memory.
    pub fn new(run: &Run) -> Option<Self> {
        let mut spans = Vec::new();
        for (series, start, end) in run.series_rows() {
            let mut times = &run.times[start..end];
            while let Some(first) = times.first() {
                let step = times.get(1).map_or(0, |next| next.wrapping_sub(*first));
                let even = times.windows(2).take_while(|two| two[1].wrapping_sub(two[0]) == step);
                let rows = even.count() + 1;
                spans.push((series, *first, step, rows as u32));
                times = &times[rows..];
            }
        }
        spans.shrink_to_fit();
        (spans.len() < run.rows() / 4).then_some(Self(spans))
    }

    /// Returns a run without columns.
    pub fn unpack(&self, keyless: bool) -> Run {
        let rows = self.0.iter().map(|(.., rows)| *rows as usize).sum();
        let (mut series, mut times) = (Vec::with_capacity(rows), Vec::with_capacity(rows));
        for (id, first, step, rows) in &self.0 {
            // Additions of 64 bits have vector instructions everywhere; multiplications have not.
            let (mut time, step) = (first.wrapping_sub(*step), *step);
            times.extend((0..*rows).map(move |_| {
                time = time.wrapping_add(step);
                time
            }));
            series.resize(times.len(), *id);
        }
        Run { series: series.into(), times: times.into(), columns: Vec::new(), keyless }
    }

    pub fn bytes(&self) -> usize {
        size_of_val(self.0.as_slice()) + ENTRY_BYTES
    }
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

    /// Returns some rows. They share no values with the other rows.
    pub fn unpack(&self, rows: Range<usize>) -> RunColumn {
        let Some(numbers) = &self.numbers else {
            if rows.len() == self.column.values.len() {
                return self.column.clone();
            }
            return self.column.pick(&rows.map(|row| row as u32).collect());
        };
        let RunColumn { id, value_type, ref written, .. } = self.column;
        let written = written.as_ref().map(|written| written.slice(rows.start, rows.len()));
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
    fn unpack<T: ArrowPrimitiveType>(
        &self,
        rows: Range<usize>,
        value: impl Fn(i64) -> T::Native + Copy,
    ) -> ArrayRef {
        let nulls = self.nulls.as_ref().map(|nulls| nulls.slice(rows.start, rows.len()));
        let min = self.min;
        let value = move |distance: i64| value(min + distance);
        let values: Vec<T::Native> = match &self.distances {
            Distances::U8(all) => all[rows].iter().map(move |by| value(i64::from(*by))).collect(),
            Distances::U16(all) => all[rows].iter().map(move |by| value(i64::from(*by))).collect(),
            Distances::U32(all) => all[rows].iter().map(move |by| value(i64::from(*by))).collect(),
        };
        Arc::new(PrimitiveArray::<T>::new(values.into(), nulls))
    }
}

/// Returns floats times a power of ten, if dividing these integers gives the same bits again.
fn scaled(floats: &[f64], power: f64) -> Option<Vec<i32>> {
    let scale = move |float: &f64| (float * power + ROUNDER).to_bits() as i32;
    let integers: Vec<i32> = floats.iter().map(scale).collect();
    let differs = |(n, float): (&i32, &f64)| (f64::from(*n) / power).to_bits() ^ float.to_bits();
    let differing_bits = integers.iter().zip(floats).map(differs).fold(0, |all, bits| all | bits);
    (differing_bits == 0).then_some(integers)
}

/// Packs integers, unless they are more than 32 bits apart.
fn distances<T: Copy + Ord + Into<i64>>(integers: &[T], power: f64) -> Option<Numbers> {
    let first = *integers.first()?;
    let (min, max) = integers.iter().fold((first, first), |(a, b), n| (a.min(*n), b.max(*n)));
    let min: i64 = min.into();
    let all = integers.iter().map(|integer| (*integer).into().wrapping_sub(min));
    let distances = match min.abs_diff(max.into()) {
        0..=0xff => Distances::U8(all.map(|by| by as u8).collect()),
        0x100..=0xffff => Distances::U16(all.map(|by| by as u16).collect()),
        0x1_0000..=0xffff_ffff => Distances::U32(all.map(|by| by as u32).collect()),
        _ => return None,
    };
    Some(Numbers { min, distances, power, nulls: None })
}

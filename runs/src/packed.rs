//! The compact form of decoded row groups: a number is its distance from the column's minimum, in 1, 2 or 4 bytes,
//! and evenly spaced times are a start and a step. Unpacking is many times faster than decoding a page.
//!
//! Invariant: unpacking returns the same bits. What has no such form is kept as it is.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, AsArray, BooleanBufferBuilder, PrimitiveArray, UInt32Array, new_empty_array,
};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{ArrowPrimitiveType, Float64Type, Int64Type, UInt64Type};
use model::points::array_bytes;
use model::{TimeRange, ValueType};

use crate::lanes::widened;
use crate::run::{Run, RunColumn};

/// The bytes of a cache entry besides its values.
const ENTRY_BYTES: usize = 320;
/// Floats are packed if multiplying by one of these makes integers of them.
const POWERS: [f64; 7] = [1.0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6];
/// Adding 1.5 * 2^52 to a float rounds it, and leaves the integer in the low bits.
const ROUNDER: f64 = 6_755_399_441_055_744.0;
/// Rows that are not packed are shared, not copied, if they are at least this part of their column.
const SHARED_SHARE: usize = 4;
/// Floats that are tried with a power before all are.
const SAMPLE_ROWS: usize = 32;

/// Rows of one series that lie together: (series, start, end).
pub type SeriesRows = (u32, usize, usize);

/// Evenly spaced numbers: (first, step, count).
type Even = (i64, i64, usize);

/// The series and times of a row group.
#[derive(Debug)]
pub struct PackedKeys(Vec<Span>);

/// Evenly spaced rows of one series.
#[derive(Debug)]
struct Span {
    series: u32,
    rows: u32,
    first: i64,
    step: i64,
}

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

impl Span {
    fn time(&self, row: usize) -> i64 {
        self.first.wrapping_add(self.step.wrapping_mul(row as i64))
    }

    /// Returns how many rows there are before the first whose time fails a test.
    fn rows_while(&self, passes: impl Fn(i64) -> bool) -> usize {
        let (mut low, mut high) = (0, self.rows as usize);
        while low < high {
            let middle = low.midpoint(high);
            if passes(self.time(middle)) { low = middle + 1 } else { high = middle }
        }
        low
    }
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
                spans.push(Span { series, rows: rows as u32, first: *first, step });
                times = &times[rows..];
            }
        }
        spans.shrink_to_fit();
        (spans.len() < run.rows() / 4).then_some(Self(spans))
    }

    /// Packs series and times that are evenly spaced; `None` unless each stretch of times is one series.
    pub fn of_stretches(series: &[Even], times: &[Even]) -> Option<Self> {
        let span = |(&(id, ids_step, rows), &(first, step, time_rows)): (&Even, &Even)| {
            let is_one = (ids_step == 0 || rows == 1) && rows == time_rows && rows > 0;
            let (series, rows) = (u32::try_from(id).ok()?, u32::try_from(rows).ok()?);
            is_one.then_some(Span { series, rows, first, step })
        };
        let spans = series.iter().zip(times).map(span).collect::<Option<_>>();
        spans.filter(|_| series.len() == times.len()).map(Self)
    }

    /// Returns where the rows of some series, which ascend, are within some times.
    pub fn places(&self, ids: &[u32], times: TimeRange) -> Vec<SeriesRows> {
        let (mut places, mut start): (Vec<SeriesRows>, usize) = (Vec::new(), 0);
        for span in &self.0 {
            let meets = span.first <= times.max && span.time(span.rows as usize - 1) >= times.min;
            if meets && ids.binary_search(&span.series).is_ok() {
                let from = start + span.rows_while(|time| time < times.min);
                let to = start + span.rows_while(|time| time <= times.max);
                match places.last_mut() {
                    _ if from >= to => {}
                    Some((series, _, end)) if (*series, *end) == (span.series, from) => *end = to,
                    _ => places.push((span.series, from, to)),
                }
            }
            start += span.rows as usize;
        }
        places
    }

    /// Returns a run without columns.
    pub fn unpack(&self, keyless: bool) -> Run {
        let mut start = 0;
        let place = |span: &Span| {
            start += span.rows as usize;
            (span.series, start - span.rows as usize, start)
        };
        self.unpack_places(&self.0.iter().map(place).collect::<Vec<_>>(), keyless)
    }

    /// Returns the keys of some rows, which ascend, under the numbers of series that their places have.
    pub fn unpack_places(&self, places: &[SeriesRows], keyless: bool) -> Run {
        let rows = places.iter().map(|(_, start, end)| end - start).sum();
        let (mut series, mut times) = (Vec::with_capacity(rows), Vec::with_capacity(rows));
        let (mut at, mut span_start) = (0, 0);
        for &(number, mut start, end) in places {
            while start < end {
                let span = &self.0[at];
                let span_end = span_start + span.rows as usize;
                if start >= span_end {
                    (at, span_start) = (at + 1, span_end);
                    continue;
                }
                // Additions of 64 bits have vector instructions everywhere; multiplications have not.
                let step = span.step;
                let mut time = span.time(start - span_start).wrapping_sub(step);
                times.extend((start..end.min(span_end)).map(move |_| {
                    time = time.wrapping_add(step);
                    time
                }));
                start = span_end;
            }
            series.resize(times.len(), number);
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

/// Returns floats times a power of ten, if dividing these integers gives the same bits again.
fn scaled(floats: &[f64], power: f64) -> Option<Vec<i32>> {
    let scale = move |float: &f64| (float * power + ROUNDER).to_bits() as i32;
    let integers: Vec<i32> = floats.iter().map(scale).collect();
    let back = |n: i32| if power == 1.0 { f64::from(n) } else { f64::from(n) / power };
    let differs = |(n, float): (&i32, &f64)| back(*n).to_bits() ^ float.to_bits();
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

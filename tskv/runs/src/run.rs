//! Sorted runs: rows ordered by (series, time), each key once, but for tables without a key: there rows of one
//! time stand side by side as they arrived. Memcache chunks, TSM pages and the answers of scans are all runs. A
//! part of a run shares its columns.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, UInt32Array, new_null_array};
use arrow::buffer::{BooleanBuffer, ScalarBuffer};
use arrow::compute::take;
use model::points::{PointsColumn, array_bytes};
use model::{ColumnId, TimeRange, ValueType};

/// A column of a run.
#[derive(Clone, Debug)]
pub struct RunColumn {
    pub id: ColumnId,
    pub value_type: ValueType,
    pub values: ArrayRef,
    /// Which rows wrote this column (with a value or NULL); `None` where all did.
    pub written: Option<BooleanBuffer>,
}

/// The series and times some rows lie within.
#[derive(Clone, Copy, Debug)]
pub struct Place {
    pub series: (u32, u32),
    pub times: TimeRange,
}

/// Rows of one table, sorted by (series, time).
#[derive(Clone, Debug, Default)]
pub struct Run {
    pub series: ScalarBuffer<u32>,
    pub times: ScalarBuffer<i64>,
    pub columns: Vec<RunColumn>,
    /// Whether the table has no key, so that each row is kept.
    pub keyless: bool,
}

impl Run {
    /// Sorts rows of a table with a key as they arrived; of equal keys the later row wins, column by column.
    #[cfg(test)]
    pub fn sort(series: Vec<u32>, times: Vec<i64>, columns: &[PointsColumn]) -> Self {
        Self::arrived(series, times, columns, false)
    }

    /// Sorts rows as they arrived; of equal keys the later row wins, column by column, unless it is `keyless`.
    pub fn arrived(
        series: Vec<u32>,
        times: Vec<i64>,
        columns: &[PointsColumn],
        keyless: bool,
    ) -> Self {
        let columns = columns.iter().map(|column| RunColumn {
            id: column.id,
            value_type: column.value_type,
            values: Arc::clone(&column.values),
            written: None,
        });
        let columns = columns.collect();
        let unsorted = Self { series: series.into(), times: times.into(), columns, keyless };
        let keys = (0..unsorted.rows()).map(|row| unsorted.key(row));
        if keys.is_sorted_by(|left, right| left < right || keyless && left == right) {
            return unsorted;
        }
        sort_rows(&unsorted)
    }

    #[inline]
    pub fn rows(&self) -> usize {
        self.times.len()
    }

    #[inline]
    pub fn key(&self, row: usize) -> (u32, i64) {
        (self.series[row], self.times[row])
    }

    /// Returns a column; one that nobody wrote, where the run has none.
    pub fn column_or_nulls(&self, column: (ColumnId, ValueType)) -> RunColumn {
        let unwritten = || RunColumn::unwritten(column, self.rows());
        self.column(column.0).cloned().unwrap_or_else(unwritten)
    }

    /// Returns the bytes of text in rows `start..end`: what a group of rows may grow large by.
    pub fn text_bytes(&self, start: usize, end: usize) -> usize {
        let texts = self.columns.iter().filter(|column| column.value_type == ValueType::Str);
        let bytes = texts.map(|column| {
            let offsets = column.values.as_string::<i32>().value_offsets();
            offsets[end].abs_diff(offsets[start]) as usize
        });
        bytes.sum()
    }

    /// Returns the bytes the run takes in memory.
    pub fn bytes(&self) -> usize {
        let columns = self.columns.iter().map(|column| array_bytes(&column.values) + 64);
        self.rows() * 12 + columns.sum::<usize>() + 128
    }

    #[inline]
    pub fn column(&self, id: ColumnId) -> Option<&RunColumn> {
        self.columns.iter().find(|column| column.id == id)
    }

    /// Returns rows `start..end`, sharing the columns' buffers.
    pub fn slice(&self, start: usize, end: usize) -> Self {
        let columns = self.columns.iter().map(|column| column.slice(start, end));
        Self {
            series: self.series.slice(start, end - start),
            times: self.times.slice(start, end - start),
            columns: columns.collect(),
            keyless: self.keyless,
        }
    }

    /// Copies series and times of some rows.
    pub fn keys(&self, rows: Range<usize>) -> Self {
        Self {
            series: self.series[rows.clone()].to_vec().into(),
            times: self.times[rows].to_vec().into(),
            columns: Vec::new(),
            keyless: self.keyless,
        }
    }

    /// Returns each series with its rows, as (series, start, end).
    #[inline]
    pub fn series_rows(&self) -> impl Iterator<Item = (u32, usize, usize)> {
        let mut start = 0;
        let stretches = self.series.chunk_by(|a, b| a == b);
        stretches.map(move |stretch| {
            let rows = (stretch[0], start, start + stretch.len());
            start += stretch.len();
            rows
        })
    }

    /// Returns the rows of a series within a time range, as `start..end`.
    #[inline]
    pub fn rows_of(&self, series: u32, times: TimeRange) -> (usize, usize) {
        let start = self.series.partition_point(|s| *s < series);
        let end = start + self.series[start..].partition_point(|s| *s == series);
        self.within(start, end, times)
    }

    /// Returns all rows of a series that does not begin before row `from`, as `start..end`.
    /// The nearer they lie, the less is searched.
    #[inline]
    pub fn rows_from(&self, from: usize, series: u32) -> (usize, usize) {
        let start = from + gallop(&self.series[from..], |other| *other < series);
        (start, start + gallop(&self.series[start..], |other| *other == series))
    }

    /// Returns the series and times the rows lie within; there must be one.
    pub fn place(&self) -> Place {
        let mut times = TimeRange { min: i64::MAX, max: i64::MIN };
        for time in self.times.iter() {
            times = TimeRange { min: times.min.min(*time), max: times.max.max(*time) };
        }
        Place { series: (self.series[0], self.series[self.rows() - 1]), times }
    }

    /// Narrows rows `start..end`, which are of one series, to a time range.
    #[inline]
    pub fn within(&self, start: usize, end: usize, times: TimeRange) -> (usize, usize) {
        let within = &self.times[start..end];
        let from = start + within.partition_point(|time| *time < times.min);
        let to = start + within.partition_point(|time| *time <= times.max);
        (from, to.max(from))
    }

    /// Returns the named rows, each under another series number; the result is sorted only if the
    /// caller's order is.
    pub fn pick(&self, rows: &[u32], series: Vec<u32>) -> Self {
        let picks = UInt32Array::from(rows.to_vec());
        Self {
            series: series.into(),
            times: rows.iter().map(|row| self.times[*row as usize]).collect(),
            columns: self.columns.iter().map(|column| column.pick(&picks)).collect(),
            keyless: self.keyless,
        }
    }
}

impl RunColumn {
    /// Makes a column of NULLs that nobody wrote.
    pub fn unwritten((id, value_type): (ColumnId, ValueType), rows: usize) -> Self {
        let values = new_null_array(&value_type.arrow(), rows);
        Self { id, value_type, values, written: Some(BooleanBuffer::new_unset(rows)) }
    }

    /// Returns rows `start..end`, sharing the buffers.
    pub fn slice(&self, start: usize, end: usize) -> Self {
        Self {
            id: self.id,
            value_type: self.value_type,
            values: self.values.slice(start, end - start),
            written: self.written.as_ref().map(|written| written.slice(start, end - start)),
        }
    }

    /// Returns the named rows.
    pub fn pick(&self, rows: &UInt32Array) -> Self {
        let picked = |written: &BooleanBuffer| {
            rows.values().iter().map(|row| written.value(*row as usize)).collect()
        };
        Self {
            id: self.id,
            value_type: self.value_type,
            values: take(&self.values, rows, None).expect("rows are inside the run"),
            written: self.written.as_ref().map(picked),
        }
    }
}

/// Like `partition_point`, in a time that grows with the logarithm of the result.
#[inline]
fn gallop(ids: &[u32], is_before: impl Fn(&u32) -> bool) -> usize {
    let (mut passed, mut jump) = (0, 1);
    while ids.get(passed + jump - 1).is_some_and(&is_before) {
        passed += jump;
        jump *= 2;
    }
    passed + ids[passed..ids.len().min(passed + jump - 1)].partition_point(is_before)
}

/// Finds a series among distinct ids that ascend. The fewer gaps they have, the less is searched.
#[inline]
pub fn position_of(ids: &[u32], id: u32) -> Option<usize> {
    let from_first = id.checked_sub(*ids.first()?)? as usize;
    if ids.get(from_first) == Some(&id) {
        return Some(from_first);
    }
    let to_last = ids.last()?.checked_sub(id)? as usize;
    let start = (ids.len() - 1).saturating_sub(to_last);
    Some(start + ids.get(start..from_first.min(ids.len()))?.binary_search(&id).ok()?)
}

/// Sorts the rows of one run as they arrived, in any order, with all columns written.
fn sort_rows(run: &Run) -> Run {
    let rows = run.series.iter().zip(&run.times).zip(0_u32..);
    let mut order: Vec<_> = rows.map(|((series, time), row)| (*series, *time, row)).collect();
    order.sort_unstable();
    // Every row writes every column: of rows with one key the last is what they leave.
    let is_same = |left: &(u32, i64, u32), right: &(u32, i64, u32)| {
        !run.keyless && (left.0, left.1) == (right.0, right.1)
    };
    let newest = order.chunk_by(is_same);
    let newest = newest.filter_map(<[_]>::last);
    let (mut series, mut times) =
        (Vec::with_capacity(order.len()), Vec::with_capacity(order.len()));
    let mut rows = Vec::with_capacity(order.len());
    for (number, time, row) in newest {
        series.push(*number);
        times.push(*time);
        rows.push(*row);
    }
    let rows = UInt32Array::from(rows);
    let mut columns: Vec<&RunColumn> = run.columns.iter().collect();
    columns.sort_by_key(|column| column.id);
    columns.dedup_by_key(|column| column.id);
    let columns = columns.into_iter().map(|column| column.pick(&rows)).collect();
    Run { columns, series: series.into(), times: times.into(), keyless: run.keyless }
}

//! Late materialization: reads the fields of a query's condition first, and the others only for the rows that pass.
//!
//! 1. A unit is read with the tested fields alone, and merged as always.
//! 2. The condition chooses keys among those rows.
//! 3. Only the row groups that may hold such a key are read with all fields, and merged again.
//!
//! That pays only if few rows pass, so a sample of each unit decides how the next one is read.
//! Invariant: the condition sees only rows that the scan would yield, never a deleted or a replaced one.

use std::fmt::Debug;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, UInt32Array, new_empty_array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::concat;
use model::{ColumnId, TimeRange, ValueType};
use parking_lot::Mutex;
use runs::{Run, ValueTest};

use super::{Found, RowReader, Unit};
use crate::error::Result;
use crate::fill::fills;

/// Fields are read late if at most one in so many rows of a sample passes.
const SAMPLE_PASSING_SHARE: usize = 64;
/// A unit is read whole after all if more than one in so many of its rows pass.
const UNIT_PASSING_SHARE: usize = SAMPLE_PASSING_SHARE / 2;
/// A sample has one in so many rows. It is a prime, because values often repeat with a round period.
const SAMPLE_STRIDE_MAX: usize = 127;
/// The sample of a short unit has about so many rows.
const SAMPLE_ROWS_MIN: usize = 32;

/// A condition that the caller computes. It may grow stricter during a scan.
pub trait RowCondition: Debug + Send + Sync {
    /// Returns the rows that the caller may still need, given a column for each field of the [`RowFilter`].
    /// `None` keeps all of them, so a condition that fails leaves its error to the caller.
    fn passing(&self, columns: &[ArrayRef]) -> Option<BooleanBuffer>;

    /// Returns a test that the condition implies now.
    fn bound(&self) -> Option<ValueBound>;
}

/// A test that every needed row passes, such as the last value of the best rows so far.
#[derive(Clone, Copy, Debug)]
pub struct ValueBound {
    /// The test of values that are not NULL.
    pub test: ValueTest,
    /// Whether rows with NULL are needed too.
    pub keeps_nulls: bool,
}

/// A condition on some fields, shared by the local scans of one query. Rows that fail it may be left out.
#[derive(Debug)]
pub struct RowFilter {
    fields: Vec<(ColumnId, ValueType)>,
    condition: Box<dyn RowCondition>,
    reading: Mutex<NextReading>,
}

/// How the next unit is read.
#[derive(Clone, Debug)]
enum NextReading {
    Late,
    Whole,
    /// Late, if few of these rows pass by then.
    BySample(Vec<ArrayRef>),
}

/// A series and a time.
type Key = (u32, i64);

impl RowFilter {
    /// Makes a filter of at least one field. The first unit is read late only if it `expects_few_rows`.
    pub fn new(
        fields: Vec<(ColumnId, ValueType)>,
        condition: Box<dyn RowCondition>,
        expects_few_rows: bool,
    ) -> Self {
        let reading = if expects_few_rows { NextReading::Late } else { NextReading::Whole };
        Self { fields, condition, reading: Mutex::new(reading) }
    }

    /// Returns the fields that the condition reads.
    pub fn fields(&self) -> &[(ColumnId, ValueType)] {
        &self.fields
    }

    fn reads_late(&self) -> bool {
        let reading = self.reading.lock().clone();
        match reading {
            NextReading::Late => true,
            NextReading::Whole => false,
            NextReading::BySample(sample) => self.few_pass(&sample),
        }
    }

    fn few_pass(&self, sample: &[ArrayRef]) -> bool {
        let passing = self.condition.passing(sample);
        passing.is_some_and(|rows| rows.count_set_bits() * SAMPLE_PASSING_SHARE <= rows.len())
    }

    /// Returns evenly spaced rows of some runs, a column for each field; `None` without rows.
    fn sample(&self, runs: &[Run]) -> Option<Vec<ArrayRef>> {
        let rows = Some(runs.iter().map(Run::rows).sum::<usize>()).filter(|rows| *rows > 0)?;
        let stride = (rows / SAMPLE_ROWS_MIN).clamp(1, SAMPLE_STRIDE_MAX);
        let picks =
            |run: &Run| UInt32Array::from_iter_values((0..run.rows() as u32).step_by(stride));
        let column = |field: &(ColumnId, ValueType)| {
            let mut parts = vec![new_empty_array(&field.1.arrow())];
            parts.extend(
                runs.iter().map(|run| run.column_or_nulls(*field).pick(&picks(run)).values),
            );
            concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>()).ok()
        };
        self.fields.iter().map(column).collect()
    }

    /// Returns the distinct keys of the rows that pass, in order; `None` unless they are few.
    fn passing_keys(&self, runs: &[Run]) -> Option<Vec<Key>> {
        if self.sample(runs).is_some_and(|sample| !self.few_pass(&sample)) {
            return None;
        }
        let keys_max = runs.iter().map(Run::rows).sum::<usize>() / UNIT_PASSING_SHARE;
        let mut keys = Vec::new();
        for run in runs {
            let columns = self.fields.iter().map(|field| run.column_or_nulls(*field).values);
            let passing = self.condition.passing(&columns.collect::<Vec<_>>())?;
            keys.extend(passing.set_indices().map(|row| run.key(row)));
            if keys.len() > keys_max {
                return None;
            }
        }
        keys.sort_unstable();
        keys.dedup();
        Some(keys)
    }
}

impl RowReader {
    /// Lets a reading that has not begun leave out the rows that fail a filter of its fields.
    pub(crate) fn filter_rows(&mut self, filter: Arc<RowFilter>) {
        let has_fields = filter.fields.iter().all(|field| self.fields.contains(field));
        self.row_filter = has_fields.then_some(filter);
    }

    pub(crate) fn has_row_filter(&self) -> bool {
        self.row_filter.is_some()
    }

    /// Reads the rows of a unit that pass a filter, and maybe others.
    pub(super) fn read_filtered(&mut self, unit: &Unit, filter: &RowFilter) -> Result<Vec<Run>> {
        let own_tests = self.tests.len();
        let bound = filter.condition.bound().filter(|bound| self.can_test(unit, bound));
        self.tests.extend(bound.map(|bound| bound.test));
        let runs = self.read_late_or_whole(unit, filter);
        self.tests.truncate(own_tests);
        runs
    }

    /// Returns whether a bound can join the tests of values, which no NULL passes.
    fn can_test(&self, unit: &Unit, &ValueBound { test, keeps_nulls }: &ValueBound) -> bool {
        let has_no_nulls = |&(file, number): &(usize, usize)| {
            let group = &self.files[file].file.groups()[number];
            group.statistics(test.column).is_some_and(|column| column.nulls == 0)
        };
        self.fields.contains(&(test.column, test.number.value_type()))
            && !self.files.iter().any(|source| fills(&source.masks, test.column))
            && (!keeps_nulls
                || self.groups_asked(&self.ids_of(unit), unit.times).iter().all(has_no_nulls))
    }

    fn read_late_or_whole(&mut self, unit: &Unit, filter: &RowFilter) -> Result<Vec<Run>> {
        let mut tested = self.fields.clone();
        tested.retain(|field| filter.fields.contains(field) || self.is_tested(field.0));
        if tested.len() == self.fields.len() {
            return self.read(unit);
        }
        if filter.reads_late() {
            let all = std::mem::replace(&mut self.fields, tested);
            let runs = self.read_in_any_order(unit);
            self.fields = all;
            if let Some(keys) = filter.passing_keys(&runs?) {
                *filter.reading.lock() = NextReading::Late;
                // Each row group counts once.
                let groups = self.recent_groups.groups;
                let runs = self.read_keys(unit, &keys);
                self.recent_groups.groups = groups;
                return runs;
            }
        }
        let runs = self.read(unit)?;
        if let Some(sample) = filter.sample(&runs) {
            *filter.reading.lock() = NextReading::BySample(sample);
        }
        Ok(runs)
    }

    fn read_in_any_order(&mut self, unit: &Unit) -> Result<Vec<Run>> {
        let rows = self.find(unit, true)?;
        Ok(if rows.are_final { self.chained(&rows.found) } else { self.in_order(&rows) })
    }

    /// Reads the rows of a unit that have some keys, as (rank, time) in order.
    fn read_keys(&mut self, unit: &Unit, keys: &[Key]) -> Result<Vec<Run>> {
        let mut by_id: Vec<Key> =
            keys.iter().map(|(rank, time)| (self.series[*rank as usize], *time)).collect();
        by_id.sort_unstable();
        let Some((ids, times)) = series_and_times(by_id.iter()) else { return Ok(Vec::new()) };
        let (groups, with_memory) = self.groups_of_unit(unit, &ids);
        let mut found = Vec::new();
        for (file, number) in groups {
            let group = &self.files[file].file.groups()[number];
            let rest = &by_id[by_id.partition_point(|(id, _)| *id < group.series.0)..];
            let inside = rest.iter().take_while(|(id, _)| *id <= group.series.1);
            let inside = inside.filter(|(_, time)| group.times.contains(*time));
            if let Some((ids, times)) = series_and_times(inside) {
                self.add_rows((file, number), (&ids, times), false, &mut found)?;
            }
        }
        if with_memory {
            found.extend(self.in_memory(&ids, times));
        }
        found.iter_mut().for_each(|rows| rows.retain_keys(keys));
        found.retain(|rows| !rows.places.is_empty());
        Ok(self.merged(&found))
    }
}

impl Found {
    /// Narrows the places to the rows with some keys, as (rank, time) in order.
    fn retain_keys(&mut self, keys: &[Key]) {
        let run = &self.run;
        let places = self.places.iter().flat_map(|&(rank, start, end)| {
            let rest = &keys[keys.partition_point(|key| *key < (rank, run.times[start]))..];
            let inside = rest.iter().take_while(move |key| **key <= (rank, run.times[end - 1]));
            inside.filter_map(move |&(_, time)| {
                let (from, to) = run.within(start, end, TimeRange { min: time, max: time });
                (from < to).then_some((rank, from, to))
            })
        });
        self.places = places.collect();
    }
}

/// Returns the distinct series of keys in order, and the range of their times; `None` without keys.
fn series_and_times<'a>(keys: impl Iterator<Item = &'a Key>) -> Option<(Vec<u32>, TimeRange)> {
    let (mut ids, mut times) = (Vec::new(), TimeRange { min: i64::MAX, max: i64::MIN });
    for &(id, time) in keys {
        if ids.last() != Some(&id) {
            ids.push(id);
        }
        times = TimeRange { min: times.min.min(time), max: times.max.max(time) };
    }
    (!ids.is_empty()).then_some((ids, times))
}

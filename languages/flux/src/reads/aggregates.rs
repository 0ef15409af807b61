//! Has storage aggregate the series of one measurement, by the intervals of a grid.

use std::ops::ControlFlow::{self, Break, Continue};

use influxql::{Batch, DataType, Filter, Fold, FoldedField, Grid, Read, Value};

use super::condition::{group_by, is_number};
use super::points::Points;
use super::rows::Scans;
use super::series::{Series, SeriesSet};
use crate::error::Result;
use crate::source::Shape;

pub(super) const DAY_NS: i64 = 86_400_000_000_000;
/// One interval for all times.
pub(super) const WHOLE: Grid = Grid { step: 0, origin: 0 };
/// Stands for [`WHOLE`] where times are downsampled: it is a multiple of every step.
const YEARS: Grid = Grid { step: 365 * DAY_NS, origin: 0 };
/// The most fields of one scan. The time to plan it grows with the square of their number.
const FIELDS_MAX: usize = 32;

/// An aggregate or selector that storage computes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Function {
    Fold(Fold),
    Mean,
}

/// The result for one interval.
pub(super) struct Partial {
    /// That of the value for `first` and `last`; otherwise some time within the interval and the range.
    pub time: i64,
    /// For a mean, the sum.
    pub value: Value,
    /// For a mean or a count, the number of values.
    pub count: i64,
}

impl Function {
    pub(super) fn selects_end(self) -> bool {
        matches!(self, Self::Fold(Fold::First | Fold::Last))
    }

    fn folds(self) -> impl Iterator<Item = Fold> {
        let (first, second) = match self {
            Self::Fold(fold) => (fold, None),
            Self::Mean => (Fold::Sum, Some(Fold::Count)),
        };
        [first].into_iter().chain(second)
    }

    fn sum(self, time: i64, values: impl Iterator<Item = Value>) -> Option<Partial> {
        let (mut count, mut floats, mut integers) = (0, 0.0, None::<i64>);
        for value in values {
            let Some(float) = value.as_float() else { continue };
            (count, floats) = (count + 1, floats + float);
            integers = match value {
                Value::Integer(value) => Some(integers.unwrap_or(0).wrapping_add(value)),
                Value::Unsigned(value) => Some(integers.unwrap_or(0).wrapping_add_unsigned(value)),
                _ => None,
            };
        }
        let value =
            integers.filter(|_| self != Self::Mean).map_or(Value::Float(floats), Value::Integer);
        (count > 0).then_some(Partial { time, value, count })
    }

    /// Reads the columns of a field in one row. Breaks where a first or last value lacks its time.
    fn partial(
        self,
        batch: &dyn Batch,
        field: usize,
        row: usize,
        time: i64,
    ) -> ControlFlow<(), Option<Partial>> {
        let count =
            |column| if let Value::Integer(count) = batch.value(column, row) { count } else { 0 };
        let partial = match self {
            Self::Mean => {
                let value = batch.sum(2 * field, row).map_or(Value::Null, Value::Float);
                Partial { time, value, count: count(2 * field + 1) }
            }
            Self::Fold(Fold::Count) => {
                Partial { time, value: batch.value(field, row), count: count(field) }
            }
            Self::Fold(Fold::First | Fold::Last) => {
                let Value::Time(time) = batch.value(2 * field + 1, row) else { return Break(()) };
                Partial { time, value: batch.value(2 * field, row), count: 1 }
            }
            Self::Fold(_) => Partial { time, value: batch.value(field, row), count: 1 },
        };
        Continue(Some(partial).filter(|one| one.count > 0 && !one.value.is_null()))
    }
}

impl Scans {
    /// Returns the types of the fields that are read.
    pub(super) fn types(&self) -> impl Iterator<Item = DataType> {
        let fields = self.reads.iter().flat_map(|read| &read.fields);
        fields.filter_map(|field| self.measurement.schema().field_type(field))
    }

    pub(super) fn has_history(&self) -> bool {
        self.reads.first().is_some_and(|read| self.measurement.has_history(read.times))
    }

    /// Returns whether storage computes a function as the steps of a script would.
    pub(super) fn can_compute(&self, function: Function) -> bool {
        let is_exact =
            |read: &Read| read.filter.tests_only_tags() || self.measurement.filters_exactly(read);
        self.reads.iter().all(is_exact)
            && match function {
                Function::Fold(Fold::Count) => true,
                _ if function.selects_end() => self.measurement.has_key(),
                _ => self.types().all(is_number),
            }
    }

    /// Returns the results of the series, in no order of time. Those that differ in no needed tag may be one.
    pub(super) fn partials(
        &self,
        function: Function,
        grid: Grid,
        needs_tag: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<Series<Vec<Partial>>>> {
        let grid = if grid == WHOLE && self.has_history() { YEARS } else { grid };
        let mut set = self.series_set();
        for whole in &self.reads {
            let (mut read, mut rest) = (whole.clone(), whole.filter.clone());
            if self.measurement.filters_exactly(whole) {
                group_by(&mut read, needs_tag);
                rest = Filter::constant(true);
            }
            for fields in whole.fields.chunks(FIELDS_MAX) {
                let folds = |field| function.folds().map(move |fold| FoldedField::new(fold, field));
                (read.fields, read.folds) =
                    (fields.to_vec(), (0..fields.len()).flat_map(folds).collect());
                if self
                    .add_partials(&mut set, &read, &rest, function, Shape::Aggregates(grid))?
                    .is_continue()
                {
                    continue;
                }
                let places = set.fields_of(&read);
                set.series
                    .iter_mut()
                    .for_each(|series| series.fields.retain(|field, _| !places.contains(field)));
                if function.selects_end() {
                    self.add_partials(
                        &mut set,
                        &read,
                        &rest,
                        function,
                        Shape::SparseAggregates(grid),
                    )
                    .map(drop)?;
                } else {
                    self.add_sums(&mut set, &read, &rest, function, grid).map(drop)?;
                }
            }
        }
        Ok(set.sorted())
    }

    /// Returns the last value of each field of each series.
    pub(super) fn last_values(&self) -> Result<Vec<Series<Points>>> {
        if let Some(series) = self.last_rows()? {
            return Ok(series);
        }
        let last = |(field, partials): (usize, Vec<Partial>)| {
            let last =
                partials.into_iter().max_by_key(|one| one.time).map(|one| (one.time, one.value));
            (field, Points::of(self.measurement.schema().fields[field].1, last.into_iter()))
        };
        let all = self.partials(Function::Fold(Fold::Last), WHOLE, &|_| true)?.into_iter();
        Ok(all
            .map(|Series { tags, fields, memory }| Series {
                tags,
                fields: fields.into_iter().map(last).collect(),
                memory,
            })
            .collect())
    }

    /// Does the same, if the last rows of the series have them all.
    pub(super) fn last_rows(&self) -> Result<Option<Vec<Series<Points>>>> {
        let [read] = self.reads.as_slice() else { return Ok(None) };
        if !read.filter.tests_only_tags() || self.has_history() {
            return Ok(None);
        }
        let mut set = self.series_set();
        self.collect(&mut set, Shape::LastRows, &[], usize::MAX).map(drop)?;
        let is_complete = |series: &Series<Points>| {
            // SQL tells an empty tag from a missing one, so one series may have two last rows.
            let values = series.fields.values().filter(|points| points.times.len() == 1);
            values.count() == read.fields.len()
                || !read.filter.holds(&series.tags, &|_| Value::Null)
        };
        Ok(set.series.iter().all(is_complete).then(|| set.sorted()))
    }

    /// Ends the reads with the day by which every series has `count` values of each field, or all its values.
    pub(super) fn bound_to_first(&mut self, count: usize) -> Result<()> {
        let function = Function::Fold(Fold::Count);
        let is_long = |read: &Read| read.times.max.saturating_sub(read.times.min) > 2 * DAY_NS;
        if !self.reads.iter().any(is_long) || self.has_history() || !self.can_compute(function) {
            return Ok(());
        }
        let mut end = None;
        let all = self.partials(function, Grid { step: DAY_NS, origin: 0 }, &|_| true)?;
        for mut days in all.into_iter().flat_map(|series| series.fields.into_values()) {
            days.sort_by_key(|day| day.time);
            let mut seen = 0;
            let enough = days.iter().find(|day| {
                seen += day.count as usize;
                seen >= count
            });
            end = end.max(enough.or(days.last()).map(|day| day.time.saturating_add(DAY_NS)));
        }
        for read in &mut self.reads {
            read.times.max = read.times.max.min(end.unwrap_or(i64::MAX));
        }
        Ok(())
    }

    /// Sums rows, because a sum of integers has overflowed in storage. In Flux it wraps around.
    fn add_sums(
        &self,
        set: &mut SeriesSet<'_, Vec<Partial>>,
        read: &Read,
        rest: &Filter,
        function: Function,
        grid: Grid,
    ) -> Result<ControlFlow<()>> {
        let fields = set.fields_of(read);
        let interval = |time: i64| {
            let past = time.saturating_sub(grid.origin).checked_rem_euclid(grid.step);
            past.map_or(i64::MIN, |past| time.saturating_sub(past)).max(read.times.min)
        };
        self.measurement.scan(read, Shape::Rows, &mut |batch| {
            for run in set.runs(read, batch, rest)? {
                let mut start = run.rows.start;
                for times in
                    batch.times()[run.rows].chunk_by(|one, next| interval(*one) == interval(*next))
                {
                    for (column, field) in fields.iter().enumerate() {
                        let values =
                            (start..start + times.len()).map(|row| batch.value(column, row));
                        let Some(sum) = function.sum(interval(times[0]), values) else { continue };
                        set.series[run.series].fields.entry(*field).or_default().push(sum);
                        set.grow(run.series, 2 * size_of::<Partial>())?;
                    }
                    start += times.len();
                }
            }
            Ok(Continue(()))
        })
    }

    fn add_partials(
        &self,
        set: &mut SeriesSet<'_, Vec<Partial>>,
        read: &Read,
        rest: &Filter,
        function: Function,
        shape: Shape,
    ) -> Result<ControlFlow<()>> {
        let fields = set.fields_of(read);
        self.measurement.scan(read, shape, &mut |batch| {
            let times = batch.times();
            for run in set.runs(read, batch, rest)? {
                let mut bytes = 0;
                for (column, field) in fields.iter().enumerate() {
                    for row in run.rows.clone() {
                        let partial = match function.partial(
                            batch,
                            column,
                            row,
                            times[row].max(read.times.min),
                        ) {
                            Continue(Some(partial)) => partial,
                            Break(()) if matches!(shape, Shape::Aggregates(_)) => {
                                return Ok(Break(()));
                            }
                            _ => continue,
                        };
                        bytes +=
                            2 * size_of::<Partial>() + super::points::string_bytes(&partial.value);
                        set.series[run.series].fields.entry(*field).or_default().push(partial);
                    }
                }
                set.grow(run.series, bytes)?;
            }
            Ok(Continue(()))
        })
    }
}

//! Variances and standard deviations by PostgreSQL's method: E. A. Youngs and E. M. Cramer, "Some
//! Results Relevant to Choice of Sum and Sum-of-Product Algorithms", Technometrics 13 (1971).
//!
//! DataFusion's running mean loses digits of large values that lie close together, such as the
//! readings of a meter. Partial results keep its columns, because nodes of 0.2.0 send them.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array, UInt64Array};
use datafusion::arrow::datatypes::{Float64Type, UInt64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};

/// Which of the four statistics an aggregate gives.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spread {
    pub(super) is_of_sample: bool,
    pub(super) is_deviation: bool,
}

impl Spread {
    pub(super) fn accumulator(self) -> Box<dyn Accumulator> {
        Box::new(OneGroup { spread: self, sums: Sums::default() })
    }

    pub(super) fn groups_accumulator(self) -> Box<dyn GroupsAccumulator> {
        Box::new(ManyGroups { spread: self, sums: Vec::new() })
    }

    fn of(self, sums: Sums) -> Option<f64> {
        let divisor = sums.count - f64::from(self.is_of_sample);
        let variance = (divisor > 0.0).then(|| sums.squares / divisor)?;
        let result = if self.is_deviation { variance.sqrt() } else { variance };
        // A computed NaN may have a sign, by which Arrow would sort it below all numbers.
        Some(result.abs())
    }
}

/// The values of a group, as distances to its first one, so that equal values have no spread.
#[derive(Clone, Copy, Debug, Default)]
struct Sums {
    count: f64,
    origin: f64,
    distances: f64,
    /// The sum of the squared distances to the mean.
    squares: f64,
}

impl Sums {
    fn add(&mut self, value: f64) {
        // NaN if the value is not finite.
        self.merge(1.0, value, value * 0.0);
    }

    fn merge(&mut self, count: f64, mean: f64, squares: f64) {
        if self.count == 0.0 {
            *self = Self { count, origin: mean, distances: 0.0, squares };
        } else if count > 0.0 {
            let distance = mean - self.origin;
            let gap = distance * self.count - self.distances;
            self.squares += squares + gap * (gap * (count / (self.count * (self.count + count))));
            self.distances += distance * count;
            self.count += count;
        }
    }

    fn mean(self) -> f64 {
        self.origin + self.distances / self.count.max(1.0)
    }
}

fn write_states(sums: &[Sums]) -> Vec<ArrayRef> {
    vec![
        Arc::new(UInt64Array::from_iter_values(sums.iter().map(|one| one.count as u64))),
        Arc::new(Float64Array::from_iter_values(sums.iter().map(|one| one.mean()))),
        Arc::new(Float64Array::from_iter_values(sums.iter().map(|one| one.squares))),
    ]
}

/// Returns the count, the mean and the squares of each partial result.
fn read_states(states: &[ArrayRef]) -> impl Iterator<Item = (f64, f64, f64)> {
    let column = |at: usize| states[at].as_primitive::<Float64Type>().values();
    let counts = states[0].as_primitive::<UInt64Type>().iter();
    let rows = counts.zip(column(1)).zip(column(2));
    rows.map(|((count, mean), squares)| (count.unwrap_or(0) as f64, *mean, *squares))
}

/// Returns the number and the value of each row that is not NULL and passes the filter.
fn counted(values: &ArrayRef, filter: Option<&BooleanArray>) -> impl Iterator<Item = (usize, f64)> {
    let passes = move |row| filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row));
    let rows = values.as_primitive::<Float64Type>().iter().enumerate();
    rows.filter_map(move |(row, value)| Some((row, value.filter(|_| passes(row))?)))
}

#[derive(Debug)]
struct OneGroup {
    spread: Spread,
    sums: Sums,
}

impl Accumulator for OneGroup {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        counted(&values[0], None).for_each(|(_, value)| self.sums.add(value));
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        read_states(states)
            .for_each(|(count, mean, squares)| self.sums.merge(count, mean, squares));
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let Sums { count, squares, .. } = self.sums;
        Ok(vec![(count as u64).into(), self.sums.mean().into(), squares.into()])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(self.spread.of(self.sums)))
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }
}

struct ManyGroups {
    spread: Spread,
    sums: Vec<Sums>,
}

impl GroupsAccumulator for ManyGroups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.sums.resize(total, Sums::default());
        counted(&values[0], filter).for_each(|(row, value)| self.sums[groups[row]].add(value));
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.sums.resize(total, Sums::default());
        for ((count, mean, squares), group) in read_states(states).zip(groups) {
            self.sums[*group].merge(count, mean, squares);
        }
        Ok(())
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        let mut sums = vec![Sums::default(); values[0].len()];
        counted(&values[0], filter).for_each(|(row, value)| sums[row].add(value));
        Ok(write_states(&sums))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(write_states(&emit_to.take_needed(&mut self.sums)))
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let sums = emit_to.take_needed(&mut self.sums).into_iter();
        Ok(Arc::new(sums.map(|one| self.spread.of(one)).collect::<Float64Array>()))
    }

    fn size(&self) -> usize {
        self.sums.capacity() * size_of::<Sums>()
    }
}

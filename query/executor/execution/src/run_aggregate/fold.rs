//! Partial results of aggregate functions over runs of rows: `count`, `sum`, `avg`, `min` and `max` fold a slice
//! of values for each run. Other functions get a group number for each row.
//!
//! Invariant: a fold gives the partial result of the function's own accumulator, bit for bit. So floats are added
//! in row order, and integers in 128 bits.

use std::cell::OnceCell;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Int64Array, PrimitiveArray, UInt64Array,
};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::compute::nullif;
use datafusion::arrow::datatypes::{
    ArrowPrimitiveType, DataType, Decimal128Type, Float64Type, Int64Type, Schema, TimeUnit,
    TimestampNanosecondType, UInt64Type,
};
use datafusion::common::Result;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use expressions::functions::extremes::End;
use expressions::registry::{self, PartialState};
use values::error::Error;

use super::first_last::FirstOrLast;

/// Runs that are folded side by side. Within a run each step waits for the one before it; the CPU overlaps the
/// steps of different runs.
const LANES: usize = 4;

/// The runs of a batch. Each is one group; only the first may continue a group of the batch before.
pub(super) struct Runs<'a> {
    first_group: usize,
    ends: &'a [usize],
    group_of_row: OnceCell<Vec<usize>>,
}

/// The partial results of one function for consecutive groups.
pub(super) trait RunAccumulator: Send {
    /// Adds the function's arguments for the rows of a batch.
    fn update(&mut self, arguments: &[ArrayRef], runs: &Runs<'_>) -> Result<()>;

    /// Adds the rows that pass a FILTER. A fold ignores NULLs, so the others become NULL.
    fn update_where(
        &mut self,
        arguments: &[ArrayRef],
        filter: &BooleanArray,
        runs: &Runs<'_>,
    ) -> Result<()> {
        let failing = BooleanArray::from(!passing(filter).inner());
        self.update(&[nullif(&arguments[0], &failing)?], runs)
    }

    /// Takes the partial results of the first groups, or of all.
    fn state(&mut self, which: EmitTo) -> Result<Vec<ArrayRef>>;

    /// Returns the bytes of memory in use.
    fn size(&self) -> usize;
}

/// Returns the rows for which a condition is true, as the valid ones.
pub(super) fn passing(filter: &BooleanArray) -> NullBuffer {
    let values = filter.values();
    filter.nulls().map_or_else(|| values.clone(), |nulls| values & nulls.inner()).into()
}

/// Returns the accumulator of a function without DISTINCT.
pub(super) fn accumulator(
    function: &AggregateFunctionExpr,
    input: &Schema,
) -> Result<Box<dyn RunAccumulator>> {
    if let Some(pick) = FirstOrLast::of(function) {
        return Ok(Box::new(pick));
    }
    match folding(function, input)? {
        Some(folding) => Ok(folding),
        None => Ok(Box::new(ByRow(function.create_groups_accumulator()?))),
    }
}

/// Returns an accumulator that takes a function's partial results, and gives its final ones.
pub(super) fn merging(function: &AggregateFunctionExpr) -> Result<Box<dyn RunAccumulator>> {
    if let Some(pick) = FirstOrLast::of(function) {
        return Ok(Box::new(pick.merging()));
    }
    Ok(Box::new(Merging(function.create_groups_accumulator()?)))
}

/// Returns the fold of a function, if there is one for its types.
fn folding(
    function: &AggregateFunctionExpr,
    input: &Schema,
) -> Result<Option<Box<dyn RunAccumulator>>> {
    use DataType::{Decimal128, Float64, Int64, Timestamp, UInt64};
    use End::{Greatest, Least};
    use PartialState::{Count, Extreme, Mean, Sum};
    let [argument] = &*function.expressions() else { return Ok(None) };
    let fields = function.state_fields()?;
    let states: Vec<&DataType> = fields.iter().map(|field| field.data_type()).collect();
    let add = |sum: f64, value: f64| sum + value;
    let state = registry::aggregate(function.fun()).state;
    Ok(Some(match (state, &argument.data_type(input)?, &*states) {
        (Count, _, [Int64]) => Box::new(Counts::default()),
        (Sum, Float64, [Float64]) | (Mean, Float64, [UInt64, Float64]) => {
            fold::<Float64Type, Float64Type>(&states, 0.0, add)
        }
        (Sum, Int64, [Decimal128(..)]) => {
            fold::<Int64Type, Decimal128Type>(&states, 0, |sum, value| sum + i128::from(value))
        }
        (Sum, UInt64, [Decimal128(..)]) => {
            fold::<UInt64Type, Decimal128Type>(&states, 0, |sum, value| sum + i128::from(value))
        }
        (Extreme(Least), Float64, [Float64]) => {
            let least = |best, value| Least.better(best, value);
            fold::<Float64Type, Float64Type>(&states, Least.start(), least)
        }
        (Extreme(Greatest), Float64, [Float64]) => {
            let greatest = |best, value| Greatest.better(best, value);
            fold::<Float64Type, Float64Type>(&states, Greatest.start(), greatest)
        }
        (Extreme(Least), Int64, [Int64]) => {
            fold::<Int64Type, Int64Type>(&states, i64::MAX, i64::min)
        }
        (Extreme(Greatest), Int64, [Int64]) => {
            fold::<Int64Type, Int64Type>(&states, i64::MIN, i64::max)
        }
        (Extreme(Least), UInt64, [UInt64]) => {
            fold::<UInt64Type, UInt64Type>(&states, u64::MAX, u64::min)
        }
        (Extreme(Greatest), UInt64, [UInt64]) => {
            fold::<UInt64Type, UInt64Type>(&states, u64::MIN, u64::max)
        }
        (
            Extreme(Least),
            Timestamp(TimeUnit::Nanosecond, _),
            [Timestamp(TimeUnit::Nanosecond, _)],
        ) => fold::<TimestampNanosecondType, TimestampNanosecondType>(&states, i64::MAX, i64::min),
        (
            Extreme(Greatest),
            Timestamp(TimeUnit::Nanosecond, _),
            [Timestamp(TimeUnit::Nanosecond, _)],
        ) => fold::<TimestampNanosecondType, TimestampNanosecondType>(&states, i64::MIN, i64::max),
        _ => return Ok(None),
    }))
}

impl<'a> Runs<'a> {
    /// Takes the group of the first run, and the row at which each run ends.
    pub(super) fn new(first_group: usize, ends: &'a [usize]) -> Self {
        Self { first_group, ends, group_of_row: OnceCell::new() }
    }

    /// Returns the number of groups so far.
    pub(super) fn groups(&self) -> usize {
        self.first_group + self.ends.len()
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Range<usize>> {
        self.ends.iter().scan(0, |start, end| Some(std::mem::replace(start, *end)..*end))
    }

    fn group_of_row(&self) -> &[usize] {
        self.group_of_row.get_or_init(|| {
            let mut groups = Vec::with_capacity(self.ends.last().copied().unwrap_or(0));
            for (at, end) in self.ends.iter().enumerate() {
                groups.resize(*end, self.first_group + at);
            }
            groups
        })
    }
}

/// A function's own accumulator.
struct ByRow(Box<dyn GroupsAccumulator>);

impl RunAccumulator for ByRow {
    fn update(&mut self, arguments: &[ArrayRef], runs: &Runs<'_>) -> Result<()> {
        self.0.update_batch(arguments, runs.group_of_row(), None, runs.groups())
    }

    fn update_where(
        &mut self,
        arguments: &[ArrayRef],
        filter: &BooleanArray,
        runs: &Runs<'_>,
    ) -> Result<()> {
        self.0.update_batch(arguments, runs.group_of_row(), Some(filter), runs.groups())
    }

    fn state(&mut self, which: EmitTo) -> Result<Vec<ArrayRef>> {
        self.0.state(which)
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}

/// The same in the second half of an aggregation.
struct Merging(Box<dyn GroupsAccumulator>);

impl RunAccumulator for Merging {
    fn update(&mut self, states: &[ArrayRef], runs: &Runs<'_>) -> Result<()> {
        self.0.merge_batch(states, runs.group_of_row(), runs.groups())
    }

    fn state(&mut self, which: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.0.evaluate(which)?])
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}

/// The number of values in each group, without NULLs.
#[derive(Default)]
struct Counts(Vec<u64>);

impl RunAccumulator for Counts {
    fn update(&mut self, arguments: &[ArrayRef], runs: &Runs<'_>) -> Result<()> {
        self.0.resize(runs.groups(), 0);
        let nulls = arguments[0].logical_nulls();
        for (count, rows) in self.0[runs.first_group..].iter_mut().zip(runs.rows()) {
            *count += match &nulls {
                None => rows.len(),
                Some(nulls) => {
                    nulls.buffer().count_set_bits_offset(nulls.offset() + rows.start, rows.len())
                }
            } as u64;
        }
        Ok(())
    }

    fn state(&mut self, which: EmitTo) -> Result<Vec<ArrayRef>> {
        let counts = which.take_needed(&mut self.0).into_iter().map(u64::cast_signed);
        Ok(vec![Arc::new(Int64Array::from_iter_values(counts))])
    }

    fn size(&self) -> usize {
        self.0.capacity() * size_of::<u64>()
    }
}

/// One result of type `R` for each group, folded from values of type `V`. A group without values is NULL.
struct Fold<V, R: ArrowPrimitiveType, F> {
    start: R::Native,
    step: F,
    results: Vec<R::Native>,
    counts: Counts,
    result_type: DataType,
    /// Whether the partial result has the count before the result, as that of `avg` has.
    with_count: bool,
    values: std::marker::PhantomData<fn(V)>,
}

/// Makes a fold whose partial result has the columns `states`.
fn fold<V: ArrowPrimitiveType, R: ArrowPrimitiveType>(
    states: &[&DataType],
    start: R::Native,
    step: impl Fn(R::Native, V::Native) -> R::Native + Send + 'static,
) -> Box<dyn RunAccumulator> {
    Box::new(Fold::<V, R, _> {
        start,
        step,
        results: Vec::new(),
        counts: Counts::default(),
        result_type: states[states.len() - 1].clone(),
        with_count: states.len() > 1,
        values: std::marker::PhantomData,
    })
}

impl<V, R, F> RunAccumulator for Fold<V, R, F>
where
    V: ArrowPrimitiveType,
    R: ArrowPrimitiveType,
    F: Fn(R::Native, V::Native) -> R::Native + Send,
{
    fn update(&mut self, arguments: &[ArrayRef], runs: &Runs<'_>) -> Result<()> {
        let Some(array) = arguments[0].as_primitive_opt::<V>() else {
            return Err(
                Error::internal("an aggregate's argument is not of its planned type").into()
            );
        };
        self.counts.update(arguments, runs)?;
        self.results.resize(runs.groups(), self.start);
        let (values, results) = (array.values(), &mut self.results[runs.first_group..]);
        let Some(nulls) = array.nulls().filter(|nulls| nulls.null_count() > 0) else {
            fold_runs(values, runs.ends, results, &self.step);
            return Ok(());
        };
        let mut valid = nulls.valid_indices().peekable();
        for (result, end) in results.iter_mut().zip(runs.ends) {
            let rows = std::iter::from_fn(|| valid.next_if(|row| row < end));
            *result = rows.fold(*result, |result, row| (self.step)(result, values[row]));
        }
        Ok(())
    }

    fn state(&mut self, which: EmitTo) -> Result<Vec<ArrayRef>> {
        let counts = which.take_needed(&mut self.counts.0);
        let nulls: Option<NullBuffer> =
            counts.contains(&0).then(|| counts.iter().map(|count| *count > 0).collect());
        let results = which.take_needed(&mut self.results);
        let results = PrimitiveArray::<R>::new(results.into(), nulls.clone());
        let results: ArrayRef = Arc::new(results.with_data_type(self.result_type.clone()));
        if !self.with_count {
            return Ok(vec![results]);
        }
        Ok(vec![Arc::new(UInt64Array::new(counts.into(), nulls)), results])
    }

    fn size(&self) -> usize {
        self.results.capacity() * size_of::<R::Native>() + self.counts.size()
    }
}

/// Folds the values of each run into its result, in row order.
fn fold_runs<V: Copy, R: Copy>(
    values: &[V],
    ends: &[usize],
    results: &mut [R],
    step: impl Fn(R, V) -> R,
) {
    let mut start = 0;
    let mut run_until = |end: usize| &values[std::mem::replace(&mut start, end)..end];
    let fold = |result: R, run: &[V]| run.iter().fold(result, |result, value| step(result, *value));
    let (ends, last_ends) = ends.as_chunks::<LANES>();
    let (results, last_results) = results.as_chunks_mut::<LANES>();
    for (ends, results) in ends.iter().zip(results) {
        let runs = ends.map(&mut run_until);
        let [first, second, third, fourth] = runs;
        let mut lanes = *results;
        for (((a, b), c), d) in first.iter().zip(second).zip(third).zip(fourth) {
            lanes =
                [step(lanes[0], *a), step(lanes[1], *b), step(lanes[2], *c), step(lanes[3], *d)];
        }
        let shortest = first.len().min(second.len()).min(third.len()).min(fourth.len());
        *results = std::array::from_fn(|lane| fold(lanes[lane], &runs[lane][shortest..]));
    }
    for (end, result) in last_ends.iter().zip(last_results) {
        *result = fold(*result, run_until(*end));
    }
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::{Float64Array, TimestampNanosecondArray};
    use datafusion::arrow::datatypes::Field;
    use datafusion::physical_expr::aggregate::AggregateExprBuilder;
    use datafusion::physical_expr::expressions::Column;
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    /// Makes values with extremes and NULLs among them, as a slice of a longer array.
    fn column(random: &mut StdRng, data_type: &DataType, rows: usize) -> ArrayRef {
        let null_share = [0.0, 0.0, 0.2, 0.95, 1.0][random.random_range(0..5)];
        let odd_share = [0.0, 0.02, 1.0][random.random_range(0..3)];
        let offset = random.random_range(0..11);
        let odd_floats = [0.0, -0.0, 0.0, -0.0, f64::NAN, f64::INFINITY, f64::NEG_INFINITY, 1e308];
        let pairs = (0..offset + rows).map(|_| {
            let pair: (i64, f64) = if random.random_bool(odd_share) {
                let at = random.random_range(0..odd_floats.len());
                ([i64::MIN, i64::MAX, -1, 0][at % 4], odd_floats[at])
            } else {
                (random.random(), random.random_range(-1e6..1e6))
            };
            (!random.random_bool(null_share)).then_some(pair)
        });
        let (integers, floats): (Vec<_>, Vec<_>) = pairs.map(Option::unzip).unzip();
        let all: ArrayRef = match data_type {
            DataType::Float64 => Arc::new(Float64Array::from(floats)),
            DataType::Int64 => Arc::new(Int64Array::from(integers)),
            DataType::UInt64 => {
                let unsigned = integers.into_iter().map(|value| value.map(i64::cast_unsigned));
                Arc::new(unsigned.collect::<UInt64Array>())
            }
            _ => {
                Arc::new(TimestampNanosecondArray::from(integers).with_data_type(data_type.clone()))
            }
        };
        all.slice(offset, rows)
    }

    /// Compares bits, so that -0 is not 0. The sign of a sum that is NaN is not defined.
    fn assert_same(found: &[ArrayRef], expected: &[ArrayRef], what: &str) {
        let canonical = |array: &ArrayRef| match array.as_primitive_opt::<Float64Type>() {
            Some(floats) => {
                let one_nan = |value: f64| if value.is_nan() { f64::NAN } else { value };
                floats.unary::<_, Float64Type>(one_nan).into_data()
            }
            None => array.to_data(),
        };
        let all = |arrays: &[ArrayRef]| arrays.iter().map(canonical).collect::<Vec<_>>();
        assert!(all(found) == all(expected), "{what}: {found:?} is not {expected:?}");
    }

    fn compare(name: &str, data_type: &DataType) {
        let schema = Arc::new(Schema::new(vec![Field::new("v", data_type.clone(), true)]));
        let mut all = expressions::functions::aggregate().into_iter();
        let function = all.rfind(|function| function.name() == name).unwrap();
        let function = AggregateExprBuilder::new(function, vec![Arc::new(Column::new("v", 0))]);
        let function = function.schema(Arc::clone(&schema)).alias(name).build().unwrap();
        for seed in 0..40 {
            let what = format!("{name} of {data_type}, seed {seed}");
            let mut random = StdRng::seed_from_u64(seed);
            let mut folded = folding(&function, &schema).unwrap().expect(&what);
            let mut by_row = ByRow(function.create_groups_accumulator().unwrap());
            let mut groups = 0;
            for _ in 0..8 {
                let longest = [1, 6, 150][random.random_range(0..3)];
                let mut ends: Vec<usize> = Vec::new();
                for _ in 0..random.random_range(1..14) {
                    ends.push(ends.last().unwrap_or(&0) + random.random_range(1..=longest));
                }
                let values = [column(&mut random, data_type, ends[ends.len() - 1])];
                let runs = Runs::new(groups - usize::from(groups > 0 && random.random()), &ends);
                folded.update(&values, &runs).unwrap();
                by_row.update(&values, &runs).unwrap();
                groups = runs.groups();
                assert!(folded.size() >= groups * 8, "{what}");
                if groups > 1 && random.random_bool(0.3) {
                    let which = EmitTo::First(groups - 1);
                    assert_same(
                        &folded.state(which).unwrap(),
                        &by_row.state(which).unwrap(),
                        &what,
                    );
                    groups = 1;
                }
            }
            let which = EmitTo::All;
            assert_same(&folded.state(which).unwrap(), &by_row.state(which).unwrap(), &what);
        }
    }

    #[test]
    fn folds_give_the_partial_results_of_the_accumulators() {
        for data_type in [DataType::Float64, DataType::Int64, DataType::UInt64] {
            for name in ["count", "sum", "min", "max"] {
                compare(name, &data_type);
            }
        }
        compare("avg", &DataType::Float64);
        for name in ["count", "min", "max"] {
            compare(name, &model::schema::time_type());
        }
    }
}

//! `sum`: of whole numbers exact, or 22003 where the result has no room in its type; of a frame that moves, what is in it.
//!
//! DataFusion adds modulo 2^64. Sums are kept in 128 bits here, which no number of rows can fill, so that what
//! overflows on the way and comes back is right as well. That of BIGINT UNSIGNED is a numeric, as PostgreSQL's of
//! bigint; that of BIGINT stays a BIGINT. Everything else is DataFusion's own.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Decimal128Array, Int64Array,
};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::datatypes::{
    DECIMAL128_MAX_PRECISION, DataType, Decimal128Type, Field, FieldRef, Int64Type, UInt64Type,
};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{Accumulator, AggregateUDF, EmitTo, GroupsAccumulator};

use crate::functions::interval_sums::Total;
use crate::functions::moving::moving_sum;
use crate::functions::replaced::{Parts, replaced};
use values::error::Error;

/// Returns the aggregate.
pub(super) fn sum() -> Arc<AggregateUDF> {
    replaced(sum_udaf(), Sum)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Sum;

/// The type of partial sums, and of the sum of numbers without a sign.
const WIDE: DataType = DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0);

/// Returns whether whole numbers are added.
fn is_whole(fields: &[FieldRef]) -> bool {
    let is_whole =
        |field: &FieldRef| matches!(field.data_type(), DataType::Int64 | DataType::UInt64);
    fields.first().is_some_and(is_whole)
}

impl Parts for Sum {
    fn of_intervals(&self) -> Option<Total> {
        Some(Total::Sum)
    }

    fn return_type(&self, args: &[DataType]) -> Option<DataType> {
        (args.first() == Some(&DataType::UInt64)).then_some(WIDE)
    }

    fn all(&self, args: &AccumulatorArgs<'_>) -> Option<Box<dyn Accumulator>> {
        let data_type = args.return_type().clone();
        match (is_whole(args.expr_fields), args.is_distinct) {
            (false, _) => None,
            (true, false) => Some(Box::new(OneSum { data_type, sum: 0, count: 0 })),
            (true, true) => Some(Box::new(DistinctSum { data_type, counts: HashMap::new() })),
        }
    }

    fn sliding(&self, args: &AccumulatorArgs<'_>) -> Option<Box<dyn Accumulator>> {
        let is_double = *args.return_type() == DataType::Float64 && !args.is_distinct;
        if is_double { Some(moving_sum()) } else { self.all(args) }
    }

    fn state_fields(&self, args: &StateFieldsArgs<'_>) -> Option<Vec<FieldRef>> {
        if !is_whole(args.input_fields) {
            return None;
        }
        let name = format_state_name(args.name, "sum");
        let field = if args.is_distinct {
            Field::new_list(name, Field::new_list_field(WIDE, true), true)
        } else {
            Field::new(name, WIDE, true)
        };
        Some(vec![Arc::new(field)])
    }

    fn groups(&self, args: &AccumulatorArgs<'_>) -> Option<Box<dyn GroupsAccumulator>> {
        let data_type = args.return_type().clone();
        let is_own = is_whole(args.expr_fields) && !args.is_distinct;
        is_own.then(|| Box::new(ManySums { data_type, sums: Vec::new(), seen: Vec::new() }) as _)
    }
}

fn out_of_range() -> Error {
    Error::new("22003", "bigint out of range")
}

/// Makes a sum of the type it is given as.
fn result(sum: Option<i128>, data_type: &DataType) -> Result<ScalarValue> {
    if *data_type == DataType::Int64 {
        let sum = sum.map(i64::try_from).transpose().map_err(|_| out_of_range())?;
        return Ok(ScalarValue::Int64(sum));
    }
    Ok(ScalarValue::Decimal128(sum, DECIMAL128_MAX_PRECISION, 0))
}

/// Visits the numbers of an array with their rows, without NULLs.
fn each(array: &ArrayRef, visit: impl FnMut(usize, i128)) {
    if let Some(values) = array.as_primitive_opt::<Int64Type>() {
        each_of(values.values(), values.nulls(), visit);
    } else if let Some(values) = array.as_primitive_opt::<UInt64Type>() {
        each_of(values.values(), values.nulls(), visit);
    } else if let Some(values) = array.as_primitive_opt::<Decimal128Type>() {
        each_of(values.values(), values.nulls(), visit);
    }
}

fn each_of<T: Copy + Into<i128>>(
    values: &[T],
    nulls: Option<&NullBuffer>,
    mut visit: impl FnMut(usize, i128),
) {
    match nulls.filter(|nulls| nulls.null_count() > 0) {
        Some(nulls) => nulls.valid_indices().for_each(|row| visit(row, values[row].into())),
        None => values.iter().enumerate().for_each(|(row, value)| visit(row, (*value).into())),
    }
}

fn total(array: &ArrayRef) -> i128 {
    let mut sum = 0;
    each(array, |_, value| sum += value);
    sum
}

/// The sum of all rows, or of those in a frame that slides over them.
#[derive(Debug)]
struct OneSum {
    data_type: DataType,
    sum: i128,
    count: usize,
}

impl OneSum {
    fn sum(&self) -> Option<i128> {
        (self.count > 0).then_some(self.sum)
    }
}

impl Accumulator for OneSum {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.sum += total(&values[0]);
        self.count += values[0].len() - values[0].logical_null_count();
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.sum -= total(&values[0]);
        self.count -= values[0].len() - values[0].logical_null_count();
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![result(self.sum(), &WIDE)?])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        result(self.sum(), &self.data_type)
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }
}

/// The sum of the different numbers there are, each with how often it is there.
#[derive(Debug)]
struct DistinctSum {
    data_type: DataType,
    counts: HashMap<i128, u64>,
}

impl Accumulator for DistinctSum {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        each(&values[0], |_, value| *self.counts.entry(value).or_default() += 1);
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        each(&values[0], |_, value| {
            let count = self.counts.entry(value).or_default();
            *count = count.saturating_sub(1);
            if *count == 0 {
                self.counts.remove(&value);
            }
        });
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let lists = states[0].as_list::<i32>();
        lists.iter().flatten().try_for_each(|values| self.update_batch(&[values]))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let values = self.counts.keys().map(|value| result(Some(*value), &WIDE));
        let values = values.collect::<Result<Vec<_>>>()?;
        Ok(vec![ScalarValue::List(ScalarValue::new_list(&values, &WIDE, true))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let sum = (!self.counts.is_empty()).then(|| self.counts.keys().sum());
        result(sum, &self.data_type)
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.counts.capacity() * size_of::<(i128, u64)>()
    }
}

/// The sums of many groups.
#[derive(Debug)]
struct ManySums {
    data_type: DataType,
    sums: Vec<i128>,
    /// Whether a group had a number.
    seen: Vec<bool>,
}

impl ManySums {
    fn add(
        &mut self,
        values: &ArrayRef,
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) {
        self.sums.resize(total, 0);
        self.seen.resize(total, false);
        let (sums, seen) = (&mut self.sums, &mut self.seen);
        each(values, |row, value| {
            if filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row)) {
                sums[groups[row]] += value;
                seen[groups[row]] = true;
            }
        });
    }

    fn take(&mut self, emit_to: EmitTo) -> impl Iterator<Item = Option<i128>> + use<> {
        let (sums, seen) =
            (emit_to.take_needed(&mut self.sums), emit_to.take_needed(&mut self.seen));
        sums.into_iter().zip(seen).map(|(sum, seen)| seen.then_some(sum))
    }
}

fn wide(sums: impl Iterator<Item = Option<i128>>) -> Result<ArrayRef> {
    let sums: Decimal128Array = sums.collect();
    Ok(Arc::new(sums.with_precision_and_scale(DECIMAL128_MAX_PRECISION, 0)?))
}

impl GroupsAccumulator for ManySums {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.add(&values[0], groups, filter, total);
        Ok(())
    }

    fn merge_batch(&mut self, values: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.add(&values[0], groups, None, total);
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let is_narrow = self.data_type == DataType::Int64;
        let sums = self.take(emit_to);
        if !is_narrow {
            return wide(sums);
        }
        let sums = sums.map(|sum| sum.map(i64::try_from).transpose().map_err(|_| out_of_range()));
        Ok(Arc::new(sums.collect::<values::error::Result<Int64Array>>()?))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![wide(self.take(emit_to))?])
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        let mut sums = vec![None; values[0].len()];
        each(&values[0], |row, value| {
            if filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row)) {
                sums[row] = Some(value);
            }
        });
        Ok(vec![wide(sums.into_iter())?])
    }

    fn size(&self) -> usize {
        self.sums.capacity() * size_of::<i128>() + self.seen.capacity()
    }
}

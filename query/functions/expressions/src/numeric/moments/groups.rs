//! The sums of one group or of many, in 128 bits. What does not fit goes to a group's long sums.

use std::mem::take;
use std::sync::Arc;

use bigdecimal::BigDecimal;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::datatypes::Int64Type;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use values::numeric::arrays::to_bytes;
use values::numeric::columns::{Layout, NumericReader, build};
use values::numeric::{Divisor, Numeric, Short};

use super::{Statistic, Sums};
use crate::numeric::arithmetic::divide;
use crate::numeric::scalars::unfit;
use crate::numeric::texts::{self, Word};

/// As an [`Accumulator`], it has one group.
#[derive(Debug)]
pub(super) struct GroupSums {
    statistic: Statistic,
    groups: Vec<Group>,
    /// The size of all long sums.
    long_bytes: usize,
}

#[derive(Debug, Default)]
struct Group {
    /// The number of values that `long` does not count.
    count: i64,
    sum: Short,
    squares: Short,
    long: Option<Box<Sums>>,
}

/// Consecutive stored texts of one group. Each scale has its own sum, so no value is multiplied.
#[derive(Default)]
struct Run {
    group: usize,
    count: i64,
    sums: [i128; texts::DIGITS_MAX],
    /// A bit for each scale that has occurred.
    scales: u32,
}

impl Run {
    #[inline]
    fn add(&mut self, word: Word) {
        self.sums[word.scale as usize] += i128::from(word.digits);
        self.scales |= 1 << word.scale;
        self.count += 1;
    }
}

impl Group {
    /// Changes nothing unless all sums fit.
    #[inline]
    fn add(&mut self, value: Short, statistic: Statistic) -> Option<()> {
        if matches!(statistic, Statistic::Spread { .. }) {
            return self.merge(1, value, value.times(value)?);
        }
        self.sum = self.sum.plus(value)?;
        self.count += 1;
        Some(())
    }

    fn merge(&mut self, count: i64, sum: Short, squares: Short) -> Option<()> {
        (self.sum, self.squares) = (self.sum.plus(sum)?, self.squares.plus(squares)?);
        self.count += count;
        Some(())
    }

    fn short_result(&self, statistic: Statistic) -> Option<Short> {
        match statistic {
            _ if self.count == 0 || self.long.is_some() => None,
            Statistic::Sum => Some(self.sum),
            Statistic::Mean => self.sum.over(Short::new(self.count.into(), 0)?),
            Statistic::Spread { .. } => None,
        }
    }

    /// Returns the short and the long sums together.
    fn all(&self, statistic: Statistic) -> Sums {
        let mut all = self.long.as_deref().cloned().unwrap_or_else(|| Sums::new(statistic));
        all.count += self.count;
        all.change_sum(&self.sum.into(), 1);
        all.squares += BigDecimal::from(self.squares);
        all
    }

    fn long_bytes(&self) -> usize {
        self.long.as_ref().map_or(0, |long| long.size())
    }
}

impl GroupSums {
    pub(super) fn new(statistic: Statistic, group_count: usize) -> Self {
        let groups = std::iter::repeat_with(Group::default).take(group_count).collect();
        Self { statistic, groups, long_bytes: 0 }
    }

    /// Adds the rows of a call's arguments: numerics, or integers and their divisor.
    fn add(
        &mut self,
        arguments: &[ArrayRef],
        filter: Option<&BooleanArray>,
        group_of: impl Fn(usize) -> usize,
    ) -> Result<()> {
        match arguments {
            [values] => self.add_numerics(values, filter, group_of),
            // DataFusion starts an empty grouping set with a row of NULLs, also for constants.
            [integers, _] if integers.null_count() == integers.len() => Ok(()),
            [integers, divisors] => {
                let integers = integers.as_primitive_opt().ok_or_else(unfit)?;
                let by = NumericReader::new(&divisors.slice(0, 1))?.constant().ok_or_else(unfit)?;
                self.add_quotients(integers, by, filter, group_of)
            }
            _ => Err(unfit().into()),
        }
    }

    fn add_quotients(
        &mut self,
        integers: &Int64Array,
        by: Short,
        filter: Option<&BooleanArray>,
        group_of: impl Fn(usize) -> usize,
    ) -> Result<()> {
        let divisor = Divisor::new(by).ok_or_else(unfit)?;
        let passing = filter.and_then(|filter| {
            NullBuffer::union(Some(&NullBuffer::new(filter.values().clone())), filter.nulls())
        });
        let counted = NullBuffer::union(integers.nulls(), passing.as_ref());
        let counted = counted.filter(|counted| counted.null_count() > 0);
        let (integers, mut start, mut selected) = (integers.values(), 0, Vec::new());
        while start < integers.len() {
            let group = group_of(start);
            let end = (start..integers.len()).find(|row| group_of(*row) != group);
            let rows = start..end.unwrap_or(integers.len());
            start = rows.end;
            let run = match &counted {
                None => &integers[rows],
                Some(counted) => {
                    selected.clear();
                    selected
                        .extend(rows.filter(|row| counted.is_valid(*row)).map(|row| integers[row]));
                    selected.as_slice()
                }
            };
            self.add_run_of_quotients(group, run, &divisor, by)?;
        }
        Ok(())
    }

    /// Adds the quotients of integers to a group. A run whose sum is not short is halved.
    fn add_run_of_quotients(
        &mut self,
        group: usize,
        integers: &[i64],
        divisor: &Divisor,
        by: Short,
    ) -> Result<()> {
        match (divisor.sum_quotients(integers), integers) {
            (_, []) => {}
            (Some(sum), _) => {
                let own = &mut self.groups[group];
                own.count += integers.len() as i64;
                match own.sum.plus(sum) {
                    Some(total) => own.sum = total,
                    None => self.change_long(group, |long| long.change_sum(&sum.into(), 1)),
                }
            }
            (None, [integer]) => {
                let quotient = divide(&(*integer).into(), &by.into())?;
                self.change_long(group, |long| long.change(&quotient, 1));
            }
            (None, _) => {
                let (left, right) = integers.split_at(integers.len() / 2);
                self.add_run_of_quotients(group, left, divisor, by)?;
                self.add_run_of_quotients(group, right, divisor, by)?;
            }
        }
        Ok(())
    }

    fn add_numerics(
        &mut self,
        values: &ArrayRef,
        filter: Option<&BooleanArray>,
        group_of: impl Fn(usize) -> usize,
    ) -> Result<()> {
        let (reader, bytes) = (NumericReader::new(values)?, to_bytes(values)?);
        let (mut run, has_squares) =
            (Run::default(), matches!(self.statistic, Statistic::Spread { .. }));
        let passes = |row: &usize| filter.is_none_or(|all| all.is_valid(*row) && all.value(*row));
        for row in (0..values.len()).filter(passes) {
            let (group, word) = (group_of(row), texts::word(&bytes, row));
            if let Some(word) = word.filter(|_| !has_squares) {
                if group != run.group {
                    self.end_run(&mut run);
                    run.group = group;
                }
                run.add(word);
                continue;
            }
            let short = match word {
                Some(word) => word.short(),
                None => reader.short(row),
            };
            if short.and_then(|value| self.groups[group].add(value, self.statistic)).is_none()
                && let Some(value) =
                    texts::value(&bytes, row).or_else(|| reader.value(row).transpose())
            {
                let value = value?;
                self.change_long(group, |long| long.change(&value, 1));
            }
        }
        self.end_run(&mut run);
        Ok(())
    }

    /// Moves the sums of a run to its group.
    fn end_run(&mut self, run: &mut Run) {
        while run.scales != 0 {
            let (group, scale) = (&mut self.groups[run.group], run.scales.trailing_zeros());
            let digits = take(&mut run.sums[scale as usize]);
            run.scales &= run.scales - 1;
            group.count += take(&mut run.count);
            match Short::new(digits, scale as i32).and_then(|sum| group.sum.plus(sum)) {
                Some(sum) => group.sum = sum,
                None => {
                    let sum = Numeric::Finite(BigDecimal::new(digits.into(), scale.into()));
                    self.change_long(run.group, |long| long.change_sum(&sum, 1));
                }
            }
        }
    }

    fn merge(&mut self, states: &[ArrayRef], group_of: impl Fn(usize) -> usize) -> Result<()> {
        let (sums, squares) = (NumericReader::new(&states[1])?, NumericReader::new(&states[2])?);
        for (row, count) in states[0].as_primitive::<Int64Type>().iter().enumerate() {
            let (group, count) = (&mut self.groups[group_of(row)], count.unwrap_or(0));
            if count == 0 {
                continue;
            }
            let short = sums.short(row).zip(squares.short(row));
            if short.and_then(|(sum, squares)| group.merge(count, sum, squares)).is_none() {
                let state: Vec<_> = states.iter().map(|part| part.slice(row, 1)).collect();
                self.change_long(group_of(row), |long| long.merge_batch(&state))?;
            }
        }
        Ok(())
    }

    fn change_long<T>(&mut self, group: usize, change: impl FnOnce(&mut Sums) -> T) -> T {
        let group = &mut self.groups[group];
        self.long_bytes -= group.long_bytes();
        let result = change(group.long.get_or_insert_with(|| Box::new(Sums::new(self.statistic))));
        self.long_bytes += group.long_bytes();
        result
    }

    fn take(&mut self, emit_to: EmitTo) -> Self {
        let groups = emit_to.take_needed(&mut self.groups);
        let long_bytes = groups.iter().map(Group::long_bytes).sum();
        self.long_bytes -= long_bytes;
        Self { statistic: self.statistic, groups, long_bytes }
    }

    fn results(&self) -> Result<ArrayRef> {
        let short = |at: usize| self.groups[at].short_result(self.statistic);
        let mut long = |at: usize| self.groups[at].all(self.statistic).result();
        Ok(build(self.groups.len(), Layout::Sortable, short, &mut long)?)
    }

    fn states(&self) -> Result<Vec<ArrayRef>> {
        let count = |group: &Group| group.count + group.long.as_ref().map_or(0, |long| long.count);
        let short = |at: usize| Some(&self.groups[at]).filter(|group| group.long.is_none());
        let all = |at: usize| self.groups[at].all(self.statistic);
        let (rows, layout) = (self.groups.len(), Layout::Sortable);
        Ok(vec![
            Arc::new(Int64Array::from_iter_values(self.groups.iter().map(count))),
            build(rows, layout, |at| Some(short(at)?.sum), &mut |at| all(at).total().map(Some))?,
            build(rows, layout, |at| Some(short(at)?.squares), &mut |at| {
                all(at).total_of_squares().map(Some)
            })?,
        ])
    }
}

impl Accumulator for GroupSums {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.add(values, None, |_| 0)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.merge(states, |_| 0)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.states()?.iter().map(|part| ScalarValue::try_from_array(part, 0)).collect()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        ScalarValue::try_from_array(&self.results()?, 0)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + GroupsAccumulator::size(self)
    }
}

impl GroupsAccumulator for GroupSums {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.groups.resize_with(total, Group::default);
        self.add(values, filter, |row| groups[row])
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.groups.resize_with(total, Group::default);
        self.merge(states, |row| groups[row])
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        self.take(emit_to).states()
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        self.take(emit_to).results()
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        let mut each = Self::new(self.statistic, values[0].len());
        each.add(values, filter, |row| row)?;
        each.states()
    }

    fn size(&self) -> usize {
        self.groups.capacity() * size_of::<Group>() + self.long_bytes
    }
}

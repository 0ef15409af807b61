//! `first_value` and `last_value` by a time over runs of rows: one row is picked out of each run.
//!
//! Of rows with the same time, the one that came first is picked, as DataFusion's accumulator does.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, RecordBatch, TimestampNanosecondArray, UInt32Array,
};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::compute::{concat_batches, is_not_null, take, take_record_batch};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use datafusion::common::Result;
use datafusion::logical_expr::EmitTo;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use expressions::registry::{self, PartialState};

use super::fold::{RunAccumulator, Runs, passing};

/// The picked row of each group: its value, its time, and whether the group has one.
pub(super) struct FirstOrLast {
    wants_newest: bool,
    /// Whether a row without a time is picked before all others, instead of after them.
    prefers_null: bool,
    ignores_nulls: bool,
    is_final: bool,
    schema: SchemaRef,
    picked: Vec<RecordBatch>,
    picked_bytes: usize,
    groups: usize,
    /// The rank of the last group's row. The lowest rank wins.
    last_rank: Option<i128>,
}

impl FirstOrLast {
    /// Returns `None` for other functions, and for other orders than by one time.
    pub(super) fn of(function: &AggregateFunctionExpr) -> Option<Self> {
        let PartialState::Edge { is_last } = registry::aggregate(function.fun()).state else {
            return None;
        };
        let ([order], fields) = (function.order_bys(), function.state_fields().ok()?) else {
            return None;
        };
        let DataType::Timestamp(TimeUnit::Nanosecond, _) = fields.get(1)?.data_type() else {
            return None;
        };
        let fields = fields.iter().map(|field| Field::new("", field.data_type().clone(), true));
        Some(Self {
            wants_newest: is_last != order.options.descending,
            prefers_null: is_last != order.options.nulls_first,
            ignores_nulls: function.ignore_nulls(),
            is_final: false,
            schema: Arc::new(Schema::new(fields.collect::<Vec<_>>())),
            picked: Vec::new(),
            picked_bytes: 0,
            groups: 0,
            last_rank: None,
        })
    }

    /// Makes it take partial results, and give final ones.
    pub(super) fn merging(self) -> Self {
        Self { is_final: true, ..self }
    }

    fn rank(&self, times: &TimestampNanosecondArray, row: usize) -> i128 {
        match times.is_valid(row) {
            true if self.wants_newest => -i128::from(times.value(row)),
            true => i128::from(times.value(row)),
            false if self.prefers_null => i128::MIN,
            false => i128::MAX,
        }
    }

    fn pick(
        &self,
        times: &TimestampNanosecondArray,
        allowed: Option<&NullBuffer>,
        rows: Range<usize>,
    ) -> Option<usize> {
        if allowed.is_none() && times.nulls().is_none() {
            // Inverting all bits reverses the order of integers.
            let (times, invert) = (times.values(), -i64::from(self.wants_newest));
            return rows.min_by_key(|row| times[*row] ^ invert);
        }
        let rows = rows.filter(|row| allowed.is_none_or(|allowed| allowed.is_valid(*row)));
        rows.min_by_key(|row| self.rank(times, *row))
    }

    fn add(
        &mut self,
        arguments: &[ArrayRef],
        allowed: Option<&NullBuffer>,
        runs: &Runs<'_>,
    ) -> Result<()> {
        let (values, times) = (&arguments[0], arguments[1].as_primitive());
        let nulls = values.logical_nulls().filter(|_| self.ignores_nulls);
        let allowed = NullBuffer::union(allowed, nulls.as_ref());
        let picks = runs.rows().map(|rows| self.pick(times, allowed.as_ref(), rows));
        let mut picks: Vec<Option<usize>> = picks.collect();
        if self.groups + picks.len() > runs.groups() {
            // The first run continues the last group.
            let wins = |row| self.last_rank.is_none_or(|last| self.rank(times, row) < last);
            if !picks[0].is_some_and(wins) {
                picks.remove(0);
            } else if let Some(last) = self.picked.pop() {
                match last.num_rows() {
                    1 => self.picked_bytes -= last.get_array_memory_size(),
                    rows => self.picked.push(last.slice(0, rows - 1)),
                }
            }
        }
        self.groups = runs.groups();
        let Some(last) = picks.last() else { return Ok(()) };
        self.last_rank = last.map(|row| self.rank(times, row));
        let picks: UInt32Array = picks.into_iter().map(|row| Some(row? as u32)).collect();
        let is_set = Arc::new(is_not_null(&picks)?);
        let columns = vec![take(values, &picks, None)?, take(times, &picks, None)?, is_set];
        self.keep(RecordBatch::try_new(Arc::clone(&self.schema), columns)?);
        Ok(())
    }

    fn keep(&mut self, rows: RecordBatch) {
        self.picked_bytes += rows.get_array_memory_size();
        self.picked.push(rows);
    }
}

impl RunAccumulator for FirstOrLast {
    fn update(&mut self, arguments: &[ArrayRef], runs: &Runs<'_>) -> Result<()> {
        let is_set = self.is_final.then(|| passing(arguments[2].as_boolean()));
        self.add(arguments, is_set.as_ref(), runs)
    }

    fn update_where(
        &mut self,
        arguments: &[ArrayRef],
        filter: &BooleanArray,
        runs: &Runs<'_>,
    ) -> Result<()> {
        self.add(arguments, Some(&passing(filter)), runs)
    }

    fn state(&mut self, which: EmitTo) -> Result<Vec<ArrayRef>> {
        let all = concat_batches(&self.schema, &std::mem::take(&mut self.picked))?;
        let count = if let EmitTo::First(count) = which { count } else { self.groups };
        // A copy, so that the groups that leave are not held.
        let rest = UInt32Array::from_iter_values(count as u32..self.groups as u32);
        (self.groups, self.picked_bytes) = (rest.len(), 0);
        self.keep(take_record_batch(&all, &rest)?);
        let columns = all.columns().iter().take(if self.is_final { 1 } else { 3 });
        Ok(columns.map(|column| column.slice(0, count)).collect())
    }

    fn size(&self) -> usize {
        self.picked_bytes
    }
}

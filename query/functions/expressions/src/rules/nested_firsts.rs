//! An optimizer rule: `first_value` without an order keeps records and arrays in columns.
//!
//! DataFusion's keeps a slice for each group, and counts the whole batch for each. DISTINCT ON and groups by numerics are
//! computed with it.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, UInt64Array, new_null_array,
};
use datafusion::arrow::compute::{interleave, take};
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::functions_aggregate::first_last::{FirstValue, first_value_udaf};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{EmitTo, Expr, ExprSchemable, GroupsAccumulator, LogicalPlan};
use datafusion::optimizer::OptimizerConfig;

use crate::functions::replaced::{Parts, replaced};
use crate::walk::{Walk, WalkPlan};

/// Replaces the functions of such calls.
pub fn replace_firsts(
    plan: LogicalPlan,
    _: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(node) = &plan else { return Ok(Transformed::no(plan)) };
    let schema = Arc::clone(node.input.schema());
    let replace = |mut expr: Expr| {
        if let Expr::AggregateFunction(call) = &mut expr
            && call.func.inner().is::<FirstValue>()
            && call.params.order_by.is_empty()
            && call.params.args[0].get_type(&schema)?.is_nested()
        {
            call.func = replaced(Arc::clone(&call.func), InColumns);
            return Ok(Transformed::yes(expr));
        }
        Ok(Transformed::no(expr))
    };
    plan.map_own_expressions(&mut |expr| expr.transform_up(replace))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct InColumns;

impl Parts for InColumns {
    fn return_field(&self, args: &[FieldRef]) -> Option<FieldRef> {
        first_value_udaf().return_field(args).ok()
    }

    fn groups(&self, args: &AccumulatorArgs<'_>) -> Option<Box<dyn GroupsAccumulator>> {
        Some(Box::new(Firsts::new(args.return_type(), args.ignore_nulls)))
    }
}

/// The place of the NULL that a group without rows has.
const UNSET: (usize, usize) = (0, 0);

struct Firsts {
    ignores_nulls: bool,
    batches: Vec<ArrayRef>,
    bytes: usize,
    /// The batch and the row of each group's value.
    places: Vec<(usize, usize)>,
}

impl Firsts {
    fn new(form: &DataType, ignores_nulls: bool) -> Self {
        Self { ignores_nulls, batches: vec![new_null_array(form, 1)], bytes: 0, places: Vec::new() }
    }

    /// Returns values, and whether each is set.
    fn state_at(&self, places: &[(usize, usize)]) -> Result<Vec<ArrayRef>> {
        let batches: Vec<&dyn Array> = self.batches.iter().map(AsRef::as_ref).collect();
        let are_set = BooleanArray::from(Vec::from_iter(places.iter().map(|at| *at != UNSET)));
        Ok(vec![interleave(&batches, places)?, Arc::new(are_set)])
    }
}

impl GroupsAccumulator for Firsts {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        groups_count: usize,
    ) -> Result<()> {
        self.places.resize(groups_count, UNSET);
        let mut rows = Vec::new();
        for (row, group) in groups.iter().enumerate() {
            if self.places[*group] == UNSET
                && filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row))
                && !(self.ignores_nulls && values[0].is_null(row))
            {
                self.places[*group] = (self.batches.len(), rows.len());
                rows.push(row as u64);
            }
        }
        if !rows.is_empty() {
            let batch = take(&values[0], &UInt64Array::from(rows), None)?;
            self.bytes += batch.get_array_memory_size();
            self.batches.push(batch);
        }
        Ok(())
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        groups_count: usize,
    ) -> Result<()> {
        self.update_batch(states, groups, Some(states[1].as_boolean()), groups_count)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        let places = emit_to.take_needed(&mut self.places);
        let (state, rest) = (self.state_at(&places)?, self.state_at(&self.places)?);
        *self = Self::new(state[0].data_type(), self.ignores_nulls);
        self.merge_batch(&rest, &Vec::from_iter(0..rest[0].len()), rest[0].len())?;
        Ok(state)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        Ok(self.state(emit_to)?.swap_remove(0))
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        let (mut apart, count) =
            (Self::new(values[0].data_type(), self.ignores_nulls), values[0].len());
        apart.update_batch(values, &Vec::from_iter(0..count), filter, count)?;
        apart.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.bytes + self.places.capacity() * size_of_val(&UNSET)
    }
}

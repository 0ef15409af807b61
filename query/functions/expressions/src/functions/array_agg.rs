//! `array_agg(x ORDER BY k)`, on which `json_agg` and others build. It keeps columns, and sorts once at the end.
//!
//! DataFusion's keeps each value apart, and counts a whole batch for each record or array among them: 30,000 rows
//! would exceed any budget. Partial results have DataFusion's form: a list of values and a list of keys, both in order.

use std::iter::repeat_n;
use std::mem::take;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, ListArray, StructArray, UInt64Array, new_empty_array,
};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::compute::{
    LexicographicalComparator, SortColumn, SortOptions, concat, take_arrays,
};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Documentation, EmitTo, GroupsAccumulator,
    ReversedUDAF, Signature,
};
use datafusion_functions_aggregate_common::utils::ordering_fields;

pub(super) fn aggregate() -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::from(ArrayAgg(array_agg_udaf())))
}

/// Holds DataFusion's function, which computes the calls with DISTINCT or without an order.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ArrayAgg(Arc<AggregateUDF>);

impl AggregateUDFImpl for ArrayAgg {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        self.0.return_type(args)
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.0.state_fields(args)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        match Gathered::of(&args)? {
            Some(own) => Ok(Box::new(OneGroup(own))),
            None => Ok(Box::new(Stoppable(self.0.accumulator(args)?))),
        }
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        !args.is_distinct
    }

    fn create_groups_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        match Gathered::of(&args)? {
            Some(own) => Ok(Box::new(own)),
            None => self.0.create_groups_accumulator(args),
        }
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.0.order_sensitivity()
    }

    fn with_beneficial_ordering(
        self: Arc<Self>,
        _: bool,
    ) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Reversed(aggregate())
    }

    fn supports_null_handling_clause(&self) -> bool {
        true
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.0.documentation()
    }
}

/// The rows of all groups, as they came.
#[derive(Clone, Debug)]
struct Gathered {
    form: DataType,
    keys: Fields,
    orders: Vec<SortOptions>,
    ignores_nulls: bool,
    /// Of each batch the values, then the keys.
    batches: Vec<Vec<ArrayRef>>,
    bytes: usize,
    /// The group of each row.
    groups: Vec<usize>,
    groups_count: usize,
}

impl Gathered {
    fn of(args: &AccumulatorArgs<'_>) -> Result<Option<Self>> {
        if args.is_distinct || args.order_bys.is_empty() {
            return Ok(None);
        }
        let forms = args.order_bys.iter().map(|key| key.expr.data_type(args.schema));
        let as_written = |order: SortOptions| if args.is_reversed { !order } else { order };
        Ok(Some(Self {
            form: args.expr_fields[0].data_type().clone(),
            keys: ordering_fields(args.order_bys, &forms.collect::<Result<Vec<_>>>()?).into(),
            orders: args.order_bys.iter().map(|key| as_written(key.options)).collect(),
            ignores_nulls: args.ignore_nulls,
            batches: Vec::new(),
            bytes: 0,
            groups: Vec::new(),
            groups_count: 0,
        }))
    }

    fn keep(&mut self, batch: Vec<ArrayRef>) {
        if !batch[0].is_empty() {
            self.bytes += batch.iter().map(|column| column.get_array_memory_size()).sum::<usize>();
            self.batches.push(batch);
        }
    }

    /// Removes all rows, and returns them as one batch.
    fn take_columns(&mut self) -> Result<Vec<ArrayRef>> {
        let batches = take(&mut self.batches);
        self.bytes = 0;
        let forms = [&self.form].into_iter().chain(self.keys.iter().map(|key| key.data_type()));
        let column = |(at, form): (usize, &DataType)| {
            let parts: Vec<&dyn Array> = batches.iter().map(|batch| batch[at].as_ref()).collect();
            Ok(if parts.is_empty() { new_empty_array(form) } else { concat(&parts)? })
        };
        forms.enumerate().map(column).collect()
    }
}

fn rows_at(columns: &[ArrayRef], rows: &[usize]) -> Result<Vec<ArrayRef>> {
    let rows = UInt64Array::from_iter_values(rows.iter().map(|row| *row as u64));
    Ok(take_arrays(columns, &rows, None)?)
}

fn lists(values: ArrayRef, lengths: &[usize], nulls: Option<NullBuffer>) -> Result<ArrayRef> {
    let field = Arc::new(Field::new_list_field(values.data_type().clone(), true));
    let offsets = OffsetBuffer::from_lengths(lengths.iter().copied());
    Ok(Arc::new(ListArray::try_new(field, offsets, values, nulls)?))
}

/// Returns the places of the elements of a list.
fn elements(lists: &ListArray, row: usize) -> std::ops::Range<usize> {
    let offsets = lists.value_offsets();
    if lists.is_valid(row) { offsets[row] as usize..offsets[row + 1] as usize } else { 0..0 }
}

impl GroupsAccumulator for Gathered {
    fn update_batch(
        &mut self,
        columns: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        groups_count: usize,
    ) -> Result<()> {
        let nulls = columns[0].logical_nulls().filter(|_| self.ignores_nulls);
        let counts = |row: &usize| {
            filter.is_none_or(|filter| filter.is_valid(*row) && filter.value(*row))
                && nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*row))
        };
        let rows: Vec<usize> = (0..groups.len()).filter(counts).collect();
        self.keep(rows_at(columns, &rows)?);
        self.groups.extend(rows.iter().map(|row| groups[*row]));
        self.groups_count = groups_count;
        Ok(())
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        groups_count: usize,
    ) -> Result<()> {
        let (values, keys) = (states[0].as_list::<i32>(), states[1].as_list::<i32>());
        let all = |lists: &ListArray| {
            Vec::from_iter((0..groups.len()).flat_map(|row| elements(lists, row)))
        };
        let mut batch = rows_at(std::slice::from_ref(values.values()), &all(values))?;
        batch.extend(rows_at(keys.values().as_struct().columns(), &all(keys))?);
        self.keep(batch);
        for (row, group) in groups.iter().enumerate() {
            self.groups.extend(repeat_n(*group, elements(values, row).len()));
        }
        self.groups_count = groups_count;
        Ok(())
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        let count = match emit_to {
            EmitTo::All => self.groups_count,
            EmitTo::First(count) => count,
        };
        let (columns, groups) = (self.take_columns()?, take(&mut self.groups));
        let (mut rows, rest): (Vec<usize>, Vec<usize>) =
            (0..groups.len()).partition(|row| groups[*row] < count);
        self.keep(rows_at(&columns, &rest)?);
        self.groups = rest.iter().map(|row| groups[*row] - count).collect();
        self.groups_count = self.groups_count.saturating_sub(count);

        let keys = columns[1..].iter().zip(&self.orders);
        let keys =
            keys.map(|(key, order)| SortColumn { values: Arc::clone(key), options: Some(*order) });
        let keys = LexicographicalComparator::try_new(&keys.collect::<Vec<_>>())?;
        // Stable, so that the arrays of names and of values of `json_object_agg` agree on ties.
        rows.sort_by(|one, other| {
            groups[*one].cmp(&groups[*other]).then_with(|| keys.compare(*one, *other))
        });
        let mut lengths = vec![0; count];
        rows.iter().for_each(|row| lengths[groups[*row]] += 1);
        let mut sorted = rows_at(&columns, &rows)?;
        let has_rows = lengths.iter().map(|length| *length > 0).collect();
        let values = lists(sorted.remove(0), &lengths, Some(has_rows))?;
        let keys = StructArray::try_new(self.keys.clone(), sorted, None)?;
        Ok(vec![values, lists(Arc::new(keys), &lengths, None)?])
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        Ok(self.state(emit_to)?.swap_remove(0))
    }

    fn convert_to_state(
        &self,
        columns: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        let mut apart = Self { batches: Vec::new(), groups: Vec::new(), ..self.clone() };
        let count = columns[0].len();
        apart.update_batch(columns, &Vec::from_iter(0..count), filter, count)?;
        apart.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.bytes + self.groups.capacity() * size_of::<usize>()
    }
}

#[derive(Debug)]
struct OneGroup(Gathered);

impl Accumulator for OneGroup {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        self.0.update_batch(columns, &vec![0; columns[0].len()], None, 1)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0.merge_batch(states, &vec![0; states[0].len()], 1)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        values::token::check()?;
        let state = self.0.clone().state(EmitTo::First(1))?;
        state.iter().map(|list| ScalarValue::try_from_array(list, 0)).collect()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(self.state()?.swap_remove(0))
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}

/// DataFusion's accumulator. A window asks it for a whole array for each row, without a pause.
#[derive(Debug)]
struct Stoppable(Box<dyn Accumulator>);

impl Accumulator for Stoppable {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        self.0.update_batch(columns)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0.merge_batch(states)
    }

    fn retract_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        self.0.retract_batch(columns)
    }

    fn supports_retract_batch(&self) -> bool {
        self.0.supports_retract_batch()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.0.state()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        values::token::check()?;
        self.0.evaluate()
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}

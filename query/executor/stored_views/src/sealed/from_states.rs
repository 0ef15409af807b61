//! An aggregate over the states of pieces. It hands them to the original aggregate as partial
//! results, so that one formula computes the value before and after a drop.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, Int64Array};
use datafusion::arrow::compute::nullif;
use datafusion::arrow::datatypes::{
    DataType, Field, FieldRef, Int64Type, IntervalMonthDayNanoType, Schema,
};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::expressions::col;
use values::numeric::arrays::cast;

/// Returns the aggregate that merges the states of a function with arguments of some types.
pub(super) fn from_states(original: Arc<AggregateUDF>, forms: Vec<DataType>) -> AggregateUDF {
    let name = format!("__merged_{}", original.name());
    FromStates { name, original, forms, signature: Signature::variadic_any(Volatility::Immutable) }
        .into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct FromStates {
    name: String,
    original: Arc<AggregateUDF>,
    forms: Vec<DataType>,
    signature: Signature,
}

impl FromStates {
    fn original_call(&self, name: &str) -> Result<AggregateFunctionExpr> {
        let fields = self
            .forms
            .iter()
            .enumerate()
            .map(|(at, form)| Field::new(at.to_string(), form.clone(), true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let arguments = schema
            .fields()
            .iter()
            .map(|field| col(field.name(), &schema))
            .collect::<Result<_>>()?;
        AggregateExprBuilder::new(Arc::clone(&self.original), arguments)
            .schema(schema)
            .alias(name)
            .build()
    }
}

impl AggregateUDFImpl for FromStates {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        self.original.return_type(&self.forms)
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.original_call(args.name)?.state_fields()
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let call = self.original_call(args.name)?;
        Ok(Box::new(Merger { partial: call.state_fields()?, inner: call.create_accumulator()? }))
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        self.original_call(args.name).is_ok_and(|call| call.groups_accumulator_supported())
    }

    fn create_groups_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        let call = self.original_call(args.name)?;
        Ok(Box::new(Merger {
            partial: call.state_fields()?,
            inner: call.create_groups_accumulator()?,
        }))
    }
}

#[derive(Debug)]
struct Merger<A> {
    partial: Vec<FieldRef>,
    inner: A,
}

/// Converts states, of which the first is a count, to the columns of a partial result.
fn partial_results(states: &[ArrayRef], fields: &[FieldRef]) -> Result<Vec<ArrayRef>> {
    // A piece without values has the count 0 for one accumulator, and NULL for another.
    let counts = cast(&states[0], &DataType::Int64)?;
    let counts = Int64Array::from_iter_values(
        counts.as_primitive::<Int64Type>().iter().map(Option::unwrap_or_default),
    );
    let is_empty = BooleanArray::from_unary(&counts, |count| count == 0);
    let mut columns: Vec<ArrayRef> = vec![Arc::new(counts)];
    for state in &states[1..] {
        let Some(spans) = state.as_primitive_opt::<IntervalMonthDayNanoType>() else {
            columns.push(Arc::clone(state));
            continue;
        };
        let parts: [Int64Array; 3] = [
            spans.unary(|span| span.months.into()),
            spans.unary(|span| span.days.into()),
            spans.unary(|span| span.nanoseconds),
        ];
        columns.extend(parts.map(|part| Arc::new(part) as ArrayRef));
    }
    if columns.len() != fields.len() {
        return internal_err!("the partial results of an aggregate have changed");
    }
    let pairs = columns.iter().zip(fields);
    pairs.map(|(column, field)| Ok(nullif(&cast(column, field.data_type())?, &is_empty)?)).collect()
}

impl Accumulator for Merger<Box<dyn Accumulator>> {
    fn update_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(&partial_results(states, &self.partial)?)
    }

    fn merge_batch(&mut self, partial: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(partial)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.inner.evaluate()
    }

    fn size(&self) -> usize {
        self.inner.size()
    }
}

/// Its calls have no FILTER.
impl GroupsAccumulator for Merger<Box<dyn GroupsAccumulator>> {
    fn update_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        _: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.inner.merge_batch(&partial_results(states, &self.partial)?, groups, total)
    }

    fn merge_batch(&mut self, partial: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.inner.merge_batch(partial, groups, total)
    }

    fn convert_to_state(
        &self,
        states: &[ArrayRef],
        _: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        partial_results(states, &self.partial)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        self.inner.state(emit_to)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        self.inner.evaluate(emit_to)
    }

    fn size(&self) -> usize {
        self.inner.size()
    }
}

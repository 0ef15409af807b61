//! The plan that merges the sealed pieces with those of the rows that exist.
//!
//! Invariant: a group with one piece has the stored values, bit for bit. An aggregate that one piece
//! of a group lacks is NULL, because the other pieces would give a part of it.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, LargeBinaryArray, new_null_array};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::streaming::StreamingTable;
use datafusion::datasource::provider_as_source;
use datafusion::execution::{
    FunctionRegistry, SendableRecordBatchStream, SessionState, TaskContext,
};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Projection, Union, cast,
    ident, lit, when,
};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use execution::table::ReadOptions;
use futures::{StreamExt, TryStreamExt, stream};
use model::TimeRange;
use timelines::aggregate::is_summary;
use timelines::options::SERIES;
use timelines::summary::without_later_occurrences;
use values::error::Result;
use values::numeric::arrays;

use super::Sealed;
use super::from_states::from_states;
use super::measures::{Measures, Rule, key_name, measure_name};
use super::table::{Entry, Table};
use crate::aggregation::{column_at, filtered};
use crate::window;

/// The column that tells whether a piece was sealed before the view had an aggregate.
fn lacks_name(aggregate: usize) -> String {
    format!("?lacks {aggregate}?")
}

impl Sealed {
    pub(super) async fn plan(&self, wanted: TimeRange) -> Result<LogicalPlan> {
        let (aggregation, options) =
            (&self.rows.aggregation, ReadOptions::of(self.state().config()));
        let min = self.rows.series_table().map_or(i64::MIN, |table| table.visible_from(&options));
        let visible = TimeRange { min, ..TimeRange::ALL };
        let entries = self.blocks(self.window().map_or(visible, |_| wanted.intersect(&visible)));
        let times = aggregation.times_for(wanted);
        let guards = self.guards_of_rows(times).await?;
        let is_plain = entries.is_empty() && guards.is_empty();
        let Some(layout) = (if is_plain { None } else { self.layout().await? }) else {
            return Ok(aggregation.plan_for(wanted)?);
        };
        let times = if self.rows.lower.is_some() { times } else { times.intersect(&visible) };
        let live = guards.without_counted(self.source(times)?)?;
        let live =
            self.measures.live_pieces(&aggregation.node, aggregation.input_for(wanted, live)?)?;
        let aggregates = 0..self.measures.rules.len();
        let fields =
            live.schema().fields().iter().map(|field| Field::clone(field).with_nullable(true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let blocks = Blocks {
            table: Arc::clone(&self.table),
            entries,
            schema: Arc::clone(&schema),
            slots: self.slots(&layout)?,
            keys_count: aggregation.node.group_expr.len(),
            occurrences: self.measures.calls.iter().map(occurrence_place).collect(),
            needed: aggregates.map(|at| self.measures.needed_by(at)).collect(),
        };
        let table = StreamingTable::try_new(
            Arc::clone(&schema),
            vec![Arc::new(BlockStream(Arc::new(blocks)))],
        )?;
        let mut sealed =
            LogicalPlanBuilder::scan("sealed", provider_as_source(Arc::new(table)), None)?
                .build()?;
        if let Some(window) = self.window() {
            let (key, form) =
                (column_at(&sealed, window.key), schema.field(window.key).data_type());
            sealed = filtered(sealed, window::within(&key, form, visible))?;
        }
        let names = schema.fields().iter().enumerate();
        let list = names.map(|(at, field)| column_at(&sealed, at).alias(field.name())).collect();
        let sealed = LogicalPlan::Projection(Projection::try_new(list, Arc::new(sealed))?);
        let pieces = Union::try_new_with_loose_types(vec![Arc::new(sealed), Arc::new(live)])?;
        self.measures.merged(&aggregation.node, LogicalPlan::Union(pieces), self.state())
    }
}

impl Measures {
    /// Returns the pieces of rows that exist, which lack no aggregate.
    fn live_pieces(&self, node: &Aggregate, input: LogicalPlan) -> Result<LogicalPlan> {
        let pieces = self.pieces(node, input)?;
        let lacks = (0..self.rules.len()).map(|at| lit(false).alias(lacks_name(at)));
        let list = pieces.schema().columns().into_iter().map(Expr::Column).chain(lacks).collect();
        Ok(LogicalPlan::Projection(Projection::try_new(list, Arc::new(pieces))?))
    }

    /// Returns the keys and the results of an aggregation, from pieces of its groups.
    fn merged(
        &self,
        node: &Aggregate,
        pieces: LogicalPlan,
        state: &SessionState,
    ) -> Result<LogicalPlan> {
        let mut calls = Vec::new();
        let keys: Vec<_> = (0..node.group_expr.len()).map(|at| ident(key_name(at))).collect();
        let mut computed = |call: Expr| {
            let name = format!("?merged {}?", calls.len());
            calls.push(call.alias(&name));
            ident(name)
        };
        let call_of =
            |name: &str, argument| state.udaf(name).map(|function| function.call(vec![argument]));
        let measure = |at: &usize| ident(measure_name(*at));
        let (is_single, mut list) =
            (computed(call_of("count", lit(1_i64))?).eq(lit(1_i64)), keys.clone());
        for (at, (rule, call)) in self.rules.iter().zip(&self.calls).enumerate() {
            let (own, function) = (measure(&at), Arc::clone(&call.func));
            let value = match rule {
                Rule::Add => cast(
                    computed(call_of("sum", own)?),
                    node.schema.field(keys.len() + at).data_type().clone(),
                ),
                Rule::Repeat => computed(function.call(vec![own])),
                Rule::By(name) => computed(call_of(name, own)?),
                Rule::FromStates { states, merger } => {
                    let function = merger.map_or(Ok(function), |name| state.udaf(name))?;
                    let forms =
                        call.params.args.iter().map(|one| one.get_type(node.input.schema()));
                    let function =
                        from_states(function, forms.collect::<datafusion::common::Result<_>>()?);
                    let merged = computed(function.call(states.iter().map(measure).collect()));
                    let stored = computed(call_of("first_value", own)?);
                    when(is_single.clone().and(stored.clone().is_not_null()), stored)
                        .otherwise(merged)?
                }
                Rule::Choose(others) => {
                    let order = call.params.order_by.iter().zip(&others[1..]);
                    let order = order.map(|(key, at)| key.with_expr(measure(at))).collect();
                    let has_rows = Some(Box::new(measure(&others[0]).gt(lit(0_i64))));
                    computed(Expr::AggregateFunction(AggregateFunction::new_udf(
                        function,
                        vec![own],
                        false,
                        has_rows,
                        order,
                        None,
                    )))
                }
                Rule::Never => {
                    when(is_single.clone(), computed(call_of("first_value", own)?)).end()?
                }
            };
            let is_known = computed(call_of("bool_or", ident(lacks_name(at)))?).is_not_true();
            list.push(when(is_known, value).end()?.alias(format!("?value {at}?")));
        }
        let groups = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(pieces), keys, calls)?);
        Ok(LogicalPlan::Projection(Projection::try_new(list, Arc::new(groups))?))
    }
}

/// Some blocks, and how their columns become those of a piece.
#[derive(Debug)]
struct Blocks {
    table: Arc<Table>,
    entries: Vec<Entry>,
    schema: SchemaRef,
    slots: Vec<String>,
    keys_count: usize,
    /// The measures that each aggregate needs.
    needed: Vec<Vec<usize>>,
    /// The [`occurrence_place`] of each measure.
    occurrences: Vec<Option<u32>>,
}

/// Returns where a summary of readings has the constant for the tag `occurrence` among its series.
fn occurrence_place(call: &AggregateFunction) -> Option<u32> {
    let series = call.params.args.get(SERIES..).filter(|_| is_summary(&call.func))?;
    series.iter().position(|tag| tag.as_literal().is_some())?.try_into().ok()
}

fn keep_first_occurrences(summaries: &LargeBinaryArray, place: u32) -> Result<ArrayRef> {
    let keep = |summary| without_later_occurrences(summary, place);
    let kept = summaries.iter().map(|summary| summary.map(keep).transpose());
    Ok(Arc::new(kept.collect::<Result<LargeBinaryArray>>()?))
}

impl Blocks {
    async fn read(self: Arc<Self>, entry: Entry) -> Result<RecordBatch> {
        let (block, mut columns) = (self.table.block(&entry).await?, Vec::new());
        for (at, (slot, field)) in self.slots.iter().zip(self.schema.fields()).enumerate() {
            let (measure, form) = (at.checked_sub(self.keys_count), field.data_type());
            let is_needed =
                measure.is_none_or(|at| self.needed.iter().any(|all| all.contains(&at)));
            // A mean of another type has other digits, so it is computed again.
            let stored =
                block.column_by_name(slot).filter(|values| is_needed || values.data_type() == form);
            columns.push(match stored {
                Some(values)
                    if let Some(place) = measure.and_then(|at| *self.occurrences.get(at)?)
                        && let Some(summaries) = values.as_binary_opt() =>
                {
                    keep_first_occurrences(summaries, place)?
                }
                Some(values) if arrays::can_cast(values.data_type(), form) => {
                    arrays::cast(values, form)?
                }
                None if measure.is_some() => new_null_array(form, block.num_rows()),
                _ => return Err(self.table.unreadable(&entry)),
            });
        }
        for needed in &self.needed {
            let lacks = needed
                .iter()
                .any(|at| block.column_by_name(&self.slots[self.keys_count + at]).is_none());
            columns.push(Arc::new(BooleanArray::from(vec![lacks; block.num_rows()])));
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }
}

#[derive(Debug)]
struct BlockStream(Arc<Blocks>);

impl PartitionStream for BlockStream {
    fn schema(&self) -> &SchemaRef {
        &self.0.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let blocks = Arc::clone(&self.0);
        let pieces =
            stream::iter(self.0.entries.clone()).then(move |entry| Arc::clone(&blocks).read(entry));
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.0.schema), pieces.err_into()))
    }
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::{Array, Float64Array, Int64Array};
    use datafusion::arrow::compute::concat_batches;
    use datafusion::arrow::datatypes::{DataType, Float64Type, Int64Type};
    use datafusion::common::{self, ScalarValue};
    use datafusion::execution::SessionStateBuilder;
    use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
    use datafusion::logical_expr::{Accumulator, AggregateUDF, Volatility, create_udaf};
    use datafusion::prelude::{DataFrame, SessionContext};
    use expressions::registry::{self, AggregateProperties, Measure, Merge, declare};

    use super::*;

    const ROW_COUNT: i64 = 22;

    /// `max(x) - min(x)`. No other file knows this aggregate.
    #[derive(Debug, Default)]
    struct Span {
        count: i64,
        ends: Option<(f64, f64)>,
    }

    impl Span {
        fn function() -> AggregateUDF {
            create_udaf(
                "span",
                vec![DataType::Float64],
                Arc::new(DataType::Float64),
                Volatility::Immutable,
                Arc::new(|_| Ok(Box::<Self>::default())),
                Arc::new(vec![DataType::Int64, DataType::Float64, DataType::Float64]),
            )
        }

        fn widen(&mut self, values: &ArrayRef) {
            for value in values.as_primitive::<Float64Type>().iter().flatten() {
                let (low, high) = self.ends.unwrap_or((value, value));
                self.ends = Some((low.min(value), high.max(value)));
            }
        }
    }

    impl Accumulator for Span {
        fn update_batch(&mut self, values: &[ArrayRef]) -> common::Result<()> {
            self.count += (values[0].len() - values[0].null_count()) as i64;
            self.widen(&values[0]);
            Ok(())
        }

        fn merge_batch(&mut self, states: &[ArrayRef]) -> common::Result<()> {
            self.count += states[0].as_primitive::<Int64Type>().iter().flatten().sum::<i64>();
            self.widen(&states[1]);
            self.widen(&states[2]);
            Ok(())
        }

        fn state(&mut self) -> common::Result<Vec<ScalarValue>> {
            let (low, high) = self.ends.unzip();
            Ok(vec![self.count.into(), ScalarValue::Float64(low), ScalarValue::Float64(high)])
        }

        fn evaluate(&mut self) -> common::Result<ScalarValue> {
            Ok(ScalarValue::Float64(self.ends.map(|(low, high)| high - low)))
        }

        fn size(&self) -> usize {
            size_of::<Self>()
        }
    }

    fn aggregates() -> Vec<Arc<AggregateUDF>> {
        [expressions::functions::aggregate(), expressions::numeric::aggregates()].concat()
    }

    /// Returns two groups of rows, in the order of `position`.
    fn rows() -> RecordBatch {
        let integers = |value: fn(i64) -> i64| -> ArrayRef {
            Arc::new(Int64Array::from_iter_values((0..ROW_COUNT).map(value)))
        };
        let x = (0..ROW_COUNT).map(|row| (row % 5 != 2).then(|| (row * row % 17) as f64 / 4.0));
        let y = (0..ROW_COUNT).map(|row| (row * 7 % 11 + row) as f64);
        let flags: BooleanArray = (0..ROW_COUNT).map(|row| Some(row != 4)).collect();
        let numerics = arrays::cast(&integers(|row| row * row % 13), &arrays::free_form()).unwrap();
        let columns: [(&str, ArrayRef); 7] = [
            ("key", integers(|row| row % 2)),
            ("position", integers(|row| row)),
            ("x", Arc::new(x.collect::<Float64Array>())),
            ("y", Arc::new(Float64Array::from_iter_values(y))),
            ("integer", integers(|row| 64 + row * 5 % 23)),
            ("flag", Arc::new(flags)),
            ("numeric", numerics),
        ];
        RecordBatch::try_from_iter(columns).unwrap()
    }

    /// Calls an aggregate with the first columns that it takes without a cast.
    fn call(function: &AggregateUDF) -> Expr {
        let schema = rows().schema();
        let fits = |names: &&[&str]| {
            let field = |name: &&str| Arc::new(schema.field_with_name(name).unwrap().clone());
            let given: Vec<_> = names.iter().map(field).collect();
            fields_with_udf(&given, function).is_ok_and(|wanted| {
                wanted.iter().map(|one| one.data_type()).eq(given.iter().map(|one| one.data_type()))
            })
        };
        let choices: [&[&str]; 5] = [&["x"], &["integer"], &["flag"], &["numeric"], &["y", "x"]];
        let names = choices.into_iter().find(fits).unwrap_or_else(|| panic!("{function:?}"));
        let order = match registry::aggregate(function).merge {
            Merge::Choose => vec![ident("position").sort(true, false)],
            _ => Vec::new(),
        };
        let arguments = names.iter().map(|name| ident(*name)).collect();
        let function = Arc::new(function.clone());
        Expr::AggregateFunction(AggregateFunction::new_udf(
            function, arguments, false, None, order, None,
        ))
    }

    async fn results(plan: LogicalPlan, state: &SessionState) -> Vec<Option<f64>> {
        let order = vec![column_at(&plan, 0).sort(true, false)];
        let batches =
            DataFrame::new(state.clone(), plan).sort(order).unwrap().collect().await.unwrap();
        let all = concat_batches(&batches[0].schema(), &batches).unwrap();
        let values = arrays::cast(all.column(1), &DataType::Float64).unwrap();
        values.as_primitive::<Float64Type>().iter().collect()
    }

    /// Returns whether the results of three pieces of each group merge to those of its rows.
    async fn merges(function: &AggregateUDF) -> bool {
        let state = SessionStateBuilder::new().with_aggregate_functions(aggregates()).build();
        let table = SessionContext::new_with_state(state.clone()).read_batch(rows()).unwrap();
        let input = table.into_unoptimized_plan();
        let node =
            Aggregate::try_new(Arc::new(input.clone()), vec![ident("key")], vec![call(function)]);
        let node = node.unwrap();
        let measures = Measures::of(&node, &state).unwrap();
        // The piece in the middle has one row, whose `x` is NULL.
        let pieces = [(8, ROW_COUNT), (7, 7), (0, 6)].map(|(first, last): (i64, i64)| {
            let part = ident("position").between(lit(first), lit(last));
            Arc::new(measures.live_pieces(&node, filtered(input.clone(), part).unwrap()).unwrap())
        });
        let pieces = LogicalPlan::Union(Union::try_new_with_loose_types(pieces.into()).unwrap());
        let merged = results(measures.merged(&node, pieces, &state).unwrap(), &state).await;
        let whole = results(LogicalPlan::Aggregate(node), &state).await;
        let is_same = |(one, other): (Option<f64>, Option<f64>)| {
            one.zip(other).is_some_and(|(one, other)| (one - other).abs() < 1e-9)
        };
        merged.len() == 2 && merged.into_iter().zip(whole).all(is_same)
    }

    #[tokio::test]
    async fn every_aggregate_that_states_a_merge_gives_the_result_of_all_rows() {
        let mut mergeable = aggregates();
        mergeable.retain(|function| !matches!(registry::aggregate(function).merge, Merge::Never));
        assert!(mergeable.len() > 30, "{} aggregates merge", mergeable.len());
        for function in mergeable {
            assert!(merges(&function).await, "{function:?}");
        }
    }

    #[tokio::test]
    async fn a_new_aggregate_merges_by_its_own_declaration_alone() {
        let with = |merge| {
            declare(Span::function(), AggregateProperties { merge, ..AggregateProperties::UNKNOWN })
        };
        let measures: fn(&[Expr]) -> Vec<Measure> =
            |value| ["count", "min", "max"].map(|name| Measure::new(name, value)).into();
        assert!(merges(&with(Merge::FromMeasures { measures, merger: None })).await);
        assert!(!merges(&with(Merge::Add)).await, "a wrong declaration shows");
        assert!(!merges(&Span::function()).await, "without one, pieces give NULL");
    }
}

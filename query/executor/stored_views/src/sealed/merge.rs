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
use datafusion::execution::{FunctionRegistry, SendableRecordBatchStream, TaskContext};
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
use timelines::aggregate::READINGS;
use timelines::options::SERIES;
use timelines::summary::without_later_occurrences;
use values::error::Result;
use values::numeric::arrays;

use super::Sealed;
use super::from_states::from_states;
use super::measures::{Rule, key_name, measure_name};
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
        let (entries, times) = (self.blocks(wanted.intersect(&visible)), self.times_of(wanted));
        let guards = self.guards_of_rows(times).await?;
        let is_plain = entries.is_empty() && guards.is_empty();
        let Some(layout) = (if is_plain { None } else { self.layout().await? }) else {
            return Ok(LogicalPlan::Aggregate(aggregation.node.clone()));
        };
        let times = if self.rows.lower.is_some() { times } else { times.intersect(&visible) };
        let live = guards.without_counted(self.source(times)?)?;
        let live = self.measures.pieces(&aggregation.node, aggregation.input_over(live)?)?;
        let aggregates = 0..self.measures.rules.len();
        let list = live.schema().columns().into_iter().map(Expr::Column);
        let list =
            list.chain(aggregates.clone().map(|at| lit(false).alias(lacks_name(at)))).collect();
        let live = LogicalPlan::Projection(Projection::try_new(list, Arc::new(live))?);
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
        self.merged(LogicalPlan::Union(Union::try_new_with_loose_types(vec![
            Arc::new(sealed),
            Arc::new(live),
        ])?))
    }

    fn merged(&self, pieces: LogicalPlan) -> Result<LogicalPlan> {
        let (node, mut calls) = (&self.rows.aggregation.node, Vec::new());
        let keys: Vec<_> = (0..node.group_expr.len()).map(|at| ident(key_name(at))).collect();
        let mut computed = |call: Expr| {
            let name = format!("?merged {}?", calls.len());
            calls.push(call.alias(&name));
            ident(name)
        };
        let call_of = |name: &str, argument| {
            self.state().udaf(name).map(|function| function.call(vec![argument]))
        };
        let measure = |at: &usize| ident(measure_name(*at));
        let (is_single, mut list) =
            (computed(call_of("count", lit(1_i64))?).eq(lit(1_i64)), keys.clone());
        for (at, (rule, call)) in self.measures.rules.iter().zip(&self.measures.calls).enumerate() {
            let (own, function) = (measure(&at), Arc::clone(&call.func));
            let value = match rule {
                Rule::Add => cast(
                    computed(call_of("sum", own)?),
                    node.schema.field(keys.len() + at).data_type().clone(),
                ),
                Rule::Repeat => computed(function.call(vec![own])),
                Rule::Rollup => computed(call_of(toolkit::ROLLUP, own)?),
                Rule::FromStates(states) => {
                    // The groups of `corr` have DataFusion's partial results, which are raw sums.
                    let function = if function.name() == "corr" {
                        self.state().udaf("__corr")?
                    } else {
                        function
                    };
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
    let series = call.params.args.get(SERIES..).filter(|_| call.func.name() == READINGS)?;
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

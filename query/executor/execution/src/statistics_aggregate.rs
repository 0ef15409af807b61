//! A rule: aggregates take what the statistics of row groups tell, and read the rest.
//!
//! Where all rows of a row group fall into one group of an aggregation, its count, sum, lowest and highest
//! value are a partial result already. Such row groups are left out of the scan, and their partial results
//! stand beside those of the rows that are read: the final aggregation merges both.

mod exec;
mod functions;

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, BooleanArray, TimestampNanosecondArray, new_null_array};
use datafusion::arrow::compute::and;
use datafusion::arrow::compute::kernels::cmp::not_distinct;
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::union::UnionExec;
use expressions::functions::stored::from_stored;
use expressions::time_operations::time_of_window;
use expressions::walk::Walk;

use crate::plan_nodes::recomputed;
use crate::rules::cached_totals;
use crate::rules::series_partitions::is_exchange;
use crate::run_aggregate::{StretchAggregateExec, is_final, is_plain};
use crate::scan::TskvScanExec;
use crate::scan::known::KnownRows;
use crate::scan::typed::typed_column;
use crate::statistics_aggregate::exec::RowGroupStatisticsExec;
use crate::statistics_aggregate::functions::StatisticsFunction;
use crate::window_states::with_columns;

type Expression = Arc<dyn PhysicalExpr>;

/// Has row groups left out of scans whose statistics tell enough.
pub fn use_statistics(
    plan: Arc<dyn ExecutionPlan>,
    _: &ConfigOptions,
) -> Result<Arc<dyn ExecutionPlan>> {
    if cached_totals::is_marked(&plan) { Ok(plan) } else { left_out(plan) }
}

/// Returns a plan that leaves out row groups whose statistics tell enough.
pub fn left_out(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_down(|node| {
        let stretches = node.downcast_ref::<StretchAggregateExec>();
        let aggregation = stretches.map_or(&node, StretchAggregateExec::aggregation);
        // Statistics come in partitions of their own, which only an exchange joins with the rest.
        if aggregation.downcast_ref::<AggregateExec>().is_some_and(is_final)
            && !node.exists(|below| Ok(is_exchange(below)))?
        {
            return Ok(Transformed::new(node, false, TreeNodeRecursion::Jump));
        }
        let found = match Asked::of(aggregation) {
            Some(asked) => asked.with_known_groups(&node)?,
            None => None,
        };
        Ok(match found {
            Some(both) => Transformed::new(both, true, TreeNodeRecursion::Jump),
            None => Transformed::no(node),
        })
    })
    .data()
}

/// A partial aggregation that statistics can answer a part of.
struct Asked<'a> {
    aggregate: &'a AggregateExec,
    scan: &'a TskvScanExec,
    /// Its keys, over the columns of the scan.
    keys: Vec<Expression>,
    /// What each of its functions asks for.
    functions: Vec<StatisticsFunction>,
}

impl<'a> Asked<'a> {
    fn of(node: &'a Arc<dyn ExecutionPlan>) -> Option<Self> {
        let aggregate = node.downcast_ref::<AggregateExec>()?;
        let (input, groups) = (aggregate.input(), aggregate.group_expr());
        let scan = scan_below(input)?;
        let is_asked = scan.may_know_groups()
            && is_plain(aggregate)
            && (groups.is_single() || groups.is_empty());
        if !is_asked {
            return None;
        }
        let keys = groups.expr().iter().map(|(key, _)| over_scan(input, key));
        let keys = keys
            .map(|key| key.filter(|key| is_of_groups(key, scan)))
            .collect::<Option<Vec<_>>>()?;
        if scan.must_break_ties(aggregate, &keys) {
            return None;
        }
        let functions = aggregate.aggr_expr().iter();
        let functions = functions
            .map(|function| StatisticsFunction::of(function, (input, scan)))
            .collect::<Option<_>>()?;
        Some(Self { aggregate, scan, keys, functions })
    }

    /// Returns the aggregation without the row groups whose rows it need not read, beside what their statistics
    /// tell; `None` where those are few.
    fn with_known_groups(
        &self,
        node: &Arc<dyn ExecutionPlan>,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let schema = self.aggregate.schema();
        let mut left_out = Vec::new();
        let mut told = Vec::new();
        for known in self.scan.known_rows() {
            let known = known.only(|known| self.suffices(known))?;
            if !known.groups.is_empty() {
                told.push(self.states(&known, &schema)?);
                left_out.push(known);
            }
        }
        let rows: usize = left_out.iter().map(KnownRows::rows).sum();
        if left_out.is_empty() || rows * 2 < self.scan.rows_expected() {
            return Ok(None);
        }
        let rest = with_scan(self.aggregate.input(), self.scan.without(&left_out))?;
        let rest = Arc::clone(node).replace_children(vec![rest], recomputed())?;
        let orderings = rest.properties().equivalence_properties().oeq_class().clone();
        let told = RowGroupStatisticsExec::new(schema, (told, rows), orderings.clone());
        let both = UnionExec::try_new(vec![rest, Arc::new(told)])?;
        // What is above may rely on the order.
        let kept = both.properties().equivalence_properties();
        for ordering in orderings.iter() {
            if !kept.ordering_satisfy(ordering.clone())? {
                return Ok(None);
            }
        }
        Ok(Some(both))
    }

    /// Tells of each row group whether its statistics suffice: all rows fall into one group, and each function
    /// finds what it asks for.
    fn suffices(&self, known: &KnownRows) -> Result<BooleanArray> {
        let tells = known
            .groups
            .iter()
            .map(|group| Some(self.functions.iter().all(|function| function.is_told_by(group))));
        let mut suffices: BooleanArray = tells.collect();
        let [first, last] =
            [self.keys(known, |times| times.0)?, self.keys(known, |times| times.1)?];
        for (first, last) in first.iter().zip(&last) {
            suffices = and(&suffices, &not_distinct(first, last)?)?;
        }
        Ok(suffices)
    }

    /// Returns the keys of one row of each row group.
    fn keys(&self, known: &KnownRows, time: fn((i64, i64)) -> i64) -> Result<Vec<ArrayRef>> {
        let times = known.groups.iter().map(|group| time((group.times.min, group.times.max)));
        let batch = rows_of(known, times.collect(), self.scan)?;
        self.keys.iter().map(|key| key.evaluate(&batch)?.into_array(batch.num_rows())).collect()
    }

    /// Returns the partial results of row groups, one row each.
    fn states(&self, known: &KnownRows, schema: &SchemaRef) -> Result<RecordBatch> {
        let mut columns = self.keys(known, |times| times.0)?;
        for function in &self.functions {
            let fields = &schema.fields()[columns.len()..];
            for (stored, field) in function.states(&known.groups).iter().zip(fields) {
                columns.push(from_stored(stored, field.data_type())?);
            }
        }
        let options = RecordBatchOptions::new().with_row_count(Some(known.groups.len()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
    }
}

/// Returns whether a key is a tag, or the time or a window of it: what is the same for two rows of a series is
/// so for those between them.
fn is_of_groups(key: &Arc<dyn PhysicalExpr>, scan: &TskvScanExec) -> bool {
    let is_time = |expr: &Arc<dyn PhysicalExpr>| {
        let column = expr.downcast_ref::<Column>();
        column.is_some_and(|column| scan.is_time(column.index()))
    };
    let typed = key.downcast_ref::<CastExpr>().map(CastExpr::expr);
    if let Some(column) = typed.and_then(|tag| tag.downcast_ref::<Column>()) {
        return scan.is_tag(column.index());
    }
    if let Some(column) = key.downcast_ref::<Column>() {
        return scan.is_tag(column.index()) || is_time(key);
    }
    time_of_window(key).is_some_and(is_time)
}

/// Returns rows of the scan: their tags and times, all else NULL.
fn rows_of(known: &KnownRows, times: Vec<i64>, scan: &TskvScanExec) -> Result<RecordBatch> {
    let (mut tags, count) = (known.tags.iter(), times.len());
    let times: ArrayRef = Arc::new(TimestampNanosecondArray::from(times));
    let schema = scan.schema();
    let columns = schema.fields().iter().enumerate().map(|(at, field)| {
        let stored = if scan.is_tag(at) { tags.next() } else { scan.is_time(at).then_some(&times) };
        match stored {
            Some(stored) => typed_column(stored, field.data_type()),
            None => Ok(new_null_array(field.data_type(), count)),
        }
    });
    let columns = columns.collect::<Result<Vec<_>>>()?;
    let fields = schema.fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
    let fields: Vec<Field> = fields.collect();
    let options = RecordBatchOptions::new().with_row_count(Some(count));
    Ok(RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)?)
}

/// Returns the scan that an aggregation reads, also through projections and spread over threads.
fn scan_below(input: &Arc<dyn ExecutionPlan>) -> Option<&TskvScanExec> {
    match input.is::<RepartitionExec>() || input.is::<ProjectionExec>() {
        true => scan_below(input.children().pop()?),
        false => input.downcast_ref(),
    }
}

/// Returns an expression over such an input as one over its scan.
fn over_scan(input: &Arc<dyn ExecutionPlan>, expr: &Expression) -> Option<Expression> {
    let mut expr = Arc::clone(expr);
    if let Some(projection) = input.downcast_ref::<ProjectionExec>() {
        let source =
            |column: &Column| Some(Arc::clone(&projection.expr().get(column.index())?.expr));
        expr = with_columns(expr, source).ok()?;
    }
    match input.children().pop() {
        Some(below) => over_scan(below, &expr),
        None => Some(expr),
    }
}

/// Puts another scan in the place of the one below.
fn with_scan(input: &Arc<dyn ExecutionPlan>, scan: TskvScanExec) -> Result<Arc<dyn ExecutionPlan>> {
    match input.children().pop() {
        Some(below) => {
            Arc::clone(input).replace_children(vec![with_scan(below, scan)?], recomputed())
        }
        None => Ok(Arc::new(scan)),
    }
}

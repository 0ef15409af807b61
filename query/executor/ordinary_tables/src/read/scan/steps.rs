//! The steps of an ordinary table for [`execution::widening`]: its first 2n rows in the order of an
//! index, then 16n, and so on.
//!
//! The key of a query may be a *window* of an index's key, such as `at / 60`. The last window of a
//! step is then incomplete, and only those before it are final.
//!
//! Invariant: all steps see the rows of one moment, whatever the transaction writes meanwhile.

use std::iter::successors;
use std::sync::Arc;

use cluster::census::Activity;
use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::{cast, concat_batches};
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::{Result as PlanResult, ScalarValue};
use datafusion::logical_expr::{Expr, Operator, SortExpr, binary_expr, ident, lit};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use execution::demand::{Demand, Order, Source};
use execution::table::key_filter::KeyFilter;
use execution::widening::{GROWTH, Goal, Step, StepBound, SteppedScan};
use expressions::registry::{self, Role};
use expressions::rules::timestamps::is_utc;
use expressions::time_operations::{Node, Operation, Shape, operation};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use values::error::{Error, Result};

use super::{Opened, Request, RowScanExec, Rows};
use crate::access::{Access, PAGE_ENTRIES};
use crate::read::access_path::AccessPaths;
use crate::read::lookup::{IndexReader, ROWS_MAX};
use crate::read::terms::Terms;

/// A lookup that finds at most so many entries takes the place of the steps.
pub(super) const LOOKUP_ENTRIES_MAX: usize = 128;
/// The fewest rows of the first step, without groups and with them.
const FIRST_ROWS_MIN: usize = 4;
const FIRST_ROWS_OF_GROUPS: usize = 128;
/// A later step may have so many rows, or this part of the table. Cached columns are faster beyond that.
const STEP_ROWS_FEW: usize = 2_048;
const TABLE_PART: usize = 64;

/// What a scan keeps to read its rows later, in steps or else all at once.
#[derive(Debug)]
pub(super) struct Steps {
    access: Access,
    /// Those of the scan, with values.
    filters: Vec<Expr>,
    key_filters: Vec<KeyFilter>,
    /// The filters and the keys of joins that an index is given.
    conditions: Vec<Expr>,
    values: Vec<ScalarValue>,
    table_rows: usize,
    /// About how many rows it has without steps. Joins choose their sides by that.
    pub(super) rows_expected: usize,
}

impl Request {
    /// Returns the index for its steps and the rows of its table, if the scan should wait for those.
    pub(super) async fn step_index(
        &self,
        access: &Access,
        paths: &AccessPaths<'_>,
    ) -> Result<Option<(String, usize)>> {
        let table = &self.table;
        let index = table.stepwise.as_ref().and_then(|demand| {
            let orders = demand.orders.iter().map(|order| indexed(table.terms(), &order.keys).0);
            let orders = orders.map(|keys| Order { keys, with_ties: false }).collect();
            paths.ordered_index(&Demand { orders, ..Demand::default() })
        });
        let Some(index) = index.filter(|_| !paths.fit().is_unique) else { return Ok(None) };
        let rows = access.estimate(&[table.all_rows()]).await?.unwrap_or_default().about as usize;
        Ok((rows > PAGE_ENTRIES).then(|| (index.name.clone(), rows)))
    }
}

impl Steps {
    /// Keeps the arguments of [`Request::open`]. The access must be frozen.
    pub(super) fn new(
        access: Access,
        [filters, conditions]: [&[Expr]; 2],
        key_filters: &[KeyFilter],
        values: &[ScalarValue],
        [table_rows, rows_expected]: [usize; 2],
    ) -> Arc<Self> {
        Arc::new(Self {
            access,
            filters: filters.to_vec(),
            key_filters: key_filters.to_vec(),
            conditions: conditions.to_vec(),
            values: values.to_vec(),
            table_rows,
            rows_expected,
        })
    }

    /// Reads as a scan without steps does, and counts in the metrics of the `waiting` one.
    pub(super) fn all_rows(
        self: Arc<Self>,
        request: &Request,
        waiting: Opened,
    ) -> BoxStream<'static, Result<RecordBatch>> {
        let mut request = Request { is_only_shown: false, ..request.clone() };
        request.table.stepwise = None;
        let open = async move {
            let opened = request.open(&self.access, &self.filters, &self.key_filters, &self.values);
            let (opened, Opened { counts, output_rows, index_entries, .. }) =
                (opened.await?, waiting);
            index_entries.add(opened.index_entries.value());
            counts.skipped.add(opened.counts.skipped.value());
            Ok::<_, Error>(Arc::new(request).stream(Opened {
                counts,
                output_rows,
                index_entries,
                ..opened
            }))
        };
        stream::once(open).try_flatten().boxed()
    }
}

impl SteppedScan for RowScanExec {
    fn row_estimate(&self) -> Option<usize> {
        self.rows_expected()
    }

    fn can_run_again(&self) -> bool {
        true
    }

    fn has_steps(&self, goal: &Goal) -> bool {
        matches!(&self.rows, Rows::Opened(Opened { steps: Some(_), .. }))
            && goal.orders.iter().all(|keys| !self.indexed_keys(keys).0.is_empty())
    }

    fn step<'a>(
        &'a self,
        goal: &'a Goal,
        number: usize,
    ) -> BoxFuture<'a, PlanResult<Option<Step>>> {
        Box::pin(async move {
            let Rows::Opened(waiting @ Opened { steps: Some(steps), .. }) = &self.rows else {
                return Ok(None);
            };
            let least = if goal.has_groups { FIRST_ROWS_OF_GROUPS } else { FIRST_ROWS_MIN };
            let first = least.max(2 * goal.count);
            let rows_max = (steps.table_rows / TABLE_PART).max(STEP_ROWS_FEW).max(first);
            let count = first.saturating_mul(GROWTH.saturating_pow(number as u32));
            if count > rows_max.min(ROWS_MAX) {
                return Ok(None);
            }
            let orders = Vec::from_iter(goal.orders.iter().map(|keys| self.indexed_keys(keys)));
            let mut demand = Demand { source: Source::Step, count, ..Demand::default() };
            for ((keys, is_window), all) in orders.iter().zip(&goal.orders) {
                let with_ties = !is_window && (goal.with_ties || keys.len() < all.len());
                demand.orders.push(Order { keys: keys.clone(), with_ties });
            }
            let table = &self.request.table;
            let mut reader = IndexReader::new(&steps.access, table, &steps.conditions);
            (reader.entries_read, reader.entries_max) = (waiting.index_entries.clone(), rows_max);
            let paths = table.paths(&steps.conditions);
            let Some(found) = paths.rows(&reader, Some(&demand)).await? else { return Ok(None) };
            for id in found.indexes.iter().map(|index| index.id).chain([table.table.object_id()]) {
                table.cluster.activity.add(id, Activity::IndexScans, 1);
            }
            let (first, mut bounds) = (self.request.batches(&found.rows)?, Vec::new());
            if !found.is_lookup && found.rows.len() >= count {
                let rows = concat_batches(&self.request.schema, &first)?;
                for ((keys, is_window), all) in orders.iter().zip(&goal.orders) {
                    bounds.push(bound_at(&rows, &all[..keys.len()], count, *is_window)?);
                }
            }
            let opened =
                Opened { first, output_rows: waiting.output_rows.clone(), ..Opened::default() };
            Ok(Some(Step {
                scan: Arc::new(Self { rows: Rows::Opened(opened), ..self.clone() }),
                bounds,
            }))
        })
    }
}

impl RowScanExec {
    fn indexed_keys(&self, keys: &[PhysicalSortExpr]) -> (Vec<SortExpr>, bool) {
        let keys = keys.iter().map_while(|key| {
            Some(self.logical(&key.expr)?.sort(!key.options.descending, key.options.nulls_first))
        });
        indexed(self.request.table.terms(), &Vec::from_iter(keys))
    }

    fn logical(&self, expr: &Arc<dyn PhysicalExpr>) -> Option<Expr> {
        Some(match expr.shape() {
            Shape::Literal(value) => lit(value.clone()),
            Shape::Cast(operand, to) => {
                datafusion::logical_expr::cast(self.logical(operand)?, to.clone())
            }
            Shape::Binary(left, op, right) => {
                binary_expr(self.logical(left)?, op, self.logical(right)?)
            }
            Shape::Call(function, arguments) => {
                function.call(arguments.iter().map(|it| self.logical(it)).collect::<Option<_>>()?)
            }
            Shape::Case(..) | Shape::Other => {
                ident(self.request.schema.field(expr.downcast_ref::<Column>()?.index()).name())
            }
        })
    }
}

/// Returns the first keys of an order as terms of a table, and whether the last one was a window of its term.
fn indexed(terms: Terms<'_>, keys: &[SortExpr]) -> (Vec<SortExpr>, bool) {
    let mut found = Vec::new();
    for key in keys {
        let mut operands = successors(Some(&key.expr), |expr| operand_of_window(terms, expr));
        let Some(term) = operands.find(|expr| terms.find(expr).is_some()) else { break };
        found.push(key.with_expr(term.clone()));
        if *term != key.expr {
            return (found, true);
        }
    }
    (found, false)
}

/// Returns the operand of an expression that never falls while the operand rises, and is NULL only with it.
fn operand_of_window<'e>(terms: Terms<'_>, expr: &'e Expr) -> Option<&'e Expr> {
    let is_positive = |number: &ScalarValue| {
        number.data_type().is_signed_integer()
            && ScalarValue::new_zero(&number.data_type()).is_ok_and(|zero| *number > zero)
    };
    if let Expr::ScalarFunction(call) = expr
        && registry::scalar(&call.func).role == Some(Role::IntegerArithmetic(Operator::Multiply))
        && let [operand, Expr::Literal(factor, _)] = call.args.as_slice()
    {
        return is_positive(factor).then_some(operand);
    }
    let (outer, operand) =
        operation(expr).filter(|_| expr.column_refs_counts().values().sum::<usize>() == 1)?;
    let rises = match outer {
        Operation::Divide(by) | Operation::IntegerBucket { width: by } => {
            by.is_some_and(is_positive)
        }
        Operation::Bin { width, origin } => width.is_some() && origin.is_some(),
        // Elsewhere clocks are put back.
        Operation::Bucket(buckets) => {
            buckets.is_some_and(|it| it.zone().is_utc() && it.instant_offset().is_none())
        }
        Operation::Truncate { unit: Some(_), zone } => {
            match (terms.data_type(terms.find(operand)?), zone) {
                (DataType::Timestamp(_, None), _) => true,
                (DataType::Timestamp(..), Some(zone)) => zone.is_utc(),
                (DataType::Timestamp(_, Some(zone)), None) => is_utc(zone),
                _ => false,
            }
        }
        _ => false,
    };
    rises.then_some(operand)
}

/// Returns the bound at the row that is number `count` in an order. Results with its keys are final
/// too, unless the last key `is_window`.
fn bound_at(
    rows: &RecordBatch,
    order: &[PhysicalSortExpr],
    count: usize,
    is_window: bool,
) -> PlanResult<StepBound> {
    let keys =
        order.iter().map(|key| comparable(&key.expr.evaluate(rows)?.into_array(rows.num_rows())?));
    let keys = keys.collect::<PlanResult<Vec<_>>>()?;
    let fields = keys.iter().zip(order);
    let fields =
        fields.map(|(all, key)| SortField::new_with_options(all.data_type().clone(), key.options));
    let (converter, key_count) = (RowConverter::new(fields.collect())?, keys.len());
    let sortable = converter.convert_columns(&keys)?;
    let last = Vec::from_iter(sortable.iter()).select_nth_unstable(count - 1).1.owned();
    Ok(Box::new(move |keys| {
        let keys = keys[..key_count].iter().map(comparable).collect::<PlanResult<Vec<_>>>()?;
        let (results, last) = (converter.convert_columns(&keys)?, last.row());
        Ok(results.iter().filter(|row| *row < last || (!is_window && *row == last)).count())
    }))
}

/// Returns values that Arrow sorts as an index does, for which all NaNs are one value, and both zeros.
fn comparable(values: &ArrayRef) -> PlanResult<ArrayRef> {
    if !values.data_type().is_floating() {
        return Ok(Arc::clone(values));
    }
    let normal = |value: f64| if value.is_nan() { f64::NAN } else { value + 0.0 };
    let values = cast(values, &DataType::Float64)?;
    Ok(Arc::new(values.as_primitive::<Float64Type>().unary::<_, Float64Type>(normal)))
}

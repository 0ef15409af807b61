//! The node that joins by the nearest time: the right side is read once, into a table of its keys with
//! their times in order; the rows of the left side pass by and search it. Memory is that of the right
//! side, and accounted.

use std::collections::HashMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int64Array, UInt32Array};
use datafusion::arrow::compute::{cast, concat_batches, partition, take, take_arrays};
use datafusion::arrow::datatypes::{DataType, Int64Type, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::arrow::row::{RowConverter, Rows, SortField};
use datafusion::catalog::Session;
use datafusion::common::tree_node::{TreeNodeIterator, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, Operator};
use datafusion::physical_expr::{Distribution, EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties,
    InputDistributionRequirements, PlanProperties, ReplaceChildrenOptions,
};
use expressions::functions::time_type;
use futures::{StreamExt, stream};
use tokio::sync::OnceCell;
use values::error::Error;

use crate::asof_join::AsOfJoin;
use crate::plan_nodes::recomputed;

/// What a key of the table takes beside its own bytes, about.
const KEY_BYTES: usize = 96;
/// So many times after the last match are tried before a binary search.
const STEPS_MAX: usize = 8;

type PhysicalExprs = Vec<Arc<dyn PhysicalExpr>>;

/// What is compared: the keys, then the time, of each side.
#[derive(Clone, Debug)]
struct Compared {
    left: PhysicalExprs,
    right: PhysicalExprs,
    op: Operator,
    tolerance: Option<u64>,
}

/// Makes the physical node.
///
/// # Errors
/// Expressions that cannot be computed.
pub fn plan(
    node: &AsOfJoin,
    inputs: &[Arc<dyn ExecutionPlan>],
    session: &dyn Session,
) -> Result<Arc<dyn ExecutionPlan>> {
    let [left, right] = inputs else { return Err(Error::internal("two inputs").into()) };
    let physical = |exprs: Vec<&Expr>, schema: &DFSchema| -> Result<PhysicalExprs> {
        let exprs = exprs.into_iter();
        exprs.map(|expr| session.create_physical_expr(expr.clone(), schema)).collect()
    };
    let pairs = || node.keys.iter().chain([&node.times]);
    let compared = Compared {
        left: physical(pairs().map(|pair| &pair.0).collect(), node.left.schema())?,
        right: physical(pairs().map(|pair| &pair.1).collect(), node.right.schema())?,
        op: node.op,
        tolerance: node.tolerance,
    };
    let schema = Arc::clone(node.schema.inner());
    Ok(Arc::new(AsOfJoinExec::new((Arc::clone(left), Arc::clone(right)), schema, compared)))
}

#[derive(Debug)]
pub(crate) struct AsOfJoinExec {
    left: Arc<dyn ExecutionPlan>,
    right: Arc<dyn ExecutionPlan>,
    schema: SchemaRef,
    compared: Compared,
    properties: Arc<PlanProperties>,
    table: Arc<OnceCell<Arc<Table>>>,
}

impl AsOfJoinExec {
    fn new(
        (left, right): (Arc<dyn ExecutionPlan>, Arc<dyn ExecutionPlan>),
        schema: SchemaRef,
        compared: Compared,
    ) -> Self {
        let partitions = left.output_partitioning().partition_count();
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&schema)),
            datafusion::physical_plan::Partitioning::UnknownPartitioning(partitions),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        let (properties, table) = (Arc::new(properties), Arc::default());
        Self { left, right, schema, compared, properties, table }
    }
}

impl DisplayAs for AsOfJoinExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Compared { left, right, op, tolerance } = &self.compared;
        let (time, keys) = (left.len() - 1, left.iter().zip(right).take(left.len() - 1));
        write!(f, "AsOfJoinExec: {} {op} {}", left[time], right[time])?;
        tolerance.iter().try_for_each(|most| write!(f, ", tolerance={most}"))?;
        keys.into_iter().try_for_each(|(left, right)| write!(f, ", {left} = {right}"))
    }
}

impl ExecutionPlan for AsOfJoinExec {
    fn name(&self) -> &'static str {
        "AsOfJoinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.left, &self.right]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![
            Distribution::UnspecifiedDistribution,
            Distribution::SinglePartition,
        ])
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.compared.left.iter().chain(&self.compared.right).apply_until_stop(visit)
    }

    fn replace_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
        _: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let (Some(right), Some(left)) = (children.pop(), children.pop()) else {
            return Err(Error::internal("two children").into());
        };
        let schema = Arc::clone(&self.schema);
        Ok(Arc::new(Self::new((left, right), schema, self.compared.clone())))
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.replace_children(children, recomputed())
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let left = self.left.execute(partition, Arc::clone(&context))?;
        let (right, cell) = (Arc::clone(&self.right), Arc::clone(&self.table));
        let (compared, schema) = (self.compared.clone(), Arc::clone(&self.schema));
        let joined = stream::try_unfold((left, None::<Arc<Table>>), move |(mut left, table)| {
            let (right, cell, context) =
                (Arc::clone(&right), Arc::clone(&cell), Arc::clone(&context));
            let (compared, schema) = (compared.clone(), Arc::clone(&schema));
            async move {
                let table = match table {
                    Some(table) => table,
                    None => {
                        let read = || Table::read(&right, context, &compared);
                        Arc::clone(cell.get_or_try_init(read).await?)
                    }
                };
                let Some(batch) = left.next().await.transpose()? else { return Ok(None) };
                let joined = table.join(&batch, &compared, &schema)?;
                Ok(Some((joined, (left, Some(table)))))
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), joined)))
    }
}

/// The right side, by its keys.
#[derive(Debug)]
struct Table {
    rows: RecordBatch,
    /// Of each key its times in order, and the row of each.
    times: HashMap<Box<[u8]>, Vec<(i64, u32)>>,
    _memory: MemoryReservation,
}

impl Table {
    async fn read(
        right: &Arc<dyn ExecutionPlan>,
        context: Arc<TaskContext>,
        compared: &Compared,
    ) -> Result<Arc<Self>> {
        let memory = MemoryConsumer::new("AsOfJoin").register(context.memory_pool());
        let mut stream = right.execute(0, context)?;
        let mut batches = Vec::new();
        while let Some(batch) = stream.next().await {
            let batch = batch?;
            // The rows, their copy in one piece, and 16 bytes of time and place each.
            memory.try_grow(2 * batch.get_array_memory_size() + 16 * batch.num_rows())?;
            batches.push(batch);
        }
        let rows = concat_batches(&stream.schema(), &batches)?;
        let (keys, row_times) = keys_and_times(&rows, &compared.right)?;
        let mut times: HashMap<Box<[u8]>, Vec<(i64, u32)>> = HashMap::new();
        for (key, rows) in keys.runs() {
            let run = rows.filter(|row| row_times.is_valid(*row));
            let run = run.map(|row| (row_times.value(row), row as u32));
            match times.get_mut(key) {
                Some(times) => times.extend(run),
                None => {
                    memory.try_grow(key.len() + KEY_BYTES)?;
                    drop(times.insert(key.into(), run.collect()));
                }
            }
        }
        times.values_mut().for_each(|times| times.sort_unstable());
        Ok(Arc::new(Self { rows, times, _memory: memory }))
    }

    fn join(
        &self,
        left: &RecordBatch,
        compared: &Compared,
        schema: &SchemaRef,
    ) -> Result<RecordBatch> {
        let (keys, times) = keys_and_times(left, &compared.left)?;
        let tolerance = compared.tolerance.unwrap_or(u64::MAX);
        let mut matches = vec![None; left.num_rows()];
        for (key, rows) in keys.runs() {
            let Some(candidates) = self.times.get(key) else { continue };
            let mut cursor = 0;
            for row in rows.filter(|row| times.is_valid(*row)) {
                let time = times.value(row);
                matches[row] = nearest(candidates, time, compared.op, &mut cursor)
                    .filter(|(found, _)| found.abs_diff(time) <= tolerance)
                    .map(|(_, partner)| partner);
            }
        }
        let rows = UInt32Array::from(matches);
        let mut columns = left.columns().to_vec();
        for column in self.rows.columns() {
            columns.push(take(column, &rows, None)?);
        }
        Ok(RecordBatch::try_new(Arc::clone(schema), columns)?)
    }
}

/// Returns the time that is nearest to `time` on the side that `op` names, and its row.
/// The search begins at `cursor`, where the last one ended, because times mostly ascend.
fn nearest(
    times: &[(i64, u32)],
    time: i64,
    op: Operator,
    cursor: &mut usize,
) -> Option<(i64, u32)> {
    let passes_equal = matches!(op, Operator::GtEq | Operator::Lt);
    let is_before = |one: &(i64, u32)| one.0 < time || (passes_equal && one.0 == time);
    let is_ahead = times[..*cursor].last().is_none_or(is_before);
    let near = times[*cursor..].iter().take(STEPS_MAX).position(|one| !is_before(one));
    *cursor = match near {
        Some(steps) if is_ahead => *cursor + steps,
        _ => times.partition_point(is_before),
    };
    let looks_back = matches!(op, Operator::GtEq | Operator::Gt);
    times.get(cursor.checked_sub(usize::from(looks_back))?).copied()
}

/// The runs of rows with one key, without those in which a key is NULL: these equal none.
pub(crate) struct Keys {
    runs: Vec<Range<usize>>,
    /// The key of each run, as bytes that are equal where the keys are.
    bytes: Option<Rows>,
}

impl Keys {
    pub(crate) fn new(columns: &[ArrayRef], rows: usize) -> Result<Self> {
        if columns.is_empty() {
            return Ok(Self { runs: std::iter::once(0..rows).collect(), bytes: None });
        }
        let mut runs = partition(columns)?.ranges();
        runs.retain(|run| columns.iter().all(|column| column.is_valid(run.start)));
        let starts = UInt32Array::from_iter_values(runs.iter().map(|run| run.start as u32));
        let fields = columns.iter().map(|column| SortField::new(column.data_type().clone()));
        let keys = take_arrays(columns, &starts, None)?;
        Ok(Self { runs, bytes: Some(RowConverter::new(fields.collect())?.convert_columns(&keys)?) })
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = (&[u8], Range<usize>)> {
        let key = |at| self.bytes.as_ref().map_or(&[][..], |bytes| bytes.row(at).data());
        self.runs.iter().enumerate().map(move |(at, rows)| (key(at), rows.clone()))
    }
}

fn keys_and_times(batch: &RecordBatch, exprs: &PhysicalExprs) -> Result<(Keys, Int64Array)> {
    let columns = exprs.iter().map(|expr| expr.evaluate(batch)?.into_array(batch.num_rows()));
    let mut columns = columns.collect::<Result<Vec<_>>>()?;
    let times = columns.pop().ok_or_else(|| Error::internal("a time is compared"))?;
    let times = match times.data_type() {
        DataType::Timestamp(..) | DataType::Date32 => {
            cast(&cast(&times, &time_type())?, &DataType::Int64)?
        }
        whole if whole.is_integer() => cast(&times, &DataType::Int64)?,
        other => {
            let message = format!("ASOF JOIN by {}", values::types::pg_name(other));
            return Err(Error::unsupported(message).into());
        }
    };
    Ok((Keys::new(&columns, batch.num_rows())?, times.as_primitive::<Int64Type>().clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_time_lies_on_the_side_asked_for() {
        let times = [(10, 0), (20, 1), (20, 2), (30, 3)];
        for cursor in 0..=times.len() {
            let nearest = |time, op| nearest(&times, time, op, &mut { cursor }).map(|one| one.1);
            assert_eq!(nearest(20, Operator::GtEq), Some(2));
            assert_eq!(nearest(20, Operator::Gt), Some(0));
            assert_eq!(nearest(20, Operator::LtEq), Some(1));
            assert_eq!(nearest(20, Operator::Lt), Some(3));
            assert_eq!(nearest(9, Operator::GtEq), None);
            assert_eq!(nearest(31, Operator::LtEq), None);
        }
    }
}

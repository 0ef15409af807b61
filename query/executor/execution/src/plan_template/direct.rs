//! Runs a plan of filters, projections, calls and limits over one batch, without streams or tasks.
//!
//! `SELECT n + $2 FROM t WHERE id = $1 LIMIT 1` becomes the scan of `t` and three operations. They
//! are taken from the optimized plan, so they compute its own physical expressions.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::async_scalar_function::AsyncFuncExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::async_func::AsyncFuncExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use expressions::walk::Walk;
use values::error::Error;

use crate::plan_template::batch_step::BatchStep;
use crate::plan_template::slot_expression::{Call, SlotExpression};

/// A chain of operations above one source.
#[derive(Debug)]
pub struct DirectPlan {
    /// The operator below the chain; `None` for a query without FROM.
    pub source: Option<Arc<dyn ExecutionPlan>>,
    /// Whether it calls functions only on values of a fixed size, so that no row takes long.
    pub is_brief: bool,
    /// The topmost comes first.
    operations: Vec<Operation>,
    schema: SchemaRef,
    /// The input of a query without FROM.
    pub one_row: RecordBatch,
}

#[derive(Debug)]
enum Operation {
    Compute(BatchStep<SlotExpression>),
    Limit {
        skip: usize,
        fetch: usize,
    },
    /// Appends a column for each call of a user's function.
    Call {
        calls: Vec<Call>,
        schema: SchemaRef,
    },
}

impl DirectPlan {
    /// Takes the longest such chain from the top of a plan.
    pub fn new(plan: &Arc<dyn ExecutionPlan>, options: &Arc<ConfigOptions>) -> Result<Self> {
        let (mut node, mut operations, mut is_brief) = (plan, Vec::new(), true);
        while let [input] = node.children()[..] {
            let step = BatchStep::from_operator(node);
            if node.is::<AsyncFuncExec>() {
                let calls = calls_of(node, &input.schema(), options)?;
                operations.push(Operation::Call { calls, schema: node.schema() });
            } else if step.is_none() && !only_passes_rows(node) {
                break;
            }
            let skip = node.downcast_ref().map_or(0, GlobalLimitExec::skip);
            if skip > 0 || node.fetch().is_some() {
                operations
                    .push(Operation::Limit { skip, fetch: node.fetch().unwrap_or(usize::MAX) });
            }
            if let Some(step) = step {
                let step = step.map(|expr| SlotExpression::new(expr, &input.schema(), options))?;
                operations.push(Operation::Compute(step));
            }
            is_brief &= !may_take_long(node, &input.schema()).unwrap_or(true);
            node = input;
        }
        let is_one_row = node.is::<PlaceholderRowExec>() && node.schema().fields().is_empty();
        let source = (!is_one_row).then(|| Arc::clone(node));
        Ok(Self { source, is_brief, operations, schema: plan.schema(), one_row: one_row()? })
    }

    /// Computes a query of one value without FROM; `None` for any other.
    pub fn run_scalar(&self, values: &[ScalarValue]) -> Option<Result<ArrayRef>> {
        if self.source.is_some() || self.schema.fields().len() != 1 {
            return None;
        }
        if let [Operation::Compute(BatchStep::Project { columns, .. })] = &self.operations[..] {
            return Some(
                columns[0]
                    .evaluate(&self.one_row, values)
                    .and_then(|value| value.into_array_of_size(1)),
            );
        }
        let rows = self.run(self.one_row.clone(), values);
        rows.map(|mut rows| (rows.num_rows() == 1).then(|| rows.remove_column(0))).transpose()
    }

    /// Computes the result from all rows of the source, and the values of the slots.
    pub fn run(&self, rows: RecordBatch, values: &[ScalarValue]) -> Result<RecordBatch> {
        self.operations
            .iter()
            .rev()
            .try_fold(rows, |rows, operation| self.apply(operation, &rows, values))
    }

    /// Computes a query without FROM that calls users' functions. `options` name their statement.
    pub async fn run_with_calls(
        &self,
        values: &[ScalarValue],
        options: &Arc<ConfigOptions>,
    ) -> Result<RecordBatch> {
        let mut rows = self.one_row.clone();
        for operation in self.operations.iter().rev() {
            rows = match operation {
                Operation::Call { calls, schema } if rows.num_rows() > 0 => {
                    let mut columns = rows.columns().to_vec();
                    for call in calls {
                        columns.push(call.evaluate_async(&rows, values, options).await?);
                    }
                    RecordBatch::try_new(Arc::clone(schema), columns)?
                }
                other => self.apply(other, &rows, values)?,
            };
        }
        Ok(rows)
    }

    fn apply(
        &self,
        operation: &Operation,
        rows: &RecordBatch,
        values: &[ScalarValue],
    ) -> Result<RecordBatch> {
        match operation {
            _ if rows.num_rows() == 0 => Ok(RecordBatch::new_empty(Arc::clone(&self.schema))),
            Operation::Compute(step) => step.apply_by(rows, |expr| expr.evaluate(rows, values)),
            Operation::Limit { skip, fetch } => {
                let skip = rows.num_rows().min(*skip);
                Ok(rows.slice(skip, (rows.num_rows() - skip).min(*fetch)))
            }
            Operation::Call { .. } => Err(Error::internal("a call needs its statement").into()),
        }
    }
}

fn calls_of(
    node: &Arc<dyn ExecutionPlan>,
    input: &Schema,
    options: &Arc<ConfigOptions>,
) -> Result<Vec<Call>> {
    let mut calls = Vec::new();
    node.apply_expressions(&mut |expr| {
        let call = expr.downcast_ref::<AsyncFuncExpr>().and_then(|call| call.func.downcast_ref());
        let call = call.ok_or_else(|| Error::internal("an asynchronous call was expected"))?;
        calls.push(Call::new(call, input, options, 0)?);
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(calls)
}

/// Returns the row without columns over which constants are computed.
pub(super) fn one_row() -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(1));
    Ok(RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &options)?)
}

fn only_passes_rows(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.is::<CooperativeExec>()
        || node.is::<GlobalLimitExec>()
        || node.is::<LocalLimitExec>()
        || node.is::<CoalescePartitionsExec>()
        || node.is::<RepartitionExec>()
}

fn may_take_long(node: &Arc<dyn ExecutionPlan>, input: &Schema) -> Result<bool> {
    let has_any_size = |value: &Arc<dyn PhysicalExpr>| {
        !value.data_type(input).is_ok_and(|ty| ty.is_primitive() || ty == DataType::Boolean)
    };
    let is_costly = |expr: &Arc<dyn PhysicalExpr>| {
        let arguments = expr.downcast_ref().map_or(&[][..], ScalarFunctionExpr::args);
        Ok(!arguments.is_empty() && arguments.iter().chain([expr]).any(has_any_size))
    };
    let mut found = false;
    node.apply_expressions(&mut |expr| {
        found |= expr.exists(is_costly)?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

//! Runs a plan of filters, projections and limits over one batch, without streams or tasks.
//!
//! `SELECT n + $2 FROM t WHERE id = $1 LIMIT 1` becomes the scan of `t` and three operations. They
//! are taken from the optimized plan, so they compute its own physical expressions.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use expressions::walk::Walk;

use crate::plan_template::batch_step::BatchStep;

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
}

#[derive(Debug)]
enum Operation {
    Compute(BatchStep),
    Limit { skip: usize, fetch: usize },
}

impl DirectPlan {
    /// Takes the longest such chain from the top of a plan.
    pub fn new(plan: &Arc<dyn ExecutionPlan>) -> Self {
        let (mut node, mut operations, mut is_brief) = (plan, Vec::new(), true);
        while let [input] = node.children()[..] {
            let step = BatchStep::from_operator(node);
            if step.is_none() && !only_passes_rows(node) {
                break;
            }
            let skip = node.downcast_ref().map_or(0, GlobalLimitExec::skip);
            if skip > 0 || node.fetch().is_some() {
                operations
                    .push(Operation::Limit { skip, fetch: node.fetch().unwrap_or(usize::MAX) });
            }
            operations.extend(step.map(Operation::Compute));
            is_brief &= !may_take_long(node, &input.schema()).unwrap_or(true);
            node = input;
        }
        let is_one_row = node.is::<PlaceholderRowExec>() && node.schema().fields().is_empty();
        let source = (!is_one_row).then(|| Arc::clone(node));
        Self { source, is_brief, operations, schema: plan.schema() }
    }

    /// Computes the result from all rows of the source, and the values of the slots.
    pub fn run(&self, mut rows: RecordBatch, values: &[ScalarValue]) -> Result<RecordBatch> {
        for operation in self.operations.iter().rev() {
            rows = match operation {
                _ if rows.num_rows() == 0 => {
                    return Ok(RecordBatch::new_empty(Arc::clone(&self.schema)));
                }
                Operation::Compute(step) => step.fill(rows.schema_ref(), values)?.apply(&rows)?,
                Operation::Limit { skip, fetch } => {
                    let skip = rows.num_rows().min(*skip);
                    rows.slice(skip, (rows.num_rows() - skip).min(*fetch))
                }
            };
        }
        Ok(rows)
    }
}

/// Returns the row without columns over which constants are computed.
pub fn one_row() -> Result<RecordBatch> {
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

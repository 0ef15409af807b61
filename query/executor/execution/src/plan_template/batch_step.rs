//! The filters and projections of a cached plan, as functions from one batch to another.
//!
//! To take other expressions, DataFusion's operators analyze them again, and its filter allocates a
//! whole batch for each column. Both take longer than computing a few rows.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::cast::as_boolean_array;
use datafusion::common::tree_node::{TreeNodeIterator, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions,
};
use futures::{TryStreamExt, future};

use crate::plan_nodes::{only, recomputed};
use crate::plan_template::with_constants;

/// The work of an operator that keeps nothing between batches.
#[derive(Clone, Debug)]
pub(super) enum BatchStep<Expr = Arc<dyn PhysicalExpr>> {
    Filter { predicate: Expr, projection: Option<Arc<[usize]>> },
    Project { columns: Vec<Expr>, schema: SchemaRef },
}

/// Takes the place of an operator with slots, whose properties hold for all their values.
#[derive(Clone, Debug)]
pub(super) struct BatchStepExec {
    pub(super) input: Arc<dyn ExecutionPlan>,
    pub(super) step: BatchStep,
    pub(super) properties: Arc<PlanProperties>,
}

impl BatchStep {
    /// Returns the work of a projection, or of a filter without its limit.
    pub(super) fn from_operator(node: &Arc<dyn ExecutionPlan>) -> Option<Self> {
        if let Some(filter) = node.downcast_ref::<FilterExec>() {
            let predicate = Arc::clone(filter.predicate());
            return Some(Self::Filter { predicate, projection: filter.projection().clone() });
        }
        let columns = node.downcast_ref::<ProjectionExec>()?.expr().iter();
        let columns = columns.map(|column| Arc::clone(&column.expr)).collect();
        Some(Self::Project { columns, schema: node.schema() })
    }

    /// Returns the step with values in its slots.
    pub(super) fn fill(&self, input: &Schema, values: &[ScalarValue]) -> Result<Self> {
        self.map(|expr| with_constants(expr, input, values))
    }

    /// Returns the step with other expressions.
    pub(super) fn map<Expr>(
        &self,
        convert: impl Fn(&Arc<dyn PhysicalExpr>) -> Result<Expr>,
    ) -> Result<BatchStep<Expr>> {
        Ok(match self {
            Self::Filter { predicate, projection } => {
                BatchStep::Filter { predicate: convert(predicate)?, projection: projection.clone() }
            }
            Self::Project { columns, schema } => BatchStep::Project {
                columns: columns.iter().map(convert).collect::<Result<_>>()?,
                schema: Arc::clone(schema),
            },
        })
    }

    fn apply(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        self.apply_by(batch, |expr| expr.evaluate(batch))
    }
}

impl<Expr> BatchStep<Expr> {
    /// Does the step with a function that computes its expressions over the batch.
    pub(super) fn apply_by(
        &self,
        batch: &RecordBatch,
        compute: impl Fn(&Expr) -> Result<ColumnarValue>,
    ) -> Result<RecordBatch> {
        let evaluate = |expr: &Expr| compute(expr)?.into_array_of_size(batch.num_rows());
        Ok(match self {
            Self::Filter { predicate, projection } => {
                let passes = evaluate(predicate)?;
                let projected = projection.as_ref().map(|kept| batch.project(kept)).transpose()?;
                filter_record_batch(
                    projected.as_ref().unwrap_or(batch),
                    as_boolean_array(&passes)?,
                )?
            }
            Self::Project { columns, schema } => {
                let columns = columns.iter().map(evaluate).collect::<Result<_>>()?;
                let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
                RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?
            }
        })
    }
}

impl DisplayAs for BatchStepExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {:?}", self.name(), self.step)
    }
}

impl ExecutionPlan for BatchStepExec {
    fn name(&self) -> &'static str {
        "BatchStepExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        match &self.step {
            BatchStep::Filter { predicate, .. } => visit(predicate),
            BatchStep::Project { columns, .. } => columns.iter().apply_until_stop(visit),
        }
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
        _: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { input: only(children)?, ..Self::clone(&self) }))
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
        let (rows, step) = (self.input.execute(partition, context)?, self.step.clone());
        let rows = rows.and_then(move |batch| future::ready(step.apply(&batch)));
        let rows = rows.try_filter(|batch| future::ready(batch.num_rows() > 0));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

//! The filter of a kept plan that reads few rows.
//!
//! To take another condition, DataFusion's filter analyzes it anew, and then allocates a whole batch for each column.
//! Both take longer than to test a few rows.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::common::cast::as_boolean_array;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions,
};
use futures::{TryStreamExt, future};

use crate::plan_nodes::{only, recomputed};

/// Filters each batch by itself.
#[derive(Clone, Debug)]
pub(super) struct FewRowsFilterExec {
    input: Arc<dyn ExecutionPlan>,
    predicate: Arc<dyn PhysicalExpr>,
    projection: Option<Arc<[usize]>>,
    properties: Arc<PlanProperties>,
}

impl FewRowsFilterExec {
    /// Takes the place of a filter with slots and without a limit. Its properties hold for all constants.
    pub(super) fn new(
        kept: &FilterExec,
        input: Arc<dyn ExecutionPlan>,
        predicate: Arc<dyn PhysicalExpr>,
    ) -> Self {
        let (projection, properties) = (kept.projection().clone(), Arc::clone(kept.properties()));
        Self { input, predicate, projection, properties }
    }

    fn passing(&self, mut batch: RecordBatch) -> Result<Option<RecordBatch>> {
        let passes = self.predicate.evaluate(&batch)?.into_array(batch.num_rows())?;
        if let Some(kept) = &self.projection {
            batch = batch.project(kept)?;
        }
        let batch = filter_record_batch(&batch, as_boolean_array(&passes)?)?;
        Ok(Some(batch).filter(|batch| batch.num_rows() > 0))
    }
}

impl DisplayAs for FewRowsFilterExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name(), self.predicate)
    }
}

impl ExecutionPlan for FewRowsFilterExec {
    fn name(&self) -> &'static str {
        "FewRowsFilterExec"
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
        visit(&self.predicate)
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
        let (rows, filter) = (self.input.execute(partition, context)?, self.clone());
        let rows = rows.try_filter_map(move |batch| future::ready(filter.passing(batch)));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

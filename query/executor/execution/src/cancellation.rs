//! Where the operators of a query look at its token, and give way to other tasks.
//!
//! Our scans do so by themselves. DataFusion's sources do it here, after each batch. So do joins, which
//! may take hours between two reads of a source, and their filters before each batch of pairs.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::task::{Poll, ready};

use datafusion::arrow::datatypes::{DataType, FieldRef, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::datasource::source::DataSourceExec;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::memory::LazyMemoryExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr, PlanProperties,
    ReplaceChildrenOptions,
};
use expressions::walk::Walk;
use futures::{StreamExt, stream};
use values::token;

use crate::apply::exec::ApplyExec;
use crate::asof_join::exec::AsOfJoinExec;
use crate::loop_join::LoopJoinExec;
use crate::plan_nodes::{only, recomputed};
use crate::range_join::RangeJoinExec;
use crate::scan::slices::in_slices;
use crate::stages::has_stages;

/// Makes a plan one that stops soon after the statement that runs it.
///
/// # Errors
/// None that a plan which was made has not shown before.
pub fn interruptible(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    // Other nodes know only DataFusion's operator, which gives way but knows no token.
    let is_sent = has_stages(&plan)?;
    let giving_way = |plan| -> Transformed<Arc<dyn ExecutionPlan>> {
        match is_sent {
            true => Transformed::yes(Arc::new(CooperativeExec::new(plan))),
            false => Transformed::yes(Arc::new(CheckedExec(plan))),
        }
    };
    let wrap = |plan: Arc<dyn ExecutionPlan>| {
        if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
            let join = join.builder().with_filter(join.filter().map(cancellable)).build_exec()?;
            return Ok(giving_way(join));
        }
        let expands = plan.is::<CrossJoinExec>()
            || plan.is::<SortMergeJoinExec>()
            || plan.is::<LoopJoinExec>()
            || plan.is::<ApplyExec>()
            || plan.is::<AsOfJoinExec>()
            || plan.is::<RangeJoinExec>()
            || plan.is::<RecursiveQueryExec>()
            || plan.is::<UnnestExec>();
        let is_source = !is_sent && (plan.is::<LazyMemoryExec>() || plan.is::<DataSourceExec>());
        Ok(if expands || is_source { giving_way(plan) } else { Transformed::no(plan) })
    };
    plan.transform_up(wrap).data()
}

/// Fails instead of giving a batch, or the end, that was computed after the statement was stopped.
/// Code such as `TRY_CAST` takes any error for a NULL, so that result may be wrong.
pub fn unless_stopped(mut rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let schema = rows.schema();
    let mut has_failed = false;
    let checked = stream::poll_fn(move |context| {
        if has_failed {
            return Poll::Ready(None);
        }
        let next = ready!(rows.poll_next_unpin(context));
        Poll::Ready(match token::check() {
            Ok(()) => next,
            Err(reason) => {
                has_failed = true;
                Some(Err(reason.into()))
            }
        })
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, checked))
}

/// Returns the filter of a join as one that fails once the statement has to stop.
pub(crate) fn cancellable(filter: &JoinFilter) -> JoinFilter {
    let expression = Arc::new(CancellableFilter { inner: Arc::clone(filter.expression()) });
    JoinFilter::new(expression, filter.column_indices().to_vec(), Arc::clone(filter.schema()))
}

/// Passes on the batches of its input in time slices, until the statement has to stop.
#[derive(Debug)]
pub(crate) struct CheckedExec(Arc<dyn ExecutionPlan>);

impl DisplayAs for CheckedExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for CheckedExec {
    /// EXPLAIN ANALYZE shows it as the operator whose place it takes.
    fn name(&self) -> &'static str {
        "CooperativeExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.0]
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
        _: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self(only(children)?)))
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
        let input = self.0.execute(partition, context)?;
        let schema = input.schema();
        let checked = in_slices(input).map(|batch| {
            token::check()?;
            batch
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, checked)))
    }
}

/// An expression that fails once the statement has to stop.
#[derive(Debug)]
struct CancellableFilter {
    inner: Arc<dyn PhysicalExpr>,
}

impl PartialEq for CancellableFilter {
    fn eq(&self, other: &Self) -> bool {
        self.inner.eq(&other.inner)
    }
}

impl Eq for CancellableFilter {}

impl Hash for CancellableFilter {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.inner.hash(state);
    }
}

impl fmt::Display for CancellableFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl PhysicalExpr for CancellableFilter {
    fn data_type(&self, input: &Schema) -> Result<DataType> {
        self.inner.data_type(input)
    }

    fn nullable(&self, input: &Schema) -> Result<bool> {
        self.inner.nullable(input)
    }

    fn return_field(&self, input: &Schema) -> Result<FieldRef> {
        self.inner.return_field(input)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        token::check()?;
        self.inner.evaluate(batch)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.inner]
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn PhysicalExpr>>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(Self { inner: only(children)? }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt_sql(f)
    }
}

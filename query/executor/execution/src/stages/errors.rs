//! Errors of stages on their way to the client's node.
//!
//! datafusion-distributed sends only the message of an error of ours. So a stage puts the SQLSTATE
//! and the hint into a context around it, which older releases ignore. The same operator runs the
//! stage with its token, so that a stop becomes such an error.
// FORMAT: docs/formats/rpc.md, v1

use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions,
};
use datafusion_distributed::{WorkerPlanRewriteEvent, WorkerPlanRewriteEventResponse};
use futures::{StreamExt, TryStreamExt, stream};
use model::sqlstate;
use values::error::Error;
use values::token::{self, StatementToken};

use crate::cancellation::unless_stopped;
use crate::plan_nodes::{only, recomputed};

const PREFIX: &str = "SQLSTATE ";

/// Makes the plan of a stage send the codes of its errors.
pub(super) fn send_codes(
    event: WorkerPlanRewriteEvent<'_>,
) -> Result<WorkerPlanRewriteEventResponse> {
    let token = token::current().unwrap_or_default();
    // The library replaces a repartition at the root, so that must stay there.
    let plan: Arc<dyn ExecutionPlan> = match event.plan.downcast_ref::<RepartitionExec>() {
        Some(root) => {
            let input = Arc::new(ErrorCodesExec(Arc::clone(root.input()), token));
            event.plan.replace_children(vec![input], recomputed())?
        }
        None => Arc::new(ErrorCodesExec(event.plan, token)),
    };
    Ok(WorkerPlanRewriteEventResponse::new(plan))
}

fn with_code(error: DataFusionError) -> DataFusionError {
    let DataFusionError::External(cause) = error.find_root() else { return error };
    let Some(own) = cause.downcast_ref::<Error>() else { return error };
    let context = format!("{PREFIX}{} {}", own.sqlstate, own.hint.as_deref().unwrap_or_default());
    DataFusionError::from(own.clone()).context(context)
}

/// Returns the error that a stage has sent with its code.
pub(super) fn received(error: &DataFusionError) -> Option<Error> {
    let (context, inner) = match error {
        DataFusionError::Shared(inner) => return received(inner),
        DataFusionError::Context(context, inner) => (context, inner.as_ref()),
        _ => return None,
    };
    let (Some(sent), DataFusionError::External(cause)) = (context.strip_prefix(PREFIX), inner)
    else {
        return received(inner);
    };
    let (code, hint) = sent.split_once(' ')?;
    let error = Error::new(sqlstate::interned(code)?, cause.to_string());
    Some(if hint.is_empty() { error } else { error.hint(hint) })
}

#[derive(Debug)]
struct ErrorCodesExec(Arc<dyn ExecutionPlan>, Arc<StatementToken>);

impl DisplayAs for ErrorCodesExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for ErrorCodesExec {
    fn name(&self) -> &'static str {
        "ErrorCodesExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.0]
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
        Ok(Arc::new(Self(only(children)?, Arc::clone(&self.1))))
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
        let token = Arc::clone(&self.1);
        let rows = unless_stopped(token.enter(|| self.0.execute(partition, context))?);
        let schema = rows.schema();
        let rows = stream::unfold((rows, token), |(mut rows, token)| async move {
            let batch = token.scope(rows.next()).await?;
            Some((batch, (rows, token)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows.fuse().map_err(with_code))))
    }
}

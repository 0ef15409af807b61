//! The node that notes the keys of a build side as its rows pass. It has one partition.

use std::fmt;
use std::sync::Arc;
use std::task::{Poll, ready};

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use execution::plan_nodes::only;
use futures::{StreamExt, stream};

use crate::read::build_keys::{BuildKeys, KeySet, Plan};

/// A build side with more rows narrows nothing.
const KEYS_MAX: usize = 1 << 17;

#[derive(Debug)]
pub(super) struct BuildKeysExec {
    pub(super) input: Plan,
    /// The column of the input, and where its keys go.
    pub(super) target: BuildKeys,
}

impl DisplayAs for BuildKeysExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: key={}", self.name(), self.schema().field(self.target.column).name())
    }
}

impl ExecutionPlan for BuildKeysExec {
    fn name(&self) -> &'static str {
        "BuildKeysExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self { input: only(children)?, target: self.target.clone() }))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let (mut rows, target) = (self.input.execute(partition, context)?, self.target.clone());
        let data_type = self.schema().field(target.column).data_type().clone();
        let (mut seen, mut row_count) = (Some(Vec::new()), 0);
        let rows = stream::poll_fn(move |context| {
            let next = ready!(rows.poll_next_unpin(context));
            match (&next, seen.take()) {
                (None, Some(keys)) => {
                    let keys = KeySet::new(&data_type, &keys)?;
                    target.keys.get_or_init(|| keys);
                }
                (Some(Ok(batch)), Some(mut keys)) if row_count + batch.num_rows() <= KEYS_MAX => {
                    row_count += batch.num_rows();
                    keys.push(Arc::clone(batch.column(target.column)));
                    seen = Some(keys);
                }
                _ => {}
            }
            Poll::Ready(next)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

//! The node that drops the rows whose key a build side lacks.
//!
//! Invariant: below an aggregation it drops all rows of a group or none. A part of a group could
//! fail an expression above it, as a divisor of zero does.

use std::fmt;
use std::future::ready;
use std::sync::{Arc, OnceLock};

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use execution::plan_nodes::only;
use futures::{StreamExt, TryStreamExt};

use crate::read::build_keys::{BuildKeys, Plan};

/// After a batch that mostly has partners, so many pass untested.
const UNTESTED_BATCHES: usize = 7;

#[derive(Clone, Debug)]
pub(super) struct ProbeKeysExec {
    input: Plan,
    keys: BuildKeys,
    /// Below an aggregation: whether the keys were complete at the first batch of any partition.
    drops_groups: Option<Arc<OnceLock<bool>>>,
    metrics: ExecutionPlanMetricsSet,
}

impl ProbeKeysExec {
    pub(super) fn of_rows(input: Plan, keys: BuildKeys) -> Self {
        Self { input, keys, drops_groups: None, metrics: ExecutionPlanMetricsSet::new() }
    }

    pub(super) fn of_groups(input: Plan, keys: BuildKeys) -> Self {
        Self { drops_groups: Some(Arc::default()), ..Self::of_rows(input, keys) }
    }
}

impl DisplayAs for ProbeKeysExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: key={}", self.name(), self.schema().field(self.keys.column).name())
    }
}

impl ExecutionPlan for ProbeKeysExec {
    fn name(&self) -> &'static str {
        "ProbeKeysExec"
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
        Ok(Arc::new(Self { input: only(children)?, ..Self::clone(&self) }))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let (keys, drops_groups) = (self.keys.clone(), self.drops_groups.clone());
        let output_rows = MetricBuilder::new(&self.metrics).output_rows(partition);
        let mut untested = 0..0;
        let rows = self.input.execute(partition, context)?.map(move |rows| {
            let mut rows = rows?;
            let count = rows.num_rows();
            if let Some(drops_groups) = &drops_groups {
                if *drops_groups.get_or_init(|| keys.keys.get().is_some()) {
                    rows = keys.filter_to(rows, count)?;
                }
            } else if count > 0 && untested.next().is_none() {
                rows = keys.filter(rows)?;
                untested = 0..if rows.num_rows() == count { UNTESTED_BATCHES } else { 0 };
            }
            output_rows.add(rows.num_rows());
            Ok(rows)
        });
        let rows = rows.try_filter(|rows| ready(rows.num_rows() > 0));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

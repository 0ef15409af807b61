//! A rule: a recursive UNION that has the column [`ROW_KEY`] tells its rows apart by that column alone.
//!
//! DataFusion compares the bytes of all columns, so one day would differ from 24 hours, and 1.0 from 1.00.

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{AsArray, BooleanArray, RecordBatch};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr, PlanProperties,
};
use expressions::functions::keys::ROW_KEY;
use expressions::walk::Walk;
use futures::StreamExt;
use parking_lot::Mutex;
use values::error::Error;

use crate::plan_nodes::only;

type Plan = Arc<dyn ExecutionPlan>;

/// What the set and the allocator take for a key, beside its bytes.
const ENTRY_BYTES: usize = 48;

/// Makes it a UNION ALL whose terms drop the rows with a key that either has given.
pub fn deduplicate(plan: Plan, _: &ConfigOptions) -> Result<Plan> {
    let rewrite = |node: Plan| {
        let Some(query) = node.downcast_ref::<RecursiveQueryExec>().filter(|query| is_keyed(query))
        else {
            return Ok(Transformed::no(node));
        };
        let seen = Arc::default();
        let start = NewRowsExec {
            input: Arc::clone(query.static_term()),
            seen: Arc::clone(&seen),
            is_start: true,
        };
        let step = NewRowsExec { input: Arc::clone(query.recursive_term()), seen, is_start: false };
        let (name, is_distinct) = (query.name().to_owned(), false);
        let all = RecursiveQueryExec::try_new(
            name,
            node.schema(),
            Arc::new(start),
            Arc::new(step),
            is_distinct,
        )?;
        Ok(Transformed::yes(Arc::new(all) as Plan))
    };
    plan.transform_up(rewrite).data()
}

fn is_keyed(query: &RecursiveQueryExec) -> bool {
    query.is_distinct()
        && query
            .schema()
            .fields()
            .last()
            .is_some_and(|last| last.name() == ROW_KEY && *last.data_type() == DataType::Binary)
}

/// The keys of one run of a recursive query.
#[derive(Debug)]
struct SeenKeys {
    keys: HashSet<Box<[u8]>>,
    memory: MemoryReservation,
}

impl SeenKeys {
    fn new_rows(&mut self, rows: &RecordBatch) -> Result<RecordBatch> {
        let (keys, mut bytes) = (rows.column(rows.num_columns() - 1).as_binary::<i32>(), 0);
        let is_new = BooleanArray::from_unary(keys, |key| {
            let is_new = !self.keys.contains(key);
            if is_new {
                self.keys.insert(key.into());
                bytes += key.len() + ENTRY_BYTES;
            }
            is_new
        });
        self.memory.try_grow(bytes)?;
        Ok(filter_record_batch(rows, &is_new)?)
    }
}

/// Passes the rows of a term whose keys are new. It has one partition.
#[derive(Clone, Debug)]
struct NewRowsExec {
    input: Plan,
    seen: Arc<Mutex<Option<SeenKeys>>>,
    /// Whether it is the term that begins a run.
    is_start: bool,
}

impl DisplayAs for NewRowsExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for NewRowsExec {
    fn name(&self) -> &'static str {
        "NewRowsExec"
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

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        if self.is_start {
            let memory = MemoryConsumer::new(self.name()).register(context.memory_pool());
            *self.seen.lock() = Some(SeenKeys { keys: HashSet::new(), memory });
        }
        let seen = Arc::clone(&self.seen);
        let rows = self.input.execute(partition, context)?.map(move |rows| {
            seen.lock()
                .as_mut()
                .ok_or_else(|| Error::internal("a step ran before its start"))?
                .new_rows(&rows?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

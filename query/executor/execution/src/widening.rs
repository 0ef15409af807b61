//! A rule and its node: a query for the first rows of an order runs over the first rows of its scan,
//! and over more only while those give too few.
//!
//! That serves `ORDER BY … LIMIT`, `min` and `max` where the scan cannot count for itself, because a
//! filter, a join or a grouping above it drops or merges rows. The query runs over each *step* of the
//! scan, at last over all its rows. A step tells which results are final. Each attempt reads the
//! other sides of joins again, so those must be small.
//!
//! A scan that streams in order would not stop early: filters and joins fill whole batches, and a
//! hash join reads one side to its end.

mod goal;

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
    ReplaceChildrenOptions, collect,
};
use expressions::walk::Walk;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};

use self::goal::SteppedQuery;
use crate::plan_nodes::{only, recomputed};
use crate::stages::has_stages;

pub use goal::Goal;

type Plan = Arc<dyn ExecutionPlan>;

/// Each step has so many times the rows of the one before, so those that fail add a seventh to the last.
pub const GROWTH: usize = 8;

/// A scan that can yield its rows up to growing bounds of an order.
pub trait SteppedScan: Sync {
    /// Returns about how many rows it has.
    fn row_estimate(&self) -> Option<usize>;

    /// Returns whether it may be on the other side of a join, and so be read in each attempt.
    fn can_run_again(&self) -> bool;

    /// Returns whether it has steps for a goal, and they may spare much.
    fn has_steps(&self, goal: &Goal) -> bool;

    /// Returns a step by its number from 0; `None` if all rows had better be read.
    fn step<'a>(&'a self, goal: &'a Goal, number: usize) -> BoxFuture<'a, Result<Option<Step>>>;

    /// Returns what EXPLAIN adds to the name of the node.
    fn explain_steps(&self, _goal: &Goal) -> String {
        String::new()
    }
}

/// A part of the rows of a scan.
pub struct Step {
    /// Has the properties of the whole scan.
    pub scan: Plan,
    /// One for each order of the goal, or none if the step has all rows that are needed.
    pub bounds: Vec<StepBound>,
}

/// Takes the keys of some results, and counts those that no row beyond the step can change or precede.
pub type StepBound = Box<dyn Fn(&[ArrayRef]) -> Result<usize> + Send + Sync>;

/// Returns a node, if it is a scan of one kind.
pub type ScanKind = fn(&Plan) -> Option<&dyn SteppedScan>;

/// The [`ScanKind`] of a type.
pub fn scan_kind<T: ExecutionPlan + SteppedScan>(node: &Plan) -> Option<&dyn SteppedScan> {
    Some(node.downcast_ref::<T>()?)
}

/// Puts `WideningExec` above the first rows of an order of one scan.
pub fn widen_scans(plan: Plan, kinds: &'static [ScanKind]) -> Result<Plan> {
    let rewrite = |input: Plan| {
        if !SteppedQuery::find(&input, kinds).is_some_and(|query| query.has_small_partners(kinds)) {
            return Ok(Transformed::no(input));
        }
        let node: Plan = Arc::new(WideningExec { input, kinds, attempts: Attempts::OfInput });
        Ok(Transformed::new(node, true, TreeNodeRecursion::Jump))
    };
    plan.transform_down(rewrite).data()
}

/// Returns whether a node is the one that this rule adds. It knows the nodes below it by their types.
pub fn is_widening(node: &Plan) -> bool {
    node.is::<WideningExec>()
}

/// Returns whether running a plan twice could be noticed.
fn is_volatile(plan: &Plan) -> Result<bool> {
    plan.exists(|node| {
        let found = node.apply_expressions(&mut |expr| {
            Ok(match expr.exists(|expr| Ok(expr.is_volatile_node()))? {
                true => TreeNodeRecursion::Stop,
                false => TreeNodeRecursion::Continue,
            })
        })?;
        Ok(found == TreeNodeRecursion::Stop)
    })
}

/// Runs its input over a step of its scan, where that gives the same rows.
#[derive(Clone, Debug)]
pub(crate) struct WideningExec {
    input: Plan,
    kinds: &'static [ScanKind],
    attempts: Attempts,
}

#[derive(Clone, Debug)]
enum Attempts {
    OfInput,
    /// Of the input before it was cut into stages, which can run only once.
    OfUncut(Plan),
    /// One has given these rows.
    Done(Vec<RecordBatch>),
}

/// Makes the attempts above stages, and takes out the stages that are then needless, before any is sent.
pub(crate) fn attempt_early(plan: Plan, context: &Arc<TaskContext>) -> BoxFuture<'_, Result<Plan>> {
    Box::pin(async move {
        let mut answered = Vec::new();
        plan.apply(|node| {
            if let Some(WideningExec { attempts: Attempts::OfUncut(uncut), kinds, .. }) =
                node.downcast_ref()
            {
                answered.push((Arc::clone(uncut), *kinds, None));
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        for (uncut, kinds, rows) in &mut answered {
            *rows = within_a_step(uncut, kinds, context).await.ok().flatten();
        }
        let mut answered = answered.into_iter();
        let replace = |node: Plan| {
            let Some(WideningExec { input, attempts: Attempts::OfUncut(_), .. }) =
                node.downcast_ref()
            else {
                return Ok(Transformed::no(node));
            };
            Ok(Transformed::yes(match answered.next() {
                Some((input, kinds, Some(rows))) => {
                    Arc::new(WideningExec { input, kinds, attempts: Attempts::Done(rows) })
                }
                _ => Arc::clone(input),
            }))
        };
        plan.transform_down(replace).data()
    })
}

/// Returns the rows of a plan, if a step of its scan is enough for them.
async fn within_a_step(
    plan: &Plan,
    kinds: &[ScanKind],
    context: &Arc<TaskContext>,
) -> Result<Option<Vec<RecordBatch>>> {
    // Other rules may have changed the input since, and a cached plan has other scans.
    let Some(query) = SteppedQuery::find(plan, kinds) else { return Ok(None) };
    if is_volatile(plan)? {
        return Ok(None);
    }
    let mut number = 0;
    while let Some(Step { scan, bounds }) = query.scan.step(&query.goal, number).await? {
        let attempt = with_scan(plan, Some(&query.path), &scan)?;
        let batches = collect(attempt, Arc::clone(context)).await?;
        let mut is_final = true;
        for (keys, count_final) in query.result_keys.iter().zip(&bounds) {
            let rows = concat_batches(&plan.schema(), &batches)?;
            let keys = keys.iter().map(|key| key.evaluate(&rows)?.into_array(rows.num_rows()));
            is_final &= count_final(&keys.collect::<Result<Vec<_>>>()?)? == query.goal.count;
        }
        if is_final {
            return Ok(Some(batches));
        }
        number += 1;
    }
    Ok(None)
}

/// Returns a plan that can run again, with another scan at the end of a path.
fn with_scan(node: &Plan, path: Option<&[usize]>, scan: &Plan) -> Result<Plan> {
    if path.is_some_and(<[usize]>::is_empty) {
        return Ok(Arc::clone(scan));
    }
    let inputs = node.children().into_iter().enumerate().map(|(side, input)| {
        with_scan(input, path.and_then(|path| path.strip_prefix(&[side])), scan)
    });
    let kept = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep);
    Arc::clone(node).replace_children(inputs.collect::<Result<_>>()?, kept)?.reset_state()
}

impl DisplayAs for WideningExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let query = SteppedQuery::find(&self.input, self.kinds);
        let steps = query.map(|query| query.scan.explain_steps(&query.goal));
        write!(f, "{}{}", self.name(), steps.unwrap_or_default())
    }
}

impl ExecutionPlan for WideningExec {
    fn name(&self) -> &'static str {
        "WideningExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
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
        children: Vec<Plan>,
        _: ReplaceChildrenOptions,
    ) -> Result<Plan> {
        let input = only(children)?;
        let attempts = match &self.attempts {
            Attempts::OfInput if has_stages(&input)? => Attempts::OfUncut(Arc::clone(&self.input)),
            other => other.clone(),
        };
        Ok(Arc::new(Self { input, kinds: self.kinds, attempts }))
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        self.replace_children(children, recomputed())
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let Self { input: plan, kinds, attempts } = self.clone();
        let rows = async move {
            let rows = match attempts {
                Attempts::OfInput => within_a_step(&plan, kinds, &context).await,
                Attempts::OfUncut(_) => Ok(None),
                Attempts::Done(rows) => Ok(Some(rows)),
            };
            match rows {
                Ok(Some(batches)) => Ok(stream::iter(batches).map(Ok).boxed()),
                // An incomplete group may have caused the error. Any other comes again.
                Ok(None) | Err(_) => plan.execute(partition, context).map(StreamExt::boxed),
            }
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream::once(rows).try_flatten())))
    }
}

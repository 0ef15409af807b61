//! A rule and its node: `ORDER BY time DESC LIMIT n` reads the newest rows first, and older ones only where those are too few.
//!
//! The query runs over a short range at the end of the table's times, then over wider ones, at last over all. The key may be
//! a window of time: a window never starts after its rows, so every group that starts within the range is complete.
//! The rows may pass joins with tables that are in memory, which each attempt joins again.
//! Where all rows of many series reach the sort, storage also drops those that cannot be among the first.

use std::fmt;
use std::sync::Arc;

use cluster::TopTimes;
use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::{DataType, TimestampNanosecondType};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{JoinSide, JoinType, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{LexOrdering, PhysicalExpr};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::joins::utils::build_join_schema;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
    ReplaceChildrenOptions, collect,
};
use expressions::functions::stored::to_stored;
use expressions::time_operations::time_of_window;
use expressions::walk::Walk;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use model::TimeRange;
use model::schema::time_type;

use crate::cancellation::CheckedExec;
use crate::plan_nodes::{index_of, only, passes_all_rows, recomputed};
use crate::plan_template::filled;
use crate::rules::false_orders::AnyOrderExec;
use crate::run_aggregate::StretchAggregateExec;
use crate::scan::TskvScanExec;
use crate::stages::has_stages;

/// The first range is meant to hold this many rows of each series, if they are aggregated, and of all of them.
const FIRST_ROWS_OF_SERIES: usize = 64;
const FIRST_ROWS_MIN: usize = 4_096;
/// Each range is this many times as long as the one before. None is longer than this part of all times, so the attempts
/// together read at most a seventh of an evenly filled table in vain.
const GROWTH: u64 = 8;
/// The highest limit: the rows of an attempt are held until it is known to be complete.
const FETCH_MAX: usize = 10_000;
/// The most rows that an attempt fetches from other nodes. More are left to the stages of the input.
const ROWS_ELSEWHERE_MAX: usize = 1 << 17;

type IsInMemory = fn(&Arc<dyn ExecutionPlan>) -> bool;

/// Puts `WideningExec` above the first rows of an order by time. `is_in_memory` tells the leaves that have few
/// rows, and give them again for each run.
pub fn widen_scans(
    plan: Arc<dyn ExecutionPlan>,
    is_in_memory: IsInMemory,
) -> Result<Arc<dyn ExecutionPlan>> {
    let rewrite = |node: Arc<dyn ExecutionPlan>| {
        let is_worth = |first: FirstByTime<'_>| {
            !first.scan.is_small() && first.partners.iter().all(|side| is_cheap(side, is_in_memory))
        };
        Ok(match FirstByTime::of(&node).is_some_and(is_worth) {
            true => Transformed::new(
                Arc::new(WideningExec { input: node, attempts: Attempts::OfInput }) as _,
                true,
                TreeNodeRecursion::Jump,
            ),
            false => Transformed::no(node),
        })
    };
    plan.transform_down(rewrite).data()
}

/// Returns whether a node is the one that this rule adds. It knows the nodes below it by their types.
pub fn is_widening(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.is::<WideningExec>()
}

/// Returns whether a side of a join can run again at little cost.
fn is_cheap(node: &Arc<dyn ExecutionPlan>, is_in_memory: IsInMemory) -> bool {
    let is_plain = passes_all_rows(node)
        || node.is::<FilterExec>()
        || node.is::<ProjectionExec>()
        || node.is::<AnyOrderExec>()
        || node.is::<HashJoinExec>();
    let mut inputs = node.children().into_iter();
    is_in_memory(node) || (is_plain && inputs.all(|input| is_cheap(input, is_in_memory)))
}

/// The first rows of an order that begins with the time of one scan, or with a window of it.
struct FirstByTime<'a> {
    scan: &'a TskvScanExec,
    fetch: usize,
    /// The column of the result that is the first key.
    key: usize,
    descending: bool,
    has_groups: bool,
    /// The rows that are needed of the scan, if their times alone tell.
    top_times: Option<TopTimes>,
    /// The other sides of the joins that its rows pass.
    partners: Vec<&'a Arc<dyn ExecutionPlan>>,
}

impl<'a> FirstByTime<'a> {
    fn of(top: &'a Arc<dyn ExecutionPlan>) -> Option<Self> {
        let fetch = top.fetch().filter(|fetch| (1..=FETCH_MAX).contains(fetch))?;
        let first = order_of(top)?.first();
        let (key, descending) = (index_of(&first.expr)?, first.options.descending);
        if top.output_partitioning().partition_count() != 1 {
            return None;
        }
        let (mut node, mut at, mut has_groups) = (top, key, false);
        let (mut sorts_all_rows, mut with_ties, mut partners) = (true, false, Vec::new());
        loop {
            if let Some(scan) = node.downcast_ref::<TskvScanExec>() {
                let top_times = (sorts_all_rows && !has_groups && scan.has_many_series())
                    .then_some(TopTimes { count: fetch, descending, with_ties });
                return scan.is_time(at).then_some(Self {
                    scan,
                    fetch,
                    key,
                    descending,
                    has_groups,
                    top_times,
                    partners,
                });
            }
            if let Some(join) = node.downcast_ref::<HashJoinExec>() {
                let (side, column) = column_of_side(join, at)?;
                let sides = [join.left(), join.right()];
                partners.push(sides[1 - side]);
                (node, at, sorts_all_rows) = (sides[side], column, false);
                continue;
            }
            has_groups |= node.is::<AggregateExec>() || node.is::<StretchAggregateExec>();
            let projection = node.downcast_ref::<ProjectionExec>();
            let is_window = projection.is_some_and(|one| index_of(&one.expr()[at].expr).is_none());
            sorts_all_rows &= !is_window && !node.is::<FilterExec>();
            with_ties |= order_of(node).is_some_and(|order| order.len() > 1);
            at = key_below(node, at, descending)?;
            node = node.children().pop()?;
        }
    }

    /// Returns the ranges to try before all rows are read.
    fn ranges(&self) -> Vec<TimeRange> {
        let of_series = if self.has_groups {
            FIRST_ROWS_OF_SERIES
        } else {
            usize::from(self.top_times.is_none())
        };
        let wanted = (self.scan.series() * of_series).max(FIRST_ROWS_MIN);
        let parts = (self.scan.rows_expected() / wanted.max(2 * self.fetch)) as u64;
        let Some(all) = (parts >= GROWTH).then(|| self.scan.times_held()).flatten() else {
            return Vec::new();
        };
        let parts = std::iter::successors(Some(parts), |parts| Some(parts / GROWTH));
        let range = |parts: u64| {
            let length = all.min.abs_diff(all.max) / parts;
            match self.descending {
                true => TimeRange { min: all.max.saturating_sub_unsigned(length), ..all },
                false => TimeRange { max: all.min.saturating_add_unsigned(length), ..all },
            }
        };
        parts.take_while(|parts| *parts >= GROWTH).map(range).collect()
    }
}

fn order_of(node: &Arc<dyn ExecutionPlan>) -> Option<&LexOrdering> {
    let merge =
        || node.downcast_ref::<SortPreservingMergeExec>().map(SortPreservingMergeExec::expr);
    node.downcast_ref::<SortExec>().map(SortExec::expr).or_else(merge)
}

/// Returns the side of a join that its column `at` comes from, and the column there. `None` unless
/// leaving out rows of that side only leaves out their own results.
fn column_of_side(join: &HashJoinExec, at: usize) -> Option<(usize, usize)> {
    use JoinType::{Inner, Left, LeftAnti, LeftSemi, Right, RightAnti, RightSemi};
    if join.fetch().is_some() || join.null_aware {
        return None;
    }
    let at = join.projection.as_ref().map_or(Some(at), |kept| kept.get(at).copied())?;
    let (_, columns) =
        build_join_schema(&join.left.schema(), &join.right.schema(), &join.join_type);
    let column = columns.get(at)?;
    match (join.join_type, column.side) {
        (Inner | Left | LeftSemi | LeftAnti, JoinSide::Left) => Some((0, column.index)),
        (Inner | Right | RightSemi | RightAnti, JoinSide::Right) => Some((1, column.index)),
        _ => None,
    }
}

/// Returns the column of a node's input that its column `at` comes from. `None` where rows beyond a range could change what
/// the node makes of those within.
fn key_below(node: &Arc<dyn ExecutionPlan>, at: usize, descending: bool) -> Option<usize> {
    // The first rows of an ascending order could be of a window that goes on beyond the range.
    let column = |expr| index_of(time_of_window(expr).filter(|_| descending).unwrap_or(expr));
    let stretches = node.downcast_ref::<StretchAggregateExec>();
    let node = stretches.map_or(node, StretchAggregateExec::aggregation);
    if passes_all_rows(node) || node.is::<CheckedExec>() || node.is::<AnyOrderExec>() {
        Some(at)
    } else if let Some(order) = order_of(node) {
        let first = order.first();
        (index_of(&first.expr)? == at && first.options.descending == descending).then_some(at)
    } else if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        column(&projection.expr().get(at)?.expr)
    } else if let Some(filter) = node.downcast_ref::<FilterExec>() {
        let kept = filter.projection().as_ref().map_or(Some(at), |kept| kept.get(at).copied());
        kept.filter(|_| node.fetch().is_none())
    } else {
        let aggregate = node.downcast_ref::<AggregateExec>()?;
        let groups = aggregate.group_expr();
        let is_plain = groups.is_single() && aggregate.limit_options().is_none();
        column(&groups.expr().get(at).filter(|_| is_plain)?.0)
    }
}

/// Returns whether running a plan twice could be noticed.
fn is_volatile(plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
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

/// Runs its input over a part of the times, where that gives the same rows.
#[derive(Debug)]
pub(crate) struct WideningExec {
    input: Arc<dyn ExecutionPlan>,
    attempts: Attempts,
}

#[derive(Clone, Debug)]
enum Attempts {
    OfInput,
    /// Of the input before it was cut into stages, which can run only once.
    OfUncut(Arc<dyn ExecutionPlan>),
    /// One has given these rows.
    Done(Vec<RecordBatch>),
}

/// Makes the attempts above stages, and takes out the stages that are then needless, before any is sent.
pub(crate) fn attempt_early(
    plan: Arc<dyn ExecutionPlan>,
    context: &Arc<TaskContext>,
) -> BoxFuture<'_, Result<Arc<dyn ExecutionPlan>>> {
    Box::pin(async move {
        let mut answered = Vec::new();
        plan.apply(|node| {
            if let Some(WideningExec { attempts: Attempts::OfUncut(uncut), .. }) =
                node.downcast_ref()
            {
                answered.push((Arc::clone(uncut), None));
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        for (uncut, rows) in &mut answered {
            *rows = within_a_range(uncut, context).await.ok().flatten();
        }
        let mut answered = answered.into_iter();
        let replace = |node: Arc<dyn ExecutionPlan>| {
            let Some(WideningExec { input, attempts: Attempts::OfUncut(_) }) = node.downcast_ref()
            else {
                return Ok(Transformed::no(node));
            };
            Ok(Transformed::yes(match answered.next() {
                Some((input, Some(rows))) => {
                    Arc::new(WideningExec { input, attempts: Attempts::Done(rows) })
                }
                _ => Arc::clone(input),
            }))
        };
        plan.transform_down(replace).data()
    })
}

/// Returns the rows of a plan, if a part of the times is enough for them.
async fn within_a_range(
    plan: &Arc<dyn ExecutionPlan>,
    context: &Arc<TaskContext>,
) -> Result<Option<Vec<RecordBatch>>> {
    // Other rules may have changed the input since.
    let Some(first) = FirstByTime::of(plan) else { return Ok(None) };
    if is_volatile(plan)? {
        return Ok(None);
    }
    let all = first.top_times.map(|_| TimeRange::ALL);
    for range in first.ranges().into_iter().chain(all) {
        let scan = match (first.scan.within(range), first.top_times) {
            (Some(scan), Some(wanted)) => scan.with_top_times(wanted),
            (Some(scan), None) if scan.rows_elsewhere() <= ROWS_ELSEWHERE_MAX => scan,
            _ => break,
        };
        let attempt = filled(plan, &mut std::iter::once(scan), None)?;
        let batches = collect(attempt, Arc::clone(context)).await?;
        if Some(range) == all || count_from(&batches, first.key, range.min)? == first.fetch {
            return Ok(Some(batches));
        }
    }
    Ok(None)
}

/// Counts the rows whose column `key`, a time or the start of a window, is not before a stored time.
fn count_from(batches: &[RecordBatch], key: usize, min: i64) -> Result<usize> {
    let mut count = 0;
    for keys in batches.iter().map(|batch| batch.column(key)) {
        let keys = match keys.data_type() {
            DataType::Timestamp(..) => Arc::clone(keys),
            _ => to_stored(keys, &time_type())?,
        };
        let Some(keys) = keys.as_primitive_opt::<TimestampNanosecondType>() else { continue };
        count += keys.iter().flatten().filter(|key| *key >= min).count();
    }
    Ok(count)
}

impl DisplayAs for WideningExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.name())?;
        match FirstByTime::of(&self.input).and_then(|first| first.top_times) {
            Some(wanted) => write!(f, ": top_times={}", wanted.count),
            None => Ok(()),
        }
    }
}

impl ExecutionPlan for WideningExec {
    fn name(&self) -> &'static str {
        "WideningExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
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
        children: Vec<Arc<dyn ExecutionPlan>>,
        _: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let input = only(children)?;
        let attempts = match &self.attempts {
            Attempts::OfInput if has_stages(&input)? => Attempts::OfUncut(Arc::clone(&self.input)),
            other => other.clone(),
        };
        Ok(Arc::new(Self { input, attempts }))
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
        let (plan, attempts) = (Arc::clone(&self.input), self.attempts.clone());
        let rows = async move {
            let rows = match attempts {
                Attempts::OfInput => within_a_range(&plan, &context).await,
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

//! The first n rows of each partition, as in `WHERE rank <= 3`, without sorting all rows.
//!
//! The rows of a series lie together. A row that n of its neighbours precede cannot be among the
//! first n, so it is dropped before the sort. The window and the filter above it stay, and decide.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{UInt32Array, make_comparator};
use datafusion::arrow::compute::{partition, take_record_batch};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr, split_conjunction};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
    ReplaceChildrenOptions,
};
use expressions::walk::Walk;
use futures::StreamExt;
use values::error::Error;

use crate::Plan;
use crate::exec::SortedWindowExec;
use crate::kernel::column;
use crate::ranks::Ranking;

/// With a higher bound, a batch keeps too many of its rows for the filter to pay.
const RANK_MAX: usize = 1_024;
/// Candidates are thinned out when they have doubled, and grown by this many.
const CANDIDATES_MIN: usize = 16;

type Expression = Arc<dyn PhysicalExpr>;

/// Drops rows of a batch whose rank must exceed a bound.
#[derive(Debug)]
pub struct RankFilterExec {
    input: Plan,
    bound: Arc<RankBound>,
}

#[derive(Debug)]
struct RankBound {
    partition_by: Vec<Expression>,
    /// The first key of the order. Rows that tie in it are all kept.
    order: PhysicalSortExpr,
    rank_max: usize,
}

/// Puts the operator below each sort for ranks that a filter bounds by a constant.
///
/// # Errors
/// None that planning has not shown before.
pub fn with_rank_filters(plan: Plan) -> Result<Plan> {
    plan.transform_up(|node| match RankBound::of(&node) {
        Some((bound, depth)) => insert(node, depth, bound).map(Transformed::yes),
        None => Ok(Transformed::no(node)),
    })
    .data()
}

fn insert(node: Plan, depth: usize, bound: RankBound) -> Result<Plan> {
    if depth == 0 {
        return Ok(Arc::new(RankFilterExec { input: node, bound: Arc::new(bound) }));
    }
    let child = insert(Arc::clone(node.children()[0]), depth - 1, bound)?;
    node.replace_children(vec![child], ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep))
}

/// Returns the nodes from this one down that only reorder rows, and the first that does more.
fn reordering(mut node: &Plan) -> (Vec<&Plan>, &Plan) {
    let mut chain = Vec::new();
    while node.fetch().is_none()
        && (node.is::<SortExec>()
            || node.is::<RepartitionExec>()
            || node.is::<SortPreservingMergeExec>())
    {
        chain.push(node);
        node = node.children()[0];
    }
    (chain, node)
}

/// Returns the column and its highest value, for a condition such as `rank::bigint < 4`.
fn upper_bound(condition: &Expression) -> Option<(usize, usize)> {
    let comparison = condition.downcast_ref::<BinaryExpr>()?;
    let limit = match comparison.right().downcast_ref::<Literal>()?.value() {
        // `IS TRUE`
        ScalarValue::Boolean(Some(true)) if *comparison.op() == Operator::IsNotDistinctFrom => {
            return upper_bound(comparison.left());
        }
        ScalarValue::Int64(limit) => usize::try_from((*limit)?).ok()?,
        ScalarValue::UInt64(limit) => usize::try_from((*limit)?).ok()?,
        _ => return None,
    };
    let left = comparison.left();
    let rank = if left.is::<CastExpr>() { left.children().pop()? } else { left };
    let rank = rank.downcast_ref::<Column>()?;
    let is_bound = matches!(comparison.op(), Operator::Lt | Operator::LtEq | Operator::Eq);
    is_bound.then_some((rank.index(), limit))
}

impl RankBound {
    /// Returns the bound of a filter, and how many nodes further down it can be applied.
    fn of(node: &Plan) -> Option<(Self, usize)> {
        let filter = node.downcast_ref::<FilterExec>()?;
        let (above, next) = reordering(filter.input());
        let projection = next.downcast_ref::<ProjectionExec>();
        let window = projection.map_or(next, ProjectionExec::input);
        let window = window.downcast_ref::<SortedWindowExec>()?;
        // Other functions of the window may read the rows that are dropped.
        let rankings = window.calls().iter().map(|call| Ranking::of(call.as_ref()));
        let rankings: Vec<Ranking> = rankings.collect::<Option<_>>()?;
        let bounds = split_conjunction(filter.predicate()).into_iter().filter_map(|condition| {
            let (column, limit) = upper_bound(condition)?;
            let column = match projection {
                Some(shown) => shown.expr()[column].expr.downcast_ref::<Column>()?.index(),
                None => column,
            };
            let call = column.checked_sub(window.input().schema().fields().len())?;
            (rankings[call] != Ranking::DenseRank).then_some(limit)
        });
        let bound = Self {
            partition_by: window.calls()[0].partition_by().to_vec(),
            order: window.calls()[0].order_by().first()?.clone(),
            rank_max: bounds.min().filter(|limit| (1..=RANK_MAX).contains(limit))?,
        };
        let (below, source) = reordering(window.input());
        let pays = below.iter().any(|node| node.is::<SortExec>()) && !source.is::<RankFilterExec>();
        let is_repeatable = !bound.partition_by.iter().chain([&bound.order.expr]).any(is_volatile);
        let depth = 2 + above.len() + usize::from(projection.is_some()) + below.len();
        (pays && is_repeatable).then_some((bound, depth))
    }

    fn filter(&self, batch: RecordBatch) -> Result<RecordBatch> {
        if batch.num_rows() <= self.rank_max {
            return Ok(batch);
        }
        let keys = self.partition_by.iter().map(|key| column(key, &batch));
        let runs = match keys.collect::<Result<Vec<_>>>()? {
            keys if keys.is_empty() => std::iter::once(0..batch.num_rows()).collect(),
            keys => partition(&keys)?.ranges(),
        };
        if runs.len() * self.rank_max * 2 > batch.num_rows() {
            return Ok(batch);
        }
        let order = column(&self.order.expr, &batch)?;
        let compare = make_comparator(&order, &order, self.order.options)?;
        let kept = runs.into_iter().flat_map(|rows| first_rows(rows, self.rank_max, &compare));
        let kept: Vec<u32> = kept.map(|row| row as u32).collect();
        if kept.len() == batch.num_rows() {
            return Ok(batch);
        }
        Ok(take_record_batch(&batch, &UInt32Array::from(kept))?)
    }
}

/// Returns the rows that fewer than `count` others precede, as they stand.
fn first_rows(
    rows: Range<usize>,
    count: usize,
    compare: impl Fn(usize, usize) -> Ordering,
) -> Vec<usize> {
    let thin_out = |kept: &mut Vec<usize>| {
        let last = *kept.select_nth_unstable_by(count - 1, |a, b| compare(*a, *b)).1;
        kept.retain(|row| compare(*row, last).is_le());
        last
    };
    let (mut kept, mut last, mut room) = (Vec::new(), None, 2 * count + CANDIDATES_MIN);
    // From the end, because the newest rows are asked for most often.
    for row in rows.rev() {
        if last.is_none_or(|last| compare(row, last).is_le()) {
            kept.push(row);
        }
        if kept.len() == room {
            last = Some(thin_out(&mut kept));
            room = 2 * kept.len() + CANDIDATES_MIN;
        }
    }
    if kept.len() > count {
        thin_out(&mut kept);
    }
    kept.sort_unstable();
    kept
}

impl DisplayAs for RankFilterExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: first={}, order=[{}]", self.name(), self.bound.rank_max, self.bound.order)
    }
}

impl ExecutionPlan for RankFilterExec {
    fn name(&self) -> &'static str {
        "RankFilterExec"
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
        _: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        // The window above it has the same expressions.
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(
        self: Arc<Self>,
        mut children: Vec<Plan>,
        _: ReplaceChildrenOptions,
    ) -> Result<Plan> {
        let input = children.pop().ok_or_else(|| Error::internal("a filter has an input"))?;
        Ok(Arc::new(Self { input, bound: Arc::clone(&self.bound) }))
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        self.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let bound = Arc::clone(&self.bound);
        let batches =
            self.input.execute(partition, context)?.map(move |batch| bound.filter(batch?));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}

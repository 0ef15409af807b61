//! Traces the order of a query's first rows down to the scan that has its keys.
//!
//! Invariant: leaving out a row of that scan changes only results that have the keys of that row.

use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{JoinSide, JoinType};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::datasource::source::DataSourceExec;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::aggregates::{
    AggregateExec, AggregateInputMode, AggregateOutputMode,
};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::joins::utils::build_join_schema;
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use expressions::functions::extremes::End;
use expressions::registry::{self, PartialState};
use expressions::walk::Walk;

use super::{Plan, ScanKind, SteppedScan};
use crate::cancellation::CheckedExec;
use crate::loop_join::as_loop_join;
use crate::plan_nodes::{index_of, passes_all_rows, statistics};
use crate::plan_template::values_template::ValuesTemplateExec;
use crate::range_join::as_hash_join;
use crate::rules::false_orders::AnyOrderExec;
use crate::run_aggregate::StretchAggregateExec;

/// The highest limit: the rows of an attempt are held until it is known to be complete.
const FETCH_MAX: usize = 10_000;
/// The other side of a join may read so many rows, or this part of those of the scan.
const PARTNER_ROWS_FEW: usize = 8_192;
const PARTNER_PART: usize = 16;

type Key = Arc<dyn PhysicalExpr>;

/// What a query needs of a scan: rows that give the first `count` results in each of some orders.
#[derive(Clone, Debug, Default)]
pub struct Goal {
    /// Their first keys, at least one, over the columns of the scan.
    pub orders: Vec<Vec<PhysicalSortExpr>>,
    pub count: usize,
    /// Whether a result may depend on all rows that have its keys.
    pub with_ties: bool,
    /// Whether the results are `min` and `max` instead of rows.
    pub is_of_extremes: bool,
    pub has_groups: bool,
    /// Whether rows pass a filter or a join.
    pub is_filtered: bool,
}

/// A query that can run over the steps of a scan.
pub(super) struct SteppedQuery<'a> {
    pub(super) scan: &'a dyn SteppedScan,
    /// Which input leads to the scan, at each node from the top.
    pub(super) path: Vec<usize>,
    pub(super) goal: Goal,
    /// The keys of each order, over the columns of the result.
    pub(super) result_keys: Vec<Vec<Key>>,
    /// The other sides of the joins that the scan's rows pass.
    partners: Vec<&'a Plan>,
}

impl<'a> SteppedQuery<'a> {
    pub(super) fn find(top: &'a Plan, kinds: &[ScanKind]) -> Option<Self> {
        (top.output_partitioning().partition_count() == 1).then_some(())?;
        let (mut node, mut path, mut partners) = (top, Vec::new(), Vec::new());
        let (mut goal, result_keys) = if let Some(order) = order_of(top) {
            let count = top.fetch().filter(|fetch| (1..=FETCH_MAX).contains(fetch))?;
            let keys = order.iter().map(|key| Arc::clone(&key.expr)).collect();
            (Goal { orders: vec![order.to_vec()], count, ..Goal::default() }, vec![keys])
        } else {
            let (first_phase, depth) = first_phase_of_totals(top)?;
            (node, path) = (first_phase.input(), vec![0; depth]);
            let goal = Goal::of_extremes(first_phase)?;
            let keys = (0..goal.orders.len()).map(|at| vec![column_at(top, at)]).collect();
            (goal, keys)
        };
        loop {
            if let Some(scan) = kinds.iter().find_map(|kind| kind(node)) {
                let has_steps = scan.has_steps(&goal);
                return has_steps.then_some(Self { scan, path, goal, result_keys, partners });
            }
            let (mut inputs, side) = (node.children(), goal.descend(node)?);
            node = inputs.remove(side);
            partners.append(&mut inputs);
            path.push(side);
        }
    }

    /// Returns whether the other sides of its joins can run again at little cost.
    pub(super) fn has_small_partners(&self, kinds: &[ScanKind]) -> bool {
        let rows_max = PARTNER_ROWS_FEW.max(self.scan.row_estimate().unwrap_or(0) / PARTNER_PART);
        self.partners.iter().all(|side| rows_per_run(side, kinds).is_some_and(|it| it <= rows_max))
    }
}

impl Goal {
    fn of_extremes(totals: &AggregateExec) -> Option<Self> {
        let orders = totals.aggr_expr().iter().map(|call| {
            let PartialState::Extreme(end) = registry::aggregate(call.fun()).state else {
                return None;
            };
            let [value] = <[Key; 1]>::try_from(call.expressions()).ok()?;
            let options = SortOptions { descending: end == End::Greatest, nulls_first: false };
            Some(vec![PhysicalSortExpr::new(value, options)])
        });
        let orders = orders.collect::<Option<Vec<_>>>().filter(|orders| !orders.is_empty())?;
        let is_filtered = totals.filter_expr().iter().any(Option::is_some);
        Some(Self { orders, count: 1, is_of_extremes: true, is_filtered, ..Self::default() })
    }

    /// Becomes the goal of one input of a node, and returns its number.
    fn descend(&mut self, node: &Plan) -> Option<usize> {
        let stretches = node.downcast_ref::<StretchAggregateExec>();
        let node = stretches.map_or(node, StretchAggregateExec::aggregation);
        if passes_all_rows(node) || node.is::<CheckedExec>() || node.is::<AnyOrderExec>() {
            return Some(0);
        } else if let Some(order) = order_of(node) {
            return self.share(order).then_some(0);
        } else if node.fetch().is_some() {
            return None;
        }
        *self = if let Some(list) = node.downcast_ref::<ProjectionExec>() {
            self.translated(&|at| Some(Arc::clone(&list.expr().get(at)?.expr)))?
        } else if let Some(filter) = node.downcast_ref::<FilterExec>() {
            let kept = filter.projection().as_deref();
            self.is_filtered = true;
            self.translated(&|at| Some(column_at(filter.input(), projected(kept, at)?)))?
        } else if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
            let groups = aggregate.group_expr();
            // A limit with an order is that of a sort above, which the goal has passed.
            let is_cut = aggregate.limit_options().is_some_and(|limit| limit.descending.is_none());
            (groups.is_single() && !is_cut).then_some(())?;
            (self.has_groups, self.with_ties) = (true, true);
            self.translated(&|at| Some(Arc::clone(&groups.expr().get(at)?.0)))?
        } else {
            return self.descend_join(node);
        };
        Some(0)
    }

    /// Keeps the keys that the order of a sort with a limit begins with. Returns whether any are left.
    fn share(&mut self, order: &LexOrdering) -> bool {
        let [keys] = self.orders.as_mut_slice() else { return false };
        let are_same = |(one, other): &(&PhysicalSortExpr, &PhysicalSortExpr)| {
            let columns = index_of(&one.expr).zip(index_of(&other.expr));
            one.options == other.options
                && columns.map_or(one == other, |(one, other)| one == other)
        };
        let shared = keys.iter().zip(order.iter()).take_while(are_same).count();
        self.with_ties |= shared < keys.len().max(order.len());
        keys.truncate(shared);
        shared > 0
    }

    /// Follows the side that has the first keys, if leaving out its rows only leaves out their own results.
    fn descend_join(&mut self, node: &Plan) -> Option<usize> {
        use JoinType::{
            Inner, Left, LeftAnti, LeftMark, LeftSemi, Right, RightAnti, RightMark, RightSemi,
        };
        let (join_type, kept) = match (as_hash_join(node), as_loop_join(node)) {
            (Some(join), _) if join.fetch().is_none() && !join.null_aware => {
                (join.join_type, join.projection.as_deref())
            }
            (_, Some(join)) => (*join.join_type(), join.projection().as_deref()),
            _ => return None,
        };
        let inputs = node.children();
        let (_, columns) = build_join_schema(&inputs[0].schema(), &inputs[1].schema(), &join_type);
        let of_side = |side: usize| {
            let meaning = |at: usize| {
                let column = columns.get(projected(kept, at)?)?;
                let is_own = matches!(
                    (side, column.side, join_type),
                    (0, JoinSide::Left, Inner | Left | LeftSemi | LeftAnti | LeftMark)
                        | (1, JoinSide::Right, Inner | Right | RightSemi | RightAnti | RightMark)
                );
                is_own.then(|| column_at(inputs[side], column.index))
            };
            Some((side, self.translated(&meaning)?))
        };
        let (side, below) = (0..2).find_map(of_side)?;
        *self = Self { is_filtered: true, ..below };
        Some(side)
    }

    /// Expresses it in the columns of an input. An order ends before a key that the input lacks.
    fn translated(&self, meaning: &dyn Fn(usize) -> Option<Key>) -> Option<Self> {
        let key_below = |key: &PhysicalSortExpr| {
            let mut found = Vec::new();
            let expr = Arc::clone(&key.expr).transform_up(|part| {
                let Some(below) = index_of(&part).map(meaning) else {
                    return Ok(Transformed::no(part));
                };
                found.push(below.is_some());
                Ok(below.map_or(Transformed::no(part), Transformed::yes))
            });
            // With several columns, a stack of projections could double it at each step.
            Some(PhysicalSortExpr::new(expr.data().ok().filter(|_| found == [true])?, key.options))
        };
        let mut below = self.clone();
        for keys in &mut below.orders {
            let own = Vec::from_iter(keys.iter().map_while(key_below));
            below.with_ties |= own.len() < keys.len();
            *keys = Some(own).filter(|own| !own.is_empty())?;
        }
        Some(below)
    }
}

fn order_of(node: &Plan) -> Option<&LexOrdering> {
    let merge =
        || node.downcast_ref::<SortPreservingMergeExec>().map(SortPreservingMergeExec::expr);
    node.downcast_ref::<SortExec>().map(SortExec::expr).or_else(merge)
}

/// Returns the phase that takes the rows of an aggregation without groups, and how many nodes lie above its input.
fn first_phase_of_totals(top: &Plan) -> Option<(&AggregateExec, usize)> {
    let last = top.downcast_ref::<AggregateExec>()?;
    let is_total = last.group_expr().is_true_no_grouping()
        && last.mode().output_mode() == AggregateOutputMode::Final;
    let phases = std::iter::successors(is_total.then_some(top), |node| {
        node.children().pop().filter(|input| input.is::<AggregateExec>() || passes_all_rows(input))
    });
    phases.zip(1..).find_map(|(node, depth)| {
        let phase = node.downcast_ref::<AggregateExec>()?;
        (phase.mode().input_mode() == AggregateInputMode::Raw).then_some((phase, depth))
    })
}

fn column_at(node: &Plan, at: usize) -> Key {
    Arc::new(Column::new(node.schema().field(at).name(), at))
}

fn projected(kept: Option<&[usize]>, at: usize) -> Option<usize> {
    kept.map_or(Some(at), |kept| kept.get(at).copied())
}

/// Returns about how many rows a plan reads; `None` unless it can run again.
fn rows_per_run(node: &Plan, kinds: &[ScanKind]) -> Option<usize> {
    if let Some(scan) = kinds.iter().find_map(|kind| kind(node)) {
        return scan.row_estimate().filter(|_| scan.can_run_again());
    } else if let Some(source) = node.downcast_ref::<DataSourceExec>() {
        let rows = statistics(node)?.num_rows.get_value().copied();
        return rows.filter(|_| source.data_source().is::<MemorySourceConfig>());
    }
    let is_plain = passes_all_rows(node)
        || node.is::<FilterExec>()
        || node.is::<ProjectionExec>()
        || node.is::<AnyOrderExec>()
        || node.is::<HashJoinExec>()
        || node.is::<AggregateExec>()
        || node.is::<UnionExec>()
        || node.is::<ValuesTemplateExec>()
        || node.is::<PlaceholderRowExec>();
    is_plain.then(|| node.children().into_iter().map(|input| rows_per_run(input, kinds)).sum())?
}

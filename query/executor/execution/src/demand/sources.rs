//! The nodes that need only some rows of an input, whatever is needed of them.

use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    Aggregate, Expr, FetchType, Filter, Join, JoinType, Limit, LogicalPlan, Operator, SkipType,
    Sort, SortExpr,
};
use expressions::functions::extremes::End;
use expressions::registry::{self, PartialState};
use expressions::walk::Walk;

use super::origins::{below_projections, origin};
use super::{Demand, Order, Source, TableKind, extreme};
use crate::first_rows::FirstRows;
use crate::plan_nodes::{comparisons, unaliased};

/// Each order takes a scan of its own.
const ORDERS_MAX: usize = 16;

/// A demand on a node, or on one below it.
pub(super) struct Routed {
    /// The input that leads to that node, at each node from there up.
    pub(super) path: Vec<usize>,
    pub(super) demand: Demand,
}

impl From<Demand> for Routed {
    fn from(demand: Demand) -> Self {
        Self { path: Vec::new(), demand }
    }
}

/// Returns what a node needs of one input.
pub(super) fn stated(node: &LogicalPlan, side: usize, kinds: &[TableKind]) -> Option<Routed> {
    let demand = match node {
        LogicalPlan::Sort(sort) => of_sort(sort),
        LogicalPlan::Limit(limit) => of_limit(limit),
        LogicalPlan::Aggregate(aggregate) => of_aggregate(aggregate),
        LogicalPlan::Filter(filter) => return of_ranks(filter),
        LogicalPlan::Join(join) if is_searched(join, side) => Some(of_exists(join, side)),
        LogicalPlan::Join(join) => return extreme::of_side(join, side, kinds),
        LogicalPlan::Extension(extension) => {
            let FirstRows { order, keys, .. } = extension.node.as_any().downcast_ref()?;
            let groups = Vec::from_iter(order[..*keys].iter().map(|key| key.expr.clone()));
            Some(Demand::first_of_groups(&groups, order))
        }
        _ => None,
    };
    demand.map(Routed::from)
}

/// Returns whether a join only asks if a side has a partner, as for `EXISTS` and `IN`.
pub(super) fn is_searched(join: &Join, side: usize) -> bool {
    use JoinType::{LeftAnti, LeftMark, LeftSemi, RightAnti, RightMark, RightSemi};
    matches!(
        (join.join_type, side),
        (LeftSemi | LeftAnti | LeftMark, 1) | (RightSemi | RightAnti | RightMark, 0)
    )
}

fn of_exists(join: &Join, side: usize) -> Demand {
    let keys = join.on.iter().map(|(left, right)| [left, right][side].clone());
    let mut demand = Demand::first_of_groups(&Vec::from_iter(keys), &[]);
    demand.add_join_filter(join, side);
    demand
}

fn of_sort(sort: &Sort) -> Option<Demand> {
    let (count, orders) = (sort.fetch?, vec![Order::within(&[], &sort.expr, false)]);
    let is_joined = sort.input.exists(|node| Ok(matches!(node, LogicalPlan::Join(_)))).ok()?;
    let source = Source::Sort { is_joined };
    Some(Demand { source, orders, count, ..Demand::first_of_groups(&[], &[]) })
}

fn of_limit(limit: &Limit) -> Option<Demand> {
    let (SkipType::Literal(skip), FetchType::Literal(Some(fetch))) =
        (limit.get_skip_type().ok()?, limit.get_fetch_type().ok()?)
    else {
        return None;
    };
    let (count, is_page) = (skip.checked_add(fetch)?, !limit.input.schema().fields().is_empty());
    Some(Demand { source: Source::Limit, count, is_page, ..Demand::first_of_groups(&[], &[]) })
}

/// Handles `DISTINCT`, `DISTINCT ON`, `first`, `last`, `min` and `max`.
fn of_aggregate(Aggregate { input, group_expr, aggr_expr, .. }: &Aggregate) -> Option<Demand> {
    let source = if group_expr.is_empty() { Source::Totals } else { Source::Groups };
    let mut demand = Demand { source, ..Demand::first_of_groups(group_expr, &[]) };
    let mut orders = Vec::new();
    for call in aggr_expr {
        let Expr::AggregateFunction(AggregateFunction { func, params }) = unaliased(call) else {
            return None;
        };
        let [value] = params.args.as_slice() else { return None };
        let mut order = match registry::aggregate(func).state {
            PartialState::Extreme(end) => {
                Order::within(&[], &[value.clone().sort(end == End::Least, false)], false)
            }
            PartialState::Edge { is_last } if !params.distinct && !value.is_volatile() => {
                if params.null_treatment == Some(NullTreatment::IgnoreNulls) {
                    demand.add_condition(value, input.schema(), false);
                }
                let first = |key: &SortExpr| if is_last { key.reverse() } else { key.clone() };
                let keys = Vec::from_iter(params.order_by.iter().map(first));
                // With the ties, it chooses the same row as it does among all.
                Order::within(&demand.groups, &keys, true)
            }
            _ => return None,
        };
        for term in params.filter.iter().flat_map(|filter| split_conjunction(filter)) {
            match (term, order.keys.first_mut()) {
                (Expr::IsNotNull(operand), Some(key)) if *unaliased(operand) == key.expr => {
                    key.nulls_first = false;
                }
                _ => demand.add_condition(term, input.schema(), false),
            }
        }
        if !orders.contains(&order) {
            orders.push(order);
        }
        (orders.len() <= ORDERS_MAX).then_some(())?;
    }
    Some(if orders.is_empty() { demand } else { Demand { orders, ..demand } })
}

/// Handles a bound on `row_number` or `rank`.
fn of_ranks(filter: &Filter) -> Option<Routed> {
    let node = below_projections(&filter.input);
    let LogicalPlan::Window(window) = node else { return None };
    let [call] = window.window_expr.as_slice() else { return None };
    let Expr::WindowFunction(call) = unaliased(call) else { return None };
    registry::numbering(&call.fun)?;
    let mut terms = split_conjunction(&filter.predicate).into_iter().flat_map(comparisons);
    let (path, count) = terms.find_map(|(compared, op, count)| {
        let rank = origin(&filter.input, compared)?;
        let is_bound = matches!(op, Operator::Eq | Operator::Lt | Operator::LtEq)
            && std::ptr::eq(rank.node, node)
            && rank.at == window.input.schema().fields().len()
            && !count.any_column_refs();
        is_bound.then_some((rank.path, count))
    })?;
    let keys = Some(&call.params.order_by).filter(|keys| !keys.is_empty())?;
    let first = Demand::first_of_groups(&call.params.partition_by, keys);
    let demand = Demand { count_input: Some(count.clone()), ..first };
    Some(Routed { path: [vec![0], path].concat(), demand })
}

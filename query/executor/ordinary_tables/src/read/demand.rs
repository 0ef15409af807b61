//! An optimizer rule that tells each scan which of its rows can affect the result.
//!
//! | query | demand |
//! |---|---|
//! | `ORDER BY at DESC LIMIT 10` | 10 rows in that order |
//! | `min(at), max(id)` | one row in each of two orders |
//! | `DISTINCT ON (device) … ORDER BY device, at DESC` | one row in that order for each device |
//! | `DISTINCT device`; `EXISTS (… WHERE device = d.id)` | any row for each device |
//!
//! Invariant: a scan may yield any further rows, because all nodes above it stay.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, Result, plan_err};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::expr::NullTreatment;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    Aggregate, Expr, FetchType, Join, JoinType, Limit, LogicalPlan, SkipType, SortExpr,
};
use datafusion::optimizer::OptimizerConfig;
use execution::plan_nodes::with_table;
use expressions::functions::extremes::End;
use expressions::registry::{self, PartialState};
use expressions::walk::{Walk, WalkPlan};

use crate::read::OrdinaryRows;
use crate::read::lookup::ROWS_MAX;

/// Each order takes a scan of its own.
const ORDERS_MAX: usize = 16;

/// The first `count` rows of each order within each group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Demand {
    pub(super) groups: Vec<Expr>,
    pub(super) orders: Vec<Order>,
    pub(super) count: usize,
    /// Whether it is a LIMIT without an order, whose pages must fit together.
    pub(super) is_page: bool,
    /// The joins in which a row needs a partner to count. The nearest join above the scan is 1.
    pub(super) partner_joins: Vec<usize>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Order {
    pub(super) keys: Vec<SortExpr>,
    /// Whether the rows that equal the last one in these keys are needed too.
    pub(super) with_ties: bool,
}

/// Replaces the demands of all scans, because other rules may have changed the plan since the last pass.
pub fn read_first_rows_by_index(
    plan: LogicalPlan,
    _: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let plan = plan.rewrite_up_with_subqueries(&mut |node| match node {
        LogicalPlan::Subquery(_) => assign_demands(node),
        other => Ok(Transformed::no(other)),
    });
    plan?.transform_data(assign_demands)
}

fn assign_demands(mut plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let (mut changed, mut open) = (Vec::new(), vec![(&plan, Vec::new(), None::<Demand>)]);
    while let Some((node, path, demand)) = open.pop() {
        for (side, input) in node.inputs().into_iter().enumerate() {
            let path = [path.as_slice(), &[side]].concat();
            open.push((input, path, demand_on_input(node, side, demand.as_ref())));
        }
        if let LogicalPlan::TableScan(scan) = node
            && let Ok(provider) = source_as_provider(&scan.source)
            && let Some(table) = provider.downcast_ref::<OrdinaryRows>()
        {
            let demand = demand.filter(|_| scan.fetch.is_none());
            if table.demand != demand {
                changed.push((path, Arc::new(OrdinaryRows { demand, ..table.clone() })));
            }
        }
    }
    for (path, table) in &changed {
        plan = with_table(plan, path, &|_| Arc::<OrdinaryRows>::clone(table))?;
    }
    Ok(Transformed::new_transformed(plan, !changed.is_empty()))
}

/// Returns what a node needs of one input, if `above` is needed of the node.
fn demand_on_input(node: &LogicalPlan, side: usize, above: Option<&Demand>) -> Option<Demand> {
    let position = |column: &Column| node.schema().index_of_column(column);
    match node {
        LogicalPlan::Sort(sort) => Demand::first(sort.fetch?, sort.expr.clone()),
        LogicalPlan::Limit(limit) => Demand::from_limit(limit),
        LogicalPlan::Aggregate(aggregate) => Demand::from_aggregate(aggregate),
        LogicalPlan::Join(join) => demand_on_side(join, side, above),
        LogicalPlan::Filter(filter) => {
            let LogicalPlan::TableScan(scan) = filter.input.as_ref() else { return None };
            let mut terms = split_conjunction(&filter.predicate).into_iter();
            above.filter(|_| terms.all(|term| scan.filters.contains(term))).cloned()
        }
        LogicalPlan::Projection(list) => above
            .filter(|above| above.groups.is_empty() || !list.expr.iter().any(Expr::is_volatile))?
            .translate(&|column| Ok(list.expr[position(column)?].clone())),
        LogicalPlan::SubqueryAlias(alias) => above?.translate(&|column| {
            Ok(alias.input.schema().qualified_field(position(column)?).into())
        }),
        _ => None,
    }
}

fn demand_on_side(join: &Join, side: usize, above: Option<&Demand>) -> Option<Demand> {
    use JoinType::{
        Inner, Left, LeftAnti, LeftMark, LeftSemi, Right, RightAnti, RightMark, RightSemi,
    };
    let needs_partner = match (join.join_type, side) {
        (LeftSemi | LeftAnti | LeftMark, 1) | (RightSemi | RightAnti | RightMark, 0)
            if join.filter.is_none() =>
        {
            let groups = join.on.iter().map(|(left, right)| [left, right][side].clone()).collect();
            return Some(Demand { groups, ..Demand::first(1, Vec::new())? });
        }
        (Left | LeftMark, 0) | (Right | RightMark, 1) => false,
        (Inner | LeftSemi | RightSemi, _) if join.filter.is_none() && join.on.len() == 1 => true,
        _ => return None,
    };
    // Only one side may leave rows out: the one that has the first key of each order.
    let is_ordered = |demand: &Demand| demand.orders.iter().all(|order| !order.keys.is_empty());
    let schema = [&join.left, &join.right][side].schema();
    let own = |column: &Column| match schema.has_column(column) {
        true => Ok(Expr::Column(column.clone())),
        false => plan_err!("the column is one of the other side"),
    };
    let mut demand = above.filter(|above| above.groups.is_empty())?.translate(&own)?;
    demand.partner_joins.extend(needs_partner.then_some(0));
    demand.partner_joins.iter_mut().for_each(|level| *level += 1);
    Some(demand).filter(is_ordered)
}

impl Demand {
    fn first(count: usize, keys: Vec<SortExpr>) -> Option<Self> {
        let orders = vec![Order { keys, with_ties: false }];
        (1..=ROWS_MAX).contains(&count).then(|| Self { orders, count, ..Self::default() })
    }

    fn from_limit(limit: &Limit) -> Option<Self> {
        let (SkipType::Literal(skip), FetchType::Literal(Some(fetch))) =
            (limit.get_skip_type().ok()?, limit.get_fetch_type().ok()?)
        else {
            return None;
        };
        let is_page = !limit.input.schema().fields().is_empty();
        Some(Self { is_page, ..Self::first(skip.checked_add(fetch)?, Vec::new())? })
    }

    fn from_aggregate(aggregate: &Aggregate) -> Option<Self> {
        let mut orders = Vec::new();
        for call in &aggregate.aggr_expr {
            let order = deciding_order(call).filter(|_| orders.len() < ORDERS_MAX)?;
            if !orders.contains(&order) {
                orders.push(order);
            }
        }
        orders.extend(orders.is_empty().then(Order::default));
        let groups = aggregate.group_expr.iter().map(|key| key.clone().unalias()).collect();
        Some(Self { groups, orders, count: 1, ..Self::default() })
    }

    /// Expresses it in the columns of an input. An order ends before a key that the input lacks.
    fn translate(&self, meaning: &dyn Fn(&Column) -> Result<Expr>) -> Option<Self> {
        let below = |expr: &Expr| {
            // A column is replaced at most once, so that a stack of projections cannot double it.
            let is_small = expr.column_refs_counts().values().all(|count| *count == 1);
            let expr = is_small.then(|| expr.clone())?.transform_up(|part| match &part {
                Expr::Column(column) => Ok(Transformed::yes(meaning(column)?.unalias())),
                _ => Ok(Transformed::no(part)),
            });
            expr.data().ok()
        };
        let order_below = |order: &Order| {
            let keys = order.keys.iter().map_while(|key| Some(key.with_expr(below(&key.expr)?)));
            let keys = Vec::from_iter(keys);
            Order { with_ties: order.with_ties || keys.len() < order.keys.len(), keys }
        };
        Some(Self {
            groups: self.groups.iter().map(below).collect::<Option<_>>()?,
            orders: self.orders.iter().map(order_below).collect(),
            partner_joins: self.partner_joins.clone(),
            ..*self
        })
    }
}

/// Returns the order whose first row decides an aggregate.
fn deciding_order(call: &Expr) -> Option<Order> {
    let call = match call {
        Expr::Alias(alias) => return deciding_order(&alias.expr),
        Expr::AggregateFunction(call) if call.params.filter.is_none() => call,
        _ => return None,
    };
    let (params, [value]) = (&call.params, call.params.args.as_slice()) else { return None };
    match registry::aggregate(&call.func).state {
        PartialState::Extreme(end) => {
            let keys = vec![value.clone().sort(end == End::Least, false)];
            Some(Order { keys, with_ties: false })
        }
        PartialState::Edge { is_last }
            if params.null_treatment != Some(NullTreatment::IgnoreNulls)
                && !params.distinct
                && !value.is_volatile() =>
        {
            let first = |key: &SortExpr| if is_last { key.reverse() } else { key.clone() };
            // With the ties, it chooses the same row as it does among all.
            Some(Order { keys: params.order_by.iter().map(first).collect(), with_ties: true })
        }
        _ => None,
    }
}

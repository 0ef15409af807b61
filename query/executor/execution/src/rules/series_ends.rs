//! A logical rule: a scan reads only the newest or oldest rows of each series if no other matters.
//!
//! A node states a *demand* on its input, which is passed down to a scan. The nodes stay as they
//! are, so the scan may yield more rows.
//!
//! | module    | holds                                         |
//! |-----------|-----------------------------------------------|
//! | `demand`  | the demand, and its way down a plan           |
//! | `origins` | where the columns of a plan come from         |
//! | `extreme` | joins with the greatest or least time of keys |

mod demand;
mod extreme;
mod origins;

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    Aggregate, Expr, Filter, Join, JoinType, LogicalPlan, Operator, Sort, SortExpr,
};
use datafusion::optimizer::OptimizerConfig;
use expressions::functions::extremes::End;
use expressions::registry::{self, PartialState};
use expressions::walk::Walk;

use self::demand::Demand;
use self::origins::{is_time, origin, place_of};
use crate::first_rows::FirstRows;
use crate::plan_nodes::{comparisons, drops_unmatched, unaliased, with_table};
use crate::table::TskvTable;
use crate::table::ends::Gain;

/// The table that a scan gets.
struct Mark {
    /// The input that leads to the scan, at each node from the scan up.
    path: Vec<usize>,
    table: TskvTable,
}

impl Mark {
    fn below(mut self, input: usize) -> Self {
        self.path.push(input);
        self
    }

    fn put_into(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let path = Vec::from_iter(self.path.iter().rev().copied());
        with_table(plan, &path, &|_| Arc::new(self.table.clone()))
    }
}

/// Tells the scans below a node which rows it needs.
pub fn seek_series_ends(
    mut plan: LogicalPlan,
    _: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let marks = match &plan {
        LogicalPlan::Join(join) => of_join(join),
        other => Vec::from_iter(of_only_input(other).map(|mark| mark.below(0))),
    };
    for mark in &marks {
        plan = mark.put_into(plan)?;
    }
    Ok(Transformed::new_transformed(plan, !marks.is_empty()))
}

/// Returns a plan that may leave out all but the first rows of each key by a sort of the time.
pub(crate) fn with_ends(plan: &LogicalPlan, keys: &[Expr], order: SortExpr) -> Option<LogicalPlan> {
    let mut demand = Demand::any_row();
    demand.order_by(plan, &[order], |sort| !sort.asc)?;
    demand.add_keys(plan, keys)?;
    demand.pass_to(plan)?.put_into(plan.clone()).ok()
}

fn of_only_input(plan: &LogicalPlan) -> Option<Mark> {
    match plan {
        LogicalPlan::Aggregate(aggregate) => of_aggregate(aggregate),
        LogicalPlan::Filter(filter) => of_ranks(filter),
        LogicalPlan::Sort(Sort { expr, input, fetch: Some(fetch) }) => {
            let mut demand = Demand::any_row();
            demand.needed.ends.count = u32::try_from(*fetch).ok()?;
            demand.order_by(input, expr, |sort| !sort.asc)?;
            let is_joined = input.exists(|node| Ok(matches!(node, LogicalPlan::Join(_)))).ok()?;
            demand.needed.gain = if is_joined { Gain::IfColdOrFewSeries } else { Gain::IfCold };
            demand.needed.ends.has_ties = expr.len() > 1;
            demand.pass_to(input)
        }
        LogicalPlan::Extension(extension) => {
            let FirstRows { input, order, .. } = extension.node.as_any().downcast_ref()?;
            let mut demand = Demand::any_row();
            demand.order_by(input, order, |sort| !sort.asc)?;
            demand.pass_to(input)
        }
        _ => None,
    }
}

/// Handles `DISTINCT`, `DISTINCT ON`, `first`, `last`, and the extremes of the time.
fn of_aggregate(aggregate: &Aggregate) -> Option<Mark> {
    let Aggregate { input, group_expr, aggr_expr, schema, .. } = aggregate;
    let mut demand = Demand::any_row();
    demand.needed.gain = Gain::WithoutStore;
    for call in aggr_expr {
        let Expr::AggregateFunction(AggregateFunction { func, params }) = unaliased(call) else {
            return None;
        };
        match (registry::aggregate(func).state, params.args.as_slice()) {
            (PartialState::Extreme(end), [time]) => {
                let time = place_of(input, time).filter(|at| is_time(input, *at))?;
                demand.add_extreme(time, end == End::Greatest)?;
            }
            (PartialState::Edge { is_last }, [value]) if !params.distinct => {
                demand.order_by(input, &params.order_by, |sort| sort.asc == is_last)?;
                if params.null_treatment == Some(NullTreatment::IgnoreNulls) || value.is_volatile()
                {
                    demand.add_keys(input, [value])?;
                }
            }
            _ => return None,
        }
        // Only an outer join makes rows without a time, whichever rows of the series are read.
        let passes_all = |term: &&Expr| match term {
            Expr::IsNotNull(time) => place_of(input, time).is_some_and(|at| is_time(input, at)),
            _ => false,
        };
        let terms = params.filter.iter().flat_map(|filter| split_conjunction(filter));
        demand.add_keys(input, terms.filter(|term| !passes_all(term)))?;
    }
    demand.add_keys(input, group_expr)?;
    let mut types = schema.fields().iter().map(|field| field.data_type());
    if group_expr.is_empty()
        && !demand.needed.ends.has_ties
        && types.all(|form| matches!(form, DataType::Timestamp(..)))
    {
        demand.needed.gain = Gain::UnlessKnown;
    }
    demand.pass_to(input)
}

/// Handles a bound on `row_number` or `rank`.
fn of_ranks(filter: &Filter) -> Option<Mark> {
    let mut node = filter.input.as_ref();
    while matches!(node, LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_)) {
        node = node.inputs()[0];
    }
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
    let mut demand = Demand::any_row();
    demand.needed.count = Some(count.clone());
    demand.add_keys(&window.input, &call.params.partition_by)?;
    demand.order_by(&window.input, &call.params.order_by, |sort| !sort.asc)?;
    Some(path.into_iter().fold(demand.pass_to(&window.input)?.below(0), Mark::below))
}

/// Handles `EXISTS`, `IN`, and a join with the greatest or least time.
fn of_join(join: &Join) -> Vec<Mark> {
    let tested = match join.join_type {
        JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => Some(1),
        JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => Some(0),
        JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full => None,
    };
    let of_side = |side| {
        let any_row = (tested == Some(side)).then(|| Demand::any_row().pass_to_side(join, side));
        any_row.flatten().or_else(|| extreme::of_side(join, side))
    };
    (0..2).filter_map(of_side).collect()
}

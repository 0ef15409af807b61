//! A join of a table with its own greatest or least times: `(k, ts) IN (SELECT k, max(ts) …)`.
//!
//! Invariant: the aggregate sees each row of the table that has the keys of a joined row and lies
//! beyond it in time. So there is no such row, and the joined one is at the end of its series.

use datafusion::common::NullEquality;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::{Aggregate, Expr, Join, LogicalPlan, Operator, TableScan};
use expressions::functions::extremes::End;
use expressions::registry::{self, PartialState};

use super::demand::Demand;
use super::origins::{Origin, is_time, origin, origins};
use super::{Mark, drops_unmatched};
use crate::plan_nodes::{comparisons, unaliased};
use crate::table::TskvTable;

/// The greatest or least time of each group of a scan.
struct Extreme<'a> {
    scan: &'a TableScan,
    is_max: bool,
    time: Origin<'a>,
    keys: Vec<Origin<'a>>,
}

/// Finds a scan on one side of a join whose time must be an extreme of the other side.
pub(super) fn of_side(join: &Join, side: usize) -> Option<Mark> {
    if !drops_unmatched(join, side) || join.null_equality == NullEquality::NullEqualsNull {
        return None;
    }
    let inputs = [&join.left, &join.right];
    let (own, other) = (inputs[side], inputs[1 - side]);
    let pairs = join.on.iter().map(|(left, right)| [left, right]);
    let pairs = pairs.map(|pair| (pair[side], pair[1 - side]));
    pairs.clone().find_map(|(time, result)| {
        let (time, result) = (origin(own, time)?, origin(other, result)?);
        let (LogicalPlan::TableScan(scan), LogicalPlan::Aggregate(groups)) =
            (time.node, result.node)
        else {
            return None;
        };
        let extreme = Extreme::of(groups, result.at)?;
        if time.name() != extreme.time.name() || !extreme.sees_rows_of(scan) {
            return None;
        }
        let mut demand = Demand::any_row();
        demand.count_from(time.at, extreme.is_max)?;
        demand.needed.ends.has_ties = true;
        for (at, key) in extreme.keys.iter().enumerate() {
            let is_key = |one: &Origin<'_>| one.path == result.path && one.at == at;
            let equal = pairs.clone().filter(|pair| origins(other, pair.1).iter().any(is_key));
            let mut equal = equal.flat_map(|pair| origins(own, pair.0));
            let same = equal.find(|one| one.path == time.path && one.name() == key.name())?;
            demand.keys.insert(same.at);
        }
        let table = demand.pass_to(time.node)?.table;
        Some(Mark { path: time.path, table }.below(side))
    })
}

impl<'a> Extreme<'a> {
    /// Returns what a column of an aggregation is the extreme of.
    fn of(groups: &'a Aggregate, at: usize) -> Option<Self> {
        let keys = groups.group_expr.iter().map(|key| origin(&groups.input, key));
        let keys: Vec<Origin<'_>> = keys.collect::<Option<_>>()?;
        let call = unaliased(groups.aggr_expr.get(at.checked_sub(keys.len())?)?);
        let Expr::AggregateFunction(call) = call else { return None };
        let time = origin(&groups.input, call.params.args.first()?)?;
        let LogicalPlan::TableScan(scan) = time.node else { return None };
        let mut node = groups.input.as_ref();
        while matches!(node, LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_)) {
            node = node.inputs()[0];
        }
        let PartialState::Extreme(end) = registry::aggregate(&call.func).state else { return None };
        let fits = call.params.filter.is_none()
            && matches!(node, LogicalPlan::TableScan(_))
            && is_time(time.node, time.at)
            && keys.iter().all(|key| key.path == time.path);
        fits.then_some(Self { scan, is_max: end == End::Greatest, time, keys })
    }

    fn sees_rows_of(&self, other: &TableScan) -> bool {
        let id = |scan| TskvTable::of_scan(scan).map(|table| table.definition().id);
        let shared: Vec<Expr> = other.filters.iter().cloned().map(unnormalize_col).collect();
        let is_far_bound = |(time, op, bound): (&Expr, Operator, &Expr)| {
            let op = if self.is_max { Some(op) } else { op.swap() };
            matches!(op, Some(Operator::Gt | Operator::GtEq))
                && time.try_as_col().is_some_and(|column| column.name == self.time.name())
                && !bound.any_column_refs()
        };
        let is_key = |name: &str| self.keys.iter().any(|key| key.name() == name);
        let is_harmless = |filter: &Expr| {
            shared.contains(&unnormalize_col(filter.clone()))
                || comparisons(filter).any(is_far_bound)
                || filter.column_refs().iter().all(|column| is_key(&column.name))
        };
        id(self.scan) == id(other) && self.scan.filters.iter().all(is_harmless)
    }
}

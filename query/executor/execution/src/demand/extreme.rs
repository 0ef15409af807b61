//! A join of a table with its own greatest or least values: `(k, ts) IN (SELECT k, max(ts) …)`.
//!
//! Invariant: the aggregate sees each row of the table that has the keys of a joined row and lies
//! beyond its value. So there is no such row, and the joined one is the first of its group.

use datafusion::common::NullEquality;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Aggregate, Expr, Join, LogicalPlan, Operator, TableScan};
use expressions::functions::extremes::End;
use expressions::registry::{self, PartialState};

use super::origins::{Origin, below_projections, column_at, origin, origins};
use super::rule::tested_by_scan;
use super::sources::Routed;
use super::{Demand, TableKind, table_of};
use crate::plan_nodes::{comparisons, drops_unmatched, unaliased};

/// The greatest or least value of each group of a scan.
struct Extreme<'a> {
    scan: &'a TableScan,
    is_max: bool,
    value: Origin<'a>,
    keys: Vec<Origin<'a>>,
}

/// Finds a scan on one side of a join whose value must be an extreme of the other side.
pub(super) fn of_side(join: &Join, side: usize, kinds: &[TableKind]) -> Option<Routed> {
    if !drops_unmatched(join, side) || join.null_equality == NullEquality::NullEqualsNull {
        return None;
    }
    let inputs = [&join.left, &join.right];
    let (own, other) = (inputs[side], inputs[1 - side]);
    let pairs = join.on.iter().map(|(left, right)| [left, right]);
    let pairs = pairs.map(|pair| (pair[side], pair[1 - side]));
    pairs.clone().find_map(|(value, result)| {
        let (value, result) = (origin(own, value)?, origin(other, result)?);
        let (LogicalPlan::TableScan(scan), LogicalPlan::Aggregate(groups)) =
            (value.node, result.node)
        else {
            return None;
        };
        let extreme = Extreme::of(groups, result.at, kinds)?;
        if value.name() != extreme.value.name() || !extreme.sees_rows_of(scan, kinds) {
            return None;
        }
        let mut groups = Vec::new();
        for (at, key) in extreme.keys.iter().enumerate() {
            let is_key = |one: &Origin<'_>| one.path == result.path && one.at == at;
            let equal = pairs.clone().filter(|pair| origins(other, pair.1).iter().any(is_key));
            let mut equal = equal.flat_map(|pair| origins(own, pair.0));
            let same = equal.find(|one| one.path == value.path && one.name() == key.name())?;
            groups.push(column_at(value.node, same.at));
        }
        let order = column_at(value.node, value.at).sort(!extreme.is_max, false);
        Some(Routed { path: value.path, demand: Demand::first_of_groups(&groups, &[order]) })
    })
}

impl<'a> Extreme<'a> {
    /// Returns what a column of an aggregation is the extreme of.
    fn of(groups: &'a Aggregate, at: usize, kinds: &[TableKind]) -> Option<Self> {
        let keys = groups.group_expr.iter().map(|key| origin(&groups.input, key));
        let keys: Vec<Origin<'_>> = keys.collect::<Option<_>>()?;
        let call = unaliased(groups.aggr_expr.get(at.checked_sub(keys.len())?)?);
        let Expr::AggregateFunction(call) = call else { return None };
        let value = origin(&groups.input, call.params.args.first()?)?;
        let LogicalPlan::TableScan(scan) = value.node else { return None };
        let has_all_rows = match below_projections(&groups.input) {
            LogicalPlan::Filter(filter) => {
                let tested = tested_by_scan(&filter.input, kinds);
                split_conjunction(&filter.predicate).into_iter().all(|term| tested.contains(term))
            }
            other => matches!(other, LogicalPlan::TableScan(_)),
        };
        let PartialState::Extreme(end) = registry::aggregate(&call.func).state else { return None };
        let fits = call.params.filter.is_none()
            && has_all_rows
            && keys.iter().all(|key| key.path == value.path);
        fits.then_some(Self { scan, is_max: end == End::Greatest, value, keys })
    }

    fn sees_rows_of(&self, other: &TableScan, kinds: &[TableKind]) -> bool {
        let id = |scan| table_of(scan, kinds)?.rows_id();
        let shared: Vec<Expr> = other.filters.iter().cloned().map(unnormalize_col).collect();
        let is_far_bound = |(value, op, bound): (&Expr, Operator, &Expr)| {
            let op = if self.is_max { Some(op) } else { op.swap() };
            matches!(op, Some(Operator::Gt | Operator::GtEq))
                && value.try_as_col().is_some_and(|column| column.name == self.value.name())
                && !bound.any_column_refs()
        };
        let is_key = |name: &str| self.keys.iter().any(|key| key.name() == name);
        let is_harmless = |filter: &Expr| {
            shared.contains(&unnormalize_col(filter.clone()))
                || comparisons(filter).any(is_far_bound)
                || filter.column_refs().iter().all(|column| is_key(&column.name))
        };
        id(other).is_some_and(|other| id(self.scan) == Some(other))
            && self.scan.filters.iter().all(is_harmless)
    }
}

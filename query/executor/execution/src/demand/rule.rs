//! The optimizer rule that passes each demand from its source down to the scans.
//!
//! Invariant: a row may be left out if enough rows stay that have its groups and its tested values,
//! and come before it. That holds whatever the other side of a join has, so both sides may leave rows out.

use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchema, Result};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, Join, JoinType, LogicalPlan, Operator};
use expressions::barrier::Barrier;
use expressions::walk::{Walk, WalkPlan};

use super::origins::{column_at, source_of};
use super::sources::{Routed, is_searched, stated};
use super::{Demand, Order, Source, TableKind, table_of};
use crate::plan_nodes::{comparisons, drops_unmatched, unwidened};

/// Returns the expression of an input that a column of a node is; `None` if that input lacks it.
type Meaning<'a> = &'a dyn Fn(usize) -> Option<Expr>;

/// What an expression over the columns of a node is to one of its inputs.
enum Translation {
    Whole(Expr),
    /// It is decided by these, perhaps none, and by the other side of a join.
    Parts(Vec<Expr>),
    /// It may differ for two equal rows.
    Unknown,
}

/// Tells each scan of these kinds of tables which of its rows the query needs.
///
/// # Errors
/// None for a valid plan.
pub fn pass_demands(plan: LogicalPlan, kinds: &[TableKind]) -> Result<Transformed<LogicalPlan>> {
    let plan = plan.rewrite_up_with_subqueries(&mut |node| match node {
        LogicalPlan::Subquery(_) => assign(node, Vec::new(), kinds),
        other => Ok(Transformed::no(other)),
    });
    plan?.transform_data(|plan| assign(plan, Vec::new(), kinds))
}

/// Returns a plan that may yield only the demanded rows; `None` if no scan has a use for that.
pub(crate) fn with_demand(
    plan: &LogicalPlan,
    demand: Demand,
    kinds: &[TableKind],
) -> Option<LogicalPlan> {
    let plan = assign(plan.clone(), vec![demand.into()], kinds).ok()?;
    plan.transformed.then_some(plan.data)
}

fn assign(
    plan: LogicalPlan,
    demands: Vec<Routed>,
    kinds: &[TableKind],
) -> Result<Transformed<LogicalPlan>> {
    // The demands on the nodes that the walk has yet to visit. Those on the next one are last.
    let mut pending = vec![demands];
    plan.transform_down(|mut node| {
        let above = pending.pop().unwrap_or_default();
        for (side, input) in node.inputs().into_iter().enumerate().rev() {
            let passed =
                above.iter().filter_map(|Routed { path, demand }| match path.split_last() {
                    Some((next, rest)) => (*next == side)
                        .then(|| Routed { path: rest.to_vec(), demand: demand.clone() }),
                    None => demand.on_input(&node, side, input, kinds).map(Routed::from),
                });
            pending.push(stated(&node, side, kinds).into_iter().chain(passed).collect());
        }
        let LogicalPlan::TableScan(scan) = &node else { return Ok(Transformed::no(node)) };
        let own = above.iter().filter(|_| scan.fetch.is_none()).filter_map(|routed| {
            routed.demand.translate(node.schema(), &|at| Some(column_at(&node, at)), true)
        });
        let table = table_of(scan, kinds).and_then(|table| table.serving(&Vec::from_iter(own)));
        let (Some(table), LogicalPlan::TableScan(scan)) = (table, &mut node) else {
            return Ok(Transformed::no(node));
        };
        scan.source = provider_as_source(table);
        Ok(Transformed::yes(node))
    })
}

impl Demand {
    /// Returns what a node needs of one input, if this is needed of the node.
    fn on_input(
        &self,
        node: &LogicalPlan,
        side: usize,
        input: &LogicalPlan,
        kinds: &[TableKind],
    ) -> Option<Self> {
        let in_place = || self.translate(node.schema(), &|at| Some(column_at(input, at)), true);
        let below = match node {
            LogicalPlan::SubqueryAlias(_) => in_place()?,
            LogicalPlan::Extension(_) if Barrier::of(node).is_some() => in_place()?,
            LogicalPlan::Projection(list) => {
                let is_one_run = self.groups.is_empty() && self.is_direct();
                (is_one_run || !list.expr.iter().any(Expr::is_volatile)).then_some(())?;
                self.translate(node.schema(), &|at| Some(list.expr[at].clone().unalias()), true)?
            }
            LogicalPlan::Filter(filter) => {
                let (mut below, tested) = (in_place()?, tested_by_scan(input, kinds));
                let terms = split_conjunction(&filter.predicate).into_iter();
                for term in terms.filter(|term| !tested.contains(term)) {
                    below.add_condition(term, input.schema(), true);
                }
                below
            }
            // Its pages must come in one order, whichever rows are left out.
            _ if self.source == Source::Limit => return None,
            LogicalPlan::Union(_) => in_place()?,
            LogicalPlan::Sort(sort) if sort.fetch.is_none() => in_place()?,
            LogicalPlan::Join(join) if !is_searched(join, side) => {
                self.on_side(node, join, side)?
            }
            LogicalPlan::Aggregate(groups) if matches!(self.source, Source::Sort { .. }) => {
                let key = |at: usize| Some(groups.group_expr.get(at)?.clone().unalias());
                let untold = Self { tests: None, ..self.clone() };
                untold.translate(node.schema(), &key, false).filter(Self::has_keys)?
            }
            _ => return None,
        };
        (below.source != Source::Limit || below.is_direct()).then_some(below)
    }

    fn on_side(&self, node: &LogicalPlan, join: &Join, side: usize) -> Option<Self> {
        use JoinType::{Left, LeftMark, Right, RightMark};
        let input = [&join.left, &join.right][side];
        let own = |at: usize| {
            source_of(node, at).filter(|from| from.0 == side).map(|(_, at)| column_at(input, at))
        };
        let is_own =
            |expr: &Expr| matches!(translation(expr, node.schema(), &own), Translation::Whole(_));
        let first_keys = self.orders.iter().filter_map(|order| Some(&order.keys.first()?.expr));
        let tested = self.tests.iter().flatten().map(|test| &test.operand);
        // Each row of this side is in the result, so its partners do not matter.
        if matches!((join.join_type, side), (Left | LeftMark, 0) | (Right | RightMark, 1))
            && first_keys.chain(tested).chain(&self.groups).all(is_own)
        {
            return self.translate(node.schema(), &own, false);
        }
        let mut below = self.translate(node.schema(), &own, true)?;
        for (left, right) in &join.on {
            below.add_test([left, right][side].clone(), None);
        }
        below.add_join_filter(join, side);
        let is_unordered = self.orders.iter().all(|order| order.keys.is_empty());
        (is_unordered || below.has_keys()).then_some(below)
    }

    fn has_keys(&self) -> bool {
        self.orders.iter().all(|order| !order.keys.is_empty())
    }

    pub(super) fn add_join_filter(&mut self, join: &Join, side: usize) {
        let schema = [&join.left, &join.right][side].schema();
        for term in join.filter.iter().flat_map(split_conjunction) {
            self.add_condition(term, schema, drops_unmatched(join, side));
        }
    }

    /// Adds the columns of a schema that a condition reads. It `is_required` if a row has no effect
    /// unless it passes.
    pub(super) fn add_condition(&mut self, term: &Expr, schema: &DFSchema, is_required: bool) {
        if has_hidden_inputs(term) {
            self.tests = None;
        }
        let is_own = |column| schema.maybe_index_of_column(column).is_some();
        let mut bounds = comparisons(term).filter_map(|(operand, op, bound)| {
            let passes_small = match op {
                Operator::Lt | Operator::LtEq => true,
                Operator::Gt | Operator::GtEq => false,
                _ => return None,
            };
            let operand = unwidened(operand, schema);
            (is_required && is_own(operand.try_as_col()?)).then_some((operand, passes_small, bound))
        });
        let rest = bounds.next().map_or(term, |(operand, passes_small, bound)| {
            self.add_test(operand.clone(), Some(passes_small));
            bound
        });
        let mut columns = Vec::from_iter(rest.column_refs());
        columns.sort_unstable();
        for column in columns.into_iter().filter(|column| is_own(*column)) {
            self.add_test(Expr::Column(column.clone()), None);
        }
    }

    /// Expresses it in the columns of an input. An order ends before a key that the input lacks,
    /// unless rows with equal tests have the `same_partners`, and so the same values of that key.
    fn translate(&self, of: &DFSchema, meaning: Meaning<'_>, same_partners: bool) -> Option<Self> {
        use Translation::{Parts, Unknown, Whole};
        let tests = self.tests.as_ref().map(|_| Vec::new());
        let mut below = Self { groups: Vec::new(), orders: Vec::new(), tests, ..self.clone() };
        let mut loose = Vec::new();
        for group in &self.groups {
            match translation(group, of, meaning) {
                Whole(group) => below.groups.push(group),
                Parts(parts) => loose.extend(parts),
                Unknown => return None,
            }
        }
        for test in self.tests.iter().flatten() {
            match translation(&test.operand, of, meaning) {
                Whole(operand) => below.add_test(operand, test.passes_small),
                Parts(parts) => loose.extend(parts),
                Unknown => below.tests = None,
            }
        }
        for order in &self.orders {
            let (mut keys, mut with_ties) = (Vec::new(), order.with_ties);
            for key in &order.keys {
                match translation(&key.expr, of, meaning) {
                    Whole(expr) => keys.push(key.with_expr(expr)),
                    Parts(parts) if same_partners && (parts.is_empty() || keys.is_empty()) => {
                        loose.extend(parts);
                    }
                    Parts(_) | Unknown => {
                        with_ties = true;
                        break;
                    }
                }
            }
            below.orders.push(Order { keys, with_ties });
        }
        loose.into_iter().for_each(|part| below.add_test(part, None));
        Some(below)
    }
}

/// Returns the conditions that a plan is sure to test before it counts its rows.
pub(super) fn tested_by_scan<'a>(plan: &'a LogicalPlan, kinds: &[TableKind]) -> &'a [Expr] {
    match plan {
        LogicalPlan::TableScan(scan)
            if table_of(scan, kinds).is_some_and(|table| table.tests_filters()) =>
        {
            &scan.filters
        }
        _ => &[],
    }
}

fn translation(expr: &Expr, schema: &DFSchema, meaning: Meaning<'_>) -> Translation {
    let mut uses = Vec::from_iter(expr.column_refs_counts());
    uses.sort_unstable();
    let places = uses.iter().map(|(column, _)| schema.maybe_index_of_column(column));
    let Some(places) = places.collect::<Option<Vec<_>>>() else { return Translation::Unknown };
    let parts = Vec::from_iter(places.into_iter().filter_map(meaning));
    if has_hidden_inputs(expr) || parts.iter().any(has_hidden_inputs) {
        return Translation::Unknown;
    }
    // An expression is put in at most once, so that a stack of projections cannot double it.
    let is_small =
        uses.iter().zip(&parts).all(|(it, part)| it.1 == 1 || part.try_as_col().is_some());
    if parts.is_empty() || parts.len() < uses.len() || !is_small {
        return Translation::Parts(parts);
    }
    let whole = expr.clone().transform_up(|part| {
        let at = uses.iter().position(|(column, _)| part.try_as_col() == Some(*column));
        Ok(at.map_or(Transformed::no(part), |at| Transformed::yes(parts[at].clone())))
    });
    whole.data().map_or(Translation::Unknown, Translation::Whole)
}

/// Returns whether an expression may differ for two rows that are equal in its columns.
fn has_hidden_inputs(expr: &Expr) -> bool {
    let found = expr.exists(|part| {
        Ok(match part {
            Expr::ScalarSubquery(inner) => !inner.subquery.all_out_ref_exprs().is_empty(),
            Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_) => true,
            Expr::GroupingSet(_) => true,
            other => other.is_volatile_node(),
        })
    });
    found.unwrap_or(true)
}

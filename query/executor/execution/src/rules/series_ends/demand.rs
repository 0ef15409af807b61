//! What a node needs of its input, and what that input then needs of its own.
//!
//! Invariant: a row may be left out if enough rows stay that have its keys and come before it in
//! time. More keys only keep more rows, so each column that chooses rows on the way becomes a key.

use std::collections::BTreeSet;

use cluster::Ends;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Operator, SortExpr, TableScan};
use expressions::walk::Walk;
use model::ColumnKind;

use super::Mark;
use super::origins::{is_time, place_of, source_of};
use crate::plan_nodes::comparisons;
use crate::table::TskvTable;
use crate::table::ends::{Gain, NeededEnds};

/// The first rows by time for each combination of some keys. Columns are places in one plan.
#[derive(Clone)]
pub(super) struct Demand {
    pub(super) needed: NeededEnds,
    /// `None` if any one row will do.
    time: Option<usize>,
    pub(super) keys: BTreeSet<usize>,
}

impl Demand {
    pub(super) fn any_row() -> Self {
        let needed = NeededEnds {
            ends: Ends::LAST_ROW,
            count: None,
            has_both_ends: false,
            gain: Gain::Always,
            key_tags: Vec::new(),
        };
        Self { needed, time: None, keys: BTreeSet::new() }
    }

    /// Sets the end that rows are counted from. `None` if it has another one.
    pub(super) fn count_from(&mut self, time: usize, is_backward: bool) -> Option<()> {
        if self.time.is_none() {
            (self.time, self.needed.ends.is_backward) = (Some(time), is_backward);
        }
        let is_only_end = self.needed.ends.is_backward == is_backward && !self.needed.has_both_ends;
        (self.time == Some(time) && is_only_end).then_some(())
    }

    /// Asks for the least or the greatest time. Both can be had, because neither depends on which
    /// of its ties comes first, or how often.
    pub(super) fn add_extreme(&mut self, time: usize, is_greatest: bool) -> Option<()> {
        if self.count_from(time, is_greatest).is_none() {
            (self.time == Some(time) && !self.needed.ends.has_ties).then_some(())?;
            self.needed.has_both_ends = true;
        }
        Some(())
    }

    /// Asks for the first rows of an order. `None` unless that has the time.
    pub(super) fn order_by(
        &mut self,
        plan: &LogicalPlan,
        order: &[SortExpr],
        is_backward: impl Fn(&SortExpr) -> bool,
    ) -> Option<()> {
        self.needed.ends.has_ties = true;
        for sort in order {
            match place_of(plan, &sort.expr).filter(|at| is_time(plan, *at)) {
                Some(time) => return self.count_from(time, is_backward(sort)),
                None => self.add_keys(plan, [&sort.expr])?,
            }
        }
        None
    }

    /// Adds the columns that expressions read of a plan. `None` if they depend on more than columns.
    pub(super) fn add_keys<'a>(
        &mut self,
        plan: &LogicalPlan,
        exprs: impl IntoIterator<Item = &'a Expr>,
    ) -> Option<()> {
        for expr in exprs {
            if has_hidden_inputs(expr) {
                return None;
            }
            let columns = expr.column_refs().into_iter();
            self.keys.extend(columns.filter_map(|one| plan.schema().maybe_index_of_column(one)));
        }
        Some(())
    }

    /// Adds a condition. A bound at the far end of the times passes the first rows if it passes any.
    fn add_condition(&mut self, plan: &LogicalPlan, condition: &Expr) -> Option<()> {
        for term in split_conjunction(condition) {
            let far_bound = comparisons(term).find_map(|(time, op, bound)| {
                let is_backward = match op {
                    Operator::Gt | Operator::GtEq => true,
                    Operator::Lt | Operator::LtEq => false,
                    _ => return None,
                };
                let time = place_of(plan, time).filter(|at| is_time(plan, *at))?;
                self.count_from(time, is_backward).map(|()| bound)
            });
            self.add_keys(plan, [far_bound.unwrap_or(term)])?;
        }
        Some(())
    }

    /// Finds a scan that can leave out rows, if this is all that is needed of a plan.
    pub(super) fn pass_to(mut self, plan: &LogicalPlan) -> Option<Mark> {
        let input = match plan {
            LogicalPlan::TableScan(scan) => return self.mark(scan),
            LogicalPlan::Join(join) => {
                return (0..2).find_map(|side| self.of_side(plan, side)?.pass_to_side(join, side));
            }
            LogicalPlan::SubqueryAlias(alias) => &alias.input,
            LogicalPlan::Sort(sort) if sort.fetch.is_none() => &sort.input,
            LogicalPlan::Filter(filter) => {
                self.add_condition(&filter.input, &filter.predicate)?;
                &filter.input
            }
            LogicalPlan::Projection(list) if !list.expr.iter().any(Expr::is_volatile) => {
                let keys = std::mem::take(&mut self.keys);
                self.add_keys(&list.input, keys.into_iter().map(|at| &list.expr[at]))?;
                if let Some(time) = &mut self.time {
                    *time = source_of(plan, *time)?.1;
                }
                &list.input
            }
            _ => return None,
        };
        Some(self.pass_to(input)?.below(0))
    }

    /// Returns the demand in the columns of one side of a join.
    fn of_side(&self, join: &LogicalPlan, side: usize) -> Option<Self> {
        let mut own = Self { keys: BTreeSet::new(), ..self.clone() };
        if let Some(time) = &mut own.time {
            *time = source_of(join, *time).filter(|(input, _)| *input == side)?.1;
        }
        for key in &self.keys {
            let (input, at) = source_of(join, *key)?;
            own.keys.extend((input == side).then_some(at));
        }
        Some(own)
    }

    /// Like [`Self::pass_to`], for a demand in the columns of one side of a join.
    pub(super) fn pass_to_side(mut self, join: &Join, side: usize) -> Option<Mark> {
        let input = [&join.left, &join.right][side];
        self.add_keys(input, join.on.iter().map(|(left, right)| [left, right][side]))?;
        match &join.filter {
            Some(filter) if super::drops_unmatched(join, side) => {
                self.add_condition(input, filter)?;
            }
            filter => self.add_keys(input, filter)?,
        }
        Some(self.pass_to(input)?.below(side))
    }

    fn mark(mut self, scan: &TableScan) -> Option<Mark> {
        let table = TskvTable::of_scan(scan).filter(TskvTable::needs_all_rows)?;
        let keys = self.keys.iter().map(|at| scan.projected_schema.field(*at).name());
        let columns = keys.clone().filter_map(|name| table.definition().column(name));
        self.needed.key_tags = columns
            .filter(|column| column.kind == ColumnKind::Tag)
            .map(|column| column.id)
            .collect();
        let mut others = keys.filter(|name| table.kind_of(name) != Some(ColumnKind::Tag));
        if let Some(name) = others.next() {
            // Any field may be asked for its distinct values; only an index suggests that it is a key.
            let field = table.dividing_field(name);
            self.needed.ends.by =
                Some(field.filter(|id| self.time.is_some() || table.has_index(*id))?);
        }
        let fits = others.next().is_none();
        fits.then(|| Mark { path: Vec::new(), table: table.with_ends(Some(self.needed)) })
    }
}

/// Returns whether an expression may differ for two rows that are equal in its columns.
fn has_hidden_inputs(expr: &Expr) -> bool {
    let found = expr.exists(|part| {
        Ok(match part {
            Expr::ScalarSubquery(inner) => !inner.subquery.all_out_ref_exprs().is_empty(),
            Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_) => true,
            other => other.is_volatile_node(),
        })
    });
    found.unwrap_or(true)
}

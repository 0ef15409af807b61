//! Moves the conditions on the time out of a subquery or a WITH query, so that they are the range
//! of the aggregation, and the readings around it can be seen.
//!
//! Invariant: a condition of a view stays, because it may hide rows that the reader must not see.

use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan, ident};
use expressions::walk::Walk;
use timelines::node::TIME;
use values::error::Result;

use super::{Readings, replaced, terms_of};
use crate::query::select::filtered;

impl Readings<'_> {
    /// Returns the input of the aggregation with those conditions right above the item of FROM that
    /// has the readings; `None` if there are none. `views` are the plans of the statement's views.
    pub(in crate::query::timelines) fn with_inner_ranges_lifted(
        &self,
        views: &[LogicalPlan],
    ) -> Result<Option<LogicalPlan>> {
        let (item, leaf) = (self.item(), self.spine.len() - 1);
        let schema = self.spine[item].plan.schema();
        if item == leaf || !self.time.column_refs().iter().all(|column| schema.has_column(column)) {
            return Ok(None);
        }
        // Below an outer join, a condition removes partners and not rows.
        let is_join = |depth: &usize| matches!(self.spine[*depth].plan, LogicalPlan::Join(_));
        let above_joins = item..(item..leaf).find(is_join).unwrap_or(leaf);
        let (mut rows, mut lifted) = (self.leaf().plan.clone(), Vec::new());
        for depth in (0..leaf).rev() {
            let node = self.spine[depth].plan;
            let is_own_filter = above_joins.contains(&depth)
                && matches!(node, LogicalPlan::Filter(_))
                && !is_within(node, views)?;
            rows = match is_own_filter {
                true => filtered(rows, conjunction(self.lift_terms(depth, &mut lifted)?))?,
                false => with_input(node, self.spine[depth + 1].side(), rows)?,
            };
            if depth == item {
                if lifted.is_empty() {
                    return Ok(None);
                }
                rows = filtered(rows, conjunction(std::mem::take(&mut lifted)))?;
            }
        }
        Ok(Some(rows))
    }

    /// Adds a filter's conditions on the time to a list, and returns its other terms.
    fn lift_terms(&self, depth: usize, lifted: &mut Vec<Expr>) -> Result<Vec<Expr>> {
        let (place, mut others) = (&self.spine[depth], Vec::new());
        for term in terms_of(place.plan) {
            let usage = match term {
                Expr::IsNotNull(_) => None,
                _ => Some(self.usage_at(place, &term)?),
            };
            match usage.filter(|usage| usage.is_of_time_alone()) {
                Some(usage) => lifted.push(replaced(usage.expr, &ident(TIME), &self.time)?),
                None => others.push(term),
            }
        }
        Ok(others)
    }
}

fn is_within(node: &LogicalPlan, plans: &[LogicalPlan]) -> Result<bool> {
    for plan in plans {
        if plan.exists(|part| Ok(part == node))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns a node with other rows, of the same columns, as one of its inputs.
fn with_input(node: &LogicalPlan, side: usize, rows: LogicalPlan) -> Result<LogicalPlan> {
    let (mut rows, mut sides) = (Some(rows), 0..);
    let replace = |input| match rows.take_if(|_| sides.next() == Some(side)) {
        Some(rows) => Ok(Transformed::yes(rows)),
        None => Ok(Transformed::no(input)),
    };
    Ok(node.clone().map_children(replace)?.data)
}

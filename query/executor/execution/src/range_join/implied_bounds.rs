//! An optimizer rule that gives a join on ranges or shapes the bounds by which it can search.
//!
//! `ON during @> time` also gets `lower(during) <= time AND time <= upper(during)`, as integers, and
//! `ON ST_Contains(area, position)` the same for the extents of both on one axis.
//!
//! Invariant: the operator stays, and implies the added terms.

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Join, LogicalPlan};
use expressions::walk::Walk;

/// The start and the end of two operands, as integers. Both are inclusive.
type Extents = [[Expr; 2]; 2];

/// Returns pairs of extents, each of which overlaps wherever a call is true.
pub type FindExtents = fn(&ScalarFunction) -> Result<Vec<Extents>>;

/// Adds to the condition of a join the bounds that its first such call implies.
///
/// # Errors
/// Only internal ones.
pub fn add_bounds(plan: LogicalPlan, finders: &[FindExtents]) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Join(mut join) = plan else { return Ok(Transformed::no(plan)) };
    let Some([[start, end], [other_start, other_end]]) = first_extents(&join, finders)? else {
        return Ok(Transformed::no(LogicalPlan::Join(join)));
    };
    let bounds = [start.lt_eq(other_end), other_start.lt_eq(end)];
    join.filter = conjunction(join.filter.take().into_iter().chain(bounds));
    Ok(Transformed::yes(LogicalPlan::Join(join)))
}

fn first_extents(join: &Join, finders: &[FindExtents]) -> Result<Option<Extents>> {
    let Some(filter) = &join.filter else { return Ok(None) };
    for term in split_conjunction(filter) {
        let Expr::ScalarFunction(call) = term else { continue };
        for find in finders {
            for extents in find(call)? {
                if are_on_different_sides(&extents, join) && !may_vary(term)? {
                    // The rule runs in each pass of the optimizer.
                    return Ok((!has_first_call(filter, &extents[0][0])?).then_some(extents));
                }
            }
        }
    }
    Ok(None)
}

fn may_vary(term: &Expr) -> Result<bool> {
    term.exists(|part| {
        let is_query =
            matches!(part, Expr::ScalarSubquery(_) | Expr::InSubquery(_) | Expr::Exists(_));
        Ok(is_query || part.is_volatile_node())
    })
}

/// Returns whether a filter has the first call of a bound. The simplifier may have changed the rest.
fn has_first_call(filter: &Expr, bound: &Expr) -> Result<bool> {
    let mut first = bound;
    bound.apply(|part| {
        if !matches!(part, Expr::ScalarFunction(_)) {
            return Ok(TreeNodeRecursion::Continue);
        }
        first = part;
        Ok(TreeNodeRecursion::Stop)
    })?;
    filter.exists(|part| Ok(part == first))
}

fn are_on_different_sides([one, other]: &Extents, join: &Join) -> bool {
    let reads_only = |extent: &[Expr; 2], side: &LogicalPlan| {
        extent.iter().all(|end| {
            let columns = end.column_refs();
            !columns.is_empty() && columns.into_iter().all(|it| side.schema().has_column(it))
        })
    };
    (reads_only(one, &join.left) && reads_only(other, &join.right))
        || (reads_only(one, &join.right) && reads_only(other, &join.left))
}

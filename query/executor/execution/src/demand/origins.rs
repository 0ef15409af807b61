//! Traces a column through the nodes that hand it on unchanged.

use datafusion::logical_expr::{Expr, JoinType, LogicalPlan};

use crate::plan_nodes::{unaliased, unwidened};

/// A column of the node that makes it.
pub(super) struct Origin<'a> {
    pub(super) node: &'a LogicalPlan,
    pub(super) at: usize,
    /// The input that leads to the node, at each node from there up.
    pub(super) path: Vec<usize>,
}

impl Origin<'_> {
    pub(super) fn name(&self) -> &str {
        self.node.schema().field(self.at).name()
    }
}

/// Returns the place of the column that an expression is.
fn place_of(plan: &LogicalPlan, expr: &Expr) -> Option<usize> {
    plan.schema().maybe_index_of_column(unaliased(expr).try_as_col()?)
}

/// Returns the input that a column comes from, and its place there.
pub(super) fn source_of(plan: &LogicalPlan, at: usize) -> Option<(usize, usize)> {
    match plan {
        LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => Some((0, at)),
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => Some((0, at)),
        LogicalPlan::Projection(list) => Some((0, place_of(&list.input, &list.expr[at])?)),
        LogicalPlan::Join(join) => {
            match (join.join_type, at.checked_sub(join.left.schema().fields().len())) {
                (JoinType::LeftMark | JoinType::RightMark, _)
                    if at + 1 == plan.schema().fields().len() =>
                {
                    None
                }
                (JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark, _) => {
                    Some((1, at))
                }
                (_, Some(at)) => Some((1, at)),
                (_, None) => Some((0, at)),
            }
        }
        _ => None,
    }
}

pub(super) fn column_at(plan: &LogicalPlan, at: usize) -> Expr {
    plan.schema().qualified_field(at).into()
}

/// Returns the first node of a plan that does more than compute or name columns.
pub(super) fn below_projections(mut plan: &LogicalPlan) -> &LogicalPlan {
    while matches!(plan, LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_)) {
        plan = plan.inputs()[0];
    }
    plan
}

/// Returns columns that are equal to an expression in each row where their node has a row.
pub(super) fn origins<'a>(plan: &'a LogicalPlan, expr: &Expr) -> Vec<Origin<'a>> {
    key_place(plan, expr).map(|at| origins_at(plan, at)).unwrap_or_default()
}

fn key_place(plan: &LogicalPlan, expr: &Expr) -> Option<usize> {
    place_of(plan, unwidened(unaliased(expr), plan.schema()))
}

fn origins_at(plan: &LogicalPlan, at: usize) -> Vec<Origin<'_>> {
    let source = match plan {
        LogicalPlan::Projection(list) => key_place(&list.input, &list.expr[at]).map(|at| (0, at)),
        _ => source_of(plan, at),
    };
    let Some((side, at)) = source else { return vec![Origin { node: plan, at, path: Vec::new() }] };
    let (inputs, mut sources) = (plan.inputs(), vec![(side, at)]);
    if let LogicalPlan::Join(join) = plan
        && matches!((join.join_type, side), (JoinType::Inner, _) | (JoinType::Left, 0))
    {
        let mut pairs = join.on.iter().map(|(left, right)| [left, right]);
        let pair = pairs.find(|pair| key_place(inputs[side], pair[side]) == Some(at));
        let partner = pair.and_then(|pair| key_place(inputs[1 - side], pair[1 - side]));
        sources.extend(partner.map(|at| (1 - side, at)));
    }
    let mut all = Vec::new();
    for (side, at) in sources {
        for mut origin in origins_at(inputs[side], at) {
            origin.path.push(side);
            all.push(origin);
        }
    }
    all
}

/// Returns the column that an expression hands on, or that is missing where it is NULL.
pub(super) fn origin<'a>(plan: &'a LogicalPlan, expr: &Expr) -> Option<Origin<'a>> {
    origins(plan, expr).into_iter().next()
}

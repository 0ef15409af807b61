//! The node that keeps the conditions of a query from the rows which a policy or a view hides.
//!
//! In `SELECT * FROM t WHERE k::int = 7 AND time > $1`, the cast would name a hidden `k` in its
//! error, so it stays above the barrier. The comparison is *leakproof*: it cannot fail and has no
//! effect, so it passes and reaches the scan. A barrier that no other condition can reach is left
//! out, and the plan is then that of a plain WHERE.

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, DFSchemaRef, Result};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Distinct, Expr, ExprSchemable, Extension, Filter, LogicalPlan, Operator,
    UserDefinedLogicalNodeCore,
};
use values::error::Error;

use crate::registry;
use crate::rules::walk::columns_read;
use crate::walk::{Walk, WalkPlan};

/// Passes on the rows of its input.
#[derive(Debug, PartialEq, Eq, PartialOrd, Hash)]
pub struct Barrier {
    input: Arc<LogicalPlan>,
    hides: Hiding,
}

/// What hides rows below a barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Hash)]
pub enum Hiding {
    /// A filter of policies. Whatever is computed below it is computed for all rows in any case.
    Policies,
    /// The query of a view, whose select list must not be computed for hidden rows either.
    View,
}

/// What the nodes above a place may push down to it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Exposure {
    Nothing,
    Leakproof,
    Anything,
}

impl Barrier {
    /// Returns the node that a plan is.
    pub fn of(plan: &LogicalPlan) -> Option<&Self> {
        let LogicalPlan::Extension(extension) = plan else { return None };
        extension.node.as_any().downcast_ref()
    }

    fn above(input: LogicalPlan, hides: Hiding) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(Self { input: Arc::new(input), hides }) })
    }

    /// Returns the barrier with the leakproof ones of some conditions below it and the others above.
    /// Returns `None` if none passes.
    pub(crate) fn filtered(&self, terms: Vec<&Expr>) -> Result<Option<LogicalPlan>> {
        let passes = |term: &Expr| match self.hides {
            Hiding::Policies => is_leakproof(term, self.input.schema()),
            Hiding::View => stays_leakproof(term, &self.input),
        };
        let (passing, staying): (Vec<Expr>, Vec<Expr>) =
            terms.into_iter().cloned().partition(passes);
        let Some(passing) = conjunction(passing) else { return Ok(None) };
        let below = LogicalPlan::Filter(Filter::try_new(passing, Arc::clone(&self.input))?);
        let barrier = Self::above(below, self.hides);
        Ok(Some(match conjunction(staying) {
            Some(staying) => LogicalPlan::Filter(Filter::try_new(staying, Arc::new(barrier))?),
            None => barrier,
        }))
    }
}

/// Puts a barrier above each relation that hides rows, if a condition that may leak could reach it.
/// `hiding` is asked with the alias of each relation.
///
/// # Errors
/// None for a plan of the analyzer.
pub fn place_barriers(
    plan: LogicalPlan,
    hiding: &dyn Fn(&str) -> Option<Hiding>,
) -> Result<LogicalPlan> {
    // A lateral subquery becomes a condition of a join, which may then move to the other side.
    let mut is_lateral = false;
    plan.inspect_with_subqueries(&mut |node| {
        is_lateral |= node.inputs().iter().any(|input| matches!(input, LogicalPlan::Subquery(_)))
            || (matches!(node, LogicalPlan::Join(_)) && !node.all_out_ref_exprs().is_empty());
        Ok(TreeNodeRecursion::Continue)
    })?;
    let exposure = if is_lateral { Exposure::Anything } else { Exposure::Nothing };
    place(plan, exposure, hiding)
}

#[recursive::recursive]
fn place(
    plan: LogicalPlan,
    above: Exposure,
    hiding: &dyn Fn(&str) -> Option<Hiding>,
) -> Result<LogicalPlan> {
    let hides = match &plan {
        LogicalPlan::SubqueryAlias(named) => hiding(named.alias.table()),
        _ => None,
    };
    let is_needed = |hides: &Hiding| match (above, hides) {
        (Exposure::Leakproof, Hiding::View) => {
            !plan.schema().columns().iter().all(|column| is_plain(column, &plan))
        }
        _ => above == Exposure::Anything,
    };
    let hides = hides.filter(is_needed);
    let below = exposure_below(&plan, if hides.is_some() { Exposure::Leakproof } else { above })?;
    let within = |inner| place(inner, Exposure::Anything, hiding).map(Transformed::yes);
    let plan = plan.map_subqueries(within)?.data;
    let plan = plan.map_children(|input| place(input, below, hiding).map(Transformed::yes))?.data;
    Ok(match hides {
        Some(hides) => Barrier::above(plan, hides),
        None => plan,
    })
}

fn exposure_below(node: &LogicalPlan, above: Exposure) -> Result<Exposure> {
    let mut exposure = match node {
        LogicalPlan::Filter(_) | LogicalPlan::Join(_) => above.max(Exposure::Leakproof),
        LogicalPlan::Extension(_) => return Ok(Exposure::Anything),
        _ => above,
    };
    let schema = columns_read(node)?;
    node.apply_expressions(|expr| {
        // A condition takes along the expressions of the columns that it reads, but no aggregate.
        let is_moved = exposure > Exposure::Nothing
            && !matches!(node, LogicalPlan::Aggregate(own) if own.aggr_expr.contains(expr));
        if expr.exists(|part| Ok(is_subquery(part)))? || (is_moved && !is_leakproof(expr, &schema))
        {
            exposure = Exposure::Anything;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(exposure)
}

fn is_subquery(expr: &Expr) -> bool {
    matches!(
        expr,
        Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_)
    )
}

/// Returns whether an expression tells nothing about a row but its result.
fn is_leakproof(expr: &Expr, schema: &DFSchema) -> bool {
    let leaks = expr.exists(|part| {
        let is_safe = match part {
            Expr::Alias(_)
            | Expr::Column(_)
            | Expr::OuterReferenceColumn(..)
            | Expr::Not(_)
            | Expr::IsNull(_)
            | Expr::IsNotNull(_)
            | Expr::IsTrue(_)
            | Expr::IsFalse(_)
            | Expr::IsUnknown(_)
            | Expr::IsNotTrue(_)
            | Expr::IsNotFalse(_)
            | Expr::IsNotUnknown(_)
            | Expr::Between(_)
            | Expr::InList(_) => true,
            Expr::BinaryExpr(binary) => is_comparison(binary.op),
            Expr::Like(like) => !like.pattern.any_column_refs(),
            Expr::Cast(cast) => {
                cast.expr.get_type(schema).is_ok_and(|from| never_fails(&from, cast.field.data_type()))
            }
            Expr::ScalarFunction(call) => registry::scalar(&call.func).is_leakproof,
            _ => false,
        };
        let calls_routine =
            matches!(part, Expr::ScalarFunction(call) if registry::routine_name(&call.func).is_some());
        Ok(!is_safe
            && (part.any_column_refs() || part.contains_outer() || is_subquery(part) || calls_routine))
    });
    !leaks.unwrap_or(true)
}

fn is_comparison(op: Operator) -> bool {
    use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq, Or};
    matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom | And | Or)
}

fn never_fails(from: &DataType, to: &DataType) -> bool {
    let is_wider = to.primitive_width() > from.primitive_width();
    match (from, to) {
        (DataType::Timestamp(unit, Some(_)), DataType::Timestamp(same, Some(_))) => unit == same,
        (DataType::Dictionary(_, values), _) => never_fails(values, to),
        _ => {
            from == to
                || (from.is_string() && to.is_string())
                || (from.is_integer() && (to.is_floating() || (to.is_signed_integer() && is_wider)))
                || (from.is_floating() && to.is_floating() && is_wider)
        }
    }
}

/// Returns whether an expression is still leakproof when it has been pushed down through a plan.
fn stays_leakproof(expr: &Expr, input: &LogicalPlan) -> bool {
    is_leakproof(expr, input.schema())
        && expr.column_refs().into_iter().all(|column| is_plain(column, input))
}

/// Returns whether a condition on a column of a plan moves no expression that may leak.
#[recursive::recursive]
fn is_plain(column: &Column, plan: &LogicalPlan) -> bool {
    let Some(at) = plan.schema().maybe_index_of_column(column) else { return false };
    let in_place = |input: &&LogicalPlan| {
        input.schema().columns().get(at).is_some_and(|column| is_plain(column, input))
    };
    match plan {
        LogicalPlan::TableScan(_) | LogicalPlan::Limit(_) => true,
        LogicalPlan::Projection(node) => {
            node.expr.get(at).is_some_and(|expr| stays_leakproof(expr, &node.input))
        }
        LogicalPlan::Aggregate(node) => {
            node.group_expr.get(at).is_none_or(|key| stays_leakproof(key, &node.input))
        }
        LogicalPlan::Join(node) => is_plain(column, &node.left) || is_plain(column, &node.right),
        LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::Union(_)
        | LogicalPlan::Distinct(Distinct::All(_)) => plan.inputs().iter().all(in_place),
        _ => Barrier::of(plan).is_some_and(|barrier| is_plain(column, &barrier.input)),
    }
}

impl UserDefinedLogicalNodeCore for Barrier {
    fn name(&self) -> &'static str {
        "SecurityBarrier"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![self.input.as_ref()]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        self.input.schema().fields().iter().map(|field| field.name().clone()).collect()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecurityBarrier")
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        let input = inputs.pop().ok_or_else(|| Error::internal("a barrier has an input"))?;
        Ok(Self { input: Arc::new(input), hides: self.hides })
    }

    fn necessary_children_exprs(&self, output_columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![output_columns.to_vec()])
    }

    fn supports_limit_pushdown(&self) -> bool {
        true
    }
}

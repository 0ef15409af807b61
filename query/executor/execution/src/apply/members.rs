//! A rule: the members of a document are read before its row is repeated for the elements of an array.
//!
//! `SELECT j ->> 'id', e FROM t, jsonb_array_elements(j -> 'items') e` would copy and search `j` for each element.
//! Invariant: only calls that cannot fail move, because they also meet the rows that have no element.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, ExprSchema, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, ident};
use datafusion::optimizer::OptimizerConfig;
use expressions::registry::{self, Role};
use expressions::walk::Walk;
use values::sql_type::SqlType;

use crate::apply::Apply;

/// Moves such calls of a projection or an aggregation below the Apply node that unpacks.
pub fn read_members_first(
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let input = match &plan {
        LogicalPlan::Projection(node) => &node.input,
        LogicalPlan::Aggregate(node) if !matches!(node.group_expr[..], [Expr::GroupingSet(_)]) => {
            &node.input
        }
        _ => return Ok(Transformed::no(plan)),
    };
    if unpacking(input).is_none() {
        return Ok(Transformed::no(plan));
    }
    // A string may be no document.
    let is_json = |column: &Column| {
        input
            .schema()
            .field_from_column(column)
            .is_ok_and(|field| SqlType::of_field(field).is_json())
    };
    let (names, mut moved, mut exprs) = (NamePreserver::new(&plan), Vec::new(), Vec::new());
    for expr in plan.expressions() {
        let name = names.save(&expr);
        let rest = expr.transform_down(|part| {
            if !document_of(&part)
                .is_some_and(|column| is_json(column) && is_repeated(input, column))
            {
                return Ok(Transformed::no(part));
            }
            let member = config.alias_generator().next("?member?");
            moved.push(part.alias(&member));
            Ok(Transformed::new(ident(member), true, TreeNodeRecursion::Jump))
        });
        exprs.push(name.restore(rest?.data));
    }
    if moved.is_empty() {
        return Ok(Transformed::no(plan));
    }
    plan.with_new_exprs(exprs, vec![with_members(input, &moved)?]).map(Transformed::yes)
}

/// Returns the column of `column -> 'a' ->> 'b'`.
fn document_of(expr: &Expr) -> Option<&Column> {
    let arguments = registry::arguments_of(expr, Role::JsonMember)?;
    let ([document] | [document, Expr::Literal(..)]) = arguments else { return None };
    document.try_as_col().or_else(|| document_of(document))
}

/// Returns the node that unpacks arrays or documents, below some filters and projections.
fn unpacking(plan: &LogicalPlan) -> Option<&Apply> {
    match plan {
        LogicalPlan::Filter(node) => unpacking(&node.input),
        LogicalPlan::Projection(node) => unpacking(&node.input),
        LogicalPlan::Extension(extension) => {
            let apply = extension.node.as_any().downcast_ref::<Apply>()?;
            (apply.width() < apply.input.schema().fields().len()).then_some(apply)
        }
        _ => None,
    }
}

/// Returns whether a column comes unchanged from the outer rows of that node.
fn is_repeated(plan: &LogicalPlan, column: &Column) -> bool {
    match plan {
        LogicalPlan::Filter(node) => is_repeated(&node.input, column),
        LogicalPlan::Projection(node) => {
            node.expr.iter().any(|one| one.try_as_col() == Some(column))
                && is_repeated(&node.input, column)
        }
        other => unpacking(other).is_some_and(|apply| apply.input.schema().has_column(column)),
    }
}

/// Returns a plan whose first columns are these named calls, computed below that node.
fn with_members(plan: &LogicalPlan, members: &[Expr]) -> Result<LogicalPlan> {
    let (input, mut exprs) = (plan.inputs()[0], plan.expressions());
    let input = if let LogicalPlan::Extension(_) = plan {
        let all =
            members.iter().cloned().chain(input.schema().columns().into_iter().map(Expr::Column));
        LogicalPlan::Projection(Projection::try_new(all.collect(), Arc::new(input.clone()))?)
    } else {
        with_members(input, members)?
    };
    if let LogicalPlan::Projection(_) = plan {
        exprs.splice(..0, members.iter().map(|one| ident(one.schema_name().to_string())));
    }
    plan.with_new_exprs(exprs, vec![input])
}

//! Calls that take a lock or signal a session, within CASE, AND and OR.
//!
//! They wait for other nodes, and DataFusion runs such functions for all rows before the expression around them. They do
//! nothing with NULL, so the condition moves into the argument: `CASE WHEN c THEN f(CASE WHEN c THEN x END) END`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr, VisitorMut};
use expressions::error::{Error, Result};

use crate::desugar::operators::{binary, case};
use crate::parser::fold;
use crate::visit::{visit_expressions, visit_mut};

/// How the names of these functions begin.
const PREFIXES: [&str; 5] = [
    "pg_advisory_lock",
    "pg_advisory_xact_lock",
    "pg_try_advisory_",
    "pg_cancel_backend",
    "pg_terminate_backend",
];

/// Keeps the calls in a conditional expression from acting on rows that do not reach them.
pub(super) fn guard(expr: &mut Expr) -> Result<()> {
    let nested = |expr: &Expr| Box::new(Expr::Nested(Box::new(expr.clone())));
    match expr {
        Expr::BinaryOp { left, op: op @ (BinaryOperator::And | BinaryOperator::Or), right }
            if has_effect(right) && !has_effect(left) =>
        {
            let decides = if *op == BinaryOperator::And { Expr::IsFalse } else { Expr::IsTrue };
            skip_if(right, &[decides(nested(left))])
        }
        Expr::Case { .. } => {
            if !has_effect(expr) {
                return Ok(());
            }
            let Expr::Case { operand, conditions, else_result, .. } = expr else { return Ok(()) };
            let mut earlier = Vec::new();
            for when in conditions {
                let holds = match operand {
                    Some(operand) => {
                        binary(*nested(operand), BinaryOperator::Eq, *nested(&when.condition))
                    }
                    None => when.condition.clone(),
                };
                skip_if(&mut when.condition, &earlier)?;
                earlier.push(Expr::IsNotTrue(nested(&holds)));
                skip_if(&mut when.result, &earlier)?;
                earlier.pop();
                earlier.push(holds);
            }
            else_result.as_mut().map_or(Ok(()), |otherwise| skip_if(otherwise, &earlier))
        }
        _ => Ok(()),
    }
}

fn is_effect(expr: &Expr) -> bool {
    let Expr::Function(call) = expr else { return false };
    let name = call.name.0.last().and_then(|part| part.as_ident()).map(fold);
    name.is_some_and(|name| PREFIXES.iter().any(|prefix| name.starts_with(prefix)))
}

fn has_effect(expr: &Expr) -> bool {
    let found = |expr: &Expr| {
        if is_effect(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    visit_expressions(expr, found).is_break()
}

/// Passes NULL to the calls in an expression where one of the conditions holds.
fn skip_if(expr: &mut Expr, conditions: &[Expr]) -> Result<()> {
    if conditions.is_empty() || !has_effect(expr) {
        return Ok(());
    }
    if conditions.iter().any(has_effect) {
        let error = Error::unsupported("a lock or signal that depends on another one in CASE");
        return Err(error.hint("use two statements"));
    }
    let walked = visit_mut(expr, &mut Skipping { conditions, depth: 0 });
    debug_assert!(walked.is_continue());
    Ok(())
}

struct Skipping<'a> {
    conditions: &'a [Expr],
    /// Names mean other columns within a subquery.
    depth: usize,
}

impl VisitorMut for Skipping<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if self.depth == 0
            && is_effect(expr)
            && let Expr::Function(ast::Function {
                args: ast::FunctionArguments::List(list), ..
            }) = expr
            && let Some(ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(first))) =
                list.args.first_mut()
        {
            let null = |condition: &Expr| (condition.clone(), Expr::value(ast::Value::Null));
            *first = case(self.conditions.iter().map(null).collect(), first.clone());
        }
        ControlFlow::Continue(())
    }
}

//! What the planner would take for something else, and so is refused.

use std::ops::ControlFlow;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;
use values::error::{Error, Result};

use crate::desugar;
use crate::visit::visit_expressions;

/// Refuses what the planner would take for something else: an error is allowed, a guess is not.
pub fn refuse_misread(query: &DfStatement) -> Result<()> {
    let statement = match query {
        DfStatement::Statement(statement) => statement.as_ref(),
        DfStatement::Explain(explain) => return refuse_misread(&explain.statement),
        _ => return Ok(()),
    };
    let checked = visit_expressions(statement, |expression| match expression {
        ast::Expr::Function(ast::Function {
            over: Some(ast::WindowType::WindowSpec(window)),
            ..
        }) => check_frame(window).map_or_else(ControlFlow::Break, ControlFlow::Continue),
        _ => ControlFlow::Continue(()),
    });
    match checked {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

pub(crate) fn check_frame(window: &ast::WindowSpec) -> Result<()> {
    if window.window_frame.as_ref().is_some_and(has_negative_bound) {
        return Err(Error::new("22013", "invalid preceding or following size in window function"));
    }
    Ok(())
}

/// Returns whether a frame begins after, or ends before, where its words say.
fn has_negative_bound(frame: &ast::WindowFrame) -> bool {
    let is_negative = |bound: &ast::WindowFrameBound| match bound {
        ast::WindowFrameBound::Preceding(Some(size))
        | ast::WindowFrameBound::Following(Some(size)) => match size.as_ref() {
            ast::Expr::UnaryOp { op: ast::UnaryOperator::Minus, .. } => true,
            ast::Expr::Interval(interval) => desugar::literal_text(&interval.value)
                .is_some_and(|words| words.trim_start().starts_with('-')),
            _ => false,
        },
        _ => false,
    };
    is_negative(&frame.start_bound) || frame.end_bound.as_ref().is_some_and(is_negative)
}

//! Writes the windows of a WINDOW clause out where they are used.
//!
//! The planner knows `OVER w` in a select list alone, and ignores the name in `OVER (w ORDER BY time)`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, Expr, NamedWindowExpr, VisitorMut, WindowSpec, WindowType,
};
use values::error::{Error, Result};

use crate::parser::fold;
use crate::refused::check_frame;
use crate::visit::{visit_expressions, visit_mut};

/// Replaces each name of a window by its definition.
///
/// # Errors
/// 42704 for an unknown window, 42P20 for one that replaces a part of the window that it names.
pub(crate) fn inline(statement: &mut ast::Statement) -> Result<()> {
    visit_mut(statement, &mut Inliner(Vec::new())).break_value().map_or(Ok(()), Err)
}

/// The windows of one SELECT, none of which names another.
#[derive(Default)]
struct Windows(Vec<(String, WindowSpec)>);

impl Windows {
    fn take(select: &mut ast::Select) -> Result<Self> {
        // A definition that held a use would be written out without end.
        if visit_expressions(&select.named_window, break_at_name).is_break() {
            let message = "window functions are not allowed in window definitions";
            return Err(Error::new("42P20", message));
        }
        let mut windows = Self::default();
        for ast::NamedWindowDefinition(name, window) in std::mem::take(&mut select.named_window) {
            if windows.named(&name).is_ok() {
                let message = format!("window \"{}\" is already defined", fold(&name));
                return Err(Error::new("42P20", message));
            }
            let window = match window {
                NamedWindowExpr::NamedWindow(other) => windows.named(&other)?.clone(),
                NamedWindowExpr::WindowSpec(window) => windows.extended(window)?,
            };
            check_frame(&window)?;
            windows.0.push((fold(&name), window));
        }
        Ok(windows)
    }

    fn named(&self, name: &ast::Ident) -> Result<&WindowSpec> {
        let name = fold(name);
        let found = self.0.iter().find(|(known, _)| *known == name).map(|(_, window)| window);
        found.ok_or_else(|| Error::new("42704", format!("window \"{name}\" does not exist")))
    }

    /// Adds to a window the clauses of the one that it names.
    fn extended(&self, mut window: WindowSpec) -> Result<WindowSpec> {
        let Some(name) = window.window_name.take() else { return Ok(window) };
        let (base, name) = (self.named(&name)?, fold(&name));
        let overrides = |clause: &str| {
            Error::new("42P20", format!("cannot override {clause} clause of window \"{name}\""))
        };
        if !window.partition_by.is_empty() {
            return Err(overrides("PARTITION BY"));
        }
        if !window.order_by.is_empty() && !base.order_by.is_empty() {
            return Err(overrides("ORDER BY"));
        }
        if base.window_frame.is_some() {
            let message = format!("cannot copy window \"{name}\" because it has a frame clause");
            return Err(Error::new("42P20", message).hint("write OVER without parentheses"));
        }
        window.partition_by.clone_from(&base.partition_by);
        window.order_by.extend_from_slice(&base.order_by);
        Ok(window)
    }
}

fn break_at_name(expr: &Expr) -> ControlFlow<()> {
    match expr {
        Expr::Function(ast::Function {
            over:
                Some(
                    WindowType::NamedWindow(_)
                    | WindowType::WindowSpec(WindowSpec { window_name: Some(_), .. }),
                ),
            ..
        }) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    }
}

/// The windows of each query around the visited node. They stay after their SELECT, because ORDER BY sees them too.
struct Inliner(Vec<Windows>);

impl VisitorMut for Inliner {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<Error> {
        self.0.push(Windows::default());
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<Error> {
        self.0.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Error> {
        match (Windows::take(select), self.0.last_mut()) {
            (Err(error), _) => return ControlFlow::Break(error),
            (Ok(windows), Some(own)) => *own = windows,
            (Ok(_), None) => {}
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        let (Expr::Function(function), Some(windows)) = (expr, self.0.last()) else {
            return ControlFlow::Continue(());
        };
        let window = match function.over.take() {
            None => return ControlFlow::Continue(()),
            Some(WindowType::NamedWindow(name)) => windows.named(&name).cloned(),
            Some(WindowType::WindowSpec(window)) => windows.extended(window),
        };
        match window {
            Ok(window) => function.over = Some(WindowType::WindowSpec(window)),
            Err(error) => return ControlFlow::Break(error),
        }
        ControlFlow::Continue(())
    }
}

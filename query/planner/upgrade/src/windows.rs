//! Named windows. A call's own clauses replaced those of the window that it named, so each call gets
//! its whole window. The rules for expressions then reach the window's keys and frame too.

use std::collections::HashMap;

use datafusion::sql::sqlparser::ast::{
    Expr, Function, NamedWindowDefinition, NamedWindowExpr, OrderByKind, Query, SelectItem,
    SetExpr, WindowSpec, WindowType,
};
use sql::parser::fold;
use sql::visit::change_expressions;

use crate::queries::{branches, each_query};

type Windows = HashMap<String, WindowSpec>;

/// Writes out the named windows of a query and of those within it.
pub fn write_out_windows(query: &mut Query) {
    each_query(query, &mut |query| {
        for branch in branches(&mut query.body) {
            let SetExpr::Select(select) = branch else { continue };
            let mut windows = Windows::new();
            for NamedWindowDefinition(name, window) in std::mem::take(&mut select.named_window) {
                let window = match window {
                    NamedWindowExpr::NamedWindow(other) => WindowType::NamedWindow(other),
                    NamedWindowExpr::WindowSpec(window) => WindowType::WindowSpec(window),
                };
                windows.extend(whole(&window, &windows).map(|window| (fold(&name), window)));
            }
            let keys = query.order_by.iter_mut().flat_map(|order| match &mut order.kind {
                OrderByKind::Expressions(keys) => keys.as_mut_slice(),
                OrderByKind::All(_) => &mut [],
            });
            let items = select.projection.iter_mut().filter_map(|item| match item {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                    Some(expr)
                }
                _ => None,
            });
            for tree in items.chain(keys.map(|key| &mut key.expr)).chain(&mut select.qualify) {
                change_expressions(tree, &mut |part| {
                    if let Expr::Function(Function { over: Some(over), .. }) = part
                        && let Some(window) = whole(over, &windows)
                    {
                        *over = WindowType::WindowSpec(window);
                    }
                });
            }
        }
    });
}

/// Returns a window that names no other; `None` if it names an unknown one.
fn whole(window: &WindowType, windows: &Windows) -> Option<WindowSpec> {
    let own = match window {
        WindowType::NamedWindow(name) => return windows.get(&fold(name)).cloned(),
        WindowType::WindowSpec(own) => own.clone(),
    };
    let Some(name) = &own.window_name else { return Some(own) };
    let base = windows.get(&fold(name))?.clone();
    Some(WindowSpec {
        window_name: None,
        partition_by: if own.partition_by.is_empty() {
            base.partition_by
        } else {
            own.partition_by
        },
        order_by: if own.order_by.is_empty() { base.order_by } else { own.order_by },
        window_frame: own.window_frame.or(base.window_frame),
    })
}

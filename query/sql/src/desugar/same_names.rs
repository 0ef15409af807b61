//! Calls and groups that differ in casts alone: the planner calls them by one name, and refuses two columns of it.
//! `sum(v), sum(v::numeric)` becomes `sum(v), sum(coalesce(v::numeric))`, which is the same by another name.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Expr, VisitorMut};

use crate::desugar::function;
use crate::visit::{visit_expressions, visit_mut};
use crate::written::exact_text;

/// How many arguments of `coalesce` give an expression a name of its own, by its text.
type Depths = BTreeMap<String, usize>;

/// Tells apart what a query computes.
pub(super) fn tell_apart(query: &mut ast::Query) {
    let ast::SetExpr::Select(select) = query.body.as_ref() else { return };
    let depths = depths(select);
    if depths.is_empty() {
        return;
    }
    let mut apart = Apart(depths);
    if let ast::SetExpr::Select(select) = query.body.as_mut() {
        let walked = visit_mut(select.as_mut(), &mut apart);
        debug_assert!(walked.is_continue());
    }
    if let Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(orders), .. }) =
        &mut query.order_by
    {
        for order in orders {
            let walked = visit_mut(&mut order.expr, &mut apart);
            debug_assert!(walked.is_continue());
        }
    }
}

fn depths(select: &ast::Select) -> Depths {
    // The texts that share a name, in the order in which they are met.
    let mut named: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut note = |expr: &Expr| {
        let texts = named.entry(without_casts(expr)).or_default();
        let text = exact_text(expr);
        if !texts.contains(&text) {
            texts.push(text);
        }
    };
    if let ast::GroupByExpr::Expressions(groups, _) = &select.group_by {
        groups.iter().for_each(&mut note);
    }
    for item in &select.projection {
        if let ast::SelectItem::UnnamedExpr(expr) | ast::SelectItem::ExprWithAlias { expr, .. } =
            item
        {
            let walked = visit_expressions(expr, |expr| {
                if matches!(expr, Expr::Function(_)) {
                    note(expr);
                }
                ControlFlow::<()>::Continue(())
            });
            debug_assert!(walked.is_continue());
        }
    }
    let alike = named.into_values().filter(|texts| texts.len() > 1);
    let numbered = alike.flat_map(|texts| texts.into_iter().enumerate().skip(1));
    numbered.map(|(depth, text)| (text, depth)).collect()
}

/// Returns the text of an expression as the planner names it.
fn without_casts(expr: &Expr) -> String {
    struct Bare;
    impl VisitorMut for Bare {
        type Break = ();

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            if let Expr::Cast { expr: inner, .. } | Expr::Nested(inner) = expr {
                *expr = inner.as_ref().clone();
            }
            ControlFlow::Continue(())
        }
    }
    let mut bare = expr.clone();
    let walked = visit_mut(&mut bare, &mut Bare);
    debug_assert!(walked.is_continue());
    exact_text(&bare)
}

/// Returns whether a column is cast somewhere in an expression: literals are left as functions may need them.
fn casts_columns(expr: &Expr) -> bool {
    let finds = |wanted: fn(&Expr) -> bool| {
        let found = |expr: &Expr| match wanted(expr) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        };
        visit_expressions(expr, found).is_break()
    };
    finds(|expr| matches!(expr, Expr::Cast { .. }))
        && finds(|expr| matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_)))
}

struct Apart(Depths);

impl VisitorMut for Apart {
    type Break = ();

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let Some(depth) = self.0.get(&exact_text(&*expr)).copied() else {
            return ControlFlow::Continue(());
        };
        let wrapped = |inner: &Expr| function("coalesce", vec![inner.clone(); depth]);
        match expr {
            Expr::Function(call) => {
                let ast::FunctionArguments::List(list) = &mut call.args else {
                    return ControlFlow::Continue(());
                };
                for argument in &mut list.args {
                    if let ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr)) = argument
                        && casts_columns(expr)
                    {
                        *expr = wrapped(expr);
                    }
                }
            }
            other => *other = wrapped(other),
        }
        ControlFlow::Continue(())
    }
}

//! Which items of a select list the dialect `cnosdb` knows by their places, as `?column 2?`. Released versions give an
//! item the name of its column or function only if nothing else may mean that name, and stored views rely on it.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast;
use sql::column_names::{UNKNOWN, column_name};
use sql::parser::fold;
use sql::visit::visit_expressions;

use crate::expr::bare;

/// The name of an item for the queries around it.
#[derive(Clone, Debug)]
pub(crate) struct Numbered {
    pub(crate) name: String,
    /// Whether ORDER BY still finds it by its own name.
    pub(crate) is_sortable: bool,
}

fn is_column(tree: &ast::Expr) -> bool {
    matches!(tree, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_))
}

/// Returns whether an expression is called after a column, as a cast of one is.
fn is_named_after_column(tree: &ast::Expr) -> bool {
    match bare(tree) {
        ast::Expr::Cast { kind: _, expr, data_type: _, array: _, format: _ } => {
            is_named_after_column(expr)
        }
        other => is_column(other),
    }
}

/// Returns the names within the keys of ORDER BY that are more than a name.
fn named_within(order: &[ast::OrderByExpr]) -> HashSet<String> {
    let mut names = HashSet::new();
    for key in order.iter().filter(|key| !is_column(bare(&key.expr))) {
        let walked = visit_expressions(&key.expr, |tree| {
            if let ast::Expr::Identifier(name) = tree {
                names.insert(fold(name));
            }
            ControlFlow::<()>::Continue(())
        });
        debug_assert!(walked.is_continue());
    }
    names
}

/// Returns whether a wildcard of a list may give the same column as an expression.
fn may_be_starred(list: &[ast::SelectItem], tree: &ast::Expr) -> bool {
    let table = match tree {
        ast::Expr::CompoundIdentifier(parts) => parts.iter().rev().nth(1).map(fold),
        _ => None,
    };
    list.iter().any(|item| match item {
        ast::SelectItem::QualifiedWildcard(
            ast::SelectItemQualifiedWildcardKind::ObjectName(name),
            _,
        ) => table.is_none() || table == name.0.last().and_then(|part| part.as_ident()).map(fold),
        other => {
            matches!(other, ast::SelectItem::Wildcard(_) | ast::SelectItem::QualifiedWildcard(..))
        }
    })
}

/// Returns for each item of a list whether it is known by its place.
pub(super) fn numbered(
    list: &[ast::SelectItem],
    has_groups: bool,
    order: &[ast::OrderByExpr],
) -> Vec<Option<Numbered>> {
    let reserved = |item: &ast::SelectItem| match item {
        ast::SelectItem::UnnamedExpr(tree) if is_column(tree) => Some(column_name(tree)),
        ast::SelectItem::ExprWithAlias { expr: _, alias } => Some(fold(alias)),
        _ => None,
    };
    let mut taken: HashSet<String> = list.iter().filter_map(reserved).collect();
    let (sorted, mut written) = (named_within(order), HashSet::new());
    let has_wildcard = may_be_starred(list, &sql::ast::number(0));
    let mut of = |(at, item): (usize, &ast::SelectItem)| {
        let (is_hidden, is_of_group) = match item {
            ast::SelectItem::ExprWithAlias { expr: _, alias } => {
                written.insert(vec![fold(alias)]);
                return None;
            }
            ast::SelectItem::UnnamedExpr(tree)
                if !is_column(tree) || (has_wildcard && may_be_starred(list, tree)) =>
            {
                let (name, is_of_column) = (column_name(tree), is_named_after_column(tree));
                let is_taken = name == UNKNOWN
                    || (has_wildcard && is_of_column)
                    || sorted.contains(&name)
                    || !taken.insert(name);
                (is_taken, has_groups && is_of_column)
            }
            ast::SelectItem::UnnamedExpr(ast::Expr::Identifier(name)) => {
                (!written.insert(vec![fold(name)]), false)
            }
            ast::SelectItem::UnnamedExpr(ast::Expr::CompoundIdentifier(parts)) => {
                (!written.insert(parts.iter().map(fold).collect()), false)
            }
            _ => return None,
        };
        (is_hidden || is_of_group)
            .then(|| Numbered { name: format!("?column {}?", at + 1), is_sortable: !is_hidden })
    };
    list.iter().enumerate().map(&mut of).collect()
}

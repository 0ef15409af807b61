//! `GROUP BY` a primary key: the other columns of its table may be selected. Those that are named join the groups, which
//! stay the same. The planner is not told of keys: its rules would also draw conclusions from them.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Expr, GroupByExpr, Ident, SelectItem, Visit};

use crate::column_names::each_select;
use crate::parser::fold;
use crate::scope::Scope;
use crate::visit::visit_expressions;

/// Returns whether a SELECT has GROUP BY.
pub(crate) fn has_groups(select: &ast::Select) -> bool {
    matches!(&select.group_by, GroupByExpr::Expressions(groups, _) if !groups.is_empty())
}

/// Adds the columns that depend on a grouped key to the groups of a query.
pub(crate) fn add_dependent_columns(query: &mut ast::Query, scope: &mut Scope<'_>) {
    let order = &query.order_by;
    each_select(&mut query.body, &mut |select| {
        if !has_groups(select) {
            return;
        }
        let mut named = BTreeSet::new();
        note_names(order, &mut named);
        note_names(&select.projection, &mut named);
        note_names(&select.having, &mut named);
        scope.enter_select(select);
        let more = dependent_columns(select, scope, &named);
        scope.leave_select();
        if let GroupByExpr::Expressions(groups, _) = &mut select.group_by {
            groups.extend(more);
        }
    });
}

fn dependent_columns(
    select: &ast::Select,
    scope: &Scope<'_>,
    named: &BTreeSet<String>,
) -> Vec<Expr> {
    let GroupByExpr::Expressions(groups, _) = &select.group_by else { return Vec::new() };
    let grouped: Vec<_> = groups.iter().filter_map(|group| column(group, select)).collect();
    let has_wildcard = select
        .projection
        .iter()
        .any(|item| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)));
    let mut more = Vec::new();
    for (table, key, columns) in scope.keyed_tables() {
        let is_grouped = |name: &String| {
            grouped
                .iter()
                .any(|(of, own)| own == name && of.as_deref().is_none_or(|of| of == table))
        };
        if !key.iter().all(is_grouped) {
            continue;
        }
        for name in columns.iter().map(|column| &column.name) {
            if !is_grouped(name) && (has_wildcard || named.contains(name)) {
                let parts = vec![Ident::with_quote('"', table), Ident::with_quote('"', name)];
                more.push(Expr::CompoundIdentifier(parts));
            }
        }
    }
    more
}

/// Returns the table, if it is named, and the column that an item of GROUP BY is.
fn column(group: &Expr, select: &ast::Select) -> Option<(Option<String>, String)> {
    let mut group = group;
    if let Expr::Value(value) = group
        && let ast::Value::Number(place, _) = &value.value
    {
        let before = select.projection.get(..place.parse::<usize>().ok()?)?;
        let mut items = before.iter().map(|item| match item {
            SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
            _ => None,
        });
        // Behind a wildcard the place is not known.
        group = items.try_fold(group, |_, item| item)?;
    }
    match group {
        Expr::Identifier(name) => Some((None, fold(name))),
        Expr::CompoundIdentifier(parts) => {
            let [.., table, name] = parts.as_slice() else { return None };
            Some((Some(fold(table)), fold(name)))
        }
        _ => None,
    }
}

fn note_names(node: &impl Visit, names: &mut BTreeSet<String>) {
    let walked = visit_expressions(node, |expr| {
        match expr {
            Expr::Identifier(name) => names.extend([fold(name)]),
            Expr::CompoundIdentifier(parts) => names.extend(parts.last().map(fold)),
            _ => {}
        }
        ControlFlow::<()>::Continue(())
    });
    debug_assert!(walked.is_continue(), "nothing stops the walk");
}

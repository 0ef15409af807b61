//! Hides from a view the columns that its tables got after it was defined.
//!
//! Such a column is noted like a renamed one, under an old name that the query does not have. So it
//! captures no name, and takes no part in a natural join.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast;
use meta::{Renamed, View};

use crate::ast::select_from;
use crate::locking::tree;
use crate::parser::parse_one;
use crate::visit::visit_mut;

const PREFIX: &str = "__later_";

/// Returns a name that hides a column of a relation.
pub fn hidden_name(relation: &Renamed) -> String {
    let names =
        (0..=relation.columns.len()).map(|number| format!("{PREFIX}{number}_{}", relation.old));
    let mut free = names.filter(|name| relation.columns.iter().all(|(old, _)| old != name));
    free.next().expect("there are more names than columns")
}

/// Returns whether a name is one of [`hidden_name`].
pub fn is_hidden(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Gives the hidden columns of an item of FROM names that no other item has.
pub(super) fn number(columns: &mut [String], item: usize) {
    for (at, name) in columns.iter_mut().enumerate().filter(|(_, name)| is_hidden(name)) {
        *name = format!("{PREFIX}{item}_{at}");
    }
}

/// Returns whether a view has a `*` whose new columns would do more than follow the view's own.
pub fn has_inner_wildcard(view: &View) -> bool {
    let parsed = parse_one(&view.definition).ok().flatten();
    let Some(mut query) = parsed.as_ref().and_then(tree).cloned() else { return false };
    let is_outer = matches!(query.body.as_ref(), ast::SetExpr::Select(select)
        if has_wildcard(select) && select.distinct.is_none());
    let mut count = 0_usize;
    each_wildcard(&mut query, &mut |_| count += 1);
    count > usize::from(is_outer)
}

/// Returns whether the only `*` of a view just passes columns on, to a list that picks them by name.
pub fn passes_by_name(query: &mut ast::Query) -> bool {
    let passes = |select: &ast::Select| has_wildcard(select) && select.distinct.is_none();
    let is_plain = query.body.as_select().is_some_and(|outer| {
        passes(outer) || outer.from.iter().any(|from| {
            matches!(&from.relation, ast::TableFactor::Derived { subquery, alias: Some(alias), .. }
                if alias.columns.is_empty() && subquery.body.as_select().is_some_and(passes))
        })
    });
    let mut count = 0_usize;
    each_wildcard(query, &mut |_| count += 1);
    is_plain && count == 1
}

/// Puts a query of the other columns in the place of each table whose hidden ones `*` would show.
pub(super) fn keep_out_of_wildcards(query: &mut ast::Query) {
    each_wildcard(query, &mut |select| {
        // Grouping by a primary key needs the table itself.
        if matches!(&select.group_by, ast::GroupByExpr::Expressions(keys, _) if keys.is_empty()) {
            select.from.iter_mut().for_each(narrow);
        }
    });
}

fn narrow(from: &mut ast::TableWithJoins) {
    for factor in from.joins.iter_mut().map(|join| &mut join.relation).chain([&mut from.relation]) {
        if let ast::TableFactor::NestedJoin { table_with_joins, .. } = factor {
            narrow(table_with_joins);
        } else if let Some(narrowed) = narrowed(factor) {
            *factor = narrowed;
        }
    }
}

fn narrowed(factor: &ast::TableFactor) -> Option<ast::TableFactor> {
    let ast::TableFactor::Table { alias: Some(alias), .. } = factor else { return None };
    alias.columns.iter().find(|column| is_hidden(&column.name.value))?;
    let shown = alias.columns.iter().filter(|column| !is_hidden(&column.name.value));
    let items =
        shown.map(|one| ast::SelectItem::UnnamedExpr(ast::Expr::Identifier(one.name.clone())));
    let from = ast::TableWithJoins { relation: factor.clone(), joins: Vec::new() };
    let subquery = Box::new(tree(&select_from(from, None, items.collect()))?.clone());
    let alias = Some(ast::TableAlias { columns: Vec::new(), ..alias.clone() });
    Some(ast::TableFactor::Derived { lateral: false, subquery, alias, sample: None })
}

fn has_wildcard(select: &ast::Select) -> bool {
    use ast::SelectItem::{QualifiedWildcard, Wildcard};
    select.projection.iter().any(|item| matches!(item, Wildcard(_) | QualifiedWildcard(..)))
}

/// Calls a function with each SELECT that has a `*`.
pub fn each_wildcard(query: &mut ast::Query, call: &mut dyn FnMut(&mut ast::Select)) {
    struct Selects<'a>(&'a mut dyn FnMut(&mut ast::Select));

    impl ast::VisitorMut for Selects<'_> {
        type Break = Infallible;

        fn post_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<Infallible> {
            if has_wildcard(select) {
                (self.0)(select);
            }
            ControlFlow::Continue(())
        }
    }

    let ControlFlow::Continue(()) = visit_mut(query, &mut Selects(call));
}

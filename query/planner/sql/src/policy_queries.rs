//! The stored form of a policy's condition, `SELECT 1 FROM schema.table WHERE condition`, and how
//! it follows the renames of tables and columns.
//!
//! Invariant: a stored query names each table with its schema. A column without a qualifier is
//! outside of all subqueries, and so one of the policy's own table.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, TableFactor, VisitorMut};
use values::error::{Error, Result};

use crate::ast::{name_of, number, parts, quoted, table, template};
use crate::marks::{marked, unmarked};
use crate::parser::fold;
use crate::visit::visit_mut;
use crate::written::{read, written};

/// A new name of a relation, or of one of its columns.
#[derive(Clone, Copy)]
pub enum Renaming<'a> {
    Table(&'a str),
    Column { old: &'a str, new: &'a str },
}

/// Returns the query of a condition over a relation.
pub fn query_of(schema: &str, relation: &str, condition: Expr) -> ast::Query {
    let mut query = template();
    if let ast::SetExpr::Select(select) = query.body.as_mut() {
        select.projection = vec![SelectItem::UnnamedExpr(number(1))];
        select.from = vec![table(vec![quoted(schema), quoted(relation)].into())];
        select.selection = Some(condition);
    }
    query
}

/// Returns the stored text of a query.
///
/// # Errors
/// As [`written`].
pub fn text_of(query: &ast::Query) -> Result<String> {
    Ok(marked(&written(query)?))
}

/// Returns the condition in a stored text.
///
/// # Errors
/// XX001 if it has none.
pub fn condition_of(text: &str) -> Result<Expr> {
    let query = stored_query(text)?;
    query.body.as_select().and_then(|select| select.selection.clone()).ok_or_else(unreadable)
}

/// Takes the qualifiers from the columns outside of subqueries.
pub fn shorten_own_columns(query: &mut ast::Query) {
    walk(query, &mut |expr, scopes| {
        if let (Expr::CompoundIdentifier(path), [own]) = (&*expr, scopes)
            && let [.., qualifier, column] = path.as_slice()
            && own.iter().any(|item| item.name == fold(qualifier))
        {
            *expr = Expr::Identifier(column.clone());
        }
    });
}

/// Returns a stored text after the renaming of a relation or a column; `None` if it cannot follow.
///
/// # Errors
/// XX001 for a text that is no query.
pub fn renamed(text: &str, relation: [&str; 2], renaming: Renaming<'_>) -> Result<Option<String>> {
    let old = stored_query(text)?;
    let (mut query, mut follows) = (old.clone(), true);
    walk(&mut query, &mut |expr, scopes| follows &= rename_in(expr, scopes, relation, renaming));
    if let Renaming::Table(new) = renaming {
        crate::relations::each_table(&mut query, |path, factor| {
            if let (true, TableFactor::Table { name, .. }) = (path.iter().eq(relation), factor) {
                *name = vec![quoted(relation[0]), quoted(new)].into();
            }
            Ok(())
        })?;
    }
    follows.then(|| if query == old { Ok(text.to_owned()) } else { text_of(&query) }).transpose()
}

/// An item of FROM.
struct Item {
    name: String,
    /// Empty unless it is a table or a view.
    path: Vec<String>,
    has_alias: bool,
}

/// Returns whether the expression keeps its meaning.
fn rename_in(
    expr: &mut Expr,
    scopes: &[Vec<Item>],
    relation: [&str; 2],
    renaming: Renaming<'_>,
) -> bool {
    let find = |name: &str| scopes.iter().rev().flatten().find(|item| item.name == name);
    let is_meant = |item: &Item| item.path.iter().eq(relation);
    match (expr, renaming) {
        (Expr::Identifier(name), Renaming::Column { old, new })
            if matches!(scopes, [own] if own.iter().any(is_meant)) && fold(name) == old =>
        {
            *name = quoted(new);
        }
        (Expr::CompoundIdentifier(path), _) => {
            let [.., qualifier, column] = path.as_mut_slice() else { return true };
            let Some(item) = find(&fold(qualifier)) else { return true };
            match renaming {
                Renaming::Column { old, new } if is_meant(item) && fold(column) == old => {
                    *column = quoted(new)
                }
                Renaming::Column { .. } => {}
                Renaming::Table(new) if is_meant(item) && !item.has_alias => {
                    *qualifier = quoted(new);
                    return find(new).is_none();
                }
                Renaming::Table(new) => {
                    let is_renamed = |other: &Item| is_meant(other) && !other.has_alias;
                    return item.name != new || !scopes.iter().flatten().any(is_renamed);
                }
            }
        }
        _ => {}
    }
    true
}

type Visit<'a> = &'a mut dyn FnMut(&mut Expr, &[Vec<Item>]);

/// Visits each expression with the items of the FROM clauses around it, the innermost last.
fn walk(query: &mut ast::Query, visit: Visit<'_>) {
    let walked = visit_mut(query, &mut Scopes { scopes: Vec::new(), visit });
    debug_assert!(walked.is_continue(), "nothing stops the walk");
}

struct Scopes<'a> {
    scopes: Vec<Vec<Item>>,
    visit: Visit<'a>,
}

fn add_items(from: &ast::TableWithJoins, items: &mut Vec<Item>) {
    for factor in [&from.relation].into_iter().chain(from.joins.iter().map(|join| &join.relation)) {
        let (path, has_alias) = match factor {
            TableFactor::NestedJoin { table_with_joins, .. } => {
                add_items(table_with_joins, items);
                (Vec::new(), true)
            }
            TableFactor::Table { name, alias, args: None, .. } => {
                (parts(name).unwrap_or_default(), alias.is_some())
            }
            _ => (Vec::new(), true),
        };
        items.extend(name_of(factor).map(|name| Item { name: fold(&name), path, has_alias }));
    }
}

/// Adds the items of all branches. The same name rarely means two tables in them.
fn add_items_of(body: &ast::SetExpr, items: &mut Vec<Item>) {
    match body {
        ast::SetExpr::Select(select) => select.from.iter().for_each(|from| add_items(from, items)),
        ast::SetExpr::SetOperation { left, right, .. } => {
            add_items_of(left, items);
            add_items_of(right, items);
        }
        _ => {}
    }
}

impl VisitorMut for Scopes<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        let mut items = Vec::new();
        add_items_of(&query.body, &mut items);
        self.scopes.push(items);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        (self.visit)(expr, &self.scopes);
        ControlFlow::Continue(())
    }
}

fn stored_query(text: &str) -> Result<ast::Query> {
    read(unmarked(text)).ok_or_else(unreadable)
}

fn unreadable() -> Error {
    Error::new("XX001", "the condition of a policy cannot be read").hint("drop the policy")
}

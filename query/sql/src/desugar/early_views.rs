//! Keeps the meaning of the views that version 0.1.0 stored.
//!
//! Versions 0.1.0 and 0.2.0 store the same record for a plain view, so its text decides:
//!
//! | the text has | because | it is read with |
//! |---|---|---|
//! | `*` in its outermost select list | later versions store the names | the order that `*` had after `USING` |
//! | `regexp_replace(x, '(a)', '$1')` | `$1` was a group; later versions store `('$1')` for the text | `\1` |

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, TableFactor, VisitorMut};

use crate::ast::quoted;
use crate::desugar::using::name_of;
use crate::desugar::with_once::all_of;
use crate::desugar::{call, derived, text};
use crate::parser::fold;
use crate::scope::{Joined, Scope, TableColumns};
use crate::visit::visit_mut;

/// Returns whether a query gives all columns of a relation, whatever they are.
pub fn selects_all(body: &ast::SetExpr) -> bool {
    match body {
        ast::SetExpr::Select(select) => select.projection.iter().any(|item| {
            matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..))
        }),
        ast::SetExpr::Query(query) => selects_all(&query.body),
        ast::SetExpr::SetOperation { left, right, .. } => selects_all(left) || selects_all(right),
        _ => false,
    }
}

/// Makes a stored query that [`selects_all`] give the columns that it had, whose names are `stored`. The views that it
/// reads must have been put in.
pub fn restore_columns(query: &mut ast::Query, stored: &[&str], tables: TableColumns<'_>) {
    let walked = visit_mut(query, &mut EarlyWildcards(Scope::new(tables)));
    debug_assert!(walked.is_continue(), "nothing stops the walk");
    if Scope::new(tables).width(query).is_none_or(|width| width == stored.len()) {
        return;
    }
    // A table has got or lost a column, perhaps in the middle.
    let mut named = all_of(derived(query.clone(), "__stored").relation);
    if let ast::SetExpr::Select(select) = named.body.as_mut() {
        let item = |name: &&str| SelectItem::UnnamedExpr(Expr::Identifier(quoted(name)));
        select.projection = stored.iter().map(item).collect();
    }
    *query = named;
}

/// Writes `$1` as `\1` in the calls of `regexp_replace` of a stored query.
pub fn restore_replacements(query: &mut ast::Query) {
    each_early_replacement(query, |replacement, translated| *replacement = text(translated));
}

/// Keeps [`restore_replacements`] from changing a query that is about to be stored.
pub fn protect_replacements(query: &mut ast::Query) {
    each_early_replacement(query, |replacement, _| {
        *replacement = Expr::Nested(Box::new(replacement.clone()));
    });
}

struct EarlyWildcards<'a>(Scope<'a>);

impl VisitorMut for EarlyWildcards<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        self.0.enter_query(query);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.0.leave_query();
        ControlFlow::Continue(())
    }

    // After its relations, whose columns are in their order by now.
    fn post_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<()> {
        if !select.from.iter().any(crate::resolve::shares_columns) {
            return ControlFlow::Continue(());
        }
        self.0.enter_select(select);
        let each = select.from.iter().map(|from| early_order(from, &self.0));
        if let Some(columns) = each.collect::<Option<Vec<_>>>() {
            crate::resolve::expand_wildcards(select, columns.concat());
        }
        self.0.leave_select();
        ControlFlow::Continue(())
    }
}

/// Returns the columns of joins in DataFusion's order: that of the relations, where a shared column has its place in
/// the relation whose name sorts first.
fn early_order(from: &ast::TableWithJoins, scope: &Scope<'_>) -> Option<Vec<Joined>> {
    let mut merged = scope.joined(from, &mut Vec::new())?;
    let mut all = Vec::new();
    for relation in relations(from) {
        let name = name_of(relation)?;
        let rank = match relation {
            TableFactor::Table { name, alias: None, .. } => {
                (name.0.len(), crate::ast::parts(name).ok()?)
            }
            _ => (1, vec![fold(&name)]),
        };
        all.extend(scope.columns_of(&name)?.into_iter().map(|column| (rank.clone(), column)));
    }
    let names: Vec<String> = merged.iter().map(|(column, _)| column.name.clone()).collect();
    merged.sort_by_cached_key(|(column, read)| {
        let is_only = names.iter().filter(|name| **name == column.name).count() == 1;
        let places = all.iter().enumerate().filter(|(_, (_, (other, other_read)))| {
            other.name == column.name && (is_only || other_read == read)
        });
        places.min_by_key(|(_, (rank, _))| rank).map(|(at, _)| at)
    });
    Some(merged)
}

fn relations(from: &ast::TableWithJoins) -> Vec<&TableFactor> {
    let own = std::iter::once(&from.relation).chain(from.joins.iter().map(|join| &join.relation));
    own.flat_map(|relation| match relation {
        TableFactor::NestedJoin { table_with_joins, alias: None } => relations(table_with_joins),
        other => vec![other],
    })
    .collect()
}

/// Calls `change` with each literal replacement that refers to a group by `$`, and with its present spelling.
fn each_early_replacement(query: &mut ast::Query, change: fn(&mut Expr, &str)) {
    struct Calls(fn(&mut Expr, &str));

    impl VisitorMut for Calls {
        type Break = ();

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            if let Expr::Function(function) = expr
                && let Some(translated) = early_replacement(function)
                && let ast::FunctionArguments::List(list) = &mut function.args
                && let ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(old)) =
                    &mut list.args[2]
            {
                self.0(old, &translated);
            }
            ControlFlow::Continue(())
        }
    }
    let walked = visit_mut(query, &mut Calls(change));
    debug_assert!(walked.is_continue(), "nothing stops the walk");
}

fn early_replacement(function: &ast::Function) -> Option<String> {
    let (name, args) = call(function)?;
    let ("regexp_replace", [_, pattern, replacement @ Expr::Value(_), ..]) =
        (name.as_str(), args.as_slice())
    else {
        return None;
    };
    let groups = groups(super::literal_text(pattern)?);
    let mut rest = super::literal_text(replacement).filter(|text| !text.contains('\\'))?;
    let (mut translated, mut has_group) = (String::new(), false);
    while let Some((before, after)) = rest.split_once('$') {
        translated.push_str(before);
        let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let braced = after.strip_prefix('{').and_then(|after| after.split_once('}'));
        let name;
        (name, rest) = braced
            .unwrap_or_else(|| after.split_at(after.find(|c| !is_word(c)).unwrap_or(after.len())));
        let by_name = || groups.iter().position(|group| *group == name).map(|at| at + 1);
        match name.parse::<usize>().ok().or_else(by_name) {
            _ if name.is_empty() => {
                translated.push('$');
                rest = rest.strip_prefix('$').unwrap_or(rest);
            }
            Some(0) => {
                translated.push_str("\\&");
                // `$0.00` is far more likely a price in a view of 0.2.0.
                let cents = rest.strip_prefix(['.', ',']).unwrap_or_default();
                has_group |= !cents.starts_with(|c: char| c.is_ascii_digit());
            }
            Some(number @ 1..=9) if number <= groups.len() => {
                translated.push_str(&format!("\\{number}"));
                has_group = true;
            }
            // An unknown group was empty.
            _ => {}
        }
    }
    has_group.then(|| translated + rest)
}

/// Returns the names of the capturing groups of a pattern; empty for a group without a name.
fn groups(pattern: &str) -> Vec<&str> {
    let (mut groups, mut letters, mut in_class) = (Vec::new(), pattern.chars(), false);
    while let Some(letter) = letters.next() {
        let rest = letters.as_str();
        match letter {
            '\\' => drop(letters.next()),
            '[' | ']' => in_class = letter == '[',
            '(' if in_class => {}
            '(' if !rest.starts_with('?') => groups.push(""),
            '(' => groups.extend(rest.strip_prefix("?P<").and_then(|rest| rest.split('>').next())),
            _ => {}
        }
    }
    groups
}

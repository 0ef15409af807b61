//! Queries that sum up each window of time by itself. The rows of past windows can be stored in the stead of the table's.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Expr};
use values::error::Result;

use crate::ast::{name_of, parts, quoted};
use crate::fragment::Fragment;
use crate::parser::fold;
use crate::relations::each_table;
use crate::visit::visit_expressions;

/// Functions whose windows do not depend on the session.
const WINDOWS: [&str; 2] = ["time_bucket", "date_bin"];

/// The column of a query that names the window of each row.
#[derive(Debug)]
pub struct Window {
    /// Its place in the select list.
    pub column: usize,
    /// The start of the window of the time `$1`.
    pub start: Expr,
}

/// Returns the window of a query whose rows each come from one window of a table, which has its time at a place and
/// under a name.
pub fn window_of(query: &ast::Query, table: &[String], time: (usize, &str)) -> Option<Window> {
    let ast::SetExpr::Select(select) = query.body.as_ref() else { return None };
    let is_grouped = matches!(&select.group_by, ast::GroupByExpr::Expressions(keys, modifiers)
        if !keys.is_empty() && modifiers.is_empty());
    let takes_all = query.limit_clause.is_none()
        && query.fetch.is_none()
        && select.top.is_none()
        && !matches!(select.distinct, Some(ast::Distinct::On(_)));
    if !is_grouped || !takes_all || mixes_windows(query) || mentions(query, table) != 1 {
        return None;
    }
    let factor = select.from.iter().find_map(|item| driving(item, table))?;
    let ast::TableFactor::Table { alias, .. } = factor else { return None };
    let renamed = alias.as_ref().and_then(|alias| alias.columns.get(time.0));
    let time = renamed.map_or_else(|| time.1.to_owned(), |column| fold(&column.name));
    let qualifier = fold(&name_of(factor)?);
    let is_time = |expr: &Expr| match expr {
        Expr::Identifier(name) => fold(name) == time,
        Expr::CompoundIdentifier(parts) => {
            matches!(parts.as_slice(), [.., of, name] if fold(of) == qualifier && fold(name) == time)
        }
        _ => false,
    };
    let items = select.projection.iter().map(|item| match item {
        ast::SelectItem::UnnamedExpr(expr) | ast::SelectItem::ExprWithAlias { expr, .. } => {
            Some(expr)
        }
        _ => None,
    });
    let mut items = items.collect::<Option<Vec<_>>>()?.into_iter().enumerate();
    items.find_map(|(column, item)| Some(Window { column, start: start_of(item, is_time)? }))
}

/// Returns whether a row may depend on other windows than its own.
fn mixes_windows(query: &ast::Query) -> bool {
    let found = visit_expressions(query, |expr| match expr {
        Expr::Rollup(_) | Expr::Cube(_) | Expr::GroupingSets(_) => ControlFlow::Break(()),
        Expr::Function(call) if call.over.is_some() || own_name(call).ends_with("_gapfill") => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

fn own_name(call: &ast::Function) -> String {
    parts(&call.name).ok().and_then(|mut name| name.pop()).unwrap_or_default()
}

fn mentions(query: &ast::Query, table: &[String]) -> usize {
    let mut count = 0;
    let walked = each_table(&mut query.clone(), |name, _| {
        count += usize::from(name == table);
        Ok(())
    });
    walked.map_or(0, |()| count)
}

/// Returns a table among joined ones, if each joined row has one of its rows.
fn driving<'a>(item: &'a ast::TableWithJoins, table: &[String]) -> Option<&'a ast::TableFactor> {
    use ast::JoinOperator::{CrossJoin, Inner, Join, Left, LeftOuter};
    let is_it = |factor: &ast::TableFactor| matches!(factor, ast::TableFactor::Table { name, .. } if parts(name).is_ok_and(|name| name == table));
    let mut found = Some(&item.relation).filter(|factor| is_it(factor));
    for join in &item.joins {
        match join.join_operator {
            Join(_) | Inner(_) | CrossJoin(_) if is_it(&join.relation) => {
                found = Some(&join.relation)
            }
            Join(_) | Inner(_) | CrossJoin(_) | Left(_) | LeftOuter(_) => {}
            _ => return None,
        }
    }
    found
}

/// Returns a call that makes windows of the time and constants, with `$1` as the time.
fn start_of(item: &Expr, is_time: impl Fn(&Expr) -> bool) -> Option<Expr> {
    let Expr::Function(mut call) = item.clone() else { return None };
    let is_window = WINDOWS.contains(&own_name(&call).as_str());
    let ast::FunctionArguments::List(list) = &mut call.args else { return None };
    let mut has_time = false;
    for argument in &mut list.args {
        let (ast::FunctionArg::Unnamed(value)
        | ast::FunctionArg::Named { arg: value, .. }
        | ast::FunctionArg::ExprNamed { arg: value, .. }) = argument;
        let ast::FunctionArgExpr::Expr(value) = value else { return None };
        if is_time(value) && !std::mem::replace(&mut has_time, true) {
            *value = Expr::value(ast::Value::Placeholder("$1".to_owned()));
        } else if !is_constant(value) {
            return None;
        }
    }
    (is_window && has_time).then_some(Expr::Function(call))
}

fn is_constant(value: &Expr) -> bool {
    let found = visit_expressions(value, |expr| match expr {
        Expr::Value(_)
        | Expr::Interval(_)
        | Expr::TypedString(_)
        | Expr::Cast { .. }
        | Expr::Nested(_) => ControlFlow::Continue(()),
        _ => ControlFlow::Break(()),
    });
    found.is_continue()
}

/// Returns the rows of a table of stored windows, and those of a query for later windows.
///
/// # Errors
/// 54000 for a query that is too large.
pub fn after_stored(
    query: Box<ast::Query>,
    columns: &[String],
    (stored, window, until): (&[String], &str, &str),
) -> Result<Box<ast::Query>> {
    let is_later =
        Fragment::fill("WHERE {0} >= {1}", &[&Fragment::name(window), &Fragment::text(until)]);
    let parts = [&Fragment::names(columns), &Fragment::dotted(stored), &is_later];
    let both = "SELECT {0} FROM {1} UNION ALL SELECT {0} FROM later {2}";
    let mut both = Fragment::fill(both, &parts).query()?;
    let column = |name: &String| ast::TableAliasColumnDef { name: quoted(name), data_type: None };
    let (name, columns) = (quoted("later"), columns.iter().map(column).collect());
    let alias = Some(ast::TableAlias { explicit: true, name, columns, at: None });
    let mut later =
        Some(ast::TableFactor::Derived { lateral: false, subquery: query, alias, sample: None });
    each_table(both.as_mut(), |name, factor| {
        if let Some(later) = later.take_if(|_| name.len() == 1) {
            *factor = later;
        }
        Ok(())
    })?;
    Ok(both)
}

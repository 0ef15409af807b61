//! Functions in FROM that read columns of their neighbours, or number their rows, as subqueries; and `ARRAY(SELECT …)`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast;
use expressions::functions::array_of::ARRAY_OF;
use values::error::{Error, Result};

use crate::ast::template;
use crate::desugar::records::{self, RECORD, Records};
use crate::desugar::{derived, function};
use crate::parameters::places;
use crate::parser::fold;
use crate::visit::visit_expressions;

/// What the column of numbers is called.
const ORDINALITY: &str = "ordinality";

/// A function in FROM: its name, arguments and alias, and whether its rows are numbered.
type Call = (ast::ObjectName, Vec<ast::FunctionArg>, Option<ast::TableAlias>, bool);

fn call_of(factor: &ast::TableFactor) -> Option<Call> {
    Some(match factor {
        ast::TableFactor::Table { name, args: Some(args), alias, with_ordinality, .. } => {
            (name.clone(), args.args.clone(), alias.clone(), *with_ordinality)
        }
        ast::TableFactor::Function { name, args, alias, with_ordinality, .. } => {
            (name.clone(), args.clone(), alias.clone(), *with_ordinality)
        }
        ast::TableFactor::UNNEST {
            alias,
            array_exprs,
            with_ordinality,
            with_offset: false,
            ..
        } => {
            let args = array_exprs.iter().cloned().map(ast::FunctionArgExpr::Expr);
            let name = ast::ObjectName::from(vec![ast::Ident::new("unnest")]);
            (name, args.map(ast::FunctionArg::Unnamed).collect(), alias.clone(), *with_ordinality)
        }
        _ => return None,
    })
}

/// Writes a function in FROM as a subquery where its arguments are columns, or its rows are numbered or records.
pub(super) fn factor(factor: &mut ast::TableFactor) -> Result<()> {
    let Some((name, args, alias, is_numbered)) = call_of(factor) else { return Ok(()) };
    let called = name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default();
    let mut alias = alias.unwrap_or_else(|| super::table_functions::named_alias(&called));
    let declared = std::mem::take(&mut alias.columns);
    let records = records::of(&called, &declared)?;
    let is_lateral =
        matches!(factor, ast::TableFactor::Function { .. }) || args.iter().any(reads_columns);
    // DataFusion's own series needs its bounds before parameters have values.
    let has_parameters = called == "generate_series" && !places(&args).is_empty();
    // The planner would name the column after the array.
    let needs_name = called == "unnest" && declared.is_empty() && args.len() == 1;
    if !needs_name && !is_numbered && !is_lateral && !has_parameters && records.is_none() {
        return Ok(());
    }
    let (columns, from) = match records {
        Some(Records { source, columns }) => {
            let expr = call(vec![ast::Ident::new(source)].into(), args);
            let rows = vec![ast::SelectItem::ExprWithAlias { expr, alias: RECORD.into() }];
            (columns, vec![derived(select(rows, Vec::new()), "__records")])
        }
        // Several arrays stand side by side.
        None if called == "unnest" => {
            let column = |(at, arg)| {
                let usual = if at == 0 {
                    alias.name.clone()
                } else {
                    ast::Ident::new(format!("unnest_{at}"))
                };
                (call(name.clone(), vec![arg]), usual)
            };
            (args.into_iter().enumerate().map(column).collect(), Vec::new())
        }
        None => (vec![(call(name, args), alias.name.clone())], Vec::new()),
    };
    let (width, named) = (columns.len() + usize::from(is_numbered), declared.len());
    if named > width {
        let table = fold(&alias.name);
        let message = format!(
            "table \"{table}\" has {width} columns available but {named} columns specified"
        );
        return Err(Error::new("42P10", message));
    }
    let mut names = declared.into_iter().map(|column| column.name);
    let mut item = |(expr, usual)| ast::SelectItem::ExprWithAlias {
        expr,
        alias: names.next().unwrap_or(usual),
    };
    let mut query = select(columns.into_iter().map(&mut item).collect(), from);
    if is_numbered {
        let all = ast::SelectItem::Wildcard(ast::WildcardAdditionalOptions::default());
        let number = item((row_number(), ORDINALITY.into()));
        query = select(vec![all, number], vec![derived(query, "__numbered")]);
    }
    let (subquery, alias) = (Box::new(query), Some(alias));
    *factor = ast::TableFactor::Derived { lateral: is_lateral, subquery, alias, sample: None };
    Ok(())
}

fn call(name: ast::ObjectName, args: Vec<ast::FunctionArg>) -> ast::Expr {
    let mut call = function("", Vec::new());
    if let ast::Expr::Function(function) = &mut call {
        function.name = name;
        if let ast::FunctionArguments::List(list) = &mut function.args {
            list.args = args;
        }
    }
    call
}

/// Writes `ARRAY(SELECT …)` as a call whose argument is the subquery, and `ARRAY[a, b]` as a call too: in the brackets the
/// planner does not see columns of the query around.
pub(super) fn array(expr: &mut ast::Expr) {
    if let ast::Expr::Array(array) = expr
        && array.elem.iter().any(names_column)
    {
        *expr = function("make_array", array.elem.clone());
        return;
    }
    let ast::Expr::Function(call) = expr else { return };
    let ast::FunctionArguments::Subquery(query) = &call.args else { return };
    if call.name.to_string().eq_ignore_ascii_case("array") {
        *expr = function(ARRAY_OF, vec![ast::Expr::Subquery(query.clone())]);
    }
}

fn reads_columns(arg: &ast::FunctionArg) -> bool {
    matches!(arg, ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr)) if names_column(expr))
}

fn names_column(expr: &ast::Expr) -> bool {
    let visited = visit_expressions(expr, |expr| match expr {
        ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    visited.is_break()
}

fn row_number() -> ast::Expr {
    let mut call = function("row_number", Vec::new());
    if let ast::Expr::Function(function) = &mut call {
        function.over = Some(ast::WindowType::WindowSpec(ast::WindowSpec {
            window_name: None,
            partition_by: Vec::new(),
            order_by: Vec::new(),
            window_frame: None,
        }));
    }
    call
}

fn select(items: Vec<ast::SelectItem>, from: Vec<ast::TableWithJoins>) -> ast::Query {
    let mut query = template();
    if let ast::SetExpr::Select(select) = query.body.as_mut() {
        (select.projection, select.from) = (items, from);
    }
    query
}

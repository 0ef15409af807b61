//! Functions that give rows, and rows of VALUES, as PostgreSQL understands them.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, Visitor, VisitorMut};
use values::error::{Error, Result};

use crate::ast::{cast_to, parts, table_as, template};
use crate::desugar::with_once::all_of;
use crate::desugar::{derived, function, literal_text, plain, text};
use crate::parser::catalog_queries::PG_CATALOG;
use crate::parser::fold;
use crate::visit::{visit, visit_mut};

/// Functions that give rows of one column, which has the name that the function is called by.
const SERIES: [&str; 2] = ["generate_series", "range"];

/// `generate_subscripts(array, dimension)`.
const SUBSCRIPTS: &str = "generate_subscripts";

const EXTENSIONS: &str = "pg_available_extensions";

/// Functions in FROM that give rows.
const GIVE_ROWS: [&str; 4] = ["generate_series", "promql", "range", "unnest"];

/// Functions that give the rows of a table of pg_catalog, and that table.
const TABLES: [(&str, &str); 9] = [
    ("pg_available_extension_versions", "pg_available_extension_versions"),
    (EXTENSIONS, EXTENSIONS),
    ("pg_config", "pg_config"),
    ("pg_get_keywords", "pg_get_keywords"),
    ("pg_lock_status", "pg_locks"),
    ("pg_prepared_statement", "pg_prepared_statements"),
    ("pg_show_all_settings", "pg_settings"),
    ("pg_timezone_abbrevs", "pg_timezone_abbrevs"),
    ("pg_timezone_names", "pg_timezone_names"),
];

/// Returns the table that a function gives the rows of.
fn table_of(called: &str) -> Option<ast::ObjectName> {
    let (_, table) = TABLES.iter().find(|(function, _)| *function == called)?;
    Some(ast::ObjectName::from(vec![ast::Ident::new(PG_CATALOG), ast::Ident::new(*table)]))
}

/// Names the column of a function in FROM as the function is called, and refuses samples.
pub(super) fn factor(factor: &mut ast::TableFactor) -> Result<()> {
    if let ast::TableFactor::Table { sample: Some(_), .. }
    | ast::TableFactor::Derived { sample: Some(_), .. } = factor
    {
        return Err(Error::unsupported("TABLESAMPLE").hint("use sample(column, count)"));
    }
    let ast::TableFactor::Table { name, alias, args, .. } = factor else {
        return Ok(());
    };
    let mut called = name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default();
    if let Some(called_with) = args.as_mut()
        && called == SUBSCRIPTS
        && let Some(bounds) = bounds_of(&called_with.args)
    {
        called_with.args = bounds;
        *name = ast::ObjectName::from(vec![ast::Ident::new(SERIES[0])]);
        alias.get_or_insert_with(|| named_alias(&called));
        SERIES[0].clone_into(&mut called);
    }
    if let Some(table) = table_of(&called).filter(|_| args.is_some()) {
        (*name, *args) = (table, None);
        // Columns may be named by the function.
        alias.get_or_insert_with(|| named_alias(&called));
        if called == EXTENSIONS {
            *factor = without_installed_version(name, alias.take());
        }
        return Ok(());
    }
    if let Some(called_with) = args
        && !GIVE_ROWS.contains(&called.as_str())
    {
        *factor = one_row(name, &called_with.args, alias.as_ref());
        return Ok(());
    }
    if let Some(args) = args
        && called == "promql"
    {
        alias.get_or_insert_with(|| named_alias(&called));
        let arguments = args.args.iter_mut().filter_map(plain_mut);
        arguments.filter(|expr| literal_text(expr).is_none()).for_each(add_seconds);
        return database_as_arguments(name, &mut args.args);
    }
    if let Some(args) = args
        && called == SERIES[0]
    {
        align(&mut args.args);
    }
    if let (Some(_), Some(alias)) = (args, alias)
        && alias.columns.is_empty()
        && SERIES.contains(&called.as_str())
    {
        let name = alias.name.clone();
        alias.columns.push(ast::TableAliasColumnDef { name, data_type: None });
    }
    Ok(())
}

/// Returns the columns of `pg_available_extensions()`: the view of that name has one more.
fn without_installed_version(
    view: &ast::ObjectName,
    mut alias: Option<ast::TableAlias>,
) -> ast::TableFactor {
    let names = ["name", "default_version", "comment"].map(ast::Ident::new);
    let mut query = all_of(table_as(view.clone(), EXTENSIONS.into()));
    if let ast::SetExpr::Select(select) = query.body.as_mut() {
        let item = |name| ast::SelectItem::UnnamedExpr(ast::Expr::Identifier(name));
        select.projection = names.clone().map(item).into();
    }
    if let Some(alias) = &mut alias {
        let rest = names.into_iter().skip(alias.columns.len());
        alias.columns.extend(rest.map(|name| ast::TableAliasColumnDef { name, data_type: None }));
    }
    ast::TableFactor::Derived { lateral: false, subquery: Box::new(query), alias, sample: None }
}

/// Writes `database.promql(…)` as `promql(true, 'database', …)`: the planner knows functions in FROM by one name only.
fn database_as_arguments(
    name: &mut ast::ObjectName,
    args: &mut Vec<ast::FunctionArg>,
) -> Result<()> {
    match parts(name)?.as_slice() {
        [_] => {}
        [database, _] => {
            let mark = ast::Expr::Value(ast::Value::Boolean(true).with_empty_span());
            let unnamed = |expr| ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr));
            args.splice(0..0, [mark, text(database)].map(unnamed));
        }
        _ => return Err(Error::syntax("write promql(…) or database.promql(…)")),
    }
    *name = ast::ObjectName::from(vec![ast::Ident::new("promql")]);
    Ok(())
}

pub(super) fn named_alias(name: &str) -> ast::TableAlias {
    ast::TableAlias { explicit: true, name: ast::Ident::new(name), columns: Vec::new(), at: None }
}

/// Makes a relation of one row of a function that gives a value.
fn one_row(
    name: &ast::ObjectName,
    args: &[ast::FunctionArg],
    alias: Option<&ast::TableAlias>,
) -> ast::TableFactor {
    let mut call = function("", Vec::new());
    if let ast::Expr::Function(function) = &mut call {
        function.name = name.clone();
        if let ast::FunctionArguments::List(list) = &mut function.args {
            list.args = args.to_vec();
        }
    }
    let named = match (alias, name.0.last().and_then(|part| part.as_ident())) {
        (Some(alias), _) => alias.name.clone(),
        (None, Some(name)) => name.clone(),
        (None, None) => ast::Ident::new("value"),
    };
    let mut query = template();
    if let ast::SetExpr::Select(select) = query.body.as_mut() {
        let alias = named.clone();
        select.projection = vec![ast::SelectItem::ExprWithAlias { expr: call, alias }];
    }
    let mut from = derived(query, &named.value).relation;
    if let (ast::TableFactor::Derived { alias: made, .. }, Some(alias)) = (&mut from, alias) {
        *made = Some(alias.clone());
    }
    from
}

/// Gives texts among the bounds of a series the type of the bound that has one; where both are texts and
/// the step is an interval they are instants.
fn align(args: &mut [ast::FunctionArg]) {
    let [first, second, rest @ ..] = args else { return };
    let typed = |arg: &ast::FunctionArg| match plain(arg)? {
        ast::Expr::TypedString(typed) => Some(typed.data_type.clone()),
        ast::Expr::Cast { data_type, .. } => Some(data_type.clone()),
        _ => None,
    };
    let is_interval = |arg: &ast::FunctionArg| match plain(arg) {
        Some(ast::Expr::Interval(_)) => true,
        Some(ast::Expr::Cast { data_type, .. }) => {
            matches!(data_type, ast::DataType::Interval { .. })
        }
        // A step such as '1 day'.
        Some(step) => literal_text(step).is_some_and(|step| step.contains(char::is_alphabetic)),
        None => false,
    };
    let by_interval = rest.first().is_some_and(is_interval);
    let instant = || ast::DataType::Timestamp(None, ast::TimezoneInfo::Tz);
    let known = typed(first).or_else(|| typed(second));
    let is_date = known.as_ref().is_some_and(|known| matches!(known, ast::DataType::Date));
    let known = known.filter(|_| !(is_date && by_interval));
    let is_whole = known.as_ref().is_none_or(whole);
    if is_whole && !by_interval {
        let bounds = [first, second].into_iter().chain(rest);
        return bounds.filter_map(plain_mut).for_each(as_whole);
    }
    let Some(data_type) = known.or_else(|| by_interval.then(instant)) else { return };
    if let Some(step) = rest.first_mut().and_then(plain_mut)
        && literal_text(step).is_some()
        && matches!(data_type, ast::DataType::Timestamp(..))
    {
        let fields = None;
        let precision = None;
        *step = cast_to(step.clone(), ast::DataType::Interval { fields, precision });
    }
    for bound in [first, second] {
        let is_of_date = matches!(typed(bound), Some(ast::DataType::Date)) && by_interval;
        let Some(expr) = plain_mut(bound) else { continue };
        if literal_text(expr).is_some() || is_of_date {
            *expr = cast_to(expr.clone(), data_type.clone());
        }
    }
}

/// Gives a literal date and time without seconds, which the planner does not read, its seconds.
fn add_seconds(expr: &mut ast::Expr) {
    if let ast::Expr::Cast { expr, .. } = expr {
        return add_seconds(expr);
    }
    if let ast::Expr::TypedString(typed) = expr {
        let mut literal = ast::Expr::Value(typed.value.clone());
        add_seconds(&mut literal);
        if let ast::Expr::Value(value) = literal {
            typed.value = value;
        }
        return;
    }
    let is_to_the_minute =
        |text: &&str| text.len() == 16 && text.bytes().filter(|byte| *byte == b':').count() == 1;
    if let Some(minutes) = literal_text(expr).filter(is_to_the_minute) {
        *expr = text(&format!("{minutes}:00"));
    }
}

fn whole(data_type: &ast::DataType) -> bool {
    use ast::DataType::{BigInt, Int, Int2, Int4, Int8, Integer, SmallInt};
    matches!(data_type, Int(_) | Integer(_) | BigInt(_) | SmallInt(_) | Int2(_) | Int4(_) | Int8(_))
}

/// Makes a whole number of the widest type of what is none yet as it is written.
fn as_whole(expr: &mut ast::Expr) {
    let is_whole = match expr {
        ast::Expr::Cast { data_type, .. } => whole(data_type),
        ast::Expr::Function(function) => {
            let called = function.name.to_string().to_lowercase();
            ["array_lower", "array_upper", "array_length", "cardinality"].contains(&called.as_str())
        }
        _ => false,
    };
    if is_whole {
        *expr = cast_to(expr.clone(), ast::DataType::BigInt(None));
    }
}

fn plain_mut(arg: &mut ast::FunctionArg) -> Option<&mut ast::Expr> {
    match arg {
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    }
}

/// Returns where the subscripts of an array begin and end, for `generate_subscripts(array, dimension)`.
fn bounds_of(args: &[ast::FunctionArg]) -> Option<Vec<ast::FunctionArg>> {
    let [array, dimension] = args else { return None };
    let args = vec![plain(array)?.clone(), plain(dimension)?.clone()];
    let bound = |name: &str| {
        let bound = cast_to(function(name, args.clone()), ast::DataType::BigInt(None));
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(bound))
    };
    Some(vec![bound("array_lower"), bound("array_upper")])
}

/// Makes rows of functions in a select list that give some, also where more is computed of them.
pub(super) fn series_in_list(select: &mut ast::Select) {
    for item in &mut select.projection {
        let (expr, named) = match item {
            ast::SelectItem::UnnamedExpr(expr) => (expr, None),
            ast::SelectItem::ExprWithAlias { expr, alias } => (expr, Some(alias.clone())),
            _ => continue,
        };
        let called = match expr {
            ast::Expr::Function(call) => {
                call.name.0.last().and_then(|part| part.as_ident()).map(fold)
            }
            _ => None,
        };
        let mut rows = SetFunctions { found: false, within: 0 };
        if visit_mut(expr, &mut rows).is_break() || !rows.found {
            continue;
        }
        let Some(alias) = named.or_else(|| called.map(ast::Ident::new)) else { continue };
        *item = ast::SelectItem::ExprWithAlias { expr: expr.clone(), alias };
    }
}

/// Puts `unnest` around calls that give rows; what is within a subquery is looked at by itself.
struct SetFunctions {
    found: bool,
    /// How many subqueries the walk is in.
    within: usize,
}

impl VisitorMut for SetFunctions {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.within += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<()> {
        self.within -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
        if self.within > 0 {
            return ControlFlow::Continue(());
        }
        let ast::Expr::Function(call) = expr else { return ControlFlow::Continue(()) };
        let called = call.name.0.last().and_then(|part| part.as_ident()).map(fold);
        let ast::FunctionArguments::List(list) = &mut call.args else {
            return ControlFlow::Continue(());
        };
        match called.as_deref() {
            Some("generate_series") => align(&mut list.args),
            Some(SUBSCRIPTS) => {
                let Some(bounds) = bounds_of(&list.args) else { return ControlFlow::Continue(()) };
                list.args = bounds;
                call.name = ast::ObjectName::from(vec![ast::Ident::new(SERIES[0])]);
            }
            Some("_pg_expandarray") => {}
            // It was written around one already.
            Some("unnest") => {
                if let Some(rows @ ast::Expr::Function(inner)) = list.args.first().and_then(plain)
                    && inner.name.to_string() == "unnest"
                {
                    *expr = rows.clone();
                }
                return ControlFlow::Continue(());
            }
            _ => return ControlFlow::Continue(()),
        }
        self.found = true;
        *expr = function("unnest", vec![expr.clone()]);
        ControlFlow::Continue(())
    }
}

/// Puts a select list around VALUES, which the planner needs for IN.
pub(super) fn select_values(query: &mut ast::Query) {
    if matches!(*query.body, ast::SetExpr::Values(_)) {
        *query = all_of(derived(query.clone(), "__values").relation);
    }
}

struct Subqueries;

impl Visitor for Subqueries {
    type Break = ();

    fn pre_visit_query(&mut self, _: &ast::Query) -> ControlFlow<()> {
        ControlFlow::Break(())
    }
}

/// Makes selects of rows of VALUES that hold subqueries.
pub(super) fn values(query: &mut ast::Query) {
    let ast::SetExpr::Values(values) = query.body.as_ref() else { return };
    let mut cells = values.rows.iter().flat_map(|row| &row.content);
    if !cells.any(|cell| visit(cell, &mut Subqueries).is_break()) {
        return;
    }
    let selects = values.rows.iter().filter_map(|row| {
        let mut one = template();
        let item = |(at, expr): (usize, &ast::Expr)| ast::SelectItem::ExprWithAlias {
            expr: expr.clone(),
            alias: ast::Ident::new(format!("column{}", at + 1)),
        };
        match one.body.as_mut() {
            ast::SetExpr::Select(select) => {
                select.projection = row.content.iter().enumerate().map(item).collect();
            }
            _ => return None,
        }
        Some(*one.body)
    });
    let union = selects.reduce(|left, right| ast::SetExpr::SetOperation {
        op: ast::SetOperator::Union,
        set_quantifier: ast::SetQuantifier::All,
        left: Box::new(left),
        right: Box::new(right),
    });
    if let Some(union) = union {
        *query.body = union;
    }
}

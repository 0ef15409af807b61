//! Spellings that stand for other SQL: rewritten before a query is planned.
//!
//! | written                                                                          | planned                                                      |
//! |----------------------------------------------------------------------------------|--------------------------------------------------------------|
//! | `first(time, x)`, `last(time, x)`                                                | `first_value(x ORDER BY time)`, `last_value(…)`              |
//! | `first(x, t)`, `last(t, x)` of other columns                                     | what `expressions::rules::first_last` says                   |
//! | `OVER w`, `OVER (w ORDER BY time)`                                               | the window written out: `named_windows`                      |
//! | `tags \|\| '{b,c}'`, `tags && $1`                                                | what `arrays` says                                           |
//! | `x = ANY (a)`, `x < ANY (a)`                                                     | what `any_all` says                                          |
//! | `WITH t AS (SELECT random())`                                                    | what `with_once` says                                        |
//! | `exact_count(x)`                                                                 | `count(x)`, which is always exact                            |
//! | `delta(time, x)`, `rate(time, x)`                                                | the aggregates, not the readers of `gauge_agg`               |
//! | `topk(x, n)`, `bottom(x, n)`                                                     | `x … ORDER BY x DESC LIMIT n`, or ascending                  |
//! | `value_fill(time, x, …)` and its like                                            | one row per pair of what it returns                          |
//! | `ceiling`, `sign`, `variance`, `every` …                                         | what DataFusion calls them                                   |
//! | `mod(a, b)`                                                                      | `a % b`                                                      |
//! | `row_number() OVER w`                                                            | as BIGINT                                                    |
//! | `extract(second FROM t)`, `array_remove(a, x)`, `date_trunc('decade', t)` …      | what `calls` says                                            |
//! | `x AT TIME ZONE z`                                                               | `timezone(z, x)`                                             |
//! | `x SIMILAR TO 'p'`                                                               | `x ~ '^(?:q)$'`, q what p means                              |
//! | `EXISTS (…)`, `x IN (…)` in a select list                                        | whether a count is above 0; in conditions where NULL matters |
//! | `a EXCEPT ALL b`, `a INTERSECT ALL b`                                            | rows with numbers of their copies                            |
//! | `j -> 'k'`, `j #>> '{a,b}'`, `(a, b) OVERLAPS (c, d)`                            | functions                                                    |
//! | `'{1,2}'::int[]`, `'\x00'::bytea`, `1.5::numeric`, `j::json`                     | what `casts` says                                            |
//! | `to_timestamp(t, p)`, `to_date(t, p)`, `make_interval(days => 1)`                | functions of other names                                     |
//! | `json_agg(x)`, `json_object_agg(k, x)`                                           | what `documents` says                                        |
//! | `array_agg(DISTINCT x)`, `string_agg(DISTINCT x, d)`                             | sorted arrays                                                |
//! | `json_array_elements(j)`, `regexp_split_to_table(s, p)` …                        | what `set_returning` says                                    |
//! | `INTERVAL '1 day 04:05'`, `'P1D'::interval`                                      | the same in words                                            |
//! | `generate_series(…) AS g`                                                        | its column is `g`; in a select list its rows                 |
//! | `FROM t, unnest(t.a) WITH ORDINALITY`, `ARRAY(SELECT …)`                         | what `lateral` says                                          |
//! | `FROM json_each(j)`, `json_to_record(j) AS r (a int)`                            | what `records` says                                          |
//! | `0.1 + 0.2`                                                                      | `0.3`                                                        |
//! | `VALUES ((SELECT …))`                                                            | `SELECT (SELECT …)`                                          |
//! | `FROM (SELECT … ORDER BY x) t`                                                   | what `ordered_subqueries` says                               |
//! | `FETCH FIRST n ROWS ONLY`                                                        | `LIMIT n`                                                    |
//! | `(a, b) = (c, d)`, `ROW(a) IS NULL`                                              | its fields compared                                          |
//! | `a IS DISTINCT FROM b AND c`                                                     | `(a IS DISTINCT FROM b) AND c`                               |
//! | `RIGHT JOIN b USING (k)`                                                         | its condition, and what stands for `k`                       |
//! | `1`, `length(x)` in a select list                                                | as INTEGER                                                   |
//! | `sum(v), sum(v::numeric)`                                                        | what `same_names` says                                       |
//! | `a ASOF JOIN b MATCH_CONDITION (c) ON d`                                         | a left join that `execution::asof_join` recognizes           |

pub mod any_all;
pub mod arrays;
mod calls;
pub mod casts;
mod decimals;
mod distinct_arrays;
mod distinct_from;
pub(crate) mod documents;
pub mod early_views;
pub mod integers;
mod lateral;
pub(crate) mod named_windows;
mod operators;
mod ordered_subqueries;
mod projected_subqueries;
mod records;
mod row_values;
mod same_names;
mod set_operations;
mod set_returning;
mod table_functions;
pub(crate) mod using;
pub mod with_once;

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{self, VisitorMut};
use expressions::functions::asof_match::MATCH_FUNCTION;
use expressions::functions::postgres::{DATE_BY_PATTERN, NS_OF_MINUTE, WALL_BY_PATTERN};
use expressions::functions::texts::REGEX_OF_SIMILAR;
use expressions::functions::time_window::{DATE_BIN_GAPFILL, TIME_BUCKET_GAPFILL};
use expressions::rules::timestamps::INSTANT_OF;
use values::error::{Error, Result};
use values::interval;
use values::regex::of_similar;
use values::time_zone::{Zone, parse_zoned_timestamp};

use crate::ast::cast_to;
use crate::column_names::each_select;
use crate::parser::fold;
use crate::visit::visit_mut;

pub use casts::element_type;

/// Functions that make rows of a whole series.
const REPAIRS: [&str; 3] = ["timestamp_repair", "value_fill", "value_repair"];
/// Functions that keep the rows with the greatest or the least values.
const TOPS: [&str; 2] = ["topk", "bottom"];
/// The most rows of `topk` and `bottom`.
const TOP_MAX: u64 = 255;

/// Rewrites a statement.
///
/// # Errors
/// A spelling that stands where it means nothing.
pub fn rewrite(statement: &mut ast::Statement) -> Result<()> {
    match visit_mut(statement, &mut Sugar { budget: projected_subqueries::BUDGET }) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

struct Sugar {
    /// How many subqueries of select lists may be rewritten yet.
    budget: usize,
}

impl VisitorMut for Sugar {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<Error> {
        let counted = projected_subqueries::in_list(query, &mut self.budget)
            .and_then(|()| projected_subqueries::in_conditions(query, &mut self.budget));
        if let Err(error) = counted {
            return ControlFlow::Break(error);
        }
        table_functions::values(query);
        each_select(&mut query.body, &mut |select| {
            table_functions::series_in_list(select);
            set_returning::name_elements(select);
            documents::rows(select);
        });
        let rewritten = using::using(query)
            .and_then(|()| set_operations::copies(&mut query.body))
            .and_then(|()| top(query))
            .and_then(|()| repair(query))
            .and_then(|()| as_of(query))
            .and_then(|()| fetch(query));
        by_place(query);
        same_names::tell_apart(query);
        integers::narrow(&mut query.body);
        match rewritten {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(error),
        }
    }

    fn post_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<Error> {
        ordered_subqueries::keep_orders(query);
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<Error> {
        match lateral::factor(factor).and_then(|()| table_functions::factor(factor)) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(error),
        }
    }

    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Error> {
        distinct_from::rebind(expr);
        decimals::fold(expr);
        operators::operator(expr);
        lateral::array(expr);
        any_all::any_of_array(expr);
        calls::like_any(expr);
        calls::escaped(expr);
        if let Some(found) = calls::substring(expr) {
            *expr = found;
        }
        if let Err(error) = casts::cast(expr).and_then(|()| row_values::compare(expr)) {
            return ControlFlow::Break(error);
        }
        match expr {
            ast::Expr::Function(function) if clock(function).is_some() => {
                *expr = clock(function).unwrap_or_else(wall_now);
            }
            ast::Expr::Function(function) if numbers_rows(function) => {
                *expr = cast_to(expr.clone(), ast::DataType::BigInt(None));
            }
            ast::Expr::Function(function) => {
                if let Some(rewritten) = rewrite_call(function) {
                    *expr = rewritten;
                }
            }
            ast::Expr::Identifier(name) if without_parentheses(name).is_some() => {
                *expr = without_parentheses(name).unwrap_or_else(wall_now);
            }
            ast::Expr::CompoundFieldAccess { root, access_chain } => {
                if matches!(**root, ast::Expr::Nested(_)) {
                    access_chain.iter_mut().for_each(field_by_text);
                }
                access_chain.iter_mut().for_each(with_ends);
            }
            ast::Expr::Interval(interval) if interval.leading_field.is_none() => {
                span(&mut interval.value);
            }
            ast::Expr::Cast { expr: inner, data_type: ast::DataType::Interval { .. }, .. } => {
                span(inner);
            }
            ast::Expr::InSubquery { subquery, .. } => table_functions::select_values(subquery),
            ast::Expr::SimilarTo { .. } => {
                if let Some(matched) = similar_to(expr) {
                    *expr = matched;
                }
            }
            // Texts are compared by their bytes.
            ast::Expr::Collate { expr: inner, collation }
                if collation.0.last().and_then(|part| part.as_ident()).is_some_and(|name| {
                    ["C", "POSIX", "default", "ucs_basic"].contains(&name.value.as_str())
                }) =>
            {
                *expr = inner.as_ref().clone();
            }
            ast::Expr::Extract { field, expr: inner, .. } => {
                if let Some(part) = calls::part(&field.to_string(), inner) {
                    *expr = part;
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Rewrites a call in place, or returns the expression that replaces it.
fn rewrite_call(function: &mut ast::Function) -> Option<ast::Expr> {
    named_arguments(function);
    zone_of_gap_fill(function);
    documents::mark(function);
    let rewritten = documents::aggregate(function)
        .or_else(|| distinct_arrays::sorted(function))
        .or_else(|| set_returning::rows(function))
        .or_else(|| respelt(function))
        .or_else(|| calls::respelt(function))
        .or_else(|| remainder(function));
    if rewritten.is_none() {
        rename(function);
    }
    rewritten
}

/// Returns whether a window function numbers rows: PostgreSQL's numbers have a sign.
fn numbers_rows(function: &ast::Function) -> bool {
    let called = function.name.to_string().to_lowercase();
    function.over.is_some()
        && ["row_number", "rank", "dense_rank", "ntile"].contains(&called.as_str())
}

/// Writes a literal span in words.
fn span(literal: &mut ast::Expr) {
    let Some(words) = literal_text(literal).and_then(interval::in_words) else { return };
    let text = ast::Value::SingleQuotedString(words);
    *literal = ast::Expr::Value(text.with_empty_span());
}

/// Returns the name of a function and its plain arguments.
pub(crate) fn call(function: &ast::Function) -> Option<(String, Vec<&ast::Expr>)> {
    let [name] = function.name.0.as_slice() else { return None };
    let ast::FunctionArguments::List(list) = &function.args else { return None };
    let args = list.args.iter().map(plain).collect::<Option<_>>()?;
    list.clauses.is_empty().then(|| (name.as_ident().map(fold).unwrap_or_default(), args))
}

/// Returns an argument that is an expression without a name.
pub fn plain(arg: &ast::FunctionArg) -> Option<&ast::Expr> {
    match arg {
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    }
}

/// Writes `mod(a, b)` as an operator.
fn remainder(function: &ast::Function) -> Option<ast::Expr> {
    let (name, args) = call(function)?;
    let ("mod", [left, right]) = (name.as_str(), args.as_slice()) else { return None };
    let nested = |expr: &ast::Expr| Box::new(ast::Expr::Nested(Box::new(expr.clone())));
    let (left, right) = (nested(left), nested(right));
    let modulo = ast::Expr::BinaryOp { left, op: ast::BinaryOperator::Modulo, right };
    Some(ast::Expr::Nested(Box::new(modulo)))
}

/// Moves the zone of `date_bin_gapfill(width, time, zone)` behind the place of the origin: both are texts.
fn zone_of_gap_fill(function: &mut ast::Function) {
    let Some((name, args)) = call(function) else { return };
    let (DATE_BIN_GAPFILL, [_, _, third]) = (name.as_str(), args.as_slice()) else { return };
    let is_zone = |text: &str| {
        let is_name = text.starts_with(char::is_alphabetic) && !text.contains(' ');
        parse_zoned_timestamp(text, &Zone::default(), 0).is_none()
            && (is_name || Zone::named(text).is_some())
    };
    if literal_text(third).is_some_and(is_zone)
        && let ast::FunctionArguments::List(list) = &mut function.args
    {
        let no_origin = ast::FunctionArgExpr::Expr(ast::Expr::value(ast::Value::Null));
        list.args.insert(2, ast::FunctionArg::Unnamed(no_origin));
    }
}

/// The arguments of `make_interval`, in order.
const PARTS_OF_INTERVAL: [&str; 7] = ["years", "months", "weeks", "days", "hours", "mins", "secs"];

/// The arguments of `time_bucket`, in order.
const PARTS_OF_BUCKET: [&str; 5] = ["bucket_width", "ts", "timezone", "origin", "offset"];

/// Puts the named arguments of `make_interval`, `time_bucket` and `time_bucket_gapfill` into their places.
fn named_arguments(function: &mut ast::Function) {
    let [name] = function.name.0.as_slice() else { return };
    let ast::FunctionArguments::List(list) = &mut function.args else { return };
    let is_named = |argument: &ast::FunctionArg| {
        matches!(argument, ast::FunctionArg::Named { .. })
            || matches!(
                argument,
                ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(ast::Expr::BinaryOp {
                    op: ast::BinaryOperator::Assignment,
                    ..
                }))
            )
    };
    let (names, otherwise): (&[&str], _) = match name.as_ident().map(fold).as_deref() {
        Some("make_interval") => (&PARTS_OF_INTERVAL, number(0)),
        Some("time_bucket") if list.args.iter().any(is_named) => {
            (&PARTS_OF_BUCKET, ast::Expr::Value(ast::Value::Null.with_empty_span()))
        }
        Some(TIME_BUCKET_GAPFILL) if list.args.iter().any(is_named) => {
            (&PARTS_OF_BUCKET[..3], ast::Expr::value(ast::Value::Null))
        }
        _ => return,
    };
    let mut places: Vec<Option<ast::FunctionArgExpr>> = vec![None; names.len()];
    for (at, argument) in list.args.iter().enumerate() {
        let (place, value) = match argument {
            // `name := value` is read as an operator.
            ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(ast::Expr::BinaryOp {
                left,
                op: ast::BinaryOperator::Assignment,
                right,
            })) => {
                let ast::Expr::Identifier(name) = left.as_ref() else { return };
                let place = names.iter().position(|part| *part == fold(name));
                (place, ast::FunctionArgExpr::Expr(right.as_ref().clone()))
            }
            ast::FunctionArg::Unnamed(value) => (Some(at), value.clone()),
            ast::FunctionArg::Named { name, arg, .. } => {
                (names.iter().position(|part| *part == fold(name)), arg.clone())
            }
            ast::FunctionArg::ExprNamed { .. } => return,
        };
        // What does not fit is refused by the function.
        let Some(place) = place.and_then(|place| places.get_mut(place)) else { return };
        *place = Some(value);
    }
    let or_usual = |place: Option<ast::FunctionArgExpr>| {
        let value = place.unwrap_or_else(|| ast::FunctionArgExpr::Expr(otherwise.clone()));
        ast::FunctionArg::Unnamed(value)
    };
    list.args = places.into_iter().map(or_usual).collect();
}

/// Returns what `current_timestamp(3)`, `localtimestamp` and the like are planned as; `None` for what is no clock, or one
/// that the planner knows. Digits of a second are not cut off.
fn clock(function_of: &ast::Function) -> Option<ast::Expr> {
    let has_parentheses = match &function_of.args {
        ast::FunctionArguments::None => false,
        ast::FunctionArguments::List(list) if list.args.len() == 1 => true,
        _ => return None,
    };
    match (function_of.name.to_string().to_lowercase().as_str(), has_parentheses) {
        ("localtimestamp", _) => Some(wall_now()),
        ("localtime", _) => {
            Some(cast_to(wall_now(), ast::DataType::Time(None, ast::TimezoneInfo::None)))
        }
        ("current_timestamp", true) => Some(function("now", Vec::new())),
        _ => None,
    }
}

/// Returns what a name that is a call without parentheses is planned as.
fn without_parentheses(name: &ast::Ident) -> Option<ast::Expr> {
    let called = name.value.to_lowercase();
    match called.as_str() {
        _ if name.quote_style.is_some() => None,
        "current_role" | "current_schema" => Some(function(&called, Vec::new())),
        "localtime" => {
            Some(cast_to(wall_now(), ast::DataType::Time(None, ast::TimezoneInfo::None)))
        }
        _ => None,
    }
}

/// Writes the name in `(record).field` as the text that the planner expects.
fn field_by_text(access: &mut ast::AccessExpr) {
    if let ast::AccessExpr::Dot(ast::Expr::Identifier(name)) = access {
        *access = ast::AccessExpr::Dot(text(&fold(name)));
    }
}

/// Gives a part of an array the ends that are left out.
fn with_ends(access: &mut ast::AccessExpr) {
    if let ast::AccessExpr::Subscript(ast::Subscript::Slice { lower_bound, upper_bound, .. }) =
        access
    {
        lower_bound.get_or_insert_with(|| number(1));
        upper_bound.get_or_insert_with(|| number(i32::MAX as u64));
    }
}

/// Writes functions that read by a pattern, where an instant is meant in the session's zone, and the age
/// of today.
fn respelt(call_of: &ast::Function) -> Option<ast::Expr> {
    let (name, args) = call(call_of)?;
    if let ("age", [of]) = (name.as_str(), args.as_slice()) {
        return Some(function("age", vec![function("current_date", Vec::new()), (*of).clone()]));
    }
    let [of, pattern] = args.as_slice() else { return None };
    let args = vec![(*of).clone(), (*pattern).clone()];
    match name.as_str() {
        "to_timestamp" => Some(cast_to(
            function(WALL_BY_PATTERN, args),
            ast::DataType::Timestamp(None, ast::TimezoneInfo::Tz),
        )),
        "to_date" => Some(function(DATE_BY_PATTERN, args)),
        _ => None,
    }
}

fn rename(function: &mut ast::Function) {
    let Some((name, args)) = call(function) else {
        // count(*) has an argument that is no expression.
        if function.name.to_string().eq_ignore_ascii_case("exact_count") {
            function.name = ast::ObjectName::from(vec![ast::Ident::new("count")]);
        }
        return;
    };
    let renamed = match (name.as_str(), args.len()) {
        ("first", 2) if is_time(args[0]) => "first_value",
        ("last", 2) if is_time(args[0]) => "last_value",
        ("exact_count", _) => "count",
        ("delta", 2) => "gauge_delta",
        ("rate", 2) => "counter_rate",
        ("ceiling", 1) => "ceil",
        ("log", 1) => "log10",
        ("sign", 1) => "signum",
        ("variance", 1) => "var_samp",
        ("every", 1) => "bool_and",
        ("clock_timestamp" | "statement_timestamp" | "transaction_timestamp", 0) => "now",
        ("gen_random_uuid", 0) => "uuid",
        ("to_timestamp", 1) => INSTANT_OF,
        _ => return,
    };
    if renamed.ends_with("_value") {
        let order = ast::OrderByExpr {
            expr: args[0].clone(),
            options: ast::OrderByOptions { asc: None, nulls_first: None },
            with_fill: None,
        };
        let value = args[1].clone();
        let value = ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(value));
        if let ast::FunctionArguments::List(list) = &mut function.args {
            list.args = vec![value];
            list.clauses = vec![ast::FunctionArgumentClause::OrderBy(vec![order])];
        }
    }
    function.name = ast::ObjectName::from(vec![ast::Ident::new(renamed)]);
}

fn is_time(expr: &ast::Expr) -> bool {
    let name = match expr {
        ast::Expr::Identifier(name) => Some(name),
        ast::Expr::CompoundIdentifier(parts) => parts.last(),
        _ => None,
    };
    name.is_some_and(|name| fold(name) == "time")
}

fn expression(item: &ast::SelectItem) -> Option<&ast::Expr> {
    match item {
        ast::SelectItem::UnnamedExpr(expr) | ast::SelectItem::ExprWithAlias { expr, .. } => {
            Some(expr)
        }
        _ => None,
    }
}

fn expression_mut(item: &mut ast::SelectItem) -> Option<&mut ast::Expr> {
    match item {
        ast::SelectItem::UnnamedExpr(expr) | ast::SelectItem::ExprWithAlias { expr, .. } => {
            Some(expr)
        }
        _ => None,
    }
}

/// Finds the one item of a select list that calls one of some functions.
fn item_calling(select: &ast::Select, names: &[&str]) -> Option<(usize, String, Vec<ast::Expr>)> {
    select.projection.iter().enumerate().find_map(|(at, item)| {
        let ast::Expr::Function(function) = expression(item)? else { return None };
        let (name, args) = call(function)?;
        let known = names.contains(&name.as_str());
        known.then(|| (at, name, args.into_iter().cloned().collect()))
    })
}

/// Returns whether a call decides which rows there are.
pub fn makes_rows(function: &ast::Function) -> bool {
    let name = function.name.to_string().to_lowercase();
    TOPS.contains(&name.as_str()) || REPAIRS.contains(&name.as_str())
}

fn top(query: &mut ast::Query) -> Result<()> {
    let ast::SetExpr::Select(select) = query.body.as_mut() else { return Ok(()) };
    let Some((at, name, args)) = item_calling(select, &TOPS) else { return Ok(()) };
    let count = match args.as_slice() {
        [_, ast::Expr::Value(value)] => match &value.value {
            ast::Value::Number(text, _) => text.parse::<u64>().ok(),
            _ => None,
        },
        _ => None,
    };
    let Some(count) = count.filter(|count| (1..=TOP_MAX).contains(count)) else {
        let message = format!("write {name}(column, n), n between 1 and {TOP_MAX}");
        return Err(Error::new("22023", message));
    };
    if query.order_by.is_some() || query.limit_clause.is_some() {
        return Err(Error::unsupported(format!("{name} with ORDER BY or LIMIT")));
    }
    if let Some(expr) = expression_mut(&mut select.projection[at]) {
        *expr = args[0].clone();
    }
    let options = ast::OrderByOptions { asc: Some(name == "bottom"), nulls_first: Some(false) };
    let order = ast::OrderByExpr { expr: args[0].clone(), options, with_fill: None };
    query.order_by =
        Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(vec![order]), interpolate: None });
    query.limit_clause = Some(ast::LimitClause::LimitOffset {
        limit: Some(number(count)),
        offset: None,
        limit_by: Vec::new(),
    });
    Ok(())
}

pub(crate) fn number(count: u64) -> ast::Expr {
    ast::Expr::Value(ast::Value::Number(count.to_string(), false).with_empty_span())
}

/// Makes rows of what a repairing function returns: `SELECT r.time, r.value FROM (SELECT unnest(…))`.
fn repair(query: &mut ast::Query) -> Result<()> {
    let ast::SetExpr::Select(select) = query.body.as_mut() else { return Ok(()) };
    let Some((_, name, _)) = item_calling(select, &REPAIRS) else { return Ok(()) };
    if select.projection.len() > 1 {
        let message = format!("{name} beside other columns: it makes rows of its own");
        return Err(Error::unsupported(message));
    }
    let alias = ast::Ident::new("__repaired");
    let inner = expression(&select.projection[0]).cloned();
    let inner = inner.ok_or_else(|| Error::internal("a call was just found"))?;
    let mut made = select.as_ref().clone();
    made.projection = vec![ast::SelectItem::ExprWithAlias {
        expr: function("unnest", vec![inner]),
        alias: alias.clone(),
    }];
    // It is a call of another function now: the visitor does not find it again.
    let subquery = ast::Query {
        with: None,
        body: Box::new(ast::SetExpr::Select(Box::new(made))),
        order_by: None,
        limit_clause: None,
        fetch: None,
        ..query.clone()
    };
    let ast::SetExpr::Select(select) = query.body.as_mut() else { return Ok(()) };
    let field = |name: &str| {
        let column = ast::Expr::Identifier(alias.clone());
        let text = ast::Value::SingleQuotedString(name.to_owned()).with_empty_span();
        let expr = function("get_field", vec![column, ast::Expr::Value(text)]);
        ast::SelectItem::ExprWithAlias { expr, alias: ast::Ident::new(name) }
    };
    select.projection = vec![field("time"), field("value")];
    select.selection = None;
    select.group_by = ast::GroupByExpr::Expressions(Vec::new(), Vec::new());
    select.having = None;
    select.from = vec![derived(subquery, "__repair")];
    Ok(())
}

/// Makes a relation of a query.
pub(crate) fn derived(subquery: ast::Query, name: &str) -> ast::TableWithJoins {
    ast::TableWithJoins {
        relation: ast::TableFactor::Derived {
            lateral: false,
            subquery: Box::new(subquery),
            alias: Some(ast::TableAlias {
                explicit: true,
                name: ast::Ident::new(name),
                columns: Vec::new(),
                at: None,
            }),
            sample: None,
        },
        joins: Vec::new(),
    }
}

/// What the session's clocks show now.
fn wall_now() -> ast::Expr {
    cast_to(function("now", Vec::new()), ast::DataType::Timestamp(None, ast::TimezoneInfo::None))
}

/// Returns the text of a literal in quotes, in parentheses or not.
pub fn literal_text(expr: &ast::Expr) -> Option<&str> {
    match expr {
        ast::Expr::Value(value) => quoted(&value.value),
        ast::Expr::Nested(inner) => literal_text(inner),
        _ => None,
    }
}

/// Makes a literal.
pub(crate) fn text(text: &str) -> ast::Expr {
    ast::Expr::Value(ast::Value::SingleQuotedString(text.to_owned()).with_empty_span())
}

fn quoted(value: &ast::Value) -> Option<&str> {
    match value {
        ast::Value::SingleQuotedString(text) | ast::Value::EscapedStringLiteral(text) => Some(text),
        _ => None,
    }
}

/// Writes SIMILAR TO as a match of a regular expression.
fn similar_to(expr: &ast::Expr) -> Option<ast::Expr> {
    let ast::Expr::SimilarTo { negated, expr: inner, pattern, escape_char } = expr else {
        return None;
    };
    let escape = escape_char.as_ref().and_then(|escape| quoted(&escape.value)).unwrap_or("\\");
    let pattern = match literal_text(pattern) {
        Some(pattern) => text(&of_similar(pattern, escape.chars().next())),
        None => function(REGEX_OF_SIMILAR, vec![pattern.as_ref().clone(), text(escape)]),
    };
    Some(ast::Expr::BinaryOp {
        left: inner.clone(),
        op: match negated {
            true => ast::BinaryOperator::PGRegexNotMatch,
            false => ast::BinaryOperator::PGRegexMatch,
        },
        right: Box::new(pattern),
    })
}

/// Orders by the place of what the select list has: in PostgreSQL an expression of ORDER BY means columns of
/// the tables, whatever the columns of the answer are called.
fn by_place(query: &mut ast::Query) {
    let ast::SetExpr::Select(select) = query.body.as_ref() else { return };
    let Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(all), .. }) = &mut query.order_by
    else {
        return;
    };
    // What a wildcard stands for is not known here.
    let items = select.projection.iter().map_while(expression);
    let items: Vec<&ast::Expr> = items.collect();
    for one in all {
        let is_name =
            matches!(one.expr, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_));
        if is_name || matches!(one.expr, ast::Expr::Value(_)) {
            continue;
        }
        if let Some(at) = items.iter().position(|item| **item == one.expr) {
            one.expr = number(at as u64 + 1);
        }
    }
}

/// Writes FETCH FIRST as LIMIT.
fn fetch(query: &mut ast::Query) -> Result<()> {
    let Some(fetch) = &query.fetch else { return Ok(()) };
    if fetch.with_ties || fetch.percent {
        return Err(Error::unsupported("FETCH FIRST ... WITH TIES or PERCENT"));
    }
    let wanted = fetch.quantity.clone().unwrap_or_else(|| number(1));
    let limit_by = Vec::new();
    query.limit_clause = Some(match query.limit_clause.take() {
        None => ast::LimitClause::LimitOffset { limit: Some(wanted), offset: None, limit_by },
        Some(ast::LimitClause::LimitOffset { limit: None, offset, limit_by }) => {
            ast::LimitClause::LimitOffset { limit: Some(wanted), offset, limit_by }
        }
        Some(_) => return Err(Error::syntax("multiple LIMIT clauses not allowed")),
    });
    query.fetch = None;
    Ok(())
}

/// Makes a part of an instant that keeps its fraction.
fn fraction(of: ast::Expr, scale: &str) -> ast::Expr {
    let scale = ast::Value::Number(scale.to_owned(), false).with_empty_span();
    ast::Expr::Nested(Box::new(ast::Expr::BinaryOp {
        left: Box::new(function(NS_OF_MINUTE, vec![of])),
        op: ast::BinaryOperator::Divide,
        right: Box::new(ast::Expr::Value(scale)),
    }))
}

/// Makes a call of a function.
pub(crate) fn function(name: &str, args: Vec<ast::Expr>) -> ast::Expr {
    let unnamed = |expr| ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr));
    ast::Expr::Function(ast::Function {
        name: ast::ObjectName::from(vec![ast::Ident::new(name)]),
        uses_odbc_syntax: false,
        parameters: ast::FunctionArguments::None,
        args: ast::FunctionArguments::List(ast::FunctionArgumentList {
            duplicate_treatment: None,
            args: args.into_iter().map(unnamed).collect(),
            clauses: Vec::new(),
        }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

/// Writes ASOF joins as left joins whose condition says what they are.
fn as_of(query: &mut ast::Query) -> Result<()> {
    let ast::SetExpr::Select(select) = query.body.as_mut() else { return Ok(()) };
    for join in select.from.iter_mut().flat_map(|from| &mut from.joins) {
        let ast::JoinOperator::AsOf { match_condition, constraint } = &join.join_operator else {
            continue;
        };
        let marked = function(MATCH_FUNCTION, vec![match_condition.clone()]);
        let on = match constraint {
            ast::JoinConstraint::On(on) => ast::Expr::BinaryOp {
                left: Box::new(ast::Expr::Nested(Box::new(on.clone()))),
                op: ast::BinaryOperator::And,
                right: Box::new(marked),
            },
            ast::JoinConstraint::None => marked,
            _ => {
                let hint = "write ON a.tag = b.tag";
                return Err(Error::unsupported("ASOF JOIN ... USING").hint(hint));
            }
        };
        join.join_operator = ast::JoinOperator::LeftOuter(ast::JoinConstraint::On(on));
    }
    Ok(())
}

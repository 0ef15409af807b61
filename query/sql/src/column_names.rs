//! The names of a query's columns: PostgreSQL's for clients, distinct ones for the planner.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::datatypes::{FieldRef, Schema, SchemaRef};
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, VisitorMut};
use values::pg_type;
use values::types::short_name;

use crate::parser::catalog_queries::aggregates_names;
use crate::parser::fold;
use crate::scope::{Column, Scope};
use crate::visit::{visit_expressions, visit_mut};

/// Returns the names PostgreSQL gives the columns of a query; empty where the plan's own names stay.
pub fn names(query: &DfStatement) -> Names {
    let none = Names::default();
    let DfStatement::Statement(statement) = query else { return none };
    let ast::Statement::Query(query) = statement.as_ref() else { return none };
    let mut body = query.body.as_ref();
    while let ast::SetExpr::SetOperation { left, .. } = body {
        body = left;
    }
    let ast::SetExpr::Select(select) = body else { return none };
    let mut scope = Scope::without_tables();
    scope.enter_query(query);
    scope.enter_select(select);
    let documents: Vec<Column> = scope.json_columns().cloned().collect();
    let mut named = |name: String, expression: &ast::Expr| {
        let of_names = aggregates_names(select, expression).then_some(pg_type::NAME_ARRAY);
        let pg_type = text_type(expression).or(of_names).or_else(|| scope.json_type(expression));
        Some(Some(Named { name, pg_type }))
    };
    let name = |item: &ast::SelectItem| match item {
        ast::SelectItem::UnnamedExpr(expression) => named(column_name(expression), expression),
        ast::SelectItem::ExprWithAlias { alias, expr } => named(fold(alias), expr),
        _ => None,
    };
    let names: Vec<Option<Option<Named>>> = select.projection.iter().map(name).collect();
    let wildcards = names.iter().filter(|name| name.is_none()).count();
    let at = names.iter().position(Option::is_none);
    let named = |names: &[Option<Option<Named>>]| names.iter().flatten().cloned().collect();
    match (at, wildcards) {
        (None, _) => Names { first: named(&names), last: Vec::new(), between: false, documents },
        (Some(at), 1) => Names {
            first: named(&names[..at]),
            last: named(&names[at + 1..]),
            between: true,
            documents,
        },
        _ => Names { between: true, documents, ..none },
    }
}

/// The names of the first and the last columns. A wildcard stands for nobody knows how many between.
#[derive(Debug, Default)]
pub struct Names {
    first: Vec<Option<Named>>,
    last: Vec<Option<Named>>,
    between: bool,
    /// The JSON columns that a wildcard may stand for.
    documents: Vec<Column>,
}

/// A column as PostgreSQL tells clients of it.
#[derive(Clone, Debug)]
struct Named {
    name: String,
    /// Its type, where it is a text to the planner.
    pg_type: Option<i32>,
}

/// Returns the type that an expression is cast to, where the planner has a text for it.
fn text_type(expression: &ast::Expr) -> Option<i32> {
    match expression {
        ast::Expr::Nested(inner) => text_type(inner),
        ast::Expr::Cast { data_type: ast::DataType::Uuid, .. } => Some(pg_type::UUID),
        _ => None,
    }
}

/// What PostgreSQL calls a column that nothing names.
const UNKNOWN: &str = "?column?";

/// Names a column as PostgreSQL's `FigureColname` does: after the column, the function or the type.
pub(crate) fn column_name(expression: &ast::Expr) -> String {
    let unknown = || UNKNOWN.to_owned();
    match expression {
        ast::Expr::Identifier(ident) => fold(ident),
        ast::Expr::CompoundIdentifier(parts) => parts.last().map_or_else(unknown, fold),
        ast::Expr::Function(function) => {
            let last = function.name.0.last().and_then(|part| part.as_ident());
            last.map_or_else(unknown, fold)
        }
        // The type of a parameter, as the client declared it (`parameters::with_types`).
        ast::Expr::Cast { kind: ast::CastKind::Cast, expr, .. } if is_parameter(expr) => unknown(),
        ast::Expr::Cast { expr, data_type, .. } => match column_name(expr) {
            name if name == UNKNOWN => type_name(data_type),
            name => name,
        },
        ast::Expr::Nested(inner) => column_name(inner),
        ast::Expr::CompoundFieldAccess { access_chain, .. } => match access_chain.last() {
            Some(ast::AccessExpr::Dot(field)) => column_name(field),
            _ => unknown(),
        },
        ast::Expr::Case { else_result: Some(otherwise), .. }
            if is_column(otherwise) || matches!(**otherwise, ast::Expr::Function(_)) =>
        {
            column_name(otherwise)
        }
        ast::Expr::Case { .. } => "case".to_owned(),
        ast::Expr::Ceil { .. } => "ceil".to_owned(),
        ast::Expr::Floor { .. } => "floor".to_owned(),
        ast::Expr::Position { .. } => "position".to_owned(),
        ast::Expr::Substring { .. } => "substring".to_owned(),
        ast::Expr::Overlay { .. } => "overlay".to_owned(),
        ast::Expr::Trim { .. } => "btrim".to_owned(),
        ast::Expr::AtTimeZone { .. } => "timezone".to_owned(),
        ast::Expr::Extract { .. } => "extract".to_owned(),
        ast::Expr::TypedString(typed) => type_name(&typed.data_type),
        ast::Expr::Interval(_) => "interval".to_owned(),
        ast::Expr::Subquery(query) => {
            let item = match query.body.as_ref() {
                ast::SetExpr::Select(select) => select.projection.first(),
                _ => None,
            };
            match item {
                Some(ast::SelectItem::UnnamedExpr(expression)) => column_name(expression),
                Some(ast::SelectItem::ExprWithAlias { alias, .. }) => fold(alias),
                _ => unknown(),
            }
        }
        ast::Expr::Exists { .. } => "exists".to_owned(),
        ast::Expr::Array(_) => "array".to_owned(),
        _ => unknown(),
    }
}

pub fn renamed(schema: &SchemaRef, names: &Names) -> SchemaRef {
    let known = names.first.len() + names.last.len();
    let count = schema.fields().len();
    if known > count || (known < count && !names.between) {
        return Arc::clone(schema);
    }
    let between = std::iter::repeat_n(&None, count - known);
    let all = names.first.iter().chain(between).chain(&names.last);
    let document = |field: &FieldRef| {
        let column = names.documents.iter().find(|column| column.name == *field.name())?;
        let same = schema.fields().iter().filter(|other| other.name() == field.name());
        (same.count() == 1).then(|| Named { name: column.name.clone(), pg_type: column.json })
    };
    let field = |(field, named): (&FieldRef, &Option<Named>)| {
        let Some(Named { name, pg_type }) = named.clone().or_else(|| document(field)) else {
            return Arc::clone(field);
        };
        let mut renamed = field.as_ref().clone().with_name(name);
        if let Some(oid) = pg_type {
            let mut metadata = renamed.metadata().clone();
            metadata.insert(pg_type::PG_TYPE.to_owned(), oid.to_string());
            renamed.set_metadata(metadata);
        }
        Arc::new(renamed)
    };
    let fields: Vec<FieldRef> = schema.fields().iter().zip(all).map(field).collect();
    Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone()))
}

/// Names the columns of every SELECT in a statement: as PostgreSQL does, so that the queries around it may
/// say these names; where a name is taken, otherwise, as the planner wants them told apart. Clients see the
/// names of [`names`].
pub fn name_columns(statement: &mut ast::Statement) {
    struct Naming;
    impl VisitorMut for Naming {
        type Break = ();

        fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
            name_query(query, Level::Within);
            order_by_names(query);
            ControlFlow::Continue(())
        }
    }
    if let ast::Statement::Query(query) = statement {
        name_query(query, Level::Top);
    }
    let walked = visit_mut(statement, &mut Naming);
    debug_assert!(walked.is_continue());
}

/// Where a SELECT stands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    /// Its rows are the answer.
    Top,
    /// A query around it reads it.
    Within,
}

fn name_query(query: &mut ast::Query, level: Level) {
    let within_orders = named_within_orders(query);
    let mut groups = BTreeMap::new();
    each_select(&mut query.body, &mut |select| {
        groups = name_items(select, level, &within_orders);
    });
    for order in orders(query) {
        if let ast::Expr::Identifier(name) = &order.expr
            && let Some(alias) = groups.get(&fold(name))
        {
            order.expr = ast::Expr::Identifier(alias.clone());
        }
    }
}

fn orders(query: &mut ast::Query) -> &mut [ast::OrderByExpr] {
    match &mut query.order_by {
        Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(orders), .. }) => orders,
        _ => &mut [],
    }
}

/// Returns the names within what a query orders by, but for those that stand alone: only these may mean a
/// column of the answer.
fn named_within_orders(query: &mut ast::Query) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for order in orders(query) {
        if is_column(&order.expr) {
            continue;
        }
        let walked = visit_expressions(&order.expr, |expr| {
            if let ast::Expr::Identifier(name) = expr {
                names.insert(fold(name));
            }
            ControlFlow::<()>::Continue(())
        });
        debug_assert!(walked.is_continue());
    }
    names
}

/// Orders distinct rows by their columns' names, where what is computed stands: the planner looks for these.
fn order_by_names(query: &mut ast::Query) {
    let ast::SetExpr::Select(select) = query.body.as_ref() else { return };
    if select.distinct.is_none() {
        return;
    }
    let items: Vec<(ast::Expr, ast::Ident)> = select
        .projection
        .iter()
        .filter_map(|item| match item {
            ast::SelectItem::ExprWithAlias { expr, alias } => Some((expr.clone(), alias.clone())),
            _ => None,
        })
        .collect();
    // A number names a column by its place.
    for order in orders(query).iter_mut().filter(|one| !matches!(one.expr, ast::Expr::Value(_))) {
        if let Some((_, alias)) = items.iter().find(|(expr, _)| *expr == order.expr) {
            order.expr = ast::Expr::Identifier(alias.clone());
        }
    }
}

pub(crate) fn each_select(body: &mut ast::SetExpr, name: &mut impl FnMut(&mut ast::Select)) {
    match body {
        ast::SetExpr::SetOperation { left, right, .. } => {
            each_select(left, name);
            each_select(right, name);
        }
        ast::SetExpr::Select(select) => name(select),
        _ => {}
    }
}

/// Returns what a cast to a type is called.
fn type_name(data_type: &ast::DataType) -> String {
    let written = data_type.to_string().to_lowercase();
    let bare = written.split(['(', '[']).next().unwrap_or_default().trim();
    short_name(bare).to_owned()
}

fn is_parameter(expr: &ast::Expr) -> bool {
    if let ast::Expr::Cast { kind: ast::CastKind::Cast, expr, .. } = expr {
        return is_parameter(expr);
    }
    matches!(expr, ast::Expr::Value(value) if matches!(value.value, ast::Value::Placeholder(_)))
}

fn is_column(expr: &ast::Expr) -> bool {
    matches!(expr, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_))
}

/// Names the columns of a SELECT. Returns the names that PostgreSQL gives those which have others here because
/// the rows are grouped by a column of that name.
fn name_items(
    select: &mut ast::Select,
    level: Level,
    within_orders: &BTreeSet<String>,
) -> BTreeMap<String, ast::Ident> {
    let mut of_groups = BTreeMap::new();
    let has_groups = select.having.is_some()
        || !matches!(&select.group_by, ast::GroupByExpr::Expressions(by, _) if by.is_empty());
    let mut taken = BTreeSet::new();
    let mut beside_wildcard = false;
    for item in &select.projection {
        match item {
            ast::SelectItem::UnnamedExpr(expr) if is_column(expr) => {
                taken.insert(column_name(expr));
            }
            ast::SelectItem::ExprWithAlias { alias, .. } => {
                taken.insert(fold(alias));
            }
            ast::SelectItem::UnnamedExpr(_) => {}
            _ => beside_wildcard = true,
        }
    }
    let starred = starred_tables(select).filter(|_| level == Level::Within);
    let is_apart = |expr: &ast::Expr| match (expr, &starred) {
        (ast::Expr::CompoundIdentifier(parts), Some(starred)) => {
            parts.iter().rev().nth(1).is_some_and(|table| !starred.contains(&fold(table)))
        }
        _ => false,
    };
    let mut written = BTreeSet::new();
    for (at, item) in select.projection.iter_mut().enumerate() {
        let fresh = || ast::Ident::with_quote('"', format!("?column {}?", at + 1));
        match item {
            ast::SelectItem::ExprWithAlias { alias, .. }
                if !written.insert(fold(alias)) && level == Level::Top =>
            {
                *alias = fresh();
            }
            ast::SelectItem::UnnamedExpr(expr)
                if !is_column(expr) || beside_wildcard && !is_apart(expr) =>
            {
                let name = column_name(expr);
                // What a wildcard gives may have that name already; and of what is grouped by a column,
                // its cast is another thing.
                let of_group = has_groups && is_named_after_column(expr);
                let clashes = name == UNKNOWN
                    || (beside_wildcard && (level == Level::Top || is_named_after_column(expr)))
                    || within_orders.contains(&name)
                    || !taken.insert(name.clone());
                if of_group && !clashes {
                    of_groups.insert(name.clone(), fresh());
                }
                let clashes = clashes || of_group;
                name_item(item, if clashes { fresh() } else { ast::Ident::with_quote('"', name) });
            }
            ast::SelectItem::UnnamedExpr(expr) if !written.insert(folded(expr)) => {
                name_item(item, fresh());
            }
            _ => {}
        }
    }
    of_groups
}

/// Returns the tables of which a SELECT takes all columns; `None` if it takes those of all tables.
fn starred_tables(select: &ast::Select) -> Option<BTreeSet<String>> {
    let mut tables = BTreeSet::new();
    for item in &select.projection {
        match item {
            ast::SelectItem::UnnamedExpr(_) | ast::SelectItem::ExprWithAlias { .. } => {}
            ast::SelectItem::QualifiedWildcard(
                ast::SelectItemQualifiedWildcardKind::ObjectName(name),
                _,
            ) => {
                tables.insert(fold(name.0.last()?.as_ident()?));
            }
            _ => return None,
        }
    }
    Some(tables)
}

/// Returns whether an expression is called after a column, as a cast of one is.
fn is_named_after_column(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::Cast { expr, .. } | ast::Expr::Nested(expr) => is_named_after_column(expr),
        other => is_column(other),
    }
}

/// Writes a column as the planner knows it: `V` is `v`.
fn folded(column: &ast::Expr) -> String {
    match column {
        ast::Expr::Identifier(name) => fold(name),
        ast::Expr::CompoundIdentifier(parts) => {
            parts.iter().map(fold).collect::<Vec<_>>().join(".")
        }
        other => other.to_string(),
    }
}

fn name_item(item: &mut ast::SelectItem, alias: ast::Ident) {
    if let ast::SelectItem::UnnamedExpr(expression) = item {
        let null = ast::Expr::Value(ast::Value::Null.with_empty_span());
        let expr = std::mem::replace(expression, null);
        *item = ast::SelectItem::ExprWithAlias { expr, alias };
    }
}

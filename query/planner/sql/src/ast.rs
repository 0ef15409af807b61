//! Parts of syntax trees: names, casts, queries made of parts of other statements.

use std::sync::LazyLock;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::Parser;
use values::error::{Error, Result};

use crate::dialect::DIALECT;
use crate::fragment::Fragment;
use crate::parser::fold;
use crate::statement::Statement;

/// Functions that make rows of a whole series.
pub const REPAIRS: [&str; 3] = ["timestamp_repair", "value_fill", "value_repair"];
/// Functions that keep the rows with the greatest or the least values.
pub const TOPS: [&str; 2] = ["topk", "bottom"];

/// The column of a row's number, where rows are wanted with it. It is no part of the whole row.
pub const ROW_NUMBER: &str = "?number?";
/// The column of an ordinary table that queries call `ctid`.
pub const CTID: &str = "?ctid?";
/// The hidden column of an ordinary table that has each row as it is stored.
pub const STORED: &str = "?stored?";
/// The schema of rows that a statement has computed, and reads again.
pub const HELD_SCHEMA: &str = "?held?";

/// Returns a query as a statement.
pub fn of_query(query: Box<ast::Query>) -> Statement {
    let query = ast::Statement::Query(query);
    Statement::Query(DfStatement::Statement(Box::new(query)).into())
}

/// Returns the query of some expressions over the rows of a table.
pub fn select_from(
    relation: ast::TableWithJoins,
    selection: Option<ast::Expr>,
    projection: Vec<ast::SelectItem>,
) -> Statement {
    select_from_all(vec![relation], selection, projection)
}

/// Returns the query of some expressions over the rows of tables.
pub fn select_from_all(
    relations: Vec<ast::TableWithJoins>,
    selection: Option<ast::Expr>,
    projection: Vec<ast::SelectItem>,
) -> Statement {
    let mut query = template();
    if let ast::SetExpr::Select(select) = query.body.as_mut() {
        select.from = relations;
        select.selection = selection;
        select.projection = projection;
    }
    of_query(Box::new(query))
}

/// Returns tables, each with its alias, whose rows with the same value of a column stand side by side.
pub fn joined(tables: Vec<(ast::ObjectName, ast::Ident)>, by: &str) -> Vec<ast::TableWithJoins> {
    let first = tables.first().map(|(_, alias)| alias.clone());
    let number = |alias: &ast::Ident| {
        Box::new(ast::Expr::CompoundIdentifier(vec![alias.clone(), quoted(by)]))
    };
    let mut all: Option<ast::TableWithJoins> = None;
    for (name, alias) in tables {
        let relation = table_as(name, alias.clone());
        match (&mut all, &first) {
            (Some(all), Some(first)) => {
                let (left, op, right) = (number(first), ast::BinaryOperator::Eq, number(&alias));
                let on = ast::JoinConstraint::On(ast::Expr::BinaryOp { left, op, right });
                let join_operator = ast::JoinOperator::Inner(on);
                all.joins.push(ast::Join { relation, global: false, join_operator });
            }
            _ => all = Some(ast::TableWithJoins { relation, joins: Vec::new() }),
        }
    }
    all.into_iter().collect()
}

/// Returns a table by another name.
pub fn table_as(name: ast::ObjectName, alias: ast::Ident) -> ast::TableFactor {
    let alias = ast::TableAlias { explicit: true, name: alias, columns: Vec::new(), at: None };
    table_factor(name, Some(alias))
}

/// Returns a table as an item of FROM.
pub fn table(name: ast::ObjectName) -> ast::TableWithJoins {
    ast::TableWithJoins { relation: table_factor(name, None), joins: Vec::new() }
}

fn table_factor(name: ast::ObjectName, alias: Option<ast::TableAlias>) -> ast::TableFactor {
    ast::TableFactor::Table {
        name,
        alias,
        args: None,
        with_hints: Vec::new(),
        version: None,
        with_ordinality: false,
        partitions: Vec::new(),
        json_path: None,
        sample: None,
        index_hints: Vec::new(),
    }
}

/// Returns the query of one row of expressions.
pub fn select_values(values: &[ast::Expr]) -> Statement {
    let mut query = template();
    if let ast::SetExpr::Select(select) = query.body.as_mut() {
        let item = |(at, expr): (usize, &ast::Expr)| ast::SelectItem::ExprWithAlias {
            expr: expr.clone(),
            alias: ast::Ident::new(format!("c{at}")),
        };
        select.projection = values.iter().enumerate().map(item).collect();
    }
    of_query(Box::new(query))
}

/// Returns an expression cast to a type.
pub fn cast_to(expr: ast::Expr, data_type: ast::DataType) -> ast::Expr {
    ast::Expr::Cast {
        kind: ast::CastKind::Cast,
        expr: Box::new(expr),
        data_type,
        array: false,
        format: None,
    }
}

/// Returns the query of all rows of a table, as a statement.
pub fn select_all(table: &[String]) -> Option<Statement> {
    all_rows(table).map(of_query)
}

/// Returns the query of all rows of a table.
pub(crate) fn all_rows(table: &[String]) -> Option<Box<ast::Query>> {
    Fragment::fill("SELECT * FROM {0}", &[&Fragment::dotted(table)]).query().ok()
}

/// Returns a query to be filled.
pub fn template() -> ast::Query {
    static TEMPLATE: LazyLock<ast::Query> = LazyLock::new(|| {
        let parser = Parser::new(&DIALECT).try_with_sql("SELECT 1");
        *parser.and_then(|mut parser| parser.parse_query()).expect("the text is a query")
    });
    TEMPLATE.clone()
}

/// Returns an expression without the parentheses around it.
pub fn bare(mut tree: &ast::Expr) -> &ast::Expr {
    while let ast::Expr::Nested(inner) = tree {
        tree = inner;
    }
    tree
}

/// Returns the parts of a dotted name.
pub fn parts(name: &ast::ObjectName) -> Result<Vec<String>> {
    let part = |part: &ast::ObjectNamePart| part.as_ident().map(fold);
    name.0
        .iter()
        .map(part)
        .collect::<Option<_>>()
        .ok_or_else(|| Error::syntax("a name is expected"))
}

/// Returns the name of a function and its arguments, if the call has nothing but these.
pub fn call(function: &ast::Function) -> Option<(String, Vec<&ast::Expr>)> {
    let [name] = function.name.0.as_slice() else { return None };
    let ast::FunctionArguments::List(list) = &function.args else { return None };
    let has_clauses = !list.clauses.is_empty()
        || list.duplicate_treatment.is_some()
        || function.filter.is_some()
        || function.over.is_some()
        || function.null_treatment.is_some()
        || !function.within_group.is_empty();
    let arguments = list.args.iter().map(plain).collect::<Option<_>>()?;
    name.as_ident().filter(|_| !has_clauses).map(|name| (fold(name), arguments))
}

/// Returns an argument that is an expression without a name.
pub fn plain(arg: &ast::FunctionArg) -> Option<&ast::Expr> {
    match arg {
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    }
}

/// Returns whether a call decides which rows there are.
pub fn makes_rows(function: &ast::Function) -> bool {
    let name = function.name.to_string().to_lowercase();
    TOPS.contains(&name.as_str()) || REPAIRS.contains(&name.as_str())
}

/// Returns the text of a literal in quotes, in parentheses or not.
pub fn literal_text(expr: &ast::Expr) -> Option<&str> {
    match expr {
        ast::Expr::Value(value) => match &value.value {
            ast::Value::SingleQuotedString(text) | ast::Value::EscapedStringLiteral(text) => {
                Some(text)
            }
            _ => None,
        },
        ast::Expr::Nested(inner) => literal_text(inner),
        _ => None,
    }
}

/// Makes a literal.
pub fn text(text: &str) -> ast::Expr {
    ast::Expr::Value(ast::Value::SingleQuotedString(text.to_owned()).with_empty_span())
}

pub fn number(count: u64) -> ast::Expr {
    ast::Expr::Value(ast::Value::Number(count.to_string(), false).with_empty_span())
}

/// Returns the type of the arrays of a type.
pub fn array_type(element: ast::DataType) -> ast::DataType {
    ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(Box::new(element), None))
}

/// Returns the type of the elements that an array is declared of.
pub fn element_type(element: &ast::ArrayElemTypeDef) -> Option<&ast::DataType> {
    match element {
        ast::ArrayElemTypeDef::SquareBracket(element, _)
        | ast::ArrayElemTypeDef::AngleBracket(element)
        | ast::ArrayElemTypeDef::Parenthesis(element) => Some(element),
        ast::ArrayElemTypeDef::None => None,
    }
}

/// Returns the name by which a relation's columns are told from others.
pub fn name_of(relation: &ast::TableFactor) -> Option<ast::Ident> {
    match relation {
        ast::TableFactor::Table { alias: Some(alias), .. }
        | ast::TableFactor::Function { alias: Some(alias), .. }
        | ast::TableFactor::Pivot { alias: Some(alias), .. }
        | ast::TableFactor::Unpivot { alias: Some(alias), .. }
        | ast::TableFactor::Derived { alias: Some(alias), .. } => Some(alias.name.clone()),
        ast::TableFactor::Table { name, .. } => name.0.last()?.as_ident().cloned(),
        _ => None,
    }
}

pub fn quoted(name: &str) -> ast::Ident {
    ast::Ident::with_quote('"', name)
}

/// Returns an alias without names of columns.
pub fn alias_of(name: &str) -> ast::TableAlias {
    ast::TableAlias { explicit: true, name: quoted(name), columns: Vec::new(), at: None }
}

/// Returns the name of the table that an INSERT, UPDATE or DELETE changes.
pub fn target_name(statement: &Statement) -> Option<&ast::ObjectName> {
    let relation = match statement {
        Statement::Insert(insert) => match &insert.table {
            ast::TableObject::TableName(name) => return Some(name),
            _ => return None,
        },
        Statement::Update(update) => &update.table,
        Statement::Delete(delete) => deleted_from(delete).first()?,
        _ => return None,
    };
    match &relation.relation {
        ast::TableFactor::Table { name, .. } => Some(name),
        _ => None,
    }
}

/// Returns the items of the FROM of a DELETE.
pub fn deleted_from(delete: &ast::Delete) -> &[ast::TableWithJoins] {
    let (ast::FromTable::WithFromKeyword(from) | ast::FromTable::WithoutKeyword(from)) =
        &delete.from;
    from
}

/// Returns whether a query gives all columns of a relation, whatever they are.
pub fn selects_all(body: &ast::SetExpr) -> bool {
    match body {
        ast::SetExpr::Select(select) => select.projection.iter().any(|item| {
            matches!(item, ast::SelectItem::Wildcard(_) | ast::SelectItem::QualifiedWildcard(..))
        }),
        ast::SetExpr::Query(query) => selects_all(&query.body),
        ast::SetExpr::SetOperation { left, right, .. } => selects_all(left) || selects_all(right),
        _ => false,
    }
}

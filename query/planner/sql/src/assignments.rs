//! Reads the list of SET as one value for each column, for all kinds of tables.

use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, TableFactor};
use values::error::{Error, Result};

use crate::ast::{plain, quoted, template};
use crate::parser::elements::{WITH_PART, whole_columns};

/// The prefix of the subquery of `SET (a, b) = (SELECT …)`. As an item of a select list, it runs once
/// for all its columns, and gives one column for each.
pub const ASSIGNED_ROW: &str = "?assigned row?";
/// What [`pairs`] gives the further columns of such a row.
const REST_OF_ROW: &str = "?rest of row?";

/// Returns each assigned column with its value.
///
/// # Errors
/// 42601 for a row of another length than its list of columns, 0A000 for one that is no list or subquery.
pub fn pairs(assignments: &[ast::Assignment]) -> Result<Vec<(ast::ObjectName, Expr)>> {
    let mut all = Vec::with_capacity(assignments.len());
    for ast::Assignment { target, value } in whole_columns(assignments)?.into_owned() {
        match target {
            ast::AssignmentTarget::ColumnName(name) => all.push((name, value)),
            ast::AssignmentTarget::Tuple(names) => {
                let mut values = row_values(&value, names.len())?;
                // The value for a field of a record becomes a part of another expression.
                if let Expr::Subquery(query) = &value
                    && names.len() > 1
                    && names.iter().all(|name| name.0.len() == 1)
                {
                    let nothing = Box::new(Expr::value(ast::Value::Null));
                    values.fill(Expr::Prefixed { prefix: quoted(REST_OF_ROW), value: nothing });
                    values[0] = assigned_row(query, names.len());
                }
                all.extend(names.into_iter().zip(values));
            }
        }
    }
    Ok(all)
}

/// Returns a record with another value of one field, as `SET record.field = value` assigns it.
pub fn with_field(record: Expr, field: &str, value: Expr) -> Expr {
    with_part(record, vec![ast::AccessExpr::Dot(Expr::Identifier(quoted(field)))], value)
}

pub(crate) fn with_part(whole: Expr, access_chain: Vec<ast::AccessExpr>, value: Expr) -> Expr {
    let part = Expr::CompoundFieldAccess { root: Box::new(whole), access_chain };
    Expr::Prefixed { prefix: quoted(WITH_PART), value: Box::new(Expr::Tuple(vec![part, value])) }
}

/// Returns whether an expression is the keyword DEFAULT.
pub fn is_default(value: &Expr) -> bool {
    matches!(value, Expr::Identifier(name)
        if name.quote_style.is_none() && name.value.eq_ignore_ascii_case("default"))
}

/// Returns whether a value of [`pairs`] is a further column of the [`ASSIGNED_ROW`] before it.
pub fn continues_row(value: &Expr) -> bool {
    matches!(value, Expr::Prefixed { prefix, .. } if prefix.value == REST_OF_ROW)
}

fn assigned_row(query: &ast::Query, count: usize) -> Expr {
    let items = (0..count).map(|at| SelectItem::UnnamedExpr(Expr::Identifier(numbered_column(at))));
    let row = Expr::Subquery(Box::new(select_of(query, count, items.collect())));
    Expr::Prefixed { prefix: quoted(ASSIGNED_ROW), value: Box::new(row) }
}

/// Returns the values of `SET (a, b) = …`.
fn row_values(row: &Expr, count: usize) -> Result<Vec<Expr>> {
    let values = match row {
        Expr::Tuple(values) => values.clone(),
        Expr::Function(ast::Function {
            name, args: ast::FunctionArguments::List(list), ..
        }) if name.to_string().eq_ignore_ascii_case("row") => {
            list.args.iter().filter_map(plain).cloned().collect()
        }
        Expr::Subquery(query) => (0..count).map(|at| column_of(query, at, count)).collect(),
        _ => {
            let message =
                "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression";
            return Err(Error::new("0A000", message));
        }
    };
    let width = match row {
        Expr::Subquery(query) => width_of(query).unwrap_or(count),
        _ => values.len(),
    };
    if width != count {
        return Err(Error::syntax("number of columns does not match number of values"));
    }
    Ok(values)
}

/// Returns the number of a query's columns, if its text tells.
pub(crate) fn width_of(query: &ast::Query) -> Option<usize> {
    let items = &query.body.as_select()?.projection;
    let is_one = |item: &SelectItem| {
        matches!(item, SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. })
    };
    items.iter().all(is_one).then_some(items.len())
}

/// Returns one column of a subquery as a subquery of its own.
fn column_of(query: &ast::Query, at: usize, count: usize) -> Expr {
    let item = SelectItem::UnnamedExpr(Expr::Identifier(numbered_column(at)));
    Expr::Subquery(Box::new(select_of(query, count, vec![item])))
}

pub(crate) fn numbered_column(at: usize) -> ast::Ident {
    quoted(&format!("?{at}?"))
}

/// Selects from a query of `count` columns, which [`numbered_column`] names.
pub(crate) fn select_of(query: &ast::Query, count: usize, items: Vec<SelectItem>) -> ast::Query {
    let columns = (0..count)
        .map(|at| ast::TableAliasColumnDef { name: numbered_column(at), data_type: None });
    let alias = ast::TableAlias {
        explicit: true,
        name: quoted("?row?"),
        columns: columns.collect(),
        at: None,
    };
    let relation = TableFactor::Derived {
        lateral: false,
        subquery: Box::new(query.clone()),
        alias: Some(alias),
        sample: None,
    };
    let mut outer = template();
    if let ast::SetExpr::Select(select) = outer.body.as_mut() {
        select.projection = items;
        select.from = vec![ast::TableWithJoins { relation, joins: Vec::new() }];
    }
    outer
}

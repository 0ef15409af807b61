//! Queries that compute nothing: they give columns of one table, where others equal constants.

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, GroupByExpr, Ident, ObjectName, SelectItem, Statement, TableFactor,
    TableWithJoins,
};

/// Returns the table of such a query, and the columns that it compares.
pub fn compared_columns(query: &DfStatement) -> Option<(&ObjectName, Vec<&Ident>)> {
    let DfStatement::Statement(statement) = query else { return None };
    let Statement::Query(query) = statement.as_ref() else { return None };
    let select = query.body.as_select()?;
    let [TableWithJoins { relation: TableFactor::Table { name, args: None, .. }, joins }] =
        select.from.as_slice()
    else {
        return None;
    };
    let is_given = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
            column(expr).is_some()
        }
        SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options) => {
            options.opt_replace.is_none()
        }
        SelectItem::ExprWithAliases { .. } => false,
    };
    let mut compared = Vec::new();
    let fits = (query.with.is_none() && query.order_by.is_none() && joins.is_empty())
        && (select.top.is_none()
            && select.distinct.is_none()
            && select.having.is_none()
            && select.qualify.is_none())
        && matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty())
        && select.projection.iter().all(is_given)
        && add_compared(select.selection.as_ref()?, &mut compared);
    fits.then_some((name, compared))
}

/// Returns whether a condition consists of equalities of columns with constants.
fn add_compared<'a>(condition: &'a Expr, compared: &mut Vec<&'a Ident>) -> bool {
    match condition {
        Expr::Nested(inner) => add_compared(inner, compared),
        Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
            add_compared(left, compared) && add_compared(right, compared)
        }
        Expr::BinaryOp { left, op: BinaryOperator::Eq, right } if is_constant(right) => {
            column(left).inspect(|name| compared.push(name)).is_some()
        }
        _ => false,
    }
}

pub(crate) fn column(expr: &Expr) -> Option<&Ident> {
    match expr {
        Expr::Identifier(name) => Some(name),
        Expr::CompoundIdentifier(parts) => parts.last(),
        _ => None,
    }
}

fn is_constant(expr: &Expr) -> bool {
    match expr {
        // A parameter has its declared type so.
        Expr::Cast { expr, .. } => is_constant(expr),
        other => matches!(other, Expr::Value(_)),
    }
}

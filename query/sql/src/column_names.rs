//! The name of a column of a result that has no alias.

use datafusion::sql::sqlparser::ast;
use values::types::short_name;

use crate::parser::fold;

/// What PostgreSQL calls a column that nothing names.
pub const UNKNOWN: &str = "?column?";

/// Names a column as PostgreSQL's `FigureColname` does: after the column, the function or the type.
pub fn column_name(expression: &ast::Expr) -> String {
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

/// Returns what a cast to a type is called.
/// Returns the name of a column that is a cast of something without a name.
pub fn type_name(data_type: &ast::DataType) -> String {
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

/// Returns the names of the columns of a query, unless it has a wildcard.
pub fn names(mut body: &ast::SetExpr) -> Option<Vec<String>> {
    while let ast::SetExpr::SetOperation { left, .. } = body {
        body = left;
    }
    let name = |item: &ast::SelectItem| match item {
        ast::SelectItem::UnnamedExpr(expression) => Some(column_name(expression)),
        ast::SelectItem::ExprWithAlias { alias, .. } => Some(fold(alias)),
        _ => None,
    };
    body.as_select()?.projection.iter().map(name).collect()
}

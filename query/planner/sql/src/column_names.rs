//! The name of a column of a result that has no alias.

use datafusion::sql::sqlparser::ast;
use values::types::short_name;

use crate::ast::bare;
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
        // The type of a parameter, as the client declared it (`analyzer::with_types`).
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

/// Returns the name that PostgreSQL gives a column, where [`column_name`] gives another.
pub fn postgresql_name(tree: &ast::Expr) -> Option<String> {
    Some(match bare(tree) {
        ast::Expr::Tuple(_) => "row".to_owned(),
        ast::Expr::BinaryOp { left: _, op: ast::BinaryOperator::Overlaps, right: _ } => {
            "overlaps".to_owned()
        }
        ast::Expr::Collate { expr, collation: _ } => {
            postgresql_name(expr).unwrap_or_else(|| column_name(expr))
        }
        ast::Expr::Cast {
            kind: ast::CastKind::DoubleColon,
            expr,
            data_type,
            array: _,
            format: _,
        } if is_nameless(expr) => {
            let name = type_name(data_type);
            name.strip_prefix("pg_catalog.").unwrap_or(&name).to_owned()
        }
        ast::Expr::Cast { kind: _, expr, data_type: _, array: _, format: _ } => {
            postgresql_name(expr).filter(|name| name != UNKNOWN)?
        }
        ast::Expr::CompoundFieldAccess { root, access_chain } => {
            let field = access_chain.iter().rev().find_map(|access| match access {
                ast::AccessExpr::Dot(field) => Some(field),
                ast::AccessExpr::Subscript(_) => None,
            });
            column_name(field.unwrap_or(root))
        }
        ast::Expr::Substring {
            expr: _,
            substring_from: _,
            substring_for: _,
            special: _,
            shorthand: true,
        } => "substr".to_owned(),
        ast::Expr::Trim { trim_where: Some(side), trim_what: _, expr: _, trim_characters: _ } => {
            match side {
                ast::TrimWhereField::Leading => "ltrim".to_owned(),
                ast::TrimWhereField::Trailing => "rtrim".to_owned(),
                ast::TrimWhereField::Both => "btrim".to_owned(),
            }
        }
        _ => return None,
    })
}

/// Returns whether only casts name an expression. The last one then decides.
fn is_nameless(tree: &ast::Expr) -> bool {
    match bare(tree) {
        ast::Expr::Cast { kind: _, expr, data_type: _, array: _, format: _ } => is_nameless(expr),
        other => postgresql_name(other).unwrap_or_else(|| column_name(other)) == UNKNOWN,
    }
}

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

//! Which columns of an answer PostgreSQL types as `integer` although they are computed in 64 bits here: those of
//! `generate_series(1, 3)`, and CASE, `coalesce` and arrays of integer literals.
//!
//! Only the answer is narrowed. Within a query `g * 1000000000` must not overflow: existing programs make times so.

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, TableFactor};
use expressions::rules::untyped_literals::CHOOSING;

use crate::desugar::integers::is_int4;
use crate::desugar::{call, plain};
use crate::parser::fold;

const SERIES: &str = "generate_series";

/// Returns the positions of those columns, as far as the text tells.
pub fn integer_columns(query: &DfStatement) -> Vec<usize> {
    let DfStatement::Statement(statement) = query else { return Vec::new() };
    let ast::Statement::Query(query) = statement.as_ref() else { return Vec::new() };
    let ast::SetExpr::Select(select) = query.body.as_ref() else { return Vec::new() };
    // Beside other relations a name may mean a column of those.
    let series = match select.from.as_slice() {
        [only] if only.joins.is_empty() => series_column(&only.relation),
        _ => None,
    };
    let mut found = Vec::new();
    for (at, item) in select.projection.iter().enumerate() {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else {
            found.extend(series.map(|_| at));
            break;
        };
        found.extend(is_integer(expr, series.as_deref()).then_some(at));
    }
    found
}

/// Returns the name of the column of a series of integers.
fn series_column(relation: &TableFactor) -> Option<String> {
    let TableFactor::Table { name, alias, args: Some(args), .. } = relation else { return None };
    let is_series = fold(name.0.last()?.as_ident()?) == SERIES
        && args.args.iter().all(|arg| plain(arg).is_some_and(|bound| is_integer(bound, None)));
    is_series.then(|| match alias {
        Some(alias) => fold(alias.columns.first().map_or(&alias.name, |column| &column.name)),
        None => SERIES.to_owned(),
    })
}

fn is_integer(expr: &Expr, series: Option<&str>) -> bool {
    let fits = |expr: &Expr| {
        is_integer(expr, series)
            || matches!(expr, Expr::Value(value) if value.value == ast::Value::Null)
    };
    let is_series = |name: &ast::Ident| series.is_some_and(|series| fold(name) == series);
    match expr {
        Expr::Identifier(name) => is_series(name),
        Expr::CompoundIdentifier(parts) => parts.last().is_some_and(is_series),
        Expr::Nested(inner) => fits(inner),
        Expr::Array(array) => array.elem.iter().all(fits),
        Expr::Case { conditions, else_result, .. } => {
            conditions.iter().map(|when| &when.result).chain(else_result.as_deref()).all(fits)
        }
        Expr::Function(function) => call(function).is_some_and(|(name, args)| {
            (name == SERIES || CHOOSING.contains(&name.as_str())) && args.into_iter().all(fits)
        }),
        // Its result may need more bits.
        Expr::BinaryOp { .. } => false,
        other => is_int4(other),
    }
}

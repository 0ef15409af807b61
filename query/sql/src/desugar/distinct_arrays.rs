//! `array_agg(DISTINCT x)` and `string_agg(DISTINCT x, d)`: sorted once the values are together.
//!
//! PostgreSQL gives distinct values in order. DataFusion gives them in any order, and in that of another aggregate where one
//! stands beside it.

use datafusion::sql::sqlparser::ast::{self, Expr};

use crate::desugar::operators::binary;
use crate::desugar::{function, text};

/// Returns what such an aggregate is planned as; `None` of any other.
pub(super) fn sorted(written: &ast::Function) -> Option<Expr> {
    let called = written.name.to_string().to_lowercase();
    let ast::FunctionArguments::List(list) = &written.args else { return None };
    let is_distinct = list.duplicate_treatment == Some(ast::DuplicateTreatment::Distinct);
    if !is_distinct || written.over.is_some() {
        return None;
    }
    let plain = |arg: &ast::FunctionArg| match arg {
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr)) => Some(expr.clone()),
        _ => None,
    };
    let args: Vec<Expr> = list.args.iter().map(plain).collect::<Option<_>>()?;
    let (value, delimiter) = match (called.as_str(), args.as_slice()) {
        ("array_agg", [value]) => (value, None),
        ("string_agg", [value, delimiter]) => (value, Some(delimiter)),
        _ => return None,
    };
    let options = match list.clauses.as_slice() {
        [] => ast::OrderByOptions { asc: None, nulls_first: None },
        [ast::FunctionArgumentClause::OrderBy(orders)] => match orders.as_slice() {
            // Only what is distinct may stand there.
            [order] if order.expr == *value => order.options,
            _ => return None,
        },
        _ => return None,
    };
    let mut array = written.clone();
    array.name = ast::ObjectName::from(vec![ast::Ident::new("array_agg")]);
    array.args = ast::FunctionArguments::List(ast::FunctionArgumentList {
        args: list.args[..1].to_vec(),
        clauses: Vec::new(),
        ..list.clone()
    });
    if delimiter.is_some() {
        // Texts are joined without NULLs; of NULLs alone the result is NULL.
        let nested = |expr: &Expr| Expr::Nested(Box::new(expr.clone()));
        let known = Expr::IsNotNull(Box::new(nested(value)));
        array.filter = Some(Box::new(match array.filter.take() {
            Some(filter) => binary(nested(&filter), ast::BinaryOperator::And, known),
            None => known,
        }));
    }
    let is_down = options.asc == Some(false);
    let nulls = if options.nulls_first.unwrap_or(is_down) { "NULLS FIRST" } else { "NULLS LAST" };
    let direction = if is_down { "DESC" } else { "ASC" };
    let sorted = function("array_sort", vec![Expr::Function(array), text(direction), text(nulls)]);
    Some(match delimiter {
        Some(delimiter) => function("array_to_string", vec![sorted, delimiter.clone()]),
        None => sorted,
    })
}

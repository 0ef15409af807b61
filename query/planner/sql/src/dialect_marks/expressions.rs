//! The mark of a table's expression: of a default, a check, a generated column or a part of an index.
//!
//! In a syntax tree it is a prefix of the expression, which the analyzer follows.

use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, DataType, Expr, FunctionArguments, Ident, UnaryOperator, Value,
};
use model::Dialect;
use values::error::Result;

use super::{always_marked, mark, marked, split_mark, unmarked};
use crate::ast::{bare, literal_text};
use crate::written::{read_expression, written_expression};

const ALIKE_CALLS: [&str; 4] =
    ["gen_random_uuid()", "now()", "transaction_timestamp()", "uuid_generate_v4()"];

/// Returns an expression that is read in a dialect, if one is given.
pub fn with_dialect(expression: Expr, dialect: Option<Dialect>) -> Expr {
    match dialect {
        Some(dialect) => {
            Expr::Prefixed { prefix: Ident::new(mark(dialect)), value: Box::new(expression) }
        }
        None => expression,
    }
}

/// Undoes [`with_dialect`].
pub fn split_dialect(expression: &Expr) -> (Option<Dialect>, &Expr) {
    if let Expr::Prefixed { prefix, value } = expression
        && let (Some(dialect), _) = split_mark(&prefix.value)
    {
        return (Some(dialect), value);
    }
    (None, expression)
}

/// Reads an expression with the dialect that its text names, if any.
///
/// # Errors
/// 42601 where it is no expression.
pub fn read_marked(text: &str) -> Result<Expr> {
    Ok(with_dialect(read_expression(text)?, split_mark(text).0))
}

/// Reads a stored expression so that it keeps its dialect in any session.
///
/// # Errors
/// As [`read_marked`].
pub fn read_stored(text: &str) -> Result<Expr> {
    read_marked(&always_marked(text))
}

/// Undoes [`read_marked`].
///
/// # Errors
/// As [`written_expression`].
pub fn written_marked(expression: &Expr) -> Result<String> {
    let (dialect, expression) = split_dialect(expression);
    Ok(dialect.map_or("", mark).to_owned() + &written_expression(expression)?)
}

/// Returns an expression as it is stored.
///
/// # Errors
/// As [`written_expression`].
pub fn stored_text(expression: &Expr, dialect: Dialect) -> Result<String> {
    let text = written_expression(expression)?;
    Ok(if is_alike(expression) { text } else { marked(&text, dialect) })
}

/// Returns the mark that a listed expression needs in a dump of some dialect.
pub fn mark_in_dump(listed: &str, dump: Dialect) -> &'static str {
    let (own, text) = unmarked(listed);
    // The catalog lists a literal default with a cast to its column's type, without a size.
    let is_plain = |expression: Expr| match bare(&expression) {
        Expr::Cast { expr, data_type, .. } => {
            literal_text(expr).is_some() && !data_type.to_string().contains('(')
        }
        other => is_alike(other),
    };
    // A dump of `postgresql` may be restored in either dialect.
    let is_needless =
        own == Dialect::Cnosdb && (own == dump || read_expression(text).is_ok_and(is_plain));
    if is_needless { "" } else { mark(own) }
}

/// Returns whether an expression is a literal, perhaps with a cast, that is stored without a mark.
pub fn is_unmarked_literal(expression: &Expr) -> bool {
    matches!(bare(expression), Expr::Value(_) | Expr::Cast { .. }) && is_alike(expression)
}

/// Returns whether an expression is too simple for the dialects to differ.
fn is_alike(expression: &Expr) -> bool {
    match bare(expression) {
        Expr::Identifier(_) => true,
        Expr::Value(literal) => match &literal.value {
            Value::Number(digits, _) => digits.parse::<i64>().is_ok(),
            _ => true,
        },
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
            matches!(**expr, Expr::Value(_)) && is_alike(expr)
        }
        Expr::Cast { expr, data_type, .. } => literal_text(expr).is_some() && is_label(data_type),
        Expr::Function(call) => {
            call.args == FunctionArguments::None
                || ALIKE_CALLS.contains(&call.to_string().to_lowercase().as_str())
        }
        _ => false,
    }
}

/// Returns whether a literal of a type may be the label of an enum, or an array of such.
fn is_label(data_type: &DataType) -> bool {
    match data_type {
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => is_label(element),
        other => matches!(other, DataType::Text | DataType::Custom(..)),
    }
}

//! The mark of a table's expression: of a default, a check, a generated column or a part of an index.
//!
//! In a syntax tree it is a prefix of the expression, which the analyzer follows.

use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, DataType, Expr, FunctionArguments, Ident, UnaryOperator, Value,
};
use values::error::Result;

use super::{Mark, is_old, marked, split_comment};
use crate::ast::{bare, literal_text};
use crate::written::{read_expression, written_expression};

const ALIKE_CALLS: [&str; 4] =
    ["gen_random_uuid()", "now()", "transaction_timestamp()", "uuid_generate_v4()"];

/// Returns an expression with a mark, if one is given.
pub fn with_mark(expression: Expr, mark: Option<Mark>) -> Expr {
    match mark {
        Some(mark) => {
            Expr::Prefixed { prefix: Ident::new(mark.comment()), value: Box::new(expression) }
        }
        None => expression,
    }
}

/// Undoes [`with_mark`]. [`Mark::Postgresql`] counts as current: its rules depend on the tenant,
/// which the readers of an index do not know, and they must agree with its writers.
pub fn split_mark(expression: &Expr) -> (Option<Mark>, &Expr) {
    if let Expr::Prefixed { prefix, value } = expression
        && let (Some(mark), _) = split_comment(&prefix.value)
    {
        return (Some(if mark == Mark::Old { mark } else { Mark::Current }), value);
    }
    (None, expression)
}

/// Reads an expression with the mark that its text has, if any.
///
/// # Errors
/// 42601 where it is no expression.
pub fn read_marked(text: &str) -> Result<Expr> {
    Ok(with_mark(read_expression(text)?, split_comment(text).0))
}

/// Reads a stored expression, which has the old rules unless it has a mark or is very simple.
///
/// # Errors
/// As [`read_marked`].
pub fn read_stored(text: &str) -> Result<Expr> {
    let expression = read_expression(text)?;
    let mark = if is_old(text) && !is_alike(&expression) { Mark::Old } else { Mark::Current };
    Ok(with_mark(expression, Some(mark)))
}

/// Returns whether a stored expression has the old rules, and they may matter.
pub fn needs_upgrade(text: &str) -> bool {
    is_old(text) && read_expression(text).is_ok_and(|expression| !is_alike(&expression))
}

/// Undoes [`read_marked`].
///
/// # Errors
/// As [`written_expression`].
pub fn written_marked(expression: &Expr) -> Result<String> {
    let (mark, expression) = split_mark(expression);
    Ok(mark.map_or("", Mark::comment).to_owned() + &written_expression(expression)?)
}

/// Returns an expression as it is stored. It has the current rules unless its mark says otherwise.
///
/// # Errors
/// As [`written_expression`].
pub fn stored_text(expression: &Expr) -> Result<String> {
    let (mark, expression) = split_mark(expression);
    let text = written_expression(expression)?;
    Ok(if mark == Some(Mark::Old) || is_alike(expression) { text } else { marked(&text) })
}

/// Returns whether an expression is a literal, perhaps with a cast, that is stored without a mark.
pub fn is_unmarked_literal(expression: &Expr) -> bool {
    matches!(bare(expression), Expr::Value(_) | Expr::Cast { .. }) && is_alike(expression)
}

/// Returns whether an expression is too simple for the old rules to matter.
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

//! Parameters that are times beyond the range of timestamps, such as `infinity`: they may only be compared with.

use std::ops::ControlFlow;

use datafusion::common::ScalarValue;
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Expr};
use expressions::functions::CHOOSING;
use values::error::Result;
use values::infinity::misplaced_bound;
use values::parameter::placeholder;

use crate::ast::call;
use crate::statement::Statement;
use crate::visit::{SyntaxNode, visit_expressions};

/// Checks the parameters that are the first or the last timestamp, which stand for all beyond.
///
/// # Errors
/// 22008 if one would be stored, returned or computed with.
pub fn check(statement: &Statement, params: &[ScalarValue]) -> Result<()> {
    for (at, param) in params.iter().enumerate() {
        if !matches!(param, ScalarValue::TimestampNanosecond(Some(i64::MIN | i64::MAX), _)) {
            continue;
        }
        let is_allowed = match statement {
            Statement::Query(query) => match query.as_ref() {
                DfStatement::Statement(query) => is_only_compared(query.as_ref(), at + 1),
                _ => false,
            },
            Statement::Compound(query) => is_only_compared(query.as_ref(), at + 1),
            Statement::Insert(insert) => is_only_compared(insert.as_ref(), at + 1),
            Statement::Update(update) => is_only_compared(update.as_ref(), at + 1),
            Statement::Delete(delete) => is_only_compared(delete.as_ref(), at + 1),
            _ => false,
        };
        if !is_allowed {
            return Err(misplaced_bound());
        }
    }
    Ok(())
}

fn is_only_compared(node: &impl SyntaxNode, number: usize) -> bool {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let (mut all, mut compared) = (0, 0);
    let walked = visit_expressions(node, |expr| {
        match expr {
            Expr::Value(_) => all += uses(expr, number),
            Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right } => {
                compared += uses(left, number) + uses(right, number);
            }
            Expr::Between { expr, low, high, .. } => {
                compared += uses(expr, number) + uses(low, number) + uses(high, number);
            }
            Expr::IsNull(operand) | Expr::IsNotNull(operand) => compared += uses(operand, number),
            _ => {}
        }
        ControlFlow::<()>::Continue(())
    });
    debug_assert!(walked.is_continue());
    all == compared
}

/// Counts how often an operand is the parameter, or may choose it.
fn uses(operand: &Expr, number: usize) -> usize {
    match operand {
        Expr::Nested(inner)
        | Expr::Cast { expr: inner, data_type: ast::DataType::Timestamp(..), .. } => {
            uses(inner, number)
        }
        Expr::Function(function) => match call(function) {
            Some((name, args)) if CHOOSING.contains(&name.as_str()) => {
                args.into_iter().map(|arg| uses(arg, number)).sum()
            }
            _ => 0,
        },
        Expr::Value(value) => usize::from(
            matches!(&value.value, ast::Value::Placeholder(name) if placeholder(name) == Some(number)),
        ),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parser::parse_one;

    #[test]
    fn an_infinite_parameter_may_only_be_compared_with() {
        let is_allowed = |text: &str| {
            let infinity = ScalarValue::TimestampNanosecond(Some(i64::MAX), None);
            check(&parse_one(text).unwrap().unwrap(), &[infinity]).is_ok()
        };
        assert!(is_allowed("SELECT v FROM t WHERE $1 IS NULL OR time < $1::timestamptz"));
        assert!(is_allowed("DELETE FROM t WHERE time BETWEEN now() AND coalesce($1, now())"));
        assert!(!is_allowed("SELECT $1 FROM t WHERE time < $1"));
        assert!(!is_allowed("SELECT v FROM t WHERE time < $1 - INTERVAL '300 years'"));
        assert!(!is_allowed("INSERT INTO t VALUES ($1, 1)"));
    }
}

//! The spellings that had PostgreSQL's meaning only in a tenant with separate databases.

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Ident, Value};
use values::pg_type as pg;

use crate::tree::{called, cast, with_operands};
use crate::{OldRules, Rewriter};

impl Rewriter<'_> {
    pub(crate) fn of_spellings(&mut self, node: &Expr) -> Option<Expr> {
        match node {
            _ if self.facts.rules == OldRules::Timescale => None,
            // It kept its blanks.
            Expr::Value(literal) => match &literal.value {
                Value::NationalStringLiteral(text) if text.ends_with(' ') => {
                    Some(sql::ast::text(text))
                }
                _ => None,
            },
            // It had no zone.
            Expr::Function(call) if called(node)? == "current_time" => {
                let mut call = call.clone();
                call.name = vec![Ident::new("localtime")].into();
                Some(Expr::Function(call))
            }
            // Two strings were a document and a JSON path.
            Expr::BinaryOp { left, op: BinaryOperator::AtAt, right } => {
                let are_strings = [left, right].into_iter().all(|operand| {
                    let ty = self.type_of(operand);
                    ty.is_unknown() || ty.is(pg::TEXT) || ty.is(pg::VARCHAR)
                });
                with_operands(node, |at, value| {
                    (are_strings && at == 0).then(|| cast(value, "jsonb"))
                })
            }
            _ => None,
        }
    }
}

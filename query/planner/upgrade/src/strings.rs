//! `char(n)`, `bytea` and regular expressions.

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Value};
use sql::ast::{literal_text, text};
use values::pg_type as pg;
use values::regex::{FIRST_MATCH, STRICT};
use values::sql_type::SqlType;

use crate::Rewriter;
use crate::tree::{called, cast, enclosed, fill, operands, operands_mut, with_operands};

/// Returns a `char(n)`, or an array of such, as a text, because it had no padding.
pub(crate) fn without_padding(value: &Expr, ty: &SqlType) -> Option<Expr> {
    (ty.base == pg::BPCHAR).then(|| cast(value, if ty.is_array() { "text[]" } else { "text" }))
}

fn is_regex(operator: &BinaryOperator) -> bool {
    use BinaryOperator::{PGRegexIMatch, PGRegexMatch, PGRegexNotIMatch, PGRegexNotMatch};
    matches!(operator, PGRegexMatch | PGRegexIMatch | PGRegexNotMatch | PGRegexNotIMatch)
}

/// Writes parentheses around the operators beside `~`, which bound as `=` does.
pub(crate) fn keep_precedence(node: &mut Expr) {
    let Expr::BinaryOp { left, op, right } = node else { return };
    if matches!(op, BinaryOperator::And | BinaryOperator::Or) {
        return;
    }
    for operand in [left, right] {
        if matches!(&**operand, Expr::BinaryOp { op: inner, .. } if is_regex(op) || is_regex(inner))
        {
            **operand = enclosed((**operand).clone());
        }
    }
}

/// Returns a pattern that has the rules of the regex library, unless PostgreSQL's are the same for it.
fn with_first_match(pattern: &Expr) -> Option<Expr> {
    let Some(written) = literal_text(pattern) else {
        return Some(fill("($1 || $2)", &[&text(FIRST_MATCH), pattern]));
    };
    let may_differ = ["|", "(", "?", "\\b", "\\B", "\\x"].iter().any(|it| written.contains(it));
    (may_differ && !written.starts_with(STRICT)).then(|| text(&format!("{FIRST_MATCH}{written}")))
}

impl Rewriter<'_> {
    /// Removes the padding of the operands of a function or a pattern.
    pub(crate) fn trim_padding(&mut self, node: &mut Expr) {
        let reads_padding = match node {
            Expr::BinaryOp { op, .. } => is_regex(op),
            Expr::Like { .. } | Expr::ILike { .. } | Expr::SimilarTo { .. } | Expr::Array(_) => {
                true
            }
            _ => called(node).is_some(),
        };
        for operand in operands_mut(node).into_iter().filter(|_| reads_padding) {
            if !matches!(operand, Expr::Value(_))
                && let Some(trimmed) = without_padding(operand, &self.type_of(operand))
            {
                *operand = trimmed;
            }
        }
    }

    pub(crate) fn of_strings(&mut self, node: &Expr) -> Option<Expr> {
        let of_pattern = |at, pattern: &Expr| with_first_match(pattern).filter(|_| at == 1);
        match node {
            Expr::Value(literal) => match &literal.value {
                Value::HexStringLiteral(digits) => {
                    Some(cast(&text(&format!("\\x{digits}")), "bytea"))
                }
                _ => None,
            },
            Expr::BinaryOp { op, right, .. } if is_regex(op) => {
                let ty = self.type_of(right);
                with_operands(node, of_pattern).filter(|_| ty.is_unknown() || ty.is(pg::TEXT))
            }
            _ => match (called(node)?.as_str(), operands(node).as_slice()) {
                (name, _) if name.starts_with("regexp_") => with_operands(node, of_pattern),
                ("length", [bytes]) if self.type_of(bytes).is(pg::BYTEA) => {
                    Some(fill("length(convert_from($1, 'UTF8'))", &[bytes]))
                }
                ("encode", [_, format]) if literal_text(format) == Some("base64") => {
                    Some(fill("replace($1, chr(10), '')", &[node]))
                }
                ("concat" | "concat_ws", _) => with_operands(node, |_, value| {
                    self.type_of(value).is(pg::BOOL).then(|| cast(value, "text"))
                }),
                _ => None,
            },
        }
    }
}

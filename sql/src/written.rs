//! A query as text that is read as the same query again.
//!
//! The parser's own text is none: it takes two quotes in a row within a literal for one that is escaped, so that
//! `'a''''b'` would come back as `a'b`, and a backslash before a quote for an escape.

use std::ops::ControlFlow;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{
    self, Expr, UnaryOperator, Value, ValueWithSpan, VisitorMut,
};
use values::error::{Error, Result};
use values::quoting;

use crate::ast::template;
use crate::parser::parse_one;
use crate::statement::Statement;
use crate::visit::visit_mut;

/// Writes a query.
///
/// # Errors
/// 0A000 where what is written would be read as another query.
pub fn written(query: &ast::Query) -> Result<String> {
    let mut quoted = query.clone();
    let walked = visit_mut(&mut quoted, &mut Literals);
    debug_assert!(walked.is_continue(), "nothing stops the walk");
    let text = quoted.to_string();
    if read(&text).is_some_and(|read| read == *query) {
        return Ok(text);
    }
    let error = Error::unsupported("a query that cannot be kept as text");
    Err(error.hint("give its columns names without quotation marks"))
}

/// Writes an expression.
///
/// # Errors
/// As [`written`].
pub fn written_expression(expression: &Expr) -> Result<String> {
    const SELECT: &str = "SELECT ";
    let mut query = template();
    if let ast::SetExpr::Select(select) = query.body.as_mut() {
        select.projection = vec![ast::SelectItem::UnnamedExpr(expression.clone())];
    }
    let text = written(&query)?;
    Ok(text.strip_prefix(SELECT).unwrap_or(&text).to_owned())
}

/// Reads what [`written_expression`] wrote.
///
/// # Errors
/// 42601 where it is no expression.
pub fn read_expression(text: &str) -> Result<Expr> {
    let query = read(&format!("SELECT {text}")).map(|query| *query.body);
    let item = match query {
        Some(ast::SetExpr::Select(mut select)) => select.projection.pop(),
        _ => None,
    };
    match item {
        Some(ast::SelectItem::UnnamedExpr(expression)) => Ok(expression),
        _ => Err(Error::syntax(format!("an expression is expected, not {text}"))),
    }
}

fn read(text: &str) -> Option<ast::Query> {
    let Ok(Some(Statement::Query(read))) = parse_one(text) else { return None };
    let DfStatement::Statement(read) = *read else { return None };
    let ast::Statement::Query(read) = *read else { return None };
    Some(*read)
}

/// Puts what is to be written into the place of a parameter's name, which is written as it stands.
struct Literals;

impl VisitorMut for Literals {
    type Break = ();

    fn pre_visit_value(&mut self, value: &mut ValueWithSpan) -> ControlFlow<()> {
        if let Value::SingleQuotedString(text) = &value.value {
            value.value = Value::Placeholder(quoting::text(text));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        // Two signs without a space begin a comment.
        if let Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } = expr {
            let text = inner.to_string();
            if text.starts_with('-') {
                **inner = Expr::Value(Value::Placeholder(format!(" {text}")).with_empty_span());
            }
        }
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use super::{read, written};

    #[test]
    fn quotes_and_backslashes_in_texts_come_back() {
        for text in ["a''''b", "a''b", r"a\''b", r"\", r"\''''", "''''"] {
            let query = format!("SELECT '{text}' AS x FROM t WHERE h LIKE '{text}' ORDER BY x");
            let query = read(&query).expect("a query");
            let text = written(&query).expect("it is written");
            assert_eq!(read(&text), Some(query), "{text}");
        }
    }

    #[test]
    fn every_query_of_the_cases_comes_back() {
        let cases = concat!(env!("CARGO_MANIFEST_DIR"), "/../sqllogictest/cases");
        let mut count = 0;
        for entry in std::fs::read_dir(cases).expect("cases") {
            let text = std::fs::read_to_string(entry.expect("an entry").path()).expect("a file");
            for block in text.split("\n\n") {
                let Some((_, case)) = block.trim().split_once('\n') else { continue };
                let sql = case.split("\n----").next().expect("a statement");
                let Some(query) = read(sql) else { continue };
                assert!(written(&query).is_ok(), "{sql}");
                count += 1;
            }
        }
        assert!(count > 4_000, "{count} queries");
    }

    #[test]
    fn a_name_that_would_change_is_refused() {
        let query = read(r#"SELECT 1 AS "a""""b""#).expect("a query");
        assert!(written(&query).is_err());
    }
}

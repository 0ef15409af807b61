//! A query as text that is read as the same query again.
//!
//! Use this instead of sqlparser's `Display` wherever the text is stored or compared: `escapes` says why.

mod escapes;
mod standard;

use std::collections::BTreeMap;
use std::fmt::Display;

use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::{self, Expr};
use values::error::{Error, Result};

use crate::ast::template;
use crate::parser::parse_one;
use crate::statement::Statement;
use crate::visit::SyntaxNode;

/// Returns the text of a part of a query. Different parts have different texts.
pub fn exact_text<Node: Clone + Display + SyntaxNode>(node: &Node) -> String {
    let text = node.to_string();
    if !escapes::may_be_inexact(&text) {
        return text;
    }
    let mut node = node.clone();
    escapes::prepare(&mut node);
    node.to_string()
}

/// Returns the [`exact_text`] of a query; `None` for other statements of DataFusion.
pub fn query_text(query: &DfStatement) -> Option<String> {
    let DfStatement::Statement(query) = query else { return None };
    Some(exact_text(query.as_ref()))
}

/// Writes a query.
///
/// # Errors
/// 0A000 where what is written would be read as another query.
pub fn written(query: &ast::Query) -> Result<String> {
    let exact = exact_text(query);
    let mut texts = standard::text(&exact).into_iter().chain([exact]);
    texts
        .find(|text| read(text).is_some_and(|read| read == *query))
        .ok_or_else(|| Error::unsupported("a query that cannot be kept as text"))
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

/// Returns a stored expression with other names for its columns. A text that is none stays as it is.
pub fn with_column_names(text: &str, names: &BTreeMap<String, String>) -> String {
    let renamed = read_expression(text).and_then(|mut expression| {
        crate::visit::change_expressions(&mut expression, &mut |part| {
            if let Expr::Identifier(name) = part
                && let Some((old, new)) = names.get_key_value(&crate::parser::fold(name))
                && old != new
            {
                *name = crate::ast::quoted(new);
            }
        });
        written_expression(&expression)
    });
    renamed.unwrap_or_else(|_| text.to_owned())
}

/// Reads what [`written`] wrote.
pub fn read(text: &str) -> Option<ast::Query> {
    let Ok(Some(Statement::Query(read))) = parse_one(text) else { return None };
    let DfStatement::Statement(read) = read.into_inner() else { return None };
    let ast::Statement::Query(read) = *read else { return None };
    Some(*read)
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
    fn clauses_that_the_tree_lacks_are_written_as_sql_has_them() {
        for text in [
            "SELECT 'ä\n(', sum(x) OVER (ORDER BY x ROWS 1 PRECEDING EXCLUDE TIES) FROM t",
            r#"SELECT sum(x) OVER ("w" ROWS 1 PRECEDING EXCLUDE GROUP) FROM t WINDOW w AS (ORDER BY x)"#,
            r#"SELECT (f(x)).* FROM a JOIN b USING(x, y) AS "j""#,
            "WITH RECURSIVE r AS (SELECT 1 UNION SELECT a FROM r) SEARCH DEPTH FIRST BY a, b SET o \
             CYCLE a SET m TO 'y' DEFAULT 'n' USING p SELECT 1",
            "SELECT * FROM (SELECT DISTINCT v FROM t WHERE v > 0 LATEST ON t.time PARTITION BY a, b) x",
            "SELECT a, count(*) FROM t LATEST ON time PARTITION BY b GROUP BY a UNION \
             SELECT a, max(time) AS m FROM t GROUP BY a, b LATEST ON m PARTITION BY a ORDER BY 1",
            "SELECT * FROM a, (SELECT 1 FROM t FOR KEY SHARE) b FOR NO KEY UPDATE OF a NOWAIT FOR SHARE OF b",
            r#"SELECT f(a, "?alias?b"), g("EXCLUDE TIES") FROM t"#,
        ] {
            assert_eq!(written(&read(text).expect("a query")).expect("it is written"), text);
        }
    }

    #[test]
    fn every_query_of_the_cases_comes_back() {
        let cases = "../../../sqllogictest/cases";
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
    fn quotes_and_backslashes_in_names_come_back() {
        let query = "WITH @ (@) AS (SELECT @.*) \
            SELECT @, @.@ AS @, @(@ => 1, @.*) OVER @, f() OVER (@ ORDER BY 1), 1::@, 1::@[], \
            x COLLATE @, (x).@ FROM @.@ AS @ (@) JOIN (b LEFT JOIN c USING (@)) AS @ USING (@), \
            unnest(x) AS @, LATERAL @(1) AS @, (SELECT 1) AS @ WINDOW @ AS (@) FOR UPDATE OF @";
        for name in [r#""a""""b""#, r#""a""b""#, r#""a\"" --""#, r#""\""#, r#""\""""""#] {
            let query = read(&query.replace('@', name)).expect("a query");
            let text = written(&query).expect("it is written");
            assert_eq!(read(&text), Some(query), "{text}");
        }
    }
}

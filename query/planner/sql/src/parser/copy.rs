//! Reads COPY between a table or a query and a client, with its options in either spelling: `(FORMAT csv, HEADER)`
//! and, as before PostgreSQL 9, `CSV HEADER`.

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::{IsOptional, Parser};
use datafusion::sql::sqlparser::tokenizer::Token;
use values::error::Error;

use crate::parser::{Parsed, expect, name, take, take_all, word};
use crate::statement::{Copy, CopyOption, Statement};

/// Reads `COPY table [(columns)] | (query) FROM | TO STDIN | STDOUT [options]`.
pub(super) fn copy(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    let source = if p.consume_token(&Token::LParen) {
        let query = p.parse_query()?;
        p.expect_token(&Token::RParen)?;
        ast::CopySource::Query(query)
    } else {
        let table_name = p.parse_object_name(false)?;
        let columns = p.parse_parenthesized_column_list(IsOptional::Optional, false)?;
        ast::CopySource::Table { table_name, columns }
    };
    let to = take(p, "TO");
    if !to {
        expect(p, "FROM")?;
    }
    if !take(p, "STDIN") && !take(p, "STDOUT") {
        let is_file =
            take(p, "PROGRAM") || matches!(p.peek_token_ref().token, Token::SingleQuotedString(_));
        if !is_file {
            let found = p.peek_token();
            return Err(p.expected::<()>("STDIN or STDOUT", found).into());
        }
        let hint = "use COPY INTO for files of the server, \\copy in psql for yours";
        return Err(Error::unsupported("COPY with a file of the server").hint(hint).into());
    }
    if word(p, 1) == "DELIMITERS" {
        take(p, "USING");
    }
    take(p, "WITH");
    let mut options = Vec::new();
    if p.consume_token(&Token::LParen) {
        loop {
            options.push(option(p)?);
            if !p.consume_token(&Token::Comma) {
                break;
            }
        }
        p.expect_token(&Token::RParen)?;
    }
    while let Some(option) = old_option(p)? {
        options.push(option);
    }
    let filter = if !to && take(p, "WHERE") { Some(p.parse_expr()?) } else { None };
    let subquery = crate::visit::visit_expressions(&filter, |part| match part {
        ast::Expr::Subquery(_) | ast::Expr::Exists { .. } | ast::Expr::InSubquery { .. } => {
            std::ops::ControlFlow::Break(())
        }
        _ => std::ops::ControlFlow::Continue(()),
    });
    if subquery.is_break() {
        return Err(Error::unsupported("a subquery in WHERE of COPY").into());
    }
    Ok(Statement::Copy(Box::new(Copy { source, to, options, filter })))
}

fn option(p: &mut Parser<'_>) -> Parsed<(String, CopyOption)> {
    let option = name(p)?;
    let value = match &p.peek_token_ref().token {
        Token::Comma | Token::RParen => CopyOption::Given,
        Token::Mul => {
            p.advance_token();
            CopyOption::AllColumns
        }
        Token::LParen => {
            let columns = p.parse_parenthesized_column_list(IsOptional::Mandatory, false)?;
            CopyOption::Columns(columns.iter().map(crate::parser::fold).collect())
        }
        _ => value(p)?,
    };
    Ok((option, value))
}

/// Reads a text, a word or a number.
fn value(p: &mut Parser<'_>) -> Parsed<CopyOption> {
    let found = p.next_token();
    Ok(CopyOption::Value(match found.token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => text,
        Token::Number(text, _) => text,
        Token::Word(word) => word.value,
        _ => return Err(p.expected::<()>("a value", found).into()),
    }))
}

/// Reads an option as it stood before there were parentheses.
fn old_option(p: &mut Parser<'_>) -> Parsed<Option<(String, CopyOption)>> {
    let named = |name: &str, value| Ok(Some((name.to_owned(), value)));
    let first = word(p, 0);
    match first.as_str() {
        "CSV" | "BINARY" => {
            p.advance_token();
            named("format", CopyOption::Value(first.to_lowercase()))
        }
        "HEADER" | "FREEZE" => {
            p.advance_token();
            named(&first.to_lowercase(), CopyOption::Given)
        }
        "DELIMITER" | "DELIMITERS" | "NULL" | "QUOTE" | "ESCAPE" | "ENCODING" => {
            p.advance_token();
            take(p, "AS");
            named(first.to_lowercase().trim_end_matches('s'), value(p)?)
        }
        "FORCE" => {
            p.advance_token();
            let option = if take(p, "QUOTE") {
                "force_quote"
            } else if take_all(p, &["NOT", "NULL"]) {
                "force_not_null"
            } else {
                expect(p, "NULL")?;
                "force_null"
            };
            if p.consume_token(&Token::Mul) {
                return named(option, CopyOption::AllColumns);
            }
            let mut columns = vec![name(p)?];
            while p.consume_token(&Token::Comma) {
                columns.push(name(p)?);
            }
            named(option, CopyOption::Columns(columns))
        }
        _ => Ok(None),
    }
}

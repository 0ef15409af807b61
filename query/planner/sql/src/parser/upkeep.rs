//! Reads COMMENT ON, VACUUM and ANALYZE.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::comments::Commented;
use values::error::Error;

use crate::parser::definition::{definition, names};
use crate::parser::{Parsed, expect, name, object_name, take, take_all, word};
use crate::statement::Statement;
use crate::statement::definition::{CommentedOn, Definition};

/// Reads `COMMENT ON kind name IS 'text' | NULL`.
pub(super) fn comment(p: &mut Parser<'_>) -> Parsed<Statement> {
    p.advance_token();
    expect(p, "ON")?;
    let kind = match take_all(p, &["MATERIALIZED", "VIEW"]) || take_all(p, &["FOREIGN", "TABLE"]) {
        true => "VIEW".to_owned(),
        false => p.next_token().to_string().to_ascii_uppercase(),
    };
    let on = match kind.as_str() {
        "SCHEMA" | "DATABASE" => CommentedOn::Database(name(p)?),
        "EXTENSION" => CommentedOn::Extension(name(p)?),
        "FUNCTION" | "PROCEDURE" | "ROUTINE" => {
            CommentedOn::Function(super::routines::signature(p)?)
        }
        "INDEX" => CommentedOn::Index(object_name(p)?),
        "TABLE" | "VIEW" | "SEQUENCE" => CommentedOn::Relation(object_name(p)?, Commented::Itself),
        "COLUMN" => {
            let mut table = object_name(p)?;
            let column = table.pop().filter(|_| !table.is_empty());
            let column = column.ok_or_else(|| Error::syntax("column name must be qualified"))?;
            CommentedOn::Relation(table, Commented::Column(column))
        }
        "CONSTRAINT" => {
            let constraint = Commented::Constraint(name(p)?);
            expect(p, "ON")?;
            CommentedOn::Relation(object_name(p)?, constraint)
        }
        other => {
            let hint = "schemas, tables, views, sequences, columns, indexes, constraints and functions have comments";
            return Err(Error::unsupported(format!("COMMENT ON {other}")).hint(hint).into());
        }
    };
    definition(Definition::Comment { on, text: comment_text(p)? })
}

/// Reads `IS 'text' | NULL`.
pub(super) fn comment_text(p: &mut Parser<'_>) -> Parsed<Option<String>> {
    expect(p, "IS")?;
    let text = match p.next_token() {
        found if found.to_string().eq_ignore_ascii_case("null") => String::new(),
        found => match found.token {
            Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => text,
            Token::DollarQuotedString(text) => text.value,
            _ => return Err(p.expected::<()>("a text or NULL", found).into()),
        },
    };
    Ok(Some(text).filter(|text| !text.is_empty()))
}

/// Reads `VACUUM | ANALYZE [options] [table [(column, …)], …]`.
pub(super) fn maintain(p: &mut Parser<'_>) -> Parsed<Statement> {
    let tag = if word(p, 0) == "VACUUM" { "VACUUM" } else { "ANALYZE" };
    p.advance_token();
    if p.consume_token(&Token::LParen) {
        while !matches!(p.peek_token_ref().token, Token::RParen | Token::SemiColon | Token::EOF) {
            p.advance_token();
        }
        p.expect_token(&Token::RParen)?;
    }
    while ["FULL", "FREEZE", "VERBOSE", "ANALYZE", "ANALYSE"].iter().any(|option| take(p, option)) {
    }
    let mut tables = Vec::new();
    let mut has_more = matches!(p.peek_token_ref().token, Token::Word(_));
    while has_more {
        tables.push(object_name(p)?);
        if p.peek_token_ref().token == Token::LParen {
            names(p)?;
        }
        has_more = p.consume_token(&Token::Comma);
    }
    Ok(Statement::Maintain(tag, tables))
}

//! `GROUP BY DISTINCT` and `GROUP BY ALL` before a list of keys, which the parser lacks.
//!
//! The syntax tree has DISTINCT as a prefix of the first key, so it is printed as it was written.

use datafusion::sql::sqlparser::ast::Expr;
use datafusion::sql::sqlparser::keywords::{Keyword, RESERVED_FOR_TABLE_ALIAS};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;

use super::spellings::keyword;

const DISTINCT: &str = "DISTINCT";

/// Returns the key behind DISTINCT; `None` if a key of GROUP BY lacks that prefix.
pub fn behind_distinct(key: &Expr) -> Option<&Expr> {
    match key {
        Expr::Prefixed { prefix, value } if prefix.value == DISTINCT => Some(value),
        _ => None,
    }
}

/// Returns whether a token behind `GROUP BY ALL` begins a key, instead of the next clause.
pub(super) fn begins_key(token: &Token) -> bool {
    match token {
        Token::Word(word) => {
            !RESERVED_FOR_TABLE_ALIAS.contains(&word.keyword)
                && word.keyword != Keyword::INTO
                && !word.value.eq_ignore_ascii_case("latest")
        }
        other => matches!(other, Token::Number(..) | Token::LParen),
    }
}

/// Reads DISTINCT and the first key, if they come next and follow GROUP BY.
pub(crate) fn distinct_key(parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
    let earlier = (0..parser.index()).rev().map(|at| &parser.token_at(at).token);
    let earlier = earlier.filter(|token| !matches!(token, Token::Whitespace(_))).map(keyword);
    if !parser.peek_keyword(Keyword::DISTINCT) || !earlier.take(2).eq([Keyword::BY, Keyword::GROUP])
    {
        return None;
    }
    parser.advance_token();
    Some(key(parser).map(|key| Expr::Prefixed { prefix: DISTINCT.into(), value: Box::new(key) }))
}

/// Reads a key as the parser does, whose function is private.
fn key(parser: &mut Parser<'_>) -> Result<Expr, ParserError> {
    let make = if parser.parse_keywords(&[Keyword::GROUPING, Keyword::SETS]) {
        Expr::GroupingSets
    } else if parser.parse_keyword(Keyword::CUBE) {
        Expr::Cube
    } else if parser.parse_keyword(Keyword::ROLLUP) {
        Expr::Rollup
    } else if parser.consume_tokens(&[Token::LParen, Token::RParen]) {
        return Ok(Expr::Tuple(Vec::new()));
    } else {
        return parser.parse_expr();
    };
    parser.expect_token(&Token::LParen)?;
    let sets = parser.parse_comma_separated(key_set)?;
    parser.expect_token(&Token::RParen)?;
    Ok(make(sets))
}

/// Reads an expression, or any number of them in parentheses.
fn key_set(parser: &mut Parser<'_>) -> Result<Vec<Expr>, ParserError> {
    if !parser.consume_token(&Token::LParen) {
        return Ok(vec![parser.parse_expr()?]);
    }
    let keys = parser.parse_comma_separated0(Parser::parse_expr, Token::RParen)?;
    parser.expect_token(&Token::RParen)?;
    Ok(keys)
}

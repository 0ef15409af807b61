//! The parts of INSERT that the parser lacks. They are written as clauses that it has, and read back here.
//!
//! | written                         | parsed                                       |
//! |---------------------------------|----------------------------------------------|
//! | `OVERRIDING SYSTEM VALUE`       | `PARTITION ("OVERRIDING SYSTEM")`            |
//! | `ON CONFLICT (lower(a)) WHERE b` | `ON CONFLICT ON CONSTRAINT "(lower(a)) WHERE b"` |
//! | `INTO t (WITH … SELECT …)`      | `INTO t WITH … SELECT …`                     |

use datafusion::sql::sqlparser::ast::{self, Expr};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};
use values::error::{Error, Result};
use values::quoting;

use crate::dialect::DIALECT;

const SYSTEM: &str = "OVERRIDING SYSTEM";
const USER: &str = "OVERRIDING USER";
/// No name in a statement has these quotes.
const INFERENCE_QUOTE: char = '[';

/// Whose values an INSERT does not use for identity columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overriding {
    /// Those of the sequence.
    SystemValue,
    /// Its own.
    UserValue,
}

/// Returns what OVERRIDING says.
pub fn overriding(insert: &ast::Insert) -> Option<Overriding> {
    match insert.partitioned.as_deref()? {
        [Expr::Identifier(name)] if name.value == SYSTEM => Some(Overriding::SystemValue),
        [Expr::Identifier(name)] if name.value == USER => Some(Overriding::UserValue),
        _ => None,
    }
}

/// Returns the keys and the condition of the index that ON CONFLICT describes; `None` if it names a constraint.
///
/// # Errors
/// 42601.
pub fn inference(name: &ast::ObjectName) -> Result<Option<(Vec<Expr>, Option<Expr>)>> {
    let name = name.0.first().and_then(|part| part.as_ident());
    let Some(text) = name.filter(|name| name.quote_style == Some(INFERENCE_QUOTE)) else {
        return Ok(None);
    };
    let read = || -> std::result::Result<_, ParserError> {
        let mut parser = Parser::new(&DIALECT).try_with_sql(&text.value)?;
        parser.expect_token(&Token::LParen)?;
        let keys = parser.parse_comma_separated(Parser::parse_expr)?;
        parser.expect_token(&Token::RParen)?;
        let predicate =
            parser.parse_keyword(Keyword::WHERE).then(|| parser.parse_expr()).transpose()?;
        parser.expect_token(&Token::EOF)?;
        Ok((keys, predicate))
    };
    read().map(Some).map_err(|error| Error::parser(&error, ""))
}

/// Rewrites these clauses in all statements of a text.
pub(super) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    for start in 0..tokens.len() {
        if let Some(pair) = parentheses_of_query(&tokens[start..]) {
            for at in pair {
                tokens[start + at].token = Token::Whitespace(Whitespace::Space);
            }
        }
    }
    if !tokens.iter().any(|token| is(token, "CONFLICT") || is(token, "OVERRIDING")) {
        return tokens;
    }
    let mut kept: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    let mut rest = tokens.as_slice();
    while let Some(first) = rest.first() {
        let (count, new) = overriding_at(&kept, rest)
            .or_else(|| inference_at(rest))
            .unwrap_or_else(|| (1, vec![first.token.clone()]));
        kept.extend(new.into_iter().map(|token| TokenWithSpan { token, span: first.span }));
        rest = &rest[count..];
    }
    kept
}

pub(super) fn is(token: &TokenWithSpan, wanted: &str) -> bool {
    matches!(&token.token, Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted))
}

pub(super) fn significant(
    tokens: &[TokenWithSpan],
) -> impl Iterator<Item = (usize, &TokenWithSpan)> {
    tokens.iter().enumerate().filter(|(_, token)| !matches!(token.token, Token::Whitespace(_)))
}

/// Finds the parenthesis behind the table, if some tokens begin an INSERT.
pub(super) fn list_start(insert: &[TokenWithSpan]) -> Option<usize> {
    let mut rest = significant(is(&insert[0], "INSERT").then_some(insert)?).skip(1).peekable();
    rest.next_if(|(_, token)| is(token, "INTO"))?;
    rest.next()?;
    while rest.next_if(|(_, token)| token.token == Token::Period || is(token, "AS")).is_some() {
        rest.next()?;
    }
    rest.next_if(|(_, token)| token.token == Token::LParen).map(|(open, _)| open)
}

pub(super) fn text_of(tokens: &[TokenWithSpan]) -> String {
    let parts = tokens.iter().map(|token| match &token.token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => quoting::text(text),
        Token::Word(word) if word.quote_style.is_some() => quoting::name(&word.value),
        other => other.to_string(),
    });
    parts.collect()
}

/// Finds the parentheses around the query of an INSERT, if the parser would expect columns in them.
fn parentheses_of_query(insert: &[TokenWithSpan]) -> Option<[usize; 2]> {
    let open = list_start(insert)?;
    let mut rest = significant(insert).skip_while(|(at, _)| *at <= open).peekable();
    rest.peek().filter(|(_, first)| {
        is(first, "WITH") || is(first, "VALUES") || first.token == Token::LParen
    })?;
    let mut depth = 1;
    let (close, _) = rest.find(|(_, token)| {
        depth += i32::from(token.token == Token::LParen) - i32::from(token.token == Token::RParen);
        depth == 0
    })?;
    let is_whole = rest.next().is_none_or(|(_, next)| {
        matches!(next.token, Token::SemiColon | Token::RParen | Token::EOF)
            || is(next, "ON")
            || is(next, "RETURNING")
    });
    is_whole.then_some([open, close])
}

/// Returns how many tokens the clause has, and what replaces them.
fn overriding_at(
    before: &[TokenWithSpan],
    tokens: &[TokenWithSpan],
) -> Option<(usize, Vec<Token>)> {
    let mut words = significant(is(&tokens[0], "OVERRIDING").then_some(tokens)?).skip(1);
    let ((_, whose), (last, value)) = (words.next()?, words.next()?);
    let name = if is(whose, "SYSTEM") { SYSTEM } else { is(whose, "USER").then_some(USER)? };
    let mut before =
        before.iter().rev().filter(|token| !matches!(token.token, Token::Whitespace(_)));
    // Right behind the table PARTITION would be its alias.
    let mut clause = match (before.next()?, before.next()?) {
        (table, word) if matches!(table.token, Token::Word(_)) && !is(word, "AS") => {
            vec![Token::make_keyword("AS"), table.token.clone()]
        }
        _ => Vec::new(),
    };
    clause.extend([
        Token::make_keyword("PARTITION"),
        Token::LParen,
        Token::make_word(name, Some('"')),
        Token::RParen,
    ]);
    is(value, "VALUE").then_some((last + 1, clause))
}

fn inference_at(tokens: &[TokenWithSpan]) -> Option<(usize, Vec<Token>)> {
    let mut words = significant(is(&tokens[0], "ON").then_some(tokens)?).skip(1);
    let ((_, conflict), (start, open)) = (words.next()?, words.next()?);
    if !is(conflict, "CONFLICT") || open.token != Token::LParen {
        return None;
    }
    let (end, _) = words
        .take_while(|(_, token)| token.token != Token::SemiColon)
        .find(|(_, token)| is(token, "DO"))?;
    let target = &tokens[start..end];
    let is_of_list =
        |(_, token): (usize, &TokenWithSpan)| matches!(token.token, Token::Word(_) | Token::Comma);
    let (close, _) = significant(target).last()?;
    if target[close].token == Token::RParen && significant(&target[1..close]).all(is_of_list) {
        return None;
    }
    let name = Token::make_word(&text_of(&target[..=close]), Some(INFERENCE_QUOTE));
    Some((
        end,
        ["ON", "CONFLICT", "ON", "CONSTRAINT"]
            .map(Token::make_keyword)
            .into_iter()
            .chain([name])
            .collect(),
    ))
}

//! `ASOF JOIN … TOLERANCE distance`. The analyzer decides what it means.
//!
//! The syntax tree has no place for the clause, so it is carried as
//! `MATCH_CONDITION ("?tolerance?"(condition, distance))`. `written` puts it back.

use std::ops::Range;

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use values::error::Result;

use super::insert::is;
use super::{RECURSION_MAX, take};
use crate::dialect::DIALECT;

/// The name that stands for the clause.
pub(crate) const TOLERANCE: &str = "?tolerance?";

/// Returns the condition of a MATCH_CONDITION, and the tolerance that it carries.
pub fn split(carrier: &ast::Expr) -> (&ast::Expr, Option<&ast::Expr>) {
    if let ast::Expr::Function(function) = carrier
        && let Some((name, arguments)) = crate::ast::call(function)
        && let (TOLERANCE, [condition, distance]) = (name.as_str(), &arguments[..])
    {
        return (condition, Some(distance));
    }
    (carrier, None)
}

/// Moves all such clauses of a text into their MATCH_CONDITION.
pub(super) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    if !tokens.iter().any(|token| is(token, "TOLERANCE")) {
        return Ok(tokens);
    }
    // From the end, so that a join within a condition is readable when that condition is read.
    for start in (1..tokens.len()).rev() {
        if !is(&tokens[start - 1], "MATCH_CONDITION") {
            continue;
        }
        values::token::check()?;
        let Some(Places { close, clause }) = Places::find(&tokens[start..]) else { continue };
        let mut moved: Vec<_> = tokens.drain(start + clause.start..start + clause.end).collect();
        let span = moved[0].span;
        let make = |token| TokenWithSpan { token, span };
        moved[0].token = Token::Comma;
        moved.push(make(Token::RParen));
        tokens.splice(start + close..start + close, moved);
        let opening = [Token::LParen, Token::make_word(TOLERANCE, Some('"'))];
        tokens.splice(start..start, opening.map(make));
    }
    Ok(tokens)
}

/// Places among the tokens behind the word MATCH_CONDITION.
struct Places {
    /// The parenthesis that ends the condition.
    close: usize,
    /// The word TOLERANCE and its distance.
    clause: Range<usize>,
}

impl Places {
    /// Parses the rest of the join, because a column or a function may be called `tolerance`.
    fn find(tokens: &[TokenWithSpan]) -> Option<Self> {
        let statement = tokens.split(|one| one.token == Token::SemiColon).next()?;
        let mut parser = Parser::new(&DIALECT)
            .with_recursion_limit(RECURSION_MAX)
            .with_tokens_with_locations(statement.to_vec());
        parser.expect_token(&Token::LParen).ok()?;
        parser.parse_expr().ok()?;
        parser.expect_token(&Token::RParen).ok()?;
        let close = parser.index() - 1;
        parser.parse_join_constraint(false).ok()?;
        let word = take(&mut parser, "TOLERANCE").then(|| parser.index() - 1)?;
        parser.parse_expr().ok()?;
        Some(Self { close, clause: word..parser.index().min(statement.len()) })
    }
}

//! `LATEST ON time PARTITION BY tags`, as QuestDB writes it. The analyzer decides what it means.
//!
//! The syntax tree has no place for the clause, so its names are carried in that of TOP:
//! `SELECT TOP ("?latest?"(time, tags)) …`. `written` puts them back.

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use values::error::{Error, Result};

use crate::ast::call;
use crate::marks::is_mark;

/// The name that stands for the clause.
pub(crate) const LATEST: &str = "?latest?";
/// The name that stands for the clause where GROUP BY follows it.
pub(crate) const LATEST_BEFORE_GROUPS: &str = "?latest before groups?";

/// What may follow the clause within its query. Anything else, such as WHERE, applies to the query's result.
const FOLLOWERS: [&str; 12] = [
    "except",
    "fetch",
    "for",
    "intersect",
    "limit",
    "offset",
    "on",
    "order",
    "returning",
    "union",
    "window",
    "with",
];

/// The clause of a SELECT.
#[derive(Debug)]
pub struct LatestOn<'t> {
    pub time: &'t ast::Expr,
    pub keys: Vec<&'t ast::Expr>,
    /// Whether GROUP BY is written behind it.
    pub is_before_groups: bool,
}

impl<'t> LatestOn<'t> {
    /// Returns the clause that a TOP carries.
    pub fn in_top(top: &'t ast::Top) -> Option<Self> {
        let ast::Top {
            with_ties: false,
            percent: false,
            quantity: Some(ast::TopQuantity::Expr(ast::Expr::Function(carrier))),
        } = top
        else {
            return None;
        };
        let (name, names) = call(carrier)?;
        let (time, keys) = names.split_first().filter(|(_, keys)| !keys.is_empty())?;
        let is_before_groups = name == LATEST_BEFORE_GROUPS;
        (is_before_groups || name == LATEST).then(|| Self {
            time,
            keys: keys.to_vec(),
            is_before_groups,
        })
    }
}

fn is_word(token: &TokenWithSpan, wanted: &str) -> bool {
    matches!(&token.token, Token::Word(word)
        if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted))
}

/// Moves all such clauses of a text into TOP.
///
/// # Errors
/// 42601 for a clause that is not whole.
pub(super) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    if !tokens.iter().any(|token| is_word(token, "latest")) {
        return Ok(tokens);
    }
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)) || is_mark(&token.token));
    let (mut rest, mut written) = (tokens.as_slice(), Vec::with_capacity(tokens.len()));
    while let Some(first) = rest.split_off_first() {
        if is_word(first, "latest") && is_clause(rest) {
            rest = carry(&mut written, first, rest)?;
        } else {
            written.push(first.clone());
        }
    }
    Ok(written)
}

/// Returns whether `ON name [.name …] PARTITION` follows: a join with an alias goes on otherwise.
fn is_clause(rest: &[TokenWithSpan]) -> bool {
    if !rest.first().is_some_and(|token| is_word(token, "on")) {
        return false;
    }
    let end = end_of_name(rest, 1);
    end > 1 && rest.get(end).is_none_or(|token| is_word(token, "partition") || ends(token))
}

fn ends(token: &TokenWithSpan) -> bool {
    matches!(token.token, Token::EOF | Token::SemiColon | Token::RParen)
}

/// Returns where a dotted name ends.
fn end_of_name(tokens: &[TokenWithSpan], start: usize) -> usize {
    let is_name = |at: usize| matches!(tokens.get(at).map(|t| &t.token), Some(Token::Word(_)));
    let mut end = start;
    if is_name(end) {
        end += 1;
        while tokens.get(end).is_some_and(|t| t.token == Token::Period) && is_name(end + 1) {
            end += 2;
        }
    }
    end
}

/// Adds the clause that `rest` begins with, behind the word LATEST, to the last SELECT. Returns what follows it.
fn carry<'t>(
    written: &mut Vec<TokenWithSpan>,
    latest: &TokenWithSpan,
    rest: &'t [TokenWithSpan],
) -> Result<&'t [TokenWithSpan]> {
    let incomplete = || Error::syntax("write LATEST ON time PARTITION BY tag, …");
    let (select, has_groups) = last_select(written).ok_or_else(incomplete)?;
    let is_at = |at: usize, word| rest.get(at).is_some_and(|token| is_word(token, word));
    let partition = end_of_name(rest, 1);
    let end = end_of_list(rest, partition + 2);
    if !is_at(partition, "partition") || !is_at(partition + 1, "by") || end == partition + 2 {
        return Err(incomplete());
    }
    let is_before_groups = is_at(end, "group") && !has_groups;
    let make = |token: Token| TokenWithSpan { token, span: latest.span };
    let name = if is_before_groups { LATEST_BEFORE_GROUPS } else { LATEST };
    let opening = [Token::make_keyword("TOP"), Token::LParen, Token::make_word(name, Some('"'))];
    let mut top: Vec<_> = opening.into_iter().chain([Token::LParen]).map(make).collect();
    top.extend_from_slice(&rest[1..partition]);
    top.push(make(Token::Comma));
    top.extend_from_slice(&rest[partition + 2..end]);
    top.extend([Token::RParen, Token::RParen].map(make));
    written.splice(select + 1..=select, top);
    let goes_on = is_before_groups || FOLLOWERS.iter().any(|word| is_at(end, word));
    if !goes_on && !rest.get(end).is_none_or(ends) {
        let word = Token::make_keyword;
        written.splice(
            select..select,
            [word("SELECT"), Token::Mul, word("FROM"), Token::LParen].map(make),
        );
        written.extend([Token::RParen, word("AS"), word("latest")].map(make));
    }
    Ok(&rest[end..])
}

/// Returns the place of the last SELECT within the same parentheses, and whether it has GROUP BY.
fn last_select(tokens: &[TokenWithSpan]) -> Option<(usize, bool)> {
    let (mut depth, mut has_groups) = (0_usize, false);
    for (at, token) in tokens.iter().enumerate().rev() {
        match &token.token {
            Token::RParen => depth += 1,
            Token::LParen => depth = depth.checked_sub(1)?,
            Token::SemiColon => return None,
            _ if depth > 0 => {}
            _ if is_word(token, "select") => return Some((at, has_groups)),
            _ => {
                let is_by = || tokens.get(at + 1).is_some_and(|next| is_word(next, "by"));
                has_groups |= is_word(token, "group") && is_by();
            }
        }
    }
    None
}

/// Returns where a list of columns ends.
fn end_of_list(tokens: &[TokenWithSpan], start: usize) -> usize {
    let mut end = end_of_name(tokens, start);
    while end > start && tokens.get(end).is_some_and(|token| token.token == Token::Comma) {
        let next = end_of_name(tokens, end + 1);
        if next == end + 1 {
            break;
        }
        end = next;
    }
    end
}

//! SEARCH and CYCLE of a recursive query, which the parser lacks.
//!
//! `AS (query) CYCLE a SET m TO x DEFAULT y USING p` is read as
//! `AS (WITH "?cycle?" (a, m, p) AS (VALUES (x, y)) (query))`, and SEARCH likewise.

use std::collections::HashMap;

use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::marks::is_mark;
use crate::parser::insert::is;

/// The name that stands for SEARCH DEPTH FIRST.
pub const DEPTH: &str = "?depth?";
/// The name that stands for SEARCH BREADTH FIRST.
pub const BREADTH: &str = "?breadth?";
/// The name that stands for CYCLE.
pub const CYCLE: &str = "?cycle?";

/// The most tokens of a list of columns, or of a mark.
const TOKENS_MAX: usize = 256;

pub(super) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let has = |word| tokens.iter().any(|one| is(one, word));
    if !(has("RECURSIVE") && has("SET") && (has("SEARCH") || has("CYCLE"))) {
        return tokens;
    }
    tokens.retain(|one| !matches!(one.token, Token::Whitespace(_)) || is_mark(&one.token));
    let (mut rest, mut written, mut open, mut added) =
        (&tokens[..], Vec::new(), Vec::new(), HashMap::new());
    while let Some(first) = rest.split_off_first() {
        open.extend((first.token == Token::LParen).then_some(written.len()));
        written.push(first.clone());
        let Some(start) = open.pop_if(|_| first.token == Token::RParen) else { continue };
        let mut clauses = Vec::new();
        for read in [search, cycle] {
            let mut behind = rest;
            if let Some(clause) = read(&mut behind) {
                clauses.push(clause);
                rest = behind;
            }
        }
        if !clauses.is_empty() {
            added.insert(
                start,
                [vec![Token::LParen, Token::make_keyword("WITH")], clauses.join(&Token::Comma)]
                    .concat(),
            );
            written.push(first.clone());
        }
    }
    written
        .into_iter()
        .enumerate()
        .flat_map(|(at, one)| {
            added.remove(&at).into_iter().flatten().map(TokenWithSpan::wrap).chain([one])
        })
        .collect()
}

fn search(rest: &mut &[TokenWithSpan]) -> Option<Vec<Token>> {
    take(rest, "SEARCH")?;
    let name =
        take(rest, "DEPTH").map(|()| DEPTH).or_else(|| take(rest, "BREADTH").map(|()| BREADTH))?;
    take(rest, "FIRST")?;
    take(rest, "BY")?;
    let columns = [until(rest, "SET")?, next(rest)?];
    Some(named(name, &columns, &truth_values()))
}

fn cycle(rest: &mut &[TokenWithSpan]) -> Option<Vec<Token>> {
    take(rest, "CYCLE")?;
    let (keys, mark) = (until(rest, "SET")?, next(rest)?);
    let values = match take(rest, "TO") {
        Some(()) => [until(rest, "DEFAULT")?, until(rest, "USING")?],
        None => take(rest, "USING").map(|()| truth_values())?,
    };
    Some(named(CYCLE, &[keys, mark, next(rest)?], &values))
}

fn truth_values() -> [Vec<Token>; 2] {
    ["TRUE", "FALSE"].map(|word| vec![Token::make_keyword(word)])
}

fn named(name: &str, columns: &[Vec<Token>], values: &[Vec<Token>]) -> Vec<Token> {
    use Token::{Comma, LParen, RParen};
    let between =
        vec![RParen, Token::make_keyword("AS"), LParen, Token::make_keyword("VALUES"), LParen];
    [
        vec![Token::make_word(name, Some('"')), LParen],
        columns.join(&Comma),
        between,
        values.join(&Comma),
        vec![RParen, RParen],
    ]
    .concat()
}

fn take(rest: &mut &[TokenWithSpan], word: &str) -> Option<()> {
    is(rest.first()?, word).then(|| *rest = &rest[1..])
}

fn next(rest: &mut &[TokenWithSpan]) -> Option<Vec<Token>> {
    rest.split_off_first().map(|one| vec![one.token.clone()])
}

/// Takes the tokens up to a word, and returns those before it.
fn until(rest: &mut &[TokenWithSpan], word: &str) -> Option<Vec<Token>> {
    let end = rest.iter().take(TOKENS_MAX).position(|one| is(one, word))?;
    Some(rest.split_off(..=end)?[..end].iter().map(|one| one.token.clone()).collect())
}

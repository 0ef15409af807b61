//! Items of FROM that the parser lacks, rewritten on tokens.
//!
//! | written                          | read as                            |
//! |----------------------------------|------------------------------------|
//! | `a JOIN b JOIN c ON x ON y`      | `a JOIN (b JOIN c ON x) ON y`      |
//! | `USING (id) AS j`                | `USING (id, "?alias?j")`           |
//! | `ROWS FROM (f(), g())`           | `rows_from(f(), g())`              |
//! | `f() AS (a integer)`             | `f() AS f (a integer)`             |
//! | `TABLE t`, where a query begins  | `SELECT * FROM t`                  |

mod extract;

use std::collections::HashMap;

use datafusion::sql::sqlparser::ast::{FromTable, TableFactor};
use datafusion::sql::sqlparser::keywords::Keyword as K;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use values::error::{Error, Result};

use crate::parser::fold;
use crate::parser::insert::{is, significant};
use crate::parser::spellings::keyword;
use crate::statement::Statement;

/// What the name begins with that stands for the alias of USING.
pub const USING_ALIAS: &str = "?alias?";

/// The function that stands for ROWS FROM.
pub const ROWS_FROM: &str = "rows_from";

/// The joins within one pair of parentheses, each by the place of its JOIN.
#[derive(Default)]
struct Joins {
    /// Those that still wait for ON or USING.
    open: Vec<usize>,
    last: usize,
    /// Whether the next one takes no condition.
    is_bare: bool,
    /// Whether the parentheses are those of a join's USING.
    is_using: bool,
    /// Whether a comma would begin an item of FROM.
    is_in_from: bool,
}

impl Joins {
    fn note_clause(&mut self, before: K, word: K) {
        match word {
            K::FROM if before != K::DISTINCT => self.is_in_from = true,
            K::SELECT | K::SET | K::WHERE => self.is_in_from = false,
            _ => {}
        }
    }
}

pub(super) fn rewrite(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let tokens = with_function_aliases(extract::rewrite(tokens));
    if !tokens.iter().any(|one| matches!(keyword(&one.token), K::JOIN | K::ROWS | K::TABLE)) {
        return tokens;
    }
    let words: Vec<_> = significant(&tokens).collect();
    let token = |at: usize| words.get(at).map_or(&Token::SemiColon, |(_, one)| &one.token);
    let (mut around, mut joins, mut using) = (Vec::new(), Joins::default(), None);
    let mut replaced = HashMap::<usize, Vec<Token>>::new();
    for (at, (place, one)) in words.iter().copied().enumerate() {
        let before = token(at.wrapping_sub(1));
        joins.note_clause(keyword(before), keyword(&one.token));
        match (keyword(&one.token), &one.token) {
            (_, Token::LParen | Token::LBracket) => around.push(std::mem::replace(
                &mut joins,
                Joins { is_using: using == Some(at), ..Joins::default() },
            )),
            (_, Token::RParen | Token::RBracket) => {
                if let (true, K::AS, Token::Word(alias)) =
                    (joins.is_using, keyword(token(at + 1)), token(at + 2))
                {
                    let name = format!("{USING_ALIAS}{}", fold(&alias.to_ident(one.span)));
                    let new = [Token::Comma, Token::make_word(&name, Some('"')), Token::RParen];
                    replaced.extend(
                        words[at..].iter().zip(new).map(|((place, _), new)| (*place, vec![new])),
                    );
                }
                joins = around.pop().unwrap_or_default();
            }
            _ if *before == Token::Period || keyword(before) == K::AS => {}
            (K::ROWS, _)
                if joins.is_in_from
                    && keyword(token(at + 1)) == K::FROM
                    && *token(at + 2) == Token::LParen =>
            {
                replaced.insert(place, vec![Token::make_word(ROWS_FROM, None)]);
                replaced.insert(words[at + 1].0, Vec::new());
            }
            (K::CROSS | K::NATURAL, _) => joins.is_bare = true,
            (K::JOIN, _) => {
                joins.open.extend((!std::mem::take(&mut joins.is_bare)).then_some(place));
                joins.last = place;
            }
            (K::ON, _)
                if keyword(token(at + 1)) == K::CONFLICT
                    || (at > 0 && is(words[at - 1].1, "LATEST")) =>
            {
                joins.open.clear()
            }
            (kind @ (K::ON | K::USING), _) if let Some(join) = joins.open.pop() => {
                using = (kind == K::USING).then_some(at + 1);
                if join != joins.last {
                    replaced.insert(join, vec![tokens[join].token.clone(), Token::LParen]);
                    replaced.insert(place, vec![Token::RParen, one.token.clone()]);
                }
            }
            (K::SELECT | K::WHERE, _) | (_, Token::Comma | Token::SemiColon) => joins.open.clear(),
            (K::TABLE, _)
                if is_query([at.wrapping_sub(2), at.wrapping_sub(1), at + 1].map(token))
                    || follows_target(&words[..at]) =>
            {
                replaced.insert(
                    place,
                    vec![Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM")],
                );
            }
            _ => {}
        }
    }
    with_replacements(tokens, replaced)
}

/// Refuses TABLESAMPLE behind the table that a statement changes. The parser takes it there.
pub(super) fn check_target(statement: &Statement) -> Result<()> {
    let target = match statement {
        Statement::Update(update) => Some(&update.table),
        Statement::Delete(delete) => match &delete.from {
            FromTable::WithFromKeyword(all) | FromTable::WithoutKeyword(all) => all.first(),
        },
        _ => None,
    };
    if target
        .is_some_and(|table| matches!(table.relation, TableFactor::Table { sample: Some(_), .. }))
    {
        return Err(Error::syntax("the table of UPDATE or DELETE takes no TABLESAMPLE"));
    }
    Ok(())
}

/// Puts the name of a function before a column definition list that has no alias.
fn with_function_aliases(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let (mut called, mut closed, mut replaced) = (Vec::new(), None, HashMap::new());
    let mut before = &Token::EOF;
    for (at, one) in significant(&tokens) {
        match (before, &one.token) {
            (_, Token::LParen) => called.push(before),
            (_, Token::RParen) => {
                closed = called.pop().filter(|name| keyword(name) == K::NoKeyword)
            }
            (Token::RParen, own)
                if keyword(own) == K::AS && begins_definitions(&tokens[at + 1..]) =>
            {
                replaced.extend(closed.map(|name| (at, vec![own.clone(), name.clone()])));
            }
            _ => {}
        }
        before = &one.token;
    }
    with_replacements(tokens, replaced)
}

/// Returns whether `(name type` comes next, and not the query of `WITH w (a) AS (…)`.
fn begins_definitions(tokens: &[TokenWithSpan]) -> bool {
    let mut next = significant(tokens).map(|(_, one)| &one.token);
    let [Some(Token::LParen), Some(Token::Word(first)), Some(Token::Word(_))] =
        std::array::from_fn(|_| next.next())
    else {
        return false;
    };
    ![K::SELECT, K::WITH, K::TABLE, K::VALUES, K::FROM, K::INSERT, K::UPDATE, K::DELETE, K::MERGE]
        .contains(&first.keyword)
}

fn with_replacements(
    tokens: Vec<TokenWithSpan>,
    mut replaced: HashMap<usize, Vec<Token>>,
) -> Vec<TokenWithSpan> {
    if replaced.is_empty() {
        return tokens;
    }
    let written = |(place, TokenWithSpan { token, span })| {
        replaced
            .remove(&place)
            .unwrap_or_else(|| vec![token])
            .into_iter()
            .map(move |token| TokenWithSpan { token, span })
    };
    tokens.into_iter().enumerate().flat_map(written).collect()
}

/// Returns whether tokens end with `INSERT INTO name [AS alias] [OVERRIDING … VALUE]`.
fn follows_target(mut words: &[(usize, &TokenWithSpan)]) -> bool {
    loop {
        words = match words {
            [.., (_, first), _, (_, last)] if is(first, "OVERRIDING") && is(last, "VALUE") => {
                return true;
            }
            [.., (_, first), (_, second), _] if is(first, "INSERT") && is(second, "INTO") => {
                return true;
            }
            [rest @ .., (_, link), _] if link.token == Token::Period || is(link, "AS") => rest,
            _ => return false,
        };
    }
}

/// Returns whether TABLE begins a query, by two tokens before it and the next. A column may have that name.
fn is_query([first, before, next]: [&Token; 3]) -> bool {
    let may_begin = match (keyword(first), keyword(before), before) {
        (K::AS | K::COPY | K::EXISTS | K::FROM | K::IN | K::JOIN, _, Token::LParen)
        | (K::UNION | K::EXCEPT | K::INTERSECT, K::ALL, _)
        | (_, K::UNION | K::EXCEPT | K::INTERSECT, _) => true,
        _ => matches!(before, Token::SemiColon | Token::RParen),
    };
    may_begin
        && matches!(next, Token::Word(_))
        && !matches!(keyword(next), K::FROM | K::WHERE | K::JOIN | K::ON)
}

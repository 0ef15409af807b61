//! Items of FROM that the parser lacks, rewritten on tokens.
//!
//! | written                          | read as                            |
//! |----------------------------------|------------------------------------|
//! | `a JOIN b JOIN c ON x ON y`      | `a JOIN (b JOIN c ON x) ON y`      |
//! | `USING (id) AS j`                | `USING (id, "?alias?j")`           |
//! | `TABLE t`, where a query begins  | `SELECT * FROM t`                  |

use std::collections::HashMap;

use datafusion::sql::sqlparser::keywords::Keyword as K;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::parser::fold;
use crate::parser::insert::{is, significant};
use crate::parser::spellings::keyword;

/// What the name begins with that stands for the alias of USING.
pub const USING_ALIAS: &str = "?alias?";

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
}

pub(super) fn rewrite(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|one| matches!(keyword(&one.token), K::JOIN | K::TABLE)) {
        return tokens;
    }
    let words: Vec<_> = significant(&tokens).collect();
    let token = |at: usize| words.get(at).map_or(&Token::SemiColon, |(_, one)| &one.token);
    let (mut around, mut joins, mut using) = (Vec::new(), Joins::default(), None);
    let mut replaced = HashMap::<usize, Vec<Token>>::new();
    for (at, (place, one)) in words.iter().copied().enumerate() {
        let before = token(at.wrapping_sub(1));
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
                if is_query([at.wrapping_sub(2), at.wrapping_sub(1), at + 1].map(token)) =>
            {
                replaced.insert(
                    place,
                    vec![Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM")],
                );
            }
            _ => {}
        }
    }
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

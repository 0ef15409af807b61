//! Rewrites `extract(epoch FROM x)` as an item of FROM to the plain call `"extract"('epoch', x)`.
//!
//! The parser reads the first form only within expressions.

use datafusion::sql::sqlparser::keywords::Keyword as K;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::parser::insert::significant;
use crate::parser::spellings::keyword;

/// The place of a token within its parentheses.
#[derive(Clone, Copy, PartialEq)]
enum Clause {
    BeforeFrom,
    From,
    Other,
}

pub(super) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|one| keyword(&one.token) == K::EXTRACT) {
        return tokens;
    }
    for [name, unit, from] in calls(&tokens) {
        tokens[name].token = Token::make_word("extract", Some('"'));
        if let Token::Word(word) = &tokens[unit].token {
            tokens[unit].token = Token::SingleQuotedString(word.value.to_lowercase());
        }
        tokens[from].token = Token::Comma;
    }
    tokens
}

/// Returns the places of the name, the unit and FROM of each such call.
fn calls(tokens: &[TokenWithSpan]) -> Vec<[usize; 3]> {
    let words: Vec<_> = significant(tokens).map(|(place, one)| (place, &one.token)).collect();
    let (mut found, mut around) = (Vec::new(), Vec::new());
    let (mut clause, mut before, mut begins_item) = (Clause::Other, K::NoKeyword, false);
    for (at, &(place, token)) in words.iter().enumerate() {
        let word = keyword(token);
        if begins_item
            && word == K::EXTRACT
            && let [(_, Token::LParen), (unit, _), (from, last), ..] = words[at + 1..]
            && keyword(last) == K::FROM
        {
            found.push([place, unit, from]);
        }
        begins_item = false;
        match (word, token) {
            (_, Token::LParen | Token::LBracket) => {
                around.push(std::mem::replace(&mut clause, Clause::Other))
            }
            (_, Token::RParen | Token::RBracket) => clause = around.pop().unwrap_or(Clause::Other),
            (K::SELECT | K::UPDATE, _) => clause = Clause::BeforeFrom,
            (K::FROM, _) if clause == Clause::BeforeFrom && before != K::DISTINCT => {
                (clause, begins_item) = (Clause::From, true)
            }
            (K::JOIN | K::LATERAL, _) | (_, Token::Comma) => begins_item = clause == Clause::From,
            (K::BY | K::RETURNING | K::WHERE, _) | (_, Token::SemiColon) => clause = Clause::Other,
            _ => {}
        }
        before = word;
    }
    found
}

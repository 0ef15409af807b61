//! Reads the removed setting `cnosdb.dialect` among the options of users and tenants, where older
//! scripts and dumps have it.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;

use crate::parser::{Parsed, skip, take};

/// Takes the name if it is next. It may be quoted as a whole, as in PostgreSQL's dumps.
pub(super) fn take_name(p: &mut Parser<'_>) -> bool {
    let is = |n: usize, wanted: &str| match &p.peek_nth_token_ref(n).token {
        Token::Word(word) => word.value.eq_ignore_ascii_case(wanted),
        _ => false,
    };
    let is_dotted = p.peek_nth_token_ref(1).token == Token::Period;
    let token_count = if is(0, "cnosdb.dialect") {
        1
    } else if is(0, "cnosdb") && is_dotted && is(2, "dialect") {
        3
    } else {
        return false;
    };
    (0..token_count).for_each(|_| p.advance_token());
    true
}

/// Reads `[= | TO] value | DEFAULT`; the last is `None`.
pub(super) fn value(p: &mut Parser<'_>) -> Parsed<Option<String>> {
    if !take(p, "TO") {
        skip(p, &Token::Eq);
    }
    if take(p, "DEFAULT") {
        return Ok(None);
    }
    let found = p.next_token();
    match &found.token {
        Token::SingleQuotedString(text) | Token::Number(text, _) => Ok(Some(text.clone())),
        Token::Word(word) => Ok(Some(word.value.clone())),
        _ => Err(p.expected::<()>("a value", found).into()),
    }
}

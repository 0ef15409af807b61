//! PostgreSQL's lexical rules that the tokenizer lacks: an identifier has at most 63 bytes, and no
//! letter follows a number.

use datafusion::sql::sqlparser::parser::ParserError;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer, Word};
use values::error::{Error, Result};
use values::quoting::{self, IDENTIFIER_BYTES_MAX};

use crate::dialect::DIALECT;
use crate::parser::habits;
use crate::parser::insert::is;

/// The functions whose first argument is a string with the name of a relation.
const OF_RELATION: [&str; 5] =
    ["CURRVAL", "NEXTVAL", "PG_GET_SERIAL_SEQUENCE", "SETVAL", "TO_REGCLASS"];

/// Refuses `10days`, which would be read as 10 with an alias. Errors point into `text`.
pub fn check_numbers(tokens: &[TokenWithSpan], text: &str) -> Result<()> {
    for (at, one) in tokens.iter().enumerate() {
        let Token::Number(digits, is_long) = &one.token else { continue };
        let junk = match tokens.get(at + 1).map(|next| &next.token) {
            Some(Token::Word(word)) if word.quote_style.is_none() => word.value.as_str(),
            _ if *is_long || digits.contains('_') => "",
            _ => continue,
        };
        let near = format!("at or near \"{}{junk}\"{}", one.token, one.span.start);
        let error = Error::parser(&ParserError::ParserError(near), text);
        return Err(habits::explained(error.hint("put a blank after the number"), text));
    }
    Ok(())
}

/// Gives `shorten` each identifier that is too long, folded, also those in a string that names a relation.
pub fn shorten_identifiers(tokens: &mut [TokenWithSpan], shorten: &mut dyn FnMut(&mut String)) {
    for at in 0..tokens.len() {
        let (before, [one, after @ ..]) = tokens.split_at_mut(at) else { break };
        match &mut one.token {
            Token::Word(word) => shorten_word(word, shorten),
            Token::SingleQuotedString(name)
                if name.len() > IDENTIFIER_BYTES_MAX && names_relation(before, after) =>
            {
                let Ok(parts) = Tokenizer::new(&DIALECT, name).tokenize() else { continue };
                *name = parts.into_iter().map(|part| shortened_part(part, shorten)).collect();
            }
            _ => {}
        }
    }
}

fn shorten_word(word: &mut Word, shorten: &mut dyn FnMut(&mut String)) {
    if word.value.len() > IDENTIFIER_BYTES_MAX {
        if word.quote_style.is_none() {
            word.value = word.value.to_lowercase();
        }
        shorten(&mut word.value);
    }
}

fn shortened_part(part: Token, shorten: &mut dyn FnMut(&mut String)) -> String {
    let Token::Word(mut word) = part else { return part.to_string() };
    shorten_word(&mut word, shorten);
    if word.quote_style.is_some() { quoting::name(&word.value) } else { word.value }
}

/// Returns whether the string between some tokens is read as a `regclass`.
fn names_relation(before: &[TokenWithSpan], after: &[TokenWithSpan]) -> bool {
    let counts = |one: &&TokenWithSpan| !matches!(one.token, Token::Whitespace(_));
    let (mut before, mut after) = (before.iter().rev().filter(counts), after.iter().filter(counts));
    let is_argument = before.next().is_some_and(|one| one.token == Token::LParen)
        && before.next().is_some_and(|called| OF_RELATION.iter().any(|name| is(called, name)));
    is_argument
        || (after.next().is_some_and(|one| one.token == Token::DoubleColon || is(one, "AS"))
            && after.next().is_some_and(|ty| is(ty, "REGCLASS")))
}

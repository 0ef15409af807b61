//! Where in a text an error is: at the place that the analyzer has noted, or else at the name that it is about.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer, Word};
use model::sqlstate;
use values::error::{Error, Place};

use crate::dialect::DIALECT;

/// Adds to an error the place of the name that it is about, if the text has it.
pub fn located(error: Error, text: &str) -> Error {
    if error.position.is_some() {
        return error;
    }
    if let Some(place) = error.place {
        return at_place(error, text, place);
    }
    let wanted = match error.sqlstate {
        sqlstate::UNDEFINED_TABLE
        | sqlstate::UNDEFINED_COLUMN
        | sqlstate::AMBIGUOUS_COLUMN
        | sqlstate::GROUPING_ERROR => quoted(&error.message),
        sqlstate::UNDEFINED_FUNCTION => {
            error.message.strip_prefix("function ").and_then(|rest| rest.split(['(', ' ']).next())
        }
        _ => None,
    };
    let name = wanted.and_then(|name| name.rsplit('.').next());
    let Some(name) = name.map(str::to_owned) else { return error };
    let Ok(tokens) = Tokenizer::new(&DIALECT, text).tokenize_with_location() else { return error };
    let is_blank = |token: &TokenWithSpan| matches!(token.token, Token::Whitespace(_));
    let tokens: Vec<TokenWithSpan> = tokens.into_iter().filter(|token| !is_blank(token)).collect();
    let is_name =
        |at: &usize| matches!(&tokens[*at].token, Token::Word(word) if folded(word) == name);
    let places = (0..tokens.len()).filter(is_name).map(|at| (at, start(&tokens, at)));
    let fits = |(at, start): &(usize, usize)| match error.sqlstate {
        sqlstate::UNDEFINED_TABLE => *start > 0 && begins_relation(&tokens[start - 1].token),
        sqlstate::UNDEFINED_FUNCTION => {
            tokens.get(at + 1).is_some_and(|next| next.token == Token::LParen)
        }
        _ => true,
    };
    let Some((_, start)) = places.into_iter().find(fits) else { return error };
    let place = tokens[start].span.start;
    error.at(text, place.line, place.column)
}

/// A place that is not in the text is one of a statement that was prepared earlier.
fn at_place(error: Error, text: &str, place: Place) -> Error {
    let start = Location::new(place.line.into(), place.column.into());
    let tokens = Tokenizer::new(&DIALECT, text).tokenize_with_location().unwrap_or_default();
    let is_operator = |token: &Token| match token {
        Token::Word(word) => [
            Keyword::BETWEEN,
            Keyword::ILIKE,
            Keyword::IN,
            Keyword::IS,
            Keyword::LIKE,
            Keyword::NOT,
            Keyword::SIMILAR,
        ]
        .contains(&word.keyword),
        Token::DoubleColon => false,
        other => {
            other.to_string().starts_with(|c| "+-*/<>=~!@#%^&|?".contains(c))
                && !matches!(other, Token::Whitespace(_))
        }
    };
    let found = match place.is_before_operator {
        true => tokens.iter().find(|token| token.span.start >= start && is_operator(&token.token)),
        false => tokens.iter().find(|token| token.span.start == start),
    };
    match found {
        Some(token) => error.at(text, token.span.start.line, token.span.start.column),
        None => error,
    }
}

/// Returns what stands in quotes first.
fn quoted(message: &str) -> Option<&str> {
    message.split('"').nth(1)
}

fn folded(word: &Word) -> String {
    match word.quote_style {
        Some(_) => word.value.clone(),
        None => word.value.to_lowercase(),
    }
}

/// Returns where the dotted name begins that a word ends.
fn start(tokens: &[TokenWithSpan], mut at: usize) -> usize {
    while at >= 2 && tokens[at - 1].token == Token::Period {
        at -= 2;
    }
    at
}

/// Returns whether the name of a relation stands behind a token.
fn begins_relation(token: &Token) -> bool {
    use Keyword::{FROM, INTO, JOIN, ONLY, TABLE, UPDATE};
    match token {
        Token::Word(word) => [FROM, INTO, JOIN, ONLY, TABLE, UPDATE].contains(&word.keyword),
        other => *other == Token::Comma,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_where_they_mean_what_is_missing() {
        let cases = [
            ("42P01", "relation \"t\" does not exist", "SELECT t.x FROM public.t", 17),
            ("42703", "column \"b\" does not exist", "SELECT a,\n b FROM t", 12),
            ("42883", "function f(integer) does not exist", "SELECT f, f(1)", 11),
            ("42703", "column \"C\" does not exist", "SELECT c, \"C\"", 11),
        ];
        for (sqlstate, message, text, place) in cases {
            assert_eq!(
                located(Error::new(sqlstate, message), text).position,
                Some(place),
                "{text}"
            );
        }
        let missing = Error::new("42703", "column \"x\" does not exist");
        assert_eq!(located(missing, "SELECT y").position, None);
    }
}

//! Where in a text an error is: the planner names what is missing, not its place.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer, Word};
use model::sqlstate;
use values::error::Error;

use crate::dialect::DIALECT;

/// Adds to an error the place of the name that it is about, if the text has it.
pub fn located(error: Error, text: &str) -> Error {
    if error.position.is_some() {
        return error;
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
    let Some((at, start)) = places.into_iter().find(fits) else { return error };
    let place = tokens[start].span.start;
    let mut error = error.at(text, place.line, place.column);
    if error.sqlstate == sqlstate::UNDEFINED_FUNCTION {
        error.message = with_literals(&error.message, &tokens[at + 2..]);
    }
    error
}

/// Gives literals among the arguments of a call the types that PostgreSQL gives them: the planner has wider ones.
fn with_literals(message: &str, arguments: &[TokenWithSpan]) -> String {
    let parts =
        message.split_once('(').and_then(|(name, rest)| Some((name, rest.rsplit_once(')')?)));
    let Some((name, (types, end))) = parts else { return message.to_owned() };
    let mut types: Vec<&str> = types.split(", ").collect();
    let (mut depth, mut number) = (0, 0);
    let mut words: Vec<&Token> = Vec::new();
    for TokenWithSpan { token, .. } in arguments {
        match token {
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket if depth > 0 => depth -= 1,
            Token::Comma | Token::RParen if depth == 0 => {
                if let ([only], Some(found)) = (words.as_slice(), types.get_mut(number)) {
                    *found = literal_type(only).unwrap_or(*found);
                }
                if *token == Token::RParen {
                    break;
                }
                number += 1;
                words.clear();
                continue;
            }
            _ => {}
        }
        words.push(token);
    }
    format!("{name}({}){end}", types.join(", "))
}

fn literal_type(token: &Token) -> Option<&'static str> {
    match token {
        Token::SingleQuotedString(_) => Some("unknown"),
        Token::Word(word) if word.keyword == Keyword::NULL => Some("unknown"),
        Token::Number(digits, _) if digits.parse::<i32>().is_ok() => Some("integer"),
        Token::Number(digits, _) if digits.parse::<i64>().is_err() => Some("numeric"),
        _ => None,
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
        let call = Error::new("42883", "function f(bigint, text, bigint) does not exist");
        let told = located(call, "SELECT f(1, 'x', (SELECT 1))").message;
        assert_eq!(told, "function f(integer, unknown, bigint) does not exist");
        let missing = Error::new("42703", "column \"x\" does not exist");
        assert_eq!(located(missing, "SELECT y").position, None);
    }
}

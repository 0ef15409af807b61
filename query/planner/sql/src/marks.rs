//! The *mark* of a stored query or expression: a comment at its start that tells by which rules it
//! was written. PostgreSQL skips it, and a dump keeps it.
//!
//! A stored text without a mark has the [old rules](Mark::Old). The crate `upgrade` rewrites it.
// FORMAT: docs/formats/stored_sql.md

mod expressions;
mod joins;

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer, Whitespace};

use crate::dialect::DIALECT;

pub use expressions::{
    is_unmarked_literal, needs_upgrade, read_marked, read_stored, split_mark, stored_text,
    with_mark, written_marked,
};
pub use joins::restore_joins;

/// The functions whose meaning may have changed since [`Mark::Postgresql`].
const CHANGED_FUNCTIONS: [&str; 6] =
    ["first", "interpolate", "last", "locf", "time_bucket", "time_bucket_gapfill"];

/// The rules by which a text was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mark {
    /// The default rules up to 0.5.0, under which `0.1` was a double, for example.
    Old,
    /// PostgreSQL's rules up to 0.5.0. Few texts differ from today's: see [`outdated_mark`].
    Postgresql,
    /// PostgreSQL's and TimescaleDB's rules.
    Current,
}

impl Mark {
    /// Returns its comment, with a blank after it.
    pub fn comment(self) -> &'static str {
        match self {
            Self::Old => "/* cnosdb.dialect = cnosdb */ ",
            Self::Postgresql => "/* cnosdb.dialect = postgresql */ ",
            Self::Current => "/* cnosdb.sql = 2 */ ",
        }
    }
}

fn split_comment(text: &str) -> (Option<Mark>, &str) {
    let split = |mark: Mark| Some((Some(mark), text.strip_prefix(mark.comment())?));
    [Mark::Current, Mark::Postgresql, Mark::Old].into_iter().find_map(split).unwrap_or((None, text))
}

/// Returns a new text as it is stored.
pub fn marked(text: &str) -> String {
    format!("{}{text}", Mark::Current.comment())
}

/// Returns a text that replaces a stored one, and has the same rules.
pub fn marked_like(stored: &str, text: &str) -> String {
    let mark = split_comment(stored).0.filter(|mark| *mark != Mark::Old);
    format!("{}{text}", mark.map_or("", Mark::comment))
}

/// Returns a stored text so that it keeps its rules when a client sends it.
pub fn always_marked(stored: &str) -> String {
    let (mark, text) = split_comment(stored);
    format!("{}{text}", mark.unwrap_or(Mark::Old).comment())
}

/// Returns a stored text without its mark.
pub fn unmarked(stored: &str) -> &str {
    split_comment(stored).1
}

/// Returns whether a stored text has the old rules.
pub fn is_old(stored: &str) -> bool {
    split_comment(stored).0.is_none_or(|mark| mark == Mark::Old)
}

/// Returns the mark of a stored text that must be rewritten to keep its meaning.
pub fn outdated_mark(stored: &str) -> Option<Mark> {
    match split_comment(stored) {
        (Some(Mark::Current), _) => None,
        (Some(Mark::Postgresql), text) => may_have_changed(text).then_some(Mark::Postgresql),
        (Some(Mark::Old) | None, _) => Some(Mark::Old),
    }
}

/// Returns whether a stored text must be rewritten to keep its meaning.
pub fn is_outdated(stored: &str) -> bool {
    outdated_mark(stored).is_some()
}

/// Returns whether a text has one of [`CHANGED_FUNCTIONS`] before a parenthesis, or another spelling
/// whose meaning may have changed since [`Mark::Postgresql`].
fn may_have_changed(text: &str) -> bool {
    let mut tokens = Tokenizer::new(&DIALECT, text).tokenize().unwrap_or_default();
    tokens.retain(|token| !matches!(token, Token::Whitespace(_)));
    tokens.push(Token::EOF);
    tokens.array_windows().any(|pair| match pair {
        [Token::AtAt | Token::NationalStringLiteral(_), _] => true,
        [Token::Word(word), _] if word.keyword == Keyword::CURRENT_TIME => true,
        [Token::Word(word), Token::LParen] => {
            CHANGED_FUNCTIONS.iter().any(|name| name.eq_ignore_ascii_case(&word.value))
        }
        [Token::Word(word), Token::Word(next)] => joins::begins_join(word.keyword, next.keyword),
        _ => false,
    })
}

/// Returns the mark before the next token.
pub(crate) fn named_ahead(parser: &Parser<'_>) -> Option<Mark> {
    (0..)
        .map(|at| parser.peek_nth_token_no_skip(at).token)
        .take_while(|token| matches!(token, Token::Whitespace(_)))
        .find_map(|token| named_by(&token))
}

/// Returns the mark behind the next token.
pub(crate) fn named_behind_next(parser: &mut Parser<'_>) -> Option<Mark> {
    parser.advance_token();
    let mark = named_ahead(parser);
    parser.prev_token();
    mark
}

/// Returns whether a token is a mark.
pub(crate) fn is_mark(token: &Token) -> bool {
    named_by(token).is_some()
}

fn named_by(token: &Token) -> Option<Mark> {
    let Token::Whitespace(Whitespace::MultiLineComment(_)) = token else { return None };
    split_comment(&format!("{token} ")).0
}

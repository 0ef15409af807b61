//! The *mark* of a stored query or expression: a comment at its start that tells by which rules it
//! was written. PostgreSQL skips it, and a dump keeps it.
//!
//! A stored text without a mark has the [old rules](Mark::Old). The crate `upgrade` rewrites it.
// FORMAT: docs/formats/stored_sql.md

mod expressions;

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, Whitespace};

pub use expressions::{
    is_unmarked_literal, needs_upgrade, read_marked, read_stored, split_mark, stored_text,
    with_mark, written_marked,
};

/// The rules by which a text was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mark {
    /// The default rules up to 0.5.0, under which `0.1` was a double, for example.
    Old,
    /// PostgreSQL's rules.
    Current,
}

impl Mark {
    /// Returns its comment, with a blank after it.
    pub fn comment(self) -> &'static str {
        match self {
            Self::Old => "/* cnosdb.dialect = cnosdb */ ",
            Self::Current => "/* cnosdb.dialect = postgresql */ ",
        }
    }
}

fn split_comment(text: &str) -> (Option<Mark>, &str) {
    let split = |mark: Mark| Some((Some(mark), text.strip_prefix(mark.comment())?));
    [Mark::Old, Mark::Current].into_iter().find_map(split).unwrap_or((None, text))
}

/// Returns a new text as it is stored.
pub fn marked(text: &str) -> String {
    format!("{}{text}", Mark::Current.comment())
}

/// Returns a text that replaces a stored one, and has the same rules.
pub fn marked_like(stored: &str, text: &str) -> String {
    if is_old(stored) { text.to_owned() } else { marked(text) }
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
    split_comment(stored).0 != Some(Mark::Current)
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

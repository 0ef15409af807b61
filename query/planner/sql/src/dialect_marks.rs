//! The dialect of a stored query or expression is a comment at its start, the *mark*. Older nodes and PostgreSQL skip
//! it, and a dump keeps it. A stored text without one is in the dialect `cnosdb`.

mod expressions;

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, Whitespace};
use model::Dialect;

pub use expressions::{
    is_unmarked_literal, mark_in_dump, read_marked, read_stored, split_dialect, stored_text,
    with_dialect, written_marked,
};

/// Returns the mark of a dialect, with a blank after it.
pub fn mark(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Cnosdb => "/* cnosdb.dialect = cnosdb */ ",
        Dialect::Postgresql => "/* cnosdb.dialect = postgresql */ ",
    }
}

fn split_mark(text: &str) -> (Option<Dialect>, &str) {
    let split = |dialect| Some((Some(dialect), text.strip_prefix(mark(dialect))?));
    [Dialect::Cnosdb, Dialect::Postgresql].into_iter().find_map(split).unwrap_or((None, text))
}

/// Returns a stored text so that it keeps its dialect in any session.
pub fn always_marked(stored: &str) -> String {
    let (dialect, text) = unmarked(stored);
    format!("{}{text}", mark(dialect))
}

/// Returns a text as it is stored.
pub fn marked(text: &str, dialect: Dialect) -> String {
    match dialect {
        Dialect::Cnosdb => text.to_owned(),
        Dialect::Postgresql => format!("{}{text}", mark(dialect)),
    }
}

/// Returns the dialect of a stored text, and the text without its mark.
pub fn unmarked(stored: &str) -> (Dialect, &str) {
    let (dialect, text) = split_mark(stored);
    (dialect.unwrap_or(Dialect::Cnosdb), text)
}

/// Returns the dialect that a comment before the next token names.
pub(crate) fn named_ahead(parser: &Parser<'_>) -> Option<Dialect> {
    (0..)
        .map(|at| parser.peek_nth_token_no_skip(at).token)
        .take_while(|token| matches!(token, Token::Whitespace(_)))
        .find_map(|token| named_by(&token))
}

/// Returns the dialect that a comment behind the next token names.
pub(crate) fn named_behind_next(parser: &mut Parser<'_>) -> Option<Dialect> {
    parser.advance_token();
    let dialect = named_ahead(parser);
    parser.prev_token();
    dialect
}

/// Returns whether a token is the comment that names a dialect.
pub(crate) fn is_mark(token: &Token) -> bool {
    named_by(token).is_some()
}

fn named_by(token: &Token) -> Option<Dialect> {
    let Token::Whitespace(Whitespace::MultiLineComment(_)) = token else { return None };
    split_mark(&format!("{token} ")).0
}

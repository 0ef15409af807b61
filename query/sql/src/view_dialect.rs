//! The dialect of a view is a comment at the start of its query. Older nodes and PostgreSQL skip it, and a dump keeps it.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, Whitespace};
use meta::Dialect;

/// Begins a query in the dialect `postgresql`.
const MARK: &str = "/* cnosdb.dialect = postgresql */ ";

/// Begins a query in the dialect `cnosdb` that is shown to a session of the other. It is not stored.
const CNOSDB_MARK: &str = "/* cnosdb.dialect = cnosdb */ ";

/// Returns a stored query so that it keeps its dialect in any session.
pub fn always_marked(definition: &str) -> String {
    let mark = if definition.starts_with(MARK) { "" } else { CNOSDB_MARK };
    format!("{mark}{definition}")
}

/// Returns a query as it is stored.
pub fn marked(query: &str, dialect: Dialect) -> String {
    match dialect {
        Dialect::Cnosdb => query.to_owned(),
        Dialect::Postgresql => format!("{MARK}{query}"),
    }
}

/// Returns the dialect of a stored query, and the query without its mark.
pub fn unmarked(definition: &str) -> (Dialect, &str) {
    definition
        .strip_prefix(MARK)
        .map_or((Dialect::Cnosdb, definition), |query| (Dialect::Postgresql, query))
}

/// Returns the dialect that a comment before the next token names.
pub(crate) fn named_ahead(parser: &Parser<'_>) -> Option<Dialect> {
    (0..)
        .map(|at| parser.peek_nth_token_no_skip(at).token)
        .take_while(|token| matches!(token, Token::Whitespace(_)))
        .find_map(|token| named_by(&token))
}

/// Returns whether a token is the comment that names a dialect.
pub(crate) fn is_mark(token: &Token) -> bool {
    named_by(token).is_some()
}

fn named_by(token: &Token) -> Option<Dialect> {
    let Token::Whitespace(Whitespace::MultiLineComment(_)) = token else { return None };
    match format!("{token} ").as_str() {
        MARK => Some(Dialect::Postgresql),
        CNOSDB_MARK => Some(Dialect::Cnosdb),
        _ => None,
    }
}

//! The dialect of a view is a comment at the start of its query. Older nodes and PostgreSQL skip it, and a dump keeps it.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, Whitespace};
use meta::Dialect;

/// Begins a query in the dialect `postgresql`.
const MARK: &str = "/* cnosdb.dialect = postgresql */ ";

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
        .any(|token| is_mark(&token))
        .then_some(Dialect::Postgresql)
}

/// Returns whether a token is the comment that names a dialect.
pub(crate) fn is_mark(token: &Token) -> bool {
    matches!(token, Token::Whitespace(Whitespace::MultiLineComment(_)))
        && token.to_string() == MARK.trim_end()
}

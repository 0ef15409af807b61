//! Parses a client's text without holding up the other tasks of its thread, heartbeats among them.

use runtime::database::threads::beside_the_network;
use session::state::Session;
use sql::statement::Statement;
use values::error::Result;

use crate::supervision::Preparation;

/// A shorter text is parsed sooner than its thread's tasks move elsewhere.
pub(crate) const LONG_BYTES: usize = 256 << 10;

/// Reads all statements of a text.
///
/// # Errors
/// 42601 with its position, 54000 and 54001 for what is too large, 53200 and 57014 if it is stopped.
pub fn parse(session: &Session, text: &str) -> Result<Vec<Statement>> {
    let parse = || {
        if text.len() < LONG_BYTES {
            session.parse(text)
        } else {
            beside_the_network(|| session.parse(text))
        }
    };
    Preparation::begin(session).map_or_else(parse, |preparation| preparation.compute(parse))
}

/// Reads a text that has at most one statement.
pub(super) fn parse_one(session: &Session, text: &str) -> Result<Option<Statement>> {
    sql::parser::at_most_one(parse(session, text)?)
}

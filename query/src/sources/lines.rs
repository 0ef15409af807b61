//! Decodes messages of line protocol.

use connectors::Message;
use model::{RowBatch, sqlstate};
use protocols::lines::{BadLine, Precision, parse_messages};
use values::error::{Error, Result};

use super::clock::RowClock;

/// Fails if any line is bad.
pub(super) fn decode(
    messages: &[Message],
    precision: Precision,
    clock: &mut RowClock,
) -> Result<Vec<RowBatch>> {
    let time_of = |index: usize| clock.next_ns(&messages[index]);
    parse_messages(messages.iter().map(without_mark), precision, time_of).map_err(
        |BadLine { number, reason }| {
            Error::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("line {number}: {reason}"))
        },
    )
}

/// Leaves out a byte order mark, which would become part of a table's name.
fn without_mark(message: &Message) -> &[u8] {
    message.payload.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&message.payload)
}

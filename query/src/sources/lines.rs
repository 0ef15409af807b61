//! Decodes messages of line protocol: together if that gives the same rows, else one by one.

use connectors::Message;
use model::{RowBatch, sqlstate};
use protocols::lines::{Backslashes, Parsed, Precision, parse};
use values::error::{Error, Result};

use super::clock::RowClock;

/// The time that lines without one get while messages are read together.
const NO_TIME: i64 = 0;
/// The most threads that parse one batch.
const THREADS: usize = 2;

/// Fails if any line is bad.
pub(super) fn decode(
    messages: &[Message],
    precision: Precision,
    clock: &mut RowClock,
) -> Result<Vec<RowBatch>> {
    if messages.len() > 1
        && let Some(batches) = together(messages, precision)
    {
        return Ok(batches);
    }
    let mut batches = Vec::new();
    for message in messages {
        let parsed = parse(
            without_mark(message),
            precision,
            clock.next_ns(message),
            THREADS,
            Backslashes::Escaped,
        );
        if let Some(bad) = parsed.bad.first() {
            return Err(Error::new(
                sqlstate::INVALID_TEXT_REPRESENTATION,
                format!("line {}: {}", bad.number, bad.reason),
            ));
        }
        batches.extend(batches_of(parsed));
    }
    Ok(batches)
}

/// Returns `None` if a line needs the time of its message, is bad, or may run on into the next message.
fn together(messages: &[Message], precision: Precision) -> Option<Vec<RowBatch>> {
    let mut body =
        Vec::with_capacity(messages.iter().map(|message| message.payload.len() + 1).sum());
    for lines in messages
        .iter()
        .map(|message| without_mark(message).trim_ascii())
        .filter(|it| !it.is_empty())
    {
        body.extend_from_slice(lines);
        body.push(b'\n');
    }
    let parsed = parse(&body, precision, NO_TIME, THREADS, Backslashes::Escaped);
    let has_times = parsed.batches.iter().all(|(batch, _)| !batch.times.contains(&NO_TIME));
    (has_times && parsed.good_count == memchr::memchr_iter(b'\n', &body).count())
        .then(|| batches_of(parsed).collect())
}

/// Leaves out a byte order mark, which would become part of a table's name.
fn without_mark(message: &Message) -> &[u8] {
    message.payload.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&message.payload)
}

fn batches_of(parsed: Parsed) -> impl Iterator<Item = RowBatch> {
    parsed.batches.into_iter().map(|(batch, _)| batch)
}

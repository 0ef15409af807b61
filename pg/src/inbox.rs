//! The messages of a client, as they come from its socket, with texts of statements in UTF-8.
//! Invariant: a message beyond the limit is not waited for, and what is no text reaches no parser.

use std::ffi::CStr;
use std::ops::Range;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use pgwire::api::{ClientInfo, PgWireConnectionState as State};
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::PgWireFrontendMessage;
use pgwire::messages::startup::PasswordMessageFamily;
use query::{Encoding, Error};
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, timeout_at};
use tokio_util::codec::Decoder;

use crate::connection::Socket;
use crate::pipeline::Pace;

/// The least room for what is read at once.
const READ_BYTES: usize = 8 << 10;
/// The same within a pipeline.
const PIPELINE_READ_BYTES: usize = 32 << 10;
/// How long a Sync may take that was sent with its Execute but did not arrive with it.
const SYNC_TIMEOUT: Duration = Duration::from_millis(5);
/// The longest token, with its length and its zero byte. pgwire would read only 10,000 bytes.
const PROOF_BYTES_MAX: usize = query::TOKEN_BYTES_MAX + 5;

/// What came.
pub(crate) enum Incoming {
    Message(PgWireFrontendMessage),
    /// A function call, or a statement that is no text in the client's encoding, and whether it came by the extended protocol.
    Unreadable(Error, bool),
}

/// What was read of a socket and not understood yet.
pub(crate) struct Inbox {
    buffer: BytesMut,
    /// How many of the Executes before the next Sync run together.
    pub(crate) pace: Pace,
}

impl Inbox {
    /// Takes over what was read of a socket so far.
    pub(crate) fn new(socket: &mut Socket) -> Self {
        Self { buffer: std::mem::take(socket.read_buffer_mut()), pace: Pace::default() }
    }

    /// Returns the bytes of the messages that follow.
    pub(crate) fn unread(&self) -> &[u8] {
        &self.buffer
    }

    /// Passes over whole messages that are answered.
    pub(crate) fn skip(&mut self, bytes_count: usize) {
        self.buffer.advance(bytes_count);
    }

    /// Waits for further bytes. Returns false if none came in time; [`Self::next`] meets an error again.
    pub(crate) async fn read_more(&mut self, socket: &mut Socket, deadline: Instant) -> bool {
        self.buffer.reserve(PIPELINE_READ_BYTES);
        let read = timeout_at(deadline, socket.get_mut().read_buf(&mut self.buffer)).await;
        matches!(read, Ok(Ok(1..)))
    }

    /// Returns whether Sync has arrived with nothing before it but Close and Flush, which some drivers send there.
    pub(crate) async fn is_sync_next(&mut self, socket: &mut Socket) -> bool {
        if self.buffer.is_empty() {
            self.buffer.reserve(READ_BYTES);
            // The next read meets an error again.
            drop(
                tokio::time::timeout(SYNC_TIMEOUT, socket.get_mut().read_buf(&mut self.buffer))
                    .await,
            );
        }
        let mut rest = &self.buffer[..];
        while let [b'C' | b'H', a, b, c, d, ..] = *rest {
            let length = u32::from_be_bytes([a, b, c, d]) as usize;
            rest = rest.get(1 + length..).unwrap_or_default();
        }
        rest.first() == Some(&b'S')
    }

    /// Returns the next message if all of it has been read.
    pub(crate) fn next_buffered(
        &mut self,
        socket: &mut Socket,
        encoding: Encoding,
    ) -> Option<PgWireResult<Incoming>> {
        self.decode(socket, encoding).transpose()
    }

    /// Returns the next message; `None` where the client has gone. It may be dropped and called again.
    pub(crate) async fn next(
        &mut self,
        socket: &mut Socket,
        limit: usize,
        encoding: Encoding,
    ) -> Option<PgWireResult<Incoming>> {
        loop {
            if let Some(incoming) = self.next_buffered(socket, encoding) {
                return Some(incoming);
            }
            if self.buffer.len() > limit {
                let size = self.buffer.len();
                return Some(Err(PgWireError::MessageTooLarge(limit, size)));
            }
            self.buffer.reserve(READ_BYTES);
            match socket.get_mut().read_buf(&mut self.buffer).await {
                Ok(0) => return None,
                Ok(_) => {}
                Err(error) => return Some(Err(error.into())),
            }
        }
    }

    fn decode(
        &mut self,
        socket: &mut Socket,
        encoding: Encoding,
    ) -> PgWireResult<Option<Incoming>> {
        if matches!(socket.state(), State::AuthenticationInProgress)
            && let [b'p', a, b, c, d, ..] = self.buffer[..]
            && let length @ 4..=PROOF_BYTES_MAX = u32::from_be_bytes([a, b, c, d]) as usize
        {
            let body =
                (self.buffer.len() > length).then(|| self.buffer.split_to(1 + length).split_off(5));
            let proof = body.map(PasswordMessageFamily::Raw);
            return Ok(proof
                .map(PgWireFrontendMessage::PasswordMessageFamily)
                .map(Incoming::Message));
        }
        let has_statements =
            matches!(socket.state(), State::ReadyForQuery | State::QueryInProgress);
        if has_statements && let [b'F', a, b, c, d, ..] = self.buffer[..] {
            let end = 1 + u32::from_be_bytes([a, b, c, d]).max(4) as usize;
            return Ok((self.buffer.len() >= end).then(|| {
                self.buffer.advance(end);
                let error = Error::unsupported("a function call by the fast-path protocol");
                let hint = "use SELECT; instead of large objects, use columns of text or bytea";
                Incoming::Unreadable(error.hint(hint), false)
            }));
        }
        if has_statements && let Some(Statement { text, end }) = statement_at(&self.buffer) {
            match encoding.decode(&self.buffer[text.clone()]) {
                Ok(read) if read.len() == text.len() => {}
                Ok(read) => self.buffer = replaced(&self.buffer, &text, read.as_bytes()),
                Err(error) => {
                    let is_extended = self.buffer[0] == b'P';
                    self.buffer.advance(end);
                    return Ok(Some(Incoming::Unreadable(error.into(), is_extended)));
                }
            }
        }
        let message = socket.codec_mut().decode(&mut self.buffer)?;
        Ok(message.map(Incoming::Message))
    }
}

/// A statement in a buffer: where its text stands, and where its message ends.
struct Statement {
    text: Range<usize>,
    end: usize,
}

/// Finds the statement that a buffer begins with, where its message has come whole.
fn statement_at(buffer: &[u8]) -> Option<Statement> {
    let (kind, rest) = buffer.split_first()?;
    let length = rest.first_chunk::<4>().map(|length| u32::from_be_bytes(*length))?;
    let end = usize::try_from(length).ok()? + 1;
    let body = buffer.get(5..end)?;
    // The name that a statement is prepared under comes first.
    let name = match kind {
        b'Q' => 0,
        b'P' => CStr::from_bytes_until_nul(body).ok()?.count_bytes() + 1,
        _ => return None,
    };
    let text = CStr::from_bytes_until_nul(&body[name..]).ok()?.count_bytes();
    Some(Statement { text: 5 + name..5 + name + text, end })
}

/// Puts another text into the message that a buffer begins with.
fn replaced(buffer: &[u8], text: &Range<usize>, read: &[u8]) -> BytesMut {
    let mut all = BytesMut::with_capacity(buffer.len() + read.len());
    let length = u32::from_be_bytes([buffer[1], buffer[2], buffer[3], buffer[4]]);
    let length = length as usize - text.len() + read.len();
    all.extend_from_slice(&buffer[..1]);
    all.extend_from_slice(&(length as u32).to_be_bytes());
    all.extend_from_slice(&buffer[5..text.start]);
    all.extend_from_slice(read);
    all.extend_from_slice(&buffer[text.end..]);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_statement_is_found_and_replaced() {
        let message = b"P\0\0\0\x0ds1\0a\xfcb\0\0\0XYZ";
        assert!(statement_at(&message[..10]).is_none());
        let found = statement_at(message).unwrap();
        assert_eq!((&message[found.text.clone()], found.end), (&b"a\xfcb"[..], 14));
        let replaced = replaced(message, &found.text, "aüb".as_bytes());
        assert_eq!(&replaced[..], b"P\0\0\0\x0es1\0a\xc3\xbcb\0\0\0XYZ");
    }
}

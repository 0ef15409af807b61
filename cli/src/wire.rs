//! The socket under the driver. It watches the server's messages for the state of the transaction and for the tags of
//! statements, which the driver does not report.
//!
//! It also drops a ReadyForQuery that answers nothing. When the server refuses to begin a COPY FROM STDIN, the driver
//! sends a second Sync, does not expect its answer, and would close the connection.
//!
//! It withholds a request for authentication that the user has ruled out.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::Ready;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

use crate::authentication::LoginDemands;
use crate::server::{Channel, Socket};

/// A message begins with its type and its length, which counts itself.
const HEADER_BYTES: usize = 5;
const AUTHENTICATION: u8 = b'R';
const READY_FOR_QUERY: u8 = b'Z';
const COMMAND_COMPLETE: u8 = b'C';
const DATA_ROW: u8 = b'D';
/// Notices, changed settings and notifications come at any time.
const ASYNCHRONOUS: [u8; 3] = *b"NSA";

/// What the server has said and the driver does not report.
#[derive(Default)]
pub(crate) struct Status {
    pub(crate) in_transaction: AtomicBool,
    /// The verdict on the first request for authentication, once that has come.
    pub(crate) login_request: OnceLock<Result<(), String>>,
    tags: Mutex<VecDeque<String>>,
}

impl Status {
    /// Returns the unread tags, such as `INSERT 0 1`, of the last request that had any.
    pub(crate) fn tags(&self) -> MutexGuard<'_, VecDeque<String>> {
        self.tags.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A socket whose incoming messages are watched.
pub(crate) struct Wire {
    socket: Box<dyn Socket>,
    end_point: Option<Vec<u8>>,
    messages: Messages,
}

/// Stands in for the driver's handshake, which is over, so that the driver can bind its login.
pub(crate) struct Negotiated;

impl Wire {
    pub(crate) fn new(channel: Channel, status: Arc<Status>, demands: LoginDemands) -> Self {
        let Channel { socket, end_point, .. } = channel;
        Self { socket, end_point, messages: Messages { status, demands, ..Messages::default() } }
    }
}

impl TlsConnect<Wire> for Negotiated {
    type Stream = Wire;
    type Error = Infallible;
    type Future = Ready<Result<Wire, Infallible>>;

    fn connect(self, wire: Wire) -> Self::Future {
        std::future::ready(Ok(wire))
    }
}

impl TlsStream for Wire {
    fn channel_binding(&self) -> ChannelBinding {
        self.end_point.clone().map_or(ChannelBinding::none(), ChannelBinding::tls_server_end_point)
    }
}

/// The place in the stream of messages.
#[derive(Default)]
struct Messages {
    status: Arc<Status>,
    demands: LoginDemands,
    /// The part of the first request for authentication that has come.
    request: Vec<u8>,
    /// The part of a tag that has come.
    tag: Vec<u8>,
    /// Whether the unread tags are those of an earlier request.
    are_tags_stale: bool,
    header: [u8; HEADER_BYTES],
    header_read: usize,
    body_left: usize,
    /// Whether the last message that answers a request was ReadyForQuery.
    is_ready: bool,
    is_dropped: bool,
}

impl Messages {
    /// Moves the bytes that the driver gets to the front, and returns their number.
    fn filter(&mut self, bytes: &mut [u8]) -> usize {
        let (mut at, mut passed) = (0, 0);
        while at < bytes.len() {
            let count = if let Some(count) = self.further_row_bytes(&bytes[at..]) {
                count
            } else if self.body_left == 0 {
                self.read_header(bytes[at]);
                1
            } else {
                if self.header[0] == READY_FOR_QUERY {
                    self.status.in_transaction.store(bytes[at] != b'I', Ordering::Relaxed);
                }
                let count = self.body_left.min(bytes.len() - at);
                self.body_left -= count;
                if self.header[0] == COMMAND_COMPLETE {
                    self.read_tag(&bytes[at..at + count]);
                } else if self.header[0] == AUTHENTICATION {
                    self.read_request(&bytes[at..at + count]);
                }
                count
            };
            if !self.is_dropped {
                if passed < at {
                    bytes.copy_within(at..at + count, passed);
                }
                passed += count;
            }
            at += count;
        }
        passed
    }

    /// Returns the size of a whole row that follows another, and so changes no state.
    fn further_row_bytes(&self, bytes: &[u8]) -> Option<usize> {
        let [kind, length @ ..] = *bytes.first_chunk::<HEADER_BYTES>()?;
        let count = 1 + u32::from_be_bytes(length) as usize;
        let follows_row = self.header[0] == DATA_ROW && self.header_read + self.body_left == 0;
        (follows_row && kind == DATA_ROW && count <= bytes.len()).then_some(count)
    }

    fn read_request(&mut self, bytes: &[u8]) {
        self.request.extend(bytes.iter().take(size_of::<u32>() - self.request.len()));
        if let Some(code) = self.request.first_chunk().copied().map(u32::from_be_bytes) {
            self.status.login_request.get_or_init(|| self.demands.check_request(code));
        }
    }

    fn read_tag(&mut self, bytes: &[u8]) {
        self.tag.extend(bytes.iter().filter(|byte| **byte != 0));
        if self.body_left == 0 {
            if std::mem::take(&mut self.are_tags_stale) {
                self.status.tags().clear();
            }
            self.status.tags().push_back(String::from_utf8_lossy(&self.tag).into_owned());
            self.tag.clear();
        }
    }

    fn read_header(&mut self, byte: u8) {
        if self.header_read == 0 {
            self.is_dropped = self.is_ready && byte == READY_FOR_QUERY;
            if !ASYNCHRONOUS.contains(&byte) {
                self.are_tags_stale |= self.is_ready;
                self.is_ready = byte == READY_FOR_QUERY;
            }
        }
        self.header[self.header_read] = byte;
        self.header_read = (self.header_read + 1) % HEADER_BYTES;
        if self.header_read == 0 {
            let [_, length @ ..] = self.header;
            self.body_left = (u32::from_be_bytes(length) as usize).saturating_sub(length.len());
        }
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        loop {
            ready!(Pin::new(&mut self.socket).poll_read(context, buffer))?;
            let has_ended = buffer.filled().len() == before;
            let passed = self.messages.filter(&mut buffer.filled_mut()[before..]);
            if let Some(Err(reason)) = self.messages.status.login_request.get() {
                buffer.set_filled(before);
                return Poll::Ready(Err(io::Error::other(reason.clone())));
            }
            buffer.set_filled(before + passed);
            // Returning no bytes would mean the end.
            if passed > 0 || has_ended {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

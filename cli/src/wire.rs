//! The socket under the driver. It watches the server's messages for the state of the transaction and for the tags of
//! statements, which the driver does not report.
//!
//! It also drops a ReadyForQuery that answers nothing. When the server refuses to begin a COPY FROM STDIN, the driver
//! sends a second Sync, does not expect its answer, and would close the connection.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{fmt, io};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;

pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// A message begins with its type and its length, which counts itself.
const HEADER_BYTES: usize = 5;
const READY_FOR_QUERY: u8 = b'Z';
const COMMAND_COMPLETE: u8 = b'C';
const DATA_ROW: u8 = b'D';
/// Notices, changed settings and notifications come at any time.
const ASYNCHRONOUS: [u8; 3] = *b"NSA";

/// A TCP or Unix socket.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Socket for T {}

/// Where a server listens.
#[derive(Clone)]
pub(crate) struct Server {
    /// A name, or the folder of a socket.
    pub(crate) host: String,
    /// Takes the place of a lookup of the name.
    pub(crate) address: Option<String>,
    pub(crate) port: u16,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

impl Server {
    /// Connects to the host, or to the socket in the folder, which is never encrypted.
    pub(crate) async fn connect(&self, tls: Option<&TlsConnector>) -> io::Result<Box<dyn Socket>> {
        let (address, port) = (self.address.as_deref().unwrap_or(&self.host), self.port);
        if address.starts_with('/') {
            return Ok(Box::new(UnixStream::connect(format!("{address}/.s.PGSQL.{port}")).await?));
        }
        let socket =
            tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect((address, port))).await??;
        socket.set_nodelay(true)?;
        let Some(tls) = tls else { return Ok(Box::new(socket)) };
        let encrypted = Box::pin(crate::tls::start(socket, &self.host, tls));
        Ok(Box::new(tokio::time::timeout(CONNECT_TIMEOUT, encrypted).await??))
    }
}

/// What the server has said and the driver does not report.
#[derive(Default)]
pub(crate) struct Status {
    pub(crate) in_transaction: AtomicBool,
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
    messages: Messages,
}

impl Wire {
    pub(crate) fn new(socket: Box<dyn Socket>, status: Arc<Status>) -> Self {
        Self { socket, messages: Messages { status, ..Messages::default() } }
    }
}

/// The place in the stream of messages.
#[derive(Default)]
struct Messages {
    status: Arc<Status>,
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

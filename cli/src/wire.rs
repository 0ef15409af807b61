//! The socket under the driver. It watches the server's messages for the state of the transaction, which the driver
//! does not report.
//!
//! It also drops a ReadyForQuery that answers nothing. When the server refuses to begin a COPY FROM STDIN, the driver
//! sends a second Sync, does not expect its answer, and would close the connection.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// A message begins with its type and its length, which counts itself.
const HEADER_BYTES: usize = 5;
const READY_FOR_QUERY: u8 = b'Z';
/// Notices, changed settings and notifications come at any time.
const ASYNCHRONOUS: [u8; 3] = *b"NSA";

/// A TCP or Unix socket.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Socket for T {}

/// Connects to a host, or to the socket in a folder, which is never encrypted.
pub(crate) async fn connect(
    host: &str,
    port: u16,
    tls: Option<&TlsConnector>,
) -> io::Result<Box<dyn Socket>> {
    if host.starts_with('/') {
        return Ok(Box::new(UnixStream::connect(format!("{host}/.s.PGSQL.{port}")).await?));
    }
    let socket = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect((host, port))).await??;
    socket.set_nodelay(true)?;
    let Some(tls) = tls else { return Ok(Box::new(socket)) };
    let encrypted = Box::pin(crate::tls::start(socket, host, tls));
    Ok(Box::new(tokio::time::timeout(CONNECT_TIMEOUT, encrypted).await??))
}

/// A socket whose incoming messages are watched.
pub(crate) struct Wire {
    socket: Box<dyn Socket>,
    messages: Messages,
}

impl Wire {
    pub(crate) fn new(socket: Box<dyn Socket>, in_transaction: Arc<AtomicBool>) -> Self {
        Self { socket, messages: Messages { in_transaction, ..Messages::default() } }
    }
}

/// The place in the stream of messages.
#[derive(Default)]
struct Messages {
    in_transaction: Arc<AtomicBool>,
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
            let count = if self.body_left == 0 {
                self.read_header(bytes[at]);
                1
            } else {
                if self.header[0] == READY_FOR_QUERY {
                    self.in_transaction.store(bytes[at] != b'I', Ordering::Relaxed);
                }
                let count = self.body_left.min(bytes.len() - at);
                self.body_left -= count;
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

    fn read_header(&mut self, byte: u8) {
        if self.header_read == 0 {
            self.is_dropped = self.is_ready && byte == READY_FOR_QUERY;
            if !ASYNCHRONOUS.contains(&byte) {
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

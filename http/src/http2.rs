//! Connections of HTTP/2, which gRPC needs: their limits, their end when idle, and gathered writes.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use axum::http::HeaderValue;
use axum::http::header::HOST;
use axum::response::Response;
use bytes::{Buf, BytesMut};
use http_body_util::BodyExt;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;

use crate::server::{HEADERS_BYTES_MAX, HEADERS_TIMEOUT};

/// The most requests of one connection at once.
const STREAMS_MAX: u32 = 100;
/// How many bytes a client may send ahead in one request. For all together it is twice that.
const WINDOW_BYTES: u32 = 1 << 20;
/// The largest frame that a client may send, and how many bytes are gathered for one write.
const PIECE_BYTES: u32 = 256 << 10;
/// A silent client is pinged after this time, and has as long to answer.
const PING_INTERVAL: Duration = Duration::from_secs(300);

/// A connection, encrypted or not.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

/// Waits for a client's first bytes, and returns whether they are the preface of HTTP/2.
pub(crate) async fn has_preface(tcp: &TcpStream) -> bool {
    let mut first = [0; 4];
    tcp.peek(&mut first).await.is_ok() && first == *b"PRI "
}

/// Serves a connection until it ends. It is asked to end when it is idle or `stop` is cancelled.
pub(crate) async fn serve<F>(
    socket: Box<dyn Socket>,
    stop: &CancellationToken,
    answer: impl Fn(Request<Incoming>) -> F,
) -> io::Result<()>
where
    F: Future<Output = Result<Response, Infallible>> + Send + 'static,
{
    // Each request holds a reference until its answer has ended.
    let requests_count = Arc::new(AtomicU64::new(0));
    let service = service_fn(|request| {
        requests_count.fetch_add(1, Ordering::Relaxed);
        let (running, answered) = (Arc::clone(&requests_count), answer(with_host(request)));
        async move { answered.await.map(|response| holding(response, running)) }
    });
    let writer = Arc::new(Mutex::new(BufferedSocket { socket, unsent: BytesMut::new() }));
    let io = TokioIo::new(GatheredWrites(Arc::clone(&writer)));
    let (mut connection, mut stopped) =
        (pin!(builder().serve_connection(io, service)), pin!(stop.cancelled()));
    let mut checks = interval_at(Instant::now() + HEADERS_TIMEOUT, HEADERS_TIMEOUT);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut count_before, mut is_ending) = (0, false);
    poll_fn(|cx| {
        let (count, mut is_idle) = (requests_count.load(Ordering::Relaxed), false);
        while checks.poll_tick(cx).is_ready() {
            is_idle = count == count_before && Arc::strong_count(&requests_count) == 1;
            count_before = count;
        }
        if !is_ending && (is_idle || stopped.as_mut().poll(cx).is_ready()) {
            // A client that has not finished its handshake would not react.
            if count == 0 {
                return Poll::Ready(Ok(()));
            }
            is_ending = true;
            connection.as_mut().graceful_shutdown();
        }
        let served = connection.as_mut().poll(cx).map_err(io::Error::other);
        let mut writer = writer.lock();
        let flushed = writer.poll_flush(cx);
        // Thousands of agents wait between their requests, and need no buffer meanwhile.
        if writer.unsent.is_empty() && Arc::strong_count(&requests_count) == 1 {
            writer.unsent = BytesMut::new();
        }
        match flushed {
            Poll::Ready(Err(error)) if served.is_pending() => Poll::Ready(Err(error)),
            _ => served,
        }
    })
    .await
}

fn builder() -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(HEADERS_BYTES_MAX as u32)
        .max_frame_size(PIECE_BYTES)
        .max_send_buf_size(WINDOW_BYTES as usize)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(2 * WINDOW_BYTES)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_INTERVAL);
    builder
}

/// Copies the authority to `Host`, which HTTP/2 does not send and the checks of origin read.
fn with_host(mut request: Request<Incoming>) -> Request<Incoming> {
    let host = request.uri().authority().map(|name| HeaderValue::from_str(name.as_str()));
    if let Some(Ok(host)) = host {
        request.headers_mut().insert(HOST, host);
    }
    request
}

/// Keeps a value until the body of a response has been sent.
pub(crate) fn holding(response: Response, running: impl Send + 'static) -> Response {
    // Unlike `map_frame`, this keeps the body's length known.
    let keep = move |error: axum::Error| {
        let _running = &running;
        error
    };
    response.map(|body| Body::new(body.map_err(keep)))
}

/// Leaves flushing to [`serve`], which does it when the connection has nothing more to send.
/// Otherwise each frame is a system call, and clients in Go take no frames above 16 KiB.
struct GatheredWrites(Arc<Mutex<BufferedSocket>>);

struct BufferedSocket {
    socket: Box<dyn Socket>,
    unsent: BytesMut,
}

impl BufferedSocket {
    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.unsent.advance(count),
            }
        }
        Pin::new(&mut self.socket).poll_flush(cx)
    }
}

impl AsyncRead for GatheredWrites {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().socket).poll_read(cx, buffer)
    }
}

impl AsyncWrite for GatheredWrites {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut writer = self.0.lock();
        if writer.unsent.len() + bytes.len() >= PIECE_BYTES as usize {
            ready!(writer.poll_flush(cx))?;
        }
        if bytes.len() >= PIECE_BYTES as usize {
            return Pin::new(&mut writer.socket).poll_write(cx, bytes);
        }
        writer.unsent.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut writer = self.0.lock();
        ready!(writer.poll_flush(cx))?;
        Pin::new(&mut writer.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use hyper::client::conn::http2::handshake;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_ends_but_not_while_an_answer_is_sent() {
        let (near, far) = tokio::io::duplex(1 << 16);
        let answer = |_| async {
            let late = async {
                tokio::time::sleep(41 * HEADERS_TIMEOUT / 2).await;
                Ok::<_, Infallible>("late")
            };
            Ok(Response::new(Body::from_stream(futures::stream::once(late))))
        };
        let ask = async {
            let (mut client, connection) =
                handshake(TokioExecutor::new(), TokioIo::new(near)).await.unwrap();
            tokio::spawn(connection);
            for _ in 0..2 {
                let request = Request::get("http://localhost/").body(Body::empty()).unwrap();
                let response = client.send_request(request).await.unwrap();
                assert_eq!(response.collect().await.unwrap().to_bytes(), "late");
            }
            client
        };
        let stop = CancellationToken::new();
        let served =
            tokio::time::timeout(44 * HEADERS_TIMEOUT, serve(Box::new(far), &stop, answer));
        assert!(tokio::join!(served, ask).0.is_ok());
    }
}

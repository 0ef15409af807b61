//! The status port, with probes and metrics for anybody, and the 503 of a node that starts.
//!
//! Neither needs the database, so both answer before it is open.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use axum::routing::get;
use futures::StreamExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use model::sqlstate::CANNOT_CONNECT_NOW;
use query::Metric;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

use crate::failure::Failure;
use crate::metrics::HttpMetrics;
use crate::sockets::{Admission, NewestTls, accept};

/// Connections at once.
const CONNECTIONS_MAX: usize = 256;
/// How long a connection may last. Each serves one request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The most bytes of the headers of a request.
const HEADERS_BYTES_MAX: usize = 32 << 10;
/// How long the body of a refused request is read, because many clients read no answer before they
/// have sent it.
const BODY_TIMEOUT: Duration = Duration::from_millis(200);

/// Serves the status port until the future is dropped. `unready` returns why the node is not
/// ready, if it is not.
pub async fn serve_status<F>(
    listener: TcpListener,
    front_end: HttpMetrics,
    unready: impl Fn() -> Option<String> + Clone + Send + Sync + 'static,
    measure: impl Fn() -> F + Send + Sync + 'static,
) where
    F: Future<Output = Vec<Metric>> + Send + 'static,
{
    let ready = move || {
        std::future::ready(match unready() {
            None => (StatusCode::OK, "ready\n".to_owned()),
            Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, reason + "\n"),
        })
    };
    let measure = Arc::new(measure);
    let metrics = move |headers: HeaderMap| {
        let (measured, front_end) = (measure(), front_end.clone());
        async move { front_end.answer(measured.await, &headers) }
    };
    let routes = Router::new()
        .route("/health/live", get(|| async { "live\n" }))
        .route("/health/ready", get(ready))
        .route("/metrics", get(metrics));
    serve(listener, routes, None).await;
}

/// Answers every request with 503, until the future is dropped.
pub async fn refuse_while_starting(listener: TcpListener, tls: Option<NewestTls>) {
    let refuse = |request: Request| async {
        let body = request.into_body().into_data_stream();
        let read = body.take_while(|piece| std::future::ready(piece.is_ok())).count();
        if tokio::time::timeout(BODY_TIMEOUT, read).await.is_err() {
            tracing::debug!("a request is refused before its body has arrived");
        }
        let message = "the database system is starting up";
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, CANNOT_CONNECT_NOW, message).into_response()
    };
    serve(listener, Router::new().fallback(refuse), tls).await;
}

async fn serve(listener: TcpListener, routes: Router, tls: Option<NewestTls>) {
    let admission =
        Admission { connections_max: CONNECTIONS_MAX, wait_max: CONNECTION_TIMEOUT, runtime: None };
    accept(listener, admission, &CancellationToken::new(), |tcp, peer, slot| {
        let busy = slot.mark_busy();
        let (routes, tls) = (routes.clone(), tls.clone());
        let served = async move {
            let Some(tls) = tls else { return answer_once(tcp, peer, routes).await };
            if let Ok(stream) = tls().accept(tcp).await {
                answer_once(stream, peer, routes).await;
            }
        };
        async move {
            let _busy = busy;
            if tokio::time::timeout(CONNECTION_TIMEOUT, Box::pin(served)).await.is_err() {
                tracing::debug!(%peer, "a connection took too long");
            }
        }
    })
    .await;
}

/// Answers one request. A connection that stayed open would get 503 after the start, too.
async fn answer_once<S>(stream: S, peer: SocketAddr, routes: Router)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let service = service_fn(move |request: hyper::Request<Incoming>| {
        routes.clone().oneshot(request.map(Body::new))
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .keep_alive(false)
        .max_buf_size(HEADERS_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(error) = served.await {
        tracing::debug!(%peer, %error, "a connection ended early");
    }
}

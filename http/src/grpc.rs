//! gRPC calls as ordinary routes: messages behind a prefix of five bytes, and a status in trailers.
//!
//! Invariant: a message is read only after the login, and has the limits and the budget of a body.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use axum::extract::{FromRequest, Request};
use axum::http::header::{CONTENT_TYPE, USER_AGENT};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use model::sqlstate;
use prost::Message;
use query::Session;
use tonic::{Code, Status};

use crate::body::{BodyReservation, Pace, check_size, discard, unpacked};
use crate::call::{Shared, enter};
use crate::failure::Failure;
use crate::pack::Uncompressed;
use crate::route::Route;

const MEDIA_TYPE: &str = "application/grpc";
const PREFIX_BYTES: usize = 5;
/// How long a client may pause between two messages, for example to compute the next rows.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// How long an error waits for the end of its request.
const ERROR_DELAY_MAX: Duration = Duration::from_secs(10);
/// A longer error is cut. Percent-encoded it may triple, and clients refuse headers above 8 KiB.
const ERROR_BYTES_MAX: usize = 1_500;

/// The bytes of an answer's messages, with their prefixes, in pieces of any size.
pub(crate) type Pieces = BoxStream<'static, Result<Bytes, Failure>>;

/// A call of a user who has logged in. Its messages are not read yet.
pub(crate) struct GrpcCall {
    pub(crate) shared: Arc<Shared>,
    pub(crate) session: Arc<Session>,
    pub(crate) head: Parts,
    /// Whether an error waits for the end of the request.
    pub(crate) delays_error: bool,
    /// `None` after the end.
    chunks: Option<BodyDataStream>,
    unread: Bytes,
    /// The last message's share of the budget.
    held: Option<BodyReservation>,
    uncounted_bytes: usize,
    has_message: bool,
}

impl FromRequest<Arc<Shared>> for GrpcCall {
    type Rejection = Failure;

    async fn from_request(request: Request, shared: &Arc<Shared>) -> Result<Self, Failure> {
        let (head, body) = request.into_parts();
        let media_type = head.headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
        let entered = match media_type.and_then(|name| name.strip_prefix(MEDIA_TYPE.as_bytes())) {
            Some(b"" | b"+proto") => enter(&head, shared).await,
            _ => Err(Failure::bad_request(format!("the Content-Type must be {MEDIA_TYPE}"))),
        };
        let (chunks, delays_error) = (body.into_data_stream(), may_lose_early_error(&head));
        let session = match entered {
            Ok((_, _, session)) => session,
            Err(failure) => {
                skip_rest(chunks, delays_error).await;
                return Err(failure);
            }
        };
        Ok(Self {
            shared: Arc::clone(shared),
            session,
            head,
            delays_error,
            chunks: Some(chunks),
            unread: Bytes::new(),
            held: None,
            uncounted_bytes: 0,
            has_message: false,
        })
    }
}

impl Drop for GrpcCall {
    fn drop(&mut self) {
        if let Some(chunks) = self.chunks.take() {
            discard(chunks);
        }
    }
}

impl GrpcCall {
    /// Reads, counts and decodes a message that must come.
    pub(crate) async fn request<T: Message + Default>(&mut self) -> Result<T, Failure> {
        decode(self.next().await?.ok_or_else(no_message)?)
    }

    /// Reads and counts the next message.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        let message = self.next_uncounted().await?;
        self.count().await.map(|()| message)
    }

    /// Counts what was read for the session's database, and against the tenant's rates.
    pub(crate) async fn count(&mut self) -> Result<(), Failure> {
        let bytes = std::mem::take(&mut self.uncounted_bytes);
        let Some(route) = self.head.extensions.get::<Route>().filter(|_| bytes > 0) else {
            return Ok(());
        };
        self.shared.metrics.bytes_in(route.path, bytes);
        route.asked(&self.session, bytes).await
    }

    /// Reads and unpacks the next message, and gives back the budget of the one before.
    pub(crate) async fn next_uncounted(&mut self) -> Result<Option<Bytes>, Failure> {
        self.held = None;
        let mut pace = if self.has_message { Pace::after(PAUSE_MAX) } else { Pace::begin() };
        if !self.fill(&mut pace).await? {
            return Ok(None);
        }
        let (mut pace, mut held) = (Pace::begin(), self.shared.bodies.reservation());
        let prefix = self.take(PREFIX_BYTES, &mut pace, &mut held).await?;
        let size = u32::from_be_bytes([prefix[1], prefix[2], prefix[3], prefix[4]]) as usize;
        check_size(size)?;
        let packed = self.take(size, &mut pace, &mut held).await?;
        self.uncounted_bytes += PREFIX_BYTES + size;
        let coding = match (prefix[0], self.head.headers.get("grpc-encoding")) {
            (0, _) => None,
            (1, Some(coding)) => Some(coding),
            _ => return Err(Failure::bad_request("a compressed message needs grpc-encoding")),
        };
        let (message, held) = unpacked(coding, packed, held).await?;
        (self.held, self.has_message) = (Some(held), true);
        Ok(Some(message))
    }

    /// Ends a call that has failed, and returns when its client is ready for the error.
    pub(crate) async fn fail(mut self) {
        self.session.fail_transaction().await;
        self.held = None;
        if let Some(chunks) = self.chunks.take() {
            skip_rest(chunks, self.delays_error).await;
        }
    }

    /// Waits for unread bytes. Returns false at the end of the request.
    async fn fill(&mut self, pace: &mut Pace) -> Result<bool, Failure> {
        while self.unread.is_empty() {
            let Some(chunks) = &mut self.chunks else { return Ok(false) };
            match pace.next_chunk(chunks).await? {
                Some(chunk) => self.unread = chunk,
                None => self.chunks = None,
            }
        }
        Ok(true)
    }

    async fn take(
        &mut self,
        size: usize,
        pace: &mut Pace,
        held: &mut BodyReservation,
    ) -> Result<Bytes, Failure> {
        // Pages take memory only when they are written.
        let mut bytes = Vec::with_capacity(size);
        while bytes.len() < size {
            if !self.fill(pace).await? {
                return Err(Failure::bad_request("the call ends within a message"));
            }
            let piece = self.unread.split_to(self.unread.len().min(size - bytes.len()));
            held.grow_to(bytes.len() + piece.len())?;
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes.into())
    }
}

/// Arrow's client in Go, and so ADBC, reports a bare EOF for an error that arrives before it has sent a dictionary.
fn may_lose_early_error(head: &Parts) -> bool {
    let agent = head.headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok());
    head.uri.path().ends_with("/DoPut") && agent.is_some_and(|agent| agent.contains("grpc-go"))
}

/// Drops the rest of a refused request.
async fn skip_rest(mut chunks: BodyDataStream, waits: bool) {
    if waits {
        let end = async { while let Some(Ok(_)) = chunks.next().await {} };
        if tokio::time::timeout(ERROR_DELAY_MAX, end).await.is_ok() {
            return;
        }
    }
    discard(chunks);
}

pub(crate) fn no_message() -> Failure {
    Failure::bad_request("the call has no message")
}

pub(crate) fn decode<T: Message + Default>(bytes: Bytes) -> Result<T, Failure> {
    T::decode(bytes).map_err(|error| Failure::bad_request(error.to_string()))
}

/// Returns the prefix of an uncompressed message.
pub(crate) fn prefix(size: usize) -> Vec<u8> {
    [&[0], (size as u32).to_be_bytes().as_slice()].concat()
}

/// Returns a message behind its prefix.
pub(crate) fn framed(message: &impl Message) -> Bytes {
    [prefix(message.encoded_len()), message.encode_to_vec()].concat().into()
}

/// Answers with messages that are all known.
pub(crate) fn reply(messages: &[impl Message]) -> Response {
    respond(stream::iter(messages.iter().map(framed).map(Ok).collect::<Vec<_>>()).boxed())
}

/// Answers with messages as they come. The first failure ends them, and becomes the status.
pub(crate) fn respond(pieces: Pieces) -> Response {
    let frames = stream::unfold(Some(pieces), |pieces| async move {
        let mut pieces = pieces?;
        let status = match pieces.next().await {
            Some(Ok(bytes)) => return Some((Frame::data(bytes), Some(pieces))),
            Some(Err(failure)) => status_of(&failure),
            None => Status::ok(""),
        };
        Some((Frame::trailers(headers_of(&status)), None))
    });
    response(Body::new(StreamBody::new(frames.map(Ok::<_, Infallible>))))
}

/// Answers with a status alone.
pub(crate) fn refuse(failure: &Failure) -> Response {
    let mut response = response(Body::empty());
    response.headers_mut().extend(headers_of(&status_of(failure)));
    response
}

/// Returns gRPC's code of a failure, and its message with the SQLSTATE.
pub(crate) fn status_of(failure: &Failure) -> Status {
    let message = failure.message();
    let code = match (failure.sqlstate(), failure.status()) {
        (sqlstate::FEATURE_NOT_SUPPORTED, _) => Code::Unimplemented,
        (_, StatusCode::SERVICE_UNAVAILABLE) => Code::Unavailable,
        (sqlstate::QUERY_CANCELED, _) if failure.is_canceled() => Code::Cancelled,
        (
            sqlstate::DUPLICATE_TABLE
            | sqlstate::DUPLICATE_SCHEMA
            | sqlstate::DUPLICATE_OBJECT
            | sqlstate::UNIQUE_VIOLATION,
            _,
        ) => Code::AlreadyExists,
        (_, StatusCode::UNAUTHORIZED) => Code::Unauthenticated,
        (_, StatusCode::FORBIDDEN) => Code::PermissionDenied,
        (_, StatusCode::NOT_FOUND) => Code::NotFound,
        (_, StatusCode::REQUEST_TIMEOUT) => Code::DeadlineExceeded,
        (_, StatusCode::PAYLOAD_TOO_LARGE | StatusCode::TOO_MANY_REQUESTS) => {
            Code::ResourceExhausted
        }
        (_, StatusCode::INTERNAL_SERVER_ERROR) => Code::Internal,
        _ => Code::InvalidArgument,
    };
    let message = &message[..message.floor_char_boundary(ERROR_BYTES_MAX)];
    Status::new(code, format!("{message} (SQLSTATE {})", failure.sqlstate()))
}

fn headers_of(status: &Status) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if let Err(error) = status.add_header(&mut headers) {
        tracing::debug!(%error, "a status is sent without its message");
    }
    headers
}

fn response(body: Body) -> Response {
    let (mut response, text) = (Response::new(body), HeaderValue::from_static);
    response.headers_mut().insert(CONTENT_TYPE, text(MEDIA_TYPE));
    response
        .headers_mut()
        .insert("grpc-accept-encoding", text("identity,deflate,gzip,zstd,snappy"));
    response.extensions_mut().insert(Uncompressed);
    response
}

//! A request as the routes take it: who asks, what it says beside its body, and its body.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{FromRequest, Query, Request};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_ENCODING;
use axum::http::request::Parts;
use bytes::Bytes;
use protocols::lines::Backslashes;
use query::{QueryRuntime, Session};

use crate::auth::{Authenticator, Parameters};
use crate::body::{Bodies, BodyReservation, discard, unpacked};
use crate::console::ConsoleConfig;
use crate::failure::{Dialect, Failure};
use crate::metrics::Metrics;
use crate::prometheus::metadata::Described;
use crate::route::{Purpose, Route};

/// What all requests share.
pub(crate) struct Shared {
    pub(crate) doorkeeper: Authenticator,
    pub(crate) database: Arc<QueryRuntime>,
    pub(crate) metrics: Metrics,
    pub(crate) flux: query::flux::ScriptThreads,
    pub(crate) bodies: Bodies,
    pub(crate) described: Described,
    pub(crate) backslashes: Backslashes,
    pub(crate) separate_types: bool,
    pub(crate) influxdb3_users: Vec<String>,
    /// Logs the first write that is not UTF-8.
    pub(crate) utf8_warning: std::sync::Once,
    pub(crate) console: ConsoleConfig,
}

/// Who a connection is with.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerAddr(pub(crate) SocketAddr);

/// A request of somebody who proved who they are, wholly read.
pub(crate) struct AuthenticatedRequest {
    pub(crate) shared: Arc<Shared>,
    pub(crate) session: Arc<Session>,
    pub(crate) peer: PeerAddr,
    pub(crate) parameters: Parameters,
    pub(crate) headers: HeaderMap,
    /// The body, unpacked.
    pub(crate) body: Bytes,
    /// The body's share of the budget.
    _held: BodyReservation,
}

impl FromRequest<Arc<Shared>> for AuthenticatedRequest {
    type Rejection = Failure;

    /// Lets nobody in before the body is read, so that strangers fill no memory.
    async fn from_request(request: Request, shared: &Arc<Shared>) -> Result<Self, Failure> {
        let (head, body) = request.into_parts();
        let (peer, parameters, session) = match enter(&head, shared).await {
            Ok(entered) => entered,
            Err(failure) => {
                discard(body.into_data_stream());
                return Err(failure);
            }
        };
        let (packed, held) = shared.bodies.read(body).await?;
        if let Some(route) = head.extensions.get::<Route>() {
            shared.metrics.bytes_in(route.path, packed.len());
            route.asked(&session, packed.len()).await?;
        }
        let (body, held) = unpacked(head.headers.get(CONTENT_ENCODING), packed, held).await?;
        let (shared, headers) = (Arc::clone(shared), head.headers);
        Ok(Self { shared, session, peer, parameters, headers, body, _held: held })
    }
}

/// Reads the head of a request, and opens a session for its user.
pub(crate) async fn enter(
    head: &Parts,
    shared: &Shared,
) -> Result<(PeerAddr, Parameters, Arc<Session>), Failure> {
    let peer = head.extensions.get::<PeerAddr>().copied();
    let peer = peer.ok_or_else(|| Failure::bad_request("a request from nowhere"))?;
    let Query(mut parameters) = Query::<Parameters>::try_from_uri(&head.uri)
        .map_err(|error| Failure::bad_request(error.body_text()))?;
    // Chronograf sends `db=` with statements that need no database.
    parameters.db.take_if(|db| db.is_empty() && head.uri.path() == crate::influxql::PATH);
    let route = head.extensions.get::<Route>();
    let reads_headers = route.is_some_and(|route| route.dialect.has_parameters_in_headers());
    if reads_headers {
        parameters.complete(|name| header_text(&head.headers, name));
    }
    // Probes and scrapes are answered at once, also by a node that is cut off.
    let is_watch = route.is_none_or(|route| route.purpose == Purpose::Watch);
    let is_confirmed = is_watch || shared.database.meta().confirm().await;
    let session = shared.doorkeeper.enter(head, &parameters, peer.0).await?;
    match route.filter(|_| !is_watch) {
        None => confirm_watch(&session).await?,
        Some(route) if !is_confirmed => confirm_request(route, &session).await?,
        Some(_) => {}
    }
    if reads_headers && let Some(zone) = header_text(&head.headers, "timezone") {
        session.set("timezone", Some(&query::iso_zone_setting(&zone)))?;
    }
    Ok((peer, parameters, session))
}

/// Lets only an administrator watch a node that has lost its lease on the catalog.
async fn confirm_watch(session: &Session) -> Result<(), Failure> {
    let catalog = session.database().catalog();
    if !catalog.user(session.user_name()).is_some_and(|user| user.admin) {
        session.confirm_login().await?;
    }
    Ok(())
}

/// Decides on a request to a node that has lost its lease on the catalog.
async fn confirm_request(route: &Route, session: &Session) -> Result<(), Failure> {
    let confirmed = match (route.path, route.purpose) {
        ("/api/v2/delete" | "/api/v1/changes", _) => session.confirm_catalog().await,
        (_, Purpose::Write) => session.confirm_write().await,
        // Each of their statements is checked.
        ("/api/v1/sql" | "/api/v1/script", _) => session.confirm_login().await,
        _ if matches!(route.dialect, Dialect::Flight) => session.confirm_login().await,
        _ => session.confirm_catalog().await,
    };
    Ok(confirmed?)
}

/// Returns the value of a header, unless it is empty.
pub(crate) fn header_text(headers: &HeaderMap, name: &str) -> Option<String> {
    let value = headers.get(name).filter(|value| !value.is_empty())?;
    Some(String::from_utf8_lossy(value.as_bytes()).into_owned())
}

impl AuthenticatedRequest {
    /// Returns the body as text, without a byte-order mark.
    ///
    /// # Errors
    /// 400 where it is not UTF-8.
    pub(crate) fn text(&self) -> Result<&str, Failure> {
        let text = std::str::from_utf8(&self.body).map_err(|_| {
            let is_utf16 = matches!(self.body[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
            Failure::bad_request(if is_utf16 {
                "the body is UTF-16: send UTF-8"
            } else {
                "the body is not UTF-8"
            })
        })?;
        Ok(text.strip_prefix('\u{feff}').unwrap_or(text))
    }
}

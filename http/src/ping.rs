//! Answers to whoever asks whether the server is there, each as its clients expect it.

use std::sync::Arc;

use axum::extract::{FromRequestParts, RawQuery};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use serde_json::json;

use crate::VERSION;
use crate::call::{PeerAddr, Shared};
use crate::failure::Failure;
use crate::form::json_response;

/// Somebody who need not say who they are; no page of another site on this machine.
pub(crate) struct Anybody;

impl FromRequestParts<Arc<Shared>> for Anybody {
    type Rejection = Failure;

    async fn from_request_parts(head: &mut Parts, shared: &Arc<Shared>) -> Result<Self, Failure> {
        let peer = head.extensions.get::<PeerAddr>();
        if peer.is_some_and(|peer| peer.0.ip().is_loopback()) {
            shared.doorkeeper.own_names.refuse_strangers(&head.headers)?;
        }
        Ok(Self)
    }
}

/// What `/` answers to a client that is not sent to the console.
pub(crate) const INDEX: &str = concat!(
    "CnosDB ",
    env!("CARGO_PKG_VERSION"),
    ", a time-series SQL database that speaks PostgreSQL.

This is its HTTP port. For SQL, connect cnosdb-cli, psql or a driver to its PostgreSQL port (5432 by default).

GET  /console/       the web console
POST /api/v1/sql     run SQL
POST /api/v1/write   write line protocol
POST /v1/metrics     OpenTelemetry; also /v1/logs and /v1/traces
GET  /query          InfluxQL
POST /api/v2/query   Flux
GET  /api/v1/query   PromQL
GET  /health         health check
GET  /metrics        metrics for Prometheus

docs/reference/http.md in the manual describes all routes.
"
);

pub(crate) async fn ours(_: Anybody) -> Response {
    json_response(&json!({ "status": "healthy", "version": env!("CARGO_PKG_VERSION") }))
}

/// Answers 204, or 200 with `verbose`: some load balancers accept nothing else.
pub(crate) async fn influxdb(_: Anybody, RawQuery(parameters): RawQuery) -> Response {
    let parameters = parameters.unwrap_or_default();
    match parameters.split('&').find_map(|pair| pair.strip_prefix("verbose=")) {
        None | Some("" | "0" | "false") => StatusCode::NO_CONTENT.into_response(),
        Some(_) => json_response(&json!({ "version": VERSION })),
    }
}

pub(crate) async fn health(_: Anybody) -> Response {
    json_response(&json!({
        "name": "cnosdb",
        "status": "pass",
        "message": "ready for queries and writes",
        "checks": [],
        "version": VERSION,
    }))
}

pub(crate) async fn ready(_: Anybody) -> Response {
    json_response(&json!({ "status": "ready" }))
}

pub(crate) async fn opentsdb(_: Anybody) -> Response {
    json_response(&json!({ "version": VERSION }))
}

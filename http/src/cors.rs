//! Answers OPTIONS, and lets web pages of the configured origins read answers (CORS).
//! It lets nobody in: pages of other sites still need a password, as `origin` says.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;

/// Returns whether `http.cors_origins` has an origin.
pub(crate) fn is_listed(origins: &[String], origin: &HeaderValue) -> bool {
    origins.iter().any(|listed| {
        listed == "*"
            || listed.trim_end_matches('/').as_bytes().eq_ignore_ascii_case(origin.as_bytes())
    })
}

pub(crate) async fn allow(
    State(origins): State<Arc<[String]>>,
    request: Request,
    next: Next,
) -> Response {
    let origin =
        request.headers().get(header::ORIGIN).filter(|one| is_listed(&origins, one)).cloned();
    let wanted_headers = request.headers().get(header::ACCESS_CONTROL_REQUEST_HEADERS).cloned();
    let is_options = request.method() == Method::OPTIONS;
    let mut response = next.run(request).await;
    // The router's refusal names the methods of the route, which is what OPTIONS asks for.
    if is_options && response.status() == StatusCode::METHOD_NOT_ALLOWED {
        *response.status_mut() = StatusCode::NO_CONTENT;
    }
    let (headers, text) = (response.headers_mut(), HeaderValue::from_static);
    if !origins.is_empty() {
        headers.append(header::VARY, text("origin"));
    }
    if let Some(origin) = origin {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, text("*"));
        headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, text("GET, HEAD, POST"));
        headers.extend(wanted_headers.map(|names| (header::ACCESS_CONTROL_ALLOW_HEADERS, names)));
    }
    response
}

//! The API of InfluxDB 2, beside its writes: Flux in and annotated CSV out, deletes, and `buckets`.
//!
//! The status waits for the first piece of an answer, so most errors have one of their own.

pub(crate) mod buckets;
mod request;

use axum::body::Body;
use axum::extract::Query;
use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use query::flux::{PUSHDOWN, TimeRange};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::call::AuthenticatedRequest;
use crate::failure::Failure;
use crate::pack::InLargePieces;

/// The largest body of JSON. It has room for the longest script, escaped.
const JSON_BYTES_MAX: usize = 4 << 20;

#[derive(Deserialize)]
struct QueryOptions {
    pushdown: Option<String>,
    timeout: Option<String>,
    #[serde(default)]
    read_only: bool,
}

#[derive(Deserialize)]
struct DeleteOptions {
    bucket: Option<String>,
    #[serde(rename = "bucketID")]
    bucket_id: Option<String>,
}

/// A misspelt `predicate` must not pass for none, which deletes all.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Deletion {
    start: String,
    stop: String,
    predicate: Option<String>,
}

pub(crate) async fn query(uri: Uri, call: AuthenticatedRequest) -> Result<Response, Failure> {
    let QueryOptions { pushdown, timeout, read_only } = url_parameters(&uri)?;
    if !matches!(pushdown.as_deref(), None | Some("on" | "off")) {
        return Err(Failure::bad_request("pushdown must be on or off"));
    }
    for (setting, value) in [(PUSHDOWN, pushdown), ("statement_timeout", timeout)] {
        if value.is_some() {
            call.session.set(setting, value.as_deref())?;
        }
    }
    if read_only {
        crate::read_only::enforce(&call.session)?;
    }
    let script = request::script(&call)?;
    let answer = call.shared.flux.run(&call.session, script).await?;
    let content_type = [(CONTENT_TYPE, "text/csv; charset=utf-8")];
    let Some(rest) = answer.rest else { return Ok((content_type, answer.first).into_response()) };
    let pieces = stream::iter([answer.first]).chain(rest).map(Ok::<_, query::Error>);
    let mut response = (content_type, Body::from_stream(pieces)).into_response();
    response.extensions_mut().insert(InLargePieces);
    Ok(response)
}

pub(crate) async fn delete(uri: Uri, call: AuthenticatedRequest) -> Result<StatusCode, Failure> {
    let Deletion { start, stop, predicate } = json_body(&call)?;
    let times = TimeRange { min: time("start", &start)?, max: time("stop", &stop)? };
    if times.min > times.max {
        return Err(Failure::bad_request("start must not be after stop"));
    }
    let bucket = match url_parameters(&uri)? {
        DeleteOptions { bucket_id: Some(id), .. } if !id.is_empty() => {
            query::flux::buckets::with_id(&call.session, &id).await?.name
        }
        DeleteOptions { bucket: Some(name), .. } => name,
        _ => return Err(Failure::bad_request("the parameter bucket or bucketID is missing")),
    };
    query::flux::delete::delete(&call.session, &bucket, times, &predicate.unwrap_or_default())
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

fn url_parameters<T: DeserializeOwned>(uri: &Uri) -> Result<T, Failure> {
    let read = Query::try_from_uri(uri).map_err(|error| Failure::bad_request(error.body_text()))?;
    Ok(read.0)
}

fn json_body<T: DeserializeOwned>(call: &AuthenticatedRequest) -> Result<T, Failure> {
    if call.body.len() > JSON_BYTES_MAX {
        return Err(Failure::bad_request(format!("the body has more than {JSON_BYTES_MAX} bytes")));
    }
    serde_json::from_str(call.text()?)
        .map_err(|error| Failure::bad_request(format!("failed to decode request body: {error}")))
}

/// A time beyond those that can be stored stands for the first or the last one.
fn time(name: &str, text: &str) -> Result<i64, Failure> {
    let time = chrono::DateTime::parse_from_rfc3339(text).map_err(|_| {
        Failure::bad_request(format!("{name} must be a time such as 2026-01-31T12:00:00Z"))
    })?;
    Ok(time.timestamp_nanos_opt().unwrap_or(if time.timestamp() < 0 { i64::MIN } else { i64::MAX }))
}

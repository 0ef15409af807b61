//! Errors as HTTP gives them: a status by kind, and JSON with SQLSTATE and message.

use axum::http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use model::{Reason, sqlstate};
use query::Error;
use serde_json::json;

use crate::form::json_response;
use crate::grpc;
use crate::otlp::answer::{status_in_json, status_in_protobuf};

/// The most bytes of a message that a header repeats.
const HEADER_BYTES_MAX: usize = 1_024;

/// Whose clients a route serves: they decide by status and body whether to send rows again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    Own,
    Influx1,
    Influx2,
    /// The write route of InfluxDB 3.
    Influx3,
    /// The routes of InfluxDB 2 and 3 that take no rows.
    Flux,
    OpenTsdb,
    /// Remote write.
    Prometheus,
    /// Prometheus' API for queries.
    PromQl,
    /// OTLP over HTTP, in protobuf.
    Otlp,
    OtlpJson,
    OtlpGrpc,
    Flight,
    /// The REST catalog.
    Iceberg,
}

/// What a route failed with.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    status: StatusCode,
    sqlstate: &'static str,
    reason: Reason,
    message: String,
    lines: Vec<serde_json::Value>,
    /// InfluxDB's words for what is wrong with some of the lines.
    influx_cause: Option<&'static str>,
}

impl Failure {
    pub(crate) fn new(
        status: StatusCode,
        sqlstate: &'static str,
        message: impl Into<String>,
    ) -> Self {
        let (reason, message) = (Reason::Other, message.into());
        Self { status, sqlstate, reason, message, lines: Vec::new(), influx_cause: None }
    }

    /// Adds what was wrong line by line.
    pub(crate) fn with_lines(mut self, lines: Vec<serde_json::Value>) -> Self {
        self.lines = lines;
        self
    }

    /// Adds the words by which InfluxDB's Java client knows that repeating a write does not help.
    pub(crate) fn with_influx_cause(self, influx_cause: Option<&'static str>) -> Self {
        Self { influx_cause, ..self }
    }

    pub(crate) fn with_hint(self, hint: &str) -> Self {
        Self { message: format!("{} ({hint})", self.message), ..self }
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.status
    }

    pub(crate) fn sqlstate(&self) -> &'static str {
        self.sqlstate
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    /// Returns whether who asks may not do it.
    pub(crate) fn is_denied(&self) -> bool {
        self.sqlstate == sqlstate::INSUFFICIENT_PRIVILEGE
    }

    pub(crate) fn is_missing_table(&self) -> bool {
        self.sqlstate == sqlstate::UNDEFINED_TABLE
    }

    /// Says why rows were refused: 400 for invalid rows. That includes series over the quota, which are not worth
    /// sending again, unlike rows over a rate.
    pub(crate) fn of_rows(error: &Error) -> Self {
        let failure = Self::from(error.clone());
        if failure.is_temporary() || error.is_of_rows() {
            Self { status: StatusCode::BAD_REQUEST, ..failure }
        } else {
            failure
        }
    }

    fn is_temporary(&self) -> bool {
        matches!(self.status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE)
    }

    /// Returns whether a user has stopped the statement.
    pub(crate) fn is_canceled(&self) -> bool {
        self.reason == Reason::Canceled
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "08P01", message)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        // Agents drop rows that get a 4xx. During a switch they must keep them for the next primary.
        let is_no_primary = error.reason == Reason::ReadOnlyCluster;
        let status =
            if is_no_primary { StatusCode::SERVICE_UNAVAILABLE } else { status_of(error.sqlstate) };
        let message = match error.hint {
            Some(hint) => format!("{} ({hint})", error.message),
            None => error.message,
        };
        Self { reason: error.reason, ..Self::new(status, error.sqlstate, message) }
    }
}

/// Returns the status that goes with PostgreSQL's code.
fn status_of(sqlstate: &str) -> StatusCode {
    match sqlstate {
        sqlstate::INSUFFICIENT_PRIVILEGE => StatusCode::FORBIDDEN,
        sqlstate::INVALID_CATALOG_NAME
        | sqlstate::INVALID_SCHEMA_NAME
        | sqlstate::UNDEFINED_TABLE
        | sqlstate::UNDEFINED_OBJECT => StatusCode::NOT_FOUND,
        sqlstate::QUERY_CANCELED => StatusCode::REQUEST_TIMEOUT,
        sqlstate::SYNTAX_ERROR | sqlstate::PROTOCOL_VIOLATION => StatusCode::BAD_REQUEST,
        // The same request may succeed later: clients keep their rows and send them again.
        sqlstate::OUT_OF_MEMORY
        | sqlstate::DISK_FULL
        | sqlstate::TOO_MANY_CONNECTIONS
        | sqlstate::CANNOT_CONNECT_NOW
        | sqlstate::LOCK_NOT_AVAILABLE
        | sqlstate::OBJECT_IN_USE
        | sqlstate::IO_ERROR => StatusCode::SERVICE_UNAVAILABLE,
        code if code.starts_with("40") => StatusCode::SERVICE_UNAVAILABLE,
        sqlstate::CONFIGURATION_LIMIT_EXCEEDED => StatusCode::TOO_MANY_REQUESTS,
        sqlstate::PROGRAM_LIMIT_EXCEEDED | sqlstate::STATEMENT_TOO_COMPLEX => {
            StatusCode::PAYLOAD_TOO_LARGE
        }
        code if code.starts_with("28") => StatusCode::UNAUTHORIZED,
        code if code.starts_with("XX") => StatusCode::INTERNAL_SERVER_ERROR,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    }
}

impl IntoResponse for Failure {
    /// Keeps the failure in the response, for [`Dialect::translate`].
    fn into_response(self) -> Response {
        let mut response = self.response(&self.body());
        response.extensions_mut().insert(self);
        response
    }
}

impl Failure {
    fn body(&self) -> serde_json::Value {
        // "error" is where InfluxDB's clients look.
        let mut body = json!({
            "code": self.status.as_u16(),
            "sqlstate": self.sqlstate,
            "message": self.message,
            "error": self.message,
        });
        if !self.lines.is_empty() {
            body["lines"] = self.lines.clone().into();
        }
        body
    }

    fn response(&self, body: &serde_json::Value) -> Response {
        self.with_status(json_response(body))
    }

    fn with_status(&self, body: Response) -> Response {
        let mut response = (self.status, body).into_response();
        let headers = response.headers_mut();
        if self.status == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static("Basic realm=\"cnosdb\", charset=\"UTF-8\"");
            headers.insert(WWW_AUTHENTICATE, challenge);
        }
        if self.is_temporary() {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

impl Dialect {
    pub(crate) fn is_grpc(self) -> bool {
        matches!(self, Self::OtlpGrpc | Self::Flight)
    }

    /// Returns whether headers stand for parameters, because its clients take no URL with a query.
    pub(crate) fn has_parameters_in_headers(self) -> bool {
        self.is_grpc() || matches!(self, Self::Otlp | Self::OtlpJson)
    }

    /// Gives a response the form that the clients of the dialect expect.
    pub(crate) fn translate(self, mut response: Response) -> Response {
        let mut response = match (self, response.extensions_mut().remove::<Failure>()) {
            (Self::Prometheus, Some(failure)) if failure.status == StatusCode::REQUEST_TIMEOUT => {
                // Prometheus drops its samples after 408.
                let failure = Failure { status: StatusCode::SERVICE_UNAVAILABLE, ..failure };
                failure.response(&failure.body())
            }
            (Self::Own | Self::Prometheus, _) | (_, None) => response,
            (Self::Influx1 | Self::Influx2 | Self::Influx3, Some(failure)) => {
                self.influx_failure(failure)
            }
            (Self::Flux, Some(failure)) => flux_failure(failure),
            (Self::PromQl, Some(failure)) => promql_failure(failure),
            (Self::Iceberg, Some(failure)) => iceberg_failure(&failure),
            (Self::Flight, Some(failure)) => grpc::refuse(&failure),
            (Self::Otlp | Self::OtlpJson | Self::OtlpGrpc, Some(failure)) => {
                self.otlp_failure(failure)
            }
            (Self::OpenTsdb, Some(failure)) => {
                let mut body = failure.body();
                body["error"] =
                    json!({ "code": failure.status.as_u16(), "message": failure.message });
                failure.response(&body)
            }
        };
        if matches!(self, Self::Influx1 | Self::Influx2 | Self::Influx3 | Self::Flux) {
            response
                .headers_mut()
                .insert("x-influxdb-version", HeaderValue::from_static(crate::VERSION));
        }
        response
    }

    fn otlp_failure(self, mut failure: Failure) -> Response {
        // Senders drop their data after 408, and over gRPC also after RESOURCE_EXHAUSTED.
        if matches!((self, failure.status.as_u16()), (_, 408) | (Self::OtlpGrpc, 429)) {
            failure.status = StatusCode::SERVICE_UNAVAILABLE;
        }
        match self {
            Self::OtlpGrpc => grpc::refuse(&failure),
            Self::OtlpJson => failure.with_status(status_in_json(&failure)),
            _ => failure.with_status(status_in_protobuf(&failure)),
        }
    }

    fn influx_failure(self, mut failure: Failure) -> Response {
        // Telegraf creates a database after these very words.
        if failure.sqlstate == sqlstate::INVALID_SCHEMA_NAME {
            failure.message = format!("database not found: {}", failure.message);
        }
        if let (Self::Influx1, Some(cause)) = (self, failure.influx_cause) {
            failure.message = format!("{} ({cause})", failure.message);
        }
        // Telegraf drops its rows after 408, and with InfluxDB 1 also after 429.
        if matches!((self, failure.status.as_u16()), (_, 408) | (Self::Influx1, 429)) {
            failure.status = StatusCode::SERVICE_UNAVAILABLE;
        }
        // The clients of InfluxDB 3 read the refused lines only after these very words.
        if self == Self::Influx3 && !failure.lines.is_empty() {
            let cause = failure.message.strip_prefix("partial write: ").unwrap_or(&failure.message);
            failure.message = format!("partial write of line protocol occurred: {cause}");
        }
        let mut body = failure.body();
        if self != Self::Influx1 {
            body["code"] = influx2_code(failure.status).into();
        }
        if self != Self::Influx1 && !failure.lines.is_empty() {
            let line = |one: &serde_json::Value| json!({ "line_number": one["line"], "error_message": one["reason"] });
            body["data"] = failure.lines.iter().map(line).collect();
        }
        let mut response = failure.response(&body);
        add_influx_error(&mut response, &failure.message);
        response
    }
}

/// Repeats a message in the header where InfluxDB's clients look for it.
pub(crate) fn add_influx_error(response: &mut Response, message: &str) {
    let printable = |letter: char| if matches!(letter, ' '..='~') { letter } else { '?' };
    let message: String = message.chars().take(HEADER_BYTES_MAX).map(printable).collect();
    if let Ok(message) = HeaderValue::try_from(message) {
        response.headers_mut().insert("x-influxdb-error", message);
    }
}

/// A script that was stopped or is over a limit gets no status after which clients send it again.
fn flux_failure(mut failure: Failure) -> Response {
    if matches!(failure.sqlstate, sqlstate::OUT_OF_MEMORY | sqlstate::PROGRAM_LIMIT_EXCEEDED) {
        failure.status = StatusCode::UNPROCESSABLE_ENTITY;
    }
    let is_conflict = failure.sqlstate == sqlstate::DUPLICATE_SCHEMA;
    let mut body = failure.body();
    body["code"] = if is_conflict { "conflict" } else { influx2_code(failure.status) }.into();
    failure.response(&body)
}

fn iceberg_failure(failure: &Failure) -> Response {
    let kind = match failure.sqlstate {
        _ if failure.status == StatusCode::UNAUTHORIZED => "NotAuthorizedException",
        sqlstate::UNDEFINED_TABLE => "NoSuchTableException",
        sqlstate::INVALID_SCHEMA_NAME => "NoSuchNamespaceException",
        sqlstate::UNDEFINED_OBJECT => "NoSuchWarehouseException",
        sqlstate::INSUFFICIENT_PRIVILEGE => "ForbiddenException",
        _ => "RESTException",
    };
    let error =
        json!({ "message": failure.message, "type": kind, "code": failure.status.as_u16() });
    failure.response(&json!({ "error": error }))
}

fn promql_failure(mut failure: Failure) -> Response {
    let (status, error_type) = match failure.status.as_u16() {
        408 if failure.is_canceled() => (499, "canceled"),
        408 => (503, "timeout"),
        413 | 422 => (422, "execution"),
        404 => (404, "not_found"),
        500 => (500, "internal"),
        status @ (429 | 503) => (status, "unavailable"),
        status => (status, "bad_data"),
    };
    failure.status = StatusCode::from_u16(status).unwrap_or(failure.status);
    let Failure { message, sqlstate, .. } = &failure;
    let body = json!({ "status": "error", "errorType": error_type, "error": message, "sqlstate": sqlstate });
    failure.response(&body)
}

fn influx2_code(status: StatusCode) -> &'static str {
    match status.as_u16() {
        401 => "unauthorized",
        403 => "forbidden",
        404 => "not found",
        413 => "request too large",
        415 => "unsupported media type",
        422 => "unprocessable entity",
        429 => "too many requests",
        500 => "internal error",
        503 => "unavailable",
        _ => "invalid",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_has_a_status_after_which_agents_send_again() {
        let status = |dialect: Dialect| {
            let failure = Failure::new(StatusCode::REQUEST_TIMEOUT, "08006", "too slow");
            dialect.translate(failure.into_response()).status().as_u16()
        };
        let dialects = [Dialect::Own, Dialect::Influx1, Dialect::Influx2, Dialect::Prometheus];
        assert_eq!(dialects.map(status), [408, 503, 503, 503]);
    }
}

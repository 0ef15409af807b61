//! The answers of OTLP: what was rejected of a request, or a `google.rpc.Status`.

use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use prost::Message;
use query::Written;
use serde_json::json;

use super::Signal;
use crate::failure::Failure;
use crate::form::json_response;
use crate::grpc;

pub(super) const PROTOBUF: &str = "application/x-protobuf";
/// A longer reason is cut.
const REASON_BYTES_MAX: usize = 1_024;

/// `partial_success`, which has the same fields for all signals.
#[derive(Clone, Message)]
pub(super) struct Rejected {
    #[prost(int64, tag = "1")]
    count: i64,
    /// The first reason.
    #[prost(string, tag = "2")]
    reason: String,
}

#[derive(Message)]
struct ExportResponse {
    #[prost(message, optional, tag = "1")]
    partial_success: Option<Rejected>,
}

#[derive(Message)]
struct RpcStatus {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
}

impl Rejected {
    pub(super) fn add(&mut self, count: usize, reason: impl std::fmt::Display) {
        if self.count == 0 {
            self.reason = reason.to_string();
            self.reason.truncate(self.reason.floor_char_boundary(REASON_BYTES_MAX));
        }
        self.count += count as i64;
    }

    /// Returns the count of both, with the first reason.
    pub(super) fn and(self, later: Self) -> Self {
        let reason = if self.reason.is_empty() { later.reason } else { self.reason };
        Self { count: self.count + later.count, reason }
    }

    pub(super) fn in_json(self, signal: Signal) -> Response {
        let name = match signal {
            Signal::Metrics => "rejectedDataPoints",
            Signal::Logs => "rejectedLogRecords",
            Signal::Traces => "rejectedSpans",
        };
        json_response(&match self.into_message().partial_success {
            None => json!({}),
            Some(Self { count, reason }) => {
                json!({ "partialSuccess": { name: count.to_string(), "errorMessage": reason } })
            }
        })
    }

    pub(super) fn in_protobuf(self) -> Response {
        protobuf_response(&self.into_message())
    }

    pub(super) fn in_grpc(self) -> Response {
        grpc::reply(&[self.into_message()])
    }

    fn into_message(self) -> ExportResponse {
        ExportResponse { partial_success: (!self.reason.is_empty()).then_some(self) }
    }
}

/// Fails if nothing was stored for a reason that is not in the rows, such as a missing privilege.
pub(super) fn check_written(written: &Written) -> Result<(), Failure> {
    match written.refused.iter().find(|(_, error)| !error.is_of_rows()) {
        Some((_, error)) if written.kept == 0 => Err(error.clone().into()),
        _ => Ok(()),
    }
}

pub(crate) fn status_in_json(failure: &Failure) -> Response {
    let status = grpc::status_of(failure);
    json_response(&json!({ "code": status.code() as i32, "message": status.message() }))
}

pub(crate) fn status_in_protobuf(failure: &Failure) -> Response {
    let status = grpc::status_of(failure);
    protobuf_response(&RpcStatus { code: status.code() as i32, message: status.message().into() })
}

fn protobuf_response(message: &impl Message) -> Response {
    ([(CONTENT_TYPE, PROTOBUF)], message.encode_to_vec()).into_response()
}

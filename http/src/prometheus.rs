//! Prometheus' remote write and remote read, which are snappy around protocol buffers, and its API for queries.
//!
//! A metric is a table, its labels are tags, its samples the field `value`. A staleness marker, a NaN of certain bits, says
//! that a series has ended: it is kept as NULL, which aggregates leave out.

pub(crate) mod api;
mod chunks;
pub(crate) mod metadata;
mod read;
mod write;

use axum::http::StatusCode;
use axum::http::header::CONTENT_ENCODING;
use prost::Message;
use query::promql::NAME;

use crate::body::snappy_block;
use crate::call::AuthenticatedRequest;
use crate::failure::Failure;
pub(crate) use read::read;
pub(crate) use write::{check, is_remote_write, write};

/// The bits of a staleness marker; any other NaN is a value.
const STALE: u64 = 0x7ff0_0000_0000_0002;

/// Reads the message of a request. One that does not say how it is packed is a block of snappy.
fn message<T: Message + Default>(
    call: &AuthenticatedRequest,
    bytes_max: usize,
) -> Result<T, Failure> {
    let says = call.headers.contains_key(CONTENT_ENCODING);
    let bytes = if says { call.body.clone() } else { snappy_block(&call.body, bytes_max)? };
    if bytes.len() > bytes_max {
        let message = format!("the message unpacks to more than {bytes_max} bytes");
        return Err(Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "54000", message));
    }
    T::decode(bytes).map_err(malformed)
}

fn malformed(error: impl std::fmt::Display) -> Failure {
    Failure::bad_request(format!("not a remote message: {error}"))
}

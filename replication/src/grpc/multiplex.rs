//! The multiplexed stream: one long-lived gRPC stream that carries a node's small calls to another.
//!
//! A unary call costs two sets of headers, several tasks and its own writes to the socket. Here a
//! call is one frame in each direction, and the frames that wait are written together. Replies come
//! in any order. `caller` and `callee` are the two ends.
//!
//! The stream never connects and nothing waits for it to open. A call that it does not take is a
//! unary call, whose answer tells whether the node offers the stream.
//! Invariant: a call is handed back only if the callee has not begun it and never will.
// FORMAT: docs/formats/rpc.md, v4

mod callee;
mod caller;

use bytes::Bytes;
use model::wire::{Decoded, Reader, Write, malformed};

pub(super) use callee::MultiplexService;
pub(super) use caller::Multiplexer;

/// The gRPC method of the stream.
pub(super) const METHOD: &str = "multiplex";
/// The header by which the answer to a unary call offers the stream, and its value.
pub(super) const OFFER_HEADER: &str = "x-cnosdb-multiplex";
pub(super) const OFFER_VERSION: &str = "1";
/// The largest request. It is the size of a frame of HTTP/2, so a call delays those behind it no
/// longer than a unary call on the same connection would.
const REQUEST_BYTES_MAX: usize = 16 << 10;
/// The most calls under way on one stream.
const CALLS_MAX: usize = 1_024;
/// Room for the kind, the id and the name of a service.
const HEAD_BYTES: usize = 32;

/// A message of the stream. The caller numbers its calls from 1, and sends them in that order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Frame<'a> {
    /// Begins a call.
    Call { id: u64, service: &'a str, request: &'a [u8] },
    /// The caller no longer waits for a call.
    Cancel { id: u64 },
    /// The service has answered.
    Answer { id: u64, body: &'a [u8] },
    /// The service cannot serve the call.
    Refusal { id: u64, reason: &'a str },
    /// The service has panicked, so the outcome is unknown.
    Failure { id: u64 },
    /// The callee is stopping. It answers the calls up to this one, and begins no later one.
    Stopping { last_id: u64 },
}

impl<'a> Frame<'a> {
    fn encode(self) -> Bytes {
        let (kind, id, body): (u8, u64, &[u8]) = match self {
            Self::Call { id, request, .. } => (1, id, request),
            Self::Cancel { id } => (2, id, &[]),
            Self::Answer { id, body } => (3, id, body),
            Self::Refusal { id, reason } => (4, id, reason.as_bytes()),
            Self::Failure { id } => (5, id, &[]),
            Self::Stopping { last_id } => (6, last_id, &[]),
        };
        let mut out: Vec<u8> = Vec::with_capacity(HEAD_BYTES + body.len());
        out.put_u8(kind);
        out.put_varint(id);
        if let Self::Call { service, .. } = self {
            out.put_bytes(service.as_bytes());
        }
        out.extend_from_slice(body);
        out.into()
    }

    fn decode(bytes: &'a [u8]) -> Decoded<Self> {
        let mut reader = Reader::new(bytes);
        let (kind, id) = (reader.u8()?, reader.varint()?);
        let service = if kind == 1 { reader.str()? } else { "" };
        let body = reader.take(reader.remaining())?;
        match (kind, body) {
            (1, request) => Ok(Self::Call { id, service, request }),
            (2, []) => Ok(Self::Cancel { id }),
            (3, body) => Ok(Self::Answer { id, body }),
            (4, reason) => match std::str::from_utf8(reason) {
                Ok(reason) => Ok(Self::Refusal { id, reason }),
                Err(error) => malformed(error.to_string()),
            },
            (5, []) => Ok(Self::Failure { id }),
            (6, []) => Ok(Self::Stopping { last_id: id }),
            _ => malformed(format!("frame of kind {kind} with {} bytes", body.len())),
        }
    }
}

#[cfg(test)]
mod tests;

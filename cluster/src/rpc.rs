//! The service `rows`, which carries the requests of all subsystems and knows none of them.
//!
//! A message is the length of its JSON head, the head, and a payload that is sent as it is. Each
//! subsystem has its own [`Request`] and its own replies. [`Response`] adds the outcomes that they
//! share, and `service` gives each request to its subsystem.
// FORMAT: docs/formats/rpc.md, v1

pub(crate) mod service;

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::wire::{Reader, Write};
use model::{ErrorKind, NodeId};
use replication::transport::{Answers, CallError, Transport, copy_in_place};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

/// The service's name.
pub(crate) const ROWS: &str = "rows";

/// The requests of one subsystem: an enum whose variants have names that no other subsystem uses.
pub(crate) trait Request: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// An enum of the replies that only these requests have.
    type Reply: Debug + Serialize + DeserializeOwned + Send;

    /// Returns whether the reply is always small, as [`Transport::call_small`] requires.
    fn has_small_reply(&self) -> bool {
        false
    }
}

/// The reply of requests that have only the shared outcomes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum NoReply {}

/// A lock: the session of the node that asked for it, and a number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct LockId {
    pub(crate) session: u64,
    pub(crate) number: u64,
}

/// The answer to a request: a shared outcome, or a reply of the request's subsystem.
#[derive(Debug, Serialize, Deserialize)]
#[serde(bound = "")]
pub(crate) enum Response<T> {
    /// The outcome of a command, as the machine encodes it.
    Proposed {
        outcome: u8,
        index: u64,
        /// The newest version of the catalog that a transaction is known to name.
        #[serde(default)]
        catalog_version: u64,
        /// For a `prepare`: the stamp of its entry, and the session of the node that gave it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stamp: Option<(u64, u64)>,
    },
    Done,
    /// Not yet: ask again.
    Busy,
    /// Nothing was done: another member leads, on this node where one is known.
    NotLeader {
        leader: Option<NodeId>,
    },
    /// Nobody knows whether it was done; repeating is harmless.
    Unknown {
        reason: String,
    },
    /// Nothing was done: the lock it named is held no more.
    LockLost,
    /// It was refused, and nothing was done.
    Failed {
        kind: ErrorKind,
        message: String,
        #[serde(default)]
        reason: Option<model::Reason>,
    },
    /// It is sent as the reply alone. Serde's `untagged` cannot read maps with integer keys.
    #[serde(skip)]
    Reply(T),
}

/// A response with its payload, or the failure of a request.
pub(crate) type Answered<T> = Result<(Response<T>, Bytes)>;

/// The way to other nodes' rows.
#[derive(Clone, Debug)]
pub(crate) struct Peers(pub(crate) Arc<dyn Transport>);

impl Peers {
    /// Asks a node.
    pub(crate) async fn ask<R: Request>(
        &self,
        node: NodeId,
        request: &R,
        payload: &[u8],
        patience: Duration,
    ) -> std::result::Result<(Response<R::Reply>, Bytes), CallError> {
        let message = encode(request, payload);
        let answer = match request.has_small_reply() {
            true => self.0.call_small(node, ROWS, message, patience),
            false => self.0.call(node, ROWS, message, patience),
        };
        decode_response(&answer.await?)
    }

    /// Asks a node for the rows of a scan that it pins.
    pub(crate) async fn read(
        &self,
        node: NodeId,
        scan: &impl Serialize,
    ) -> std::result::Result<Answers, CallError> {
        self.0.stream(node, ROWS, encode(scan, &[])).await
    }
}

pub(crate) fn encode<T: Serialize>(head: &T, payload: &[u8]) -> Bytes {
    let head = serde_json::to_vec(head).expect("heads have string keys");
    let mut out = Vec::with_capacity(head.len() + payload.len() + 8);
    out.put_bytes(&head);
    copy_in_place(payload.len(), || out.extend_from_slice(payload));
    out.into()
}

pub(crate) fn decode<T: DeserializeOwned>(
    bytes: &Bytes,
) -> std::result::Result<(T, Bytes), CallError> {
    let mut reader = Reader::new(bytes);
    let head = reader.bytes().map_err(|error| CallError::Refused(error.to_string()))?;
    let head = serde_json::from_slice(head);
    let head = head.map_err(|error| CallError::Refused(format!("request: {error}")))?;
    Ok((head, bytes.slice(reader.position()..)))
}

fn encode_response<T: Serialize>(response: &Response<T>, payload: &[u8]) -> Bytes {
    match response {
        Response::Reply(reply) => encode(reply, payload),
        shared => encode(shared, payload),
    }
}

fn decode_response<T: DeserializeOwned>(
    bytes: &Bytes,
) -> std::result::Result<(Response<T>, Bytes), CallError> {
    // The first attempt at a reply fails at its name, before it reads anything else.
    decode::<Response<T>>(bytes)
        .or_else(|_| decode::<T>(bytes).map(|(reply, payload)| (Response::Reply(reply), payload)))
}

impl<T: Debug> Response<T> {
    /// Makes the answer to a request that has failed without any effect.
    pub(crate) fn refusal(error: &Error) -> Self {
        Self::Failed {
            kind: error.kind(),
            message: error.to_string(),
            reason: Some(error.reason()),
        }
    }

    /// Makes an error of a response that is not what was asked for.
    pub(crate) fn into_error(self) -> Error {
        match self {
            Self::Failed { kind, message, reason } => {
                Error::Remote { kind, reason: reason.unwrap_or(model::Reason::Other), message }
            }
            Self::NotLeader { leader } => {
                let leader = leader.map(|node| (0, node));
                Error::Replication(replication::Error::NotLeader { leader })
            }
            Self::LockLost => Error::LockLost,
            Self::Unknown { reason } => Error::of_kind(ErrorKind::Unavailable, reason),
            other => Error::internal(format!("unexpected reply: {other:?}")),
        }
    }
}

/// Makes an error of a call that was not answered.
pub(crate) fn not_answered(error: &CallError) -> Error {
    Error::of_kind(error.kind(), error.to_string())
}

/// Makes a response of what went wrong here.
pub(crate) fn failed<T: Debug>(error: &Error) -> Response<T> {
    match error {
        Error::Replication(replication::Error::NotLeader { leader }) => {
            Response::NotLeader { leader: leader.map(|(_, node)| node) }
        }
        Error::LockLost => Response::LockLost,
        Error::Replication(
            error @ (replication::Error::Stopped(_)
            | replication::Error::NotReady(_)
            | replication::Error::Damaged(_)),
        ) => Response::Unknown { reason: error.to_string() },
        // The caller's catalog may still have it.
        Error::BucketDropped { .. } => Response::Unknown { reason: error.to_string() },
        other => Response::refusal(other),
    }
}

/// Shorthand for what a request returned.
pub(crate) fn done<T: Debug>(response: Response<T>) -> Result<()> {
    match response {
        Response::Done => Ok(()),
        other => Err(other.into_error()),
    }
}

//! The requests of the write path to other nodes, and their replies.
// FORMAT: docs/formats/rpc.md, v1

use model::{BucketId, NodeId, ReplicaSetId, VnodeId};
use serde::{Deserialize, Serialize};

use crate::rpc::{LockId, Request};

/// What waits for a replica set at one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandedOff {
    /// The node that keeps it.
    pub node: NodeId,
    /// Which replica set it is for.
    pub replica_set: ReplicaSetId,
    /// Writes.
    pub writes: u64,
    /// Bytes of disk.
    pub bytes: u64,
    /// When the oldest was written, nanoseconds.
    pub oldest_ns: i64,
}

/// A request about writes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum WriteRequest {
    /// Propose the payload to the replica set of a vnode, which leads; under a lock, or none; answer once
    /// it is applied, or durable there.
    Propose {
        vnode: VnodeId,
        bucket: BucketId,
        lock: Option<LockId>,
        #[serde(default)]
        only_durable: bool,
        /// The version of the catalog that its rows were checked against.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        checked: Option<u64>,
    },
    /// Answer once a vnode has applied an index.
    Applied { vnode: VnodeId, index: u64 },
    /// What waits in the hand-off queue?
    HandedOff,
    /// Count the new series of the payload, and refuse it if `max_series` would. `pending` has the new
    /// series that other parts of the same write bring to each node. Nothing is proposed.
    CheckSeries { vnode: VnodeId, pending: Vec<(NodeId, usize)> },
}

/// The replies that only these requests have.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum WriteReply {
    HandedOff(Vec<HandedOff>),
    NewSeries(usize),
}

impl Request for WriteRequest {
    type Reply = WriteReply;
}

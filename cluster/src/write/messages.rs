//! The requests of the write path to other nodes, and their replies.
// FORMAT: docs/formats/rpc.md, v1

use model::{BucketId, NodeId, ReplicaSetId, TableId, VnodeId};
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

/// How a leader proposes a command.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ProposeOptions {
    /// The change lock that its writer holds.
    pub(crate) lock: Option<LockId>,
    /// Whether it is answered once it is durable at the leader, instead of once it is applied.
    #[serde(default)]
    pub(crate) only_durable: bool,
    /// The version of the catalog that its rows were checked against.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) checked: Option<u64>,
    /// The tables in which it must write only new rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) new_rows: Vec<TableId>,
    /// Whether it is busy instead of waiting for a prepared transaction, or long for a change lock.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_impatient: bool,
    /// For a `resolve`: the place of its commit among all others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) commit: Option<tskv::CommitStamp>,
}

/// A request about writes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum WriteRequest {
    /// Propose the payload to the replica set of a vnode, which leads.
    Propose {
        vnode: VnodeId,
        bucket: BucketId,
        #[serde(flatten)]
        options: ProposeOptions,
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

    fn has_small_reply(&self) -> bool {
        matches!(self, Self::Propose { .. } | Self::Applied { .. } | Self::CheckSeries { .. })
    }
}

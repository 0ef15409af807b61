//! The requests about replica sets and their leaders, and their replies.
// FORMAT: docs/formats/rpc.md, v1

use model::{DatabaseId, NodeId, VnodeId};
use serde::{Deserialize, Serialize};
use tskv::VnodeChecksum;

use crate::rpc::Request;

/// A vnode's group, as the vnode sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReport {
    /// The vnode that reports.
    pub vnode: VnodeId,
    /// Its node.
    pub node: NodeId,
    /// Its database.
    pub database: DatabaseId,
    /// The term.
    pub term: u64,
    /// The vnode that leads, where one is known.
    pub leader: Option<VnodeId>,
    /// The last index of its log.
    pub last_index: u64,
    /// The last index it has applied.
    pub applied: u64,
    /// Whether it votes.
    pub votes: bool,
}

/// A request about a replica.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ReplicaRequest {
    /// Say whether a vnode leads, once a quorum agrees; its group is founded where it was not.
    Lead { vnode: VnodeId },
    /// Which node leads the replica set of a vnode, as far as the vnode knows?
    Leader { vnode: VnodeId },
    /// Hand the lead over to another vnode.
    HandOver { vnode: VnodeId, to: VnodeId },
    /// Close a vnode that has applied all of its log, which ends there, until somebody calls it.
    Sleep { vnode: VnodeId, term: u64, index: u64 },
    /// What do groups look like from here?
    Groups,
    /// The checksum of the rows that a vnode kept for it, at this index.
    Checksum { vnode: VnodeId, index: u64 },
}

/// The replies that only these requests have.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ReplicaReply {
    Groups(Vec<GroupReport>),
    Checksum(VnodeChecksum),
}

impl Request for ReplicaRequest {
    type Reply = ReplicaReply;
}

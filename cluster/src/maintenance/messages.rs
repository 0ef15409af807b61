//! The requests of maintenance to other nodes, and their replies.
// FORMAT: docs/formats/rpc.md, v1

use model::{DatabaseId, VnodeId};
use serde::{Deserialize, Serialize};

use crate::rpc::Request;

/// What is known of a vnode's files, for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VnodeFiles {
    /// The vnode.
    pub vnode: VnodeId,
    /// Its database.
    pub database: DatabaseId,
    /// Its size.
    pub size: tskv::VnodeSize,
    /// Bytes written by flushes since it was opened.
    pub flushed_bytes: u64,
    /// Bytes written by compactions since it was opened.
    pub compacted_bytes: u64,
    /// Compactions since it was opened.
    pub compactions: u64,
    /// What it does now or waits for.
    pub state: String,
}

/// A request about the files and rows of vnodes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum MaintenanceRequest {
    /// The time of the last row of a vnode that leads.
    LastTime { vnode: VnodeId },
    /// Flush and compact a vnode to one run.
    Compact { vnode: VnodeId },
    /// What vnodes are open, and how large are they?
    Files,
}

/// The replies that only these requests have.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum MaintenanceReply {
    LastTime(Option<i64>),
    Files(Vec<VnodeFiles>),
}

impl Request for MaintenanceRequest {
    type Reply = MaintenanceReply;
}

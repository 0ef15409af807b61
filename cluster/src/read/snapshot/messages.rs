//! The requests that take, keep and end a snapshot. They need version 8 of the catalog.
// FORMAT: docs/formats/rpc.md, v4

use serde::{Deserialize, Serialize};

use crate::replicas::versions::{Mark, Release};
use crate::rpc::{LockId, Request};

/// A request about a snapshot.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum SnapshotRequest {
    /// Register it, and hold back newer entries.
    Mark { id: LockId, mark: Mark },
    /// Let those entries pass; answer `Busy` if one has passed already.
    Release { id: LockId, release: Release },
    /// Extend its lease; answer `Busy` if it keeps too much memory, and has ended.
    RenewSnapshot { id: LockId },
    /// End it.
    CloseSnapshot { id: LockId },
}

/// The replies to a mark.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum SnapshotReply {
    Marked(Marked),
    /// The node has applied an entry with a higher stamp, and would accept this one.
    TooLow(u64),
}

/// What a node tells when it is marked.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Marked {
    pub(crate) session: u64,
    pub(crate) catalog_version: u64,
    /// Whether a vnode of the tenant has a large transaction in doubt.
    pub(crate) has_large_commit: bool,
}

impl Request for SnapshotRequest {
    type Reply = SnapshotReply;

    fn has_small_reply(&self) -> bool {
        true
    }
}

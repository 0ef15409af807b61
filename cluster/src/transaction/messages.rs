//! The requests of transactions to other nodes: about change locks, and about commits under way.
// FORMAT: docs/formats/rpc.md, v1

use std::time::Duration;

use model::{TableId, TransactionId, VnodeId};
use serde::{Deserialize, Serialize};

use crate::replicas::change_queue::ChangeScope;
use crate::rpc::{LockId, NoReply, Request};

/// A request about a lock or a commit.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TransactionRequest {
    /// Hold back the writers of a vnode's replica set.
    Lock {
        vnode: VnodeId,
        lock: LockId,
        /// It counts from the last renewal, also while the request waits.
        lease: Duration,
        /// Always true. A node of 0.5.0 would otherwise ignore renewals while the request waits.
        renews_while_waiting: bool,
        /// The tables whose writers wait.
        #[serde(default, skip_serializing_if = "ChangeScope::is_all")]
        scope: ChangeScope,
    },
    /// Confirm that a lock is still held, and that its vnode has led all the time.
    CheckLock { lock: LockId },
    /// Keep a lock.
    Renew { lock: LockId },
    /// Let writers on.
    Unlock { lock: LockId },
    /// Answer `Proposed` if a vnode that leads has applied a write, and `LockLost` if it has not.
    FindWrite { vnode: VnodeId, id: tskv::WriteId },
    /// Answer `Busy` if this node is still committing the transaction.
    Committing { transaction: TransactionId },
    /// Delay new commits to some tables, and answer once earlier ones are done.
    PauseCommits { pause: LockId, tables: Vec<TableId>, lease: Duration },
    /// End that pause.
    ResumeCommits { pause: LockId },
}

impl Request for TransactionRequest {
    type Reply = NoReply;

    fn has_small_reply(&self) -> bool {
        true
    }
}

//! Answers the requests of other nodes' transactions.

use std::sync::Arc;

use bytes::Bytes;

use crate::Cluster;
use crate::rpc::service::Handler;
use crate::rpc::{Answered, NoReply, Response};
use crate::transaction::messages::TransactionRequest;

impl Handler for TransactionRequest {
    async fn answer(self, cluster: &Arc<Cluster>, _payload: Bytes) -> Answered<NoReply> {
        match self {
            Self::Lock { vnode, lock, lease, scope, .. } => {
                let hosted = cluster.vnode_by_id(vnode).await?;
                let response = cluster.lock_here(hosted, lock, scope, Some(lease)).await?;
                return Ok((response, Bytes::new()));
            }
            Self::FindWrite { vnode, id } => {
                return Ok((cluster.find_write_here(vnode, id).await?, Bytes::new()));
            }
            Self::Committing { transaction } => {
                // On such a node it would not end, and the asker can settle it.
                let health = &cluster.health;
                let is_stuck = health.disabling_ailment().is_some() || health.is_cut_off();
                if cluster.is_committing(transaction) && !is_stuck {
                    return Ok((Response::Busy, Bytes::new()));
                }
            }
            Self::CheckLock { lock } => cluster.check_lock_here(lock).await?,
            Self::Renew { lock } => cluster.held.locks.renew(lock)?,
            Self::Unlock { lock } => cluster.held.locks.unlock(lock),
            Self::PauseCommits { pause, tables, lease } => {
                cluster.gate.pause(pause, tables, lease).await;
            }
            Self::ResumeCommits { pause } => cluster.gate.leave(pause),
        }
        Ok((Response::Done, Bytes::new()))
    }
}

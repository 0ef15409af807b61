//! Finishes two-phase commits that their coordinator did not.
//!
//! The catalog aborts an undecided transaction before it answers, so asking it is always safe. The coordinator is asked
//! first only to spare a slow commit.

use std::time::Duration;

use futures::{StreamExt, stream};
use meta::Command;
use model::{ReplicaSetId, TransactionId, VnodeId};

use super::Applied;
use super::two_phase::ASKED_AT_ONCE;
use crate::Cluster;
use crate::rpc::Response;
use crate::transaction::messages::TransactionRequest;

/// Transactions that are prepared for this long are looked into.
const OVERDUE: Duration = Duration::from_millis(500);
/// How long a coordinator may take to say that it is still committing.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster {
    /// Resolves overdue transactions in the replica sets that this node leads.
    pub(crate) async fn resolve_overdue(&self) {
        let (catalog, mut overdue) = (self.meta.catalog(), Vec::new());
        for (member, hosted) in self.vnodes.open_now() {
            if hosted.group.leads()
                && let Some((_, set)) = catalog.replica_set_of(VnodeId(member))
            {
                let prepared = hosted.replica.vnode.prepared(OVERDUE);
                overdue.extend(prepared.into_iter().map(|transaction| (transaction, set.id)));
            }
        }
        let resolve = |(transaction, set)| async move {
            if !self.has_coordinator(transaction).await {
                self.settle(transaction, &[set]).await;
            }
        };
        stream::iter(overdue).for_each_concurrent(ASKED_AT_ONCE, resolve).await;
    }

    /// Finishes this node's own commits, so that their records can be dropped.
    pub(crate) async fn finish_abandoned(&self) {
        for (number, sets) in self.coordinator.abandoned() {
            let resolved = self.settle(self.transaction_id(number), &sets).await;
            self.coordinator.note_resolved(number, &resolved);
        }
    }

    async fn has_coordinator(&self, transaction: TransactionId) -> bool {
        match &self.peers {
            Some(peers) if transaction.node != self.config.node => {
                let request = TransactionRequest::Committing { transaction };
                let answer = peers.ask(transaction.node, &request, &[], TIMEOUT).await;
                matches!(answer, Ok((Response::Busy, _)))
            }
            _ => self.is_committing(transaction),
        }
    }

    async fn settle(&self, transaction: TransactionId, sets: &[ReplicaSetId]) -> Applied {
        match self.meta.submit(&Command::Settle(transaction)).await {
            Ok(outcome) => {
                tracing::info!(?transaction, ?outcome, "recovering an unfinished commit");
                self.resolve(transaction, (outcome, None), sets).await
            }
            Err(error) => {
                tracing::warn!(?transaction, %error, "the outcome of a transaction is not known yet");
                Applied::new()
            }
        }
    }
}

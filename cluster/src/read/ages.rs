//! Keeps scans that have no snapshot from seeing half a transaction, as all scans of 0.5.0 are kept from it.
//!
//! A transaction that any replica set applied before the scans began was prepared in all its sets by then, and scans
//! wait for what is prepared: they all see it. So the scans agree if none sees a transaction applied later. Otherwise
//! they are opened again, from the third attempt on with commits to their tables paused. No clocks are compared.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use model::{NodeId, TableId};
use tokio::runtime::Handle;
use tskv::SeenCommits;

use crate::Cluster;
use crate::rpc::LockId;
use crate::transaction::commit_gate::DRAIN_TIMEOUT;
use crate::transaction::messages::TransactionRequest;

/// A pause ends by itself after this long, plus twice the time that the last attempt took.
const LEASE: Duration = Duration::from_secs(1);
const LEASE_MAX: Duration = Duration::from_secs(10);

/// The commits that the scans of one attempt have seen, and that are newer than the attempt.
#[derive(Debug, Default)]
pub(super) struct NewCommits {
    scans_count: usize,
    in_one_phase: bool,
    in_two_phases: bool,
}

/// Ends a pause on all nodes when dropped.
#[derive(Debug)]
pub(super) struct Pause {
    cluster: Arc<Cluster>,
    id: LockId,
    runtime: Handle,
}

impl NewCommits {
    /// Notes a scan of an attempt of some age. Any delay makes its transactions look newer, which is safe.
    pub(super) fn note(&mut self, seen: SeenCommits, attempt_age: Duration) {
        let is_new = |age: Option<Duration>| age.is_some_and(|age| age <= attempt_age);
        self.scans_count += 1;
        self.in_one_phase |= is_new(seen.one_phase);
        self.in_two_phases |= is_new(seen.two_phase);
    }

    /// Returns whether scans of so many tables may disagree about a transaction.
    pub(super) fn may_be_torn(&self, tables_count: usize) -> bool {
        (self.in_two_phases && self.scans_count > 1) || (self.in_one_phase && tables_count > 1)
    }
}

impl Pause {
    pub(super) fn new(cluster: Arc<Cluster>) -> Self {
        let id = cluster.held.lock_id(cluster.vnodes.session());
        Self { cluster, id, runtime: Handle::current() }
    }

    /// Pauses the commits to some tables for another attempt like the last.
    pub(super) async fn extend(&self, tables: Vec<TableId>, last_attempt: Duration) {
        let lease = (LEASE + 2 * last_attempt).min(LEASE_MAX);
        let request =
            TransactionRequest::PauseCommits { pause: self.id, tables: tables.clone(), lease };
        tokio::join!(
            self.cluster.gate.pause(self.id, tables, lease),
            tell_coordinators(&self.cluster, &request)
        );
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        self.cluster.gate.leave(self.id);
        let (cluster, request) =
            (Arc::clone(&self.cluster), TransactionRequest::ResumeCommits { pause: self.id });
        self.runtime.spawn(async move { tell_coordinators(&cluster, &request).await });
    }
}

async fn tell_coordinators(cluster: &Cluster, request: &TransactionRequest) {
    let Some(peers) = &cluster.peers else { return };
    let mut others: Vec<NodeId> = cluster.meta.catalog().nodes().map(|node| node.id).collect();
    others.retain(|node| *node != cluster.config.node);
    let told = others.into_iter().map(|node| async move {
        if let Err(error) = peers.ask(node, request, &[], 2 * DRAIN_TIMEOUT).await {
            tracing::debug!(%node, %error, "a node does not hear of a pause of commits");
        }
    });
    join_all(told).await;
}

//! The table locks of one node's sessions, and what the node knows of the keeper's queues. It reads
//! no clock and sends nothing.
//!
//! Invariant: a report has every claim of the tables that it names as contested, and the node
//! grants nothing on them until it adopts the answer to that report or a later one.

use std::collections::{BTreeMap, BTreeSet};

use model::NodeId;
use tokio::time::Instant;

use crate::coordination::lock_table::LockOwner;
use crate::coordination::stamp::Stamp;
use crate::coordination::table_queues::{
    LockedTable, NodeView, Overdue, Report, Status, TableClaim, TableRequest,
};

#[derive(Debug, Default)]
pub(super) struct NodeClaims {
    stamp: Stamp,
    last_id: u64,
    claims: BTreeMap<u64, TableClaim>,
    contested: BTreeSet<LockedTable>,
    overdue: Overdue,
    lease_end: Option<Instant>,
    /// Counts the changes that the keeper must hear of at once.
    changes_count: u64,
    /// That count in the last report, and in the last one that was answered.
    reported_count: u64,
    answered_count: u64,
}

impl NodeClaims {
    pub(super) fn new(stamp: Stamp) -> Self {
        Self { stamp, ..Self::default() }
    }

    pub(super) fn has_lease(&self, now: Instant) -> bool {
        self.lease_end.is_some_and(|end| now <= end)
    }

    /// Adds a request, and grants it if it is weak, its table is not contested, and `may_grant`.
    pub(super) fn add(&mut self, request: TableRequest, may_grant: bool) -> TableClaim {
        self.last_id += 1;
        let mut claim = TableClaim { id: self.last_id, request, status: Status::Granted };
        if !may_grant || self.is_reported(&claim) {
            claim.status = Status::Asked;
            self.changes_count += 1;
        }
        self.claims.insert(claim.id, claim);
        claim
    }

    /// Removes a claim. Returns whether the keeper must hear of that.
    pub(super) fn remove(&mut self, id: u64) -> bool {
        let was_reported = self.claims.remove(&id).is_some_and(|claim| self.is_reported(&claim));
        self.changes_count += u64::from(was_reported);
        was_reported
    }

    pub(super) fn status(&self, id: u64) -> Status {
        self.claims.get(&id).map_or(Status::Lost, |claim| claim.status)
    }

    /// Returns whether appends have been queued behind a request for too long.
    pub(super) fn is_request_overdue(&self, id: u64) -> bool {
        let owner = self.claims.get(&id).map(|claim| claim.request.owner);
        owner.is_some_and(|owner| self.overdue.requests.contains(&(owner, id)))
    }

    /// Returns whether appends have waited too long for the locks of a session.
    pub(super) fn is_holder_overdue(&self, owner: LockOwner) -> bool {
        self.overdue.holders.contains(&owner)
    }

    /// Grants a weak request that no keeper has decided. Returns whether it did.
    pub(super) fn force(&mut self, id: u64) -> bool {
        let Some(claim) = self.claims.get_mut(&id) else { return false };
        if claim.status != Status::Asked || !claim.request.mode.is_weak() {
            return false;
        }
        claim.status = Status::Granted;
        self.changes_count += 1;
        true
    }

    /// Makes the next report urgent. Returns the change to ask `is_answered` about.
    pub(super) fn ask_again(&mut self) -> u64 {
        self.changes_count += 1;
        self.changes_count
    }

    pub(super) fn is_answered(&self, change: u64) -> bool {
        self.answered_count >= change
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &TableClaim> {
        self.claims.values()
    }

    /// Returns whether the keeper has claims of this node, or has not heard of a change.
    pub(super) fn needs_keeper(&self) -> bool {
        !self.is_answered(self.changes_count) || self.all().any(|claim| self.is_reported(claim))
    }

    pub(super) fn is_reported(&self, claim: &TableClaim) -> bool {
        let TableRequest { mode, table, .. } = &claim.request;
        claim.status != Status::Lost && (!mode.is_weak() || self.contested.contains(table))
    }

    pub(super) fn report(&mut self, node: NodeId) -> Report {
        self.reported_count = self.changes_count;
        Report {
            node,
            stamp: self.stamp.advance(),
            contested: self.contested.clone(),
            claims: self.all().filter(|claim| self.is_reported(claim)).copied().collect(),
            wants_lease: true,
            is_urgent: !self.is_answered(self.changes_count),
        }
    }

    /// Gives up the lease, if there is one. Returns the report that tells the keeper.
    pub(super) fn leave(&mut self, node: NodeId) -> Option<Report> {
        self.lease_end.take()?;
        self.contested.clear();
        self.overdue = Overdue::default();
        Some(Report { wants_lease: false, is_urgent: true, ..self.report(node) })
    }

    /// Takes the answer to the last report.
    pub(super) fn adopt(&mut self, report: &Report, view: NodeView, lease_end: Instant) {
        for reported in &report.claims {
            let Some(claim) = self.claims.get_mut(&reported.id) else { continue };
            match view.statuses.get(&claim.id) {
                // It was forced while the report was on its way.
                _ if claim.status != reported.status => {}
                Some(status) => claim.status = *status,
                None if claim.status.is_held() && !claim.request.mode.is_weak() => {
                    claim.status = Status::Lost;
                }
                None => {}
            }
        }
        (self.contested, self.overdue) = (view.contested, view.overdue);
        self.lease_end = Some(lease_end);
        self.answered_count = self.reported_count;
        for TableClaim { request, status, .. } in self.claims.values_mut() {
            if request.mode.is_weak()
                && *status != Status::Deadlock
                && !self.contested.contains(&request.table)
            {
                *status = Status::Granted;
            }
        }
    }
}

//! The holders and the queue of each locked table, as the keeper has them. It reads no clock and
//! sends nothing.
//!
//! A node grants weak locks by itself while it has a lease, except on *contested* tables: those for
//! which a mode that excludes writers is held or awaited. Each `Report` has all claims of a node
//! that the keeper must know, and replaces the one before.
//!
//! Invariant: such a mode is granted only once each node with a lease has reported its weak locks
//! of the table. If rows are stored beside it nevertheless, the lock is `Breached`.
// FORMAT: docs/formats/rpc.md, v1

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use model::{NodeId, TableId, TableLockMode, TenantId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::coordination::lock_table::LockOwner;
use crate::coordination::stamp::Stamp;

/// A node grants weak locks for so long after it sent a report that was answered.
pub(super) const WRITER_LEASE: Duration = Duration::from_secs(2);
/// How long the keeper honours that. The difference allows for clocks that run at different rates.
const WRITER_LEASE_KEPT: Duration = Duration::from_millis(2_200);

/// A table as locks name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LockedTable {
    /// Its tenant.
    pub tenant: TenantId,
    /// Its object id, which stays through a rewrite.
    pub object_id: TableId,
}

/// A table lock that a session holds or wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableRequest {
    /// What is locked.
    pub table: LockedTable,
    /// How it is locked.
    pub mode: TableLockMode,
    /// By whom.
    pub owner: LockOwner,
    /// After so long it passes waiters, and holders that are not firm. `None`: it passes nobody.
    pub patience: Option<Duration>,
    /// After so long it fails if it is part of a deadlock.
    pub deadlock_timeout: Duration,
    /// Whether no request may pass it once it is granted.
    pub is_firm: bool,
    /// Whether its owner may store rows at any time, rather than hold them until a commit.
    pub is_storing: bool,
    /// Whether it leaves the queue in a moment if it is blocked. Then it is no part of a deadlock.
    pub is_nowait: bool,
}

/// What has become of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Status {
    /// No session is known to be in its way, but the keeper or some node has not answered yet.
    Asked,
    /// It waits for sessions that it will pass.
    Waiting,
    /// It waits for sessions that it cannot pass.
    Blocked,
    /// These sessions wait for its owner, so it has left the queue.
    Deadlock,
    Granted,
    /// It is held, but a writer may have stored rows beside it.
    Breached,
    /// It counts as granted to its session, but the keeper does not have it.
    Lost,
}

/// A request, with a number that is unique within its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TableClaim {
    pub(super) id: u64,
    pub(super) request: TableRequest,
    pub(super) status: Status,
}

/// The claims of a node that are not weak, and all its claims of contested tables.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) node: NodeId,
    pub(super) stamp: Stamp,
    /// The tables on which the node grants no lock by itself.
    pub(super) contested: BTreeSet<LockedTable>,
    pub(super) claims: Vec<TableClaim>,
    /// False if the node has stopped granting locks.
    pub(super) wants_lease: bool,
    /// Whether it is answered at once, rather than when the answer has news.
    pub(super) is_urgent: bool,
}

/// The answer to a report.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeView {
    pub(super) contested: BTreeSet<LockedTable>,
    /// By the ids of the node's claims. A lost claim is missing.
    pub(super) statuses: BTreeMap<u64, Status>,
}

/// Returns the sessions for whose advisory locks and rows a session waits.
pub(super) type OtherWaits<'a> = dyn Fn(LockOwner) -> Vec<LockOwner> + 'a;

/// Which waits a search follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Waits {
    All,
    /// Those for a holder that cannot be passed. Only they can form a deadlock.
    Unbounded,
}

/// The table locks of a cluster.
#[derive(Debug, Default)]
pub(super) struct TableQueues {
    nodes: HashMap<NodeId, NodeLease>,
    queues: BTreeMap<LockedTable, Queue>,
    /// The table that a session has last waited for.
    awaited: HashMap<LockOwner, LockedTable>,
}

#[derive(Debug, Default)]
struct NodeLease {
    last: Stamp,
    /// Until then the node may grant weak locks.
    grants_until: Option<Instant>,
    /// Then its claims are dropped; `None`: never.
    kept_until: Option<Instant>,
    /// The tables whose weak locks it reports.
    reported: BTreeSet<LockedTable>,
}

#[derive(Debug, Default)]
struct Queue {
    held: Vec<Entry>,
    /// In the order in which they are served.
    waiting: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    claim: TableClaim,
    since: Instant,
    /// When a request first met it as a holder.
    awaited_since: Option<Instant>,
}

impl Status {
    pub(super) fn is_held(self) -> bool {
        matches!(self, Self::Granted | Self::Breached | Self::Lost)
    }
}

impl TableRequest {
    fn conflicts_with(&self, other: &Self) -> bool {
        self.owner != other.owner && self.mode.conflicts_with(other.mode)
    }

    /// A firm lock must exclude, so it passes only writers that have to ask again before they store.
    fn may_pass(&self, held: &Self) -> bool {
        let asks_again = held.mode.is_weak() && !held.is_storing;
        self.patience.is_some() && !held.is_firm && (asks_again || !self.is_firm)
    }
}

impl Report {
    /// Returns whether the node knows all that a view has.
    pub(super) fn knows(&self, view: &NodeView) -> bool {
        self.contested == view.contested
            && self.claims.iter().all(|claim| view.statuses.get(&claim.id) == Some(&claim.status))
    }
}

impl Queue {
    fn holders_against<'a>(&'a self, request: &'a TableRequest) -> impl Iterator<Item = &'a Entry> {
        self.held.iter().filter(move |held| held.claim.request.conflicts_with(request))
    }

    /// Returns the owners of the earlier requests that the waiter at a position conflicts with.
    fn waiters_against(&self, position: usize) -> impl Iterator<Item = LockOwner> {
        let request = self.waiting[position].claim.request;
        let earlier = self.waiting[..position].iter().map(|entry| &entry.claim);
        earlier
            .filter(move |claim| {
                claim.status != Status::Deadlock && claim.request.conflicts_with(&request)
            })
            .map(|claim| claim.request.owner)
    }

    /// Returns whether a waiter and an earlier one are each blocked by the other's lock of this
    /// table. As in PostgreSQL, the later one then fails at once.
    fn closes_cycle(&self, waiter: &Entry) -> bool {
        let is_blocked_by = |request: &TableRequest, owner: LockOwner| {
            let mut holders = self.holders_against(request).map(|held| &held.claim.request);
            !request.is_nowait && holders.any(|held| held.owner == owner && !request.may_pass(held))
        };
        let own = &waiter.claim.request;
        self.waiting.iter().any(|other| {
            other.since < waiter.since
                && other.claim.status == Status::Blocked
                && is_blocked_by(own, other.claim.request.owner)
                && is_blocked_by(&other.claim.request, own.owner)
        })
    }

    fn claims(&self) -> impl Iterator<Item = &TableClaim> {
        self.held.iter().chain(&self.waiting).map(|entry| &entry.claim)
    }

    /// Queues a request. As in PostgreSQL, it goes before the first one that waits for its owner.
    fn enter(&mut self, entry: Entry) {
        let owner = entry.claim.request.owner;
        let waits_for_owner = |waiter: &Entry| {
            let mut holders = self.holders_against(&waiter.claim.request);
            holders.any(|held| held.claim.request.owner == owner)
        };
        let position = self.waiting.iter().position(waits_for_owner);
        self.waiting.insert(position.unwrap_or(self.waiting.len()), entry);
    }

    fn hold(&mut self, mut entry: Entry) {
        entry.claim.status = Status::Granted;
        let request = entry.claim.request;
        for held in self.held.iter_mut().map(|held| &mut held.claim) {
            if !held.request.conflicts_with(&request) {
                continue;
            }
            if request.is_storing {
                held.status = Status::Breached;
            } else if held.request.is_storing {
                entry.claim.status = Status::Breached;
            }
        }
        self.held.push(entry);
    }
}

impl TableQueues {
    /// Starts a term in which these nodes may still have the leases of an earlier keeper.
    pub(super) fn after_election(nodes: impl Iterator<Item = NodeId>, now: Instant) -> Self {
        let end = Some(now + WRITER_LEASE_KEPT);
        let lease = || NodeLease { grants_until: end, kept_until: end, ..NodeLease::default() };
        Self { nodes: nodes.map(|node| (node, lease())).collect(), ..Self::default() }
    }

    /// Replaces the claims of a node. Returns false, and changes nothing, after a later report.
    pub(super) fn apply(
        &mut self,
        report: &Report,
        now: Instant,
        kept_until: Option<Instant>,
    ) -> bool {
        if self.nodes.get(&report.node).is_some_and(|known| known.last >= report.stamp) {
            return false;
        }
        let grants_until = report.wants_lease.then(|| now + WRITER_LEASE_KEPT);
        let (last, reported) = (report.stamp, report.contested.clone());
        self.nodes.insert(report.node, NodeLease { last, grants_until, kept_until, reported });
        let mut new: BTreeMap<_, _> = report.claims.iter().map(|claim| (claim.id, claim)).collect();
        self.retain(|known| {
            if known.request.owner.node != report.node {
                return true;
            }
            // A restarted node has other owners. A cut-off one has granted what still waits here.
            let same = new.get(&known.id).filter(|claim| {
                claim.request.owner == known.request.owner
                    && (known.status.is_held() || !claim.status.is_held())
            });
            let Some(claim) = same else { return false };
            known.request.is_firm = claim.request.is_firm;
            new.remove(&known.id);
            true
        });
        // An earlier keeper or lease has granted the others, and they may have conflicted since.
        let is_valid =
            |claim: &&TableClaim| claim.request.mode.is_weak() || !claim.status.is_held();
        for claim in new.into_values().filter(is_valid) {
            let queue = self.queues.entry(claim.request.table).or_default();
            let entry = Entry { claim: *claim, since: now, awaited_since: None };
            if claim.status.is_held() {
                queue.hold(entry);
            } else {
                self.awaited.insert(claim.request.owner, claim.request.table);
                queue.enter(entry);
            }
        }
        true
    }

    fn retain(&mut self, mut stays: impl FnMut(&mut TableClaim) -> bool) {
        self.awaited.clear();
        for (table, queue) in &mut self.queues {
            queue.held.retain_mut(|entry| stays(&mut entry.claim));
            queue.waiting.retain_mut(|entry| stays(&mut entry.claim));
            self.awaited.extend(queue.waiting.iter().map(|it| (it.claim.request.owner, *table)));
        }
        self.queues.retain(|_, queue| queue.claims().next().is_some());
    }

    /// Drops the claims of silent nodes, and decides all requests. Returns whether anything changed.
    pub(super) fn advance(&mut self, now: Instant, other_waits: &OtherWaits<'_>) -> bool {
        let is_over = |lease: &NodeLease| lease.kept_until.is_some_and(|until| until <= now);
        let silent = self.nodes.extract_if(|_, lease| is_over(lease));
        let silent: Vec<NodeId> = silent.map(|(node, _)| node).collect();
        let mut has_changed = !silent.is_empty();
        if has_changed {
            self.retain(|claim| !silent.contains(&claim.request.owner.node));
        }
        // In a cycle through the order of queues, the earlier request then goes first.
        let newest = |queue: &Queue| queue.waiting.iter().map(|entry| entry.since).max();
        let awaited =
            self.queues.iter().filter_map(|(table, queue)| Some((newest(queue)?, *table)));
        for (_, table) in awaited.collect::<BTreeSet<_>>() {
            has_changed |= self.advance_queue(table, now, other_waits);
        }
        has_changed
    }

    fn advance_queue(
        &mut self,
        table: LockedTable,
        now: Instant,
        other_waits: &OtherWaits<'_>,
    ) -> bool {
        let (mut position, mut has_changed) = (0, false);
        while let Some(entry) = self.queues[&table].waiting.get(position) {
            let TableClaim { request, status: before, .. } = entry.claim;
            if before == Status::Deadlock {
                position += 1;
                continue;
            }
            let status = self.decide(&self.queues[&table], position, now, other_waits);
            has_changed |= status != before;
            let queue = self.queues.entry(table).or_default();
            if status == Status::Granted {
                let entry = queue.waiting.remove(position);
                queue.hold(entry);
                continue;
            }
            for held in &mut queue.held {
                if held.claim.request.conflicts_with(&request) {
                    held.awaited_since.get_or_insert(now);
                }
            }
            queue.waiting[position].claim.status = status;
            position += 1;
        }
        has_changed
    }

    fn decide(
        &self,
        queue: &Queue,
        position: usize,
        now: Instant,
        other_waits: &OtherWaits<'_>,
    ) -> Status {
        let Entry { claim: TableClaim { request, .. }, since, .. } = &queue.waiting[position];
        let waits_for_own =
            |from: Vec<LockOwner>, waits| self.leads_to(from, request.owner, waits, other_waits);
        let holders = queue.holders_against(request).map(|held| &held.claim.request);
        let firm = holders.filter(|held| !request.may_pass(held));
        let firm: Vec<LockOwner> = firm.map(|held| held.owner).collect();
        if !firm.is_empty() {
            let is_due = *since + request.deadlock_timeout <= now;
            let is_victim = queue.closes_cycle(&queue.waiting[position])
                || (is_due && waits_for_own(firm, Waits::Unbounded));
            return if is_victim { Status::Deadlock } else { Status::Blocked };
        }
        // Patience counts from the first request that met a holder, so that a forgotten transaction
        // delays writers once. DDL counts from its own request too, or new writers would starve it.
        let is_over = |from: Instant| request.patience.is_some_and(|limit| from + limit <= now);
        let has_given_up = !request.mode.is_weak() && is_over(*since);
        let is_overdue = |held: &Entry| held.awaited_since.is_some_and(is_over);
        if !has_given_up && !queue.holders_against(request).all(is_overdue) {
            return Status::Waiting;
        }
        // A cycle through the order of a queue is no deadlock: the request goes first.
        let is_ahead = |waiter: LockOwner| !waits_for_own(vec![waiter], Waits::All);
        if !has_given_up
            && !queue.held.iter().any(is_overdue)
            && queue.waiters_against(position).any(is_ahead)
        {
            return if request.patience.is_some() { Status::Waiting } else { Status::Blocked };
        }
        let may_grant = |node: &NodeLease| {
            node.grants_until.is_some_and(|until| now < until)
                && !node.reported.contains(&request.table)
        };
        if request.mode.excludes_writers() && self.nodes.values().any(may_grant) {
            return Status::Asked;
        }
        Status::Granted
    }

    /// Returns the sessions that one waits for in the queue of a table.
    pub(super) fn blockers(&self, owner: LockOwner, waits: Waits) -> Vec<LockOwner> {
        let Some(queue) = self.awaited.get(&owner).and_then(|table| self.queues.get(table)) else {
            return Vec::new();
        };
        let is_own = |entry: &Entry| {
            let TableClaim { request, status, .. } = entry.claim;
            request.owner == owner && !request.is_nowait && status != Status::Deadlock
        };
        let Some(position) = queue.waiting.iter().position(is_own) else { return Vec::new() };
        let request = &queue.waiting[position].claim.request;
        let holders = queue.holders_against(request).map(|held| &held.claim.request);
        match waits {
            Waits::All => {
                holders.map(|held| held.owner).chain(queue.waiters_against(position)).collect()
            }
            Waits::Unbounded => {
                holders.filter(|held| !request.may_pass(held)).map(|held| held.owner).collect()
            }
        }
    }

    /// Returns whether a session is among some, or these wait for it, directly or through others.
    pub(super) fn leads_to(
        &self,
        mut next: Vec<LockOwner>,
        owner: LockOwner,
        waits: Waits,
        other_waits: &OtherWaits<'_>,
    ) -> bool {
        let mut seen = HashSet::new();
        while let Some(reached) = next.pop() {
            if reached == owner {
                return true;
            }
            if seen.insert(reached) {
                next.extend(self.blockers(reached, waits));
                next.extend(other_waits(reached));
            }
        }
        false
    }

    /// Returns the sessions that wait for a table of a tenant.
    pub(super) fn waiters(&self, tenant: TenantId) -> impl Iterator<Item = LockOwner> {
        let own = self.awaited.iter().filter(move |(_, table)| table.tenant == tenant);
        own.map(|(owner, _)| *owner)
    }

    /// Returns the answer to a report; `None` if it is not the last one of its node.
    pub(super) fn view(&mut self, report: &Report) -> Option<NodeView> {
        let node = self.nodes.get_mut(&report.node).filter(|node| node.last == report.stamp)?;
        let contests = |claim: &TableClaim| {
            claim.request.mode.excludes_writers() && claim.status != Status::Deadlock
        };
        let contested = self.queues.iter().filter(|(_, queue)| queue.claims().any(contests));
        let contested: BTreeSet<_> = contested.map(|(table, _)| *table).collect();
        // With this answer the node may grant locks on the other tables again.
        node.reported.retain(|table| contested.contains(table));
        let claims = self.queues.values().flat_map(Queue::claims);
        let own = claims.filter(|claim| claim.request.owner.node == report.node);
        Some(NodeView { contested, statuses: own.map(|claim| (claim.id, claim.status)).collect() })
    }
}

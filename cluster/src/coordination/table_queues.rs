//! The holders and the queue of each locked table, as the keeper has them. It reads no clock and
//! sends nothing.
//!
//! A node grants weak locks by itself while it has a lease, except on *contested* tables: those for
//! which a mode that excludes writers is held or awaited. Each `Report` has all claims of a node
//! that the keeper must know, and replaces the one before.
//!
//! Invariant: such a mode is granted only once each node with a lease has reported its weak locks
//! of the table. If a node without a lease stores rows beside it, the lock is `Breached`.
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
/// How long a waiting request, or an idle transaction, may hold up appends.
pub const APPEND_DELAY_MAX: Duration = Duration::from_secs(10);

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
    /// After so long it fails if it is part of a deadlock.
    pub deadlock_timeout: Duration,
    /// Always true. Only nodes of 0.5.0 read it, and would otherwise let others pass the lock.
    #[serde(default)]
    pub is_firm: bool,
    /// Whether it is for adding rows to a series table or a hypertable.
    #[serde(default)]
    pub is_append: bool,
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
    /// It waits for other sessions. Nodes of 0.5.0 have a second name for that.
    #[serde(alias = "Waiting")]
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
    #[serde(default)]
    pub(super) overdue: Overdue,
}

/// The sessions that have held up appends for [`APPEND_DELAY_MAX`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Overdue {
    /// The owners and ids of the requests that appends are queued behind.
    pub(super) requests: HashSet<(LockOwner, u64)>,
    /// The holders of the locks that appends wait for, and all sessions that those wait for.
    pub(super) holders: HashSet<LockOwner>,
}

/// Returns the sessions for whose advisory locks and rows a session waits.
pub(super) type OtherWaits<'a> = dyn Fn(LockOwner) -> Vec<LockOwner> + 'a;

/// Which waits a search follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Waits {
    All,
    /// Those for a holder. Only they can form a deadlock, because a queue can be reordered.
    ForHolders,
}

/// The table locks of a cluster.
#[derive(Debug, Default)]
pub(super) struct TableQueues {
    nodes: HashMap<NodeId, NodeLease>,
    queues: BTreeMap<LockedTable, Queue>,
    /// The table that a session has last waited for.
    awaited: HashMap<LockOwner, LockedTable>,
    overdue: Overdue,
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
    /// When it first held up an append. A client that gives up and tries again does not reset that.
    delays_since: Option<Instant>,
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
}

impl Entry {
    /// Notes whether it holds up one of some waiters that appends. Returns whether it is overdue.
    fn note_delay(&mut self, waiters: &[Self], now: Instant) -> bool {
        let TableClaim { request, status, .. } = self.claim;
        let is_delayed = |waiter: &Self| {
            waiter.claim.request.is_append
                && waiter.claim.status == Status::Blocked
                && waiter.claim.request.conflicts_with(&request)
        };
        request.mode.excludes_writers()
            && status != Status::Deadlock
            && waiters.iter().any(is_delayed)
            && *self.delays_since.get_or_insert(now) + APPEND_DELAY_MAX <= now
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
    /// Returns the owners of the locks that a request conflicts with.
    fn holders_against<'a>(
        &'a self,
        request: &'a TableRequest,
    ) -> impl Iterator<Item = LockOwner> + 'a {
        let held = self.held.iter().map(|entry| &entry.claim.request);
        held.filter(move |held| held.conflicts_with(request)).map(|held| held.owner)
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
            !request.is_nowait && self.holders_against(request).any(|holder| holder == owner)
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
            self.holders_against(&waiter.claim.request).any(|holder| holder == owner)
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
            same.is_some() && new.remove(&known.id).is_some()
        });
        // An earlier keeper or lease has granted the others, and they may have conflicted since.
        let is_valid =
            |claim: &&TableClaim| claim.request.mode.is_weak() || !claim.status.is_held();
        for claim in new.into_values().filter(is_valid) {
            let queue = self.queues.entry(claim.request.table).or_default();
            let entry = Entry { claim: *claim, since: now, delays_since: None };
            if claim.status.is_held() {
                queue.hold(entry);
            } else {
                self.awaited.insert(claim.request.owner, claim.request.table);
                queue.enter(entry);
            }
        }
        true
    }

    fn retain(&mut self, mut stays: impl FnMut(&TableClaim) -> bool) {
        self.awaited.clear();
        for (table, queue) in &mut self.queues {
            queue.held.retain(|entry| stays(&entry.claim));
            queue.waiting.retain(|entry| stays(&entry.claim));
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
        self.overdue = self.find_overdue(now, other_waits);
        has_changed
    }

    fn find_overdue(&mut self, now: Instant, other_waits: &OtherWaits<'_>) -> Overdue {
        let (mut requests, mut holders) = (HashSet::new(), Vec::new());
        for Queue { held, waiting } in self.queues.values_mut() {
            for entry in held {
                if entry.note_delay(waiting, now) {
                    holders.push(entry.claim.request.owner);
                }
            }
            let mut rest = waiting.as_mut_slice();
            while let Some((entry, later)) = rest.split_first_mut() {
                if entry.note_delay(later, now) {
                    requests.insert((entry.claim.request.owner, entry.claim.id));
                }
                rest = later;
            }
        }
        Overdue { requests, holders: self.awaited_from(holders, Waits::All, other_waits) }
    }

    fn advance_queue(
        &mut self,
        table: LockedTable,
        now: Instant,
        other_waits: &OtherWaits<'_>,
    ) -> bool {
        let (mut position, mut has_changed) = (0, false);
        while let Some(entry) = self.queues[&table].waiting.get(position) {
            let before = entry.claim.status;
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
        let holders: Vec<LockOwner> = queue.holders_against(request).collect();
        if !holders.is_empty() {
            let is_due = *since + request.deadlock_timeout <= now;
            let is_victim = queue.closes_cycle(&queue.waiting[position])
                || (is_due && waits_for_own(holders, Waits::ForHolders));
            return if is_victim { Status::Deadlock } else { Status::Blocked };
        }
        // A cycle through the order of a queue is no deadlock: the request goes first.
        let is_ahead = |waiter: LockOwner| !waits_for_own(vec![waiter], Waits::All);
        if queue.waiters_against(position).any(is_ahead) {
            return Status::Blocked;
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
        let holders = queue.holders_against(&queue.waiting[position].claim.request);
        match waits {
            Waits::All => holders.chain(queue.waiters_against(position)).collect(),
            Waits::ForHolders => holders.collect(),
        }
    }

    /// Returns whether a session is among some, or these wait for it, directly or through others.
    pub(super) fn leads_to(
        &self,
        first: Vec<LockOwner>,
        owner: LockOwner,
        waits: Waits,
        other_waits: &OtherWaits<'_>,
    ) -> bool {
        self.awaited_from(first, waits, other_waits).contains(&owner)
    }

    /// Returns some sessions, and all that they wait for, directly or through others.
    fn awaited_from(
        &self,
        mut next: Vec<LockOwner>,
        waits: Waits,
        other_waits: &OtherWaits<'_>,
    ) -> HashSet<LockOwner> {
        let mut seen = HashSet::new();
        while let Some(reached) = next.pop() {
            if seen.insert(reached) {
                next.extend(self.blockers(reached, waits));
                next.extend(other_waits(reached));
            }
        }
        seen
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
        let statuses = own.map(|claim| (claim.id, claim.status)).collect();
        Some(NodeView { contested, statuses, overdue: self.overdue.clone() })
    }
}

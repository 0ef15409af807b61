//! Who holds and who awaits which lock. It reads no clock and sends nothing. Tables and rows have their
//! own parts, `table_queues` and `row_queues`; deadlocks are found among the waits of all three.
//! Invariant: the lock of a key has one holder, or all its holders share it.
// FORMAT: docs/formats/rpc.md, v1

use std::collections::HashMap;

use model::{NodeId, TableId, TenantId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::coordination::row_queues::RowQueues;
use crate::coordination::stamp::Stamp;
use crate::coordination::table_queues::{TableQueues, Waits};

/// The most keys that one tenant locks at once.
pub const ADVISORY_LOCKS_MAX: usize = 1 << 18;

/// What is locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LockKey {
    /// A number.
    One(i64),
    /// A pair of numbers, which never conflicts with a single one.
    Pair(i32, i32),
    /// A hash, whose loss ends no session: of a slot, or of a view's store.
    Row(u64),
    /// A materialized view: any number of dumps hold it in one mode, or of seals in the other.
    View(TableId),
    /// A table. Only a node of 0.5.0 has it, from a LOCK TABLE before its catalog had version 7.
    Table(TableId),
}

/// How a key is locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LockMode {
    /// By one session.
    Exclusive,
    /// By any number of sessions.
    Shared,
}

/// A session that takes locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LockOwner {
    pub(super) node: NodeId,
    pub(super) id: Stamp,
    /// The number by which clients know the session; 0 if it has no connection.
    pub pid: i32,
}

/// A lock that a session holds or wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Claim {
    /// Each tenant has keys of its own.
    pub tenant: TenantId,
    /// What is locked.
    pub key: LockKey,
    /// How it is locked.
    pub mode: LockMode,
    /// By whom.
    pub owner: LockOwner,
}

/// How a request for a lock ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockOutcome {
    /// The session holds the lock.
    Granted,
    /// Another session is in the way.
    Busy,
    /// The sessions in the way wait for this one.
    Deadlock,
    /// [`ADVISORY_LOCKS_MAX`] keys are locked.
    Full,
}

/// A session that waits for another, by their process ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionWait {
    /// The one that waits.
    pub waiter: i32,
    /// The one that holds a conflicting lock, or is ahead in the queue for one.
    pub blocker: i32,
    /// Whether that is the lock of a row.
    pub is_for_row: bool,
}

/// Renews the lease of a node and releases some of its locks.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Renewal {
    pub(super) node: NodeId,
    pub(super) stamp: Stamp,
    /// The stamp of the renewal that opened the lease. One that names itself opens a lease without locks.
    pub(super) opened: Stamp,
    pub(super) released: Vec<Claim>,
}

#[derive(Debug)]
struct Lease {
    opened: Stamp,
    last: Stamp,
    /// `None`: it does not expire.
    until: Option<Instant>,
}

/// The locks of a cluster.
#[derive(Debug, Default)]
pub(super) struct LockTable {
    leases: HashMap<NodeId, Lease>,
    held: Holders,
    awaited: HashMap<LockOwner, Claim>,
    pub(super) tables: TableQueues,
    pub(super) rows: RowQueues,
}

type Holders = HashMap<TenantId, HashMap<LockKey, Vec<Claim>>>;

fn blockers(held: &Holders, claim: Claim) -> impl Iterator<Item = LockOwner> {
    let conflicts = move |held: &&Claim| {
        let are_opposed = match claim.key {
            LockKey::View(_) => held.mode != claim.mode,
            _ => [held.mode, claim.mode].contains(&LockMode::Exclusive),
        };
        held.owner != claim.owner && are_opposed
    };
    let holders = held.get(&claim.tenant).and_then(|keys| keys.get(&claim.key));
    holders.into_iter().flatten().filter(conflicts).map(|held| held.owner)
}

/// Returns the sessions in the way of the claim that a session awaits, if there is one.
fn key_waits(held: &Holders, awaited: Option<&Claim>) -> Vec<LockOwner> {
    awaited.map_or_else(Vec::new, |claim| blockers(held, *claim).collect())
}

impl LockTable {
    pub(super) fn new(tables: TableQueues) -> Self {
        Self { tables, ..Self::default() }
    }

    /// Applies a renewal. Returns false, and changes nothing, if its lease is gone or a later one has overtaken it.
    pub(super) fn renew(&mut self, renewal: &Renewal, until: Option<Instant>) -> bool {
        let Renewal { node, stamp, opened, released } = renewal;
        let known = self.leases.get(node);
        if known.is_some_and(|lease| lease.last >= *stamp) {
            return false;
        }
        if opened == stamp {
            self.release_node(*node);
        } else if known.is_none_or(|lease| lease.opened != *opened) {
            return false;
        }
        self.leases.insert(*node, Lease { opened: *opened, last: *stamp, until });
        for claim in released {
            let keys = self.held.entry(claim.tenant).or_default();
            let Some(holders) = keys.get_mut(&claim.key) else { continue };
            holders.retain(|held| held != claim);
            if holders.is_empty() {
                keys.remove(&claim.key);
            }
        }
        true
    }

    /// Releases the locks of nodes whose lease is over.
    pub(super) fn expire(&mut self, now: Instant) {
        let over = self.leases.extract_if(|_, lease| lease.until.is_some_and(|until| until <= now));
        let nodes: Vec<NodeId> = over.map(|(node, _)| node).collect();
        nodes.into_iter().for_each(|node| self.release_node(node));
    }

    fn release_node(&mut self, node: NodeId) {
        for keys in self.held.values_mut() {
            keys.retain(|_, holders| {
                holders.retain(|held| held.owner.node != node);
                !holders.is_empty()
            });
        }
    }

    /// Grants a lock unless another session is in the way.
    pub(super) fn take(&mut self, claim: Claim) -> LockOutcome {
        if self.is_blocked(claim) {
            return LockOutcome::Busy;
        }
        let keys = self.held.entry(claim.tenant).or_default();
        if keys.len() >= ADVISORY_LOCKS_MAX {
            return LockOutcome::Full;
        }
        keys.entry(claim.key).or_default().push(claim);
        LockOutcome::Granted
    }

    pub(super) fn is_blocked(&self, claim: Claim) -> bool {
        blockers(&self.held, claim).next().is_some()
    }

    pub(super) fn begin_wait(&mut self, claim: Claim) {
        self.awaited.insert(claim.owner, claim);
    }

    pub(super) fn end_wait(&mut self, claim: Claim) {
        if self.awaited.get(&claim.owner) == Some(&claim) {
            self.awaited.remove(&claim.owner);
        }
    }

    /// Returns whether the sessions in the way of a claim wait for its owner, directly or through others.
    pub(super) fn is_deadlocked(&self, claim: Claim) -> bool {
        self.leads_to(blockers(&self.held, claim).collect(), claim.owner)
    }

    /// Withdraws a request for rows whose holders wait for its owner. Returns whether it did.
    pub(super) fn break_row_deadlock(&mut self, id: Stamp, owner: LockOwner) -> bool {
        self.rows.begin_search(id)
            && self.leads_to(self.rows.blockers(owner), owner)
            && self.rows.release(&[id])
    }

    fn leads_to(&self, first: Vec<LockOwner>, owner: LockOwner) -> bool {
        let Self { held, awaited, tables, rows, .. } = self;
        let others = |owner| [key_waits(held, awaited.get(&owner)), rows.blockers(owner)].concat();
        tables.leads_to(first, owner, Waits::ForHolders, &others)
    }

    /// Decides the requests for table locks. Returns whether anything changed.
    pub(super) fn advance_tables(&mut self, now: Instant) -> bool {
        let Self { held, awaited, tables, rows, .. } = self;
        let others = |owner| [key_waits(held, awaited.get(&owner)), rows.blockers(owner)].concat();
        tables.advance(now, &others)
    }

    /// Lists who waits for whom in a tenant.
    pub(super) fn waits(&self, tenant: TenantId) -> Vec<SessionWait> {
        let for_keys = self.awaited.values().filter(|claim| claim.tenant == tenant);
        let for_keys = for_keys.map(|claim| (claim.owner, key_waits(&self.held, Some(claim))));
        let for_tables = self.tables.waiters(tenant);
        let for_tables = for_tables.map(|owner| (owner, self.tables.blockers(owner, Waits::All)));
        let for_rows = self.rows.waiters(tenant).map(|owner| (owner, self.rows.blockers(owner)));
        let mut waits = Vec::new();
        let others = for_keys.chain(for_tables).map(|wait| (wait, false));
        for ((waiter, blockers), is_for_row) in others.chain(for_rows.map(|wait| (wait, true))) {
            let wait = |blocker: &LockOwner| SessionWait {
                waiter: waiter.pid,
                blocker: blocker.pid,
                is_for_row,
            };
            waits.extend(blockers.iter().map(wait));
        }
        waits
    }

    /// Lists the claims of a tenant, and whether each is granted.
    pub(super) fn claims(&self, tenant: TenantId) -> Vec<(Claim, bool)> {
        let held =
            self.held.values().flat_map(HashMap::values).flatten().map(|claim| (*claim, true));
        let awaited = self.awaited.values().map(|claim| (*claim, false));
        held.chain(awaited).filter(|(claim, _)| claim.tenant == tenant).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn claim(node: u64, key: i64, mode: LockMode) -> Claim {
        let owner = LockOwner { node: NodeId(node), id: Stamp::default(), pid: 0 };
        Claim { tenant: TenantId(1), key: LockKey::One(key), mode, owner }
    }

    fn renewal(opened: u64, sequence: u64, released: &[Claim]) -> Renewal {
        let [opened, stamp] = [opened, sequence].map(|sequence| Stamp { session: 1, sequence });
        Renewal { node: NodeId(1), stamp, opened, released: released.to_vec() }
    }

    #[test]
    fn only_shared_locks_of_a_tenant_have_several_holders() {
        let mut table = LockTable::default();
        assert_eq!(table.take(claim(1, 7, LockMode::Shared)), LockOutcome::Granted);
        assert!(!table.is_blocked(claim(1, 7, LockMode::Exclusive)));
        assert_eq!(table.take(claim(2, 7, LockMode::Shared)), LockOutcome::Granted);
        let exclusive = claim(1, 7, LockMode::Exclusive);
        assert_eq!(table.take(exclusive), LockOutcome::Busy);
        assert_eq!(table.take(Claim { tenant: TenantId(2), ..exclusive }), LockOutcome::Granted);
        assert_eq!(table.claims(TenantId(2)).len(), 1);
    }

    #[test]
    fn a_release_that_arrives_late_does_not_free_a_newer_lock() {
        let (mut table, own) = (LockTable::default(), claim(1, 7, LockMode::Exclusive));
        assert!(
            table.renew(&renewal(2, 2, &[]), None) && table.renew(&renewal(2, 4, &[own]), None)
        );
        table.take(own);
        assert!(
            !table.renew(&renewal(2, 3, &[own]), None) && !table.renew(&renewal(1, 1, &[]), None)
        );
        assert!(table.is_blocked(claim(2, 7, LockMode::Shared)));
    }

    #[test]
    fn an_expired_lease_frees_its_locks_and_cannot_be_renewed() {
        let (mut table, now) = (LockTable::default(), Instant::now());
        let until = now + Duration::from_secs(1);
        table.renew(&renewal(2, 2, &[]), Some(until));
        table.take(claim(1, 7, LockMode::Exclusive));
        table.expire(now);
        assert!(table.is_blocked(claim(2, 7, LockMode::Shared)));
        table.expire(until);
        assert!(!table.is_blocked(claim(2, 7, LockMode::Shared)));
        assert!(!table.renew(&renewal(2, 3, &[]), None));
        // A delayed request opens another lease, not the one that expired.
        table.renew(&renewal(1, 1, &[]), None);
        assert!(!table.renew(&renewal(2, 4, &[]), None));
    }

    #[test]
    fn only_the_sessions_of_a_cycle_are_deadlocked() {
        let mut table = LockTable::default();
        let wants = |node, key| claim(node, key, LockMode::Exclusive);
        for (node, key) in [(1, 1), (2, 2), (3, 3)] {
            table.take(wants(node, key));
        }
        table.begin_wait(wants(1, 2));
        assert!(!table.is_deadlocked(wants(3, 1)));
        table.begin_wait(wants(2, 3));
        table.begin_wait(wants(3, 1));
        assert!(table.is_deadlocked(wants(3, 1)) && !table.is_deadlocked(wants(4, 1)));
    }
}

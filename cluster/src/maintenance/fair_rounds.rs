//! The order of flushes and of compactions within a round: tenants in turn, by their weights.
//!
//! A round serves each vnode of its first list once. A tenant that becomes due meanwhile joins, so
//! it never waits for all the vnodes of another.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use meta::{Catalog, ObjectLimits};
use model::{TenantId, VnodeId};

/// After so much work, a round looks for further tenants.
const LIST_INTERVAL: Duration = Duration::from_millis(100);
/// Each step counts as at least so long.
const STEP_MIN: Duration = Duration::from_millis(1);

/// A vnode, and the tenant whose share its upkeep uses.
#[derive(Clone, Copy, Debug)]
pub(super) struct TenantVnode {
    pub(super) vnode: VnodeId,
    pub(super) tenant: TenantId,
    weight: u32,
}

#[derive(Debug, Default)]
pub(super) struct FairRound {
    /// The vnodes of the first list that are still to be served.
    remaining: BTreeSet<VnodeId>,
    /// None of these queues is empty.
    queues: BTreeMap<TenantId, VecDeque<TenantVnode>>,
    /// The time that each tenant has used, divided by its weight.
    virtual_times: BTreeMap<TenantId, Duration>,
    since_list: Duration,
}

impl TenantVnode {
    /// Finds the tenant. Vnodes that were dropped belong to none, and take their turns together.
    pub(super) fn new(catalog: &Catalog, vnode: VnodeId) -> Self {
        let database = catalog.replica_set_of(vnode).map(|(bucket, _)| bucket.database);
        let tenant =
            database.and_then(|id| catalog.quota_tenant(catalog.database_by_id(id)?.tenant));
        Self {
            vnode,
            tenant: tenant.map(|tenant| tenant.id).unwrap_or_default(),
            weight: tenant
                .map_or(ObjectLimits::DEFAULT_CPU_WEIGHT, |tenant| tenant.limits.weight()),
        }
    }
}

impl FairRound {
    pub(super) fn new(due: Vec<TenantVnode>) -> Self {
        let remaining = due.iter().map(|due| due.vnode).collect();
        let mut round = Self { remaining, ..Self::default() };
        round.admit(due);
        round
    }

    /// Returns the vnode whose turn it is. It calls `list` from time to time for those that are due.
    pub(super) fn next(&mut self, list: impl FnOnce() -> Vec<TenantVnode>) -> Option<TenantVnode> {
        if self.remaining.is_empty() {
            return None;
        }
        if self.since_list >= LIST_INTERVAL {
            self.admit(list());
        }
        let tenant = *self.queues.keys().min_by_key(|tenant| self.virtual_times.get(*tenant))?;
        let queue = self.queues.get_mut(&tenant)?;
        let next = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&tenant);
        }
        self.remaining.remove(&next.vnode);
        Some(next)
    }

    /// Notes how long a step has taken.
    pub(super) fn charge(&mut self, served: TenantVnode, elapsed: Duration) {
        self.since_list += elapsed;
        let used = elapsed.max(STEP_MIN) / served.weight.max(1);
        *self.virtual_times.entry(served.tenant).or_default() += used;
    }

    /// Adds the tenants that have no queue. They get no credit for the time before.
    fn admit(&mut self, mut due: Vec<TenantVnode>) {
        let times = self.queues.keys().filter_map(|tenant| self.virtual_times.get(tenant));
        let now = times.min().copied().unwrap_or_default();
        due.retain(|due| !self.queues.contains_key(&due.tenant));
        for due in due {
            let time = self.virtual_times.entry(due.tenant).or_default();
            *time = now.max(*time);
            self.queues.entry(due.tenant).or_default().push_back(due);
        }
        self.since_list = Duration::ZERO;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vnodes(tenant: u32, weight: u32, count: u64) -> Vec<TenantVnode> {
        let ids = (0..count).map(|number| VnodeId(u64::from(tenant) * 1_000 + number));
        ids.map(|vnode| TenantVnode { vnode, tenant: TenantId(tenant), weight }).collect()
    }

    /// Returns the tenant of each step.
    fn order(first: Vec<TenantVnode>, later: &[TenantVnode]) -> Vec<u32> {
        let (mut round, mut order) = (FairRound::new(first), Vec::new());
        while let Some(next) = round.next(|| later.to_vec()) {
            round.charge(next, LIST_INTERVAL);
            order.push(next.tenant.0);
        }
        order
    }

    #[test]
    fn tenants_take_turns_by_weight_and_each_vnode_is_served_once() {
        let first = [vnodes(1, 100, 5), vnodes(2, 200, 4)].concat();
        assert_eq!(order(first, &[]), [1, 2, 2, 1, 2, 2, 1, 1, 1]);
    }

    #[test]
    fn a_tenant_that_becomes_due_joins_a_long_round_but_does_not_prolong_it() {
        let later = [vnodes(1, 100, 4), vnodes(2, 100, 1)].concat();
        assert_eq!(order(vnodes(1, 100, 4), &later), [1, 1, 2, 1, 2, 1]);
    }
}

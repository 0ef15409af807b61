//! Decides who pays when memory runs out: the tenant whose statements hold the most.
//!
//! The watchdog stops that tenant's statements. The pool of queries lets the others borrow, so that
//! only that tenant's operators spill or fail. Holdings are the allocator's figures.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use model::TenantId;
use values::token::{self, StatementToken};

use crate::database::memory_ledger::MemoryLedger;

/// The pool lends its size divided by this.
const LOAN_DIVISOR: usize = 4;
/// A tenant may borrow while another holds so many times as much.
const LENDER_FACTOR: usize = 2;

/// The memory of one statement.
#[derive(Clone, Copy, Debug)]
pub(super) struct Holding {
    pub(super) tenant: Option<TenantId>,
    pub(super) bytes: usize,
}

/// Returns the holdings of the statements that run.
pub(super) type Holdings = Box<dyn Fn() -> Vec<Holding> + Send + Sync>;

/// The pool of all queries. It asks for the holdings only when it is full.
pub(super) struct LendingPool {
    ledger: MemoryLedger,
    size_bytes: usize,
    holdings: Holdings,
}

impl Holding {
    pub(super) fn from_token(token: &StatementToken) -> Self {
        let (tenant, account) = (token.share().map(|share| share.quota_tenant()), token.account());
        Self { tenant, bytes: account.heap_bytes() + account.overflow_bytes() }
    }
}

/// Returns the position of the statement to stop: the largest of the tenant that holds the most.
/// None is stopped while all are smaller than `spared_bytes`.
pub(super) fn choose_victim(holdings: &[Holding], spared_bytes: usize) -> Option<usize> {
    holdings.iter().find(|holding| holding.bytes >= spared_bytes)?;
    let (tenant, _) = totals(holdings).into_iter().max_by_key(|(_, bytes)| *bytes)?;
    let own = holdings.iter().enumerate().filter(|(_, holding)| holding.tenant == tenant);
    own.max_by_key(|(_, holding)| holding.bytes).map(|(position, _)| position)
}

/// Returns whether a tenant that takes `additional` bytes for a reservation of `reserved` ones
/// would still hold much less than another.
fn may_borrow(holdings: &[Holding], tenant: TenantId, reserved: usize, additional: usize) -> bool {
    let mut others = totals(holdings);
    let own = others.remove(&Some(tenant)).unwrap_or(0).max(reserved).saturating_add(additional);
    others.into_values().any(|bytes| bytes / LENDER_FACTOR >= own)
}

fn totals(holdings: &[Holding]) -> BTreeMap<Option<TenantId>, usize> {
    let mut totals = BTreeMap::new();
    for holding in holdings {
        *totals.entry(holding.tenant).or_default() += holding.bytes;
    }
    totals
}

impl LendingPool {
    pub(super) fn new(size_bytes: usize, holdings: Holdings) -> Self {
        Self { ledger: MemoryLedger::default(), size_bytes, holdings }
    }

    fn may_lend(&self, reservation: &MemoryReservation, additional: usize) -> bool {
        let tenant = token::current().and_then(|token| token.share().map(Arc::clone));
        let bytes_max = self.size_bytes.saturating_add(self.size_bytes / LOAN_DIVISOR);
        self.reserved().saturating_add(additional) <= bytes_max
            && tenant.is_some_and(|share| {
                may_borrow(&(self.holdings)(), share.quota_tenant(), reservation.size(), additional)
            })
    }
}

impl MemoryPool for LendingPool {
    fn name(&self) -> &'static str {
        "queries"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.ledger.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.ledger.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.ledger.grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.ledger.shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        match self.ledger.try_grow(self.size_bytes, reservation, additional) {
            Err(_) if self.may_lend(reservation, additional) => {
                self.ledger.grow(reservation, additional);
                Ok(())
            }
            outcome => outcome,
        }
    }

    fn reserved(&self) -> usize {
        self.ledger.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.size_bytes)
    }
}

impl fmt::Debug for LendingPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.ledger, f)
    }
}

impl fmt::Display for LendingPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "queries: {} of {} bytes", self.reserved(), self.size_bytes)
    }
}

#[cfg(test)]
mod tests {
    use values::shares::{Claimant, Scheduler};

    use super::*;

    fn holdings(all: &[(u32, usize)]) -> Vec<Holding> {
        all.iter()
            .map(|&(tenant, bytes)| Holding { tenant: Some(TenantId(tenant)), bytes })
            .collect()
    }

    #[test]
    fn the_tenant_that_holds_the_most_pays_even_with_smaller_statements() {
        let all = holdings(&[(1, 50), (2, 20), (2, 30), (2, 25)]);
        assert_eq!(choose_victim(&all, 40), Some(2));
        assert_eq!(choose_victim(&all[..3], 60), None);
        assert_eq!(choose_victim(&all[..2], 40), Some(0));
    }

    #[test]
    fn a_full_pool_lends_a_quarter_to_small_tenants_and_nothing_to_the_largest() {
        let pool: Arc<dyn MemoryPool> =
            Arc::new(LendingPool::new(1_000, Box::new(|| holdings(&[(1, 1_000)]))));
        let (scheduler, reservation) =
            (Arc::new(Scheduler::new(1)), MemoryConsumer::new("rows").register(&pool));
        reservation.grow(1_000);
        let grows = |tenant, bytes| {
            let tenant = TenantId(tenant);
            let share = scheduler.share(Claimant { tenant, quota_tenant: tenant, weight: 1 });
            let own = reservation.new_empty();
            Arc::new(StatementToken::with_share(share)).enter(|| own.try_grow(bytes).is_ok())
        };
        assert_eq!([grows(1, 1), grows(2, 250), grows(2, 251)], [false, true, false]);
    }
}

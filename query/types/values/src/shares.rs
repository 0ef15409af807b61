//! Shares the processors among tenants, and counts the time that each has used.
//!
//! While several tenants work, a task needs a *turn* for each poll, and long work for each quantum.
//! A tenant that works alone needs none. [`crate::token`] calls this wherever work begins or ends.
//!
//! Nothing here can deadlock: nested work runs in the turn of the outermost, a task that waits
//! holds no thread, and every turn expires.

mod queue;
mod stopwatch;

use std::cell::RefCell;
use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::Duration;

use model::TenantId;

use queue::{Request, TurnId, TurnQueue};
use stopwatch::Stopwatch;

/// Turns are needed for so many ticks after the work of one tenant has followed that of another.
const CONTENTION_TICKS: u32 = 50;
/// A statement needs no turn for its first processor time, so that a small one changes no thread.
const FREE_NS: u64 = 2_000_000;
/// While tenants compete, each may work for so long without a turn in a period. Otherwise a flood
/// of small statements would escape the queue.
const ALLOWANCE_NS: u64 = 25_000_000;
const PERIOD_TICKS: u64 = 10;
/// A poll that has computed for so long has probably yielded, and wants another turn at once.
const SLICE_NS: u64 = 400_000;
/// Work that does not yield asks for a new turn after so much processor time.
const QUANTUM_NS: u64 = 5_000_000;
/// Such work blocks its thread for at most so many pauses, because it may hold a mutex.
const PAUSES_MAX: usize = 50;
const PAUSE: Duration = Duration::from_millis(20);
/// No tenant has this id.
const NO_TENANT: u32 = 0;

thread_local! {
    /// The outermost work of this thread.
    static WORK: RefCell<Option<Work>> = const { RefCell::new(None) };
}

/// The processors of one node. Its owner calls [`Self::tick`] about every 10 ms.
#[derive(Debug)]
pub struct Scheduler {
    queue: Mutex<TurnQueue>,
    last_tenant: AtomicU32,
    contention_ticks: AtomicU32,
    ticks: AtomicU64,
    waits: AtomicU64,
    meters: Mutex<HashMap<TenantId, Arc<Meter>>>,
}

/// The processor time of one tenant.
#[derive(Debug, Default)]
struct Meter {
    /// Since it was last taken.
    used_ns: AtomicU64,
    /// The last period in which it has worked without a turn beside another tenant, and how long.
    period: AtomicU64,
    free_ns: AtomicU64,
}

/// The tenant for which a statement runs.
#[derive(Clone, Copy, Debug)]
pub struct Claimant {
    /// The tenant whose processor time it is.
    pub tenant: TenantId,
    /// The tenant whose share it uses: the first of an instance, and otherwise the same.
    pub quota_tenant: TenantId,
    /// The weight of that share.
    pub weight: u32,
}

/// One statement's part in its tenant's share.
#[derive(Debug)]
pub struct StatementShare {
    scheduler: Arc<Scheduler>,
    claimant: Claimant,
    meter: Arc<Meter>,
    used_ns: AtomicU64,
}

/// A turn, or a place in the queue for one. Dropping it gives it up.
#[derive(Debug)]
pub(crate) struct Turn {
    share: Arc<StatementShare>,
    /// `None` once it has ended.
    id: Option<TurnId>,
}

/// Measures the work of this thread until it is dropped.
pub(crate) struct WorkGuard(());

struct Work {
    share: Arc<StatementShare>,
    stopwatch: Stopwatch,
    turn: Option<Turn>,
    /// The processor time since its turn began.
    used_ns: u64,
}

impl Scheduler {
    /// Makes one that grants as many turns at once as there are threads.
    pub fn new(threads: usize) -> Self {
        let (last_tenant, contention_ticks, ticks, waits, meters) = Default::default();
        let queue = Mutex::new(TurnQueue::new(threads));
        Self { queue, last_tenant, contention_ticks, ticks, waits, meters }
    }

    /// Returns the share of a new statement.
    pub fn share(self: &Arc<Self>, claimant: Claimant) -> StatementShare {
        let meter = Arc::clone(lock(&self.meters).entry(claimant.tenant).or_default());
        StatementShare { scheduler: Arc::clone(self), claimant, meter, used_ns: AtomicU64::new(0) }
    }

    /// Lets turns expire, and ends the queueing once a tenant is alone.
    pub fn tick(&self) {
        self.ticks.fetch_add(1, Relaxed);
        let left = self.contention_ticks.try_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        let mut queue = lock(&self.queue);
        queue.tick();
        let wakers = if left.is_ok() { queue.grant() } else { queue.release_all() };
        drop(queue);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Notes that no statement runs, so that the next tenant counts as alone.
    pub fn rest(&self) {
        self.last_tenant.store(NO_TENANT, Relaxed);
        self.contention_ticks.store(0, Relaxed);
    }

    /// Returns the nanoseconds that tenants have computed since the last call, and forgets them.
    pub fn take_cpu_ns(&self) -> Vec<(TenantId, u64)> {
        let mut taken = Vec::new();
        lock(&self.meters).retain(|tenant, meter| {
            let is_in_use = Arc::strong_count(meter) > 1;
            taken.push((*tenant, meter.used_ns.swap(0, Relaxed)));
            is_in_use
        });
        taken.retain(|(_, used_ns)| *used_ns > 0);
        taken
    }

    /// Returns how often a task has found all threads taken.
    pub fn waits(&self) -> u64 {
        self.waits.load(Relaxed)
    }

    /// Returns the present period, while tenants compete.
    fn contended_period(&self) -> Option<u64> {
        (self.contention_ticks.load(Relaxed) > 0).then(|| self.ticks.load(Relaxed) / PERIOD_TICKS)
    }

    /// A tenant that works alone only reads here.
    fn note_work(&self, tenant: TenantId) {
        if self.last_tenant.load(Relaxed) != tenant.0
            && ![NO_TENANT, tenant.0].contains(&self.last_tenant.swap(tenant.0, Relaxed))
        {
            self.contention_ticks.store(CONTENTION_TICKS, Relaxed);
        }
    }
}

impl Meter {
    /// A lap that races with the start of a period may be lost, which does no harm.
    fn spend_allowance(&self, period: u64, lap_ns: u64) {
        if self.period.swap(period, Relaxed) != period {
            self.free_ns.store(0, Relaxed);
        }
        self.free_ns.fetch_add(lap_ns, Relaxed);
    }

    fn has_allowance(&self, period: u64) -> bool {
        self.period.load(Relaxed) != period || self.free_ns.load(Relaxed) < ALLOWANCE_NS
    }
}

impl StatementShare {
    /// Returns the tenant whose share it uses.
    pub fn quota_tenant(&self) -> TenantId {
        self.claimant.quota_tenant
    }

    /// Takes a turn if the task needs one. Until it is granted, `queued` holds the task's place.
    pub(crate) fn poll_turn(
        self: &Arc<Self>,
        queued: &mut Option<Turn>,
        waker: &Waker,
    ) -> Poll<Option<Turn>> {
        if let Some(turn) = queued.as_ref() {
            return if turn.is_granted(waker) { Poll::Ready(queued.take()) } else { Poll::Pending };
        }
        if !self.needs_turns() {
            return Poll::Ready(None);
        }
        let mut queue = lock(&self.scheduler.queue);
        if let Some(id) = queue.try_take(self.request()) {
            return Poll::Ready(Some(self.turn(id)));
        }
        self.scheduler.waits.fetch_add(1, Relaxed);
        *queued = Some(self.turn(queue.enqueue(self.request(), waker.clone())));
        Poll::Pending
    }

    fn needs_turns(&self) -> bool {
        self.scheduler.contended_period().is_some_and(|period| {
            self.used_ns.load(Relaxed) >= FREE_NS || !self.meter.has_allowance(period)
        })
    }

    fn request(&self) -> Request {
        let Claimant { quota_tenant, weight, .. } = self.claimant;
        // Each turn holds the share, so no other statement in the queue has this address.
        Request { tenant: quota_tenant, weight, statement: std::ptr::from_ref(self).addr() as u64 }
    }

    fn turn(self: &Arc<Self>, id: TurnId) -> Turn {
        Turn { share: Arc::clone(self), id: Some(id) }
    }
}

impl Turn {
    fn is_granted(&self, waker: &Waker) -> bool {
        let mut queue = lock(&self.share.scheduler.queue);
        self.id.is_none_or(|id| queue.is_granted(id, self.share.quota_tenant(), waker))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let Some(id) = self.id else { return };
        let mut queue = lock(&self.share.scheduler.queue);
        queue.end(id, self.share.request(), 0);
        let wakers = queue.grant();
        drop(queue);
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl WorkGuard {
    /// Begins work for a statement. Returns `None` within other work, which pays for this too.
    pub(crate) fn begin(share: &Arc<StatementShare>, turn: Option<Turn>) -> Option<Self> {
        if is_working() {
            return None;
        }
        share.scheduler.note_work(share.quota_tenant());
        let (share, stopwatch) = (Arc::clone(share), Stopwatch::start());
        WORK.set(Some(Work { share, stopwatch, turn, used_ns: 0 }));
        Some(Self(()))
    }

    /// Ends a poll that is pending. A task that has used up its slice is queued again here, because
    /// Tokio wakes it only after the next turn is given away. A needless poll does no harm.
    pub(crate) fn suspend(self, waker: &Waker) -> Option<Turn> {
        let mut work = WORK.take()?;
        let has_yielded = work.measure() >= SLICE_NS && work.share.needs_turns();
        let (queued, wakers) = work.exchange_turn(has_yielded.then_some(waker));
        for waker in &wakers {
            // A plain wake would run that task next. This one lets the thread's other tasks go
            // first, so that all of them are in the queue when the next turn is given away.
            let polled = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(waker));
            debug_assert!(polled.is_pending());
        }
        queued
    }
}

impl Drop for WorkGuard {
    fn drop(&mut self) {
        if let Some(mut work) = WORK.take() {
            work.end_turn();
        }
    }
}

impl Work {
    /// Counts the time since the last call. Returns all that it has used in its turn.
    fn measure(&mut self) -> u64 {
        let lap_ns = self.stopwatch.lap_ns();
        self.share.meter.used_ns.fetch_add(lap_ns, Relaxed);
        if let Some(period) =
            self.share.scheduler.contended_period().filter(|_| self.turn.is_none())
        {
            self.share.meter.spend_allowance(period, lap_ns);
        }
        self.share.used_ns.fetch_add(lap_ns, Relaxed);
        self.used_ns += lap_ns;
        self.used_ns
    }

    fn end_turn(&mut self) {
        self.measure();
        self.exchange_turn(None).1.into_iter().for_each(Waker::wake);
    }

    /// Ends its turn, and queues `next`. Returns that place, and the tasks that get a turn.
    fn exchange_turn(&mut self, next: Option<&Waker>) -> (Option<Turn>, Vec<Waker>) {
        let ended = self.turn.take().and_then(|mut turn| turn.id.take());
        let used_ns = std::mem::take(&mut self.used_ns);
        if ended.is_none() && next.is_none() {
            return (None, Vec::new());
        }
        let (request, mut queue) = (self.share.request(), lock(&self.share.scheduler.queue));
        if let Some(id) = ended {
            queue.end(id, request, used_ns);
        }
        let queued = next.map(|waker| self.share.turn(queue.enqueue(request, waker.clone())));
        (queued, queue.grant())
    }
}

/// Gives up the turn of this thread, which is about to block.
pub fn give_up_turn() {
    WORK.with_borrow_mut(|work| work.as_mut().map(Work::end_turn));
}

/// Returns whether this thread works for a statement already.
pub(crate) fn is_working() -> bool {
    WORK.with_borrow(Option::is_some)
}

/// Lets long work that has used its quantum wait for another turn. `pause` blocks the thread until
/// it is unparked or the time has passed, and returns whether the work is still wanted.
pub(crate) fn renew_turn(pause: impl Fn(Duration) -> bool) {
    WORK.with_borrow_mut(|work| {
        let Some(work) = work else { return };
        work.share.scheduler.note_work(work.share.quota_tenant());
        if work.measure() < QUANTUM_NS {
            return;
        }
        let waker = Waker::from(Arc::new(ThreadWaker(std::thread::current())));
        let is_needed = work.share.needs_turns();
        let (queued, wakers) = work.exchange_turn(is_needed.then_some(&waker));
        wakers.into_iter().for_each(Waker::wake);
        let Some(turn) = queued else { return };
        for pauses in 0..PAUSES_MAX {
            if turn.is_granted(&waker) {
                work.turn = Some(turn);
                return;
            }
            work.share.scheduler.waits.fetch_add(u64::from(pauses == 0), Relaxed);
            if !pause(PAUSE) {
                return;
            }
        }
    });
}

struct ThreadWaker(Thread);

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;
    use crate::token::StatementToken;

    /// Returns the token of a statement that has used its free time.
    fn long_statement(scheduler: &Arc<Scheduler>, tenant: u32) -> Arc<StatementToken> {
        let tenant = TenantId(tenant);
        let share = scheduler.share(Claimant { tenant, quota_tenant: tenant, weight: 100 });
        share.used_ns.store(FREE_NS, Relaxed);
        Arc::new(StatementToken::with_share(share))
    }

    fn is_ready(work: &mut (impl Future + Unpin)) -> bool {
        pin!(work).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    /// Returns whether a task of a statement can run on another thread.
    fn runs_elsewhere(token: &Arc<StatementToken>) -> bool {
        let mut task = token.scope(std::future::ready(()));
        std::thread::spawn(move || is_ready(&mut task)).join().unwrap()
    }

    #[test]
    fn tasks_wait_only_while_tenants_compete_and_never_for_nested_or_stopped_work() {
        let scheduler = Arc::new(Scheduler::new(1));
        let [own, stopped, other] = [1, 1, 2].map(|tenant| long_statement(&scheduler, tenant));
        stopped.cancel();
        let outcomes = || {
            let mut found = [false; 3];
            assert!(is_ready(&mut own.scope(poll_fn(|_| {
                let nested = is_ready(&mut own.scope(std::future::ready(())));
                found = [runs_elsewhere(&own), nested, runs_elsewhere(&stopped)];
                Poll::Ready(())
            }))));
            found
        };
        assert_eq!((outcomes(), scheduler.waits()), ([true, true, true], 0));
        other.enter(|| ());
        assert_eq!((outcomes(), scheduler.waits()), ([false, true, true], 1));
        (0..=CONTENTION_TICKS).for_each(|_| scheduler.tick());
        assert_eq!(outcomes(), [true, true, true]);
    }

    #[test]
    fn small_statements_need_turns_once_their_tenant_has_used_its_allowance() {
        let scheduler = Arc::new(Scheduler::new(1));
        let (other, tenant) = (long_statement(&scheduler, 2), TenantId(1));
        let small = || scheduler.share(Claimant { tenant, quota_tenant: tenant, weight: 100 });
        let flood = || {
            for _ in 0..2 * ALLOWANCE_NS / SLICE_NS {
                let end = heap::thread_cpu_time() + Duration::from_nanos(SLICE_NS);
                let token = Arc::new(StatementToken::with_share(small()));
                token.enter(|| while heap::thread_cpu_time() < end {});
            }
        };
        flood();
        other.enter(|| ());
        assert!(!small().needs_turns(), "what it has used alone does not count");
        flood();
        assert!(small().needs_turns());
        (0..PERIOD_TICKS).for_each(|_| scheduler.tick());
        assert!(!small().needs_turns());
    }

    #[test]
    fn a_tenant_is_charged_once_for_nested_work_and_forgotten_after_its_last_statement() {
        const WORK_NS: u64 = 20_000_000;
        let scheduler = Arc::new(Scheduler::new(1));
        let token = long_statement(&scheduler, 1);
        let end = heap::thread_cpu_time() + Duration::from_nanos(WORK_NS);
        token.enter(|| token.enter(|| while heap::thread_cpu_time() < end {}));
        drop(token);
        let taken = scheduler.take_cpu_ns();
        assert!(
            matches!(taken[..], [(TenantId(1), used_ns)] if used_ns.abs_diff(WORK_NS) < WORK_NS * 3 / 4),
            "{taken:?}"
        );
        assert!(lock(&scheduler.meters).is_empty());
    }
}

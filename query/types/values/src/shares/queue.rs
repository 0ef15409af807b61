//! Decides who gets the next turn on a thread: start-time fair queueing of tenants, and within a
//! tenant its statements in rotation. It knows no threads, and its only clock is `tick`.
//!
//! A tenant's *virtual time* is its processor time divided by its weight. The least one goes first.
//! Invariant: every turn expires, so no holder can keep others waiting, whatever it waits for.

use std::collections::{BTreeMap, VecDeque};
use std::task::Waker;

use model::TenantId;

/// A turn that has not ended after so many ticks stops counting.
const TURN_TICKS_MAX: u64 = 5;
/// A tenant that has waited for so many ticks goes first whatever its weight, because its statement
/// may hold a lock of the whole node.
const WAIT_TICKS_MAX: u64 = 50;
/// A tenant that has not asked for so many ticks is forgotten.
const IDLE_TICKS_MAX: u64 = 100;
/// For so much processor time, a tenant that was idle goes before the busy ones.
const CREDIT_NS: u64 = 20_000_000;
/// Keeps the division by a weight exact enough.
const WEIGHT_SCALE: u64 = 1_000;

/// The statement that asks for a turn.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) tenant: TenantId,
    pub(super) weight: u32,
    pub(super) statement: u64,
}

/// Names a turn, from the request to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TurnId(u64);

#[derive(Debug, Default)]
pub(super) struct TurnQueue {
    threads: usize,
    ticks: u64,
    last_id: u64,
    /// The virtual time that the busy tenants have reached.
    virtual_now: u64,
    tenants: BTreeMap<TenantId, TenantQueue>,
    turns: Vec<GrantedTurn>,
}

#[derive(Debug, Default)]
struct TenantQueue {
    virtual_time: u64,
    weight: u32,
    asked_at: u64,
    /// The tick of its last grant, or at which it began to wait.
    waiting_since: u64,
    /// The statements that wait, each with its tasks. None is without a task.
    statements: VecDeque<(u64, VecDeque<(TurnId, Waker)>)>,
}

#[derive(Debug)]
struct GrantedTurn {
    id: TurnId,
    tenant: TenantId,
    expires_at: u64,
}

impl TurnQueue {
    pub(super) fn new(threads: usize) -> Self {
        Self { threads: threads.max(1), ..Self::default() }
    }

    /// Grants a turn at once if a thread is free. A tenant that is behind and has no turn gets one
    /// too, because the present turns may be long.
    pub(super) fn try_take(&mut self, request: Request) -> Option<TurnId> {
        let is_behind = self.tenant(request).virtual_time < self.virtual_now;
        let may_pass = is_behind
            && self.turns.len() < 2 * self.threads
            && self.turns.iter().all(|turn| turn.tenant != request.tenant);
        (may_pass || self.turns.len() < self.threads).then(|| {
            let id = self.next_id();
            self.start(id, request.tenant);
            id
        })
    }

    /// Lets a task wait until [`Self::grant`] returns its waker.
    pub(super) fn enqueue(&mut self, request: Request, waker: Waker) -> TurnId {
        let id = self.next_id();
        let TenantQueue { statements, waiting_since, asked_at, .. } = self.tenant(request);
        if statements.is_empty() {
            *waiting_since = *asked_at;
        }
        match statements.iter_mut().find(|(statement, _)| *statement == request.statement) {
            Some((_, tasks)) => tasks.push_back((id, waker)),
            None => statements.push_back((request.statement, VecDeque::from([(id, waker)]))),
        }
        id
    }

    /// Returns whether a turn was granted. Otherwise the grant will wake this waker.
    pub(super) fn is_granted(&mut self, id: TurnId, tenant: TenantId, waker: &Waker) -> bool {
        if let Some(turn) = self.turns.iter_mut().find(|turn| turn.id == id) {
            turn.expires_at = self.ticks + TURN_TICKS_MAX;
            return true;
        }
        let statements =
            self.tenants.get_mut(&tenant).into_iter().flat_map(|it| &mut it.statements);
        let waiting = statements.flat_map(|(_, tasks)| tasks).find(|(task, _)| *task == id);
        match waiting {
            Some((_, known)) => {
                known.clone_from(waker);
                false
            }
            // It has expired before its task was polled. A second wait might end the same way.
            None => {
                self.start(id, tenant);
                true
            }
        }
    }

    /// Ends a turn or the wait for it, and charges the processor time.
    pub(super) fn end(&mut self, id: TurnId, request: Request, used_ns: u64) {
        let tenant = self.tenant(request);
        tenant.virtual_time += virtual_time(used_ns, request.weight.into());
        tenant.statements.retain_mut(|(_, tasks)| {
            tasks.retain(|(task, _)| *task != id);
            !tasks.is_empty()
        });
        self.turns.retain(|turn| turn.id != id);
        // Otherwise a stream of new tenants, each with its credit, would starve the others.
        let weights = self.tenants.values().map(|tenant| u64::from(tenant.weight)).sum();
        self.virtual_now += virtual_time(used_ns, weights);
    }

    /// Gives the free threads to tasks that wait, and returns their wakers.
    pub(super) fn grant(&mut self) -> Vec<Waker> {
        let mut wakers = Vec::new();
        while self.turns.len() < self.threads
            && let Some((tenant, id, waker)) = self.next_task()
        {
            self.start(id, tenant);
            wakers.push(waker);
        }
        wakers
    }

    /// Lets time pass: turns expire, and idle tenants are forgotten.
    pub(super) fn tick(&mut self) {
        self.ticks += 1;
        let now = self.ticks;
        self.turns.retain(|turn| turn.expires_at > now);
        self.tenants.retain(|_, tenant| {
            !tenant.statements.is_empty() || now - tenant.asked_at < IDLE_TICKS_MAX
        });
        // Virtual times count from the least one that matters, so they never overflow.
        let times = self.tenants.values().map(|tenant| tenant.virtual_time);
        let origin =
            times.fold(self.virtual_now.saturating_sub(virtual_time(CREDIT_NS, 1)), u64::min);
        self.virtual_now -= origin;
        self.tenants.values_mut().for_each(|tenant| tenant.virtual_time -= origin);
    }

    /// Forgets all turns, and returns the wakers of all tasks that wait. They count as granted.
    pub(super) fn release_all(&mut self) -> Vec<Waker> {
        self.turns.clear();
        let statements =
            std::mem::take(&mut self.tenants).into_values().flat_map(|it| it.statements);
        statements.flat_map(|(_, tasks)| tasks).map(|(_, waker)| waker).collect()
    }

    fn tenant(&mut self, request: Request) -> &mut TenantQueue {
        let least = self.virtual_now.saturating_sub(virtual_time(CREDIT_NS, request.weight.into()));
        let tenant = self.tenants.entry(request.tenant).or_default();
        tenant.virtual_time = tenant.virtual_time.max(least);
        (tenant.weight, tenant.asked_at) = (request.weight, self.ticks);
        tenant
    }

    fn next_id(&mut self) -> TurnId {
        self.last_id += 1;
        TurnId(self.last_id)
    }

    fn start(&mut self, id: TurnId, tenant: TenantId) {
        let start = self.tenants.get(&tenant).map_or(0, |queue| queue.virtual_time);
        self.virtual_now = self.virtual_now.max(start);
        self.turns.push(GrantedTurn { id, tenant, expires_at: self.ticks + TURN_TICKS_MAX });
    }

    fn next_task(&mut self) -> Option<(TenantId, TurnId, Waker)> {
        let waiting = self.tenants.iter_mut().filter(|(_, queue)| !queue.statements.is_empty());
        let now = self.ticks;
        let (tenant, queue) = waiting.min_by_key(|(_, queue)| {
            (now - queue.waiting_since < WAIT_TICKS_MAX, queue.virtual_time)
        })?;
        queue.waiting_since = now;
        let (statement, mut tasks) = queue.statements.pop_front()?;
        let (id, waker) = tasks.pop_front()?;
        if !tasks.is_empty() {
            queue.statements.push_back((statement, tasks));
        }
        Some((*tenant, id, waker))
    }
}

fn virtual_time(used_ns: u64, weight: u64) -> u64 {
    used_ns.saturating_mul(WEIGHT_SCALE) / weight.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLICE_NS: u64 = 500_000;

    fn request(tenant: u32, weight: u32, statement: u64) -> Request {
        Request { tenant: TenantId(tenant), weight, statement }
    }

    /// Tasks that always want another slice.
    struct BusyTasks {
        queue: TurnQueue,
        tasks: Vec<(Request, TurnId)>,
    }

    impl BusyTasks {
        fn new(threads: usize) -> Self {
            Self { queue: TurnQueue::new(threads), tasks: Vec::new() }
        }

        fn add(&mut self, request: Request, count: usize) {
            for _ in 0..count {
                self.tasks.push((request, self.queue.enqueue(request, Waker::noop().clone())));
            }
            self.queue.grant();
        }

        /// Runs the oldest turn to its end so many times. Returns the slices of each statement.
        fn run(&mut self, slices: usize) -> BTreeMap<u64, usize> {
            let mut counts = BTreeMap::new();
            for slice in 0..slices {
                let oldest = self.queue.turns[0].id;
                let (request, id) = self.tasks.iter_mut().find(|(_, id)| *id == oldest).unwrap();
                *counts.entry(request.statement).or_default() += 1;
                self.queue.end(*id, *request, SLICE_NS);
                *id = self.queue.enqueue(*request, Waker::noop().clone());
                if slice % 40 == 0 {
                    self.queue.tick();
                }
                self.queue.grant();
                assert_eq!(self.queue.turns.len(), self.queue.threads, "no thread is idle");
            }
            counts
        }
    }

    fn assert_near(counts: &BTreeMap<u64, usize>, expected: &[usize]) {
        let is_near = |(count, expected): (&usize, &usize)| count.abs_diff(*expected) <= 50;
        assert!(
            counts.len() == expected.len() && counts.values().zip(expected).all(is_near),
            "{counts:?}"
        );
    }

    #[test]
    fn tenants_share_by_weight_and_their_statements_equally_whatever_their_tasks() {
        let mut busy = BusyTasks::new(2);
        busy.add(request(1, 100, 1), 16);
        busy.add(request(1, 100, 2), 3);
        busy.add(request(2, 300, 3), 2);
        assert_near(&busy.run(8_000), &[1_000, 1_000, 6_000]);
    }

    #[test]
    fn a_tenant_takes_what_others_leave_and_owes_nothing_for_it_later() {
        let mut busy = BusyTasks::new(4);
        busy.add(request(1, 100, 1), 32);
        busy.add(request(2, 100, 2), 1);
        assert_near(&busy.run(8_000), &[6_000, 2_000]);
        busy.add(request(2, 100, 2), 8);
        assert_near(&busy.run(2_000), &[1_000, 1_000]);
    }

    #[test]
    fn a_tenant_that_was_idle_passes_with_one_task() {
        let mut busy = BusyTasks::new(2);
        busy.add(request(1, 100, 1), 16);
        busy.run(100);
        assert_eq!(busy.queue.try_take(request(1, 100, 1)), None);
        assert!(busy.queue.try_take(request(2, 100, 2)).is_some());
        assert_eq!(busy.queue.try_take(request(2, 100, 2)), None);
    }

    #[test]
    fn the_least_weight_beside_the_greatest_still_gets_turns() {
        let mut busy = BusyTasks::new(1);
        busy.add(request(1, 1, 1), 1);
        busy.add(request(2, 10_000, 2), 4);
        busy.run(100);
        let counts = busy.run(8_000);
        assert!((3..20).contains(&counts[&1]), "{counts:?}");
    }

    #[test]
    fn a_stream_of_new_tenants_starves_nobody() {
        let (mut queue, busy) = (TurnQueue::new(1), request(1, 100, 1));
        let first = queue.try_take(busy).unwrap();
        queue.end(first, busy, 10 * CREDIT_NS);
        let waiting = queue.enqueue(busy, Waker::noop().clone());
        let is_served = (2..5_000).any(|tenant| {
            let new = request(tenant, 100, 2);
            let id = queue.enqueue(new, Waker::noop().clone());
            queue.grant();
            queue.end(id, new, 4 * SLICE_NS);
            queue.tick();
            queue.turns.iter().any(|turn| turn.id == waiting)
        });
        assert!(is_served);
    }

    #[test]
    fn a_holder_that_waits_for_a_queued_task_loses_its_turn() {
        let (mut queue, outer) = (TurnQueue::new(1), request(1, 100, 1));
        queue.try_take(outer).unwrap();
        let inner = queue.enqueue(outer, Waker::noop().clone());
        for _ in 0..TURN_TICKS_MAX {
            assert!(!queue.is_granted(inner, outer.tenant, Waker::noop()));
            queue.tick();
            queue.grant();
        }
        assert!(queue.is_granted(inner, outer.tenant, Waker::noop()));
    }

    #[test]
    fn a_task_that_gives_up_and_a_tenant_that_rests_leave_nothing() {
        let (mut queue, one) = (TurnQueue::new(1), request(1, 100, 1));
        let (held, waiting) =
            (queue.try_take(one).unwrap(), queue.enqueue(one, Waker::noop().clone()));
        queue.end(waiting, one, 0);
        queue.end(held, one, SLICE_NS);
        assert!(queue.grant().is_empty());
        (0..IDLE_TICKS_MAX).for_each(|_| queue.tick());
        assert!(queue.tenants.is_empty() && queue.turns.is_empty());
    }
}

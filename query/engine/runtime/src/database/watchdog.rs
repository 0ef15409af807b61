//! Stops statements that are out of time, and those that take the process beyond its ceiling of memory.
//!
//! It has a thread of its own, because the work that it stops may hold any other. It is the last
//! guard: it goes by the allocator's figures, so it also sees what no operator reserves.
//! Its ticks also drive the scheduler of the tenants' turns.

use std::any::Any;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::Thread;
use std::time::Duration;

use cluster::VnodeBudget;
use datafusion::common::runtime::{JoinSetTracer, set_join_set_tracer};
use futures::future::BoxFuture;
use meta::{Catalog, ObjectLimits};
use model::TenantId;
use parking_lot::Mutex;
use tokio::time::Instant;
use values::error::{Error, Result};
use values::shares::{Claimant, Scheduler};
use values::token::{self, StatementToken};

use crate::database::memory_shares::{Holding, choose_victim};

/// How often it looks.
const TICK: Duration = Duration::from_millis(10);
/// The same while no statement runs. The next one wakes it.
const IDLE_TICK: Duration = Duration::from_millis(500);
/// How long the memory of a stopped statement counts as free already.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// A statement is spared if it has less than the ceiling divided by this.
const SPARED_DIVISOR: usize = 64;
/// The same, once the ceiling is exceeded by an eighth: many small statements add up too.
const ALWAYS_SPARED_DIVISOR: usize = 512;

/// Watches the tokens of a node's statements. Its thread ends when it is dropped.
#[derive(Debug)]
pub struct Watchdog {
    scheduler: Arc<Scheduler>,
    tokens: Mutex<Vec<Weak<StatementToken>>>,
    memory_stops: AtomicU64,
    is_idle: AtomicBool,
    thread: OnceLock<Thread>,
}

impl Watchdog {
    pub(super) fn start(vnodes: Arc<VnodeBudget>, query_threads: usize) -> Result<Arc<Self>> {
        if set_join_set_tracer(&InheritToken).is_err() {
            tracing::debug!("DataFusion's tasks inherit tokens already");
        }
        let (tokens, memory_stops, is_idle, thread) = Default::default();
        let scheduler = Arc::new(Scheduler::new(query_threads));
        let watchdog = Arc::new(Self { scheduler, tokens, memory_stops, is_idle, thread });
        let weak = Arc::downgrade(&watchdog);
        let thread = std::thread::Builder::new().name("watchdog".to_owned()).spawn(move || {
            while let Some(pause) = weak.upgrade().map(|watchdog| watchdog.look(&vnodes)) {
                std::thread::park_timeout(pause);
            }
        });
        let thread = thread.map_err(Error::internal)?;
        watchdog.thread.get_or_init(|| thread.thread().clone());
        Ok(watchdog)
    }

    /// Makes the token of a tenant's statement, which is watched as long as it lives.
    pub fn token(&self, catalog: &Catalog, tenant: TenantId) -> Arc<StatementToken> {
        let (quota_tenant, weight) = match catalog.quota_tenant(tenant) {
            Some(first) => (first.id, first.limits.weight()),
            None => (tenant, ObjectLimits::DEFAULT_CPU_WEIGHT),
        };
        let share = self.scheduler.share(Claimant { tenant, quota_tenant, weight });
        let token = Arc::new(StatementToken::with_share(share));
        self.tokens.lock().push(Arc::downgrade(&token));
        if self.is_idle.swap(false, Ordering::Relaxed)
            && let Some(thread) = self.thread.get()
        {
            thread.unpark();
        }
        token
    }

    /// Returns the nanoseconds that the statements of tenants have computed since the last call.
    pub fn take_cpu_ns(&self) -> Vec<(TenantId, u64)> {
        self.scheduler.take_cpu_ns()
    }

    /// Returns how often a task has waited for its tenant's turn.
    pub(super) fn turn_waits(&self) -> u64 {
        self.scheduler.waits()
    }

    /// Returns the memory of each statement.
    pub(super) fn holdings(&self) -> Vec<Holding> {
        let live: Vec<_> = self.tokens.lock().iter().filter_map(Weak::upgrade).collect();
        live.iter().map(|token| Holding::from_token(token)).collect()
    }

    /// Returns how many statements it has stopped for their memory.
    pub(super) fn memory_stops(&self) -> u64 {
        self.memory_stops.load(Ordering::Relaxed)
    }

    /// Returns the pause until the next look.
    fn look(&self, vnodes: &VnodeBudget) -> Duration {
        token::tick();
        let (mut live, now) = (Vec::new(), Instant::now());
        let mut tokens = self.tokens.lock();
        let is_idle = tokens.is_empty();
        self.is_idle.store(is_idle, Ordering::Relaxed);
        tokens.retain(|token| token.upgrade().map(|token| live.push(token)).is_some());
        if is_idle {
            self.scheduler.rest();
        }
        drop(tokens);
        self.scheduler.tick();
        live.iter().for_each(|token| token.stop_if_overdue(now));
        self.relieve_memory(&live, vnodes, now);
        heap::release_overflow_pages();
        if is_idle { IDLE_TICK } else { TICK }
    }

    /// Has vnodes closed near the ceiling. Then stops statements, until the others fit.
    fn relieve_memory(&self, live: &[Arc<StatementToken>], vnodes: &VnodeBudget, now: Instant) {
        let (mut needed, ceiling) = (heap::allocated_bytes(), heap::ceiling_bytes());
        if needed > ceiling - ceiling / 4 {
            needed = needed.saturating_sub(vnodes.release_memory());
        }
        for token in live {
            match token.stopped_at() {
                None => needed += token.account().overflow_bytes(),
                Some(at) if now < at + RELEASE_TIMEOUT => {
                    needed = needed.saturating_sub(token.account().heap_bytes());
                }
                Some(_) => {}
            }
        }
        while needed > ceiling {
            let is_far = needed - ceiling > ceiling / 8;
            let spared = ceiling / if is_far { ALWAYS_SPARED_DIVISOR } else { SPARED_DIVISOR };
            let stoppable = live.iter().filter(|token| !token.is_cancelled() && !token.applies());
            let stoppable: Vec<_> = stoppable.collect();
            let holdings: Vec<_> =
                stoppable.iter().map(|token| Holding::from_token(token)).collect();
            let Some(victim) = choose_victim(&holdings, spared) else { break };
            let (token, bytes) = (stoppable[victim], holdings[victim].bytes);
            let cause = match holdings.iter().all(|other| other.bytes <= bytes) {
                true => format!("this statement has allocated the most, {} MiB", bytes >> 20),
                false => format!(
                    "this tenant has allocated the most, and this statement {} MiB",
                    bytes >> 20
                ),
            };
            token.stop(token::out_of_memory(&cause));
            self.memory_stops.fetch_add(1, Ordering::Relaxed);
            needed = needed.saturating_sub(bytes);
        }
    }
}

/// Gives each task that DataFusion spawns the token of the task that spawns it.
struct InheritToken;

type Output = Box<dyn Any + Send>;

impl JoinSetTracer for InheritToken {
    fn trace_future(&self, task: BoxFuture<'static, Output>) -> BoxFuture<'static, Output> {
        Box::pin(token::inherit(task))
    }

    fn trace_block(
        &self,
        work: Box<dyn FnOnce() -> Output + Send>,
    ) -> Box<dyn FnOnce() -> Output + Send> {
        Box::new(token::inherit_blocking(work))
    }
}

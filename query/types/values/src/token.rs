//! The token of the running statement: whether it has to stop, and what it has allocated.
//!
//! A thread has a current token while it works for a statement, so long loops only call [`check`].
//! That also moves the other tasks of the thread elsewhere once the work has not yielded for long.
//! DataFusion's tasks inherit the token by themselves, and others by [`inherit`].
//! The same places count processor time, and wait for the tenant's [turn](crate::shares).
//! Invariant: [`check`] does not fail while a statement applies its changes.

use std::cell::{Cell, RefCell};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use heap::{Account, AccountId};
use model::sqlstate::{OUT_OF_MEMORY, QUERY_CANCELED};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::error::{Error, Result};
use crate::shares::{self, StatementShare, Turn, WorkGuard};

/// Work is long if it has not yielded for so many calls of [`tick`].
const LONG_TICKS: u64 = 3;
/// The most ticks between two offers of a thread's tasks.
const OFFER_TICKS_MAX: u64 = 16;
/// How long another thread has to take them.
const OFFER_TIME: Duration = Duration::from_millis(1);

/// Less is left to the watchdog.
const ROOM_BYTES_ASSUMED: usize = 1 << 20;

/// A clock that is cheap enough to be read for each row.
static TICKS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static CURRENT: RefCell<Option<Arc<StatementToken>>> = const { RefCell::new(None) };
    /// The tick at which the thread began its present work, and that of its next offer.
    static BEGAN: Cell<u64> = const { Cell::new(0) };
    static NEXT_OFFER: Cell<u64> = const { Cell::new(0) };
    /// The tick at which [`check`] next looks at its turn and at that offer.
    static NEXT_LOOK: Cell<u64> = const { Cell::new(0) };
    /// The tick at which it last released its stack. Work that goes deep takes longer than one.
    static RELEASED: Cell<u64> = const { Cell::new(0) };
}

/// Stops a statement, or a part of one, and counts its memory.
#[derive(Debug)]
pub struct StatementToken {
    owner: Owner,
    share: Option<Arc<StatementShare>>,
    /// Why it has to stop, and since when.
    reason: OnceLock<(Error, Instant)>,
    stopped: Notify,
    deadline: Mutex<Option<Instant>>,
    applies: AtomicBool,
    has_ended: AtomicBool,
}

#[derive(Debug)]
enum Owner {
    Statement(Account),
    PartOf(Arc<StatementToken>),
}

impl Default for StatementToken {
    fn default() -> Self {
        Self::of(Owner::Statement(Account::open()))
    }
}

impl StatementToken {
    /// Makes the token of a tenant's statement. The default one never waits for a turn.
    pub fn with_share(share: StatementShare) -> Self {
        Self { share: Some(Arc::new(share)), ..Self::default() }
    }

    /// Makes the token of a part of the current statement. It stops with the statement, or alone.
    pub fn of_part() -> Arc<Self> {
        Arc::new(current().map_or_else(Self::default, |whole| Self::of(Owner::PartOf(whole))))
    }

    fn of(owner: Owner) -> Self {
        let (reason, stopped, deadline, applies, has_ended) = Default::default();
        Self { owner, share: None, reason, stopped, deadline, applies, has_ended }
    }

    /// Returns the whole statement's part in the share of its tenant.
    pub fn share(&self) -> Option<&Arc<StatementShare>> {
        self.statement().share.as_ref()
    }

    /// Returns the token of the whole statement.
    pub fn statement(&self) -> &Self {
        match &self.owner {
            Owner::Statement(_) => self,
            Owner::PartOf(whole) => whole.statement(),
        }
    }

    /// Returns the memory of the whole statement.
    pub fn account(&self) -> &Account {
        match &self.owner {
            Owner::Statement(account) => account,
            Owner::PartOf(whole) => whole.account(),
        }
    }

    /// Stops the work. The first reason counts.
    pub fn stop(&self, reason: Error) {
        self.reason.get_or_init(|| (reason, Instant::now()));
        self.stopped.notify_waiters();
    }

    /// Stops it at a user's request, unless it has ended.
    pub fn cancel(&self) {
        if !self.has_ended.load(Ordering::Acquire) {
            let error = Error::new(QUERY_CANCELED, "canceling statement due to user request");
            self.stop(error.because(model::Reason::Canceled));
        }
    }

    /// Notes that the statement has ended. A late cancel leaves a cursor that it has opened alone.
    pub fn end(&self) {
        self.has_ended.store(true, Ordering::Release);
    }

    /// Returns why it was stopped, if it was.
    pub fn reason(&self) -> Option<&Error> {
        self.reason.get().map(|(reason, _)| reason)
    }

    /// Returns when it was stopped, if it was.
    pub fn stopped_at(&self) -> Option<Instant> {
        self.reason.get().map(|(_, at)| *at)
    }

    /// Returns whether it was stopped, for whatever reason.
    pub fn is_cancelled(&self) -> bool {
        self.reason.get().is_some()
    }

    /// Waits until it is stopped, and returns why.
    pub async fn cancelled(&self) -> Error {
        loop {
            let notified = pin!(self.stopped.notified());
            if let Some(reason) = self.reason() {
                return reason.clone();
            }
            notified.await;
        }
    }

    /// Sets the time at which [`Self::stop_if_overdue`] stops it.
    pub fn set_deadline(&self, deadline: Option<Instant>) {
        *self.deadline.lock().unwrap_or_else(PoisonError::into_inner) = deadline;
    }

    /// Stops it if its deadline has passed, unless it applies its changes.
    pub fn stop_if_overdue(&self, now: Instant) {
        let deadline = *self.deadline.lock().unwrap_or_else(PoisonError::into_inner);
        if deadline.is_some_and(|deadline| deadline <= now) && !self.applies() {
            self.stop(timed_out());
        }
    }

    /// Returns whether the statement changes rows by now, which is done to the end.
    pub fn applies(&self) -> bool {
        self.applies.load(Ordering::Acquire)
    }

    /// Notes whether the statement changes rows from now on.
    pub fn set_applies(&self, applies: bool) {
        self.applies.store(applies, Ordering::Release);
    }

    /// Does some work on this thread with the token as the current one.
    pub fn enter<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        let _entered = Entered::new(Some(Arc::clone(self)));
        let _measured = self.share().and_then(|share| WorkGuard::begin(share, None));
        work()
    }

    /// Makes the token the current one whenever a future is polled.
    pub fn scope<F: Future + Unpin>(self: &Arc<Self>, work: F) -> Scoped<F> {
        Scoped { token: Some(Arc::clone(self)), work, is_long: false, queued: None }
    }

    fn failure(&self) -> Option<&Error> {
        match &self.owner {
            Owner::Statement(_) => self.reason().filter(|_| !self.applies()),
            Owner::PartOf(whole) => whole.failure().or_else(|| self.reason()),
        }
    }
}

/// Stops work whose result nobody waits for any more.
#[derive(Debug)]
pub struct CancelOnDrop(pub Arc<StatementToken>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// A future that runs with a token as the current one.
#[derive(Debug)]
pub struct Scoped<F> {
    token: Option<Arc<StatementToken>>,
    work: F,
    /// Whether its last poll took long. The next may too, and need not call [`check`].
    is_long: bool,
    /// Its place in the queue for a turn.
    queued: Option<Turn>,
}

impl<F: Future + Unpin> Future for Scoped<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Self { token, work, is_long, queued } = self.get_mut();
        let outermost = token.as_deref().filter(|_| !shares::is_working());
        let share = outermost.and_then(StatementToken::share);
        // Work that was stopped only has to free its memory.
        let is_stopped = outermost.is_some_and(|token| token.failure().is_some());
        let turn = match share.filter(|_| !is_stopped) {
            Some(share) => ready!(share.poll_turn(queued, context.waker())),
            None => None,
        };
        *queued = None;
        let (_entered, began) = (Entered::new(token.clone()), TICKS.load(Ordering::Relaxed));
        let measured = share.and_then(|share| WorkGuard::begin(share, turn));
        let mut poll = || Pin::new(&mut *work).poll(context);
        let polled = if *is_long { without_other_tasks(poll) } else { poll() };
        *is_long = TICKS.load(Ordering::Relaxed) >= began + LONG_TICKS;
        *queued =
            measured.filter(|_| polled.is_pending()).and_then(|it| it.suspend(context.waker()));
        polled
    }
}

/// Fails if the current statement has to stop. It takes a few nanoseconds.
///
/// # Errors
/// 57014 after a cancel or a timeout, 53200 if memory has run out.
#[inline]
pub fn check() -> Result<()> {
    let is_due = |token: &Arc<StatementToken>| {
        token.failure().is_some() || TICKS.load(Ordering::Relaxed) >= NEXT_LOOK.get()
    };
    if CURRENT.with_borrow(|token| token.as_ref().is_some_and(is_due)) { attend() } else { Ok(()) }
}

/// Fails unless the current statement can allocate so many more bytes, or if it has to stop.
///
/// # Errors
/// 53200, and those of [`check`].
#[inline]
pub fn check_room(bytes: usize) -> Result<()> {
    check()?;
    if bytes < ROOM_BYTES_ASSUMED
        || heap::has_room_for(bytes)
        || current().is_some_and(|token| token.statement().applies())
    {
        return Ok(());
    }
    Err(out_of_memory(&format!("this statement needs {} MiB more", bytes >> 20)))
}

/// Returns the token of the statement that this thread works for.
pub fn current() -> Option<Arc<StatementToken>> {
    CURRENT.with_borrow(Clone::clone)
}

/// Lets a future keep the current token in another task.
pub fn inherit<F: Future + Unpin>(work: F) -> Scoped<F> {
    Scoped { token: current(), work, is_long: false, queued: None }
}

/// Lets a function keep the current token on another thread.
pub fn inherit_blocking<T, F: FnOnce() -> T>(work: F) -> impl FnOnce() -> T + use<T, F> {
    let token = current();
    move || match token {
        Some(token) => token.enter(work),
        None => shielded(work),
    }
}

/// Does some work for no statement, so that no failure of [`check`] gets into what others share.
pub fn shielded<T>(work: impl FnOnce() -> T) -> T {
    let _entered = Entered::new(None);
    work()
}

/// Does long work here, while the other tasks of this thread go on elsewhere.
pub fn without_other_tasks<T>(work: impl FnOnce() -> T) -> T {
    let several = Handle::try_current()
        .is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if several { tokio::task::block_in_place(work) } else { work() }
}

/// Advances the clock by which work counts as long.
pub fn tick() {
    TICKS.fetch_add(1, Ordering::Relaxed);
}

/// Returns the error of a statement that is out of time.
pub fn timed_out() -> Error {
    Error::new(QUERY_CANCELED, "canceling statement due to statement timeout")
        .because(model::Reason::TimedOut)
}

/// Returns the error of a statement that would take the process beyond its ceiling.
pub fn out_of_memory(cause: &str) -> Error {
    let ceiling = heap::ceiling_bytes() >> 20;
    Error::new(OUT_OF_MEMORY, format!("out of memory: {cause}, of {ceiling} MiB for the server"))
        .hint("raise [memory] bytes, or let the statement work on fewer or shorter values")
}

#[cold]
fn attend() -> Result<()> {
    let Some(token) = current() else { return Ok(()) };
    if token.failure().is_none() {
        shares::renew_turn(|pause| {
            without_other_tasks(|| std::thread::park_timeout(pause));
            token.failure().is_none()
        });
    }
    if let Some(failure) = token.failure() {
        return Err(failure.clone());
    }
    NEXT_LOOK.set(TICKS.load(Ordering::Relaxed) + 1);
    if TICKS.load(Ordering::Relaxed) < NEXT_OFFER.get() {
        return Ok(());
    }
    // If another thread takes the tasks during the pause, it keeps them, and this one is left to
    // the statement until it yields. Tokio does not tell, so the offer is repeated.
    #[allow(clippy::disallowed_methods, reason = "the thread is no worker meanwhile")]
    without_other_tasks(|| std::thread::sleep(OFFER_TIME));
    let now = TICKS.load(Ordering::Relaxed);
    NEXT_OFFER.set(now + (now - BEGAN.get()).clamp(LONG_TICKS, OFFER_TICKS_MAX));
    Ok(())
}

/// Restores the previous token when it is dropped.
struct Entered(Option<Arc<StatementToken>>, AccountId);

impl Entered {
    fn new(token: Option<Arc<StatementToken>>) -> Self {
        let account = token.as_ref().map_or(AccountId::NONE, |token| token.account().id());
        let previous = CURRENT.replace(token);
        if previous.is_none() {
            BEGAN.set(TICKS.load(Ordering::Relaxed));
            NEXT_LOOK.set(BEGAN.get() + 1);
            NEXT_OFFER.set(BEGAN.get() + LONG_TICKS);
        }
        Self(previous, heap::charge_to(account))
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        heap::charge_to(self.1);
        let now = TICKS.load(Ordering::Relaxed);
        if self.0.is_none() && RELEASED.replace(now) != now {
            heap::release_unused_stack();
        }
        CURRENT.replace(self.0.take());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_stops_alone_or_with_its_statement_unless_that_applies_its_changes() {
        let statement = Arc::<StatementToken>::default();
        let [one, other] = [(); 2].map(|()| statement.enter(StatementToken::of_part));
        one.cancel();
        assert!(one.enter(check).is_err() && other.enter(check).is_ok());
        statement.stop(timed_out());
        assert_eq!(other.enter(check), Err(timed_out()));
        assert_eq!((check(), other.enter(|| shielded(check))), (Ok(()), Ok(())));
        statement.set_applies(true);
        assert_eq!(other.enter(check), Ok(()));
    }
}

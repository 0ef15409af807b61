//! The row locks of one session, in the order in which it took them, and its waits for more. The
//! keeper decides who gets a row.
//!
//! Invariant: `modes` has only keys of the locks in `held`.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::{
    Cluster, Confirmation, EXACT_KEYS_MAX, RowLock, RowLockMode, RowOutcome, RowRequest, RowSpan,
};
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use model::{TenantId, sqlstate};
use parking_lot::Mutex;
use tokio::time::timeout;
use values::error::{Error, Result};

use crate::database::advisory_locks::{IfBusy, Owner};

/// The most keys of one request to the keeper.
const REQUEST_KEYS_MAX: usize = 4_096;
/// A range counts as so many keys, because the keeper searches ranges one by one.
const KEYS_OF_RANGE: usize = 1_024;
/// How long a statement that can start again waits for the keeper before it goes on without locks.
pub const KEEPER_TIMEOUT: Duration = Duration::from_secs(1);
/// The shortest wait: a release that was acknowledged on another node may be on its way.
const WAIT_MIN: Duration = Duration::from_millis(20);

/// What is locked.
#[derive(Clone, Copy, Debug)]
pub enum LockedRows<'a> {
    /// These keys, in this order.
    Keys(&'a [Bytes]),
    /// All keys of a span, also those that no row has yet.
    Range(RowSpan),
}

/// How rows are locked.
#[derive(Clone, Copy, Debug)]
pub struct RowLockOptions {
    pub mode: RowLockMode,
    pub if_busy: IfBusy,
    /// After so long without a keeper, the statement goes on without the lock. `None`: it fails.
    pub keeper_timeout: Option<Duration>,
    pub at_commit: AtCommit,
}

/// What COMMIT does about a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AtCommit {
    /// Nothing, because its own check of the rows is enough.
    Ignore,
    /// It fails if the lock is lost.
    Confirm,
    /// Unless the rows are written too, it also commits only in the term of the keeper.
    Fence,
}

/// A session as the owner of row locks.
#[derive(Debug)]
pub struct RowOwner {
    cluster: Arc<Cluster>,
    owner: Arc<Owner>,
    tenant: TenantId,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    held: Vec<HeldLock>,
    /// Those of an undone start of a statement.
    loose: Vec<HeldLock>,
    /// The strongest mode of each key that is known to be held.
    modes: HashMap<RowSpan, RowLockMode>,
    /// The keys for which COMMIT is fenced.
    unwritten: HashSet<RowSpan>,
    /// Whether a client may count on a release that the keeper has not heard of.
    needs_flush: bool,
}

#[derive(Debug)]
struct HeldLock {
    grant: Grant,
    options: RowLockOptions,
    /// What it has replaced in `modes`.
    before: Vec<(RowSpan, Option<RowLockMode>)>,
    /// How many keys it and all earlier locks have.
    keys_count: usize,
}

#[derive(Debug)]
enum Grant {
    Exact(Arc<RowLock>),
    Wide(Arc<RowLock>),
}

/// Is called before a wait, to give up what the holder may need.
pub type BeforeWait<'a> = dyn Fn() + Send + Sync + 'a;

impl RowOwner {
    pub fn new(cluster: Arc<Cluster>, owner: Arc<Owner>, tenant: TenantId) -> Self {
        Self { cluster, owner, tenant, state: Mutex::default() }
    }

    /// Locks rows. Returns false if it has given up because another session is in the way.
    ///
    /// # Errors
    /// 55P03 after too long a wait, 40P01 in a deadlock, 57P03 without a keeper.
    pub fn lock<'a>(
        &'a self,
        rows: LockedRows<'a>,
        options: RowLockOptions,
        before_wait: &'a BeforeWait<'a>,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let locked = match rows {
                LockedRows::Keys(keys) => self.lock_keys(keys, options, before_wait).await,
                LockedRows::Range(span) => {
                    self.lock_spans(vec![span], KEYS_OF_RANGE, options, before_wait).await
                }
            };
            match locked {
                Err(error) if error.sqlstate == sqlstate::DEADLOCK_DETECTED => {
                    Err(error.hint("change rows in the same order in all transactions"))
                }
                Err(error)
                    if error.sqlstate != sqlstate::LOCK_NOT_AVAILABLE
                        && options.keeper_timeout.is_some() =>
                {
                    Ok(true)
                }
                locked => locked,
            }
        })
    }

    /// Returns a request for some keys, which a commit group makes for this session.
    pub fn request_for(&self, keys: &[Bytes], mode: RowLockMode) -> RowRequest {
        let spans = keys.iter().map(|key| RowSpan::of_key(key)).collect();
        RowRequest {
            tenant: self.tenant,
            owner: self.owner.id(),
            mode,
            spans,
            keys_count: keys.len(),
        }
    }

    /// Returns how many locks it holds, each of any number of rows.
    pub fn count(&self) -> usize {
        self.state.lock().held.len()
    }

    /// Returns about how many keys it holds.
    pub fn keys_count(&self) -> usize {
        self.state.lock().keys_count()
    }

    /// Releases the locks after the first so many.
    pub fn unlock_after(&self, count: usize) {
        let mut state = self.state.lock();
        let released = state.split_off(count);
        state.needs_flush |= released.iter().any(|lock| lock.options.at_commit != AtCommit::Ignore);
        state.loose.clear();
    }

    /// Waits until sessions on other nodes can take the rows that a transaction has relied on.
    pub async fn flush(&self) {
        let needs_flush = std::mem::take(&mut self.state.lock().needs_flush);
        if needs_flush {
            self.cluster.row_locks().flush().await;
        }
    }

    /// Keeps the locks after the first so many only until the session has to wait for another row. So a
    /// statement that starts again does not lose its turn, and causes no deadlock.
    pub fn loosen_after(&self, count: usize) {
        let mut state = self.state.lock();
        state.loose = state.split_off(count);
    }

    /// Releases the locks after the first so many, except for some of their keys.
    ///
    /// # Errors
    /// As [`Self::lock`].
    pub async fn narrow_after(&self, count: usize, keys: &[Bytes]) -> Result<()> {
        let later = self.state.lock().split_off(count);
        let Some(last) = later.last() else { return Ok(()) };
        self.lock(LockedRows::Keys(keys), last.options, &|| {}).await.map(drop)
    }

    /// Checks the locks that a commit relies on. Returns the term of the keeper if it must commit in that.
    ///
    /// # Errors
    /// 40001 if one is lost, 57P03 without a keeper.
    pub async fn confirm(&self) -> Result<Option<u64>> {
        let mut locks = Vec::new();
        for HeldLock { grant, options, .. } in &self.state.lock().held {
            let (Grant::Exact(lock) | Grant::Wide(lock)) = grant;
            if options.at_commit != AtCommit::Ignore {
                locks.push(Arc::clone(lock));
            }
        }
        if locks.is_empty() {
            return Ok(None);
        }
        match self.cluster.row_locks().confirm(&locks).await.map_err(storage_error)? {
            Confirmation::Intact(term) => {
                Ok(term.filter(|_| !self.state.lock().unwritten.is_empty()))
            }
            Confirmation::Lost(_) | Confirmation::Breached(_) => {
                let message = "the transaction has lost its row locks, because the leader of the catalog changed or was unreachable";
                Err(Error::new(sqlstate::SERIALIZATION_FAILURE, message)
                    .hint("run the transaction again"))
            }
        }
    }

    async fn lock_keys(
        &self,
        keys: &[Bytes],
        options: RowLockOptions,
        before_wait: &BeforeWait<'_>,
    ) -> Result<bool> {
        for (number, keys) in keys.chunks(REQUEST_KEYS_MAX).enumerate() {
            if number > 0 {
                tokio::task::yield_now().await;
            }
            let spans = keys.iter().map(|key| RowSpan::of_key(key)).collect();
            if !self.lock_spans(spans, 1, options, before_wait).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Each span counts as `weight` keys.
    async fn lock_spans(
        &self,
        mut spans: Vec<RowSpan>,
        weight: usize,
        options: RowLockOptions,
        before_wait: &BeforeWait<'_>,
    ) -> Result<bool> {
        self.state.lock().remove_held(&mut spans, options);
        if spans.is_empty() {
            return Ok(true);
        }
        let (tenant, owner, mode) = (self.tenant, self.owner.id(), options.mode);
        let keys_count = self.keys_count() + weight * spans.len();
        let request = &RowRequest { tenant, owner, mode, spans, keys_count };
        let (lock, wide) = (self.cluster.row_locks().begin(), self.state.lock().wide_lock(options));
        let asked = async { lock.request(request, wide.as_deref()).await.map_err(storage_error) };
        let mut outcome = answered_within(options.keeper_timeout, asked).await?;
        if let (RowOutcome::Waiting, IfBusy::Wait(limit)) = (outcome, options.if_busy) {
            self.prepare_wait(before_wait);
            let waited = async {
                while outcome == RowOutcome::Waiting {
                    outcome = lock.wait(request, wide.as_deref()).await.map_err(storage_error)?;
                }
                Ok::<_, Error>(())
            };
            let longest = limit.map_or(Duration::MAX, |limit| limit.max(WAIT_MIN));
            timeout(longest, waited).await.map_err(|_| not_available(limit))??;
        }
        let grant = match outcome {
            RowOutcome::Granted => Grant::Exact(Arc::new(lock)),
            RowOutcome::Widened => Grant::Wide(Arc::new(lock)),
            RowOutcome::Merged => return Ok(true),
            RowOutcome::Waiting => return Ok(false),
            RowOutcome::Deadlock => {
                return Err(Error::new(sqlstate::DEADLOCK_DETECTED, "deadlock detected"));
            }
        };
        self.state.lock().push(grant, &request.spans, options, keys_count);
        Ok(true)
    }

    fn prepare_wait(&self, before_wait: &BeforeWait<'_>) {
        // These were not taken in the order of this start: the holder may be waiting for one of them.
        self.state.lock().loose.clear();
        before_wait();
    }
}

impl State {
    fn keys_count(&self) -> usize {
        self.held.last().map_or(0, |last| last.keys_count)
    }

    /// Leaves the spans that the keeper must be asked for.
    fn remove_held(&mut self, spans: &mut Vec<RowSpan>, options: RowLockOptions) {
        let is_write = options.at_commit != AtCommit::Fence && options.mode > RowLockMode::Share;
        spans.retain(|span| {
            if is_write {
                self.unwritten.remove(span);
            }
            self.modes.get(span).is_none_or(|held| *held < options.mode)
        });
    }

    /// Returns the lock that a widened one joins. Widened locks are among the last.
    fn wide_lock(&self, options: RowLockOptions) -> Option<Arc<RowLock>> {
        let mut wide = self.held.iter().rev().map_while(|held| match &held.grant {
            Grant::Wide(lock) => Some((held.options, lock)),
            Grant::Exact(_) => None,
        });
        let found =
            wide.find(|(held, _)| held.mode == options.mode && held.at_commit == options.at_commit);
        found.map(|(_, lock)| Arc::clone(lock))
    }

    fn push(
        &mut self,
        grant: Grant,
        spans: &[RowSpan],
        options: RowLockOptions,
        keys_count: usize,
    ) {
        if options.at_commit == AtCommit::Fence && self.unwritten.len() <= EXACT_KEYS_MAX {
            self.unwritten.extend(spans);
        }
        let before =
            spans.iter().map(|span| (*span, self.modes.insert(*span, options.mode))).collect();
        self.held.push(HeldLock { grant, options, before, keys_count });
    }

    fn split_off(&mut self, count: usize) -> Vec<HeldLock> {
        if count == 0 {
            (self.modes, self.unwritten) = Default::default();
            return std::mem::take(&mut self.held);
        }
        let later = self.held.split_off(count.min(self.held.len()));
        for (span, mode) in later.iter().flat_map(|lock| &lock.before).rev() {
            match mode {
                Some(mode) => self.modes.insert(*span, *mode),
                None => self.modes.remove(span),
            };
        }
        later
    }
}

async fn answered_within<T>(
    limit: Option<Duration>,
    asked: impl Future<Output = Result<T>>,
) -> Result<T> {
    let Some(limit) = limit else { return asked.await };
    let silent = |_| {
        Error::new(sqlstate::CANNOT_CONNECT_NOW, "no leader of the catalog answers for row locks")
    };
    timeout(limit, asked).await.map_err(silent)?
}

fn not_available(limit: Option<Duration>) -> Error {
    let message = match limit {
        Some(Duration::ZERO) => "could not obtain lock on row",
        _ => "canceling statement due to lock timeout",
    };
    Error::new(sqlstate::LOCK_NOT_AVAILABLE, message)
}

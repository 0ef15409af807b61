//! The advisory locks of one session: how often it took each, and until when. The cluster decides who gets a lock.
//! Invariant: the session holds a lock in the cluster exactly while it has a count of it here.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use cluster::{
    ADVISORY_LOCKS_MAX, AdvisoryLocks, Claim, LockKey, LockMode, LockOutcome, LockOwner, OnLockLost,
};
use execution::storage_error::storage_error;
use model::sqlstate;
use parking_lot::Mutex;
use values::error::{Error, Result};

use crate::database::backends::Backend;

/// The most rows that a transaction locks.
const ROW_LOCKS_MAX: usize = 1_000;
/// How long a statement waits for the keeper of locks before it goes on without those of rows: one that starts again
/// after a conflict, and one whose transaction would fail. The latter outlasts a change of keepers.
const KEEPER_TIMEOUT: Duration = Duration::from_secs(1);
const KEEPER_TIMEOUT_IN_BLOCK: Duration = Duration::from_secs(10);
/// The shortest wait for a row: the release of a commit that was acknowledged on another node may be on its way.
const ROW_WAIT_MIN: Duration = Duration::from_millis(20);

/// Until when a lock is held, if it is not released before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Until {
    SessionEnds,
    BlockEnds,
}

/// What a session does if another is in the way.
#[derive(Clone, Copy, Debug)]
pub enum IfBusy {
    GiveUp,
    /// At most so long.
    Wait(Option<Duration>),
}

/// A session as the owner of locks.
#[derive(Debug)]
pub struct Owner {
    locks: Arc<AdvisoryLocks>,
    backend: Arc<Backend>,
    id: OnceLock<LockOwner>,
    /// Indexed by [`Until`].
    counts: Mutex<HashMap<Claim, [u64; 2]>>,
    /// The keys of rows among them, in the order they were locked.
    rows: Mutex<Vec<Claim>>,
    /// Keys of rows that an undone start of a statement has locked, and that the next has not asked for yet.
    left_over: Mutex<Vec<Claim>>,
    /// The partitions of a query take locks one after another.
    turn: tokio::sync::Mutex<()>,
    has_released: AtomicBool,
}

impl Owner {
    pub fn new(locks: Arc<AdvisoryLocks>, backend: Arc<Backend>) -> Self {
        let (id, counts, rows, left_over, turn, has_released) = Default::default();
        Self { locks, backend, id, counts, rows, left_over, turn, has_released }
    }

    /// Returns another owner with the same process id. Its locks last until it is dropped.
    #[must_use]
    pub fn another(&self) -> Self {
        Self::new(Arc::clone(&self.locks), Arc::clone(&self.backend))
    }

    /// Returns the identity of its locks of all kinds, by which deadlocks are found.
    pub fn id(&self) -> LockOwner {
        *self.id.get_or_init(|| self.locks.new_owner(self.backend.pid()))
    }

    fn claim(&self, key: LockKey, mode: LockMode) -> Claim {
        Claim { tenant: self.backend.who.tenant, key, mode, owner: self.id() }
    }

    /// Takes a lock. Returns whether it did.
    ///
    /// # Errors
    /// 55P03 after too long a wait, 40P01 in a deadlock, 53200 for too many locks, 57P03 without a meta leader.
    pub async fn lock(
        &self,
        key: LockKey,
        mode: LockMode,
        until: Until,
        if_busy: IfBusy,
    ) -> Result<bool> {
        let (claim, _turn) = (self.claim(key, mode), self.turn.lock().await);
        if self.counts.lock().get_mut(&claim).map(|counts| counts[until as usize] += 1).is_some() {
            let again = self.left_over.lock().extract_if(.., |one| *one == claim).next();
            self.rows.lock().extend(again);
            return Ok(true);
        }
        let backend = Arc::clone(&self.backend);
        let on_lost: OnLockLost = Arc::new(move || {
            if matches!(key, LockKey::Row(_)) {
                return;
            }
            let error =
                Error::new("57P01", "terminating connection because its advisory locks were lost");
            backend.terminate(error.hint(
                "the leader of the catalog changed or is unreachable: connect and lock again",
            ));
        });
        let outcome = match if_busy {
            IfBusy::GiveUp => self.locks.try_take(claim, &on_lost).await,
            IfBusy::Wait(None) => self.locks.take(claim, &on_lost).await,
            IfBusy::Wait(Some(limit)) => {
                let taken = tokio::time::timeout(limit, self.locks.take(claim, &on_lost)).await;
                taken.map_err(|_| Error::new("55P03", "canceling statement due to lock timeout"))?
            }
        };
        match outcome.map_err(storage_error)? {
            LockOutcome::Granted => {
                self.counts.lock().entry(claim).or_default()[until as usize] += 1;
                if matches!(key, LockKey::Row(_)) {
                    self.rows.lock().push(claim);
                }
                Ok(true)
            }
            LockOutcome::Busy => Ok(false),
            LockOutcome::Deadlock => Err(Error::new("40P01", "deadlock detected")
                .hint("take advisory locks in the same order in all sessions")),
            LockOutcome::Full => {
                Err(Error::new("53200", format!("more than {ADVISORY_LOCKS_MAX} advisory locks")))
            }
        }
    }

    /// Locks keys of ordinary tables until the transaction ends, as far as locks can be had. They only make
    /// transactions wait for each other: the conditions of a commit keep rows right without them. A statement
    /// `is_alone` if it commits by itself.
    ///
    /// # Errors
    /// 55P03 after too long a wait, 40P01 in a deadlock.
    pub async fn lock_rows(
        &self,
        keys: &[impl AsRef<[u8]>],
        mode: LockMode,
        limit: Option<Duration>,
        is_alone: bool,
    ) -> Result<()> {
        let patience = if is_alone { KEEPER_TIMEOUT } else { KEEPER_TIMEOUT_IN_BLOCK };
        let patience = limit.map_or(patience, |limit| limit.clamp(KEEPER_TIMEOUT, patience));
        let limit = limit.map(|limit| limit.max(ROW_WAIT_MIN));
        let mut hashes: Vec<u64> = keys.iter().map(|key| row_hash(key.as_ref())).collect();
        hashes.sort_unstable();
        hashes.truncate(ROW_LOCKS_MAX.saturating_sub(self.rows_count()));
        for hash in hashes {
            let lock = |if_busy| self.lock(LockKey::Row(hash), mode, Until::BlockEnds, if_busy);
            let outcome = match tokio::time::timeout(patience, lock(IfBusy::GiveUp)).await {
                Ok(Ok(true)) => continue,
                Ok(Ok(false)) => {
                    // These were not taken in the order of this start: the holder may be waiting for one of them.
                    self.replace_left_over(Vec::new());
                    lock(IfBusy::Wait(limit)).await
                }
                _ => break,
            };
            match outcome {
                Ok(_) => {}
                Err(error) if error.sqlstate == sqlstate::DEADLOCK_DETECTED => {
                    return Err(error.hint("change rows in the same order in all transactions"));
                }
                Err(error) if error.sqlstate == sqlstate::LOCK_NOT_AVAILABLE => return Err(error),
                Err(_) => break,
            }
        }
        Ok(())
    }

    /// Locks a key of an ordinary table until the transaction ends, unless another transaction is in the way. Returns
    /// whether it did.
    ///
    /// # Errors
    /// As [`Self::lock`]: whether the row is free is not known then.
    pub async fn try_lock_row(&self, key: &[u8], mode: LockMode) -> Result<bool> {
        self.lock(LockKey::Row(row_hash(key)), mode, Until::BlockEnds, IfBusy::GiveUp).await
    }

    /// Returns how many rows are locked.
    pub fn rows_count(&self) -> usize {
        self.rows.lock().len()
    }

    /// Releases the rows that were locked after the first so many.
    pub fn unlock_rows_after(&self, count: usize) {
        self.loosen_rows_after(count);
        self.replace_left_over(Vec::new());
    }

    /// Keeps the rows that were locked after the first so many only until the session has to wait for another row. So a
    /// statement that starts again does not lose its turn, and causes no deadlock.
    pub fn loosen_rows_after(&self, count: usize) {
        let later = {
            let mut rows = self.rows.lock();
            let kept = count.min(rows.len());
            rows.split_off(kept)
        };
        self.replace_left_over(later);
    }

    fn replace_left_over(&self, claims: Vec<Claim>) {
        let earlier = std::mem::replace(&mut *self.left_over.lock(), claims);
        for claim in earlier {
            self.counts.lock().remove(&claim);
            self.release(claim);
        }
    }

    /// Releases a lock once. Returns whether the session held it.
    pub fn unlock(&self, key: LockKey, mode: LockMode) -> bool {
        let (claim, mut all) = (self.claim(key, mode), self.counts.lock());
        let at = Until::SessionEnds as usize;
        let Some(counts) = all.get_mut(&claim).filter(|counts| counts[at] > 0) else {
            return false;
        };
        counts[at] -= 1;
        if *counts == [0, 0] {
            all.remove(&claim);
            self.release(claim);
        }
        true
    }

    /// Releases all locks that are held until then.
    pub fn unlock_all(&self, until: Until) {
        if until == Until::BlockEnds {
            self.unlock_rows_after(0);
        }
        let mut all = self.counts.lock();
        let unused = all.extract_if(|_, counts| {
            counts[until as usize] = 0;
            *counts == [0, 0]
        });
        unused.for_each(|(claim, _)| self.release(claim));
    }

    fn release(&self, claim: Claim) {
        self.locks.release(claim);
        // Whoever asks for a row's lock waits a moment at least, so the client need not wait for its release.
        self.has_released.fetch_or(!matches!(claim.key, LockKey::Row(_)), Ordering::Release);
    }

    /// Waits until sessions on other nodes can take what this one released.
    pub async fn flush(&self) {
        if self.has_released.swap(false, Ordering::AcqRel) {
            self.locks.flush().await;
        }
    }
}

fn row_hash(key: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(key)
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.unlock_all(Until::BlockEnds);
        self.unlock_all(Until::SessionEnds);
    }
}

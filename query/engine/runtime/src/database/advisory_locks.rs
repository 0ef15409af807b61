//! The advisory locks of one session: how often it took each, and until when. The cluster decides who gets a lock.
//! Invariant: the session holds a lock in the cluster exactly while it has a count of it here.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use cluster::{
    ADVISORY_LOCKS_MAX, AdvisoryLocks, Claim, LockKey, LockMode, LockOutcome, LockOwner, OnLockLost,
};
use execution::storage_error::storage_error;
use parking_lot::Mutex;
use values::error::{Error, Result};

use crate::database::backends::Backend;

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
    /// The partitions of a query take locks one after another.
    turn: tokio::sync::Mutex<()>,
    has_released: AtomicBool,
}

impl Owner {
    pub fn new(locks: Arc<AdvisoryLocks>, backend: Arc<Backend>) -> Self {
        let (id, counts, turn, has_released) = Default::default();
        Self { locks, backend, id, counts, turn, has_released }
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

impl Drop for Owner {
    fn drop(&mut self) {
        self.unlock_all(Until::BlockEnds);
        self.unlock_all(Until::SessionEnds);
    }
}

//! How a session locks rows: how long it waits, and which locks its COMMIT relies on.
//!
//! Invariant: no session waits for a row while it holds a change lock, which the holder of the row
//! may need to commit.

use std::time::Duration;

use bytes::Bytes;
use cluster::RowLockMode;
use runtime::database::advisory_locks::IfBusy;
use runtime::database::row_locks::{AtCommit, KEEPER_TIMEOUT, LockedRows, RowLockOptions};
use sql::locking::{LockingClause, Strength, Waiting};
use values::error::Result;

use crate::state::Session;

/// Releases the rows of a statement when it is dropped, unless a transaction has them.
pub(crate) struct StatementRows<'a> {
    session: &'a Session,
    count: usize,
}

/// While it lives, a write fails instead of waiting for a row. A batch of statements takes its locks
/// in another order than they would, and so could cause deadlocks that they cannot.
pub(crate) struct NotWaiting<'a>(&'a Session);

impl<'a> NotWaiting<'a> {
    pub(crate) fn begin(session: &'a Session) -> Self {
        session.transaction.lock().refuses_waits = true;
        Self(session)
    }
}

impl Drop for NotWaiting<'_> {
    fn drop(&mut self) {
        self.0.transaction.lock().refuses_waits = false;
    }
}

impl<'a> StatementRows<'a> {
    pub(crate) fn begin(session: &'a Session) -> Self {
        Self { session, count: session.actor.rows.count() }
    }
}

impl Drop for StatementRows<'_> {
    fn drop(&mut self) {
        if !self.session.is_in_block() {
            self.session.actor.rows.unlock_after(self.count);
        }
    }
}

impl Session {
    /// Returns how a write locks. A statement `is_alone` if it commits by itself.
    pub(crate) fn write_locking(&self, mode: RowLockMode, is_alone: bool) -> RowLockOptions {
        let limit = self.settings.lock().lock_timeout();
        RowLockOptions {
            mode,
            if_busy: IfBusy::Wait(limit),
            keeper_timeout: is_alone.then_some(KEEPER_TIMEOUT),
            at_commit: if is_alone { AtCommit::Ignore } else { AtCommit::Confirm },
        }
    }

    /// Returns how a query locks.
    pub(crate) fn clause_locking(&self, clause: LockingClause) -> RowLockOptions {
        let mode = match clause.strength {
            Strength::KeyShare => RowLockMode::KeyShare,
            Strength::Share => RowLockMode::Share,
            Strength::NoKeyUpdate => RowLockMode::NoKeyUpdate,
            Strength::Update => RowLockMode::Update,
        };
        let options =
            RowLockOptions { at_commit: AtCommit::Fence, ..self.write_locking(mode, false) };
        match clause.waiting {
            Waiting::Allowed => options,
            Waiting::Refused => {
                RowLockOptions { if_busy: IfBusy::Wait(Some(Duration::ZERO)), ..options }
            }
            Waiting::Skipped => RowLockOptions { if_busy: IfBusy::GiveUp, ..options },
        }
    }

    /// Locks rows until the transaction ends. Returns false if it has given up.
    pub(crate) async fn lock_rows(
        &self,
        rows: LockedRows<'_>,
        options: RowLockOptions,
    ) -> Result<bool> {
        self.actor.rows.lock(rows, options, &|| self.release_change_locks()).await
    }

    /// Locks the keys of a write. They are sorted, so that two statements cannot wait for each other.
    pub(crate) async fn lock_written(
        &self,
        mut keys: Vec<Bytes>,
        mode: RowLockMode,
        is_alone: bool,
    ) -> Result<()> {
        keys.sort_unstable();
        keys.dedup();
        let mut options = self.write_locking(mode, is_alone);
        if self.transaction.lock().refuses_waits {
            options.if_busy = IfBusy::GiveUp;
        }
        let is_locked = self.lock_rows(LockedRows::Keys(&keys), options).await?;
        if is_locked { Ok(()) } else { Err(writer::needs_single_rows()) }
    }
}

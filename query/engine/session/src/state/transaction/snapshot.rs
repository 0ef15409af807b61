//! The snapshot that all queries of a transaction read, under its own changes.
//!
//! At REPEATABLE READ, COMMIT checks only the rows that were written or locked. A statement that needs
//! the newest rows, as DDL does, *leaves* the snapshot.
//!
//! Invariant: reads are noted all the time. So a transaction that has left its snapshot commits only if
//! its queries still give the same, as a serializable one does.

use std::sync::Arc;

use cluster::ReadView;
use execution::storage_error::storage_error;
use model::sqlstate;
use ordinary_tables::changes::Changes;
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::transaction::{Transaction, TransactionState};

/// While it lives, queries read the newest rows, as the checks of constraints must.
pub(crate) struct ReadingNewest<'a> {
    session: &'a Session,
    before: bool,
}

impl<'a> ReadingNewest<'a> {
    pub(crate) fn begin(session: &'a Session) -> Self {
        let before = std::mem::replace(&mut session.transaction.lock().reads_newest, true);
        Self { session, before }
    }
}

impl Drop for ReadingNewest<'_> {
    fn drop(&mut self) {
        self.session.transaction.lock().reads_newest = self.before;
    }
}

impl Session {
    /// Has the rest of the transaction read the snapshot of a slot or of another session. It cannot write then.
    pub fn use_snapshot(&self, snapshot: Arc<ReadView>) -> Result<()> {
        if !self.is_in_block() || self.held().is_some() {
            let message = "a snapshot needs a transaction that has written nothing";
            return Err(Error::new(sqlstate::INVALID_TRANSACTION_STATE, message));
        }
        self.system.transaction.lock().snapshot = None;
        self.transaction.lock().snapshot = Some(snapshot);
        Ok(())
    }

    /// Takes the snapshot of a block above READ COMMITTED.
    pub(crate) async fn take_snapshot(&self) -> Result<()> {
        let is_first = |own: &Transaction| {
            own.state == TransactionState::Explicit
                && own.snapshot.is_none()
                && !own.is_past_snapshot
        };
        let is_serializable = self.settings.lock().is_serializable();
        if !is_serializable || !is_first(&self.transaction.lock()) {
            return Ok(());
        }
        let tenant = self.identity.tenant;
        let view = Box::pin(ReadView::of_tenant(self.database.cluster(), tenant)).await;
        let view = Arc::new(view.map_err(storage_error)?);
        self.system.transaction.lock().snapshot =
            Some(self.database.exported_snapshots().export(tenant, &view));
        let checks_reads = self.setting("transaction_isolation")? == "serializable";
        let reads = (!checks_reads).then(|| Arc::new(Changes::new(&self.runtime().memory_pool)));
        let mut transaction = self.transaction.lock();
        (transaction.snapshot, transaction.snapshot_reads) = (Some(view), reads);
        Ok(())
    }

    /// Has the rest of the transaction read the newest rows, unless it shares its snapshot: COMMIT
    /// could not check the queries of other sessions.
    pub fn leave_snapshot(&self) {
        if !self.is_in_block() || self.shares_snapshot() {
            return;
        }
        self.system.transaction.lock().snapshot = None;
        let transaction = &mut *self.transaction.lock();
        transaction.has_left_snapshot |= transaction.snapshot.take().is_some();
        transaction.is_past_snapshot = true;
    }

    pub(super) fn shares_snapshot(&self) -> bool {
        let has_snapshot = self.transaction.lock().snapshot.is_some();
        let shown = self.system.transaction.lock();
        has_snapshot && (shown.has_exported || shown.snapshot.is_none())
    }

    /// Ends the snapshot of a transaction that stores changes, and decides which reads COMMIT checks.
    ///
    /// # Errors
    /// 40001 if it has seen two states of rows that it depends on.
    pub(crate) fn end_snapshot(&self) -> Result<()> {
        let has_ddl = self.deferred().is_some();
        let transaction = &mut *self.transaction.lock();
        let has_lasted = transaction.snapshot.take().is_some() && !has_ddl;
        transaction.is_past_snapshot = true;
        let Some((reads, rows)) = transaction.snapshot_reads.take().zip(transaction.rows.as_ref())
        else {
            return Ok(());
        };
        if has_lasted {
            transaction.checks.forget_queries();
            return Ok(());
        }
        for (database, read) in reads.to_commit() {
            read.conditions
                .into_iter()
                .try_for_each(|condition| rows.depend_on(database, condition))?;
        }
        Ok(())
    }

    /// Returns whether COMMIT checks queries that the transaction has run in its snapshot.
    pub(crate) fn has_serializable_reads(&self) -> bool {
        let own = self.transaction.lock();
        own.snapshot.is_some() && own.snapshot_reads.is_none() && !own.checks.all.is_empty()
    }

    /// Returns the view that a query reads instead of a new one.
    pub(crate) fn fixed_view(&self) -> Option<Arc<ReadView>> {
        let transaction = self.transaction.lock();
        let view =
            transaction.snapshot.clone().or_else(|| transaction.compound.as_ref()?.view.clone());
        view.or_else(|| self.routines.views.inherited()).filter(|_| !transaction.reads_newest)
    }
}

//! The state of a session's transaction, and the way back to an earlier state.
//!
//! | module        | holds                                                                  |
//! |---------------|------------------------------------------------------------------------|
//! | `held`        | changes of rows, held until COMMIT                                     |
//! | `definitions` | catalog changes: deferred until COMMIT, or done at once and undone     |
//! | `checks`      | what statements have read, for the check at COMMIT (`write::commit`)   |
//! | `snapshot`    | what all queries read above READ COMMITTED                             |
//! | `compound`    | what the parts of a statement with several changes share               |
//! | `digest`      | rows as hashes                                                         |
//!
//! Invariant: after an error a transaction goes on only from a savepoint, so a failed statement leaves nothing.

pub mod checks;
pub mod compound;
pub mod definitions;
pub(crate) mod digest;
pub mod held;
mod restoring;
pub(crate) mod snapshot;

use std::collections::HashSet;
use std::sync::Arc;

use catalog::settings::role::Loan;
use cluster::ChangeLock;
use execution::table::context::StoredRows;
use futures::future::BoxFuture;
use ordinary_tables::changes::Changes;
use ordinary_tables::read::{Locker, Protects, RowScans, depend_on_claimed};
use values::error::{Error, Result};
use writer::{Postponed, PostponedPosition};

use crate::state::Session;
use crate::state::notice::Notice;
use crate::state::prepared::SavedCursors;
use crate::state::table_locks::TransactionLocks;
use crate::state::transaction::checks::Checks;
use crate::state::transaction::definitions::Created;
use crate::state::transaction::held::{Holder, Position, WriteSet};
use catalog::deferred::{Deferred, catalog_conflict};
use catalog::held_rows::SavedRows;
use catalog::settings::SavedSettings;
use catalog::temporary::SavedTemporary;
use runtime::access::{Identity, Need, check};
use runtime::database::advisory_locks::Until;

/// The most savepoints of a transaction.
const SAVEPOINTS_MAX: usize = 1_024;

/// Whether a session is in a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TransactionState {
    /// Each statement commits by itself.
    #[default]
    Idle,
    /// Within a message of several statements, or a pipeline.
    Implicit,
    /// After BEGIN.
    Explicit,
    /// After BEGIN and an error.
    Failed,
}

#[derive(Debug, Default)]
pub struct Transaction {
    pub state: TransactionState,
    /// What all its queries read: an imported snapshot, or its own.
    pub snapshot: Option<Arc<cluster::ReadView>>,
    /// Whether it has given its own snapshot up, so that COMMIT checks its queries even if nothing has changed.
    pub(crate) has_left_snapshot: bool,
    /// Whether it takes none any more.
    is_past_snapshot: bool,
    /// What it has read of ordinary tables there, if COMMIT checks that only after it has left.
    snapshot_reads: Option<Arc<Changes>>,
    /// Set by `ReadingNewest`.
    reads_newest: bool,
    /// The catalog at its start, if it is that of `pg_dump`.
    pub dump_catalog: Option<Arc<meta::Catalog>>,
    /// `None` until the first statement that writes.
    pub(crate) held: Option<Arc<WriteSet>>,
    /// The same for ordinary tables, or until a query whose rows COMMIT checks.
    rows: Option<Arc<Changes>>,
    /// The ordinary rows that its queries have locked.
    claimed_rows: Option<Arc<Changes>>,
    /// The snapshots of ordinary tables that a serializable transaction reads until it writes.
    first_row_scans: Option<Arc<RowScans>>,
    pub(crate) postponed: Arc<Postponed>,
    pub(crate) table_locks: TransactionLocks,
    /// Keeps other writers of ordinary tables out until COMMIT.
    pub(crate) tables_lock: Option<ChangeLock>,
    /// Keeps the writers of a table that is being replaced out until COMMIT.
    pub(crate) series_lock: Option<Arc<parking_lot::Mutex<Option<ChangeLock>>>>,
    /// Its jobs, which are undone unless it commits them.
    jobs: Vec<Arc<cluster::RunningJob>>,
    /// The time that all parts of a job see.
    pub(super) parts_now_ns: Option<i64>,
    /// Set while a query with FOR UPDATE is planned.
    pub(crate) locker: Option<Locker>,
    /// Set while a change of an ordinary table plans its query: a sequence numbers rows in the order of their source.
    pub(crate) keeps_order: bool,
    /// Set while an INSERT plans a query that must not compute its rows ahead.
    pub(crate) is_on_demand: bool,
    /// Set by `NotWaiting`.
    pub(crate) refuses_waits: bool,
    pub checks: Checks,
    /// Set while a part of a statement with several changes runs.
    compound: Option<Arc<compound::Compound>>,
    /// Whether the cluster was asked to commit it, and has not refused.
    pub(crate) may_be_committed: bool,
    start: Option<Savepoint>,
    savepoints: Vec<(String, Savepoint)>,
    created: Vec<Created>,
    /// The privileges that its changes took.
    needs: HashSet<(Identity, Need)>,
    /// The users that it alters, as they were committed then.
    altered_users: Vec<Arc<meta::User>>,
}

/// While it lives, the session writes in another transaction, and its own waits.
pub(crate) struct Aside<'a> {
    session: &'a Session,
    waiting: Transaction,
}

impl Drop for Aside<'_> {
    fn drop(&mut self) {
        std::mem::swap(&mut *self.session.transaction.lock(), &mut self.waiting);
    }
}

/// What gives a statement its meaning, apart from stored rows.
#[derive(Clone, Debug)]
pub struct Scope {
    /// Entering the scope leaves this as it is: only `ReadingExpired` sets it.
    pub(crate) stored_rows: StoredRows,
    /// The same: only `Borrowing` sets it.
    pub(crate) loan: Loan,
    /// The same: only `StatementNow` sets it.
    pub(crate) ignores_begin: bool,
    settings: SavedSettings,
    temporary: SavedTemporary,
    held_rows: SavedRows,
    deferred: Option<Arc<Deferred>>,
}

#[derive(Clone, Debug)]
pub struct Savepoint {
    scope: Scope,
    cursors: SavedCursors,
    held: Position,
    rows: usize,
    claimed_rows: usize,
    postponed: PostponedPosition,
    row_locks_count: usize,
    table_locks_count: usize,
    checks_count: usize,
    created_count: usize,
    notifications_count: usize,
}

impl Session {
    /// Returns whether the session is in a transaction.
    pub fn transaction_state(&self) -> TransactionState {
        self.transaction.lock().state
    }

    /// Starts a transaction unless one is open. It ends with `query`'s `commit_implicit` or
    /// [`Self::fail_transaction`].
    pub fn begin_implicit(&self) {
        if self.is_in_block() {
            return;
        }
        self.settings.lock().begin_block();
        let (state, start) = (TransactionState::Implicit, Some(self.savepoint()));
        *self.transaction.lock() = Transaction { state, start, ..Transaction::default() };
    }

    /// Notes that the client is sent an error. An implicit transaction is rolled back; a block refuses statements.
    pub fn fail_transaction(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            match self.transaction_state() {
                TransactionState::Implicit => self.roll_back().await,
                TransactionState::Explicit => {
                    let mut transaction = self.transaction.lock();
                    transaction.state = TransactionState::Failed;
                    let last = transaction.savepoints.last().map(|(_, last)| last);
                    let rows_count = last.map_or(0, |last| last.row_locks_count);
                    let tables_count = last.map_or(0, |last| last.table_locks_count);
                    self.actor.rows.unlock_after(rows_count);
                    transaction.table_locks.truncate(tables_count);
                }
                TransactionState::Idle | TransactionState::Failed => {}
            }
        })
    }

    /// Rolls back the transaction of a client that has gone.
    pub fn close(&self) -> BoxFuture<'_, ()> {
        let rows = self.held().map_or(0, |held| held.rows());
        if self.has_changes() && !self.transaction.lock().may_be_committed {
            tracing::warn!(
                user = self.user,
                tenant = self.tenant,
                application = self.setting("application_name").unwrap_or_default(),
                rows,
                "a connection ended without COMMIT: its uncommitted changes are rolled back"
            );
        }
        self.roll_back()
    }

    pub fn is_in_block(&self) -> bool {
        self.transaction_state() != TransactionState::Idle
    }

    pub fn held(&self) -> Option<Arc<WriteSet>> {
        self.transaction.lock().held.clone()
    }

    /// Returns where a statement puts its changes; `None` if it commits by itself.
    pub(crate) fn holder(&self) -> Option<Holder> {
        self.held().map(Holder::new)
    }

    /// Returns what the transaction has written to ordinary tables, and read of them.
    pub fn row_changes(&self) -> Option<Arc<Changes>> {
        self.transaction.lock().rows.clone()
    }

    pub(crate) fn start_row_changes(&self) {
        let pool = Arc::clone(&self.runtime().memory_pool);
        self.transaction.lock().rows.get_or_insert_with(|| Arc::new(Changes::new(&pool)));
    }

    pub(crate) fn start_claiming(&self) {
        let pool = Arc::clone(&self.runtime().memory_pool);
        self.transaction.lock().claimed_rows.get_or_insert_with(|| Arc::new(Changes::new(&pool)));
    }

    /// Makes the commit fail if a writer without locks has changed a row that a query has locked.
    pub(crate) async fn depend_on_claimed_rows(&self) -> Result<()> {
        let claimed = self.transaction.lock().claimed_rows.take();
        let Some((claimed, rows)) = claimed.zip(self.row_changes()) else { return Ok(()) };
        Box::pin(depend_on_claimed(self.database.cluster(), &claimed, &rows)).await
    }

    /// Returns what the scans of ordinary tables share in a plan that is made now.
    pub(crate) fn row_scans(&self) -> Arc<RowScans> {
        let moment = self.compound().map(|whole| Arc::clone(&whole.moment));
        // Rows under its own DDL may lie where the shared catalog has none.
        let claimed = self.transaction.lock().claimed_rows.clone();
        let claimed = claimed.filter(|_| self.deferred().is_none());
        if !self.is_in_block() || self.fixed_now_ns().is_none() {
            return Arc::new(
                RowScans::new(self.row_changes(), Protects::Nothing)
                    .at(moment)
                    .claiming_in(claimed),
            );
        }
        self.start_row_changes();
        let is_serializable = self.settings.lock().is_serializable();
        let protects = if is_serializable { Protects::Ranges } else { Protects::Rows };
        let mut transaction = self.transaction.lock();
        let scans =
            RowScans::new(transaction.rows.clone(), protects).at(moment).claiming_in(claimed);
        let read_set = transaction.snapshot.as_ref().and(transaction.snapshot_reads.clone());
        let scans = Arc::new(scans.noting_in(read_set).locking(transaction.locker.clone()));
        let has_had_snapshot = transaction.snapshot.is_some() || transaction.has_left_snapshot;
        if is_serializable && transaction.held.is_none() && !has_had_snapshot {
            return Arc::clone(transaction.first_row_scans.get_or_insert(scans));
        }
        scans
    }

    /// Returns whether COMMIT has anything to store.
    pub(crate) fn has_changes(&self) -> bool {
        self.held().is_some_and(|held| !held.changes().is_empty())
            || self.deferred().is_some()
            || self.row_changes().is_some_and(|rows| rows.has_writes())
    }

    /// Begins a transaction for rows that no query reads before the open one commits.
    pub(crate) fn aside(&self) -> Aside<'_> {
        let mut own = self.transaction.lock();
        let other = Transaction {
            state: TransactionState::Implicit,
            parts_now_ns: own.parts_now_ns,
            ..Transaction::default()
        };
        let waiting = std::mem::replace(&mut *own, other);
        drop(own);
        self.forget_changes();
        Aside { session: self, waiting }
    }

    /// Stops `now()` for the rest of the transaction.
    pub(crate) fn stop_clock(&self) {
        self.transaction.lock().parts_now_ns.get_or_insert_with(|| self.database.now_ns());
    }

    /// Forgets the changes so far, and goes on with the statement's transaction.
    pub(crate) fn forget_changes(&self) {
        let pool = &self.runtime().memory_pool;
        let mut transaction = self.transaction.lock();
        transaction.held = Some(Arc::new(WriteSet::new(pool, self.database.catalog())));
        transaction.rows = Some(Arc::new(Changes::new(pool)));
        (transaction.checks, transaction.may_be_committed) = Default::default();
    }

    /// Lets other writers go on. COMMIT fails if they change what the transaction relies on.
    pub fn release_change_locks(&self) {
        let mut transaction = self.transaction.lock();
        (transaction.series_lock, transaction.tables_lock) = (None, None);
    }

    /// Prepares the transaction for a statement that writes.
    pub fn start_holding(&self) -> Result<()> {
        if self.shares_snapshot() {
            let message = "a transaction that shares its snapshot with a slot or another session cannot write";
            return Err(Error::new(model::sqlstate::READ_ONLY_SQL_TRANSACTION, message));
        }
        if self.held().is_none() {
            let held = WriteSet::new(&self.runtime().memory_pool, self.database.catalog());
            self.transaction.lock().held = Some(Arc::new(held));
            self.start_row_changes();
        }
        Ok(())
    }

    /// Refuses a transaction that acted as an administrator once its user no longer is one. The shared catalog decides:
    /// in the private one, a deferred grant would outlive a revocation.
    pub fn check_still_allowed(&self) -> Result<()> {
        let (shared, transaction) = (self.database.catalog(), self.transaction.lock());
        transaction.needs.iter().try_for_each(|(who, need)| check(&shared, *who, *need))?;
        for user in &transaction.altered_users {
            if shared.user_by_id(user.id).is_none_or(|now| now != user) {
                return Err(catalog_conflict(format!("user \"{}\" was altered", user.name)));
            }
        }
        Ok(())
    }

    pub(crate) fn scope(&self) -> Scope {
        let settings = self.settings.lock().save();
        let stored_rows = self.settings.lock().stored_rows;
        let ignores_begin = self.settings.lock().ignores_begin;
        Scope {
            stored_rows,
            ignores_begin,
            loan: self.system.loan(),
            settings,
            temporary: self.temporary.save(),
            held_rows: self.held_rows.save(),
            deferred: self.deferred(),
        }
    }

    pub(crate) fn enter_scope(&self, scope: &Scope) {
        self.settings.lock().restore(&scope.settings);
        self.temporary.restore(&scope.temporary);
        self.held_rows.restore(&scope.held_rows);
        self.system.set_deferred(scope.deferred.clone());
    }

    pub fn set_savepoint(&self, name: &str) -> Result<()> {
        let settings_bytes = self.settings.lock().counted_bytes();
        values::token::check_room(settings_bytes)?;
        let savepoint = self.savepoint();
        let mut transaction = self.transaction.lock();
        if transaction.savepoints.len() == SAVEPOINTS_MAX {
            let message = format!("more than {SAVEPOINTS_MAX} savepoints in a transaction");
            return Err(Error::new("53400", message).hint("RELEASE those that are not needed"));
        }
        transaction.savepoints.push((name.to_owned(), savepoint));
        Ok(())
    }

    pub fn release_savepoint(&self, name: &str) -> Result<()> {
        let mut transaction = self.transaction.lock();
        let index = transaction.savepoint_index(name)?;
        let released = transaction.savepoints.split_off(index);
        drop(transaction);
        self.settings.lock().restore_access(&released[0].1.scope.settings);
        Ok(())
    }

    pub async fn roll_back_to(&self, name: &str) -> Result<()> {
        let savepoint = {
            let mut transaction = self.transaction.lock();
            let index = transaction.savepoint_index(name)?;
            transaction.savepoints.truncate(index + 1);
            transaction.state = TransactionState::Explicit;
            transaction.savepoints[index].1.clone()
        };
        self.actor.rows.unlock_after(savepoint.row_locks_count);
        self.transaction.lock().table_locks.truncate(savepoint.table_locks_count);
        self.drop_created(self.restore(&savepoint)).await;
        Ok(())
    }

    /// Undoes and ends the transaction, if one is open.
    pub fn roll_back(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(start) = self.transaction.lock().start.take() else { return };
            let created = self.restore(&start);
            self.end_transaction();
            self.drop_created(created).await;
        })
    }

    /// Ends a transaction that is committed or undone.
    pub fn end_transaction(&self) {
        *self.transaction.lock() = Transaction::default();
        self.system.set_deferred(None);
        self.settings.lock().end_block();
        self.kept.end_block();
        self.system.transaction.lock().id = None;
        self.system.transaction.lock().has_exported = false;
        self.system.transaction.lock().dump_start = None;
        self.system.transaction.lock().snapshot = None;
        self.temporary.end_transaction();
        self.actor.rows.unlock_after(0);
        self.actor.owner.unlock_all(Until::BlockEnds);
        if let Err(error) = self.actor.mailbox.end_block(true) {
            self.notice(Notice::warning(error.sqlstate, error.message));
        }
    }

    /// Undoes what a statement has done since a savepoint of its own. Its locks stay until it has to wait for another.
    pub async fn start_again(&self, savepoint: &Savepoint) {
        self.actor.rows.loosen_after(savepoint.row_locks_count);
        self.drop_created(self.restore(savepoint)).await;
    }

    pub fn savepoint(&self) -> Savepoint {
        let (scope, cursors) = (self.scope(), self.kept.save_cursors());
        let transaction = self.transaction.lock();
        Savepoint {
            scope,
            cursors,
            held: transaction.held.as_ref().map(|held| held.position()).unwrap_or_default(),
            rows: transaction.rows.as_ref().map_or(0, |rows| rows.position()),
            claimed_rows: transaction.claimed_rows.as_ref().map_or(0, |rows| rows.position()),
            postponed: transaction.postponed.position(),
            row_locks_count: self.actor.rows.count(),
            table_locks_count: transaction.table_locks.count(),
            checks_count: transaction.checks.all.len(),
            created_count: transaction.created.len(),
            notifications_count: self.actor.mailbox.unsent_count(),
        }
    }

    /// Goes back to a savepoint. Returns the objects that are still to be dropped.
    fn restore(&self, savepoint: &Savepoint) -> Vec<Created> {
        let undoes_definitions = self.deferred().as_ref().map(Arc::as_ptr)
            != savepoint.scope.deferred.as_ref().map(Arc::as_ptr);
        self.enter_scope(&savepoint.scope);
        self.kept.close_newer(&savepoint.cursors);
        self.actor.mailbox.truncate_unsent(savepoint.notifications_count);
        let mut transaction = self.transaction.lock();
        if let Some(held) = &transaction.held {
            held.truncate(savepoint.held);
        }
        if let Some(rows) = &transaction.rows {
            rows.truncate(savepoint.rows);
        }
        if let Some(rows) = &transaction.claimed_rows {
            rows.truncate(savepoint.claimed_rows);
        }
        transaction.postponed.truncate(savepoint.postponed);
        transaction.checks.truncate(savepoint.checks_count);
        if transaction.may_be_committed {
            return Vec::new();
        }
        let created = transaction.created.split_off(savepoint.created_count);
        drop(transaction);
        if undoes_definitions || !created.is_empty() {
            self.audit_event("ROLLBACK", "ok");
        }
        created
    }
}

impl Transaction {
    pub(super) fn note_need(&mut self, who: Identity, need: Need) {
        if self.held.is_some() {
            self.needs.insert((who, need));
        }
    }

    fn savepoint_index(&self, name: &str) -> Result<usize> {
        let found = self.savepoints.iter().rposition(|(known, _)| known == name);
        found.ok_or_else(|| Error::new("3B001", format!("savepoint \"{name}\" does not exist")))
    }
}
